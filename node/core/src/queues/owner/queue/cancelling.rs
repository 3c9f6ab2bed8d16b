//! Cancels one task of a queue. Also finds the task id of a push, which is that of an earlier task
//! if the push was a duplicate.
//!
//! A cancelled task is recorded as finished, as if a worker had done it. A repeated cancellation
//! must still get the same answer as the first. So the queue stores a hash of the task id and the
//! answer among its idempotency keys.

use super::OwnedQueue;
use super::operations::is_waiting;
use crate::mesh::Time;
use crate::queues::context::Context;
use crate::queues::copy::{QueueCopy, State, Task, TaskNotes};
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Change, MessageId, Piece, TaskId, Verdict};

/// The answer to a request to cancel a task. It may be sent once the replica and the disks have the
/// queue's changes up to `change`, which include the task's removal.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues::owner) struct Cancellation {
    task: TaskId,
    verdict: Verdict,
    change: ChangeSeq,
    /// Identifies the replica that the queue had when the task was cancelled, by the number of the
    /// first change sent to it. A different number later shows that the replica was replaced.
    replica: Option<ChangeSeq>,
}

impl Cancellation {
    /// If `all` has an earlier cancellation of the same task that still waits for replication,
    /// copies its answer. Without this, a client that repeats its request would be told that the
    /// task was already finished.
    pub(in crate::queues::owner) fn copy_earlier_answer<'a>(
        &mut self,
        mut all: impl Iterator<Item = &'a Self>,
    ) {
        if self.verdict == Verdict::Finished
            && let Some(first) = all.find(|it| it.task == self.task)
        {
            self.verdict = first.verdict;
            self.replica = first.replica;
        }
    }
}

impl OwnedQueue {
    /// Cancels a task if it waits for delivery, by recording it as finished. `Ok` has an answer
    /// that must wait until the task's removal is replicated. `Err` has an answer that can be sent
    /// at once, such as that the task is running. If the task has not arrived, `former_verdict` is
    /// the verdict of the former owner at which it waits.
    pub(in crate::queues::owner) fn cancel(
        &mut self,
        context: &mut Context,
        id: TaskId,
        former_verdict: Option<Verdict>,
    ) -> Result<Cancellation, Verdict> {
        let copy = self.copy.content();
        // If the queue lacks task `id`, cancel a task with the same idempotency key instead. Two
        // owners may each have made a task of the same push, and a merge keeps only one of these
        // tasks.
        let duplicates = copy
            .keys_of([id].into_iter())
            .flat_map(|key| copy.deduplication.tasks(key))
            .copied();
        let mut candidates = [id].into_iter().chain(duplicates);
        let found = candidates.find_map(|it| Some((it, copy.store.get(it)?)));
        drop(candidates);

        let (verdict, removed) = match (found, former_verdict) {
            (Some((found, task)), _) => {
                (self.cancel_verdict(found, task, context.now)?, Some(found))
            }
            (None, _) if copy.finished.contains(id) => (remembered_verdict(copy, id), None),
            (None, Some(verdict)) => (verdict, Some(id)),
            (None, None) => return Err(Verdict::Unknown),
        };
        if let Some(removed) = removed {
            self.counts.cancelled += 1;
            // The queue can move before the answer is final, and its next owner must not take the
            // task for done.
            self.remember_verdict(context, id, Verdict::Later);
            self.copy.remove_for_good(context, vec![removed]);
        }

        Ok(Cancellation {
            task: id,
            verdict,
            change: self.feeds().last_change(),
            replica: self.feeds().first_change(),
        })
    }

    /// What a cancellation of this task would answer. `Err` if the task must stay.
    fn cancel_verdict(&self, id: TaskId, task: &Task, now: Time) -> Result<Verdict, Verdict> {
        match task.state() {
            State::Uncommitted => Err(Verdict::Later),
            State::Dead => Err(Verdict::Dead),
            state if !is_waiting(state) => Err(Verdict::Running),
            _ if is_untouched(task, self.store().notes().of(id), now) => Ok(Verdict::Cancelled),
            _ => Ok(Verdict::Removed),
        }
    }

    /// What a cancellation would answer at a former owner. `None` unless this node has the task and
    /// knows its state.
    pub(in crate::queues::owner) fn find_leftover(&self, id: TaskId, now: Time) -> Option<Verdict> {
        if !self.handoff.knows_unsent() {
            return None;
        }

        let task = self.store().get(id)?;
        match self.cancel_verdict(id, task, now) {
            // The job's outcome may already be on its way to the next owner.
            Err(Verdict::Running) => None,
            Ok(verdict) | Err(verdict) => Some(verdict),
        }
    }

    /// Returns the final answer to a cancellation, and remembers it for repeated requests. Returns
    /// `None` until the task's removal has reached the replica, the disks and the witnesses.
    pub(in crate::queues::owner) fn confirm(
        &mut self,
        context: &mut Context,
        cancellation: &Cancellation,
    ) -> Option<Verdict> {
        let is_witnessed = context
            .notices
            .is_witnessed_by_all(self.name(), cancellation.change);
        if !is_witnessed || self.feeds().acked_change(context) < cancellation.change {
            if let Some(journal) = &mut context.journal {
                journal.hurry(self.copy.name(), cancellation.change);
            }
            return None;
        }

        // If the replica was replaced since the cancellation, answer `Removed`, which does not
        // promise that the task never ran. The former replica may have missed the cancellation,
        // taken over the queue, and delivered the task.
        let is_same_replica = cancellation.replica == self.feeds().first_change();
        let unanswered = key_of(cancellation.task, Verdict::Later);
        let verdict = match cancellation.verdict {
            Verdict::Finished if self.copy().deduplication.is_recent(unanswered) => {
                Verdict::Removed
            }
            Verdict::Cancelled if !is_same_replica => Verdict::Removed,
            verdict => verdict,
        };
        if remembered_verdict(self.copy(), cancellation.task) == Verdict::Finished
            && verdict != Verdict::Finished
        {
            self.remember_verdict(context, cancellation.task, verdict);
        }
        Some(verdict)
    }

    /// Stores the answer to a cancellation. `Later` stands for one that is not final yet.
    fn remember_verdict(&mut self, context: &mut Context, task: TaskId, verdict: Verdict) {
        let id = MessageId {
            tasks: Vec::new(),
            ..MessageId::new(key_of(task, verdict), task)
        };
        let piece = Piece::of_message_ids(vec![id]);
        self.copy.change(context, Change::Merge(piece));
    }

    /// Finds the task id of a committed push. That is `own`, the id that the pusher's node has
    /// assigned, unless the push was a duplicate of another task with the same idempotency `key`.
    pub(in crate::queues::owner) fn identify_push(&self, key: u128, own: TaskId) -> Verdict {
        let copy = self.copy();
        let duplicates = copy.deduplication.tasks(key).iter().copied();
        let is_listed = duplicates.clone().any(|it| it == own);
        // Prefer the push's `own` task id if it is not among the tasks listed under its idempotency
        // key. The key may have expired, and been reused for a later task.
        let mut candidates = if is_listed { Vec::new() } else { vec![own] };
        candidates.extend(duplicates.filter(|it| *it != own));
        candidates.push(own);
        let is_known = |id: &&TaskId| copy.store.contains(**id) || copy.finished.contains(**id);
        match candidates.iter().find(is_known) {
            Some(id) if copy.store.state(*id) == Some(State::Uncommitted) => Verdict::Later,
            Some(id) => Verdict::Task(*id),
            None => Verdict::Unknown,
        }
    }

    /// Whether this node has nothing of the queue left to hand off: its copy is empty, or the next
    /// owner has all of it.
    pub(in crate::queues::owner) fn has_handed_off(&self) -> bool {
        self.copy().is_empty() || self.handoff.is_complete(&self.copy)
    }
}

/// Whether this waiting task has certainly never been delivered. A failover or a restart marks all
/// tasks as redelivered, but that is ignored for a task whose initial delay has not ended.
fn is_untouched(task: &Task, notes: TaskNotes, now: Time) -> bool {
    let is_held_back = matches!(task.state(), State::Delayed(until) if until > now);
    let is_initial_delay = is_held_back && task.attempt.failures() == 0 && notes.free_mark == 0;
    !task.may_be_delivered() || is_initial_delay
}

/// The answer to cancelling a task that is already finished. If the task was cancelled lately, this
/// repeats the answer given then. Otherwise, it is `Finished`.
fn remembered_verdict(copy: &QueueCopy, id: TaskId) -> Verdict {
    let found = [Verdict::Removed, Verdict::Cancelled]
        .into_iter()
        .find(|it| copy.deduplication.is_recent(key_of(id, *it)));
    found.unwrap_or(Verdict::Finished)
}

fn key_of(id: TaskId, verdict: Verdict) -> u128 {
    let purpose = match verdict {
        Verdict::Cancelled => "zmesh v1 cancelled task",
        Verdict::Later => "zmesh v1 cancelling task",
        _ => "zmesh v1 removed task",
    };
    let hash = blake3::derive_key(purpose, &id.as_key().to_be_bytes());
    u128::from_be_bytes(std::array::from_fn(|at| hash[at]))
}
