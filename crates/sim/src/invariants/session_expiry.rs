//! D13: a session never expires early, and not much too late.
//!
//! Source: contract D13; MQTT 5, 3.1.2.11.2. Seen by Session Present of clients that come back. Late is judged in calm runs, and in runs in
//! which nothing happened but that all nodes were without power for a time, with most of their wall clocks right.

use core::time::Duration;
use std::collections::BTreeMap;

use super::Broken;
use crate::oracle::{Conn, Event, History};

/// How much clocks may differ from the world's, and a little.
pub const CLOCK_PERMILLE: u32 = 60;

/// A connection's end reaches its node at about the time at which the client knows of it.
const SLACK: Duration = Duration::from_millis(20);

/// So long before a blackout a connection must have ended for the cluster to know of it. Otherwise its session's time begins after it.
const KNOWN_AFTER: Duration = Duration::from_millis(500);

/// In a calm run, or one with blackouts, a session is gone so long after its time.
pub const LATE_MAX: Duration = Duration::from_millis(2500);

#[derive(Default)]
struct Client {
    conn: Option<Conn>,
    /// When the last connection that had its CONNACK was over, for its client or for the cluster.
    over: Option<Duration>,
    asked: Duration,
    /// The end of a connection that had no CONNACK when the power went: the cluster may have taken it in.
    unknown_until: Duration,
}

/// From when on a session certainly had no connection for the cluster, if its client lost it then.
fn offline_from(over: Duration, blackouts: &[(Duration, Duration)]) -> Duration {
    // The next blackout may come before the cluster has noticed what the last one did.
    blackouts.iter().fold(over, |offline, &(from, until)| {
        let hides = from <= offline + KNOWN_AFTER && over <= until;
        if hides { until + LATE_MAX } else { offline }
    })
}

pub fn check(history: &History) -> Result<(), Broken> {
    let mut clients: BTreeMap<u32, Client> = BTreeMap::new();
    let mut blackouts = Vec::new();
    // The CONNACK of some is still on its way then.
    let mut forsaken: BTreeMap<Conn, Duration> = BTreeMap::new();
    for entry in &history.entries {
        let expiry = |client: u32| history.clients.get(client as usize).and_then(|facts| facts.expiry);
        match &entry.event {
            Event::ConnectSent { client, .. } => clients.entry(*client).or_default().asked = entry.at,
            Event::Lost { client, conn } => {
                let known = clients.entry(*client).or_default();
                if known.conn == Some(*conn) {
                    known.over.get_or_insert(entry.at);
                } else if blackouts.last().is_some_and(|(from, _)| known.asked <= *from) {
                    known.unknown_until = entry.at;
                }
            }
            Event::Forsaken { conn } => {
                forsaken.entry(*conn).or_insert(entry.at);
                let owner = clients.values_mut().find(|known| known.conn == Some(*conn));
                if let Some(known) = owner {
                    known.over.get_or_insert(entry.at);
                }
            }
            Event::Connected { client, conn, present } => {
                let Some(expiry) = expiry(*client) else { continue };
                let known = clients.entry(*client).or_default();
                known.conn = Some(*conn);
                let over = std::mem::replace(&mut known.over, forsaken.get(conn).copied());
                let Some(over) = over else { continue };
                let little = expiry * CLOCK_PERMILLE / 1000;
                if !present && entry.at + SLACK < over + expiry - little {
                    let what = format!("session of client {client} was gone before its time");
                    return Err(Broken::new(entry.at, what));
                }
                let over = offline_from(over.max(known.unknown_until), &blackouts);
                let is_judged = history.calm || history.nights;
                if *present && is_judged && known.asked > over + expiry + little + LATE_MAX {
                    let what = format!("session of client {client} was there long after its time");
                    return Err(Broken::new(entry.at, what));
                }
            }
            Event::Blackout { until } => blackouts.push((entry.at, *until)),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn judged(away: Duration, present: bool) -> Result<(), Broken> {
        let mut history = record(vec![connecting(1), connected(1, false), lost(1)]);
        history.clients[0].expiry = Some(Duration::from_secs(10));
        history.calm = true;
        history.push(away, connecting(2));
        history.push(away, connected(2, present));
        check(&history)
    }

    #[test]
    fn session_that_is_gone_before_its_time_is_flagged() {
        assert_eq!(judged(Duration::from_secs(5), true), Ok(()));
        assert!(judged(Duration::from_secs(5), false).is_err());
        assert_eq!(judged(Duration::from_secs(11), false), Ok(()));
    }

    #[test]
    fn time_of_a_session_begins_when_the_cluster_gives_its_node_up() {
        let mut history = record(vec![connecting(1), connected(1, false)]);
        history.clients[0].expiry = Some(Duration::from_secs(10));
        history.push(Duration::from_secs(1), Event::Forsaken { conn: Conn(1) });
        history.push(Duration::from_secs(9), lost(1));
        history.push(Duration::from_secs(12), connecting(2));
        history.push(Duration::from_secs(12), connected(2, false));
        assert_eq!(check(&history), Ok(()));
        let given_up_first = [connecting(1), Event::Forsaken { conn: Conn(1) }, connected(1, false), lost(1)];
        let mut history = record(given_up_first.to_vec());
        history.clients[0].expiry = Some(Duration::from_secs(10));
        history.entries[3].at = Duration::from_secs(9);
        history.push(Duration::from_secs(12), connecting(2));
        history.push(Duration::from_secs(12), connected(2, false));
        assert_eq!(check(&history), Ok(()), "its CONNACK was on its way");
    }

    #[test]
    fn session_that_outlives_a_blackout_is_flagged_unless_its_connection_fell_to_it() {
        let judged = |lost_at: u64| {
            let mut history = record(vec![connecting(1), connected(1, false)]);
            history.clients[0].expiry = Some(Duration::from_secs(3));
            history.nights = true;
            history.push(Duration::from_secs(lost_at), lost(1));
            let until = Duration::from_secs(20);
            history.push(Duration::from_secs(10), Event::Blackout { until });
            history.push(Duration::from_secs(21), connecting(2));
            history.push(Duration::from_secs(21), connected(2, true));
            check(&history)
        };
        assert!(judged(8).is_err());
        assert_eq!(judged(10), Ok(()));
    }

    #[test]
    fn second_blackout_delays_expiry_only_if_the_cluster_had_no_time_between_them() {
        let at = Duration::from_secs;
        assert_eq!(offline_from(at(10), &[(at(10), at(20)), (at(21), at(40))]), at(40) + LATE_MAX);
        assert_eq!(offline_from(at(10), &[(at(10), at(20)), (at(25), at(40))]), at(20) + LATE_MAX);
    }

    #[test]
    fn session_that_is_there_long_after_its_time_is_flagged() {
        assert_eq!(judged(Duration::from_secs(11), true), Ok(()));
        assert!(judged(Duration::from_secs(20), true).is_err());
    }
}
