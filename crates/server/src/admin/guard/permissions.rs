//! The role that each admin route needs.
//!
//! Owns: the table. Does not: know who asks.
//! Invariants: every route is listed, which a test in `routes` checks; one that is not needs an administrator. A viewer
//! changes nothing and sees no payload, and only an administrator can obtain a hash.
//! See: docs/operations/exposure.md.

use axum::http::Method;
use quorate_api::tokens::AdminRole::{self, Admin, Events, Operator, Viewer};

/// Method, path as the router has it, and the least role. The routes of [`is_open`] need none.
const ROLES: &[(&str, &str, AdminRole)] = &[
    ("POST", "/resources/{id}/events", Events),
    ("GET", "/metrics", Viewer),
    ("GET", "/mqtt/servers", Viewer),
    ("GET", "/mqtt/servers/status", Viewer),
    ("GET", "/mqtt/servers/{id}", Viewer),
    ("GET", "/mqtt/servers/{id}/status", Viewer),
    ("GET", "/resources/{id}/mqtt", Viewer),
    ("GET", "/v1/cluster/level", Viewer),
    ("GET", "/v1/cluster/limits", Viewer),
    ("GET", "/v1/cluster/membership", Viewer),
    ("GET", "/v1/cluster/state", Viewer),
    ("GET", "/v1/definitions", Viewer),
    ("GET", "/v1/definitions/log", Viewer),
    ("GET", "/v1/events", Viewer),
    ("GET", "/v1/figures", Viewer),
    ("GET", "/v1/flows", Viewer),
    ("GET", "/v1/flows/{name}", Viewer),
    ("GET", "/v1/groups/{id}", Viewer),
    ("GET", "/v1/listeners", Viewer),
    ("GET", "/v1/log-level", Viewer),
    ("GET", "/v1/nodes/{name}/drain", Viewer),
    ("GET", "/v1/openapi.json", Viewer),
    ("GET", "/v1/policy/report", Viewer),
    ("POST", "/v1/policy/test", Viewer),
    ("GET", "/v1/publishers", Viewer),
    ("GET", "/v1/queues", Viewer),
    ("GET", "/v1/retained", Viewer),
    ("GET", "/v1/retained/usage", Viewer),
    ("GET", "/v1/route", Viewer),
    ("GET", "/v1/sessions", Viewer),
    ("GET", "/v1/sessions/{client_id}", Viewer),
    ("GET", "/v1/shares", Viewer),
    ("GET", "/v1/site", Viewer),
    ("GET", "/v1/slow-consumers", Viewer),
    ("GET", "/v1/subscriptions", Viewer),
    ("GET", "/v1/users/{name}", Viewer),
    ("GET", "/v1/whoami", Viewer),
    ("GET", "/v1/why", Viewer),
    // These three only read, but they show payloads, whatever the rules for clients say.
    ("GET", "/v1/flows/{name}/dead", Operator),
    ("GET", "/v1/retained/message", Operator),
    ("POST", "/v1/trace", Operator),
    ("POST", "/mqtt/servers/{id}/test", Operator),
    ("POST", "/v1/flows/{name}/dead/drop", Operator),
    ("POST", "/v1/flows/{name}/dead/retry", Operator),
    ("POST", "/v1/flows/{name}/pause", Operator),
    ("POST", "/v1/flows/{name}/resume", Operator),
    ("PUT", "/v1/log-level", Operator),
    ("POST", "/v1/nodes/{name}/drain", Operator),
    ("DELETE", "/v1/nodes/{name}/drain", Operator),
    ("POST", "/v1/nodes/{name}/transfer", Operator),
    ("DELETE", "/v1/nodes/{name}/transfer", Operator),
    ("POST", "/v1/reload", Operator),
    ("DELETE", "/v1/retained", Operator),
    ("DELETE", "/v1/retained/message", Operator),
    ("DELETE", "/v1/sessions", Operator),
    ("DELETE", "/v1/sessions/{client_id}", Operator),
    ("POST", "/v1/sessions/{client_id}/kick", Operator),
    ("POST", "/v1/site/switch", Operator),
    ("POST", "/mqtt/servers", Admin),
    ("PUT", "/mqtt/servers/{id}", Admin),
    ("DELETE", "/mqtt/servers/{id}", Admin),
    ("PUT", "/resources/{id}/mqtt", Admin),
    ("DELETE", "/resources/{id}/mqtt", Admin),
    // A backup has every message, and the hashes of all passwords and tokens.
    ("POST", "/v1/backup", Admin),
    ("POST", "/v1/cluster/finalize", Admin),
    ("POST", "/v1/cluster/limits", Admin),
    ("POST", "/v1/definitions", Admin),
    ("DELETE", "/v1/flows/{name}", Admin),
    ("POST", "/v1/nodes/{name}/remove", Admin),
    ("DELETE", "/v1/nodes/{name}/remove", Admin),
    ("POST", "/v1/site/leave", Admin),
    ("POST", "/v1/site/promote", Admin),
    ("POST", "/v1/site/rejoin", Admin),
    ("POST", "/v1/site/rest", Admin),
    ("POST", "/v1/tokens", Admin),
    ("POST", "/v1/users", Admin),
    ("DELETE", "/v1/users/{name}", Admin),
    ("POST", "/v1/users/{name}/rotate", Admin),
];

/// Whether a request of this method may change something.
pub fn changes(method: &Method) -> bool {
    !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS)
}

/// What everybody may read: whether the node lives and is ready, and the files of the dashboard, which say nothing.
pub fn is_open(method: &Method, path: &str) -> bool {
    let page = |name: &str| path == name || path.strip_prefix(name).is_some_and(|rest| rest.starts_with('/'));
    !changes(method) && (path == "/" || path == "/livez" || page("/readyz") || page("/dashboard"))
}

/// The role that the table gives a route, as the router spells it.
pub fn listed_role(method: &Method, route: &str) -> Option<AdminRole> {
    ROLES
        .iter()
        .find(|(listed, path, _)| *listed == method.as_str() && *path == route)
        .map(|(.., role)| *role)
}

/// The role that a request needs: the highest of all routes that fit. `None` when the table has none.
pub fn role_needed(method: &Method, path: &str) -> Option<AdminRole> {
    // The router answers HEAD with the handler of GET.
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let fitting = ROLES.iter().filter(|(listed, route, _)| *listed == method && fits(route, path));
    fitting.map(|(.., role)| *role).max()
}

/// Compares as the router does: segment by segment, before any percent-decoding.
fn fits(route: &str, path: &str) -> bool {
    let (wanted, given) = (route.split('/'), path.split('/'));
    wanted.clone().count() == given.clone().count()
        && wanted.zip(given).all(|(wanted, given)| wanted == given || wanted.starts_with('{'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_needs_the_role_of_its_route() {
        for (method, path, expected) in [
            (Method::GET, "/v1/sessions/a%2Fkick", Some(Viewer)),
            (Method::POST, "/v1/sessions/a/kick", Some(Operator)),
            (Method::HEAD, "/v1/sessions", Some(Viewer)),
            (Method::HEAD, "/v1/retained/message", Some(Operator)),
            (Method::PATCH, "/v1/sessions", None),
            (Method::GET, "/v1/retained/message/", None),
            (Method::GET, "/v1/retained/%6Dessage", None),
        ] {
            assert_eq!(role_needed(&method, path), expected, "{method} {path}");
        }
    }

    #[test]
    fn viewer_may_send_only_reads_and_the_policy_test() {
        let others = ROLES.iter().filter(|(method, _, role)| *role == Viewer && *method != "GET");
        assert_eq!(others.collect::<Vec<_>>(), [&("POST", "/v1/policy/test", Viewer)]);
    }

    #[test]
    fn no_route_is_shadowed_by_another_or_open_to_all() {
        for (method, path, role) in ROLES {
            let method = method.parse().unwrap();
            assert_eq!(role_needed(&method, path), Some(*role), "{method} {path}");
            assert!(!is_open(&method, path), "{method} {path}");
        }
    }
}
