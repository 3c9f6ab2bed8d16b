//! The unread messages of one link, and what a subscription tells its node.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use super::gaps::Coverage;
use super::opening::resubscribe_messages;
use super::{AFTER_GAP, READY};
use crate::link::{Batch, Loss, Outbox, Protocol, TICKS_PER_SECOND};
use crate::{Error, Frames};

/// The unread bytes at which a connection is no longer read.
const UNREAD_BYTES: usize = 128 << 10;
/// A drain ends after this many silent ticks, if no node confirms its end.
const DRAIN_TICKS: u32 = 5 * TICKS_PER_SECOND;

pub(super) enum Item {
    Batch(Batch),
    /// The connection of the earlier batches has ended.
    End,
}

/// Invariant: `bytes` is the size of `items`.
pub(super) struct Feed {
    subscribe_messages: Vec<Frames>,
    /// The messages that end the deliveries on a connection, and ask for a notice after the last
    /// delivery.
    drain_messages: Vec<Frames>,
    is_member: bool,
    /// The shared coverage and this link's index, if the subscription reports gaps.
    coverage: Option<(Arc<Coverage>, usize)>,
    is_draining: bool,
    /// Whether the link has only retired connections.
    is_moving: bool,
    /// The connections that were sent the drain messages, and those that have yet to confirm them.
    draining_connections: BTreeSet<u64>,
    unconfirmed: BTreeSet<u64>,
    /// The last connection whose node has confirmed the member.
    joined: u64,
    ticks: u32,
    /// The ticks since the subscription last read a message from any of its links.
    quiet_ticks: u32,
    drain_ticks: u32,
    /// Whether the reader waits for the next tick.
    is_timed: bool,
    pub(super) refusal: Option<Error>,
    items: VecDeque<Item>,
    bytes: usize,
    pub(super) reader: Waker,
}

impl Feed {
    /// A feed that sends `subscribe_messages` to subscribe, and belongs to no group.
    pub(super) fn for_subscriber(subscribe_messages: &[Frames]) -> Self {
        Self {
            subscribe_messages: subscribe_messages.to_vec(),
            drain_messages: Vec::new(),
            is_member: false,
            coverage: None,
            is_draining: false,
            is_moving: false,
            draining_connections: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            joined: 0,
            ticks: 0,
            quiet_ticks: 0,
            drain_ticks: DRAIN_TICKS,
            is_timed: false,
            refusal: None,
            items: VecDeque::new(),
            bytes: 0,
            reader: Waker::noop().clone(),
        }
    }

    pub(super) fn for_member(prefix: &[u8], group: &[u8]) -> Self {
        let leave = Frames::new(("$zmesh.unsubscribe", prefix, group));
        Self {
            drain_messages: vec![leave, Frames::new(("$zmesh.sync", "member"))],
            is_member: true,
            ..Self::for_subscriber(&[Frames::new(("$zmesh.subscribe", prefix, group))])
        }
    }

    pub(super) fn covering(mut self, coverage: &Arc<Coverage>, link: usize) -> Self {
        self.coverage = Some((Arc::clone(coverage), link));
        self
    }

    fn note_coverage(&self, connection: u64, works: bool) {
        if let Some((coverage, link)) = &self.coverage {
            coverage.set_working(*link, connection, works);
        }
    }

    fn awaits_confirmation(&self) -> bool {
        let coverage = self.coverage.as_ref().map(|(coverage, _)| coverage);
        let is_idle = !self.is_draining && self.items.is_empty();
        is_idle && coverage.is_some_and(|it| it.awaits_confirmation())
    }

    pub(super) fn pop(&mut self) -> Option<Item> {
        let item = self.items.pop_front()?;
        if let Item::Batch(batch) = &item {
            self.bytes -= batch.bytes();
        }
        Some(item)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the tick count, which advances only while the link is read. Also arranges to wake
    /// the reader at the next tick.
    pub(super) fn await_tick(&mut self) -> u32 {
        self.is_timed = true;
        self.ticks
    }

    pub(super) fn note_read(&mut self) {
        self.quiet_ticks = 0;
    }

    pub(super) fn note_joined(&mut self, connection: u64) {
        self.joined = connection.max(self.joined);
    }

    /// Records that the last message of a connection was read. `None` stands for all connections.
    pub(super) fn note_confirmed(&mut self, connection: Option<u64>) {
        match connection {
            Some(connection) => {
                self.unconfirmed.remove(&connection);
            }
            None => self.unconfirmed.clear(),
        }
    }

    /// Begins a drain. A member has drain messages of its own.
    pub(super) fn drain<'a>(
        &mut self,
        drain_messages: &[Frames],
        outboxes: impl Iterator<Item = &'a mut Outbox>,
    ) {
        self.drain_messages.extend_from_slice(drain_messages);
        self.is_draining = true;
        self.quiet_ticks = 0;
        self.subscribe_messages.clear();
        for outbox in outboxes {
            self.drain_connection(outbox);
        }
    }

    /// Whether a drain expects nothing more from this link.
    pub(super) fn is_drained(&self) -> bool {
        let is_over = self.unconfirmed.is_empty() || self.quiet_ticks >= self.drain_ticks;
        self.is_draining && is_over && self.is_empty()
    }

    fn drain_connection(&mut self, outbox: &mut Outbox) {
        if self.draining_connections.insert(outbox.number()) {
            self.unconfirmed.insert(outbox.number());
            if self.is_member && !outbox.has_notices() {
                // A node of 0.2.0 cannot confirm the end, but sends its last messages at once.
                self.drain_ticks = TICKS_PER_SECOND;
            }
            // If these messages exceed the node's limits, so did those that subscribed.
            let _ = self
                .drain_messages
                .iter()
                .try_for_each(|it| outbox.send(it));
        }
    }

    fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        if std::mem::take(&mut self.is_timed) || self.is_draining {
            self.reader.wake_by_ref();
        }
    }
}

impl Protocol for Feed {
    fn handle_connect(&mut self, outbox: &mut Outbox) {
        self.is_moving = false;
        self.note_coverage(outbox.number(), !outbox.is_silent());
        self.refusal = self
            .subscribe_messages
            .iter()
            .find_map(|it| outbox.send(it).err());
        self.reader.wake_by_ref();
    }

    fn handle_batch(&mut self, batch: Batch) {
        self.bytes += batch.bytes();
        self.items.push_back(Item::Batch(batch));
        self.reader.wake_by_ref();
    }

    fn handle_tick(&mut self, outbox: &mut Outbox) {
        self.tick();
        self.note_coverage(outbox.number(), !outbox.is_silent());
        if !self.ticks.is_multiple_of(TICKS_PER_SECOND) || !outbox.has_room() {
            return;
        }

        if self.is_member {
            // Join again, because the node may have been too busy to accept the member.
            self.handle_connect(outbox);
            // A node confirms a member only once, so a gap on the same connection needs a sync to
            // end it.
            if self.joined == outbox.number() && outbox.has_notices() && self.awaits_confirmation()
            {
                let _ = outbox.send(&("$zmesh.sync", AFTER_GAP));
            }
        } else if self.quiet_ticks >= TICKS_PER_SECOND
            && self.unconfirmed.contains(&outbox.number())
        {
            // Repeat the drain messages, because a full queue at the node can drop the answer.
            self.draining_connections.remove(&outbox.number());
            self.drain_connection(outbox);
        } else if self.awaits_confirmation() {
            // Ask for `$zmesh.ready` again. A full queue can drop it too, and a node that was only
            // silent does not resend it.
            let request = resubscribe_messages(READY);
            let _ = request.iter().try_for_each(|it| outbox.send(it));
        }
    }

    fn handle_retire(&mut self, _: &mut Outbox) {
        self.is_moving = true;
    }

    /// A member leaves its old node only when all nodes know its new connection, so that its group
    /// survives.
    fn tick_retired(&mut self, outbox: &mut Outbox) -> bool {
        if self.is_moving {
            self.tick();
        }
        if self.is_member && self.joined > outbox.number() {
            self.drain_connection(outbox);
        }
        let has_left = !self.is_member || self.draining_connections.contains(&outbox.number());
        has_left && !self.unconfirmed.contains(&outbox.number())
    }

    fn handle_loss(&mut self, loss: &Loss) {
        self.note_coverage(loss.connection, false);
        self.draining_connections.remove(&loss.connection);
        self.unconfirmed.remove(&loss.connection);
        if !matches!(self.items.back(), Some(Item::End)) {
            self.items.push_back(Item::End);
        }
        self.reader.wake_by_ref();
    }

    fn handle_failure(&mut self, _: &Error) {
        self.reader.wake_by_ref();
    }

    fn has_room(&self) -> bool {
        self.bytes < UNREAD_BYTES
    }
}
