//! A turn at a flow with an archive: messages become objects, and the table, if there is one, follows the archive.
//!
//! Owns: when an object is written, and when a message is acknowledged. Does not: know the format; see `archive`.
//! Invariants: the table gets no message that the archive lacks; a table that is behind, for whatever reason, gets what it lacks from
//! the archive; while it is behind, the newest message stays unacknowledged, so the flow never seems to have run dry.
//! Limits: `OBJECT_PAYLOAD_BYTES`, `RECENT_OBJECTS_MAX`. See: docs/decisions/0061-archives.md.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use quorate_api::flows::FlowCounts;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Turn;
use crate::archive::{Appended, Chain, Fault, Reader, Shelf, Span, Store};
use crate::database::Trouble;
use crate::definition::archive::Archive;
use crate::definition::{Full, TableFlow};
use crate::message::Message;
use crate::position::Position;
use crate::server::Server;
use crate::worker::limits::{BATCH_MESSAGES_MAX, OBJECT_PAYLOAD_BYTES, RECENT_OBJECTS_MAX};
use crate::writer::{Session, Stop, Writer};

/// What the archive and the table tell each other.
#[derive(Default)]
struct Handover {
    /// How many objects the shelf has had.
    objects: Cell<u64>,
    /// The newest, if the table has not taken them.
    recent: RefCell<VecDeque<Appended>>,
    /// The table has everything up to this position that it can get.
    written: Cell<Position>,
    /// Wakes the table.
    grown: Notify,
}

impl Turn<'_> {
    /// Returns when another process should try.
    pub(super) async fn archive(
        &self,
        archive: &Archive,
        store: &Store,
        target: Option<(Server, &TableFlow)>,
    ) {
        let Session { history, partition, .. } = self.assignment.session;
        let shelf = Shelf::new(store, &self.assignment.flow.name, history);
        let open = async || Chain::open(shelf.clone(), partition, self.assignment.acknowledged).await;
        let Some(chain) = self.persist(open).await else { return };
        let every = Duration::from_secs(archive.every_s.into());
        if let Some(head) = chain.head().filter(|head| head.last < chain.position()) {
            tracing::warn!(place = shelf.place(), after = %head.last, through = %chain.position(), "the archive lacks acknowledged messages");
        }
        let Some((server, table)) = target else {
            self.tell(|news| news.running());
            return self.store(chain, every, None).await;
        };
        let handover = Handover::default();
        handover.objects.set(chain.head().map_or(0, |head| head.number + 1));
        // A table that has less than the archive says so, like one that has lost commits.
        let writer = Writer::new(server, table, self.assignment.session, chain.position())
            .after_switches(&self.assignment.switched);
        let reader = Reader::at(shelf.clone(), handover.objects.get());
        tokio::select! {
            () = self.store(chain, every, Some(&handover)) => {}
            _ = self.follow(writer, (shelf, reader), &handover) => {}
        }
    }

    /// Writes object after object.
    async fn store(&self, mut chain: Chain, every: Duration, handover: Option<&Handover>) {
        loop {
            let batch = self.gather(every).await;
            let Some(appended) = self.persist(async || chain.append(&batch).await).await else { return };
            let archived = appended.as_ref().map_or(0, |appended| appended.header.messages);
            let repeated = batch.len() as u64 - archived;
            let qos0 = batch.iter().filter(|message| message.position.is_none()).count() as u64;
            self.inbox.borrow_mut().archive(batch);
            let Some(handover) = handover else {
                self.inbox.borrow_mut().release(chain.position(), 0);
                self.tell(|news| {
                    news.count(FlowCounts {
                        archived,
                        repeated,
                        qos0_written: qos0,
                        ..FlowCounts::default()
                    });
                    news.running();
                });
                continue;
            };
            handover.add(chain.head().map_or(0, |head| head.number + 1), appended);
            self.release(handover);
            self.tell(|news| news.count(FlowCounts { archived, repeated, ..FlowCounts::default() }));
        }
    }

    /// Waits for a message, and then for more: until there are enough for an object, or `every` has passed.
    async fn gather(&self, every: Duration) -> Vec<Message> {
        let waiting = || self.inbox.borrow().waiting();
        while waiting().0 == 0 {
            self.arrived.notified().await;
        }
        // Gathering must not fill a small backlog.
        let bound =
            self.assignment.flow.backlog.messages.and_then(|bound| usize::try_from(bound.get() / 4).ok());
        let (enough, due) = (bound.unwrap_or(usize::MAX).min(BATCH_MESSAGES_MAX), Instant::now() + every);
        while waiting().0 < enough
            && waiting().1 < OBJECT_PAYLOAD_BYTES
            && timeout_at(due, self.arrived.notified()).await.is_ok()
        {}
        let mut batch = Vec::new();
        self.inbox.borrow_mut().fill(&mut batch);
        batch
    }

    /// Writes the archive's messages into the table.
    async fn follow(
        &self,
        mut writer: Writer<Server>,
        (shelf, mut reader): (Shelf, Reader),
        handover: &Handover,
    ) -> Option<()> {
        let (mut batch, mut lost_through, mut trouble_since) = (Vec::new(), Position::START, None);
        let mut has_written = false;
        loop {
            // The first batch is empty. It connects, and finds out where the table stands.
            let offered = batch.len();
            let outcome = writer.write(&mut batch).await;
            self.tell(|news| news.qos0_dropped((offered - batch.len()) as u64));
            match outcome {
                Ok(written) => {
                    batch.clear();
                    self.tell(|news| news.written(written));
                    self.confirmed.set(writer.confirmed());
                    handover.written.set(handover.written.get().max(writer.confirmed()));
                    self.release(handover);
                    if !std::mem::replace(&mut has_written, true) {
                        self.reached.notify_one();
                    }
                    if writer.has_stopped() {
                        self.stand(Stop::TooManyDead, Duration::ZERO).await;
                    }
                    trouble_since = None;
                    batch = self.next_batch(&mut reader, handover, lost_through).await?;
                }
                Err(Stop::Gap { after, through }) => {
                    tracing::info!(flow = self.assignment.flow.name, %after, %through, "the table continues from the archive");
                    batch.clear();
                    handover.written.set(after);
                    lost_through = lost_through.max(through);
                    reader = self
                        .persist(async || Reader::open(shelf.clone(), Span::default(), Some(after)).await)
                        .await?;
                }
                Err(stop) => {
                    let lasted = trouble_since.get_or_insert_with(Instant::now).elapsed();
                    self.stand(stop, lasted).await.then_some(())?;
                }
            }
        }
    }

    /// Waits for the next messages that the table lacks. Reports those up to `lost_through` that the archive lacks too.
    async fn next_batch(
        &self,
        reader: &mut Reader,
        handover: &Handover,
        lost_through: Position,
    ) -> Option<Vec<Message>> {
        let pass_over = |through: Position| {
            if handover.written.get() < through {
                self.tell(|news| news.gap(handover.written.replace(through), through));
            }
        };
        loop {
            reader.extend(handover.objects.get());
            let next = match handover.take(reader.numbers().start) {
                Some(Appended { header, messages }) => {
                    Some(reader.pass(header, std::sync::Arc::unwrap_or_clone(messages)))
                }
                None => self.persist(async || reader.next().await).await?,
            };
            match next {
                Some((header, messages)) => {
                    pass_over(header.after);
                    if !messages.is_empty() {
                        return Some(messages);
                    }
                }
                None => {
                    pass_over(lost_through);
                    handover.grown.notified().await;
                }
            }
        }
    }

    fn release(&self, handover: &Handover) {
        let held_max = if self.assignment.flow.backlog.full == Full::Archive { 1 } else { usize::MAX };
        self.inbox.borrow_mut().release(handover.written.get(), held_max);
        self.has_output.notify_one();
    }

    /// Tries something with the store until it works. `None` when another process should try.
    async fn persist<T>(&self, mut attempt: impl AsyncFnMut() -> Result<T, Fault>) -> Option<T> {
        let began = Instant::now();
        loop {
            let trouble = match attempt().await {
                Ok(value) => return Some(value),
                Err(Fault::Passing(why)) => Trouble::Passing(why),
                Err(Fault::Lasting(why)) => Trouble::Lasting(why),
                Err(fault) => {
                    Trouble::Lasting(format!("{fault}; restore it, or give the flow another archive"))
                }
            };
            self.stand(trouble.into(), began.elapsed()).await.then_some(())?;
        }
    }
}

impl Handover {
    fn add(&self, objects: u64, appended: Option<Appended>) {
        let mut recent = self.recent.borrow_mut();
        recent.extend(appended);
        if recent.len() > RECENT_OBJECTS_MAX {
            recent.pop_front();
        }
        self.objects.set(objects);
        self.grown.notify_one();
    }

    fn take(&self, number: u64) -> Option<Appended> {
        let mut recent = self.recent.borrow_mut();
        recent.retain(|object| object.header.number >= number);
        recent.front().filter(|object| object.header.number == number)?;
        recent.pop_front()
    }
}
