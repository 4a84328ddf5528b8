//! Carries the cluster's messages to a peer.
//!
//! Owns: the window, and what each outcome means for a message. Does not: keep messages; the port hands unsettled ones out again.
//! Invariants: a message is taken only when the peer has accepted it. Once the peer has put one off, no further message is sent until
//! the peer has answered its repeat. Limits: `AMQP_STALL_MAX`, `AMQP_OUTCOME_WAIT_MAX`. Spec: AMQP 1.0, 3.4.

use std::collections::VecDeque;
use std::convert::Infallible;

use quorate_api::flows::Cause;
use quorate_api::flows::FlowState;
use tokio::time::Instant;

use super::end::End;
use super::frame::{Disposition, Outcome};
use super::limits::{AMQP_OUTCOME_WAIT_MAX, AMQP_STALL_MAX, AMQP_STALL_NOTICE_AFTER};
use super::message;
use super::session::{Event, Session};
use super::wire::Listen;
use crate::bridge::outbox::Ticket;
use crate::bridge::port::Port;
use crate::bridge::relay::Fate;
use crate::definition::amqp::AmqpTarget;

struct Sender<'a, 'p> {
    target: &'a AmqpTarget,
    port: &'a Port<'p>,
    is_wary: &'a mut bool,
    /// In the order of their numbers.
    unsettled: VecDeque<Sent>,
    /// When and why the peer first put off a message.
    put_off: Option<(Instant, String)>,
    /// Since when the bridge has waited for credit or an outcome.
    stalled_since: Option<Instant>,
    has_outcome: bool,
}

struct Sent {
    id: u32,
    ticket: Ticket,
    bytes: usize,
}

/// Sends until the link ends. While `is_wary`, one message goes alone.
pub async fn run(session: &mut Session<'_>, target: &AmqpTarget, port: &Port<'_>, is_wary: &mut bool) -> End {
    let mut sender = Sender {
        target,
        port,
        is_wary,
        unsettled: VecDeque::new(),
        put_off: None,
        stalled_since: None,
        has_outcome: false,
    };
    let Err(end) = sender.work(session).await;
    // The peer does not say which message it means. But if any was too large, the largest was.
    if let End::Said(what, fault) = &end
        && fault.is_about_size()
        && let Some(largest) = sender.unsettled.iter().rev().max_by_key(|sent| sent.bytes)
    {
        port.settle(largest.ticket, Fate::Refused(Cause::Size, format!("the peer {what} ({fault})")));
        if sender.put_off.is_none() {
            return End::Oversized;
        }
    }
    *sender.is_wary = sender.put_off.is_some() || !(sender.has_outcome || sender.unsettled.is_empty());
    sender.put_off.map_or(end, |(_, why)| End::PutOff(why))
}

impl Sender<'_, '_> {
    async fn work(&mut self, session: &mut Session<'_>) -> Result<Infallible, End> {
        loop {
            while let Some(event) = session.next_event()? {
                if let Event::Disposed(disposition) = event {
                    self.disposed(&disposition);
                }
            }
            self.fill(session);
            let until = self.watch(session, Instant::now())?;
            tokio::select! {
                exchanged = session.exchange(Listen::Yes, until) => exchanged?,
                () = self.port.changed() => {}
            }
        }
    }

    fn fill(&mut self, session: &mut Session<'_>) {
        let window = if *self.is_wary { 1 } else { usize::from(self.target.peer.inflight_max) };
        while self.put_off.is_none() && self.unsettled.len() < window && session.can_send() {
            let Some((ticket, message)) = self.port.next() else { return session.rest() };
            let (encoded, payload) = (message::encode(&message), message.payload.len());
            let bytes = encoded.len();
            if let Some(most) = self.target.payload_bytes_max.filter(|most| payload > *most as usize) {
                let why = format!("its payload has {payload} bytes, and `payload_bytes_max` is {most}");
                self.port.settle(ticket, Fate::Refused(Cause::Broker, why));
            } else if let Some(most) = session.message_bytes_max().filter(|most| bytes as u64 > *most) {
                let why = format!("it has {bytes} bytes, and the peer's max-message-size is {most}");
                self.port.settle(ticket, Fate::Refused(Cause::Broker, why));
            } else {
                self.unsettled.push_back(Sent { id: session.send(encoded), ticket, bytes });
            }
        }
    }

    fn disposed(&mut self, Disposition { first, last, outcome, .. }: &Disposition) {
        // Numbers wrap around.
        let after = |sent: &Sent, id: &u32| sent.id.wrapping_sub(*id).cast_signed();
        let from = self.unsettled.partition_point(|sent| after(sent, first) < 0);
        let to = self.unsettled.partition_point(|sent| after(sent, last) <= 0);
        if from >= to {
            return;
        }
        (self.stalled_since, self.has_outcome) = (None, true);
        let settled = self.unsettled.drain(from..to);
        let fate = match outcome {
            Outcome::Accepted => Ok(Fate::Taken),
            Outcome::Rejected(fault) if fault.is_passing() => Err(format!("has put off a message ({fault})")),
            Outcome::Rejected(fault) => {
                Ok(Fate::Refused(Cause::Broker, format!("the peer has rejected it ({fault})")))
            }
            Outcome::Returned => {
                Err("has given a message back; check that `address` leads to a queue".to_owned())
            }
        };
        match fate {
            Ok(fate) => settled.for_each(|sent| self.port.settle(sent.ticket, fate.clone())),
            Err(why) => drop(self.put_off.get_or_insert((Instant::now(), why))),
        }
        *self.is_wary = self.put_off.is_some();
    }

    /// Says how the flow stands. Returns when to look again.
    fn watch(&mut self, session: &Session<'_>, now: Instant) -> Result<Option<Instant>, End> {
        if let Some((since, why)) = &self.put_off {
            let until = *since + AMQP_OUTCOME_WAIT_MAX;
            let is_over = self.unsettled.is_empty() || now >= until;
            return if is_over { Err(End::PutOff(why.clone())) } else { Ok(Some(until)) };
        }
        if self.unsettled.is_empty() && session.can_send() {
            self.stalled_since = None;
            self.port.connected();
            return Ok(None);
        }
        let since = *self.stalled_since.get_or_insert(now);
        if now < since + AMQP_STALL_NOTICE_AFTER {
            // A peer that puts everything off does not make the flow run.
            if !*self.is_wary {
                self.port.connected();
            }
            return Ok(Some(since + AMQP_STALL_NOTICE_AFTER));
        }
        let what = if self.unsettled.is_empty() { "gives no credit" } else { "settles no message" };
        let why = format!("{what}; it may be short of memory or disk space");
        if now >= since + AMQP_STALL_MAX {
            return Err(End::PutOff(why));
        }
        self.port.stands(FlowState::Retrying, format!("{} {why}", self.target.peer.name()));
        Ok(Some(since + AMQP_STALL_MAX))
    }
}
