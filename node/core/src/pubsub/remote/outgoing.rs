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

/// The smallest size of the send window for a slow link's backlog. The window limits the bytes that
/// are sent but not yet acked.
const MIN_WINDOW_BYTES: usize = 256 << 10;
const MAX_WINDOW_BYTES: usize = 64 << 20;

/// The published messages that wait for the link to one peer, in two queues: the main one, and a
/// backlog that is used when the link is slow.
///
/// Invariant: the messages of one publisher in one stream leave in the order in which they came.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    main: Batches,
    /// The backlog of a slow link, for topics without one order. Its batches never overtake earlier
    /// batches in `main`.
    backlog: Batches,
    /// For each publisher: the number of its last batch in `backlog`. Until that batch is sent, the
    /// publisher's further messages on topics without one order must queue behind it.
    publishers: HashMap<u32, u64, FixedState>,
    window: Window,
    is_backlogs_turn: bool,
    recent: usize,
    /// The number of the last batch in `main` that must be sent before this node answers the peer's
    /// barrier.
    before_barrier: u64,
}

/// The numbers of the newest batches in a link's main queue and in its backlog, at some moment.
/// They tell later whether all that was queued by then has been sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail {
    main: u64,
    backlog: u64,
}

/// What this node must update when a peer acks a message, or when the message is lost with its
/// session.
#[derive(Debug, Default)]
pub(crate) enum OnAck {
    /// Nothing waits for this message's ack.
    #[default]
    Other,
    /// With the ack, the peer knows this version of this node's subscriptions.
    Interest(u64),
    /// The message is a batch of published messages, whose budgets and acks to publishers depend on
    /// the peer's ack.
    Published(Tally),
}

impl OnAck {
    /// Whether the peer's ack is urgent: a client waits for it, or a slow link needs it to send
    /// more of its backlog.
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

/// The send window for a slow link's backlog, which limits the bytes that are sent but unacked. It
/// grows while acks come fast, and shrinks when they are delayed.
#[derive(Debug)]
struct Window {
    limit: usize,
    unacked: usize,
    min_delay: Time,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            limit: MIN_WINDOW_BYTES,
            unacked: 0,
            min_delay: Time::MAX,
        }
    }
}

impl Outgoing {
    /// Queues the messages at `ranges` of `chunk` for the peer. `keeps_order` tells whether they
    /// must also stay behind other publishers' messages in a slow link's backlog.
    pub(crate) fn add(
        &mut self,
        addition: Addition<'_>,
        chunk: &Bytes,
        ranges: &[Range<usize>],
        keeps_order: impl FnOnce() -> bool,
    ) {
        let header = addition.header;
        let first = self.backlog.first();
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

    /// The queue for those messages of `stream` that a slow link may drop: the backlog for topics
    /// without one order, and the main queue for all others.
    pub(crate) fn queue_of(&mut self, stream: StreamId) -> &mut Batches {
        match stream {
            StreamId::DIRECT => &mut self.backlog,
            _ => &mut self.main,
        }
    }

    /// How many of the peer's policies for subscriber queues have messages waiting for this link. A
    /// policy counts twice if it has some in both the main queue and the backlog.
    pub(crate) fn quotas(&self) -> usize {
        self.main.quotas() + self.backlog.quotas()
    }

    /// Completes the newest batches: they get slices of the read buffer `chunk` for the messages of
    /// which they have only noted the offsets. Call this before another buffer is processed.
    pub(crate) fn close_batch(&mut self, chunk: &Bytes) {
        self.main.close_batch(chunk);
        self.backlog.close_batch(chunk);
    }

    /// Takes the next batch to send, or the next part of a large one. The main queue and a slow
    /// link's backlog take turns.
    pub(crate) fn take(&mut self, now: Time) -> Option<(Message, OnAck)> {
        let Some(after) = self.backlog.after() else {
            return self.main.take();
        };

        let is_due = match self.main.first() {
            Some(next) => next > after && self.is_backlogs_turn,
            None => true,
        };
        let may_begin = is_due && self.window.unacked < self.window.limit && !self.main.has_begun();
        let takes_backlog = may_begin || self.backlog.has_begun();
        self.is_backlogs_turn = !takes_backlog;
        if !takes_backlog {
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
        let Some(sent_at) = tally.sent_at else {
            return false;
        };

        let window = &mut self.window;
        let delay = now.saturating_sub(sent_at);
        window.min_delay = window.min_delay.min(delay);
        invariant("an acked batch of the backlog was in its window", || {
            tally.bytes <= window.unacked
        });
        window.unacked -= tally.bytes;

        // Grow the backlog's send window if the ack came fast, and shrink it if not, so that the
        // backlog uses the link without delaying other messages for long. Over one round trip,
        // these steps double or halve the window.
        let limit = if delay <= window.min_delay + MAX_BACKLOG_DELAY {
            window.limit + tally.bytes
        } else {
            window.limit.saturating_sub(tally.bytes / 2)
        };
        window.limit = limit.clamp(MIN_WINDOW_BYTES, MAX_WINDOW_BYTES);
        self.backlog.first().is_some()
    }

    pub(crate) fn handle_tick(&mut self) {
        self.recent -= self.recent / THROUGHPUT_TICKS;
    }

    /// Empties the link's queues when the session ends. Returns the batches that were meant for the
    /// peer's subscribers, so that they can be counted as lost.
    pub(crate) fn end(&mut self) -> impl Iterator<Item = (Vec<Bytes>, Tally)> {
        let Self { main, backlog, .. } = std::mem::take(self);
        main.into_deliveries().chain(backlog.into_deliveries())
    }

    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.main.tallies().chain(self.backlog.tallies())
    }

    /// The bookkeeping of each unsent batch of published messages for the peer's subscribers.
    pub(crate) fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        self.main.tallies_mut().chain(self.backlog.tallies_mut())
    }

    /// Notes that the batches queued so far must be sent before this node answers the peer's
    /// barrier. The answer does not wait for a slow link's backlog, which has no last values and
    /// can take very long to send.
    pub(crate) fn note_barrier(&mut self) {
        self.before_barrier = self.main.last();
    }

    pub(crate) fn may_answer_barrier(&self) -> bool {
        self.has_sent(Tail {
            main: self.before_barrier,
            backlog: u64::MIN,
        })
    }

    pub(super) fn tail(&self) -> Tail {
        Tail {
            main: self.main.last(),
            backlog: self.backlog.last(),
        }
    }

    /// Whether all batches up to `tail` have left the main queue and the slow link's backlog.
    pub(super) fn has_sent(&self, tail: Tail) -> bool {
        let is_past = |queue: &Batches, last| queue.first().is_none_or(|first| first > last);
        is_past(&self.main, tail.main) && is_past(&self.backlog, tail.backlog)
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

    /// Copies the waiting batches out of their read buffers, so that those large buffers can be
    /// freed. Also stops tracking the publishers that have no batch left in the slow link's
    /// backlog.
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

    /// The bytes of published messages that the peer has acked in about the last 10 s.
    pub(crate) fn recent(&self) -> usize {
        self.recent
    }
}
