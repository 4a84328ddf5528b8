//! D11: one owner: once a new connection of a client got its CONNACK, nothing is acknowledged on an earlier one.
//!
//! Source: contract D11; [MQTT-3.1.4-3]. Judged by what leaves the nodes, in virtual time. A node whose clock has stood still, or whose address
//! was refused falsely, may still answer what it had read before, for it was the owner then: of its answers only those to later publishes are
//! judged.

use std::collections::{BTreeMap, BTreeSet};

use super::Broken;
use crate::oracle::{Conn, Event, History, MessageId};

pub fn check(history: &History) -> Result<(), Broken> {
    let mut owner: BTreeMap<u32, Conn> = BTreeMap::new();
    let mut former: BTreeSet<Conn> = BTreeSet::new();
    let mut late: BTreeSet<(Conn, MessageId)> = BTreeSet::new();
    let mut outlived: BTreeSet<Conn> = BTreeSet::new();
    for entry in &history.entries {
        match entry.event {
            Event::LeaseOutlived { conn } | Event::RefusedFalsely { conn } => drop(outlived.insert(conn)),
            // A CONNACK that such a node had ready does not take the session back from a later connection.
            Event::ServerConnack { client, conn }
                if outlived.contains(&conn) && owner.get(&client) > Some(&conn) =>
            {
                former.insert(conn);
            }
            Event::ServerConnack { client, conn } => former.extend(owner.insert(client, conn)),
            Event::ServerAck { client, conn } if former.contains(&conn) => {
                let what = format!(
                    "client {client} was acknowledged something on {conn:?}, which had lost its session"
                );
                return Err(Broken::new(entry.at, what));
            }
            Event::PublishSent { conn, id, .. } if former.contains(&conn) => {
                late.insert((conn, id));
            }
            Event::PublishAcked { conn, id, ok: true } if late.contains(&(conn, id)) => {
                let what =
                    format!("{id:?} was acknowledged, and sent on {conn:?} after that had lost its session");
                return Err(Broken::new(entry.at, what));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::{acked, judge, sent};

    #[test]
    fn late_connack_of_a_node_that_stood_still_leaves_the_session_with_its_owner() {
        let connack = |conn| Event::ServerConnack { client: 1, conn: Conn(conn) };
        let ack = |conn| Event::ServerAck { client: 1, conn: Conn(conn) };
        let with = |last| vec![connack(2), Event::LeaseOutlived { conn: Conn(1) }, connack(1), last];
        judge(check, with(ack(2)), with(ack(1)));
    }

    #[test]
    fn acknowledgement_on_the_former_connection_is_flagged() {
        let connack = |conn| Event::ServerConnack { client: 1, conn: Conn(conn) };
        let ack = |conn| Event::ServerAck { client: 1, conn: Conn(conn) };
        judge(check, vec![connack(1), ack(1), connack(2), ack(2)], vec![connack(1), connack(2), ack(1)]);
    }

    #[test]
    fn publish_on_the_former_connection_is_not_to_be_acknowledged() {
        let connack = |conn| Event::ServerConnack { client: 1, conn: Conn(conn) };
        judge(
            check,
            vec![connack(9), sent(1), connack(10), acked(1)],
            vec![connack(9), connack(10), sent(1), acked(1)],
        );
    }
}
