//! D13: a message never expires early by more than a second, and is not delivered long after its time.
//!
//! Source: contract D13; MQTT 5, 3.3.2.3.3. The broker takes a message in between its PUBLISH and its acknowledgement, and its
//! publisher sends it once. Early shows in the lifetime that a delivery has left, or when a session gets a message's successor instead.
//! Late is judged in the same runs as for sessions, and for first deliveries only: one that has begun is repeated whatever its age.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::Broken;
use super::session_expiry::{CLOCK_PERMILLE, LATE_MAX};
use super::subscriptions::{Span, Subscriptions};
use crate::oracle::{Delivery, Event, History, MessageId, Topic};

/// By how much the contract lets a message expire early.
const EARLY_MAX: Duration = Duration::from_secs(1);

/// A message with a lifetime.
struct Message {
    topic: Topic,
    lifetime: Duration,
    sent: Duration,
    acked: Option<Duration>,
}

impl Message {
    /// The lifetime that it has left for certain.
    fn left_min(&self, now: Duration) -> Duration {
        let age = now.saturating_sub(self.sent);
        self.lifetime.saturating_sub(age + age * CLOCK_PERMILLE / 1000 + EARLY_MAX)
    }

    fn is_long_past(&self, now: Duration) -> bool {
        let lifetime = self.lifetime + self.lifetime * CLOCK_PERMILLE / 1000;
        self.acked.is_some_and(|acked| now > acked + lifetime + LATE_MAX)
    }
}

pub fn check(history: &History) -> Result<(), Broken> {
    let messages = messages(history);
    let subscriptions = Subscriptions::read(history);
    let mut got: BTreeSet<(u32, MessageId)> = BTreeSet::new();
    for entry in &history.entries {
        let Event::Delivered(delivery) = &entry.event else { continue };
        let Some((id, message)) = delivery.id.and_then(|id| messages.get_key_value(&id)) else { continue };
        let broken = |what: String| Broken::new(entry.at, format!("{delivery:?} {what}"));
        check_lifetime(history, delivery, message, entry.at).map_err(|what| broken(what.to_owned()))?;
        let client = delivery.client;
        got.insert((client, *id));
        if delivery.retain || !history.clients[client as usize].durable {
            continue;
        }
        let is_owed = |earlier: &Message| {
            let span = Span { from: earlier.sent, until: entry.at };
            earlier.acked.is_some_and(|acked| acked < message.sent)
                && subscriptions.certainly(client, |filter| history.serves_all(filter, earlier.topic), span)
        };
        let alive = messages.range(MessageId { seq: 0, ..*id }..*id).rev();
        let mut alive = alive.take_while(|(_, earlier)| !earlier.left_min(entry.at).is_zero());
        let skipped = alive.find(|(earlier_id, earlier)| {
            earlier.topic == message.topic && !got.contains(&(client, **earlier_id)) && is_owed(earlier)
        });
        if let Some((skipped, _)) = skipped {
            return Err(broken(format!("came instead of {skipped:?}, whose time is not over")));
        }
    }
    Ok(())
}

fn check_lifetime(
    history: &History,
    delivery: &Delivery,
    message: &Message,
    now: Duration,
) -> Result<(), &'static str> {
    let left = delivery.lifetime.ok_or("has no lifetime")?;
    // A durable session gets a copy of a retained message. The copy's lifetime is rounded down, and what is left of it once more.
    let is_copy = delivery.retain && history.clients[delivery.client as usize].durable;
    let rounded_off = Duration::from_secs(u64::from(is_copy));
    if left > message.lifetime {
        Err("has more time left than it was given")
    } else if left + rounded_off < message.left_min(now) {
        Err("has too little time left")
    } else if (history.calm || history.nights) && !delivery.dup && message.is_long_past(now) {
        Err("came long after its time")
    } else {
        Ok(())
    }
}

fn messages(history: &History) -> BTreeMap<MessageId, Message> {
    let mut messages = BTreeMap::new();
    for entry in &history.entries {
        match entry.event {
            Event::PublishSent { id, topic, .. } => {
                if let Some(lifetime) = history.lifetime(id) {
                    messages.insert(id, Message { topic, lifetime, sent: entry.at, acked: None });
                }
            }
            Event::PublishAcked { id, ok: true, .. } => {
                if let Some(message) = messages.get_mut(&id) {
                    message.acked = Some(entry.at);
                }
            }
            _ => {}
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    /// Two messages with 10 s to live were acknowledged in a calm run. Is this delivery right, so many seconds later?
    fn is_fine(after_s: u64, delivery: Delivery, left_s: Option<u64>) -> bool {
        let session = vec![connecting(1), connected(1, false), subscribing(), subscribed()];
        let mut history = record([session, vec![sent(1), acked(1), sent(2), acked(2)]].concat());
        (history.calm, history.clients[1].lifetime) = (true, Some(Duration::from_secs(10)));
        let delivery = Delivery { lifetime: left_s.map(Duration::from_secs), ..delivery };
        history.push(Duration::from_secs(after_s), Event::Delivered(delivery));
        check(&history).is_ok()
    }

    #[test]
    fn lifetime_that_is_missing_too_long_or_too_short_is_flagged() {
        for (left_s, expected) in [(None, false), (Some(11), false), (Some(5), true), (Some(4), false)] {
            assert_eq!(is_fine(4, delivery(1, 1, 7), left_s), expected, "{left_s:?}");
        }
    }

    #[test]
    fn copy_of_a_retained_message_may_show_one_second_less() {
        let copy = || Delivery { retain: true, ..delivery(1, 1, 7) };
        assert!(is_fine(4, copy(), Some(4)));
        assert!(!is_fine(4, copy(), Some(3)));
    }

    #[test]
    fn message_that_is_skipped_before_its_time_is_flagged() {
        assert!(!is_fine(8, delivery(1, 2, 7), Some(2)));
        assert!(is_fine(9, delivery(1, 2, 7), Some(1)));
    }

    #[test]
    fn first_delivery_long_after_its_time_is_flagged() {
        assert!(is_fine(13, delivery(1, 1, 7), Some(0)));
        assert!(!is_fine(14, delivery(1, 1, 7), Some(0)));
        assert!(is_fine(14, Delivery { dup: true, ..delivery(1, 1, 7) }, Some(0)));
    }
}
