//! Operations that wait for the decision of a group.
//!
//! Owns: [`Operations`]: who waits for which number. Does not: decide.
//! Limits: `OPERATIONS_MAX`, `OPERATION_TIMEOUT`; what is over them is refused, and an operation whose asker has gone may
//! still be carried out: asking again is safe.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_node::action::EventRefusal;
use quorate_node::event::Event;
use quorate_node::node::{Operation, OperationNumber, RestEntries};
use quorate_state::resource::{EventOutcome, ResourceEvent};
use quorate_state::{GroupId, LogIndex, Message};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::inbox::Inbox;
use crate::inbox::question::Question;
use crate::limits::{OPERATION_TIMEOUT, OPERATIONS_MAX, REST_ASK_AGAIN};

/// Why an operation was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// Control says no, and why.
    #[error("{0}")]
    Refused(String),
    /// Control did not decide in time; it may still do so.
    #[error("the cluster did not decide in time")]
    Undecided,
    /// Too many operations wait.
    #[error("too many operations are waiting for the cluster")]
    Busy,
}

type Waiting = BTreeMap<OperationNumber, oneshot::Sender<Result<(), String>>>;

/// What a partition did with an event.
pub type Taken = Result<EventOutcome, EventRefusal>;

/// Who waits for which operation.
pub struct Operations {
    /// A request takes one place, however many operations it has: a bulk deletion must not lock a revocation out.
    places: Semaphore,
    state: Mutex<(OperationNumber, Waiting)>,
    /// Events take no place from operators. The connections of the admin listener bound them.
    events: Mutex<BTreeMap<OperationNumber, oneshot::Sender<Taken>>>,
    /// Nor do reads of a rest.
    rests: Mutex<BTreeMap<OperationNumber, oneshot::Sender<Option<RestEntries>>>>,
}

impl Default for Operations {
    fn default() -> Self {
        let places = Semaphore::new(OPERATIONS_MAX);
        Operations { places, state: Mutex::default(), events: Mutex::default(), rests: Mutex::default() }
    }
}

impl Operations {
    /// Puts an operation to the cluster and waits until it is durable there.
    pub async fn carry_out(
        &self,
        inbox: &Inbox<Question>,
        operation: Operation,
    ) -> Result<(), OperationError> {
        self.carry_out_all(inbox, vec![operation]).await
    }

    /// Puts operations to the cluster together and waits until all are decided: the first reason why not.
    pub async fn carry_out_all(
        &self,
        inbox: &Inbox<Question>,
        operations: Vec<Operation>,
    ) -> Result<(), OperationError> {
        let each = self.carry_out_each(inbox, operations).await?;
        each.into_iter().find(Result::is_err).unwrap_or(Ok(()))
    }

    /// As [`Self::carry_out_all`], with what became of each, in the same order.
    pub async fn carry_out_each(
        &self,
        inbox: &Inbox<Question>,
        operations: Vec<Operation>,
    ) -> Result<Vec<Result<(), OperationError>>, OperationError> {
        let _place = self.places.try_acquire().map_err(|_| OperationError::Busy)?;
        let mut receivers = Vec::with_capacity(operations.len());
        {
            let (last, waiting) = &mut *self.state.lock();
            waiting.retain(|_, sender| !sender.is_closed());
            for operation in operations {
                let (sender, receiver) = oneshot::channel();
                *last += 1;
                waiting.insert(*last, sender);
                receivers.push(receiver);
                inbox.report(Event::Operate { number: *last, operation });
            }
        }
        let all = async {
            let mut each = Vec::with_capacity(receivers.len());
            for receiver in receivers {
                let one = receiver.await.map_err(|_| OperationError::Undecided);
                each.push(one.and_then(|one| one.map_err(OperationError::Refused)));
            }
            each
        };
        timeout(OPERATION_TIMEOUT, all).await.map_err(|_| OperationError::Undecided)
    }

    /// Puts events to their partitions together. Gives what became of each, or `None` if that is not known in time.
    pub async fn take_events(
        &self,
        inbox: &Inbox<Question>,
        events: Vec<(ResourceEvent, Vec<Message>)>,
    ) -> Vec<Option<Taken>> {
        self.events.lock().retain(|_, sender| !sender.is_closed());
        let mut receivers = Vec::with_capacity(events.len());
        for (event, messages) in events {
            let (sender, receiver) = oneshot::channel();
            let number = self.next_number();
            self.events.lock().insert(number, sender);
            receivers.push(receiver);
            inbox.report(Event::Operate { number, operation: Operation::TakeEvent(event, messages) });
        }
        let (until, mut each) = (Instant::now() + OPERATION_TIMEOUT, Vec::with_capacity(receivers.len()));
        for receiver in receivers {
            each.push(timeout_at(until, receiver).await.ok().and_then(Result::ok));
        }
        each
    }

    /// The next entries of a fenced site's partition; `None` if its log has lost them.
    pub async fn read_rest(
        &self,
        inbox: &Inbox<Question>,
        group: GroupId,
        after: LogIndex,
    ) -> Result<Option<RestEntries>, OperationError> {
        let (number, (sender, mut receiver)) = (self.next_number(), oneshot::channel());
        self.rests.lock().retain(|_, sender| !sender.is_closed());
        self.rests.lock().insert(number, sender);
        // The question is lost while the partition changes its leader, as it does in a site that has just come back.
        let ask = async {
            loop {
                inbox.report(Event::Operate { number, operation: Operation::ReadRest { group, after } });
                if let Ok(answer) = timeout(REST_ASK_AGAIN, &mut receiver).await {
                    return answer.ok();
                }
            }
        };
        timeout(OPERATION_TIMEOUT, ask).await.ok().flatten().ok_or(OperationError::Undecided)
    }

    /// A partition's leader has read them.
    pub fn rest_read(&self, number: OperationNumber, rest: Option<RestEntries>) {
        if let Some(waiting) = self.rests.lock().remove(&number) {
            // The asker may have gone.
            let _told = waiting.send(rest);
        }
    }

    fn next_number(&self) -> OperationNumber {
        let (last, _) = &mut *self.state.lock();
        *last += 1;
        *last
    }

    /// A partition has decided on an event.
    pub fn event_taken(&self, number: OperationNumber, taken: Taken) {
        if let Some(waiting) = self.events.lock().remove(&number) {
            // The asker may have gone.
            let _told = waiting.send(taken);
        }
    }

    /// The cluster has decided.
    pub fn decided(&self, number: OperationNumber, outcome: Result<(), String>) {
        if let Some(waiting) = self.state.lock().1.remove(&number) {
            // The asker may have gone.
            let _told = waiting.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorate_codec::Text;

    use super::*;

    fn purge() -> Operation {
        Operation::Purge(Text::from_static("client"))
    }

    #[tokio::test]
    async fn request_takes_one_place_until_it_ends_however_many_operations_it_has() {
        let (operations, inbox) = (Operations::default(), Inbox::default());
        let start = |count| {
            let mut request = Box::pin(operations.carry_out_all(&inbox, vec![purge(); count]));
            assert_eq!(request.as_mut().now_or_never(), None, "it has a place, and waits");
            request
        };
        let mut requests: Vec<_> = (1..OPERATIONS_MAX).map(|_| start(1000)).collect();
        let single = start(1);
        assert_eq!(operations.carry_out(&inbox, purge()).await, Err(OperationError::Busy));

        requests.pop();
        let _in_place_of_an_abandoned_one = start(1);
        operations.decided(1000 * (OPERATIONS_MAX as u64 - 1) + 1, Err("no".to_owned()));
        assert_eq!(single.await, Err(OperationError::Refused("no".to_owned())));
        let _in_place_of_a_decided_one = start(1);
        assert_eq!(operations.carry_out(&inbox, purge()).await, Err(OperationError::Busy));
    }
}
