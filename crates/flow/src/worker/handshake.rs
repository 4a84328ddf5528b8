//! How a worker asks for a flow's session, and what CONNACK tells it.
//!
//! Owns: the user properties of both packets. Does not: connect.
//! See: docs/decisions/0058-flow-sessions.md.

use bytes::Bytes;
use quorate_codec::{ConnAck, Connect, ProtocolVersion, Text};

use super::limits::KEEP_ALIVE_S;
use crate::definition::Flow;
use crate::position::{History, Position};
use crate::writer::{Cut, Session};

const FLOW: &str = "quorate-flow";
const SESSION: &str = "quorate-session";
const NOTE: &str = "quorate-note";

/// What a worker gets with the session.
#[derive(Debug)]
pub struct Assignment {
    pub flow: Flow,
    pub session: Session,
    /// The last position that any worker has acknowledged.
    pub acknowledged: Position,
    /// The cluster's first history, which no restore changes.
    pub founded: History,
    /// The earlier histories that lead to the present one by site switches alone, the parent first.
    pub switched: Vec<Cut>,
    /// What an earlier worker has noted.
    pub note: Option<String>,
    /// The cluster's Receive Maximum.
    pub receive_max: u16,
    /// The cluster's Maximum Packet Size.
    pub packet_bytes_max: u32,
}

/// The CONNECT of a worker. Another kind of broker would take it for that of a session that ends with it.
pub fn connect(client_id: Text, username: Option<Text>, password: Option<Bytes>) -> Connect {
    Connect {
        version: ProtocolVersion::V5,
        bridge: false,
        clean_start: false,
        keep_alive_s: KEEP_ALIVE_S,
        client_id,
        will: None,
        username,
        password,
        session_expiry_s: None,
        receive_max: None,
        packet_bytes_max: None,
        topic_alias_max: None,
        request_response_information: None,
        request_problem_information: None,
        authentication_method: None,
        authentication_data: None,
        user_properties: vec![(Text::from_static(FLOW), Text::from_static("1"))],
    }
}

/// Reads the CONNACK, or says why this program cannot work the flow.
pub fn assignment(name: &str, connack: &ConnAck) -> Result<Assignment, String> {
    let property = |wanted: &str| {
        let found = connack.properties.user_properties.iter().find(|(name, _)| name.as_str() == wanted);
        found
            .map(|(_, value)| value.as_str())
            .ok_or("the broker does not know flows; is it Quorate 0.3 or later?")
    };
    let document = serde_json::from_str(property(FLOW)?).map_err(|_| "the flow's definition is not JSON")?;
    let flow = Flow::read(name, &document).map_err(|problems| {
        let first = problems.first().map(ToString::to_string).unwrap_or_default();
        format!("this program cannot read the flow's definition; run the version of the nodes ({first})")
    })?;
    let (session, acknowledged) =
        session(property(SESSION)?).ok_or("the broker's description of the session is malformed")?;
    let oldest =
        property(SESSION)?.rsplit(' ').find_map(|pair| pair.strip_prefix("parent=")?.split(':').next());
    Ok(Assignment {
        flow,
        session,
        acknowledged,
        founded: oldest.and_then(|history| history.parse().ok()).unwrap_or(session.history),
        switched: switched(property(SESSION)?),
        note: property(NOTE).ok().map(str::to_owned),
        receive_max: connack.properties.receive_max.map_or(u16::MAX, u16::from),
        packet_bytes_max: connack.properties.packet_bytes_max.unwrap_or(u32::MAX),
    })
}

fn switched(text: &str) -> Vec<Cut> {
    let count = text.split(' ').find_map(|pair| pair.strip_prefix("switched=")?.parse().ok());
    let cuts = text.split(' ').filter_map(|pair| {
        let (history, index) = pair.strip_prefix("parent=")?.split_once(':')?;
        Some(Cut { history: history.parse().ok()?, index: index.parse().ok()?, is_switched: true })
    });
    cuts.take(count.unwrap_or(0)).collect()
}

/// Reads `KEY=VALUE` pairs. A later broker may add keys.
fn session(text: &str) -> Option<(Session, Position)> {
    let value = |key: &str| text.split(' ').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='));
    let session = Session {
        history: value("history")?.parse().ok()?,
        partition: value("partition")?.parse().ok()?,
        epoch: value("epoch")?.parse().ok()?,
    };
    Some((session, value("acknowledged")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_is_read_whatever_else_is_said_and_never_guessed() {
        let text = "history=00000000000000ab partition=3 epoch=7 acknowledged=000000000000000900000100 parent=00000000000000aa:5";
        let expected = Session { history: History(0xab), partition: 3, epoch: 7 };
        assert_eq!(session(text), Some((expected, Position { index: 9, offset: 256 })));
        for (right, wrong) in
            [("epoch=7", "epochs=7"), ("partition=3", "partition=x"), ("=00000000000000ab", "=ab")]
        {
            assert_eq!(session(&text.replace(right, wrong)), None, "{wrong}");
        }
    }
}
