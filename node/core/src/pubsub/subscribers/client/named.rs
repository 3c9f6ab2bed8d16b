//! The queue of a named client, which is connected to several nodes.

use super::{Client, Taken};
use crate::mesh::Time;
use crate::pubsub::subscribers::lane::{Lane, LaneId};
use crate::pubsub::subscribers::queue::Popped;
use crate::pubsub::{Stats, system};

impl Client {
    /// Takes the pending `$zmesh.term` message, which tells a named client that this node begins or
    /// stops delivering to it. Returns `None` if none is due, or if the client does not subscribe
    /// to that topic. The message bypasses the client's queue, where it could be dropped.
    pub(super) fn take_mark(&mut self, stats: &mut Stats) -> Option<Taken> {
        if !self.subscribed.wants_terms() {
            return None;
        }
        let progress = self.progress.as_mut()?;
        let segment = system::term(progress.take_term(self.queue.first())?);
        stats.matched_messages += 1;
        self.count_taken(&segment, stats);
        Some(Taken {
            segment,
            freed: None,
            lacks_values: false,
        })
    }

    /// Whether, since the last call, a last value was not queued for this named client because
    /// another of its nodes had already delivered that value.
    pub(crate) fn take_skipped_value(&mut self) -> bool {
        std::mem::take(&mut self.has_skipped_value)
    }

    /// Handles a named client's new connection to another node. That node lacks the messages that
    /// are queued here now, so this node notes that it must deliver them itself, even after a
    /// takeover.
    pub(crate) fn handle_other_node(&mut self) {
        if let Some(progress) = &mut self.progress
            && progress.is_active()
            && !self.queue.is_empty()
        {
            progress.set_alone_until(self.queue.last() + 1);
        }
    }

    /// Whether this node must deliver the next queued messages of a named client itself, because
    /// they arrived before the client connected to its other nodes.
    pub(crate) fn is_only_here(&self) -> bool {
        let progress = self.progress();
        progress.is_some_and(|it| it.is_only_here(self.queue.first()))
    }

    /// Returns `Some` if a named client's queue is empty, and its host has acked all written bytes
    /// by TCP. The number is the version of this node's list of what the client has received. With
    /// it, the caller can check whether the client's other nodes are up to date.
    pub(crate) fn has_delivered_all(&self) -> Option<u64> {
        let progress = self.progress().filter(|it| it.has_acked_all())?;
        self.queue.is_empty().then(|| progress.received.version())
    }

    /// Notes that a named client's host has acked, by TCP, the first `number` segments written to
    /// it. Returns whether this changes what the client is known to have received, which its other
    /// nodes must then be told.
    pub(crate) fn handle_acked(&mut self, number: u64, now: Time) -> bool {
        let before = self.progress().map(|it| it.received.version());
        // First note for the client's other nodes whether this node has dropped last values. The
        // ack may advance the client's received sequence numbers past those values, and the other
        // nodes would then believe that the client has them.
        self.report_missed();
        let Some(progress) = &mut self.progress else {
            return false;
        };

        let late = progress.handle_acked(number, now);
        if !progress.is_active() {
            // Schedule the partitions in `late` to be sent to the client again. Their values
            // reached it so late that they may have overwritten newer ones from another node. That
            // node may not have repaired this by the time this node delivers again.
            self.queue.missed.add_whole(late);
        }
        progress.confirm_read(self.queue.first());
        Some(progress.received.version()) != before
    }

    /// At the node that delivers to a named client: updates the flag that tells the client's other
    /// nodes whether it lacks last values that were dropped from its queue.
    ///
    /// If the previously delivering node has set that flag, this node cannot know which values are
    /// missing, and counts all as missed.
    pub(crate) fn report_missed(&mut self) {
        let Some(progress) = self.progress.as_mut().filter(|it| it.is_active()) else {
            return;
        };
        let queue = &mut self.queue;
        if progress.take_over_missed() && !self.subscribed.wants_snapshots() {
            queue.missed.add_all();
        }
        let is_sending = queue.refill_bytes() > 0 || !progress.has_acked(queue.refilled_until());
        progress.set_behind(!queue.missed.is_empty() || is_sending);
    }

    /// Notes that the initial last values of a named client's subscription to `prefix` are all
    /// queued. Once the client has received them, its other nodes need not send them.
    pub(crate) fn note_read(&mut self, prefix: &[u8]) {
        if let Some(progress) = &mut self.progress {
            progress.note_read(prefix, self.queue.end());
            progress.confirm_read(self.queue.first());
        }
    }

    /// Returns the prefixes whose initial last values a named client has received only over another
    /// connection. Forgets that they were received, because the caller will send them again.
    pub(crate) fn take_read_elsewhere(&mut self) -> Vec<Vec<u8>> {
        let mut unread = Vec::new();
        let Some(progress) = &mut self.progress else {
            return unread;
        };

        for prefix in self.subscribed.prefixes() {
            if progress.has_read(prefix) && !progress.has_read_here(prefix) {
                progress.forget_read(prefix);
                // Take over any report of another node that the client has missed last values, but
                // schedule no resend for it. The caller sends all values of the prefix again
                // anyway, including the missed ones.
                progress.take_over_missed();
                self.queue.missed.record_written();
                unread.push(prefix.clone());
            }
        }

        unread
    }

    /// Removes from a named client's queue the messages that another of its nodes has delivered.
    /// Returns the lanes that now have enough room to resume the publishers that were paused for
    /// them.
    pub(crate) fn release(&mut self, stats: &mut Stats, now: Time) -> Vec<LaneId> {
        let mut freed = Vec::new();
        let Some(progress) = &mut self.progress else {
            return freed;
        };

        // Remove nothing from the queue of a client that watches last values, while this node
        // checks whether it still has the tenure. The queue may contain parts of a snapshot of
        // these values, which would wrongly count as delivered by another node.
        if progress.has_tenure() && !progress.is_active() && self.subscribed.wants_snapshots() {
            return freed;
        }

        let mut note_delivered = |popped: Popped| {
            self.read_at = now;
            let (messages, bytes) = popped.content.size();
            stats.deliver_elsewhere(messages, bytes);
            if popped.freed {
                freed.push(popped.lane);
            }
        };
        while let Some(first) = self.queue.first()
            && (progress.is_over() || progress.is_received(first))
            && !progress.is_only_here(Some(first))
            && let Some(popped) = self.queue.pop()
        {
            note_delivered(popped);
        }

        if self.queue.lanes().iter().any(Lane::is_blocking) {
            let overtaking = progress.take_overtaking(now);
            let popped = self.queue.extract(&overtaking);
            popped.into_iter().for_each(note_delivered);
        }
        freed
    }
}
