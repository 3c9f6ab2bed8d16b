//! The queue of a named client, which is connected to several nodes.

use super::{Client, Taken};
use crate::mesh::Time;
use crate::pubsub::subscribers::lane::LaneId;
use crate::pubsub::{Stats, system};

impl Client {
    /// The `$zmesh.term` message that says that this node now begins or stops delivering, if the
    /// client subscribes to it. The message bypasses the queue, which could drop it.
    pub(super) fn take_mark(&mut self, stats: &mut Stats) -> Option<Taken> {
        let progress = self.progress.as_mut();
        let progress = progress.filter(|_| self.subscribed.wants_terms())?;
        let segment = system::term(progress.take_term(self.queue.first())?);
        stats.matched_messages += 1;
        self.count_taken(&segment, stats);
        Some(Taken {
            segment,
            freed: None,
            lacks_values: false,
        })
    }

    /// Whether a value was left out since the last call, because another node had delivered it.
    pub(crate) fn take_skipped_value(&mut self) -> bool {
        std::mem::take(&mut self.has_skipped_value)
    }

    /// The client has connected to another node, which does not have the messages that wait here.
    pub(crate) fn handle_other_node(&mut self) {
        if let Some(progress) = &mut self.progress
            && progress.is_active()
            && !self.queue.is_empty()
        {
            progress.set_alone_until(self.queue.last() + 1);
        }
    }

    /// Whether this node must deliver the client's next messages, because no other node has them.
    pub(crate) fn is_only_here(&self) -> bool {
        let progress = self.progress();
        progress.is_some_and(|it| it.is_only_here(self.queue.first()))
    }

    /// Returns `Some` if the client's queue is empty and its host has acked everything. The number
    /// is the version of the client's progress, to compare with what its other nodes were told.
    pub(crate) fn has_delivered_all(&self) -> Option<u64> {
        let progress = self.progress().filter(|it| it.has_acked_all())?;
        self.queue.is_empty().then(|| progress.received.version())
    }

    /// The client's host has acked all segments up to `number`. Returns whether there is progress
    /// to report to its other nodes.
    pub(crate) fn handle_acked(&mut self, number: u64, now: Time) -> bool {
        let before = self.progress().map(|it| it.received.version());
        // Report dropped values first, or the new positions would make other nodes believe that the
        // client has them.
        self.report_missed();
        let Some(progress) = &mut self.progress else {
            return false;
        };
        let late = progress.handle_acked(number, now);
        if !progress.is_active() {
            // Note the partitions as missed whose values reached the client late, and may have
            // overwritten newer ones. This node may deliver again before another has repaired that.
            self.queue.missed.add_whole(late);
        }
        progress.confirm_read(self.queue.first());
        Some(progress.received.version()) != before
    }

    /// Lets the other nodes of a named client know whether it lacks values that this node has
    /// dropped. If the previous delivering node has reported such drops, the client may lack any
    /// value.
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

    /// All last values of a subscription are in the client's queue.
    pub(crate) fn note_read(&mut self, prefix: &[u8]) {
        if let Some(progress) = &mut self.progress {
            progress.note_read(prefix, self.queue.end());
            progress.confirm_read(self.queue.first());
        }
    }

    /// The subscriptions whose last values only another connection has received. They now count as
    /// unread.
    pub(crate) fn take_read_elsewhere(&mut self) -> Vec<Vec<u8>> {
        let mut unread = Vec::new();
        let Some(progress) = &mut self.progress else {
            return unread;
        };
        for prefix in self.subscribed.prefixes() {
            if progress.has_read(prefix) && !progress.has_read_here(prefix) {
                progress.forget_read(prefix);
                // Accept another node's report that the client has missed values without resending
                // them, because reading the prefix again includes them.
                progress.take_over_missed();
                self.queue.missed.record_written();
                unread.push(prefix.clone());
            }
        }
        unread
    }

    /// Removes the messages from the beginning of the client's queue that another node has
    /// delivered. Returns the lanes for which publishers no longer need to wait.
    pub(crate) fn release(&mut self, stats: &mut Stats, now: Time) -> Vec<LaneId> {
        let mut freed = Vec::new();
        let Some(progress) = &mut self.progress else {
            return freed;
        };
        // Remove nothing from a watcher's queue while this node checks that it still delivers.
        // Queued parts of a snapshot would wrongly count as delivered by another node.
        if progress.has_tenure() && !progress.is_active() && self.subscribed.wants_snapshots() {
            return freed;
        }
        while let Some(first) = self.queue.first()
            && (progress.is_over() || progress.is_received(first))
            && !progress.is_only_here(Some(first))
            && let Some(popped) = self.queue.pop()
        {
            self.read_at = now;
            let (messages, bytes) = popped.what.size();
            stats.deliver_elsewhere(messages, bytes);
            freed.extend(popped.freed.then_some(popped.lane));
        }
        freed
    }
}
