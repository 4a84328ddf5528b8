//! The messages of a publisher, in one lane for each resource.
//!
//! A message leaves in three steps: the partition clears it, the broker answers, and the exchange ends. Only then is the next one of
//! its resource claimed, so nothing overtakes it, whatever its QoS and however often it is refused. Other resources do not wait.
//! Owns: whose turn it is, and the retries. Does not: read, write, or know what was sent by earlier workers; the partition does.
//! Invariants: each try has a claim of its own, made while the broker was connected; the newest event is never given up.
//! Limits: the session's window, `RETRY_AFTER_CONNECT`. See: docs/decisions/0062-publisher.md.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_api::flows::{Cause, Trouble};
use quorate_codec::{PacketId, PublishQoS};
use tokio::time::Instant;

use super::limits::RETRY_AFTER_CONNECT;
use super::outbox::Outgoing;
use super::retries::Retries;

pub struct Lanes {
    retries: Retries,
    lanes: BTreeMap<u64, Lane>,
    /// The resource of each message, until its exchange ends.
    resources: BTreeMap<PacketId, u64>,
    /// Exchanges of QoS 2 that an earlier worker has left open. They may belong to any resource.
    inherited: BTreeSet<PacketId>,
}

/// What is to happen to the first message of a lane.
#[derive(PartialEq, Debug)]
pub enum Step {
    Send(Outgoing),
    /// It is acknowledged unsent.
    Skip(PublishQoS),
    /// It becomes a dead letter, for this reason.
    Bury(Outgoing, String),
}

#[derive(Default)]
struct Lane {
    messages: VecDeque<Outgoing>,
    stage: Stage,
    /// Set once the first message has been refused.
    refusal: Option<Refusal>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    #[default]
    Waiting,
    /// `is_current` until the connection to the broker ends.
    Claiming {
        is_current: bool,
    },
    Sending,
    /// Its dead letter or its PUBCOMP is awaited.
    Ending,
}

struct Refusal {
    count: u32,
    why: Trouble,
    again_at: Instant,
    /// A later event has come, which may replace the message or allow to give it up.
    has_news: bool,
}

impl Lanes {
    pub fn new(retries: Retries) -> Lanes {
        Lanes { retries, lanes: BTreeMap::new(), resources: BTreeMap::new(), inherited: BTreeSet::new() }
    }

    pub fn push(&mut self, resource: u64, message: Outgoing) {
        self.resources.extend(message.qos.packet_id().map(|packet_id| (packet_id, resource)));
        let lane = self.lanes.entry(resource).or_default();
        lane.messages.push_back(message);
        if let Some(refusal) = &mut lane.refusal {
            refusal.has_news = true;
        }
    }

    /// The messages whose turn has come. Call it only while the broker is connected.
    pub fn claims(&mut self, now: Instant) -> impl Iterator<Item = &Outgoing> {
        let is_open = self.inherited.is_empty();
        self.lanes.values_mut().filter_map(move |lane| {
            let is_due =
                lane.refusal.as_ref().is_none_or(|refusal| refusal.has_news || refusal.again_at <= now);
            if !is_open || !is_due || lane.stage != Stage::Waiting {
                return None;
            }
            lane.stage = Stage::Claiming { is_current: true };
            lane.refusal.iter_mut().for_each(|refusal| refusal.has_news = false);
            lane.messages.front()
        })
    }

    /// When [`Lanes::claims`] has more without any news.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        self.lanes
            .values()
            .filter_map(|lane| Some(lane.refusal.as_ref()?.again_at))
            .filter(|at| *at > now)
            .min()
    }

    /// The partition has answered a claim with `newest`, `followed` or `passed`.
    pub fn judged(&mut self, resource: u64, verdict: &str, now: Instant) -> Option<Step> {
        let lane = self.lanes.get_mut(&resource)?;
        let message = lane.messages.front()?.clone();
        let (stage, step) = match &lane.refusal {
            _ if verdict == "passed" => (Stage::Ending, Some(Step::Skip(message.qos))),
            Some(Refusal { count, why, .. }) if verdict == "followed" && *count > self.retries.most => (
                Stage::Ending,
                Some(Step::Bury(message, format!("{}; it was tried {count} times", why.message))),
            ),
            Some(refusal) if now < refusal.again_at => (Stage::Waiting, None),
            _ if lane.stage == (Stage::Claiming { is_current: true }) => {
                (Stage::Sending, Some(Step::Send(message)))
            }
            _ => (Stage::Waiting, None),
        };
        tracing::debug!(
            resource,
            verdict,
            topic = lane.messages.front()?.topic.as_str(),
            "an event's turn has come"
        );
        lane.stage = stage;
        step
    }

    /// The broker has refused the message that was sent under this identifier.
    pub fn refused(&mut self, qos: PublishQoS, why: Trouble, now: Instant) {
        let Some((resource, lane)) = lane_of(&mut self.lanes, &self.resources, qos.packet_id()) else {
            return;
        };
        let count = lane.refusal.as_ref().map_or(1, |refusal| refusal.count.saturating_add(1));
        tracing::debug!(resource, count, reason = why.message, "the broker has refused an event");
        // After the last retry the partition is asked at once whether the message may be given up.
        let has_news = count > self.retries.most || lane.messages.len() > 1;
        (lane.stage, lane.refusal) =
            (Stage::Waiting, Some(Refusal { count, why, again_at: now + self.retries.delay, has_news }));
        // The refusal has ended the exchange, so the next try is no repeat.
        lane.messages.iter_mut().take(1).for_each(|message| message.dup = false);
    }

    /// The cluster is told that a message is done with.
    pub fn acknowledged(&mut self, qos: PublishQoS) {
        let Some((resource, lane)) = lane_of(&mut self.lanes, &self.resources, qos.packet_id()) else {
            return;
        };
        tracing::debug!(resource, "an event is settled");
        (lane.stage, lane.refusal) = (Stage::Ending, None);
        if let PublishQoS::AtLeastOnce(packet_id) = qos {
            self.completed(packet_id);
        }
    }

    /// The cluster has sent PUBREL.
    pub fn released(&mut self, packet_id: PacketId) {
        if !self.resources.contains_key(&packet_id) {
            self.inherited.insert(packet_id);
        }
    }

    /// An exchange has ended. Mosquitto hands a message of QoS 2 to its subscribers only now.
    pub fn completed(&mut self, packet_id: PacketId) {
        self.inherited.remove(&packet_id);
        let Some((resource, lane)) = lane_of(&mut self.lanes, &self.resources, Some(packet_id)) else {
            return;
        };
        lane.messages.pop_front();
        lane.stage = Stage::Waiting;
        if lane.messages.is_empty() {
            self.lanes.remove(&resource);
        }
        self.resources.remove(&packet_id);
    }

    /// The broker is reached. It may close the connection upon each refusal, so the other resources go first.
    pub fn connected(&mut self, now: Instant) {
        for refusal in self.lanes.values_mut().filter_map(|lane| lane.refusal.as_mut()) {
            refusal.again_at = refusal.again_at.max(now + RETRY_AFTER_CONNECT);
        }
    }

    /// The connection to the broker has ended.
    pub fn rewind(&mut self) {
        for lane in self.lanes.values_mut() {
            match lane.stage {
                Stage::Claiming { .. } => lane.stage = Stage::Claiming { is_current: false },
                Stage::Sending => {
                    lane.stage = Stage::Waiting;
                    lane.messages.iter_mut().take(1).for_each(|message| message.dup = true);
                }
                Stage::Waiting | Stage::Ending => {}
            }
        }
    }

    /// How many resources have a message that has used up its retries and is still tried.
    pub fn overdue(&self) -> u64 {
        self.refusals().filter(|(_, refusal)| refusal.count > self.retries.most).count() as u64
    }

    /// One for each cause.
    pub fn troubles(&self) -> Vec<Trouble> {
        let mut troubles: Vec<Trouble> = Vec::new();
        for (resource, Refusal { why, .. }) in self.refusals() {
            if troubles.iter().all(|known| known.cause != why.cause) {
                troubles.push(Trouble {
                    cause: why.cause,
                    message: format!("an event of resource {resource} waits, because {}", why.message),
                });
            }
        }
        troubles.extend(
            self.retries.fault.clone().map(|message| Trouble { cause: Cause::RetrySettings, message }),
        );
        troubles
    }

    fn refusals(&self) -> impl Iterator<Item = (u64, &Refusal)> {
        self.lanes.iter().filter_map(|(resource, lane)| Some((*resource, lane.refusal.as_ref()?)))
    }
}

fn lane_of<'a>(
    lanes: &'a mut BTreeMap<u64, Lane>,
    resources: &BTreeMap<PacketId, u64>,
    packet_id: Option<PacketId>,
) -> Option<(u64, &'a mut Lane)> {
    let resource = *resources.get(&packet_id?)?;
    Some((resource, lanes.get_mut(&resource)?))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_client::topic_name;
    use quorate_codec::Text;

    use super::*;

    fn id(number: u16) -> PacketId {
        PacketId::new(number).unwrap()
    }

    fn qos(number: u16) -> PublishQoS {
        PublishQoS::ExactlyOnce(id(number))
    }

    fn message(number: u16) -> Outgoing {
        Outgoing {
            topic: topic_name("a").unwrap(),
            qos: qos(number),
            dup: false,
            is_resent: false,
            retain: false,
            id: None,
            via: Text::default(),
            link: None,
            event: None,
            properties: Default::default(),
            payload: Default::default(),
        }
    }

    /// With three retries, five seconds apart, and these resources and messages.
    fn lanes(messages: &[(u64, u16)]) -> Lanes {
        let mut lanes = Lanes::new(Retries::read(|_| None));
        messages.iter().for_each(|(resource, number)| lanes.push(*resource, message(*number)));
        lanes
    }

    fn claimed(lanes: &mut Lanes, now: Instant) -> Vec<u16> {
        lanes.claims(now).map(|message| message.qos.packet_id().unwrap().get()).collect()
    }

    #[test]
    fn next_message_of_a_resource_waits_for_pubcomp_also_that_of_an_earlier_worker() {
        let (mut lanes, now) = (lanes(&[(7, 2), (7, 3), (8, 4)]), Instant::now());
        lanes.released(id(1));
        assert_eq!(claimed(&mut lanes, now), [0; 0]);
        lanes.completed(id(1));
        assert_eq!(claimed(&mut lanes, now), [2, 4]);
        assert_eq!(lanes.judged(7, "followed", now), Some(Step::Send(message(2))));
        lanes.acknowledged(qos(2));
        lanes.released(id(2));
        assert_eq!(claimed(&mut lanes, now), [0; 0]);
        lanes.completed(id(2));
        assert_eq!(claimed(&mut lanes, now), [3]);
    }

    #[test]
    fn claim_from_before_an_outage_clears_nothing() {
        let (mut lanes, now) = (lanes(&[(7, 1), (8, 2)]), Instant::now());
        claimed(&mut lanes, now);
        lanes.judged(8, "newest", now);
        lanes.rewind();
        assert_eq!(lanes.judged(7, "newest", now), None);
        assert_eq!(claimed(&mut lanes, now), [1, 2]);
        assert_eq!(lanes.judged(7, "passed", now), Some(Step::Skip(qos(1))));
        assert_eq!(lanes.judged(8, "newest", now), Some(Step::Send(Outgoing { dup: true, ..message(2) })));
    }

    #[test]
    fn refused_message_is_tried_four_times_and_the_newest_until_another_follows() {
        for (verdict, expected) in [("followed", &[0, 5, 10, 15][..]), ("newest", &[0, 5, 10, 15, 20, 25])] {
            let (mut lanes, start, mut tries) = (lanes(&[(7, 1)]), Instant::now(), Vec::new());
            for second in 0..30 {
                let now = start + Duration::from_secs(second);
                while !claimed(&mut lanes, now).is_empty() {
                    match lanes.judged(7, verdict, now) {
                        Some(Step::Send(_)) => {
                            tries.push(second);
                            lanes.refused(
                                qos(1),
                                Trouble { cause: Cause::Size, message: "no".to_owned() },
                                now,
                            );
                        }
                        Some(step) => {
                            assert_eq!(step, Step::Bury(message(1), "no; it was tried 4 times".to_owned()))
                        }
                        None => assert_eq!(lanes.deadline(now), Some(now + Duration::from_secs(5))),
                    }
                }
            }
            assert_eq!(tries, expected);
            if verdict == "newest" {
                assert_eq!((lanes.overdue(), lanes.troubles().len()), (1, 1));
                lanes.push(7, message(2));
                assert_eq!(claimed(&mut lanes, start), [1]);
                assert!(matches!(lanes.judged(7, "followed", start), Some(Step::Bury(..))));
            }
            lanes.acknowledged(qos(1));
            assert_eq!((lanes.overdue(), lanes.troubles()), (0, Vec::new()));
        }
    }
}
