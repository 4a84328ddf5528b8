//! One turn at a flow that writes a table or an archive: from CONNACK until the connection ends, or the worker gives the session up.
//!
//! Owns: the three things that happen at once: the exchange with the broker, the writing, and the look at dead letters and replica.
//! Does not: connect, or decide what a transaction does; see `writer`.
//! Invariants: PUBACK follows COMMIT; the broker is answered whatever the database does; the end of the connection ends the
//! transaction, whose outcome the next turn reads from the stored position. Limits: see `limits`.

mod archiving;

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::time::Duration;

use jiff::Timestamp;
use quorate_api::flows::FlowState;
use quorate_client::{ClientError, Connection, acknowledgement, disconnect_packet, name};
use quorate_codec::{Packet, ReasonCode};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::handshake::Assignment;
use super::inbox::{Inbox, Taken};
use super::limits::{
    GIVE_WAY, GIVE_WAY_UNFIT, INSPECT_DEAD_EVERY, INSPECT_EVERY, RETRY_AFTER, TROUBLE_TIME_MAX,
};
use super::news::News;
use crate::archive::Store;
use crate::database::Trouble;
use crate::definition::TableFlow;
use crate::position::Position;
use crate::server::Server;
use crate::writer::{Stop, Writer};

/// What the parts of a turn share. They run in one task, and hold no borrow while they wait.
struct Turn<'a> {
    assignment: &'a Assignment,
    inbox: RefCell<Inbox>,
    news: RefCell<&'a mut News>,
    /// A replica must have this position before its count of dead letters is believed.
    confirmed: Cell<Position>,
    /// Wakes the writing.
    arrived: Notify,
    /// Wakes the exchange.
    has_output: Notify,
    /// Wakes the look at the database.
    reached: Notify,
}

/// Works the flow. Returns how long to leave the session to others, or how the connection ended.
pub async fn work(
    mut connection: Connection,
    (assignment, table): (&Assignment, Option<&TableFlow>),
    news: &mut News,
) -> Result<Duration, ClientError> {
    news.begin(Instant::now());
    let [arrived, has_output, reached] = Default::default();
    let turn = Turn {
        assignment,
        inbox: RefCell::default(),
        news: RefCell::new(news),
        confirmed: Cell::new(assignment.acknowledged),
        arrived,
        has_output,
        reached,
    };
    let outcome = tokio::select! {
        error = turn.exchange(&mut connection) => Err(error),
        carried = turn.carry(table) => Ok(carried.map_or_else(
            |why| {
                turn.tell(|news| news.trouble(FlowState::Stopped, &why));
                GIVE_WAY_UNFIT
            },
            |()| GIVE_WAY,
        )),
    };
    let unsettled = turn.inbox.borrow().qos0_unsettled();
    turn.tell(|news| news.qos0_dropped(unsettled));
    let pause = outcome?;
    turn.news.borrow_mut().report(&mut connection)?;
    // If the broker does not hear it, it sees the socket close.
    let _ = timeout(GIVE_WAY, connection.close(disconnect_packet(ReasonCode::NORMAL_DISCONNECTION))).await;
    Ok(pause)
}

impl Turn<'_> {
    /// Receives, acknowledges and reports until the connection ends.
    async fn exchange(&self, connection: &mut Connection) -> ClientError {
        loop {
            if let Err(error) = self.receive(connection).and_then(|()| self.answer(connection)) {
                return error;
            }
            let due = self.news.borrow().due();
            tokio::select! {
                progress = connection.exchange(due) => if let Err(error) = progress {
                    return error;
                },
                () = self.has_output.notified() => {}
            }
        }
    }

    fn receive(&self, connection: &mut Connection) -> Result<(), ClientError> {
        let (mut inbox, now) = (self.inbox.borrow_mut(), Timestamp::now());
        while let Some(packet) = connection.next_packet()? {
            let taken = match packet {
                Packet::Publish(publish) => {
                    inbox.take(publish, !self.assignment.flow.paused, now).map_err(str::to_owned)
                }
                Packet::PingResp => continue,
                other => Err(format!("{} came to a flow's worker", name(&other))),
            };
            match taken.map_err(|problem| ClientError::Protocol { problem })? {
                Taken::Waits => self.arrived.notify_one(),
                Taken::Dropped => self.news.borrow_mut().qos0_dropped(1),
            }
        }
        Ok(())
    }

    fn answer(&self, connection: &mut Connection) -> Result<(), ClientError> {
        for packet_id in self.inbox.borrow_mut().take_acknowledged() {
            connection.queue(&Packet::PubAck(acknowledgement(packet_id)))?;
        }
        let is_due = self.news.borrow().due().is_some_and(|due| due <= Instant::now());
        if is_due { self.news.borrow_mut().report(connection) } else { Ok(()) }
    }

    /// Returns when another process should try, or says what this one lacks to try at all.
    async fn carry(&self, table: Option<&TableFlow>) -> Result<(), String> {
        let flow = &self.assignment.flow;
        let server =
            table.map(|table| Server::open(&table.target)).transpose().map_err(|why| why.to_string())?;
        let store = flow.archive.as_ref().map(Store::open).transpose().map_err(|why| why.to_string())?;
        let target = server.zip(table);
        let writing = async {
            match (flow.archive.as_ref().zip(store), target.clone()) {
                _ if flow.paused => {
                    self.reached.notify_one();
                    pending().await
                }
                (Some((archive, store)), target) => Box::pin(self.archive(archive, &store, target)).await,
                (None, Some((server, table))) => self.write(server, table).await,
                (None, None) => {}
            }
        };
        let inspecting = async {
            match &target {
                Some((server, table)) => self.inspect(server, table).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = writing => Ok(()),
            () = inspecting => Ok(()),
        }
    }

    /// Writes batch after batch. Returns when another process should try.
    async fn write(&self, server: Server, table: &TableFlow) {
        let Assignment { session, acknowledged, .. } = self.assignment;
        let mut writer =
            Writer::new(server, table, *session, *acknowledged).after_switches(&self.assignment.switched);
        let (mut batch, mut has_written, mut trouble_since) = (Vec::new(), false, None);
        loop {
            self.inbox.borrow_mut().fill(&mut batch);
            // An empty batch connects, so that trouble shows before the first message.
            if batch.is_empty() && has_written && trouble_since.is_none() {
                self.arrived.notified().await;
                continue;
            }
            let offered = batch.len();
            let outcome = writer.write(&mut batch).await;
            let uncertain = (offered - batch.len()) as u64;
            self.inbox.borrow_mut().give_up(uncertain);
            self.tell(|news| news.qos0_dropped(uncertain));
            match outcome {
                Ok(written) => {
                    self.inbox.borrow_mut().settle(&mut batch, written.settled);
                    self.tell(|news| news.written(written));
                    self.confirmed.set(writer.confirmed());
                    if !std::mem::replace(&mut has_written, true) {
                        self.reached.notify_one();
                    }
                    trouble_since = None;
                    if writer.has_stopped() {
                        self.stand(Stop::TooManyDead, Duration::ZERO).await;
                    }
                }
                Err(stop) => {
                    let lasted = trouble_since.get_or_insert_with(Instant::now).elapsed();
                    if !self.stand(stop, lasted).await {
                        return;
                    }
                }
            }
        }
    }

    /// Tells why nothing was written, and waits as long as that reason asks for. Returns whether to try again in this turn.
    async fn stand(&self, stop: Stop, lasted: Duration) -> bool {
        let flow = &self.assignment.flow.name;
        let reason = match stop {
            Stop::OtherHistory { .. } => format!("{stop}: `quorate flow adopt {flow} --yes`"),
            Stop::TooManyDead => format!("{stop}: `quorate flow resume {flow}`"),
            _ => stop.to_string(),
        };
        let trouble = |state| self.tell(|news| news.trouble(state, &reason));
        match stop {
            Stop::Gap { after, through } => {
                self.tell(|news| news.gap(after, through));
                true
            }
            Stop::Trouble(Trouble::Passing(_)) => {
                trouble(FlowState::Retrying);
                sleep(RETRY_AFTER + lasted / 10).await;
                lasted < TROUBLE_TIME_MAX
            }
            Stop::Superseded { .. } => {
                trouble(FlowState::Retrying);
                false
            }
            Stop::Trouble(Trouble::Lasting(_) | Trouble::Unfit(_)) | Stop::OtherHistory { .. } => {
                trouble(FlowState::Stopped);
                sleep(TROUBLE_TIME_MAX).await;
                false
            }
            // Another process would make as many again. Resuming the flow ends this turn.
            Stop::TooManyDead => {
                trouble(FlowState::Stopped);
                pending().await
            }
        }
    }

    /// Counts dead letters and compares the replica, on connections of its own. It never returns.
    async fn inspect(&self, server: &Server, table: &TableFlow) {
        let table = table.table();
        let mut inspected_at = None;
        self.reached.notified().await;
        loop {
            let is_due = inspected_at.is_none_or(|at: Instant| at.elapsed() >= INSPECT_EVERY);
            // The writing tells what is wrong with the database; the last figures stand until it is back.
            let counts = is_due || !self.news.borrow().is_without_dead_letters();
            if counts
                && let Ok(found) = server
                    .inspect(&table, Some((self.assignment.session.history, self.confirmed.get())))
                    .await
            {
                self.tell(|news| news.dead_letters(found.dead_letters));
            }
            if is_due {
                inspected_at = Some(Instant::now());
                match server.compare_replica(&table).await {
                    Ok(differences) => self.tell(|news| news.replica_differences(&differences)),
                    Err(trouble) => {
                        tracing::warn!(flow = table.flow, %trouble, "cannot compare the table with the replica's")
                    }
                }
            }
            sleep(INSPECT_DEAD_EVERY).await;
        }
    }

    fn tell(&self, change: impl FnOnce(&mut News)) {
        change(&mut self.news.borrow_mut());
        self.has_output.notify_one();
    }
}
