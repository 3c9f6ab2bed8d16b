//! Limits the unacked bytes of all tunnels on a link, because other messages wait behind them.
//!
//! As in LEDBAT (RFC 6817), the window grows while acks take little longer than the fastest one,
//! and shrinks otherwise. If other messages fill the link, tunnels keep a share of it.

use std::collections::VecDeque;

use bytes::Bytes;

use super::timers::TARGET_QUEUE_DELAY;
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::wire::Carried;
use crate::wire::pubsub::Message;

/// The bounds of the tunnels' congestion window on a link. The minimum takes 33 ms to send at 1
/// Mbit/s. The maximum lets four connections use their largest receive window.
const MIN_BYTES: usize = 4 << 10;
const MAX_BYTES: usize = 8 << 20;

/// Tunnels may always have one unacked byte for this many unacked bytes of other messages. That is
/// a fifth of a full link.
const SHARE_DIVISOR: usize = 4;

/// The congestion window of the tunnels on one link.
///
/// Invariant: `unacked` lists the unacked tunnel messages in the order of sending, and
/// `unacked_bytes` is the sum of their sizes.
#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    share_bytes: usize,
    unacked: VecDeque<(usize, Time)>,
    unacked_bytes: usize,
    base_delay: Time,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: 4 * MIN_BYTES,
            share_bytes: 0,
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

    /// How many bytes of data the next tunnel message may carry; `None` if the window is full.
    pub(super) fn piece_bytes(&self) -> Option<usize> {
        let bytes = self.bytes.max(self.share_bytes);
        (self.unacked_bytes < bytes).then_some(bytes / 4)
    }

    pub(super) fn add(&mut self, bytes: usize, now: Time) {
        self.unacked.push_back((bytes, now));
        self.unacked_bytes += bytes;
    }

    /// Grows or shrinks the window, depending on how long the peer's ack has taken. `unacked` lists
    /// all messages to that peer that are still unacked, not only those of tunnels.
    pub(super) fn handle_ack<'a>(&mut self, unacked: impl Iterator<Item = &'a Carried>, now: Time) {
        let mut left = 0;
        let mut other_bytes = 0;
        for message in unacked {
            match message {
                Carried::Tunnel(_) => left += 1,
                _ => other_bytes += body_bytes(message),
            }
        }

        self.share_bytes = (other_bytes / SHARE_DIVISOR).min(MAX_BYTES);
        // Grow the window only if half of it is in use. With less traffic, fast acks do not show
        // that the link can carry more.
        let is_used = 2 * self.unacked_bytes >= self.bytes;
        let acked = self.unacked.len().saturating_sub(left);
        for (bytes, sent_at) in self.unacked.drain(..acked) {
            self.unacked_bytes -= bytes;
            let delay = now.saturating_sub(sent_at);
            // Track the lowest ack delay. At the smallest window, adopt a higher delay, too: its
            // cause is then not the tunnels but, for example, a longer route.
            if delay < self.base_delay || self.bytes == MIN_BYTES {
                self.base_delay = delay;
            }
            if delay > self.base_delay + TARGET_QUEUE_DELAY {
                self.bytes = self.bytes.saturating_sub(bytes / 4).max(MIN_BYTES);
            } else if is_used {
                self.bytes = (self.bytes + bytes / 2).min(MAX_BYTES);
            }
        }

        invariant("only unacked messages use the window of tunnels", || {
            !self.unacked.is_empty() || self.unacked_bytes == 0
        });
    }
}

fn body_bytes(message: &Carried) -> usize {
    let sum = |slices: &[Bytes]| slices.iter().map(Bytes::len).sum();
    match message {
        Carried::PubSub(Message::Publish(batch, _) | Message::Deliver(batch, _)) => {
            sum(&batch.body)
        }
        Carried::PubSub(Message::Page(page)) => sum(&page.batch.body),
        Carried::PubSub(Message::Part(part)) => sum(&part.body),
        Carried::Request(it) => it.body().map_or(0, |body| body.len()),
        Carried::Queue(it) => it.bodies().map(|body| body.len()).sum(),
        Carried::Values(it) => it.bodies().map(|body| body.len()).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::pubsub::Part;

    /// Fills the window, and acks it late. Returns the number of bytes sent.
    fn round(window: &mut Window, number: u64, other_bytes: usize) -> usize {
        while let Some(bytes) = window.piece_bytes() {
            window.add(bytes, Time::from_secs(number * number));
        }
        let (sent, body) = (window.unacked_bytes, vec![vec![0; other_bytes].into()]);
        let other = Carried::PubSub(Message::Part(Part { last: true, body }));
        window.handle_ack([other].iter(), Time::from_secs((number + 1).pow(2)));
        sent
    }

    #[test]
    fn tunnels_keep_their_share_only_while_other_messages_fill_the_link() {
        let mut window = Window::default();
        round(&mut window, 0, 400_000);
        for number in 1..10 {
            assert_eq!(round(&mut window, number, 400_000), 100_000);
        }
        round(&mut window, 10, 0);
        assert!(round(&mut window, 11, 0) < 100_000);
    }
}
