//! D9: no value falls between a subscription's retained message and its live ones.
//!
//! Source: docs/decisions/0082-retained-messages-are-flushed.md. A subscriber that was given a retained value gets every later one, even
//! if that was published before its SUBACK, and gets none of them first. No earlier one follows it (D15). As D10, this is checked for transient sessions in runs without faults.
//! One exception: a retained value that has followed older live ones may wait for the window like them, and QoS 0 then passes it.
//! A session that each connection replaces has missed a value if it gets the next one, or stays to the end.

use core::time::Duration;
use std::collections::BTreeMap;

use super::Broken;
use super::retained::{Write, writes};
use crate::network::RETRANSMISSION_MS_MAX;
use crate::oracle::{Conn, Delivery, Event, History, MessageId};

/// In a calm run, an acknowledged message crosses the link to its subscriber's node and a short queue within this time.
const ARRIVES_WITHIN: Duration = Duration::from_millis(RETRANSMISSION_MS_MAX + 200);

pub fn check(history: &History) -> Result<(), Broken> {
    if !history.calm {
        return Ok(());
    }
    let mut reads: Vec<(Duration, &Delivery)> = Vec::new();
    let mut got: BTreeMap<(Conn, Option<MessageId>), Duration> = BTreeMap::new();
    let mut left: BTreeMap<Conn, Duration> = BTreeMap::new();
    for entry in &history.entries {
        match &entry.event {
            Event::Delivered(delivery) => {
                got.insert((delivery.conn, delivery.id), entry.at);
                if delivery.retain && !history.clients[delivery.client as usize].durable {
                    reads.push((entry.at, delivery));
                }
            }
            Event::Lost { conn, .. }
            | Event::DisconnectSent { conn, .. }
            | Event::UnsubscribeSent { conn, .. } => {
                left.entry(*conn).or_insert(entry.at);
            }
            _ => {}
        }
    }
    let writes = writes(history);
    for (at, read) in reads {
        let Some(value) = read.id.and_then(|id| writes.get(&id)) else { continue };
        let is_newer = |write: &Write| {
            write.topic == value.topic && value.acked.is_some_and(|acked| acked < write.began)
        };
        let is_later = |id: &MessageId| got.get(&(read.conn, Some(*id))).is_some_and(|last| *last > at);
        let overtaken = writes.iter().find(|(id, write)| {
            let is_predecessor = read.id.is_some_and(|own| id.publisher == own.publisher && id.seq < own.seq);
            write.topic == value.topic && is_predecessor && is_later(id)
        });
        if let Some((id, _)) = overtaken {
            return Err(Broken::new(at, format!("{read:?} came before {id:?}")));
        }
        let has_deadline = !history.clients[read.client as usize].replaces_session;
        let stays = |acked: Duration| {
            left.get(&read.conn).is_none_or(|left| has_deadline && *left > acked.max(at) + ARRIVES_WITHIN)
        };
        let is_skipped = |id: &MessageId| {
            let mut successors =
                writes.iter().filter(|(next, _)| next.publisher == id.publisher && next.seq > id.seq);
            !has_deadline && successors.any(|(next, write)| write.topic == value.topic && is_later(next))
        };
        let is_earlier = |id: &MessageId| got.get(&(read.conn, Some(*id))).is_some_and(|last| *last < at);
        let follows_older = || {
            writes.iter().any(|(id, write)| write.topic == value.topic && !is_newer(write) && is_earlier(id))
        };
        let may_pass = |write: &Write| write.qos == 0 && read.qos > 0 && follows_older();
        let missed = writes.iter().find(|(id, write)| {
            let is_due = || !write.empty && write.acked.is_some_and(|acked| stays(acked) || is_skipped(id));
            is_newer(write)
                && got
                    .get(&(read.conn, Some(**id)))
                    .map_or_else(is_due, |last| *last < at && !may_pass(write))
        });
        if let Some((id, _)) = missed {
            return Err(Broken::new(at, format!("{read:?} was never followed by {id:?}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn writing(seq: u64) -> Event {
        let mut event = sent(seq);
        let Event::PublishSent { retain, .. } = &mut event else { unreachable!() };
        *retain = true;
        event
    }

    fn read(seq: u64) -> Event {
        Event::Delivered(Delivery { retain: true, ..delivery(1, seq, 7) })
    }

    #[test]
    fn replaced_session_may_be_slow_but_must_skip_nothing() {
        let is_fine = |replaces_session, live| {
            let mut events = vec![writing(1), acked(1), subscribing(), subscribed(), read(1)];
            events.extend([writing(2), acked(2), writing(3), acked(3), delivered(1, live, 8), lost(1)]);
            let mut history = record(events);
            history.entries.last_mut().unwrap().at += ARRIVES_WITHIN;
            (history.calm, history.clients[0].durable) = (true, false);
            history.clients[0].replaces_session = replaces_session;
            check(&history).is_ok()
        };
        assert_eq!([is_fine(true, 2), is_fine(true, 3), is_fine(false, 2)], [true, false, false]);
    }

    #[test]
    fn only_qos_0_may_pass_a_retained_value_and_only_behind_older_live_ones() {
        let is_fine = |newest_qos: u8, live: &[u64]| {
            let mut newest = writing(3);
            let Event::PublishSent { qos, .. } = &mut newest else { unreachable!() };
            *qos = newest_qos;
            let mut events = vec![writing(1), subscribing(), writing(2), acked(2), subscribed(), newest];
            events.extend(live.iter().map(|seq| delivered(1, *seq, 8)).chain([read(2)]));
            let mut history = record(events);
            (history.calm, history.clients[0].durable) = (true, false);
            check(&history).is_ok()
        };
        assert_eq!([is_fine(0, &[1, 3]), is_fine(0, &[3]), is_fine(1, &[1, 3])], [true, false, false]);
    }

    #[test]
    fn value_that_is_neither_retained_nor_live_is_flagged() {
        let is_fine = |end: Vec<Event>| {
            let start = vec![writing(1), acked(1), writing(2), subscribing(), subscribed(), acked(2)];
            let mut history = record([start, end].concat());
            (history.calm, history.clients[0].durable) = (true, false);
            check(&history).is_ok()
        };
        assert!(is_fine(vec![read(2)]));
        assert!(is_fine(vec![read(1), delivered(1, 2, 8)]));
        assert!(is_fine(vec![read(1), lost(1)]), "it left before the message was due");
        assert!(!is_fine(vec![read(1)]));
        assert!(!is_fine(vec![read(2), delivered(1, 1, 8)]));
        assert!(!is_fine(vec![delivered(1, 2, 8), read(1)]));
    }
}
