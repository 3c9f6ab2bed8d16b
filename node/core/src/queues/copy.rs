//! One node's copy of a queue: its tasks, and the ids of those that are finished.
//!
//! The owner and its replica apply the same [`Change`]s. Only the owner decides on consequences,
//! such as dropping a duplicate after a merge, and it sends them as further changes. So the replica
//! keeps the same tasks as the owner.

mod deduplication;
mod finished;
mod former;
mod held;
mod index;
mod notes;
mod order;
mod pause;
mod reader;
mod sharded;
mod store;
mod table;
mod task;
mod topics;

use bytes::Bytes;

pub(super) use self::deduplication::{Deduplication, key_in};
pub(super) use self::finished::Finished;
pub(super) use self::former::Former;
pub(super) use self::held::{Held, MAX_HELD};
pub(super) use self::notes::{Notes, TaskNotes, millis_until};
pub(super) use self::order::Order;
use self::order::Part;
pub(super) use self::reader::{Read, Reader};
pub(super) use self::store::Store;
pub(super) use self::task::{Entered, OVERHEAD_BYTES, State, Task};
pub(super) use self::topics::{Bucket, Lane, Topics, topic_of};
use super::context::Context;
use crate::copies::MAX_KEYS;
use crate::memory::{KEY_BYTES, RANGE_BYTES};
use crate::mesh::Time;
use crate::wire::queues::{Change, MessageId, Note, Piece, ReportedTask, Standing, TaskId};

/// What an idempotency key counts for in the size of a copy.
const MESSAGE_ID_BYTES: usize = 100;

#[derive(Debug, Default)]
pub(super) struct QueueCopy {
    pub(super) store: Store,
    pub(super) finished: Finished,
    pub(super) deduplication: Deduplication,
}

/// The parts of a queue's copy that expire: the ids of its finished tasks, and its idempotency
/// keys.
pub(super) struct Ids<'a> {
    finished: &'a mut Finished,
    pub(super) messages: &'a mut Deduplication,
}

impl QueueCopy {
    pub(super) fn ids(&mut self) -> Ids<'_> {
        Ids {
            finished: &mut self.finished,
            messages: &mut self.deduplication,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.store.len() == 0 && self.finished.is_empty() && self.deduplication.is_empty()
    }

    /// The approximate memory that the copy takes.
    pub(super) fn bytes(&self) -> usize {
        self.store.bytes() + self.deduplication.len() * MESSAGE_ID_BYTES
    }

    pub(super) fn key_bytes(&self) -> usize {
        self.deduplication.len() * KEY_BYTES
    }

    pub(super) fn finished_bytes(&self) -> usize {
        self.finished.len() * RANGE_BYTES
    }

    /// Applies one change of the queue to this copy. Removing a task that the copy lacks is
    /// harmless.
    pub(super) fn apply(&mut self, change: &Change, now: Time) {
        match change {
            Change::Merge(piece) => self.add(piece, Part::Pushed, now),
            Change::Backlog(piece) => self.add(piece, Part::Merged, now),
            Change::Done(tasks) => {
                for id in tasks {
                    let first = self
                        .store
                        .remove(*id)
                        .map_or(id.number, |task| task.first());
                    self.finished.insert(first, *id, now);
                }
            }
            Change::Gone(tasks) | Change::HandedOff(tasks) => {
                for id in tasks.iter() {
                    drop(self.store.remove(*id));
                }
                if matches!(change, Change::HandedOff(_)) {
                    self.store.clear_held();
                }
            }
            Change::Attempt { id, attempt, dead } => {
                self.store.set_attempt(*id, *attempt);
                match self.store.state(*id) {
                    _ if *dead => self.store.set(*id, State::Dead),
                    Some(State::Dead) => {
                        self.store.set_entered(*id, Entered::at(now));
                        self.store.set(*id, State::Ready);
                    }
                    _ => {}
                }
            }
            // Nothing to apply: these changes only begin, complete or remove a replica as a whole.
            Change::Reset | Change::Seen(_) | Change::Forget => {}
            Change::Add(retired) => match *retired {},
        }
    }

    /// Adds a piece's tasks to `part` of the queue, as uncommitted tasks or dead letters. Also
    /// merges the piece's finished ids, idempotency keys and notes.
    fn add(&mut self, piece: &Piece, part: Part, now: Time) {
        for ids in &piece.finished {
            self.finished.merge(ids, now);
        }
        if !piece.message_ids.is_empty() {
            self.deduplication.expire(now);
        }
        for id in &piece.message_ids {
            self.deduplication.merge(id, now);
        }

        let known = self.store.last_position();
        for entry in &piece.tasks {
            let state = match entry.task.standing {
                Standing::Dead => State::Dead,
                Standing::Ready | Standing::Given | Standing::Alone => State::Uncommitted,
            };
            self.store.add(entry, state, Entered::at(now), part);
        }

        for (id, note) in piece.notes.iter() {
            self.store.apply_note(*id, note, now);
        }
        // Set the ages of the tasks that this piece has added. Use the age that the piece states.
        // If it states none for a delayed task, the age counts from the end of the delay.
        let delays = piece.notes.iter().filter_map(|(id, note)| match note {
            Note::Delay(ms) => Some((*id, Entered::at(now + Time::from_millis(*ms)))),
            _ => None,
        });
        let ages = piece.ages.iter();
        for (id, entered) in delays.chain(ages.map(|(id, ms)| (*id, Entered::ago(*ms, now)))) {
            if self.store.get(id).is_some_and(|it| it.position() > known) {
                self.store.set_entered(id, entered);
            }
        }
    }

    /// Copies these `tasks` from `store` into this copy, with their idempotency keys and their
    /// notes, such as delays.
    pub(super) fn add_from(
        &mut self,
        store: &Store,
        ids: &Deduplication,
        tasks: &[TaskId],
        now: Time,
    ) {
        for (id, task) in tasks.iter().filter_map(|id| Some((*id, store.get(*id)?))) {
            let is_dead = task.state() == State::Dead;
            let state = if is_dead {
                task.state()
            } else {
                State::Uncommitted
            };
            self.store
                .add(&task.entry(id), state, task.entered, Part::Pushed);
            for note in store.export_notes(id, now) {
                self.store.apply_note(id, &note, now);
            }
            if let Some(id) = ids.key_of(id).and_then(|key| ids.get(key, now)) {
                self.deduplication.merge(&id, now);
            }
        }
    }

    /// Notes in a replica that a reconnected worker still has a task. This counts as the task's
    /// first report of progress, if there was none. So the task waits for that worker if this node
    /// becomes the queue's owner.
    pub(super) fn note_reclaim(&mut self, task: ReportedTask, now: Time) {
        if self.store.notes().of(task.id).is_first_report(task.mark) {
            self.store
                .apply_note(task.id, &Note::Progress(Some(task.mark)), now);
        }
    }

    /// The idempotency keys of those of these tasks that have one.
    pub(super) fn keys_of(
        &self,
        tasks: impl Iterator<Item = TaskId>,
    ) -> impl Iterator<Item = u128> {
        tasks.filter_map(|id| self.deduplication.key_of(id))
    }

    /// Adds a task of this copy to a piece for another copy, with the task's age and its notes,
    /// such as a delay.
    pub(super) fn export(&self, id: TaskId, task: &Task, piece: &mut Piece, now: Time) {
        piece.tasks.push(task.entry(id));
        piece
            .notes
            .extend(self.store.export_notes(id, now).map(|it| (id, it)));
        piece
            .ages
            .extend(task.entered.age_ms(now).map(|ms| (id, ms)));
    }

    /// Exports a task's idempotency key, if it has one, in the form that is sent to other copies of
    /// the queue.
    pub(super) fn message_id_of(&self, id: TaskId, now: Time) -> Option<MessageId> {
        self.message_id(self.deduplication.key_of(id)?, now)
    }

    /// Exports an idempotency key with the ids of the tasks that were created under it. The tasks
    /// that this copy still has are listed first.
    fn message_id(&self, key: u128, now: Time) -> Option<MessageId> {
        let mut id = self.deduplication.get(key, now)?;
        id.tasks.sort_by_key(|task| !self.store.contains(*task));
        Some(id)
    }

    /// Forgets the expired ids in the copies of a witness, and the oldest beyond `max_ranges`.
    /// Returns the queues whose last command has expired.
    pub(super) fn limit_commands<'a>(
        copies: impl Iterator<Item = (&'a Bytes, &'a mut Self)>,
        max_ranges: usize,
        now: Time,
    ) -> Vec<Bytes> {
        let copies = Vec::from_iter(copies);
        let share = fair_share(
            copies.iter().map(|(_, copy)| copy.finished.len()),
            max_ranges,
        );
        let mut expired = Vec::new();
        for (queue, Self { finished, .. }) in copies {
            finished.expire(now);
            if let Some(excess @ 1..) = finished.len().checked_sub(share) {
                finished.forget_oldest(excess, now);
            }
            if !finished.has_switch() {
                expired.push(queue.clone());
            }
        }
        expired
    }

    /// Whether a message with this idempotency key is a duplicate, because its task is in this copy
    /// or finished.
    pub(super) fn has_message(&self, key: u128) -> bool {
        let tasks = self.deduplication.tasks(key);
        let is_known = |id: &TaskId| self.store.contains(*id) || self.finished.contains(*id);
        self.deduplication.is_recent(key) && tasks.iter().any(is_known)
    }
}

/// Forgets the expired finished ids and idempotency keys in these copies of queues. If the node
/// still has too many of either, the copies that have the most forget their oldest. The node's
/// tasks and replicas take `task_bytes`.
pub(super) fn forget_old(
    context: &mut Context,
    mut copies: Vec<(&Bytes, Ids<'_>)>,
    task_bytes: usize,
) {
    let now = context.now;
    let keys: usize = copies.iter().map(|(_, copy)| copy.messages.len()).sum();
    // The other half of the room for expired keys is left to last values.
    let room = context.budgets.held_key_bytes(task_bytes) / 2;
    let fits = keys <= deduplication::MAX_HELD_KEYS.min(room / KEY_BYTES);
    let may_hide_clients = context.mesh.may_hide_clients();
    for (queue, copy) in &mut copies {
        if keys > room / KEY_BYTES {
            copy.messages.release();
        } else if fits && may_hide_clients {
            copy.messages.hold(now);
        }
        if let Some(age) = copy.finished.expire(now) {
            context.note_forgotten(queue, age);
        }
        copy.messages.expire(now);
    }

    let ranges = copies.iter().map(|(_, copy)| copy.finished.len());
    let max_ranges = context.budgets.ranges();
    let ranges = fair_share(
        ranges,
        max_ranges.saturating_sub(context.witnessed.ranges()),
    );
    let keys = copies.iter().map(|(_, copy)| copy.messages.len());
    let keys = fair_share(keys, MAX_KEYS);
    for (queue, copy) in copies {
        if let Some(excess @ 1..) = copy.finished.len().checked_sub(ranges) {
            context.note_forgotten(queue, copy.finished.forget_oldest(excess, now));
        }
        if let Some(excess @ 1..) = copy.messages.len().checked_sub(keys) {
            copy.messages.forget_oldest(excess);
        }
    }
}

/// How many ids each copy may keep, so that the sum of all `sizes` stays within `limit`. Small
/// copies leave the rest of their share to the others.
fn fair_share(sizes: impl Iterator<Item = usize> + Clone, limit: usize) -> usize {
    if sizes.clone().sum::<usize>() <= limit {
        return limit;
    }
    let mut sizes: Vec<usize> = sizes.collect();
    sizes.sort_unstable();
    let mut left = limit;
    let mut count = sizes.len();
    for size in sizes {
        if size > left / count {
            break;
        }
        left -= size;
        count -= 1;
    }
    left / count.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_with_too_many_ids_forgets_its_oldest_and_the_others_keep_theirs() {
        let task = |number| TaskId { origin: 1, number };
        let max_ranges = crate::memory::Budgets::default().ranges();
        let mut copies = [QueueCopy::default(), QueueCopy::default()];
        for (copy, count) in copies.iter_mut().zip([10, max_ranges as u64]) {
            for number in 1..=count {
                let (id, now) = (task(2 * number), Time::from_micros(number));
                copy.finished.insert(id.number, id, now);
                let message_id = MessageId::new(number.into(), id);
                copy.deduplication.merge(&message_id, now);
            }
        }
        let mut context = Context::new(crate::mesh::Instance(1), Default::default());
        let (name, all) = (Bytes::new(), copies.iter_mut());
        context.now = Time::from_secs(1);
        forget_old(&mut context, all.map(|it| (&name, it.ids())).collect(), 0);
        let sizes = copies
            .each_ref()
            .map(|it| (it.finished.len(), it.deduplication.len()));
        assert_eq!(sizes, [(10, 10), (max_ranges - 10, MAX_KEYS - 10)]);
        assert!(!copies[1].has_message(10) && copies[1].has_message(11));
    }
}
