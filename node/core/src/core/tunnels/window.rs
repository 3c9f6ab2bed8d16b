//! Limits the unacked bytes of all tunnels on a link, because other messages wait behind them.
//!
//! As in LEDBAT (RFC 6817), the window grows while acks take little longer than the fastest one,
//! and shrinks otherwise.

use std::collections::VecDeque;

use crate::mesh::Time;

/// How long a queue on the link may delay an ack.
const TARGET_DELAY: Time = Time::from_millis(25);

/// The smallest window takes 33 ms at 1 Mbit/s. The largest has room for four full credits.
const MIN_BYTES: usize = 4 << 10;
const MAX_BYTES: usize = 8 << 20;

/// Invariant: `unacked_bytes` is the sum of `unacked`, which is in the order of the session.
#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    unacked: VecDeque<(usize, Time)>,
    unacked_bytes: usize,
    base_delay: Time,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: 4 * MIN_BYTES,
            unacked: VecDeque::new(),
            unacked_bytes: 0,
            base_delay: Time::MAX,
        }
    }
}

impl Window {
    pub(super) fn is_empty(&self) -> bool {
        self.unacked.is_empty()
    }

    /// The size limit of the next message, unless the window is full.
    pub(super) fn piece_bytes(&self) -> Option<usize> {
        (self.unacked_bytes < self.bytes).then_some(self.bytes / 4)
    }

    pub(super) fn add(&mut self, bytes: usize, now: Time) {
        self.unacked.push_back((bytes, now));
        self.unacked_bytes += bytes;
    }

    /// All messages are acked, except for this many.
    pub(super) fn handle_ack(&mut self, left: usize, now: Time) {
        // A window that is hardly used says nothing about the link.
        let is_used = 2 * self.unacked_bytes >= self.bytes;
        let acked = self.unacked.len().saturating_sub(left);
        for (bytes, sent_at) in self.unacked.drain(..acked) {
            self.unacked_bytes -= bytes;
            let delay = now.saturating_sub(sent_at);
            // With the smallest window, the delay has another cause, such as a longer route.
            if delay < self.base_delay || self.bytes == MIN_BYTES {
                self.base_delay = delay;
            }
            if delay > self.base_delay + TARGET_DELAY {
                self.bytes = self.bytes.saturating_sub(bytes / 4).max(MIN_BYTES);
            } else if is_used {
                self.bytes = (self.bytes + bytes / 2).min(MAX_BYTES);
            }
        }
    }
}
