//! The owner's copy of a queue, whose changes also go to the replica and the disk.

use bytes::Bytes;

use super::feed::Feeds;
use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::queues::copy::{Ids, QueueCopy, Store};
use crate::queues::owner::releases::Releases;
use crate::wire::queues::{BATCH_IDS, Change, Note, Piece, TaskId};

/// The owner's copy of a queue.
///
/// **Invariant:** only [`ReplicatedCopy::change`] adds or removes a task. So the replica and the
/// journal get the same changes in the same order.
#[derive(Debug)]
pub(super) struct ReplicatedCopy {
    name: Bytes,
    copy: QueueCopy,
    feeds: Feeds,
    merges: u64,
}

impl ReplicatedCopy {
    pub(super) fn new(name: Bytes) -> Self {
        Self {
            name,
            copy: QueueCopy::default(),
            feeds: Feeds::default(),
            merges: 0,
        }
    }

    pub(super) fn name(&self) -> &Bytes {
        &self.name
    }

    pub(super) fn content(&self) -> &QueueCopy {
        &self.copy
    }

    pub(super) fn store(&self) -> &Store {
        &self.copy.store
    }

    /// The tasks, to change their states. Who has a task is not replicated.
    pub(super) fn states(&mut self) -> &mut Store {
        &mut self.copy.store
    }

    /// The ids, to forget old ones. Each node does that by itself, so it is not replicated.
    pub(super) fn ids(&mut self) -> Ids<'_> {
        self.copy.ids()
    }

    pub(super) fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// How many pieces were merged into it. While this stays the same, it has not grown.
    pub(super) fn merges(&self) -> u64 {
        self.merges
    }

    /// Applies a change, and sends it to the replica.
    pub(super) fn change(&mut self, context: &mut Context, change: Change) {
        context.note_change(context.me, &self.name, &change, &self.copy);
        self.copy.apply(&change, context.now);
        if matches!(change, Change::Merge(_)) {
            self.merges += 1;
        }
        self.feeds.send(context, &self.name, change);
    }

    pub(super) fn note(&mut self, context: &mut Context, id: TaskId, note: Note) {
        self.change(context, Change::Merge(Piece::of_notes(vec![(id, note)])));
    }

    /// Notes the mark with which a task's worker reports progress, if it does.
    pub(super) fn note_progress(&mut self, context: &mut Context, id: TaskId, mark: Option<u8>) {
        if self.copy.store.notes().of(id).progress != mark {
            self.note(context, id, Note::Progress(mark));
        }
    }

    /// Sets how long a task is held back when it next becomes ready.
    pub(super) fn note_delay(&mut self, context: &mut Context, id: TaskId, delay: Option<Time>) {
        if delay.is_some() && self.copy.store.notes().of(id).free_mark == 0 {
            // A failure may be uncounted. Then only this tells its delay from that of a pusher.
            self.note(context, id, Note::FreeMark(1));
        }
        if delay.is_some() || self.copy.store.notes().of(id).due_at.is_some() {
            let millis = delay.unwrap_or_default().as_millis() as u64;
            self.note(context, id, Note::Delay(millis));
        }
    }

    /// These tasks are done, and so are the others with their message ids.
    pub(super) fn finish(&mut self, context: &mut Context, mut tasks: Vec<TaskId>) {
        let ids = &self.copy.deduplication;
        if !ids.is_empty() {
            let keys = self.copy.keys_of(tasks.iter().copied());
            let same: Vec<TaskId> = keys.flat_map(|key| ids.tasks(key)).copied().collect();
            tasks.extend(same);
            tasks.sort_unstable();
            tasks.dedup();
        }
        for tasks in tasks.chunks(BATCH_IDS) {
            self.change(context, Change::Done(tasks.to_vec()));
        }
    }

    /// Removes tasks from this copy. They are not finished: another copy may still have them.
    pub(super) fn forget(&mut self, context: &mut Context, tasks: &[TaskId]) {
        for tasks in tasks.chunks(BATCH_IDS) {
            self.change(context, Change::Gone(tasks.to_vec()));
        }
    }

    /// Sends the whole queue to the node where its replica belongs. Returns the change that
    /// completes the replica. Former replicas stay until then.
    pub(super) fn begin_replica(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
    ) -> Option<u64> {
        self.feeds.end();
        let Some(to) = context.replica_of(&self.name) else {
            self.release_former(context, releases);
            return None;
        };
        let (name, copy, feeds) = (&self.name, &self.copy, &mut self.feeds);
        releases.cancel(to, name);
        feeds.begin(context, to);
        feeds.send(context, name, Change::Reset);
        if !copy.is_empty() {
            for piece in copy.pieces(context.now) {
                feeds.send(context, name, Change::Merge(piece));
            }
        }
        // This comes last, because it marks the replica as complete and the link may end before.
        feeds.send(context, name, Change::Seen(Vec::new()));
        feeds.set_begun();
        Some(feeds.last_change())
    }

    /// The replica is only complete with all changes so far.
    pub(super) fn extend_replica(&mut self) {
        self.feeds.set_begun();
    }

    /// Notes whether a complete replica is missing now.
    pub(super) fn observe(&mut self, context: &Context) {
        self.feeds.observe(context);
    }

    /// A replica includes all changes up to this one. Returns whether it is the current replica.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        from: Instance,
        seq: u64,
    ) -> bool {
        let is_current = self.feeds.handle_ack(from, seq);
        if is_current && self.feeds.is_complete() {
            self.release_former(context, releases);
        }
        is_current
    }

    /// Removes all replicas. Their nodes would continue with them when this one stops.
    pub(super) fn release_all(mut self, context: &mut Context, releases: &mut Releases) {
        self.feeds.end();
        self.release_former(context, releases);
    }

    fn release_former(&mut self, context: &mut Context, releases: &mut Releases) {
        for node in self.feeds.take_former() {
            releases.release(context, node, &self.name);
        }
    }
}
