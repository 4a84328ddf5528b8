//! `POST /mqtt/servers/{id}/test`: a login at a server, by a child process with the code and the environment of a worker.
//!
//! Invariants: the node itself speaks to no other broker. Limits: `SERVER_TESTS_MAX`, `SERVER_TEST_TIME_MAX`.

use std::io;
use std::process::Stdio;

use axum::extract::State;
use axum::response::Json;
use quorate_api::flows::Cause;
use quorate_api::publisher::ServerTest;
use quorate_flow::definition::publisher::flow_name;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::access::documents::flow::KIND;
use crate::admin::error::{ApiError, ApiPath};
use crate::admin::publisher::lookup;
use crate::admin::state::AdminState;
use crate::limits::SERVER_TEST_TIME_MAX;
use crate::process::program;

/// Logs in at a server from this node, and says what is wrong. It leaves the worker's connection alone, and sends no message.
#[utoipa::path(post, path = "/mqtt/servers/{id}/test", operation_id = "test_server", params(
    ("id" = u64, Path, description = "The server's id")
), responses((status = 200, description = "The outcome, also if the login has failed", body = ServerTest)))]
pub async fn test(
    State(admin): State<AdminState>,
    ApiPath(id): ApiPath<u64>,
) -> Result<Json<ServerTest>, ApiError> {
    let document = {
        let definitions = admin.access.definitions.read();
        definitions.document(KIND, &lookup::server(&definitions, id)?.name).unwrap_or_default()
    };
    let not_now =
        |why: String| ApiError::unavailable("test_unavailable", why, "try again, or ask another node");
    let _place =
        admin.server_tests.try_acquire().map_err(|_| not_now("too many tests are running".to_owned()))?;
    match timeout(SERVER_TEST_TIME_MAX, run(&admin, &flow_name(id), &document.to_string())).await {
        Ok(outcome) => {
            outcome.map(Json).map_err(|error| not_now(format!("the test could not be run: {error}")))
        }
        Err(_) => {
            let message = format!("the login has not ended within {} s", SERVER_TEST_TIME_MAX.as_secs());
            Ok(Json(ServerTest { success: false, message, cause: Some(Cause::Network) }))
        }
    }
}

async fn run(admin: &AdminState, flow: &str, document: &str) -> io::Result<ServerTest> {
    let mut command = program::child(admin.key_file.as_deref())?;
    let mut child =
        command.args(["flow", "probe", flow]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(document.as_bytes()).await?;
    }
    Ok(serde_json::from_slice(&child.wait_with_output().await?.stdout)?)
}
