//! D10: SUBACK is a cluster barrier, UNSUBACK an end.
//!
//! Source: contract D10. For durable sessions the first half is part of D1. For transient sessions it is checked in runs
//! without faults, for acknowledged messages: a link that is cut takes what it carried along. After UNSUBACK nothing arrives that was published
//! later, for any session.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_node::limits::RETAINED_STALL_MAX;

use super::Broken;
use super::subscriptions::{Span, Subscriptions};
use crate::network::RETRANSMISSION_MS_MAX;
use crate::oracle::{Event, History, MessageId, Topic};

/// In a calm run a message takes less than this.
const ARRIVES_WITHIN: Duration = Duration::from_millis(1000);

/// In a calm run a client acknowledges one message and gets the next of its queue within this time.
const NEXT_WITHIN: Duration = Duration::from_millis(100);

struct Publish {
    topic: Topic,
    first: Duration,
    last: Duration,
    acked: Option<Duration>,
}

pub fn check(history: &History) -> Result<(), Broken> {
    let subscriptions = Subscriptions::read(history);
    let mut sent: BTreeMap<MessageId, Publish> = BTreeMap::new();
    let mut got: BTreeSet<(u32, MessageId)> = BTreeSet::new();
    for entry in &history.entries {
        match &entry.event {
            Event::PublishSent { id, topic, empty: false, .. } => {
                let first = Publish { topic: *topic, first: entry.at, last: entry.at, acked: None };
                sent.entry(*id).or_insert(first).last = entry.at;
            }
            Event::PublishAcked { id, ok: true, .. } => {
                sent.entry(*id).and_modify(|publish| publish.acked = Some(entry.at));
            }
            Event::Delivered(delivery) => {
                let Some(id) = delivery.id else { continue };
                got.insert((delivery.client, id));
                let Some(publish) = sent.get(&id).filter(|_| !delivery.retain) else { continue };
                let span = Span { from: publish.first, until: entry.at };
                let fits = |filter| history.matches(filter, publish.topic);
                if !subscriptions.possibly(delivery.client, fits, span) {
                    let what = format!("{delivery:?} was published when nothing subscribed to its topic");
                    return Err(Broken::new(entry.at, what));
                }
            }
            _ => {}
        }
    }
    if history.calm { check_calm(history, &subscriptions, &sent, &got) } else { Ok(()) }
}

fn check_calm(
    history: &History,
    subscriptions: &Subscriptions,
    sent: &BTreeMap<MessageId, Publish>,
    got: &BTreeSet<(u32, MessageId)>,
) -> Result<(), Broken> {
    for (id, publish) in sent {
        let Some(acked) = publish.acked else { continue };
        let span = Span { from: publish.first, until: publish.last + ARRIVES_WITHIN };
        for (client, _) in
            (0..).zip(&history.clients).filter(|(_, facts)| !facts.durable && !facts.replaces_session)
        {
            let fits = |filter| history.serves_all(filter, publish.topic);
            if got.contains(&(client, *id)) || !subscriptions.certainly(client, fits, span) {
                continue;
            }
            // A client may leave before a slow commit (D2), or before the message has reached the front of its queue.
            let due = acked.max(backlog_ends(history, sent, client, *id, acked));
            let due = due.max(wait_behind_retained_ends(history, client, publish.first));
            let until = span.until.max(due + NEXT_WITHIN);
            if subscriptions.certainly(client, fits, Span { until, ..span }) {
                let what = format!("client {client} was subscribed but never got {id:?}");
                return Err(Broken::new(publish.first, what));
            }
        }
    }
    Ok(())
}

/// When a client got the last message that may have been queued ahead of `missed`, which was acknowledged at `acked`.
fn backlog_ends(
    history: &History,
    sent: &BTreeMap<MessageId, Publish>,
    client: u32,
    missed: MessageId,
    acked: Duration,
) -> Duration {
    let is_ahead = |id: MessageId| {
        // Other publishers can overtake it while it is forwarded to the client's node.
        let lead_ms = if id.publisher == missed.publisher { 0 } else { RETRANSMISSION_MS_MAX };
        sent.get(&id).is_some_and(|publish| publish.first <= acked + Duration::from_millis(lead_ms))
    };
    let last = history.entries.iter().rfind(|entry| {
        let Event::Delivered(delivery) = &entry.event else { return false };
        delivery.client == client
            && delivery.packet_id != 0
            && !delivery.retain
            && delivery.id.is_some_and(is_ahead)
    });
    last.map_or(Duration::ZERO, |entry| entry.at)
}

/// Live messages wait behind retained ones while those make progress (decision 0054). This is when that wait ends at the latest,
/// if the client's connection got only retained messages from `since` on.
fn wait_behind_retained_ends(history: &History, client: u32, since: Duration) -> Duration {
    let mut ends = Duration::ZERO;
    for entry in history.entries.iter().filter(|entry| entry.at >= since) {
        match &entry.event {
            Event::Delivered(delivery) if delivery.client == client => {
                if !delivery.retain {
                    return Duration::ZERO;
                }
                if entry.at > ends.max(since + RETAINED_STALL_MAX) {
                    break;
                }
                ends = entry.at + RETAINED_STALL_MAX;
            }
            Event::Lost { client: lost, .. } if *lost == client => break,
            _ => {}
        }
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;
    use crate::oracle::Delivery;

    #[test]
    fn message_after_unsuback_is_flagged() {
        let start = || vec![subscribing(), subscribed(), unsubscribing()];
        judge(
            check,
            [start(), vec![sent(1), unsubscribed(), delivered(1, 1, 7)]].concat(),
            [start(), vec![unsubscribed(), sent(1), delivered(1, 1, 7)]].concat(),
        );
    }

    #[test]
    fn client_that_leaves_with_a_backlog_misses_nothing() {
        let judged = |leaves_at_ms| {
            let mut history =
                record(vec![connecting(1), subscribing(), subscribed(), sent(1), sent(2), acked(2)]);
            (history.calm, history.clients[0].durable) = (true, false);
            history.push(Duration::from_millis(1500), delivered(1, 1, 7));
            history.push(Duration::from_millis(leaves_at_ms), lost(1));
            check(&history)
        };
        assert_eq!(judged(1520), Ok(()));
        assert!(judged(1700).is_err(), "its queue had room for the next message");
    }

    #[test]
    fn only_other_publishers_overtake_a_forwarded_message_and_only_briefly() {
        let judged = |publisher, sent_at_ms| {
            let mut history = record(vec![connecting(1), subscribing(), subscribed(), sent(1), acked(1)]);
            (history.calm, history.clients[0].durable) = (true, false);
            let (mut publish, mut delivery) = (sent(2), delivery(1, 2, 7));
            let Event::PublishSent { id, .. } = &mut publish else { unreachable!() };
            id.publisher = publisher;
            delivery.id = Some(*id);
            for (at_ms, event) in [(sent_at_ms, publish), (1500, Event::Delivered(delivery)), (1520, lost(1))]
            {
                history.push(Duration::from_millis(at_ms), event);
            }
            check(&history).is_ok()
        };
        assert_eq!([judged(2, 200), judged(1, 200), judged(2, 400)], [true, false, false]);
    }

    #[test]
    fn client_that_leaves_before_a_slow_commit_misses_nothing() {
        let judged = |leaves_at_ms| {
            let mut history = record(vec![connecting(1), subscribing(), subscribed(), sent(1)]);
            (history.calm, history.clients[0].durable) = (true, false);
            let mut events = [(1500, acked(1)), (leaves_at_ms, lost(1))];
            events.sort_by_key(|(at_ms, _)| *at_ms);
            for (at_ms, event) in events {
                history.push(Duration::from_millis(at_ms), event);
            }
            check(&history)
        };
        assert_eq!(judged(1400), Ok(()));
        assert!(judged(1700).is_err(), "it was still there after the acknowledgement");
    }

    #[test]
    fn client_that_leaves_amid_its_retained_messages_misses_nothing() {
        let retained = |conn| Event::Delivered(Delivery { retain: true, ..delivery(conn, 9, 7) });
        let judged = |events: Vec<(u64, Event)>| {
            let mut history = record(vec![connecting(1), subscribing(), subscribed(), sent(1), acked(1)]);
            (history.calm, history.clients[0].durable) = (true, false);
            events.into_iter().for_each(|(at_ms, event)| history.push(Duration::from_millis(at_ms), event));
            check(&history).is_ok()
        };
        assert!(judged(vec![(900, retained(1)), (1500, lost(1))]));
        assert!(!judged(vec![(900, retained(1)), (2100, lost(1))]), "they had stalled");
        assert!(
            !judged(vec![(200, retained(1)), (1400, retained(1)), (1500, lost(1))]),
            "a stall ends the wait"
        );
        assert!(
            !judged(vec![(900, retained(1)), (950, delivered(1, 2, 8)), (1500, lost(1))]),
            "live ones flowed"
        );
        assert!(!judged(vec![(1500, lost(1)), (1600, retained(2))]), "they were for its next connection");
    }

    #[test]
    fn missed_message_of_a_calm_run_is_flagged() {
        let mut history = record(vec![subscribing(), subscribed(), sent(1), acked(1)]);
        assert_eq!(check(&history), Ok(()));
        history.calm = true;
        history.clients[0].durable = false;
        assert!(check(&history).is_err());
    }
}
