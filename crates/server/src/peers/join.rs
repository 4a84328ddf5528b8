//! A new or wiped node asks a running cluster for an identity.
//!
//! Owns: the question and the answer between the two nodes.
//! Does not: decide; control does. Invariants: the name asked for is the one in the asker's certificate.
//! Limits: `JOINS_MAX` questions at once, `JOIN_TIMEOUT` for an answer. See: docs/operations/replace-node.md.

use std::time::Duration;

use quorate_node::Event;
use quorate_state::command::NodeRecord;
use quorate_state::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use crate::disk::founding::{Founding, Settings, hex, text};
use crate::inbox::Inbox;
use crate::inbox::joins::Joins;
use crate::inbox::question::Question;
use crate::net::frame::FrameKind;
use crate::net::hello::{Fingerprint, Hello};
use crate::net::peer::{Links, PeerConnection, PeerError, PeerPlace};

/// How long control may take. Shorter than what the asker waits for a frame.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of a question or an answer.
const JOIN_BYTES_MAX: usize = 256 * 1024;

/// What a joining node says of itself, beside its Hello.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Peer address, `host:port`.
    pub peer: String,
    /// First MQTT listener.
    pub mqtt: String,
    /// Admin URL.
    pub admin: String,
    /// Zone.
    pub zone: String,
    /// Version of the program.
    pub version: String,
    /// Highest level that the program speaks.
    pub level: u32,
    /// Disk that the node names meanwhile to whoever asks at its address, in hexadecimal digits: that of its Hello unless it gives a damaged state up.
    #[serde(default)]
    pub answers_as: String,
}

#[derive(Serialize, Deserialize)]
struct JoinAnswer {
    decision: Result<u64, String>,
    founding: Option<Founding>,
    peers: Vec<(u64, String, String)>,
}

/// A node has an identity now.
#[derive(Debug)]
pub struct Joined {
    /// Its identity.
    pub id: NodeId,
    /// What the cluster began with.
    pub founding: Founding,
    /// The nodes to speak with.
    pub peers: Vec<PeerPlace>,
}

/// A node could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The connection.
    #[error("ask to join: {0}")]
    Peer(#[from] PeerError),
    /// The answer makes no sense.
    #[error("the answer to a join request cannot be decoded")]
    Malformed,
    /// Control says no.
    #[error("the cluster refuses this node: {0}")]
    Refused(String),
}

/// Asks one member after the other until one answers. Gives the last error when none did. A node that was in a cluster
/// before asks that one only.
pub async fn join(
    links: &Links,
    own: &Hello,
    settings: &Settings,
    cluster: Option<Fingerprint>,
    request: &JoinRequest,
) -> Result<Joined, JoinError> {
    let mut last = JoinError::Malformed;
    for (name, address) in settings.bootstrap_list().iter().filter(|(name, _)| *name != own.name) {
        match ask(links, own, (name, address), cluster, request).await {
            Ok(joined) => return Ok(joined),
            Err(error) => {
                tracing::debug!(peer = %name, %error, "this member could not let the node join");
                last = error;
            }
        }
    }
    Err(last)
}

async fn ask(
    links: &Links,
    own: &Hello,
    (name, address): (&str, &str),
    cluster: Option<Fingerprint>,
    request: &JoinRequest,
) -> Result<Joined, JoinError> {
    let (mut connection, hello) = links.open_join(own, name, address).await?;
    if hello.is_fresh() {
        return Err(PeerError::Refused("it is not in a cluster yet either").into());
    }
    if cluster.is_some_and(|cluster| cluster != hello.cluster_id) {
        return Err(PeerError::Refused("it is not in this node's former cluster").into());
    }
    let payload = serde_json::to_vec(request).map_err(|_| JoinError::Malformed)?;
    connection.write(FrameKind::JoinRequest, &payload).await?;
    let frame = connection.read(JOIN_BYTES_MAX).await?;
    let answer: JoinAnswer = serde_json::from_slice(&frame.payload).map_err(|_| JoinError::Malformed)?;
    let id = NodeId(answer.decision.map_err(JoinError::Refused)?);
    let founding = answer.founding.filter(|founding| founding.is_genuine()).ok_or(JoinError::Malformed)?;
    if founding.cluster_id() != hello.cluster_id {
        return Err(JoinError::Malformed);
    }
    let peers =
        answer.peers.into_iter().map(|(id, name, address)| PeerPlace { id: NodeId(id), name, address });
    Ok(Joined { id, founding, peers: peers.collect() })
}

/// Answers a node that asks to join.
pub async fn answer(
    joins: &Joins,
    hello: Hello,
    mut connection: PeerConnection,
    inbox: &Inbox<Question>,
    founding: &Founding,
    links: Option<&Links>,
) -> Result<(), JoinError> {
    let frame = connection.read(JOIN_BYTES_MAX).await?;
    let request: JoinRequest = serde_json::from_slice(&frame.payload).map_err(|_| JoinError::Malformed)?;
    tracing::info!(name = %hello.name, peer = %request.peer, "a node asks to join");
    if let Some(links) = links
        && let Err(why) = is_where_it_says(links, &hello, &request).await
    {
        return reply(connection, Err(why), None, Vec::new()).await;
    }
    let receiver =
        joins.register(hello.disk).ok_or(PeerError::Refused("too many nodes are asking to join"))?;
    inbox.report(Event::Join(Box::new(record_of(&hello, &request))));
    let undecided = || (Err("control did not decide in time: retry".to_owned()), Vec::new());
    let decided = tokio::time::timeout(JOIN_TIMEOUT, receiver).await;
    let (decision, peers) = decided.ok().and_then(Result::ok).unwrap_or_else(undecided);
    let founding = decision.is_ok().then(|| founding.clone());
    let peers = peers.into_iter().map(|peer| (peer.node.0, peer.name, peer.address));
    reply(connection, decision, founding, peers.collect()).await
}

async fn reply(
    mut connection: PeerConnection,
    decision: Result<NodeId, String>,
    founding: Option<Founding>,
    peers: Vec<(u64, String, String)>,
) -> Result<(), JoinError> {
    let answer = JoinAnswer { decision: decision.map(|id| id.0), founding, peers };
    let payload = serde_json::to_vec(&answer).map_err(|_| JoinError::Malformed)?;
    connection.write(FrameKind::JoinAnswer, &payload).await?;
    connection.close().await;
    Ok(())
}

/// Whether a node that comes with a member's name answers at the address that it gives as its own. A machine with copied files gives the
/// member's, which is perhaps only being started again.
async fn is_where_it_says(links: &Links, hello: &Hello, request: &JoinRequest) -> Result<(), String> {
    let is_member = links.places().iter().any(|(name, _)| *name == hello.name);
    // A program before 0.3.0 does not say as which disk it answers while it gives a damaged state up.
    if !is_member || request.answers_as.is_empty() {
        return Ok(());
    }
    let address = &request.peer;
    match links.probe(&hello.name, address).await {
        Ok(found) if found.disk == hello.disk || hex(&found.disk) == request.answers_as => Ok(()),
        Ok(_) => Err(format!(
            "{address}, which this node advertises, belongs to the member {}: copied files need a different \
             node.name and peer.advertise",
            hello.name
        )),
        Err(error) => Err(format!(
            "there is already a member {}, and nothing answers at {address}, which this node advertises: {error}",
            hello.name
        )),
    }
}

fn record_of(hello: &Hello, request: &JoinRequest) -> NodeRecord {
    NodeRecord {
        id: NodeId(0),
        name: text(&hello.name),
        disk: hello.disk,
        incarnation: Incarnation(0),
        peer: text(&request.peer),
        mqtt: text(&request.mqtt),
        admin: text(&request.admin),
        zone: text(&request.zone),
        version: text(&request.version),
        level: request.level,
    }
}
