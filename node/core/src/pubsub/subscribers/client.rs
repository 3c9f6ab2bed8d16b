//! One client of this node: its queue, its subscriptions and its counters.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;

use super::held::Held;
use super::queue::Queue;
use super::slow::Episode;
use crate::mesh::Time;
use crate::names;
use crate::pubsub::last_values::missed::Count;
use crate::pubsub::named::progress::Progress;
use crate::pubsub::system::{DROPPED_TOPIC, EVENT_TOPIC, READY_TOPIC};
use crate::pubsub::{DropReason, Stats};

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) queue: Queue,
    /// Its prefixes. As in libzmq this is a set: a SUB socket that subscribes to one prefix several
    /// times cancels it with one message.
    pub(crate) subscriptions: HashSet<Vec<u8>>,
    pub(crate) prefix_bytes: usize,
    /// Number of subscriptions that match [`READY_TOPIC`].
    ready_prefixes: u32,
    /// Number of subscriptions that match [`DROPPED_TOPIC`].
    dropped_prefixes: u32,
    /// Subscriptions that match topics of events.
    pub(crate) event_prefixes: BTreeSet<Vec<u8>>,
    /// Set while it does not keep up.
    pub(crate) slow: Option<Episode>,
    /// Set if it is connected to several nodes.
    pub(crate) progress: Option<Box<Progress>>,
    /// When it last read from its queue, or when the queue was last empty.
    pub(crate) read_at: Time,
    /// The large message that it has last taken, until it asks for the next one.
    pub(crate) writing: Option<Bytes>,
    /// Number of dropped messages that `$zmesh.dropped` has reported or need not report, because
    /// they were dropped before the client subscribed to it.
    pub(crate) reported: u64,
    /// Bytes of its published messages that are in flight.
    pub(crate) undone: usize,
    /// It is not read until it is within its budget again.
    pub(crate) paused: bool,
    pub(crate) closing: bool,
    pub(crate) taken: u64,
    pub(crate) delivered: u64,
    /// Segments taken out of its queue.
    pub(crate) segments: u64,
    /// Its acks come too late to limit what is written to it.
    pub(crate) acks_late: bool,
    /// Its name, if a rule restricts it. All its connections have one share of common limits.
    pub(crate) share: Option<Box<str>>,
}

impl Client {
    pub(crate) fn new(queue: Queue) -> Self {
        Self {
            queue,
            subscriptions: HashSet::new(),
            prefix_bytes: 0,
            ready_prefixes: 0,
            dropped_prefixes: 0,
            event_prefixes: BTreeSet::new(),
            slow: None,
            progress: None,
            read_at: Time::ZERO,
            writing: None,
            reported: 0,
            undone: 0,
            paused: false,
            closing: false,
            taken: 0,
            delivered: 0,
            segments: 0,
            acks_late: false,
            share: None,
        }
    }

    /// Queues a value that it has missed. Returns whether its connection must be woken.
    pub(crate) fn refill(&mut self, held: &Held, stats: &mut Stats, now: Time) -> bool {
        if self.closing {
            return false;
        }
        let (messages, bytes) = held.size();
        stats.matched_messages += messages;
        stats.matched_bytes += bytes as u64;
        let was_empty = self.queue.is_empty();
        if was_empty && self.writing.is_none() {
            self.read_at = now;
        }
        self.queue.refill(held, now);
        was_empty
    }

    /// Lets the other nodes of a named client know whether it lacks values that this node has
    /// dropped. If another node has left it behind, it may lack any value.
    pub(crate) fn report_missed(&mut self) {
        let Some(progress) = self.progress.as_mut().filter(|it| it.is_active) else {
            return;
        };
        let queue = &mut self.queue;
        if progress.take_over_missed() {
            queue.missed.add_all();
        }
        let is_sending = queue.refill_bytes() > 0 || !progress.has_acked(queue.refilled_until());
        progress.set_behind(!queue.missed.is_empty() || is_sending);
    }

    /// Drops the queue of a client that has gone or must be disconnected.
    pub(crate) fn give_up(&mut self, stats: &mut Stats) {
        self.closing = true;
        let config = self.queue.lanes()[0].config();
        let empty = Queue::new(config, &Count::default());
        let queue = std::mem::replace(&mut self.queue, empty);
        let (messages, bytes) = (queue.messages(), queue.payload_bytes());
        stats.drop(DropReason::SubscriberGone, messages, bytes);
    }

    /// Whether the client subscribes to `$zmesh.ready`.
    pub(crate) fn wants_ready(&self) -> bool {
        self.ready_prefixes > 0
    }

    /// Whether the client subscribes to `$zmesh.dropped`.
    pub(crate) fn wants_dropped(&self) -> bool {
        self.dropped_prefixes > 0
    }

    /// Adds a subscription. Returns `false` if the client had it already.
    pub(crate) fn subscribe(&mut self, prefix: &[u8]) -> bool {
        if !self.subscriptions.insert(prefix.to_vec()) {
            return false;
        }
        self.prefix_bytes += prefix.len();
        if names::asks_for(EVENT_TOPIC, prefix) || prefix.starts_with(EVENT_TOPIC) {
            self.event_prefixes.insert(prefix.to_vec());
        }
        self.ready_prefixes += u32::from(names::asks_for(READY_TOPIC, prefix));
        if names::asks_for(DROPPED_TOPIC, prefix) {
            self.dropped_prefixes += 1;
            // Messages dropped before this subscription appear only in the total.
            self.reported = self.queue.dropped() - self.queue.unreported();
        }
        true
    }

    /// Removes a subscription. Returns `false` if the client did not have it.
    pub(crate) fn unsubscribe(&mut self, prefix: &[u8]) -> bool {
        if !self.subscriptions.remove(prefix) {
            return false;
        }
        self.prefix_bytes -= prefix.len();
        self.event_prefixes.remove(prefix);
        self.ready_prefixes -= u32::from(names::asks_for(READY_TOPIC, prefix));
        self.dropped_prefixes -= u32::from(names::asks_for(DROPPED_TOPIC, prefix));
        true
    }
}
