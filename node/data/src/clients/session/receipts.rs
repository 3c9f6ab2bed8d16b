//! Finds out which messages the host of a named client has acked. Other nodes that the client is
//! connected to keep them until then.
//!
//! Linux reports the acks of TCP. On other systems, a PONG shows what the client has received. If
//! it answers no PINGs either, a message counts as acked when the system can no longer hold it.
//!
//! A TCP proxy acks what it has not passed on. So for a client with heartbeats, only PONGs count,
//! once it has shown that they repeat the number of their PING.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::core::Input;
use zmesh_core::mesh::Time;

use super::Session;
use super::pulling::Pulling;
use crate::driver::DrainPhase;
use crate::zmtp::heartbeat;
use crate::zmtp::host::Acks;

/// How often the system is asked while acks are missing.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(10);

/// How often the system is asked before a stopping node exits.
pub(super) const ARRIVAL_EVERY: Duration = Duration::from_millis(100);

/// If a host that should ack something does not answer for this long, another node tries.
const HOST_TIMEOUT: Duration = Duration::from_millis(1500);

/// The send buffer of a client whose acks are estimated. Linux doubles it.
const BUFFER_BYTES: usize = 128 << 10;

/// A quarter of what may be unacked.
const ASK_BYTES: u64 = 32 << 10;

/// By default, Windows has ended a connection whose data have had no ack for this long.
const ACKED_AFTER: Time = Time::from_secs(30);

/// The segments that were written to a client.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    /// Whether the client has a name.
    is_wanted: bool,
    /// How many segments were written.
    written: u64,
    /// The number of each segment without an ack, the position of its end in the sent bytes, and
    /// when it was written.
    unacked: VecDeque<(u64, u64, Time)>,
    /// The last segment before a PING.
    asked: u64,
    /// The sent bytes at that time.
    asked_bytes: u64,
    /// Whether a PONG has had a number.
    has_answered: bool,
    /// The sent bytes before the last write, and after it.
    last_write: (u64, u64),
    /// By how much the system counts more acked bytes than this connection has sent, because of the
    /// handshake. It is known when everything was acked once.
    ahead: Option<u64>,
}

impl Receipts {
    /// Another segment was written, with this many bytes sent so far.
    pub(super) fn push(&mut self, sent: u64, now: impl FnOnce() -> Time) {
        self.written += 1;
        if self.is_wanted {
            self.unacked.push_back((self.written, sent, now()));
            if sent > self.last_write.1 {
                self.last_write = (self.last_write.1, sent);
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
        self.unacked.front().map(|it| it.1.saturating_sub(1))
    }

    /// Returns the number of the last segment that was acked, if there are new ones.
    fn take_acked(&mut self, acks: Acks, sent: u64) -> Option<u64> {
        let acked = if acks.is_all {
            self.ahead = acks.bytes.checked_sub(sent);
            sent
        } else {
            acks.bytes.saturating_sub(self.ahead?)
        };
        self.take_while(|(_, end, _)| *end <= acked)
    }

    /// Like [`Receipts::take_acked`], without the help of the system or the client. Windows accepts
    /// a write of any size while its buffer has room.
    fn take_estimated(&mut self, now: Time) -> Option<u64> {
        let acked = self.last_write.0.saturating_sub(2 * BUFFER_BYTES as u64);
        self.take_while(|(_, end, at)| *end <= acked || at.saturating_add(ACKED_AFTER) <= now)
    }

    fn take_while(&mut self, is_acked: impl Fn(&(u64, u64, Time)) -> bool) -> Option<u64> {
        let count = self.unacked.partition_point(is_acked);
        self.unacked.drain(..count).next_back().map(|it| it.0)
    }
}

impl Session<'_> {
    /// The client has a name: its acks are wanted from now on.
    pub(super) fn begin_receipts(&mut self) {
        let is_new = !std::mem::replace(&mut self.receipts.is_wanted, true);
        if is_new && self.sends_pings && self.answers_pings && !self.half_closed() {
            self.pipe.queue(Bytes::from(heartbeat::numbered_ping(0)));
        }
        if self.pipe.acks().is_none() && !self.answers_pings {
            self.pipe.limit_unacked(BUFFER_BYTES);
            self.driver.handle(Input::ClientAcksLate(self.id));
        }
    }

    /// The client has answered the PING after this segment.
    pub(super) fn take_pong(&mut self, number: u64) {
        self.receipts.has_answered = true;
        if let Some(number) = self.receipts.take_while(|it| it.0 <= number) {
            self.driver.handle(Input::ClientAcked(self.id, number));
        }
    }

    /// Waiting for the next check would limit a fast client to one window in that time.
    pub(super) fn ask_after_write(&mut self) {
        let receipts = &self.receipts;
        if receipts.has_answered
            && receipts.last_write.1 >= receipts.asked_bytes + ASK_BYTES
            && !self.half_closed()
        {
            self.ask_for_receipt();
        }
    }

    fn ask_for_receipt(&mut self) {
        let receipts = &mut self.receipts;
        if self.pipe.has_room() && receipts.asked < receipts.written {
            (receipts.asked, receipts.asked_bytes) = (receipts.written, receipts.last_write.1);
            let ping = heartbeat::numbered_ping(receipts.asked);
            match self.pipe.is_ipc() {
                true => self.pipe.queue_spaced(ping),
                false => self.pipe.queue(ping.into()),
            }
        }
    }

    /// Whether [`Session::check_receipts`] is due at short intervals.
    pub(super) fn awaits_acks(&self) -> bool {
        self.receipts.is_waiting()
            || self.tasks.awaits_ack()
            || self.pulling.as_ref().is_some_and(Pulling::must_ask)
    }

    /// Whether data of a stopping node are on their way to the client.
    pub(super) fn is_arriving(&self) -> bool {
        let parting = &self.handle.parting;
        let is_unconfirmed = self.arrivals.is_waiting() || parting.unconfirmed.get() > 0;
        self.half_closed() && !self.handle.arrived.get()
            || parting.is_behind.get()
            || is_unconfirmed && self.driver.drain_phase() != DrainPhase::Running
    }

    /// Checks whether they have arrived, or the host does not answer.
    pub(super) fn check_arrival(&mut self) {
        self.check_arrivals();
        let is_over = self.pipe.is_acked() || self.pipe.silence().is_some();
        self.handle.arrived.set(is_over && self.half_closed());
    }

    /// Reports to the core which messages the client's host has acked, or that it does not answer.
    pub(super) fn check_receipts(&mut self) {
        self.end_written_tasks();
        if !self.receipts.is_waiting() {
            return;
        }
        let is_running = self.driver.drain_phase() == DrainPhase::Running;
        let acks = self.pipe.acks();
        let is_asked =
            self.answers_pings && !self.half_closed() && (self.sends_pings || acks.is_none());
        if is_asked {
            self.ask_for_receipt();
        }
        let acked = match acks {
            _ if is_asked && (self.receipts.has_answered || acks.is_none()) => None,
            Some(acks) => self.receipts.take_acked(acks, self.pipe.sent()),
            None if self.pipe.silence().is_some() => None,
            None if is_running => self.receipts.take_estimated(self.driver.now()),
            // A drain cannot wait that long.
            None => self.receipts.take_estimated(Time::MAX),
        };
        if let Some(number) = acked {
            self.driver.handle(Input::ClientAcked(self.id, number));
        } else if self.pipe.silence().is_some_and(|it| it >= HOST_TIMEOUT) {
            self.driver.handle(Input::ClientSilent(self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_counts_when_its_last_byte_is_acked() {
        let mut receipts = Receipts::default();
        receipts.push(100, Time::default);
        receipts.is_wanted = true;
        receipts.push(200, Time::default);
        receipts.push(300, Time::default);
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
        receipts.push(400, Time::default);
        receipts.push(500, Time::default);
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
            receipts.push(sent, Time::default);
        }
        assert_eq!(receipts.take_estimated(Time::ZERO), Some(1));
        assert_eq!(receipts.take_estimated(ACKED_AFTER / 2), None);
        assert_eq!(receipts.take_estimated(ACKED_AFTER), Some(4));
    }
}
