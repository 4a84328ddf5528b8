//! Questions that only the worker can answer, because it owns the node.
//!
//! Owns: [`Question`], [`LiveIndex`]. Does not: answer. Limits: bounded by the inbox; a question whose asker has gone
//! is answered in vain.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use quorate_codec::TopicFilter;
use quorate_node::node::{Clause, Node, NodeStatus, SessionView};
use quorate_state::{ConnId, GroupId, Incarnation, LogIndex, NodeId, ShareInfo};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::inbox::Inbox;
use crate::limits::ADMIN_ANSWER_TIMEOUT;

/// Entries per answer about what is alive: below a millisecond for the worker.
pub const LIVE_BLOCK_ENTRIES: u64 = 8192;

/// A question to the worker.
pub enum Question {
    /// State of the node; with a hash of each group's state if asked.
    Status(oneshot::Sender<NodeStatus>),
    /// Whether the node may take traffic.
    Readiness(oneshot::Sender<Vec<Clause>>),
    /// The same, with the names of all nodes.
    Sample(oneshot::Sender<(Vec<Clause>, BTreeMap<NodeId, String>)>),
    /// Share groups of the partitions here, in the order of their filters.
    Shares {
        /// Those after this one.
        after: Option<TopicFilter>,
        /// At most so many.
        max: usize,
        /// Where the answer goes.
        answer: oneshot::Sender<Vec<(GroupId, ShareInfo)>>,
    },
    /// What is known of a client identifier.
    Session {
        /// Client identifier.
        client_id: String,
        /// Where the answer goes.
        answer: oneshot::Sender<SessionView>,
    },
    /// A look at the node, within the limits of its lists.
    Look(Look),
    /// Close a connection of this node on an operator's behalf.
    Kick {
        /// Incarnation.
        incarnation: Incarnation,
        /// Connection.
        conn: ConnId,
        /// Whether there was one.
        answer: oneshot::Sender<bool>,
    },
    /// Up to where the checkpoint of each of these groups is durable; those below the index given are asked to move on.
    Floors {
        /// Groups, with the index that is wanted.
        wanted: Vec<(GroupId, LogIndex)>,
        /// Where the answer goes, in the same order.
        answer: SyncSender<Vec<LogIndex>>,
    },
    /// Up to where the other site has the log of each of these groups; `None` where it needs none of it.
    Confirmed {
        /// Groups.
        groups: Vec<GroupId>,
        /// Where the answer goes, in the same order.
        answer: SyncSender<Vec<Option<LogIndex>>>,
    },
    /// Whether a snapshot of this group is being installed, after all that was reported before the question.
    Installing {
        /// Group.
        group: GroupId,
        /// Where the answer goes.
        answer: SyncSender<bool>,
    },
    /// Which of `LIVE_BLOCK_ENTRIES` entries from `first` on are alive.
    LiveBlock {
        /// Group.
        group: GroupId,
        /// First entry.
        first: LogIndex,
        /// Where the answer goes.
        answer: SyncSender<Vec<bool>>,
    },
}

/// Reads the node at a time and sends what it found to whoever waits.
pub type Look = Box<dyn FnOnce(&Node, Duration) + Send>;

/// The worker did not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoAnswer;

/// Has the worker look at the node, and waits for what was found.
pub async fn look<T: Send + 'static>(
    inbox: &Inbox<Question>,
    look: impl FnOnce(&Node, Duration) -> T + Send + 'static,
) -> Result<T, NoAnswer> {
    ask_bounded(inbox, |answer| {
        // Whoever asked may have gone: the answer is then for nobody.
        Question::Look(Box::new(move |node, now| drop(answer.send(look(node, now)))))
    })
    .await
}

/// Asks the worker on behalf of a request.
pub async fn ask_bounded<T>(
    inbox: &Inbox<Question>,
    question: impl FnOnce(oneshot::Sender<T>) -> Question,
) -> Result<T, NoAnswer> {
    let (sender, receiver) = oneshot::channel();
    inbox.ask(question(sender)).map_err(|_| NoAnswer)?;
    timeout(ADMIN_ANSWER_TIMEOUT, receiver).await.map_err(|_| NoAnswer)?.map_err(|_| NoAnswer)
}

/// Asks the worker on behalf of the node itself: a task that asks one question at a time. `None` when it does not answer in
/// time.
pub async fn ask_own<T>(
    inbox: &Inbox<Question>,
    question: impl FnOnce(oneshot::Sender<T>) -> Question,
) -> Option<T> {
    let (answer, answered) = oneshot::channel();
    inbox.ask_own(question(answer)).ok()?;
    timeout(ADMIN_ANSWER_TIMEOUT, answered).await.ok()?.ok()
}

/// The worker has ended: what was asked for is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the worker does not answer")]
pub struct Unanswered;

/// Asks the worker and waits: for our own threads.
pub fn ask<T>(
    inbox: &Inbox<Question>,
    question: impl FnOnce(SyncSender<T>) -> Question,
) -> Result<T, Unanswered> {
    let (sender, receiver) = sync_channel(1);
    inbox.ask_own(question(sender)).map_err(|_| Unanswered)?;
    receiver.recv().map_err(|_| Unanswered)
}

/// Which bodies are alive, asked block by block. What was alive once asked may have died since: that only keeps a body
/// for longer.
pub struct LiveIndex {
    inbox: Arc<Inbox<Question>>,
    blocks: RefCell<HashMap<(GroupId, u64), Vec<bool>>>,
    installing: RefCell<HashMap<GroupId, bool>>,
    failed: RefCell<bool>,
}

impl LiveIndex {
    /// Knows nothing yet.
    pub fn new(inbox: Arc<Inbox<Question>>) -> Self {
        LiveIndex {
            inbox,
            blocks: RefCell::default(),
            installing: RefCell::default(),
            failed: RefCell::new(false),
        }
    }

    /// Whether the body of an entry is alive. When the worker does not answer, everything is.
    pub fn contains(&self, group: GroupId, index: LogIndex) -> bool {
        let block = index.0 / LIVE_BLOCK_ENTRIES;
        let mut blocks = self.blocks.borrow_mut();
        let flags = blocks.entry((group, block)).or_insert_with(|| {
            if *self.failed.borrow() {
                return Vec::new();
            }
            let first = LogIndex(block * LIVE_BLOCK_ENTRIES);
            ask(&self.inbox, |answer| Question::LiveBlock { group, first, answer }).unwrap_or_else(|_| {
                self.failed.replace(true);
                Vec::new()
            })
        });
        let place = usize::try_from(index.0 % LIVE_BLOCK_ENTRIES).unwrap_or(0);
        flags.get(place).copied().unwrap_or(true)
    }

    /// Whether a body file must keep this body. The bodies of a snapshot are there before the worker has the state that refers to them.
    pub fn keeps(&self, group: GroupId, index: LogIndex) -> bool {
        // Asked first: once the installation is over, `contains` has its answers from the new state.
        let is_installing =
            || ask(&self.inbox, |answer| Question::Installing { group, answer }).unwrap_or(true);
        *self.installing.borrow_mut().entry(group).or_insert_with(is_installing)
            || self.contains(group, index)
    }

    /// Whether some answer was missing.
    pub fn is_incomplete(&self) -> bool {
        *self.failed.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inbox::{Batch, Heed};

    const INSTALLING: GroupId = GroupId(1);

    /// A worker whose states refer to no body, until it is told to stop.
    fn answer(inbox: &Inbox<Question>) {
        let mut batch = Batch::default();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        while !batch.stop {
            runtime.block_on(inbox.arrival(Heed::ALL));
            inbox.take(&mut batch, Heed::ALL);
            for question in batch.questions.drain(..) {
                match question {
                    Question::Installing { group, answer } => answer.send(group == INSTALLING).unwrap(),
                    Question::LiveBlock { answer, .. } => answer.send(vec![false; 10]).unwrap(),
                    _ => panic!("a question that is not about bodies"),
                }
            }
        }
    }

    #[test]
    fn bodies_of_a_snapshot_are_kept_until_the_worker_has_its_state() {
        let inbox = Arc::new(Inbox::default());
        let kept = std::thread::scope(|scope| {
            scope.spawn(|| answer(&inbox));
            let live = LiveIndex::new(inbox.clone());
            let kept = [INSTALLING, GroupId(2)].map(|group| live.keeps(group, LogIndex(5)));
            inbox.stop();
            kept
        });
        assert_eq!(kept, [true, false]);
    }
}
