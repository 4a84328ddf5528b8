//! D12: a will is published exactly once when its connection ends without a word, before anything that the client's next connection
//! publishes, and never otherwise.
//!
//! Source: contract D12; MQTT 5, 3.1.2.5. Seen by durable sessions that were subscribed the whole time. A connection ended
//! without a word if its client neither sent DISCONNECT nor never got a CONNACK: without CONNACK, whether there was a
//! session is unknown, and with a DISCONNECT on a connection that was about to break, whether it arrived is. A will with
//! delay may be cancelled by the next connection of a durable session, so it is only held not to come early, twice, or
//! after a DISCONNECT that was read. The end of a connection may die with its node: then the cluster ended it, and the will waits for the
//! client to come back. While the first nodes of a cluster come up, a lower level is in use: order and return are not judged for connections
//! of that time. Order is judged on each connection that receives, so that what another one got late does not count.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::Broken;
use super::subscriptions::{Span, Subscriptions};
use crate::client::WILL;
use crate::oracle::{Conn, Delivery, Event, History, MessageId, WillSent};

/// A client that is back so soon after its node died cancels the will: a little less than the cluster gives it, for clocks differ.
const RETURN: Duration = Duration::from_millis(4_500);

/// A node has noticed the end of a connection by then, and has put it into its stream.
const SETTLED: Duration = Duration::from_secs(5);

/// Replicated time is stamped by leaders whose clocks differ a little from the world's.
const EARLY_PERMILLE: u32 = 60;

struct Dying {
    client: u32,
    will: WillSent,
    sent_at: Duration,
    /// CONNACK came.
    open: bool,
    /// DISCONNECT was sent.
    said: bool,
    /// The client knows that it is over.
    over: Option<Duration>,
    /// Up to when its partition had heard its node, which then died or was declared dead.
    last_heard: Option<Duration>,
    /// Nobody else had ended it.
    by_cluster: Option<Duration>,
    /// Its client was back in time.
    back: Option<Back>,
    /// Somebody got its will.
    seen: Option<Duration>,
}

/// When a client had the CONNACK of its next connection.
#[derive(Clone, Copy)]
struct Back(Duration);

/// What the connections that receive have got.
#[derive(Default)]
struct Received {
    /// The connection on which each message was published first.
    published_on: BTreeMap<MessageId, Conn>,
    /// By receiving connection, publisher, and whether it came with QoS 0: the newest connection of the publisher that something came
    /// from. What has QoS 0 does not wait for the window of the client, and passes what does.
    newest: BTreeMap<(Conn, u32, bool), Conn>,
    seen: BTreeSet<(u32, MessageId)>,
}

impl Received {
    /// A message that is no will. Connections are numbered in the order in which they are made.
    fn message(&mut self, delivery: &Delivery, id: MessageId) {
        if let Some(from) = self.published_on.get(&id) {
            let newest =
                self.newest.entry((delivery.conn, id.publisher, delivery.packet_id == 0)).or_insert(*from);
            *newest = (*newest).max(*from);
        }
    }

    /// The will of a connection; the later connection of its client that has published before, if there is one.
    fn will(&mut self, delivery: &Delivery, id: MessageId, dying: &Dying) -> Option<Conn> {
        let is_first = self.seen.insert((delivery.client, id)) && !delivery.dup;
        let newest = self.newest.get(&(delivery.conn, dying.client, delivery.packet_id == 0)).copied();
        newest.filter(|newest| is_first && *newest > Conn(id.seq))
    }
}

pub fn check(history: &History) -> Result<(), Broken> {
    let subscriptions = Subscriptions::read(history);
    let mut wills: BTreeMap<Conn, Dying> = BTreeMap::new();
    let mut seen: BTreeSet<(u32, MessageId)> = BTreeSet::new();
    let mut received = Received::default();
    let judged_from = history.level_known_at;
    for entry in &history.entries {
        match &entry.event {
            Event::ConnectSent { client, conn, will: Some(will), .. } => {
                let (client, will) = (*client, *will);
                wills.insert(*conn, Dying::new(client, will, entry.at));
            }
            Event::Connected { client, conn, .. } => {
                wills.entry(*conn).and_modify(|dying| dying.open = true);
                for (_, dying) in wills.range_mut(..*conn).filter(|(_, dying)| dying.client == *client) {
                    dying.client_is_back(entry.at);
                }
            }
            Event::NodeEnded { conn, held, heard } => {
                wills.entry(*conn).and_modify(|dying| dying.node_ended(entry.at, *held, *heard));
            }
            Event::PublishSent { conn, id, .. } => {
                received.published_on.entry(*id).or_insert(*conn);
            }
            Event::DisconnectSent { conn, .. } => {
                wills.entry(*conn).and_modify(|dying| dying.said = true);
            }
            Event::Lost { conn, .. } => {
                wills.entry(*conn).and_modify(|dying| dying.over = Some(entry.at));
            }
            Event::Delivered(delivery) => {
                let Some(id) = delivery.id else { continue };
                let facts = history.clients.get(delivery.client as usize);
                let durable = facts.is_some_and(|facts| facts.durable);
                if id.publisher & WILL == 0 {
                    // QoS 0 goes past what waits in the queue of a session.
                    if !delivery.retain && (delivery.packet_id != 0 || !durable) {
                        received.message(delivery, id);
                    }
                    continue;
                }
                let Some(dying) = wills.get_mut(&Conn(id.seq)) else {
                    return Err(Broken::new(entry.at, format!("{delivery:?} is nobody's will")));
                };
                dying.seen.get_or_insert(entry.at);
                // Share groups keep no order.
                let late = received.will(delivery, id, dying).filter(|_| dying.sent_at >= judged_from);
                if let Some(later) = late.filter(|_| facts.is_some_and(|facts| facts.share.is_none())) {
                    let what = format!("{delivery:?} after {later:?} of its client had published");
                    return Err(Broken::new(entry.at, what));
                }
                if dying.over.is_none() && history.calm {
                    return Err(Broken::new(entry.at, format!("{delivery:?} before its connection ended")));
                }
                let early = dying.will.delay.saturating_sub(dying.will.delay * EARLY_PERMILLE / 1000);
                if entry.at < dying.sent_at + early {
                    return Err(Broken::new(entry.at, format!("{delivery:?} before its delay")));
                }
                let durable_copy = durable && delivery.packet_id != 0;
                if durable_copy && !seen.insert((delivery.client, id)) && !delivery.dup {
                    return Err(Broken::new(entry.at, format!("{delivery:?} came twice")));
                }
                if history.calm && dying.said {
                    return Err(Broken::new(entry.at, format!("{delivery:?} after DISCONNECT")));
                }
            }
            _ => {}
        }
    }
    for dying in wills.values().filter(|dying| dying.sent_at >= judged_from) {
        if let (Some(Back(back)), Some(seen)) = (dying.back, dying.seen) {
            let what = format!("{:?} came although its client was back at {back:?}", dying.will.id);
            return Err(Broken::new(seen, what));
        }
    }
    check_none_is_missing(history, &subscriptions, &wills, &seen)
}

impl Dying {
    fn new(client: u32, will: WillSent, sent_at: Duration) -> Dying {
        let (last_heard, by_cluster) = (None, None);
        Dying {
            client,
            will,
            sent_at,
            open: false,
            said: false,
            over: None,
            last_heard,
            by_cluster,
            back: None,
            seen: None,
        }
    }

    fn node_ended(&mut self, at: Duration, held: bool, heard: Duration) {
        // A node that stood still may die long after it was declared dead. The will has waited since the declaration.
        if self.last_heard.is_some() {
            return;
        }
        self.last_heard = Some(heard);
        if held && !self.said && self.seen.is_none() {
            self.by_cluster = Some(at);
        }
    }

    /// A later connection of the client has its CONNACK.
    fn client_is_back(&mut self, at: Duration) {
        if self.by_cluster.is_some_and(|ended| at <= ended + RETURN) {
            self.back.get_or_insert(Back(at));
        }
    }

    /// Whether its end may have died with its node.
    fn may_be_forgotten(&self, over: Duration) -> bool {
        self.last_heard.is_some_and(|heard| heard <= over + SETTLED)
    }
}

/// A connection that ended without a word, and whose will has no delay, has had its will published by the end.
fn check_none_is_missing(
    history: &History,
    subscriptions: &Subscriptions,
    wills: &BTreeMap<Conn, Dying>,
    seen: &BTreeSet<(u32, MessageId)>,
) -> Result<(), Broken> {
    let end = history.entries.last().map_or(Duration::ZERO, |entry| entry.at);
    for dying in wills.values() {
        let Some(over) = dying.over.filter(|over| !dying.may_be_forgotten(*over)) else { continue };
        if !dying.open || dying.said || !dying.will.delay.is_zero() || over + Duration::from_secs(5) > end {
            continue;
        }
        let span = Span { from: dying.sent_at, until: end };
        for (client, facts) in (0..).zip(&history.clients) {
            let fits = |filter| history.matches(filter, dying.will.topic);
            let wanted =
                facts.durable && client != dying.client && subscriptions.certainly(client, fits, span);
            if wanted && !seen.contains(&(client, dying.will.id)) {
                let what = format!("client {client} never got the will of {:?}", dying.will.id);
                return Err(Broken::new(over, what));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;
    use crate::oracle::Topic;

    fn dying(delay: Duration) -> Event {
        let id = MessageId { publisher: 2 | WILL, seq: 30 };
        let will = Some(WillSent { id, topic: Topic(0), delay });
        Event::ConnectSent { client: 2, conn: Conn(30), clean: true, will }
    }

    fn came(packet_id: u16) -> Event {
        let id = Some(MessageId { publisher: 2 | WILL, seq: 30 });
        Event::Delivered(Delivery { id, ..delivery(1, 1, packet_id) })
    }

    fn start() -> Vec<Event> {
        let open = Event::Connected { client: 2, conn: Conn(30), present: false };
        vec![connecting(1), connected(1, false), subscribing(), subscribed(), dying(Duration::ZERO), open]
    }

    fn over() -> Event {
        Event::Lost { client: 2, conn: Conn(30) }
    }

    #[test]
    fn will_that_comes_twice_is_flagged() {
        let good = [start(), vec![over(), came(7)]].concat();
        judge(check, good.clone(), [good, vec![came(8)]].concat());
    }

    #[test]
    fn will_that_never_comes_is_flagged() {
        let mut late = record([start(), vec![over()]].concat());
        assert_eq!(check(&late), Ok(()), "it may still come");
        late.push(Duration::from_secs(60), Event::Note(String::new()));
        late.push(Duration::from_secs(60), connecting(99));
        assert!(check(&late).is_err());
    }

    #[test]
    fn end_that_a_node_could_tell_nobody_is_no_missing_will() {
        let judged = |heard: u64| {
            let mut history = record([start(), vec![over()]].concat());
            let heard = Duration::from_secs(heard);
            history.push(Duration::from_secs(30), Event::NodeEnded { conn: Conn(30), held: false, heard });
            history.push(Duration::from_secs(60), connecting(99));
            check(&history)
        };
        assert_eq!(judged(2), Ok(()), "it was cut off until it was given up");
        assert!(judged(29).is_err());
    }

    fn again() -> Event {
        Event::Connected { client: 2, conn: Conn(40), present: false }
    }

    #[test]
    fn will_after_what_the_next_connection_published_is_flagged() {
        let message = MessageId { publisher: 2, seq: 1 };
        let Event::PublishSent { topic, qos, dup, retain, empty, .. } = sent(1) else { panic!() };
        let publish = Event::PublishSent { conn: Conn(40), id: message, topic, qos, dup, retain, empty };
        let got = Event::Delivered(Delivery { id: Some(message), ..delivery(1, 1, 8) });
        let before = || vec![over(), again(), publish.clone()];
        judge(
            check,
            [start(), before(), vec![came(7), got.clone()]].concat(),
            [start(), before(), vec![got, came(7)]].concat(),
        );
    }

    #[test]
    fn will_of_a_dead_node_whose_client_is_back_is_flagged() {
        let ended = |held| Event::NodeEnded { conn: Conn(30), held, heard: Duration::ZERO };
        judge(
            check,
            [start(), vec![ended(false), over(), again(), came(7)]].concat(),
            [start(), vec![ended(true), over(), again(), came(7)]].concat(),
        );
        let mut missing = record([start(), vec![ended(true), over(), again()]].concat());
        missing.push(Duration::from_secs(60), connecting(99));
        assert_eq!(check(&missing), Ok(()), "nobody needs it");
    }

    #[test]
    fn wait_for_the_client_counts_from_the_first_end_of_its_node() {
        let ended = |held| Event::NodeEnded { conn: Conn(30), held, heard: Duration::ZERO };
        let judged = |earlier: Vec<Event>| {
            let mut history = record([start(), earlier].concat());
            for event in [ended(true), over(), again(), came(7)] {
                history.push(Duration::from_secs(30), event);
            }
            check(&history)
        };
        assert_eq!(judged(vec![ended(false)]), Ok(()), "it was declared dead long before it died");
        assert!(judged(Vec::new()).is_err());
    }

    #[test]
    fn will_before_its_delay_is_flagged() {
        let mut early = start();
        early[4] = dying(Duration::from_secs(5));
        assert!(check(&record([early, vec![over(), came(7)]].concat())).is_err());
    }

    #[test]
    fn will_after_disconnect_is_flagged_when_nothing_else_happened() {
        let said = Event::DisconnectSent { client: 2, conn: Conn(30) };
        let mut calm = record([start(), vec![said, over(), came(7)]].concat());
        calm.calm = true;
        assert!(check(&calm).is_err());
    }
}
