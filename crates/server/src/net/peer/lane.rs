//! The sending side of one link to a peer: its queue, and the writing of it.
//!
//! Owns: what waits for the socket. Does not: make connections, or read them.
//! Invariants: frames leave whole and in order, urgent ones first; what was queued for a raft connection never leaves on the next one;
//! no caller but the link's own task waits for the socket. Limits: `PEER_WRITE_BYTES`, `PEER_WRITE_AT_ONCE_BYTES_MAX`, `PEER_WRITE_AT_ONCE_PAUSE`.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::{Buf, BufMut};
use futures_util::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use quorate_node::FrameSink;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use super::frame_queue::FrameQueue;
use super::socket::PeerSocket;
use crate::limits::{
    PEER_DRAINED_BYTES, PEER_KEEP_ALIVE, PEER_UNHURRIED_WAIT, PEER_WRITE_AT_ONCE_BYTES_MAX,
    PEER_WRITE_AT_ONCE_PAUSE, PEER_WRITE_BYTES,
};
use crate::net::frame::FrameKind;
use crate::net::hello::LinkKind;
use crate::process::clock::until_beat;

/// Capacity that an empty outgoing buffer may keep.
const SPARE_BYTES_MAX: usize = 1024 * 1024;

/// Whether a message may wait behind large ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    /// It may, and it also waits for the next message, for up to `PEER_UNHURRIED_WAIT`.
    Unhurried,
    /// It may.
    Plain,
    /// It leaves before all that is not urgent, as soon as the frame that is being written has left.
    Urgent,
}

pub(super) struct Lane {
    kind: LinkKind,
    outgoing: Mutex<Outgoing>,
    ready: Notify,
    /// The generation of the connection that may use the lane.
    pub(super) latest: watch::Sender<u64>,
    /// Held by that connection until its end is reported.
    pub(super) session: tokio::sync::Mutex<()>,
    /// Bytes that may wait.
    bytes_max: usize,
}

#[derive(Default)]
pub(super) struct Outgoing {
    bytes: Backlog,
    urgent: FrameQueue,
    /// Set while the link is up. It is weak, so that the socket closes with its task.
    writer: Option<Weak<SharedWriter>>,
    full: bool,
    /// When the queue must leave, if all in it is unhurried.
    waits_until: Option<Instant>,
    /// When [`Lane::send_soon`] was last called.
    sent_at: Option<Instant>,
    /// See [`Lane::when_drained`].
    on_drained: Option<Box<dyn FnOnce() + Send>>,
}

impl Outgoing {
    fn tell_if_drained(&mut self) {
        if let Some(tell) = self.on_drained.take_if(|_| self.bytes.len() <= PEER_DRAINED_BYTES) {
            tell();
        }
    }
}

/// Whole frames, in pieces of about `PEER_WRITE_BYTES`. One buffer for all would be copied each time it grows.
#[derive(Default)]
struct Backlog {
    sealed: VecDeque<FrameQueue>,
    sealed_bytes: usize,
    open: FrameQueue,
}

impl Backlog {
    fn len(&self) -> usize {
        self.sealed_bytes + self.open.remaining()
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn clear(&mut self) {
        *self = Backlog::default();
    }

    /// Where the next frame goes.
    fn end(&mut self) -> &mut FrameQueue {
        if self.open.remaining() >= PEER_WRITE_BYTES {
            self.sealed_bytes += self.open.remaining();
            self.sealed.push_back(std::mem::take(&mut self.open));
        }
        &mut self.open
    }

    /// Moves the oldest piece into `empty`, whose buffer may be used again.
    fn take(&mut self, empty: &mut FrameQueue) {
        match self.sealed.pop_front() {
            Some(piece) => {
                self.sealed_bytes -= piece.remaining();
                *empty = piece;
            }
            None => std::mem::swap(empty, &mut self.open),
        }
    }
}

/// Bytes that may wait on each link to a peer.
#[derive(Clone, Copy, Debug)]
pub struct QueueLimits {
    /// Beyond this, the raft link is reset.
    pub raft: usize,
    /// Beyond this, the routing link drops messages.
    pub routing: usize,
}

/// A message has found no room.
pub(super) struct QueueFull;

type SharedWriter = tokio::sync::Mutex<Writer>;

/// The socket, and the frames that have left the queue for it.
pub(super) struct Writer {
    socket: WriteHalf<TlsStream<PeerSocket>>,
    /// In the order in which they leave.
    taken: [FrameQueue; 2],
    /// Whether the socket has all of them.
    is_done: bool,
    /// Whether anything was written since the task last looked.
    has_written: bool,
}

impl Lane {
    pub(super) fn new(kind: LinkKind, bytes_max: usize) -> Self {
        Lane {
            kind,
            bytes_max,
            outgoing: Mutex::default(),
            ready: Notify::new(),
            latest: watch::Sender::new(0),
            session: tokio::sync::Mutex::new(()),
        }
    }

    /// A connection begins. Returns what [`Lane::write`] needs.
    pub(super) fn open(&self, socket: WriteHalf<TlsStream<PeerSocket>>) -> Arc<SharedWriter> {
        let writer = Writer { socket, taken: Default::default(), is_done: true, has_written: false };
        let writer = Arc::new(SharedWriter::new(writer));
        let mut outgoing = self.outgoing.lock();
        (outgoing.writer, outgoing.full) = (Some(Arc::downgrade(&writer)), false);
        writer
    }

    /// The connection has ended.
    pub(super) fn close(&self) {
        let mut outgoing = self.outgoing.lock();
        outgoing.writer = None;
        if self.kind == LinkKind::Raft {
            outgoing.bytes.clear();
            outgoing.urgent = FrameQueue::default();
            outgoing.tell_if_drained();
        }
    }

    /// Forgets what waits. Nothing is queued or taken while the result is held.
    pub(super) fn empty(&self) -> MutexGuard<'_, Outgoing> {
        let mut outgoing = self.outgoing.lock();
        outgoing.bytes.clear();
        outgoing.urgent = FrameQueue::default();
        outgoing
    }

    /// Ends the connection, if there is one, and forgets what waits.
    pub(super) fn renew(&self) {
        drop(self.empty());
        self.latest.send_modify(|latest| *latest += 1);
    }

    /// Appends a message. False: it was dropped.
    pub(super) fn push(&self, urgency: Urgency, encode: impl FnOnce(&mut FrameQueue)) -> bool {
        let mut outgoing = self.outgoing.lock();
        if self.kind == LinkKind::Raft && outgoing.writer.is_none() {
            return false;
        }
        if urgency != Urgency::Unhurried {
            outgoing.waits_until = None;
        } else if outgoing.bytes.is_empty() && !outgoing.urgent.has_remaining() {
            outgoing.waits_until = Some(Instant::now() + PEER_UNHURRIED_WAIT);
        }
        let (queued, queue) = match urgency {
            Urgency::Unhurried | Urgency::Plain => (outgoing.bytes.len(), outgoing.bytes.end()),
            Urgency::Urgent => (outgoing.urgent.remaining(), &mut outgoing.urgent),
        };
        if queued >= self.bytes_max {
            outgoing.full = true;
            return false;
        }
        queue.append(FrameKind::Message, encode)
    }

    /// Calls `tell` once the queue is down to `PEER_DRAINED_BYTES`. It runs under the queue's lock, and only one can wait.
    pub(super) fn when_drained(&self, tell: impl FnOnce() + Send + 'static) {
        let mut outgoing = self.outgoing.lock();
        outgoing.on_drained = Some(Box::new(tell));
        outgoing.tell_if_drained();
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.outgoing.lock().bytes.is_empty()
    }

    /// Has the link's task write what is queued.
    fn wake_writer(&self) {
        self.ready.notify_one();
    }

    /// Sends what is queued, for many callers that have no common turn. After a pause, this is [`Lane::flush`].
    pub(super) fn send_soon(&self, now: Instant) {
        let before = self.outgoing.lock().sent_at.replace(now);
        if before.is_some_and(|before| now < before + PEER_WRITE_AT_ONCE_PAUSE) || self.flush(now).is_some() {
            self.wake_writer();
        }
    }

    /// Sends what is queued. A little is written by the caller, as far as the socket takes it: waking the task costs more than that.
    /// Returns when to call again, if something still waits for company.
    pub(super) fn flush(&self, now: Instant) -> Option<Instant> {
        let mut outgoing = self.outgoing.lock();
        let bytes = outgoing.bytes.len() + outgoing.urgent.remaining();
        if bytes == 0 && !outgoing.full {
            return None;
        }
        if outgoing.waits_until.is_some_and(|until| now < until) {
            return outgoing.waits_until;
        }
        let is_little = bytes <= PEER_WRITE_AT_ONCE_BYTES_MAX && !outgoing.full;
        let shared = outgoing.writer.as_ref().filter(|_| is_little).and_then(Weak::upgrade);
        let idle = shared.as_ref().and_then(|shared| shared.try_lock().ok()).filter(|writer| writer.is_done);
        let is_written = idle.is_some_and(|mut writer| {
            writer.take(&mut outgoing);
            drop(outgoing);
            // The task goes on where this stops, and meets an error again.
            matches!(writer.finish().now_or_never(), Some(Ok(())))
        });
        if !is_written {
            self.wake_writer();
        }
        None
    }

    /// Writes until the connection fails, or must be reset because a raft link has lost a message.
    pub(super) async fn write(&self, shared: Arc<SharedWriter>) -> io::Result<QueueFull> {
        let mut has_waited_long = false;
        loop {
            let mut writer = shared.lock().await;
            if writer.is_done {
                let mut outgoing = self.outgoing.lock();
                if std::mem::take(&mut outgoing.full) && self.kind == LinkKind::Raft {
                    return Ok(QueueFull);
                }
                if std::mem::take(&mut has_waited_long) && !writer.has_written {
                    outgoing.urgent.append(FrameKind::KeepAlive, |_| ());
                }
                writer.take(&mut outgoing);
            }
            if writer.is_done {
                writer.has_written = false;
                drop(writer);
                has_waited_long = timeout(until_beat(PEER_KEEP_ALIVE), self.ready.notified()).await.is_err();
            } else {
                writer.finish().await?;
            }
        }
    }
}

impl Writer {
    /// Takes the next frames out of the queue.
    fn take(&mut self, outgoing: &mut Outgoing) {
        let [urgent, plain] = &mut self.taken;
        std::mem::swap(urgent, &mut outgoing.urgent);
        // What becomes urgent later waits for this piece only.
        outgoing.bytes.take(plain);
        outgoing.tell_if_drained();
        // One record of TLS and one system call, where the copy is cheap.
        if urgent.has_remaining() && plain.remaining() <= PEER_WRITE_AT_ONCE_BYTES_MAX {
            urgent.buffer().put(&mut *plain);
        }
        self.is_done = !urgent.has_remaining() && !plain.has_remaining();
    }

    /// Writes what was taken. If the future is dropped, the next one goes on where it stopped.
    async fn finish(&mut self) -> io::Result<()> {
        for frames in &mut self.taken {
            let is_large = frames.buffer().capacity() > SPARE_BYTES_MAX;
            self.socket.write_all_buf(frames).await?;
            if is_large {
                *frames = FrameQueue::default();
            }
        }
        self.socket.flush().await?;
        (self.is_done, self.has_written) = (true, true);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PEER_OUTGOING_BYTES_MAX;

    #[test]
    fn unhurried_message_leaves_with_the_next_one_or_when_its_time_is_up() {
        let (lane, start) = (Lane::new(LinkKind::Raft, PEER_OUTGOING_BYTES_MAX), Instant::now());
        lane.outgoing.lock().writer = Some(Weak::new());
        let push = |urgency| assert!(lane.push(urgency, |out| out.buffer().extend_from_slice(b"xx")));
        let flush = |now| (lane.flush(now), lane.ready.notified().now_or_never().is_some());
        push(Urgency::Unhurried);
        let until = flush(start).0.unwrap();
        push(Urgency::Unhurried);
        assert_eq!(flush(start), (Some(until), false), "the first one sets the time");
        assert_eq!(flush(until), (None, true));
        for order in [[Urgency::Unhurried, Urgency::Plain], [Urgency::Plain, Urgency::Unhurried]] {
            drop(lane.empty());
            order.into_iter().for_each(push);
            assert_eq!(flush(start), (None, true));
        }
    }

    #[test]
    fn full_raft_queue_asks_for_a_reset_and_full_routing_queue_drops() {
        for kind in [LinkKind::Raft, LinkKind::Routing] {
            let lane = Lane::new(kind, PEER_OUTGOING_BYTES_MAX);
            lane.outgoing.lock().writer = Some(Weak::new());
            let message = vec![0u8; 8 * 1024 * 1024];
            let taken = (0..)
                .take_while(|_| lane.push(Urgency::Plain, |out| out.buffer().extend_from_slice(&message)));
            assert_eq!(taken.count(), 8);
            assert!(lane.outgoing.lock().full);
        }
    }

    #[test]
    fn queue_counts_as_drained_when_it_is_short_or_lost() {
        let (lane, (tell, told)) =
            (Lane::new(LinkKind::Raft, PEER_OUTGOING_BYTES_MAX), std::sync::mpsc::sync_channel(2));
        lane.outgoing.lock().writer = Some(Weak::new());
        for (bytes, answers) in [(PEER_DRAINED_BYTES / 2, 1), (PEER_DRAINED_BYTES, 0)] {
            assert!(lane.push(Urgency::Plain, |out| out.buffer().put_bytes(0, bytes)));
            let tell = tell.clone();
            lane.when_drained(move || tell.send(()).unwrap());
            assert_eq!(told.try_iter().count(), answers);
        }
        lane.close();
        assert_eq!(told.try_iter().count(), 1);
    }

    #[test]
    fn backlog_leaves_in_order_and_in_pieces_of_whole_frames() {
        let (mut backlog, frame) = (Backlog::default(), PEER_WRITE_BYTES * 2 / 3);
        (1..=5).for_each(|number| backlog.end().buffer().put_bytes(number, frame));
        for (first, frames, left) in [(1, 2, 3), (3, 2, 1), (5, 1, 0)] {
            let mut piece = FrameQueue::default();
            backlog.take(&mut piece);
            assert_eq!(
                (piece.chunk()[0], piece.remaining(), backlog.len()),
                (first, frames * frame, left * frame)
            );
        }
    }
}
