//! Finds out which messages the host of a named client has acked. Other nodes that the client is
//! connected to keep them until then.
//!
//! Linux reports the acks of TCP. On other systems, a PONG shows what the client has received. If
//! it answers no PINGs either, a message counts as acked when the system can no longer hold it.
//!
//! A TCP proxy acks what it has not passed on. So for a client with heartbeats, only PONGs count,
//! once it has shown that they repeat the number of their PING.

use std::collections::VecDeque;
use std::ops::Range;

use zmesh_zmtp::heartbeat;

use super::context::{Context, spaced};
use super::timers::{ACKED_AFTER, NAMED_HOST_TIMEOUT};
use super::{Acks, Output, Route};
use crate::core::Input;
use crate::mesh::Time;

/// The send buffer of a client whose acks are estimated. Linux doubles it.
const BUFFER_BYTES: usize = 128 << 10;

/// A PING follows after this many bytes, a quarter of what may be unacked.
const ASK_BYTES: u64 = 32 << 10;

/// The segments that were written to a client.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    /// Whether the client has a name.
    is_wanted: bool,
    /// How many segments were written.
    written: u64,
    unacked: VecDeque<Unacked>,
    /// The last segment before a PING.
    asked: u64,
    /// The sent bytes at that time.
    asked_bytes: u64,
    /// Whether a PONG has had a number.
    has_answered: bool,
    /// The position of the last write among the sent bytes.
    last_write: Range<u64>,
    /// By how much the system counts more acked bytes than this connection has sent, because of the
    /// handshake. It is known when everything was acked once.
    ahead: Option<u64>,
}

/// A segment that was written and has no ack yet.
#[derive(Debug)]
struct Unacked {
    number: u64,
    /// The position of its end in the sent bytes.
    end: u64,
    written_at: Time,
}

impl Receipts {
    /// Another segment was written, with this many bytes sent so far.
    pub(super) fn push(&mut self, sent: u64, now: Time) {
        self.written += 1;
        if self.is_wanted {
            self.unacked.push_back(Unacked {
                number: self.written,
                end: sent,
                written_at: now,
            });
            if sent > self.last_write.end {
                self.last_write = self.last_write.end..sent;
            }
        }
    }

    /// Whether acks are missing.
    pub(super) fn is_waiting(&self) -> bool {
        !self.unacked.is_empty()
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    /// The sent bytes that precede the end of the first unacked segment, if there is one.
    pub(super) fn acked_bytes(&self) -> Option<u64> {
        self.unacked.front().map(|it| it.end.saturating_sub(1))
    }

    /// Returns the number of the last segment that was acked, if there are new ones.
    fn take_acked(&mut self, acks: Acks, sent: u64) -> Option<u64> {
        let acked = if acks.is_all {
            self.ahead = acks.bytes.checked_sub(sent);
            sent
        } else {
            acks.bytes.saturating_sub(self.ahead?)
        };
        self.take_while(|it| it.end <= acked)
    }

    /// Like [`Receipts::take_acked`], without the help of the system or the client. Windows accepts
    /// a write of any size while its buffer has room.
    fn take_estimated(&mut self, now: Time) -> Option<u64> {
        let acked = self
            .last_write
            .start
            .saturating_sub(2 * BUFFER_BYTES as u64);
        self.take_while(|it| it.end <= acked || it.written_at.saturating_add(ACKED_AFTER) <= now)
    }

    fn take_while(&mut self, is_acked: impl Fn(&Unacked) -> bool) -> Option<u64> {
        let count = self.unacked.partition_point(is_acked);
        self.unacked.drain(..count).next_back().map(|it| it.number)
    }

    /// The client has a name: its acks are wanted from now on.
    pub(super) fn begin(&mut self, context: &mut Context) {
        let is_new = !self.is_wanted;
        self.is_wanted = true;
        let client = &context.client;
        let answers_pings = context.client.profile.answers_pings;
        if is_new && client.sends_pings && answers_pings && !client.is_half_closed() {
            context.send(heartbeat::numbered_ping(0));
        }
        if !answers_pings && context.host().acks.is_none() {
            context.output(Output::LimitUnacked(BUFFER_BYTES));
            context.tell_core(Input::ClientAcksLate(context.client.id));
        }
    }

    /// The client has answered the PING after this segment.
    pub(super) fn handle_pong(&mut self, context: &mut Context, number: u64) {
        self.has_answered = true;
        if let Some(number) = self.take_while(|it| it.number <= number) {
            context.tell_core(Input::ClientAcked(context.client.id, number));
        }
    }

    /// Sends a PING if enough bytes were written since the last one. Waiting for the next check
    /// would limit a fast client to one window per check.
    pub(super) fn ask_after_write(&mut self, context: &mut Context) {
        if self.has_answered
            && self.last_write.end >= self.asked_bytes + ASK_BYTES
            && !context.client.is_half_closed()
        {
            self.send_numbered_ping(context);
        }
    }

    fn send_numbered_ping(&mut self, context: &mut Context) {
        if context.socket.has_room && self.asked < self.written {
            self.asked = self.written;
            self.asked_bytes = self.last_write.end;
            let ping = heartbeat::numbered_ping(self.asked);
            match context.client.profile.route {
                Route::Ipc => context.send(spaced(&ping)),
                _ => context.send(ping),
            }
        }
    }

    /// Reports to the core which messages the client's host has acked, or that it does not answer.
    pub(super) fn check(&mut self, context: &mut Context) {
        if !self.is_waiting() {
            return;
        }
        let client = &context.client;
        let host = context.host();
        let is_asked = client.profile.answers_pings
            && !client.is_half_closed()
            && (client.sends_pings || host.acks.is_none());
        if is_asked {
            self.send_numbered_ping(context);
        }

        let acked = match host.acks {
            _ if is_asked && (self.has_answered || host.acks.is_none()) => None,
            Some(acks) => self.take_acked(acks, context.socket.sent),
            None if host.silence.is_some() => None,
            // A drain cannot wait for the estimate.
            None if context.client.is_draining() => self.take_estimated(Time::MAX),
            None => self.take_estimated(context.now),
        };
        if let Some(number) = acked {
            context.tell_core(Input::ClientAcked(context.client.id, number));
        } else if host.silence.is_some_and(|it| it >= NAMED_HOST_TIMEOUT) {
            context.tell_core(Input::ClientSilent(context.client.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_counts_when_its_last_byte_is_acked() {
        let mut receipts = Receipts::default();
        receipts.push(100, Time::ZERO);
        receipts.is_wanted = true;
        receipts.push(200, Time::ZERO);
        receipts.push(300, Time::ZERO);
        let partly = |bytes| Acks {
            is_all: false,
            bytes,
        };
        // It is not known yet how many bytes the handshake had.
        assert_eq!(receipts.take_acked(partly(250), 300), None);
        let all = Acks {
            is_all: true,
            bytes: 340,
        };
        assert_eq!(receipts.take_acked(all, 300), Some(3));
        receipts.push(400, Time::ZERO);
        receipts.push(500, Time::ZERO);
        assert_eq!(receipts.take_acked(partly(439), 500), None);
        assert_eq!(receipts.take_acked(partly(440), 500), Some(4));
        assert!(receipts.is_waiting());
    }

    #[test]
    fn an_estimate_waits_until_the_system_cannot_have_the_segment() {
        let mut receipts = Receipts {
            is_wanted: true,
            ..Receipts::default()
        };
        let buffer = 2 * BUFFER_BYTES as u64;
        for sent in [100, 200, 100 + buffer, 10 * buffer] {
            receipts.push(sent, Time::ZERO);
        }
        assert_eq!(receipts.take_estimated(Time::ZERO), Some(1));
        assert_eq!(receipts.take_estimated(ACKED_AFTER / 2), None);
        assert_eq!(receipts.take_estimated(ACKED_AFTER), Some(4));
    }
}
