//! What a connection's timers mean: when each runs, and what its expiry does.
//!
//! Invariants: time in which the caller does not read is never held against the client.
//! Limits: those of [`Config`](crate::Config), `PACKET_DEADLINE_BYTES`, `LATE_MAX`.

use core::time::Duration;
use std::sync::Arc;

use bytes::BytesMut;
use quorate_codec::ReasonCode;

use super::{Connection, Phase, Reading};
use crate::close::{CloseCause, Explanation};
use crate::limits::{LATE_MAX, LOOK_AGAIN, PACKET_DEADLINE_BYTES};
use crate::timer::Timer;

impl Connection {
    /// When to call [`Connection::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.timers.next()
    }

    /// A deadline has passed. Harmless when called early.
    ///
    /// A deadline for the client that is noticed late is moved by LOOK_AGAIN: this machine was busy, and what the client
    /// sent in time may wait in the socket.
    pub fn handle_timeout(&mut self, now: Duration) {
        while let Some((timer, late)) = self.timers.expired(now) {
            let cause = CloseCause::Deadline(timer);
            let times_packet = self.timers.runs(Timer::Packet) && !self.packet_deadline_waived;
            match timer {
                Timer::Connect | Timer::Packet | Timer::KeepAlive if late > LATE_MAX => {
                    self.timers.set(timer, now, LOOK_AGAIN);
                }
                // Nobody has said who they are: there is no answer.
                Timer::Connect => self.end(cause, None),
                // The next attempt may get one: see `handshake::may_refuse`.
                Timer::Answer => self.end(cause, None),
                Timer::Packet if self.reading != Reading::Open || self.packet_deadline_waived => {
                    self.restart_packet(now);
                }
                Timer::Packet => {
                    let explanation = Explanation::text("packet not completed in time");
                    self.write_disconnect(ReasonCode::UNSPECIFIED_ERROR, explanation);
                    self.end(cause, None);
                }
                // What the client sent meanwhile may be unread: it has one more interval. While it sends a packet it cannot send
                // another one: that has a deadline of its own.
                Timer::KeepAlive if self.paused || self.reading != Reading::Open || times_packet => {
                    self.paused = !self.wants_read();
                    self.restart_keep_alive(now);
                }
                // [MQTT-3.1.2-22]
                Timer::KeepAlive => {
                    self.write_disconnect(ReasonCode::KEEP_ALIVE_TIMEOUT, Explanation::default());
                    self.end(cause, None);
                }
                Timer::Output if (self.output.len() as u64) < self.untaken => self.restart_output(now),
                // It has taken all that there is before a gap.
                Timer::Output if !self.has_output() => self.restart_output(now),
                // Whoever takes nothing could not read why.
                Timer::Output => self.end(cause, None),
            }
        }
    }

    /// Whether the caller reads from now on. To be said before it waits, as often as it changes. The client's silence
    /// counts again from the moment at which the caller reads again.
    pub fn set_reading(&mut self, reading: Reading, now: Duration) {
        if reading == self.reading || self.phase == Phase::Closed {
            return;
        }
        self.reading = reading;
        if reading == Reading::Open {
            if self.timers.runs(Timer::KeepAlive) {
                self.restart_keep_alive(now);
            }
            if self.timers.runs(Timer::Packet) {
                self.restart_packet(now);
            }
        }
        self.review_output_deadline(now);
    }

    /// Whether the caller keeps messages back until the output is written; to be said before it waits.
    /// If so, the client must go on taking its output, however little there is.
    pub fn await_output(&mut self, is_awaited: bool, now: Duration) {
        self.output_is_awaited = is_awaited && self.output.len() > 0;
        self.review_output_deadline(now);
    }

    fn review_output_deadline(&mut self, now: Duration) {
        let has_backlog = self.reading == Reading::Blocked || self.output_is_awaited;
        if !has_backlog || self.phase == Phase::Closed {
            self.timers.stop(Timer::Output);
        } else if !self.timers.runs(Timer::Output) {
            self.restart_output(now);
        }
    }

    /// A client that takes none of its output is closed as soon as a silent one would be.
    pub fn hold_output_to_keep_alive(&mut self) {
        let silence_max = self.keep_alive.silence_max(&self.config);
        let deadline = &mut Arc::make_mut(&mut self.config).output_deadline;
        *deadline = silence_max.map_or(*deadline, |silence| silence.min(*deadline));
    }

    /// While the packet deadline is waived, only Keep Alive limits how long a packet takes.
    pub fn waive_packet_deadline(&mut self, waived: bool) {
        self.packet_deadline_waived = waived;
    }

    /// A packet has begun. How long it may take is known when its length is.
    pub(super) fn await_packet(&mut self, input: &BytesMut, now: Duration) {
        if input.is_empty() {
            return;
        }
        let more = quorate_codec::announced_len(input).unwrap_or(0) / PACKET_DEADLINE_BYTES;
        let deadline = self.config.packet_deadline * u32::try_from(more + 1).unwrap_or(u32::MAX);
        if !self.timers.runs(Timer::Packet) {
            self.packet_deadline = deadline;
            self.timers.set(Timer::Packet, now, deadline);
        } else if deadline > self.packet_deadline {
            self.timers.put_off(Timer::Packet, deadline - self.packet_deadline);
            self.packet_deadline = deadline;
        }
    }

    fn restart_packet(&mut self, now: Duration) {
        self.timers.set(Timer::Packet, now, self.packet_deadline);
    }

    fn restart_output(&mut self, now: Duration) {
        self.untaken = self.output.len() as u64;
        self.timers.set(Timer::Output, now, self.config.output_deadline);
    }

    pub(super) fn restart_keep_alive(&mut self, now: Duration) {
        if let Some(silence_max) = self.keep_alive.silence_max(&self.config) {
            self.timers.set(Timer::KeepAlive, now, silence_max);
        }
    }
}
