//! Finds out what a client will still get if this process ends. A drain waits for that, and counts
//! the other messages as dropped.
//!
//! libzmq discards what it has not read when a Unix socket closes, or when it sends something and
//! gets a reset. So the acks of TCP count only for a client that sends no PINGs, and only up to the
//! first PING that it has yet to answer. Otherwise, a PONG shows how far it has read.

use std::collections::VecDeque;
use std::time::Duration;

use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;

use super::Session;
use crate::driver::DrainPhase;
use crate::zmtp::heartbeat;

/// Messages are counted together until they have this many bytes.
const SPAN_BYTES: u64 = 4 << 10;

/// Older spans have arrived, because no socket holds so much.
const MAX_SPANS: usize = 4096;

/// The least time between two PINGs that ask how far a subscriber has read.
const ASK_EVERY: Time = Time::from_millis(100);

/// Such a PING takes 8 KiB, so a subscriber on another host gets one only after so many spans.
const REMOTE_SPANS: usize = 64;

/// The most that the system counts for a handshake, beyond the bytes of the pipe.
const HANDSHAKE_BYTES: u64 = 1 << 10;

/// All positions count the bytes that the system has taken.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The published messages beyond `arrived`: where they end, and their number.
    spans: VecDeque<(u64, u64)>,
    /// Where the last span began.
    span_start: u64,
    arrived: u64,
    /// The number of PINGs without a PONG, and the position of the first one.
    pings: (usize, u64),
    asked_at: Time,
    backlog: Option<Backlog>,
}

/// The end of what waited for a client when the drain began, on its way there.
#[derive(Clone, Copy, Debug)]
enum Backlog {
    Queued(u64),
    InPipe(u64),
    Sent(u64),
}

impl Arrivals {
    /// Published messages were written. Returns whether they begin a span.
    pub(super) fn push(&mut self, sent: u64, messages: u64) -> bool {
        if let Some(last) = self.spans.back_mut()
            && sent < self.span_start + SPAN_BYTES
        {
            *last = (sent, last.1 + messages);
            return false;
        }
        if self.spans.len() >= MAX_SPANS {
            self.spans.pop_front();
        }
        self.spans.push_back((sent, messages));
        self.span_start = sent;
        true
    }

    pub(super) fn note_ping(&mut self, sent: u64) {
        self.pings = match self.pings {
            (0, _) => (1, sent),
            (count, first) => (count + 1, first),
        };
    }

    pub(super) fn awaits_pong(&self) -> bool {
        self.pings.0 > 0
    }

    pub(super) fn note_pongs(&mut self, count: usize) {
        if count > 0 {
            self.pings.0 = self.pings.0.saturating_sub(count);
            self.confirm(self.pings.1);
        }
    }

    fn confirm(&mut self, position: u64) {
        self.arrived = self.arrived.max(position);
        let count = self.spans.partition_point(|it| it.0 <= position);
        self.spans.drain(..count);
    }

    pub(super) fn arrived(&self) -> u64 {
        self.arrived
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.spans.is_empty()
    }

    /// Whether the client was connected when the drain began.
    pub(super) fn is_marked(&self) -> bool {
        self.backlog.is_some()
    }
}

impl Session<'_> {
    /// Like [`Session::check_arrivals`], but rare enough for each write.
    pub(super) fn check_arrivals_if_due(&mut self) {
        let now = self.driver.now();
        if now >= self.arrivals.asked_at + ASK_EVERY {
            self.arrivals.asked_at = now;
            self.check_arrivals();
        }
    }

    /// Notes what has arrived, and asks the client if only that can tell.
    pub(super) fn check_arrivals(&mut self) {
        let (sent, acks) = (self.pipe.sent(), self.pipe.acks());
        let acked = acks.filter(|it| !it.is_all);
        let acked = acked.map_or(sent, |it| it.bytes.saturating_sub(HANDSHAKE_BYTES));
        let arrived = match self.arrivals.pings {
            _ if self.receipts.is_wanted() => self.receipts.acked_bytes().unwrap_or(sent),
            _ if self.kind != ClientKind::Subscriber || !self.gives_receipts => acked,
            (0, _) if acks.is_some() && !self.sends_pings => acked,
            (0, _) => {
                let is_cheap =
                    self.peer.ip().is_loopback() || self.arrivals.spans.len() >= REMOTE_SPANS;
                let is_due = is_cheap || self.driver.drain_phase() != DrainPhase::Running;
                if is_due && self.arrivals.is_waiting() && !self.half_closed() {
                    self.arrivals.note_ping(sent);
                    self.pipe.queue_spaced(heartbeat::ping(Duration::ZERO));
                }
                0
            }
            _ => 0,
        };
        self.arrivals.confirm(arrived);
        let unconfirmed = self.arrivals.spans.iter().map(|it| it.1).sum();
        self.handle.parting.unconfirmed.set(unconfirmed);
    }

    /// Tells the drain when the client has all that waited for it at the beginning.
    pub(super) fn review_backlog(&mut self) {
        if !self.handle.parting.is_behind.get() {
            return;
        }
        let (driver, id) = (self.driver, self.id);
        let first = || Backlog::Queued(driver.read(|core| core.backlog_end(id)));
        let mut backlog = self.arrivals.backlog.unwrap_or_else(first);
        if let Backlog::Queued(end) = backlog
            && !driver.read(|core| core.router().has_backlog_before(id, end))
        {
            backlog = Backlog::InPipe(self.pipe.written() + self.pipe.unwritten() as u64);
        }
        if matches!(backlog, Backlog::InPipe(end) if end <= self.pipe.written()) {
            backlog = Backlog::Sent(match self.kind {
                ClientKind::Subscriber => self.arrivals.spans.back().map_or(0, |it| it.0),
                _ => self.pipe.sent(),
            });
        }
        self.arrivals.backlog = Some(backlog);
        let has_arrived = match backlog {
            // Its tasks return to their queue unless it confirms them.
            _ if self.pulling.is_some() => true,
            Backlog::Sent(end) => {
                self.check_arrivals();
                end <= self.arrivals.arrived || self.pipe.silence().is_some()
            }
            _ => false,
        };
        self.handle.parting.is_behind.set(!has_arrived);
    }
}
