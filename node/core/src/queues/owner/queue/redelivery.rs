//! Redelivery: tasks that a worker has not done go to other workers. After too many failures they
//! become dead letters.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::consumers::{Consumers, Lost};
use super::failing::Failing;
use super::operations::is_waiting;
use super::outage::Outage;
use super::reclaims::reservation;
use super::replicated::ReplicatedCopy;
use super::worker_pool::{Worker, WorkerPool};
use super::{dead_letters, marks, time_limit};
use crate::mesh::{Instance, Time, WorkerId};
use crate::output::Output;
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::queues::failure::{Failure, backoff};
use crate::queues::timers::LONG_RETRY_DELAY;
use crate::text;
use crate::wire::queues::{Attempts, Change, FailureKind, Note, TaskId};

/// In a hand-off, a worker's report of a failure can reach the new owner before the task does. At
/// most this many such reports are remembered for each queue.
const MAX_FAILED_EARLY: usize = 100_000;

/// The failure reason of a task that will be retried is cut to this length, because the memory
/// budget does not count reasons.
const RETRY_REASON_BYTES: usize = 200;

/// Decides whether a task that has failed, timed out or lost its worker is retried or becomes a
/// dead letter.
///
/// **Invariant:** a task that a worker may have seen is marked as redelivered before it becomes
/// ready again. Each new dead letter is counted for the statistics.
#[derive(Debug, Default)]
pub(super) struct Redelivery {
    /// The failures that workers have reported before the tasks themselves have arrived in a
    /// hand-off. Each is applied when its task arrives.
    failed_early: HashMap<TaskId, EarlyFailure, FixedState>,
    outage: Outage,
    failing: Failing,
    /// Whether a task of this queue has timed out at this owner. Only the first timeout causes an
    /// [`Output::TaskTimeout`].
    has_timed_out: bool,
    /// Counters for the statistics: the tasks that have become dead letters (`dead`), and the jobs
    /// that have exceeded their `time-limit` (`expired`).
    dead: u64,
    expired: u64,
}

/// A task, and the worker that had it, if that is known.
type Attempt = (TaskId, Option<WorkerId>);

/// A failure that a worker has reported before the task itself has arrived from the former owner.
#[derive(Debug)]
pub(super) struct EarlyFailure {
    /// The redelivery mark (the attempt number) in the worker's earlier reports of progress, which
    /// shows which attempt has failed. It is only set if the worker itself has reported the
    /// failure.
    pub(super) mark: Option<u8>,
    pub(super) failure: Failure,
}

/// A node's message to the owner that a worker has failed some tasks, or has not received them.
#[derive(Debug)]
pub(in crate::queues::owner) struct FailureReport<'a> {
    pub(in crate::queues::owner) from: Instance,
    pub(in crate::queues::owner) worker_id: WorkerId,
    pub(in crate::queues::owner) tasks: Vec<TaskId>,
    pub(in crate::queues::owner) failure: &'a Failure,
    /// Whether this node has forwarded the report to another node, which now owns the queue.
    pub(in crate::queues::owner) is_passed_on: bool,
}

impl Redelivery {
    pub(super) fn outage(&self) -> &Outage {
        &self.outage
    }

    pub(super) fn failing(&self) -> &Failing {
        &self.failing
    }

    /// Notes that a worker has done these tasks. The queue then stops counting as failing, and an
    /// outage of its workers may end.
    pub(super) fn note_done(
        &mut self,
        store: &mut Store,
        workers: &mut WorkerPool,
        tasks: &[TaskId],
        now: Time,
    ) {
        self.outage.note_done(store, workers, tasks, now);
        self.failing.note_done(now);
    }

    /// Counts the earlier failures of a task from another copy towards the warning that the queue's
    /// tasks keep failing.
    pub(super) fn count_earlier_failures(
        &mut self,
        context: &Context,
        copy: &ReplicatedCopy,
        id: TaskId,
    ) {
        // Ignore the task's failures if its origin's next task in this queue is finished, because
        // then not all tasks fail. That task's number may be above `number + 1`, but the numbers in
        // between are recorded as finished with it.
        let next = TaskId {
            number: id.number.saturating_add(1),
            ..id
        };
        if !copy.content().finished.contains(next)
            && !context.rule(copy.name()).jobs.expects_postponing()
        {
            self.failing
                .count_earlier_failures(copy.store(), id, context.now);
        }
    }

    /// Returns `counts`, increased by this queue's counts of dead letters and of jobs that have
    /// exceeded their `time-limit`.
    pub(super) fn add_to(&self, mut counts: Counts) -> Counts {
        counts.dead += self.dead;
        counts.expired += self.expired;
        counts
    }

    /// Whether a worker's failure of task `id` is remembered, to be applied when the task arrives
    /// in a hand-off.
    pub(super) fn has_failed_early(&self, id: TaskId) -> bool {
        self.failed_early.contains_key(&id)
    }

    /// Removes and returns the failure that a worker has reported for task `id` before the task
    /// arrived in a hand-off.
    pub(super) fn take_early_failure(&mut self, id: TaskId) -> Option<EarlyFailure> {
        self.failed_early.remove(&id)
    }

    /// Counts a task that has become a dead letter on its arrival, and stores the worker's reason.
    pub(super) fn note_early_rejection(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        id: TaskId,
        rejection: &Failure,
    ) {
        self.dead += 1;
        copy.note_progress(context, id, None);
        self.note_failure(context, copy, id, rejection);
    }

    /// Handles a report that a worker has failed some tasks, or has not received them. Frees the
    /// worker's credit, and retries the tasks or makes them dead letters.
    pub(super) fn handle_failed(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
        report: FailureReport<'_>,
    ) {
        let worker_id = report.worker_id;
        let (worker_node, _) = worker_id;
        let mut tasks = report.tasks;
        let failure = report.failure;
        if failure.why == FailureKind::Expired {
            // These attempts have already been ended by `time-limit`, so just free the worker's
            // credit. Skip tasks that were delivered to the same worker again since, because the
            // report is not about their new attempts.
            let is_own = |state| matches!(state, State::Given(Some(by), _) if by == worker_id);
            tasks.retain(|id| !copy.store().state(*id).is_some_and(is_own));
            return consumers.take_from(&worker_id, &tasks);
        }

        let is_unseen = failure.why == FailureKind::Unseen;
        let is_given_back = failure.why.is_reported();
        let worker = consumers.pool().get(&worker_id).filter(|_| is_given_back);
        let marks: Vec<_> = tasks
            .iter()
            .map(|id| worker.and_then(|it| it.mark(*id)))
            .collect();
        consumers.take_from(&worker_id, &tasks);

        if is_unseen && report.from == worker_node {
            // Stop deliveries to the worker: its node could not pass these tasks on, and would
            // return further tasks, too. Do not do so for a report that a former owner has
            // forwarded, because the worker may have registered again since.
            consumers.suspend(&worker_id);
        }

        for (id, mark) in tasks.into_iter().zip(marks) {
            let state = copy.store().state(id);
            // Remember the failure if a newer state of the task may yet arrive from another copy,
            // so that the merge can apply it. Until then, this copy can lack the task, or list it
            // as waiting although a worker has run it.
            let is_behind = |it| it == State::Uncommitted || mark.is_some() && is_waiting(it);
            let is_early = report.is_passed_on || state.is_none_or(is_behind);
            if is_early && self.failed_early.len() < MAX_FAILED_EARLY {
                let known = self.failed_early.entry(id).or_insert_with(|| EarlyFailure {
                    mark,
                    failure: failure.shortened(RETRY_REASON_BYTES),
                });
                known.mark = mark.max(known.mark);
            }

            // Mark a task from a former owner as redelivered even if this worker never saw it,
            // because other workers may have.
            let is_inherited = matches!(state, Some(State::Given(None, _)));
            if state == Some(State::Ready) && is_given_back && failure.why != FailureKind::Rejected
            {
                self.apply_retry_delay(context, copy, id, failure);
            } else if !is_unseen || is_inherited {
                let workers = consumers.pool_mut();
                self.redeliver(context, copy, workers, (id, Some(worker_id)), failure);
            } else if matches!(state, Some(State::Given(Some(by), _)) if by == worker_id) {
                // Make the task ready without marking it as redelivered, because it never reached
                // the worker.
                copy.states().set(id, State::Ready);
                marks::release(context, copy, id);
            }
        }
    }

    /// Redelivers the tasks that a worker has lost without reporting an outcome, for example
    /// because its node has died.
    pub(super) fn handle_lost(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
        lost: Lost,
    ) {
        let worker_id = lost.worker_id;
        let first = lost.first;
        let now = context.awake_time();
        // Treat the worker's oldest task as timed out, not just lost, if three quarters of its
        // timeout have passed. The worker's node drops an overdue task when the worker asks for
        // more tasks, and that can happen just before the owner's own timer expires.
        let almost_timeout = context.rule(copy.name()).time * 3 / 4;
        for id in lost.tasks {
            if let Some(State::Given(Some(by), since)) = copy.store().state(id)
                && by == worker_id
                && first == Some(id)
                && since + almost_timeout <= now
            {
                self.time_out(context, copy, workers, (id, Some(by)), FailureKind::Stuck);
                continue;
            }
            let failure = Failure::new(FailureKind::Unlucky, "");
            self.redeliver(context, copy, workers, (id, Some(worker_id)), &failure);
        }
    }

    /// Runs on each tick. Redelivers the tasks that have timed out or exceeded their `time-limit`,
    /// and those whose disconnected workers have not returned in time.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
    ) {
        if context.mesh.is_agreed() && !context.incoming.contains(copy.name()) {
            // Forget the failures that were reported for tasks that have not arrived here, because
            // no hand-off can bring these tasks any more. Unlike `clear`, a new map frees the
            // memory.
            self.failed_early = HashMap::default();
        }

        self.outage.check(context, copy, consumers.pool_mut());
        for (task, by) in time_limit::overdue_jobs(context, copy) {
            time_limit::expire(context, copy, task, by);
            consumers.note_late(&by, task.id);
            self.expired += 1;
            let failure = Failure::new(FailureKind::Stuck, "it exceeded the time-limit");
            let workers = consumers.pool_mut();
            self.redeliver(context, copy, workers, (task.id, Some(by)), &failure);
        }

        // Time tasks out only while this node owns the queue. During a hand-off, workers report to
        // the next owner, so this node cannot tell which tasks are overdue.
        if copy.store().given() > 0 && context.owns(copy.name()) {
            self.redeliver_late(context, copy, consumers);
            self.end_reservations(context, copy, consumers.pool_mut());
        }
    }

    /// Redelivers tasks that workers have had for too long.
    fn redeliver_late(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
    ) {
        let now = context.awake_time();
        let Some(cutoff) = now.before(context.rule(copy.name()).time) else {
            return;
        };

        // Cache each worker's oldest task, so that it is searched only once. The cache stays valid
        // in this loop, because a task that times out remains in its worker's list of tasks.
        let mut first = HashMap::new();
        let mut slow = BTreeSet::new();
        while let Some(id) = copy.store().given_before(cutoff)
            && let Some(State::Given(by, _)) = copy.store().state(id)
        {
            let worker = by.and_then(|by| consumers.pool().get(&by));
            // Restart the timeout of a task that is still on its way to its worker, instead of
            // redelivering it. A redelivery could overtake the first delivery, which would then be
            // a duplicate that is not marked as one.
            let silent = by.filter(|by| consumers.is_unwritten(by, id));
            slow.extend(silent);
            if silent.is_some() || context.outbox.is_in_transit(id) {
                copy.states().set(id, State::Given(by, now));
                continue;
            }

            // Count the timeout as a failed attempt only for the worker's oldest task, because its
            // other tasks may not have started. Do not count it if a network cut may be keeping the
            // worker's reports from this node.
            let is_stuck = match by {
                Some(by) => {
                    let first = first
                        .entry(by)
                        .or_insert_with(|| worker.and_then(Worker::first));
                    *first == Some(id) && !context.mesh.is_cut_off_from(by.0)
                }
                None => !context.mesh.may_hide_clients(),
            };

            let why = if is_stuck {
                FailureKind::Stuck
            } else {
                FailureKind::Unlucky
            };
            if let Some(by) = by {
                consumers.note_late(&by, id);
            }
            self.time_out(context, copy, consumers.pool_mut(), (id, by), why);
        }

        consumers.recall(context, copy.name(), slow);
    }

    /// Redelivers the tasks that were reserved for disconnected workers, if these workers have not
    /// reconnected and reclaimed them in time.
    fn end_reservations(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
    ) {
        while let Some((id, why)) = copy.store().reserved_until(context.awake_time()) {
            time_limit::abandon(context, copy, id);
            copy.states()
                .set(id, State::Given(None, context.awake_time()));
            let reason = Bytes::from_static(b"its worker was lost");
            self.redeliver(context, copy, workers, (id, None), &Failure { why, reason });
        }
    }

    /// Redelivers a task on which its worker has not reported within the queue's timeout.
    fn time_out(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
        (id, by): Attempt,
        why: FailureKind,
    ) {
        if !self.has_timed_out {
            self.has_timed_out = true;
            let timeout = Output::TaskTimeout(copy.name().clone(), context.rule(copy.name()).time);
            context.outputs.push_back(timeout);
        }
        time_limit::abandon(context, copy, id);
        // Redeliver the task, but do not free the worker's credit. The worker may be stuck, and
        // should get no task in its place until it reports again.
        let failure = Failure::new(why, "it was not done in time");
        self.redeliver(context, copy, workers, (id, by), &failure);
    }

    /// Ends the unsuccessful attempt of worker `from` at task `id`. The task is retried, becomes a
    /// dead letter, or is reserved in case that worker reconnects. Does nothing if another worker
    /// already has the task.
    fn redeliver(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
        (id, from): Attempt,
        failure: &Failure,
    ) {
        use FailureKind::{Crashed, CrashedAlone, Deferred, Failed, Rejected};
        let now = context.now;
        let why = failure.why;
        let Some(task) = copy.store().get(id) else {
            return;
        };

        let state = task.state();
        let attempt = task.attempt;
        let is_reported = why.is_reported();
        match state {
            State::Given(by, _) if by == from || by.is_none() || from.is_none() => {}
            State::Ready | State::Later(_) if why == Rejected => {}
            State::Delayed(_) if why == Rejected && attempt.is_any() => {}
            _ => return,
        }

        let reserved = reservation(copy.store(), id, why, context.awake_time());
        if !is_reported && let Some(reserved) = reserved {
            return copy.states().set(id, reserved);
        }

        let is_failure = why.is_counted() && why != Rejected;
        let is_excused = is_failure && from.is_some_and(|it| workers.note_failure(&it, now));
        let (failures, dead) = match why {
            Rejected => {
                self.outage.note_rejected(id);
                ((attempt.failures() + 1).min(Attempts::MAX_FAILURES), true)
            }
            _ if is_failure && !is_excused => self
                .outage
                .count_failure(context, copy, workers, id, from, why),
            _ => (attempt.failures(), false),
        };

        let attempt = if failures > attempt.failures() {
            attempt.with_failures(failures)
        } else {
            Attempts::new(failures).flagged()
        };
        let rule = context.rule(copy.name()).jobs;
        let waits = !dead && (!is_excused || matches!(why, Deferred(_)));
        let delay = why.delay(&rule, id, failures).filter(|_| waits);
        let next = match (self.outage.next_turn(copy.store(), now), why) {
            _ if dead => State::Dead,
            (Some(turn), _) if is_failure => State::Later(turn),
            // Apply the default retry delay as `Later`, a state that the replica is not told of.
            // The delay is too short to be worth replicating.
            (_, Failed) if waits && delay.is_none() => {
                State::Later(now + backoff(&rule, id, failures))
            }
            _ => State::Ready,
        };
        copy.note_delay(context, id, delay);
        copy.states().set(id, State::Uncommitted);
        copy.states().note_tried(id, from, now);
        copy.states().set(id, next);
        copy.states().note_due(id, now);
        self.dead += u64::from(dead);
        copy.change(context, Change::Attempt { id, attempt, dead });
        if is_reported && matches!(state, State::Given(..)) {
            marks::release(context, copy, id);
        }
        copy.note_progress(context, id, None);
        if matches!(why, Crashed | CrashedAlone) && !copy.store().notes().of(id).is_suspect {
            copy.note(context, id, Note::Suspect);
        }
        self.note_failure(context, copy, id, failure);
    }

    /// Applies a failure to a task that is ready because its owner was lost while it ran. That
    /// owner may have counted the failure already, so only the delay of the retry applies.
    fn apply_retry_delay(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        id: TaskId,
        failure: &Failure,
    ) {
        let task = copy.store().get(id);
        let is_inherited = task.is_some_and(|it| it.attempt.is_any() && it.tried_by().is_empty());
        if is_inherited && copy.note_retry_delay(context, id, failure.why) {
            copy.states().set(id, State::Uncommitted);
            copy.states().set(id, State::Ready);
            self.note_failure(context, copy, id, failure);
        }
    }

    /// Stores the error text of a failed task for operators, and counts the failure towards the
    /// warning that the queue's tasks keep failing.
    fn note_failure(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        id: TaskId,
        failure: &Failure,
    ) {
        let now = context.now;
        let full_reason = &failure.reason;
        let is_postponed = matches!(failure.why, FailureKind::Deferred(_))
            && context.rule(copy.name()).jobs.expects_postponing();
        if failure.why.is_counted() && !is_postponed {
            self.failing.note_failure(copy.store(), id, now);
        }

        let short_reason = full_reason.slice(..text::boundary(full_reason, RETRY_REASON_BYTES));
        match copy.store().state(id) {
            Some(State::Dead) => {
                let reason = dead_letters::reason(context, copy.store(), full_reason);
                copy.note(context, id, Note::Reason(reason));
            }
            Some(State::Delayed(until)) if until >= now + LONG_RETRY_DELAY => {
                copy.note(context, id, Note::Reason(short_reason));
            }
            _ if failure.why.is_counted() || !short_reason.is_empty() => {
                copy.states().set_reason(id, &short_reason);
            }
            _ => {}
        }
    }

    /// Returns and resets the counts of new dead letters and of jobs that have exceeded their
    /// `time-limit`.
    pub(super) fn take_counts(&mut self) -> Counts {
        Counts {
            dead: std::mem::take(&mut self.dead),
            expired: std::mem::take(&mut self.expired),
            ..Counts::default()
        }
    }
}

#[cfg(test)]
mod tests;
