//! Cancels one task of a queue, and finds the task that a deduplicated push stands for.
//!
//! A cancelled task is finished like a done one. So that a repeated cancellation still gets its
//! first answer, the queue remembers that answer as a message id without tasks.

use super::OwnedQueue;
use super::operations::is_waiting;
use crate::mesh::Time;
use crate::queues::context::Context;
use crate::queues::copy::{QueueCopy, State, Task, TaskNotes};
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Change, MessageId, Piece, TaskId, Verdict};

/// The answer to a cancellation. It may be sent once the replica and the disks have `change`.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues::owner) struct Cancellation {
    task: TaskId,
    verdict: Verdict,
    change: ChangeSeq,
    /// The number of the first change that the queue's replica got, as of the cancellation. It
    /// shows later whether the replica was replaced meanwhile.
    replica: Option<ChangeSeq>,
}

impl Cancellation {
    /// If this cancellation repeats an earlier one that is still unconfirmed, copies the earlier
    /// answer, so that the client is not told that the task was already finished.
    pub(in crate::queues::owner) fn repeat<'a>(&mut self, mut all: impl Iterator<Item = &'a Self>) {
        if self.verdict == Verdict::Finished
            && let Some(first) = all.find(|it| it.task == self.task)
        {
            (self.verdict, self.replica) = (first.verdict, first.replica);
        }
    }
}

impl OwnedQueue {
    /// Finishes a task if it is waiting. An `Err` is an answer that can be sent at once, because it
    /// depends on no change.
    pub(in crate::queues::owner) fn cancel(
        &mut self,
        context: &mut Context,
        id: TaskId,
    ) -> Result<Cancellation, Verdict> {
        let copy = self.copy.content();
        // Also look for tasks with the same idempotency key. Two owners may have made two tasks of
        // one push, and a merge keeps only one of them.
        let twins = copy.keys_of([id].into_iter());
        let twins = twins.flat_map(|key| copy.deduplication.tasks(key)).copied();
        let mut candidates = [id].into_iter().chain(twins);
        let found = candidates.find_map(|it| Some((it, copy.store.get(it)?)));
        drop(candidates);
        let verdict = match found {
            None if copy.finished.contains(id) => remembered(copy, id),
            None => return Err(Verdict::Unknown),
            Some((found, task)) => {
                let verdict = match task.state() {
                    State::Uncommitted => return Err(Verdict::Later),
                    State::Dead => return Err(Verdict::Dead),
                    state if !is_waiting(state) => return Err(Verdict::Running),
                    _ if is_untouched(task, copy.store.notes().of(found), context.now) => {
                        Verdict::Cancelled
                    }
                    _ => Verdict::Removed,
                };
                self.counts.cancelled += 1;
                self.copy.finish(context, vec![found]);
                verdict
            }
        };
        Ok(Cancellation {
            task: id,
            verdict,
            change: self.feeds().last_change(),
            replica: self.feeds().first_change(),
        })
    }

    /// The answer to a cancellation, or `None` until the replica and the disks have its change.
    pub(in crate::queues::owner) fn confirm(
        &mut self,
        context: &mut Context,
        cancellation: &Cancellation,
    ) -> Option<Verdict> {
        if !self.feeds().is_replicated(context, cancellation.change) {
            if let Some(journal) = &mut context.journal {
                journal.hurry(self.copy.name(), cancellation.change);
            }
            return None;
        }
        // Answer only `Removed` if the replica was replaced meanwhile. The former replica may have
        // missed the cancellation, taken over the queue, and delivered the task.
        let is_same_replica = cancellation.replica == self.feeds().first_change();
        let verdict = match cancellation.verdict {
            Verdict::Cancelled if !is_same_replica => Verdict::Removed,
            verdict => verdict,
        };
        if remembered(self.copy(), cancellation.task) == Verdict::Finished
            && verdict != Verdict::Finished
        {
            let id = MessageId {
                tasks: Vec::new(),
                ..MessageId::new(key_of(cancellation.task, verdict), cancellation.task)
            };
            let piece = Piece::of_message_ids(vec![id]);
            self.copy.change(context, Change::Merge(piece));
        }
        Some(verdict)
    }

    /// Finds the task of a committed push. That is `own`, the id that the push got at its node,
    /// unless the push was a duplicate of another task with the same `key`.
    pub(in crate::queues::owner) fn identify(&self, key: u128, own: TaskId) -> Verdict {
        let copy = self.copy();
        let twins = copy.deduplication.tasks(key).iter().copied();
        let is_listed = twins.clone().any(|it| it == own);
        // Try `own` first if the idempotency key does not list it, because the key may have
        // expired, and belong to a later task by now.
        let mut all = Vec::from_iter((!is_listed).then_some(own));
        all.extend(twins.filter(|it| *it != own));
        all.push(own);
        let is_known = |id: &&TaskId| copy.store.contains(**id) || copy.finished.contains(**id);
        match all.iter().find(is_known) {
            Some(id) if copy.store.state(*id) == Some(State::Uncommitted) => Verdict::Later,
            Some(id) => Verdict::Task(*id),
            None => Verdict::Unknown,
        }
    }

    /// Whether the next owner has all that this copy knows.
    pub(in crate::queues::owner) fn has_handed_off(&self) -> bool {
        self.copy().is_empty() || self.handoff.is_complete(&self.copy)
    }
}

/// Whether this waiting task has certainly never been delivered. A failover or a restart marks all
/// tasks as redelivered, but that is ignored for a task whose initial delay has not ended.
fn is_untouched(task: &Task, notes: TaskNotes, now: Time) -> bool {
    let is_held_back = matches!(task.state(), State::Delayed(until) if until > now);
    !task.may_be_delivered() || is_held_back && task.attempt.failures() == 0 && notes.free_mark == 0
}

/// The answer that an earlier cancellation of this task has got lately, or else `Finished`.
fn remembered(copy: &QueueCopy, id: TaskId) -> Verdict {
    let mut answers = [Verdict::Removed, Verdict::Cancelled].into_iter();
    let found = answers.find(|it| copy.deduplication.is_recent(key_of(id, *it)));
    found.unwrap_or(Verdict::Finished)
}

fn key_of(id: TaskId, verdict: Verdict) -> u128 {
    let purpose = match verdict {
        Verdict::Cancelled => "zmesh v1 cancelled task",
        _ => "zmesh v1 removed task",
    };
    let hash = blake3::derive_key(purpose, &id.as_key().to_be_bytes());
    u128::from_be_bytes(std::array::from_fn(|at| hash[at]))
}
