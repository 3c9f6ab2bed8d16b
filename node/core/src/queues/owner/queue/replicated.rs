//! The owner's copy of a queue, whose changes also go to the replica and the disk.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::feed::Feeds;
use crate::copies::Amount;
use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::queues::copy::{Held, Ids, QueueCopy, Reader, Store};
use crate::queues::owner::releases::Releases;
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{
    BATCH_IDS, Change, FailureKind, FinishedIds, Note, Piece, TaskId, batches,
};

/// The owner's copy of a queue.
///
/// **Invariant:** only [`Self::change`] and [`Self::merge`] add or remove a task. So each such
/// change is noted for the disk, and reaches the replica at once or with the backfill.
#[derive(Debug)]
pub(super) struct ReplicatedCopy {
    name: Bytes,
    copy: QueueCopy,
    feeds: Feeds,
    merges: u64,
    /// The last change with which a command has removed tasks, or paused or resumed the queue.
    last_command: ChangeSeq,
}

/// Where a piece that the owner merges into its queue comes from. This decides when the piece is
/// replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queues::owner) enum Source {
    /// The piece comes from a hand-off, or from another queue of the same group. Such pieces arrive
    /// at a limited rate, so each is passed to the replica at once.
    Paced,
    /// The piece comes from a replica at this node, or from this node's disk. Such pieces could
    /// flood the link, so the queue's new replica gets their tasks later, in the flow-controlled
    /// backfill.
    Own,
}

impl ReplicatedCopy {
    pub(super) fn new(name: Bytes) -> Self {
        Self {
            name,
            copy: QueueCopy::default(),
            feeds: Feeds::default(),
            merges: 0,
            last_command: ChangeSeq::ZERO,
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

    /// The store, for changes of state that are not replicated, such as which worker has a task.
    pub(super) fn states(&mut self) -> &mut Store {
        &mut self.copy.store
    }

    /// The finished task ids and idempotency keys, so that the caller can expire old ones. Each
    /// node expires them by itself, so that is not replicated.
    pub(super) fn ids(&mut self) -> Ids<'_> {
        self.copy.ids()
    }

    pub(super) fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// How many pieces have been merged into this copy. If the count rises during a hand-off, the
    /// copy may have gained finished ids or idempotency keys that the next owner lacks.
    pub(super) fn merges(&self) -> u64 {
        self.merges
    }

    /// Applies a change, and sends it to the replica.
    pub(super) fn change(&mut self, context: &mut Context, change: Change) {
        match &change {
            Change::Merge(piece)
                if !piece.finished.is_empty() || piece.message_ids.len() > piece.tasks.len() =>
            {
                self.merges += 1;
            }
            Change::Done(tasks) if self.feeds.is_filling() => self.send_ranges(context, tasks),
            _ => {}
        }
        self.apply(context, &change);
        self.feeds.send(context, &self.name, change);
    }

    fn apply(&mut self, context: &mut Context, change: &Change) {
        context.note_change(context.me, &self.name, change, &self.copy);
        self.copy.apply(change, context.now);
    }

    /// Sends the replica the ranges of ids that become finished with these tasks. A task's range
    /// includes the unused numbers since its origin's previous task in this queue. A replica
    /// normally derives the range from the task, but during a backfill it may not have the task
    /// yet.
    fn send_ranges(&mut self, context: &mut Context, tasks: &[TaskId]) {
        let ids: Vec<_> = tasks
            .iter()
            .filter_map(|id| Some((self.store().get(*id)?.first(), *id)))
            .filter(|(first, id)| *first < id.number)
            .map(|(first, id)| FinishedIds::of_task(first, id))
            .collect();
        if !ids.is_empty() {
            self.feeds
                .send(context, &self.name, Change::Merge(Piece::of_finished(ids)));
        }
    }

    /// Merges a piece from another copy, and has it replicated. The caller has removed from `piece`
    /// the tasks that this copy already has, and lists their ids in `known`.
    pub(super) fn merge(
        &mut self,
        context: &mut Context,
        piece: Piece,
        known: &[TaskId],
        source: Source,
    ) {
        match source {
            Source::Paced => self.send_early(context, known.iter().copied(), Change::Backlog),
            Source::Own => self.feeds.extend_backfill(&self.copy.store),
        }

        if let Some(journal) = &mut context.journal {
            journal.reserve_positions(&self.name);
        }
        let before = self.store().amount();
        let change = Change::Merge(piece);
        self.merges += 1;
        self.apply(context, &change);
        let Change::Merge(mut piece) = change else {
            unreachable!("it was just built");
        };

        let added = self.store().amount().less(before);
        context.incoming.note_added(&self.name, added);
        if source == Source::Own {
            if let Some(backfill) = self.feeds.backfill_mut() {
                backfill.add(added);
            }
            if !piece.notes.is_empty() {
                let new: BTreeSet<_> = piece.ids().collect();
                piece.notes.retain(|(id, _)| !new.contains(id));
            }
            if piece.notes.is_empty() {
                return;
            }
            piece = Piece::of_notes(piece.notes.0);
        }

        // Send the piece to the replica even if it is empty, because the replica's ack shows that
        // the replica still exists.
        self.feeds.send(context, &self.name, Change::Backlog(piece));
    }

    /// Sends these tasks to the replica now if its backfill has not reached them, so that their
    /// acks need not wait for the backfill. Also sends the tasks with the same idempotency keys,
    /// because deduplication may have chosen those instead. `as_change` wraps each piece for
    /// sending.
    pub(super) fn send_early(
        &mut self,
        context: &mut Context,
        tasks: impl Iterator<Item = TaskId>,
        as_change: fn(Piece) -> Change,
    ) {
        let Some(backfill) = self.feeds.backfill_mut().filter(|it| it.reader.is_some()) else {
            return;
        };

        let copy = &self.copy;
        let duplicates = |id| {
            copy.keys_of([id].into_iter())
                .flat_map(|it| copy.deduplication.tasks(it))
        };
        let tasks: Vec<_> = tasks
            .flat_map(|id| {
                duplicates(id)
                    .copied()
                    .filter(move |it| *it != id)
                    .chain([id])
            })
            .filter_map(|id| Some((id, copy.store.get(id)?)))
            .filter(|(_, task)| backfill.lacks(task))
            .collect();
        let bytes = tasks.iter().map(|(_, task)| task.cost()).sum();
        backfill.note_early(Amount {
            items: tasks.len(),
            bytes,
        });

        for tasks in batches(tasks, |(_, task)| task.body.len()) {
            let mut piece = Piece::default();
            for (id, task) in tasks {
                copy.export(id, task, &mut piece, context.now);
                piece
                    .message_ids
                    .extend(copy.message_id_of(id, context.now));
            }
            self.feeds.send(context, &self.name, as_change(piece));
        }
    }

    /// Moves a task behind the task that its origin has pushed before it, to restore the order of
    /// pushes after a merge.
    pub(super) fn move_behind_previous(&mut self, id: TaskId) {
        if self.copy.store.move_behind_previous(id)
            && let Some(reader) = self.feeds.backfill_mut().and_then(|it| it.reader.as_mut())
        {
            reader.lift_limit();
        }
    }

    pub(super) fn note(&mut self, context: &mut Context, id: TaskId, note: Note) {
        self.change(context, Change::Merge(Piece::of_notes(vec![(id, note)])));
    }

    /// Records and replicates that a worker reports progress on task `id`. `mark` is the redelivery
    /// mark (the attempt number) in these reports. `None` records that no worker does so any more.
    pub(super) fn note_progress(&mut self, context: &mut Context, id: TaskId, mark: Option<u8>) {
        if self.copy.store.notes().of(id).progress != mark {
            self.note(context, id, Note::Progress(mark));
        }
    }

    /// Sets and replicates the delay before a task's next delivery. `None` removes the delay.
    pub(super) fn note_delay(&mut self, context: &mut Context, id: TaskId, delay: Option<Time>) {
        if delay.is_some() && self.copy.store.notes().of(id).free_mark == 0 {
            // Record that the task has been delivered before, by raising its next redelivery mark
            // to 1. Without this, the retry delay of a task with no counted failure would look like
            // an initial delay that its pusher has asked for.
            self.note(context, id, Note::FreeMark(1));
        }
        if delay.is_some() || self.copy.store.notes().of(id).due_at.is_some() {
            let millis = delay.unwrap_or_default().as_millis() as u64;
            self.note(context, id, Note::Delay(millis));
        }
    }

    /// Notes the delay that follows a task's next failure, and returns whether there is one.
    pub(super) fn note_retry_delay(
        &mut self,
        context: &mut Context,
        id: TaskId,
        why: FailureKind,
    ) -> bool {
        let rule = context.rule(&self.name).jobs;
        let task = self.copy.store.get(id);
        let delay = task.and_then(|it| why.delay(&rule, id, it.attempt.failures() + 1));
        if delay.is_some() {
            self.note_delay(context, id, delay);
        }
        delay.is_some()
    }

    /// Removes these tasks and records their ids as finished. Does the same for their duplicates:
    /// the tasks with the same idempotency keys.
    pub(super) fn finish(&mut self, context: &mut Context, tasks: Vec<TaskId>) {
        for tasks in self.with_duplicates(tasks).chunks(BATCH_IDS) {
            self.change(context, Change::Done(tasks.to_vec()));
        }
    }

    /// Like [`Self::finish`], but for a command. All running nodes become witnesses of the removal.
    pub(super) fn remove_for_good(&mut self, context: &mut Context, tasks: Vec<TaskId>) {
        if tasks.is_empty() {
            return;
        }
        let tasks = self.with_duplicates(tasks);
        let first = |id: &TaskId| self.store().get(*id).map_or(id.number, |it| it.first());
        let ids: Vec<_> = tasks
            .iter()
            .map(|id| FinishedIds::of_task(first(id), *id))
            .collect();
        self.finish(context, tasks);
        self.last_command = self.feeds.last_change();
        context.notify_witnesses(&self.name, &ids, self.last_command);
    }

    /// Pauses or resumes the queue at the time `wall`.
    pub(super) fn switch(&mut self, context: &mut Context, pauses: bool, wall: Time) {
        let ids = vec![self.copy.finished.switch(pauses, wall)];
        self.change(context, Change::Merge(Piece::of_finished(ids.clone())));
        self.last_command = self.feeds.last_change();
        context.notify_witnesses(&self.name, &ids, self.last_command);
    }

    pub(super) fn last_command(&self) -> ChangeSeq {
        self.last_command
    }

    fn with_duplicates(&self, mut tasks: Vec<TaskId>) -> Vec<TaskId> {
        let ids = &self.copy.deduplication;
        if !ids.is_empty() {
            let keys = self.copy.keys_of(tasks.iter().copied());
            let same: Vec<TaskId> = keys.flat_map(|key| ids.tasks(key)).copied().collect();
            tasks.extend(same);
            tasks.sort_unstable();
            tasks.dedup();
        }
        tasks
    }

    /// Removes tasks from this copy without recording their ids as finished. So another copy may
    /// keep them, and a merge can bring them back.
    pub(super) fn forget(&mut self, context: &mut Context, tasks: &[TaskId]) {
        for tasks in tasks.chunks(BATCH_IDS) {
            self.change(context, Change::Gone(tasks.to_vec()));
        }
    }

    /// Starts to replicate the queue from scratch, to the node that should now have its replica.
    /// Earlier replicas stay until the new replica is complete.
    pub(super) fn begin_replica(&mut self, context: &mut Context, releases: &mut Releases) {
        self.feeds.end(context);
        let Some(to) = context.replica_of(&self.name) else {
            return self.release_former(context, releases);
        };

        let name = &self.name;
        let copy = &self.copy;
        let feeds = &mut self.feeds;
        releases.cancel(to, name);
        feeds.begin(context, to);
        feeds.send(context, name, Change::Reset);
        if copy.is_empty() {
            return feeds.complete_backfill(context, name);
        }

        feeds.fill_from(Reader::new());
        if let Some(backfill) = feeds.backfill_mut() {
            backfill.add(copy.store.amount());
        }
    }

    /// Sends the next pieces of the backfill, as far as the window admits.
    pub(super) fn fill_replica(&mut self, context: &mut Context) {
        self.feeds.send_backfill(context, &self.name, &self.copy);
    }

    /// Ends the replica's backfill without sending the rest. Called after a complete hand-off, when
    /// the next owner has all the data.
    pub(super) fn end_backfill(&mut self, context: &mut Context) {
        self.feeds.complete_backfill(context, &self.name);
    }

    /// The tasks whose bodies `node` already has, or `None` if that node does not have the current
    /// replica.
    pub(super) fn held_by(&mut self, node: Instance) -> Option<&mut Held> {
        self.feeds.held_by(node)
    }

    /// Starts or clears the time for which the queue has lacked a complete replica, for the
    /// statistics.
    pub(super) fn observe(&mut self, context: &Context) {
        self.feeds.observe(context);
    }

    /// A node acks the changes of a queue up to `seq`. Returns whether the ack is from the current
    /// replica.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        from: Instance,
        seq: ChangeSeq,
    ) -> bool {
        let is_current = self.feeds.handle_ack(context, from, seq);
        if is_current && self.feeds.is_complete() {
            self.release_former(context, releases);
        }
        is_current
    }

    /// Tells all nodes with a replica of this queue to remove it. A node with a leftover replica
    /// would take over the queue when this node stops.
    pub(super) fn release_all(mut self, context: &mut Context, releases: &mut Releases) {
        self.feeds.end(context);
        self.release_former(context, releases);
    }

    fn release_former(&mut self, context: &mut Context, releases: &mut Releases) {
        for node in self.feeds.take_former() {
            releases.release(context, node, &self.name);
        }
    }
}
