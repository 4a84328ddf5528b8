//! The list of admin routes. The router and the OpenAPI document are both built from it.
//!
//! To add a route, write its handler with a `#[utoipa::path]` attribute and add a line to `routes!` below.
//! Limits: `ADMIN_BODY_BYTES_MAX`.

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::response::{IntoResponse, Json, Response};
use utoipa::OpenApi;

use crate::admin::error::{no_such_method, no_such_path};
use crate::admin::guard::{self, Guard};
use crate::admin::state::AdminState;
use crate::admin::{
    backup, cluster, dashboard, definitions, duty, events, figures, flows, health, limits, listeners,
    membership, metrics_text, operate, policy, publisher, queues, retained, sessions, shares, site,
    subscriptions, tokens, topic_route, trace, usage, users, why,
};
use crate::limits::ADMIN_BODY_BYTES_MAX;

macro_rules! routes {
    ($($method:ident $path:literal => $($handler:ident)::+,)*) => {
        /// The description of this API.
        #[derive(OpenApi)]
        #[openapi(
            info(title = "Quorate admin API", description = "Health, metrics and state of a node and its cluster"),
            paths($($($handler)::+),*),
            components(schemas(
                quorate_api::ClusterState,
                quorate_api::duty::DrainAnswer,
                quorate_api::duty::DrainState,
                quorate_api::duty::LevelState,
                quorate_api::limits::SessionLimits,
                quorate_api::membership::Membership,
                quorate_api::membership::RemoveAnswer,
                quorate_api::duty::TransferAnswer,
                quorate_api::ErrorBody,
                quorate_api::Readiness,
                quorate_api::SessionExplanation,
                quorate_api::SessionPage,
                quorate_api::shares::SharePage,
                quorate_api::listeners::ListenerList,
                quorate_api::Kicked,
                quorate_api::Purged,
                quorate_api::PurgedPage,
                quorate_api::SubscriptionPage,
                quorate_api::RetainedPage,
                quorate_api::RetainedMessage,
                quorate_api::RetainedDeleted,
                quorate_api::RetainedDeletedPage,
                quorate_api::LongestQueues,
                quorate_api::SlowConsumers
            ))
        )]
        struct ApiDescription;

        fn handlers() -> Router<AdminState> {
            Router::new()$(.route($path, axum::routing::$method($($handler)::+)))*
        }

        #[cfg(test)]
        const ROUTES: &[(&str, &str)] = &[$((stringify!($method), $path)),*];
    };
}

routes! {
    get "/livez" => health::livez,
    get "/readyz" => health::readyz,
    get "/readyz/{listener}" => health::readyz_listener,
    get "/metrics" => metrics_text::metrics,
    get "/v1/cluster/state" => cluster::state,
    post "/v1/backup" => backup::backup,
    get "/v1/cluster/level" => duty::level,
    post "/v1/cluster/finalize" => duty::finalize,
    get "/v1/cluster/limits" => limits::limits,
    post "/v1/cluster/limits" => limits::set_limits,
    get "/v1/nodes/{name}/drain" => duty::drain_state,
    post "/v1/nodes/{name}/drain" => duty::drain,
    delete "/v1/nodes/{name}/drain" => duty::undrain,
    get "/v1/cluster/membership" => membership::membership,
    post "/v1/nodes/{name}/remove" => membership::remove,
    delete "/v1/nodes/{name}/remove" => membership::keep,
    post "/v1/nodes/{name}/transfer" => duty::transfer,
    delete "/v1/nodes/{name}/transfer" => duty::lead_again,
    get "/v1/site" => site::state,
    post "/v1/site/switch" => site::switch,
    post "/v1/site/promote" => site::promote,
    post "/v1/site/rest" => site::rest::rest,
    post "/v1/site/rejoin" => site::rejoin,
    post "/v1/site/leave" => site::leave,
    get "/v1/shares" => shares::shares,
    get "/v1/sessions" => sessions::list,
    delete "/v1/sessions" => sessions::purge_page,
    get "/v1/sessions/{client_id}" => sessions::explain,
    delete "/v1/sessions/{client_id}" => sessions::purge,
    post "/v1/sessions/{client_id}/kick" => sessions::kick,
    get "/v1/subscriptions" => subscriptions::list,
    get "/v1/retained" => retained::list,
    delete "/v1/retained" => retained::delete_page,
    get "/v1/retained/message" => retained::message,
    delete "/v1/retained/message" => retained::delete,
    get "/v1/retained/usage" => usage::retained,
    get "/v1/publishers" => usage::publishers,
    get "/v1/queues" => queues::queues,
    get "/v1/slow-consumers" => queues::slow_consumers,
    get "/v1/listeners" => listeners::listeners,
    get "/v1/why" => why::why,
    get "/v1/groups/{id}" => why::group,
    get "/v1/events" => events::events,
    get "/v1/log-level" => operate::log_level,
    put "/v1/log-level" => operate::set_log_level,
    post "/v1/reload" => operate::reload,
    post "/v1/trace" => trace::trace,
    get "/v1/route" => topic_route::route,
    get "/v1/figures" => figures::figures,
    get "/v1/definitions" => definitions::read::list,
    post "/v1/definitions" => definitions::write::apply,
    get "/v1/definitions/log" => definitions::read::log,
    post "/v1/users" => users::add,
    get "/v1/users/{name}" => users::show,
    delete "/v1/users/{name}" => users::remove,
    post "/v1/users/{name}/rotate" => users::rotate,
    get "/v1/policy/report" => policy::report::report,
    post "/v1/policy/test" => policy::question::test,
    get "/v1/flows" => flows::list,
    get "/v1/flows/{name}" => flows::show,
    delete "/v1/flows/{name}" => flows::remove,
    get "/v1/flows/{name}/dead" => flows::letters::list,
    post "/v1/flows/{name}/dead/drop" => flows::letters::discard,
    post "/v1/flows/{name}/dead/retry" => flows::letters::retry,
    post "/v1/flows/{name}/pause" => flows::pause,
    post "/v1/flows/{name}/resume" => flows::resume,
    post "/v1/tokens" => tokens::add,
    get "/v1/whoami" => tokens::whoami,
    get "/mqtt/servers" => publisher::servers::list,
    post "/mqtt/servers" => publisher::servers::add,
    get "/mqtt/servers/status" => publisher::status::all,
    get "/mqtt/servers/{id}" => publisher::servers::show,
    put "/mqtt/servers/{id}" => publisher::servers::change,
    delete "/mqtt/servers/{id}" => publisher::servers::remove,
    get "/mqtt/servers/{id}/status" => publisher::status::one,
    post "/mqtt/servers/{id}/test" => publisher::probe::test,
    get "/resources/{id}/mqtt" => publisher::resources::show,
    put "/resources/{id}/mqtt" => publisher::resources::set,
    delete "/resources/{id}/mqtt" => publisher::resources::remove,
    post "/resources/{id}/events" => publisher::events::post,
    get "/v1/openapi.json" => openapi,
}

/// The OpenAPI description of this API.
#[utoipa::path(get, path = "/v1/openapi.json", responses((status = 200, description = "This document")))]
async fn openapi() -> Response {
    let mut description = ApiDescription::openapi();
    publisher::describe_refusals(&mut description);
    Json(description).into_response()
}

/// All routes, behind their guard.
pub fn router(state: AdminState, guard: Arc<Guard>) -> Router {
    handlers()
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .merge(dashboard::router())
        .layer(DefaultBodyLimit::max(ADMIN_BODY_BYTES_MAX))
        .layer(axum::middleware::from_fn_with_state(guard, guard::check))
        .with_state(state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_is_described_under_its_own_method_and_path() {
        let document = serde_json::to_value(ApiDescription::openapi()).unwrap();
        for (method, path) in ROUTES {
            assert!(document["paths"][path][method].is_object(), "{method} {path}");
        }
    }

    #[test]
    fn every_route_has_an_explicit_role_or_is_open_to_all() {
        for (method, path) in ROUTES {
            let method = method.to_uppercase().parse().unwrap();
            let is_listed = guard::permissions::listed_role(&method, path).is_some();
            assert_ne!(
                is_listed,
                guard::permissions::is_open(&method, path),
                "{method} {path}: see guard/permissions.rs"
            );
        }
    }

    #[test]
    fn only_parameters_in_the_path_are_described_as_path_parameters() {
        let document = serde_json::to_value(ApiDescription::openapi()).unwrap();
        for (method, path) in ROUTES {
            for parameter in document["paths"][path][method]["parameters"].as_array().into_iter().flatten() {
                let name = parameter["name"].as_str().unwrap();
                let in_path = path.contains(&format!("{{{name}}}"));
                assert_eq!(parameter["in"] == "path", in_path, "{method} {path}: {name}");
            }
        }
    }
}
