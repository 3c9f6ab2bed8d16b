//! Published messages that wait for the link to a peer.
//!
//! The backlog of a slow link has a queue of its own, so that it does not delay other publishers.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::batches::{Addition, Batches};
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::pubsub::publish::flight::Tally;
use crate::pubsub::timers::{MAX_BACKLOG_DELAY, THROUGHPUT_TICKS};
use crate::wire::StreamId;
use crate::wire::pubsub::Message;
use crate::wire::values::Page;

/// The lower and the upper bound of the window, which limits the unacked bytes of a slow link's
/// backlog.
const WINDOW_BYTES: (usize, usize) = (256 << 10, 64 << 20);

/// The queues of one link.
///
/// Invariant: the messages of one publisher in one stream leave in the order in which they came.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    main: Batches,
    /// The backlog of a slow link, for topics without one order. Its batches never overtake earlier
    /// batches in `main`.
    backlog: Batches,
    /// The number of each publisher's last batch in the backlog.
    publishers: HashMap<u32, u64, FixedState>,
    window: Window,
    is_backlogs_turn: bool,
    recent: usize,
    /// The last batch in `main` that goes before the answer to a barrier.
    before_barrier: u64,
}

/// The numbers of the last batches in both queues.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail(u64, u64);

/// The state to update when a message is acked or lost.
#[derive(Debug, Default)]
pub(crate) enum OnAck {
    /// Nothing waits for this message's ack.
    #[default]
    Other,
    /// With the ack, the peer knows this version of this node's subscriptions.
    Interest(u64),
    /// The published messages of a batch.
    Published(Tally),
}

impl OnAck {
    /// Whether a client, or the backlog of a slow link, waits for the ack.
    pub(crate) fn is_awaited(&self) -> bool {
        match self {
            Self::Other => false,
            Self::Interest(_) => true,
            Self::Published(tally) => {
                tally.sent_at.is_some() || tally.flights.iter().any(|it| it.is_awaited.get())
            }
        }
    }
}

/// Limits the bytes of the backlog that are on the link, by the delay of their acks.
#[derive(Debug)]
struct Window {
    limit: usize,
    unacked: usize,
    least_delay: Time,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            limit: WINDOW_BYTES.0,
            unacked: 0,
            least_delay: Time::MAX,
        }
    }
}

impl Outgoing {
    /// Queues messages. `keeps_order` says that they must not overtake those of other publishers.
    pub(crate) fn add(
        &mut self,
        addition: Addition<'_>,
        chunk: &Bytes,
        ranges: &[Range<usize>],
        keeps_order: impl FnOnce() -> bool,
    ) {
        let (header, first) = (addition.header, self.backlog.first());
        let follows = |first| {
            let last = self.publishers.get(&header.publisher);
            last.is_some_and(|last| *last >= first) || keeps_order()
        };
        if header.stream == StreamId::DIRECT
            && (addition.policy.is_some() || first.is_some_and(follows))
        {
            self.backlog.add(addition, chunk, ranges, self.main.last());
            self.publishers
                .insert(header.publisher, self.backlog.last());
        } else {
            self.main.add(addition, chunk, ranges, 0);
        }
    }

    /// Queues a page of last values.
    pub(crate) fn add_page(&mut self, page: Page) {
        self.main.add_page(page);
    }

    /// The queue in which a stream's droppable messages wait.
    pub(crate) fn queue_of(&mut self, stream: StreamId) -> &mut Batches {
        match stream {
            StreamId::DIRECT => &mut self.backlog,
            _ => &mut self.main,
        }
    }

    /// The number of queue policies under which messages wait, summed over both queues.
    pub(crate) fn quotas(&self) -> usize {
        self.main.quotas() + self.backlog.quotas()
    }

    /// Adds to the last batch of each queue the bytes of the read buffer `chunk` that it has so far
    /// only noted as a range. Call this before another buffer is processed.
    pub(crate) fn close_batch(&mut self, chunk: &Bytes) {
        self.main.close_batch(chunk);
        self.backlog.close_batch(chunk);
    }

    /// The next batch for the link, or a part of it. The two queues take turns.
    pub(crate) fn take(&mut self, now: Time) -> Option<(Message, OnAck)> {
        let Some(after) = self.backlog.after() else {
            return self.main.take();
        };
        let next = self.main.first();
        let is_due = next.is_none_or(|it| it > after && self.is_backlogs_turn);
        let may_begin = is_due && self.window.unacked < self.window.limit && !self.main.has_begun();
        let is_backlogs = may_begin || self.backlog.has_begun();
        self.is_backlogs_turn = !is_backlogs;
        if !is_backlogs {
            return self.main.take();
        }
        let mut taken = self.backlog.take();
        if let Some((_, OnAck::Published(tally))) = &mut taken {
            tally.sent_at = Some(now);
            self.window.unacked += tally.bytes;
        }
        taken
    }

    /// The peer has acked a batch. Returns whether a slow link's backlog has further batches to
    /// send.
    pub(crate) fn handle_acked(&mut self, tally: &Tally, now: Time) -> bool {
        self.recent += tally.bytes;
        let (Some(sent_at), window) = (tally.sent_at, &mut self.window) else {
            return false;
        };
        let delay = now.saturating_sub(sent_at);
        window.least_delay = window.least_delay.min(delay);
        invariant("an acked batch of the backlog was in its window", || {
            tally.bytes <= window.unacked
        });
        window.unacked -= tally.bytes;
        // Grow the window if the ack came fast, and shrink it otherwise. Over one round trip, these
        // steps double or halve the window.
        let limit = match delay <= window.least_delay + MAX_BACKLOG_DELAY {
            true => window.limit + tally.bytes,
            false => window.limit.saturating_sub(tally.bytes / 2),
        };
        window.limit = limit.clamp(WINDOW_BYTES.0, WINDOW_BYTES.1);
        self.backlog.first().is_some()
    }

    pub(crate) fn handle_tick(&mut self) {
        self.recent -= self.recent / THROUGHPUT_TICKS;
    }

    /// Drops all batches. Returns the messages for the peer's clients.
    pub(crate) fn end(&mut self) -> impl Iterator<Item = (Vec<Bytes>, Tally)> {
        let Self { main, backlog, .. } = std::mem::take(self);
        main.into_deliveries().chain(backlog.into_deliveries())
    }

    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.main.tallies().chain(self.backlog.tallies())
    }

    /// The tallies of batches for the peer's clients.
    pub(crate) fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        self.main.tallies_mut().chain(self.backlog.tallies_mut())
    }

    /// Notes the batches that must leave before the answer to a barrier. A slow link's backlog does
    /// not count: it has no last values, and can take very long.
    pub(crate) fn note_barrier(&mut self) {
        self.before_barrier = self.main.last();
    }

    pub(crate) fn may_answer_barrier(&self) -> bool {
        self.has_sent(Tail(self.before_barrier, u64::MIN))
    }

    pub(super) fn tail(&self) -> Tail {
        Tail(self.main.last(), self.backlog.last())
    }

    /// Whether the link has taken all batches up to these numbers.
    pub(super) fn has_sent(&self, Tail(main, backlog): Tail) -> bool {
        let is_past = |queue: &Batches, last| queue.first().is_none_or(|it| it > last);
        is_past(&self.main, main) && is_past(&self.backlog, backlog)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.main.first().is_none() && self.backlog.first().is_none()
    }

    /// Whether the link may have run out of messages, so that a new message must wake it.
    pub(crate) fn may_be_idle(&self) -> bool {
        self.main.first().is_none()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.main.bytes() + self.backlog.bytes()
    }

    /// Copies all batches out of their read buffers, and forgets publishers without a backlog.
    pub(crate) fn compact(&mut self) {
        self.main.compact();
        self.backlog.compact();
        match self.backlog.first() {
            Some(first) => self.publishers.retain(|_, last| *last >= first),
            None => self.publishers = HashMap::default(),
        }
        if self.window.unacked == 0 && self.backlog.first().is_none() {
            self.window = Window::default();
        }
    }

    /// The bytes that the peer has acked lately.
    pub(crate) fn recent(&self) -> usize {
        self.recent
    }
}
