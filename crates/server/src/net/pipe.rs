//! The transport of a client that lives in this process: whole packets through memory.
//!
//! Owns: both ends. Does not: understand the bytes.
//! Invariants: a packet of the client arrives whole and is not copied; the connection notices that the client's end is gone even while it
//! reads nothing.
//! Limits: `PIPE_ITEMS_MAX`.

use std::io;

use bytes::{Buf, BufMut, BytesMut};
use quorate_codec::ReasonCode;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::limits::PIPE_ITEMS_MAX;
use crate::net::socket::Progress;

/// The connection's end.
pub struct Pipe {
    packets: Receiver<BytesMut>,
    said: Sender<Said>,
    has_ended: bool,
}

/// The client's end.
pub struct PipeClient {
    /// To the connection. When it is full, the client waits.
    pub packets: Sender<BytesMut>,
    /// From the connection. When it is full, the connection breaks.
    pub said: Receiver<Said>,
}

/// What a connection tells its client.
pub enum Said {
    /// Packets.
    Bytes(BytesMut),
    /// A refusal that MQTT may have no packet for: of a QoS 0 message, or of a CONNECT that may succeed later.
    Refusal(ReasonCode),
}

impl Pipe {
    /// Both ends.
    pub fn open() -> (Pipe, PipeClient) {
        let (to_connection, packets) = channel(PIPE_ITEMS_MAX);
        let (said, from_connection) = channel(PIPE_ITEMS_MAX);
        let client = PipeClient { packets: to_connection, said: from_connection };
        (Pipe { packets, said, has_ended: false }, client)
    }

    /// See [`super::transport::Transport::turn`]. Any `read` above 0 takes a whole packet.
    pub async fn turn(
        &mut self,
        read: usize,
        input: &mut BytesMut,
        output: &mut impl Buf,
    ) -> io::Result<Progress> {
        if output.has_remaining() {
            return Ok(Progress { written: self.write_now(output)?, ..Progress::default() });
        }
        if self.has_ended {
            return std::future::pending().await;
        }
        if read == 0 {
            self.said.closed().await;
        }
        let packet = self.packets.recv().await;
        self.has_ended = packet.is_none();
        let read = packet.as_ref().map_or(0, BytesMut::len);
        input.unsplit(packet.unwrap_or_default());
        Ok(Progress { read, written: 0, ended: self.has_ended })
    }

    /// Hands over all of `output`. If the client has gone, it is discarded.
    pub fn write_now(&mut self, output: &mut impl Buf) -> io::Result<usize> {
        let (written, mut packets) = (output.remaining(), BytesMut::new());
        packets.put(output);
        match self.said.try_send(Said::Bytes(packets)) {
            Ok(()) | Err(TrySendError::Closed(_)) => Ok(written),
            Err(TrySendError::Full(_)) => Err(io::Error::other("the client does not take its answers")),
        }
    }

    /// Tells the client of a refusal.
    pub fn refuse(&self, reason: ReasonCode) {
        // If there is no room, the next write breaks the connection.
        let _told = self.said.try_send(Said::Refusal(reason));
    }
}
