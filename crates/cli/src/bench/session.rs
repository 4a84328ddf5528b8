//! How the clients of a measurement begin and end their sessions.
//!
//! Owns: client identifiers and session expiry. Does not: subscribe or publish.

use quorate_client::{self as client, ClientError, Connection};
use quorate_codec::{ConnAck, Connect, ProtocolVersion, ReasonCode};

use super::measurement::Bench;

/// Sessions of a measurement that was broken off go away after this.
const SESSION_EXPIRY_S: u32 = 600;

/// CONNECT of the client with this name. Unless `persistent`, it removes the session that the client had.
pub fn connect_of(bench: &Bench, name: &str, persistent: bool) -> Result<Connect, ClientError> {
    let client_id = client::text(&format!("quorate-bench-{:x}-{name}", bench.id))
        .map_err(|problem| ClientError::Encode { problem })?;
    let mut connect = bench.login.connect(client_id);
    connect.clean_start = !persistent;
    let has_expiry = persistent && bench.args.protocol_version == ProtocolVersion::V5;
    connect.session_expiry_s = has_expiry.then_some(SESSION_EXPIRY_S);
    Ok(connect)
}

/// Connects a client to the `at`th broker, a few at a time.
pub async fn open(
    bench: &Bench,
    name: &str,
    at: usize,
    persistent: bool,
) -> Result<(Connection, ConnAck), ClientError> {
    let connect = connect_of(bench, name, persistent)?;
    let _permit = bench.connecting.acquire().await;
    Connection::open(bench.broker(at), bench.tls.as_ref(), &connect).await
}

/// Disconnects.
pub async fn close(connection: Connection) -> Result<(), ClientError> {
    connection.close(client::disconnect_packet(ReasonCode::SUCCESS)).await
}

/// Removes the session of a client, if the measurement has persistent ones.
pub async fn remove(bench: &Bench, name: &str, at: usize) -> Result<(), ClientError> {
    if bench.args.persistent {
        close(open(bench, name, at, false).await?.0).await?;
    }
    Ok(())
}
