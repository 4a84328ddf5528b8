//! The receiving side of one link to a peer.
//!
//! Invariants: no frame passes once the connection is replaced. Limits: `FRAME_BYTES_MAX`, `PEER_IDLE_MAX`, `PEER_TURN_BYTES`.

use std::pin::Pin;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, ReadHalf};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_rustls::TlsStream;

use super::error::PeerError;
use super::lane::Lane;
use super::socket::PeerSocket;
use crate::limits::{FRAME_BYTES_MAX, PEER_IDLE_MAX, PEER_IDLE_SLACK, PEER_TURN_BYTES};
use crate::net::frame::{self, Frame, FrameKind};

/// The receiving half of a raft or routing link.
pub struct Incoming<'a> {
    lane: &'a Lane,
    generation: u64,
    reader: ReadHalf<TlsStream<PeerSocket>>,
    input: BytesMut,
    /// `input` holds no complete frame.
    drained: bool,
    /// Bytes read since the task last yielded.
    turn_bytes: usize,
    silence: Pin<Box<Sleep>>,
}

impl<'a> Incoming<'a> {
    pub(super) fn new(
        lane: &'a Lane,
        generation: u64,
        reader: ReadHalf<TlsStream<PeerSocket>>,
        input: BytesMut,
    ) -> Self {
        let silence = Box::pin(tokio::time::sleep(PEER_IDLE_MAX));
        Incoming { lane, generation, reader, input, drained: false, turn_bytes: 0, silence }
    }

    /// A timer that is merely reset to a later time still wakes the thread at the earlier one, and a new one costs too much for each read.
    fn postpone_silence(&mut self) {
        let deadline = Instant::now() + PEER_IDLE_MAX;
        if self.silence.deadline() + PEER_IDLE_SLACK < deadline {
            self.silence.set(sleep_until(deadline));
        }
    }

    /// Waits for the next message frames and returns them in order.
    ///
    /// # Errors
    /// When the link fails, stays silent for too long or has been replaced.
    pub async fn frames(&mut self) -> Result<Vec<Frame>, PeerError> {
        loop {
            if self.drained {
                frame::make_room(&mut self.input);
                self.postpone_silence();
                let read = tokio::select! {
                    biased;
                    read = self.reader.read_buf(&mut self.input) => read?,
                    () = &mut self.silence => return Err(PeerError::Timeout),
                };
                if read == 0 {
                    return Err(PeerError::Closed);
                }
                self.turn_bytes += read;
                if self.turn_bytes >= PEER_TURN_BYTES {
                    self.turn_bytes = 0;
                    tokio::task::yield_now().await;
                }
            }
            let mut frames = Vec::new();
            loop {
                match frame::take(&mut self.input, FRAME_BYTES_MAX) {
                    Ok(Some(frame)) if frame.kind == FrameKind::KeepAlive => (),
                    Ok(Some(frame)) if frame.kind == FrameKind::Message => frames.push(frame),
                    Ok(Some(_)) => {
                        return Err(PeerError::Refused("it sent an unexpected frame"));
                    }
                    Ok(None) => break,
                    Err(error) => return Err(error.into()),
                }
            }
            // Asked here and not only where the connection is ended: not even one more frame may pass.
            if *self.lane.latest.borrow() != self.generation {
                return Err(PeerError::Replaced);
            }
            self.drained = true;
            if !frames.is_empty() {
                return Ok(frames);
            }
        }
    }
}
