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

/// For how many tasks of one queue a worker's failure is remembered while the task itself has yet
/// to arrive from the former owner.
const MAX_FAILED_EARLY: usize = 100_000;

/// The failure reason of a task that will be retried is cut to this length, because the memory
/// budget does not count reasons.
const RETRY_REASON_BYTES: usize = 200;

/// Decides what becomes of the tasks of a queue that workers have not done.
///
/// **Invariant:** a task that a worker may have seen becomes ready again only with a redelivery
/// mark. Each dead letter that results is counted.
#[derive(Debug, Default)]
pub(super) struct Redelivery {
    /// Tasks that workers have failed while a hand-off was on its way.
    failed_early: HashMap<TaskId, EarlyFailure, FixedState>,
    outage: Outage,
    failing: Failing,
    /// A task of this queue has timed out at this owner. Only the first timeout is reported.
    has_timed_out: bool,
    /// The number of new dead letters, and of jobs beyond their time limit: see [`Counts::dead`]
    /// and [`Counts::expired`].
    dead: u64,
    expired: u64,
}

/// A task, and the worker that had it, if that is known.
type Attempt = (TaskId, Option<WorkerId>);

/// A failure that a worker has reported before the task itself has arrived from the former owner.
#[derive(Clone, Copy, Debug)]
pub(super) struct EarlyFailure {
    /// The redelivery mark with which the worker had reported the task, if it gave the task back.
    pub(super) mark: Option<u8>,
    pub(super) why: FailureKind,
}

/// A node's report that a worker has not done some tasks.
#[derive(Debug)]
pub(in crate::queues::owner) struct FailureReport<'a> {
    pub(in crate::queues::owner) from: Instance,
    pub(in crate::queues::owner) worker_id: WorkerId,
    pub(in crate::queues::owner) tasks: Vec<TaskId>,
    pub(in crate::queues::owner) failure: &'a Failure,
    /// The next owner got the report, too.
    pub(in crate::queues::owner) is_passed_on: bool,
}

impl Redelivery {
    pub(super) fn outage(&self) -> &Outage {
        &self.outage
    }

    pub(super) fn failing(&self) -> &Failing {
        &self.failing
    }

    /// A worker has done these tasks.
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

    /// A task that has failed before has arrived from another copy.
    pub(super) fn inherit(&mut self, context: &Context, copy: &ReplicatedCopy, id: TaskId) {
        // Do not count the queue as failing if the next task of the same origin is done. Testing
        // `number + 1` is enough, because a finished task covers the unused numbers before it.
        let next = TaskId {
            number: id.number.saturating_add(1),
            ..id
        };
        if !copy.content().finished.contains(next)
            && !context.rule(copy.name()).jobs.expects_postponing()
        {
            self.failing.inherit(copy.store(), id, context.now);
        }
    }

    /// Returns `counts` plus the dead letters and expired jobs that were counted here.
    pub(super) fn add_to(&self, mut counts: Counts) -> Counts {
        counts.dead += self.dead;
        counts.expired += self.expired;
        counts
    }

    /// Whether a worker has failed this task before it arrived here.
    pub(super) fn has_failed_early(&self, id: TaskId) -> bool {
        self.failed_early.contains_key(&id)
    }

    /// A task has arrived. Returns how a worker has failed it before, if one has.
    pub(super) fn take_early_failure(&mut self, id: TaskId) -> Option<EarlyFailure> {
        self.failed_early.remove(&id)
    }

    /// A node reports that a worker has not done some tasks.
    pub(super) fn handle_failed(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
        report: FailureReport<'_>,
    ) {
        let (worker_id, mut tasks, failure) = (report.worker_id, report.tasks, report.failure);
        if failure.why == FailureKind::Expired {
            // Only free the credit of jobs that have exceeded their time limit. Skip tasks that the
            // worker has got again since, so that the old job does not end the new attempt.
            let is_own = |state| matches!(state, State::Given(Some(by), _) if by == worker_id);
            tasks.retain(|id| !copy.store().state(*id).is_some_and(is_own));
            return consumers.take_from(&worker_id, &tasks);
        }
        let is_unseen = failure.why == FailureKind::Unseen;
        let is_given_back = failure.why.is_reported();
        let worker = consumers.pool().get(&worker_id).filter(|_| is_given_back);
        let marks = Vec::from_iter(tasks.iter().map(|id| worker.and_then(|it| it.mark(*id))));
        consumers.take_from(&worker_id, &tasks);
        if is_unseen && report.from == worker_id.0 {
            // Stop deliveries to the worker, because its node would return them, too. A relayed
            // report is no reason for that: it can be older than the worker's registration.
            consumers.suspend(&worker_id);
        }
        for (id, mark) in tasks.into_iter().zip(marks) {
            let state = copy.store().state(id);
            // Remember the failure for a later merge if this copy may be outdated: it can lack the
            // task, or list it as waiting although a worker has run it.
            let is_behind = |it| it == State::Uncommitted || mark.is_some() && is_waiting(it);
            let is_early = report.is_passed_on || state.is_none_or(is_behind);
            if is_early && self.failed_early.len() < MAX_FAILED_EARLY {
                let why = failure.why;
                let known = self
                    .failed_early
                    .entry(id)
                    .or_insert(EarlyFailure { mark, why });
                known.mark = mark.max(known.mark);
            }
            // Mark a task from a former owner as redelivered even if this worker never saw it,
            // because other workers may have.
            let is_inherited = matches!(state, Some(State::Given(None, _)));
            if !is_unseen || is_inherited {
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

    /// A worker no longer has some tasks, and has not reported them.
    pub(super) fn handle_lost(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
        lost: Lost,
    ) {
        let (worker_id, first, now) = (lost.worker_id, lost.first, context.awake_time());
        // Count the loss of the worker's oldest task as a timeout if its time was almost over. The
        // worker's node gives up a late task when the worker asks for more, which can happen just
        // before the task times out here.
        let almost = context.rule(copy.name()).time * 3 / 4;
        for id in lost.tasks {
            if let Some(State::Given(Some(by), since)) = copy.store().state(id)
                && (by, Some(id)) == (worker_id, first)
                && since + almost <= now
            {
                self.time_out(context, copy, workers, (id, Some(by)), FailureKind::Stuck);
                continue;
            }
            let failure = Failure::new(FailureKind::Unlucky, "");
            self.redeliver(context, copy, workers, (id, Some(worker_id)), &failure);
        }
    }

    /// Redelivers the tasks whose time has passed.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
    ) {
        if context.mesh.is_agreed() && !context.incoming.contains(copy.name()) {
            // No hand-off is expected, so drop the failures that waited for one. Unlike `clear`, a
            // new map frees the memory.
            self.failed_early = HashMap::default();
        }
        self.outage.check(context, copy, consumers.pool_mut());
        for (task, by) in time_limit::exceeded(context, copy) {
            time_limit::expire(context, copy, task, by);
            consumers.note_late(&by, task.id);
            self.expired += 1;
            let failure = Failure::new(FailureKind::Stuck, "it exceeded the time-limit");
            let workers = consumers.pool_mut();
            self.redeliver(context, copy, workers, (task.id, Some(by)), &failure);
        }
        // Time tasks out only while this node owns the queue. During a hand-off, the workers'
        // reports go to the next owner.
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
        let Some(time) = now.before(context.rule(copy.name()).time) else {
            return;
        };
        // Caches the oldest task of each late worker. It does not change in this loop, because late
        // tasks still use their worker's credit.
        let mut first = HashMap::new();
        let mut slow = BTreeSet::new();
        while let Some(id) = copy.store().given_before(time)
            && let Some(State::Given(by, _)) = copy.store().state(id)
        {
            let worker = by.and_then(|by| consumers.pool().get(&by));
            // Restart the timeout of a task that has not reached its worker. If it were
            // redelivered, the first delivery, which has no redelivery mark, could arrive after the
            // second.
            let silent = by.filter(|by| consumers.is_unwritten(by, id));
            slow.extend(silent);
            if silent.is_some() || context.outbox.is_in_transit(id) {
                copy.states().set(id, State::Given(by, now));
                continue;
            }
            // Only the worker's oldest task uses up an attempt, and not if the worker may just be
            // cut off from this node.
            let is_stuck = match by {
                Some(by) => {
                    let first = first
                        .entry(by)
                        .or_insert_with(|| worker.and_then(Worker::first));
                    *first == Some(id) && !context.mesh.is_cut_off_from(by.0)
                }
                None => !context.mesh.may_hide_clients(),
            };
            let why = match is_stuck {
                true => FailureKind::Stuck,
                false => FailureKind::Unlucky,
            };
            if let Some(by) = by {
                consumers.note_late(&by, id);
            }
            self.time_out(context, copy, consumers.pool_mut(), (id, by), why);
        }
        consumers.recall(context, copy.name(), slow);
    }

    /// Redelivers the tasks whose workers have not returned.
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

    /// Redelivers a task that has exceeded its time.
    fn time_out(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
        (id, by): Attempt,
        why: FailureKind,
    ) {
        if !std::mem::replace(&mut self.has_timed_out, true) {
            let timeout = Output::TaskTimeout(copy.name().clone(), context.rule(copy.name()).time);
            context.outputs.push_back(timeout);
        }
        time_limit::abandon(context, copy, id);
        // Redeliver the task, but leave the late worker's credit in use until it reports something.
        let failure = Failure::new(why, "it was not done in time");
        self.redeliver(context, copy, workers, (id, by), &failure);
    }

    /// A worker has not done a task. Makes it ready for other workers, unless one of them already
    /// has it.
    fn redeliver(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
        (id, from): Attempt,
        failure: &Failure,
    ) {
        use FailureKind::{Crashed, CrashedAlone, Deferred, Failed, Rejected};
        let (now, why) = (context.now, failure.why);
        let Some(task) = copy.store().get(id) else {
            return;
        };
        let (state, attempt) = (task.state(), task.attempt);
        let is_reported = why.is_reported();
        match state {
            State::Given(by, _) if by == from || by.is_none() || from.is_none() => {}
            State::Ready | State::Later(_) if why == Rejected => {}
            State::Delayed(_) if why == Rejected && attempt.is_any() => {}
            _ => return,
        }
        let reserved = reservation(copy.store(), id, why, context.awake_time());
        if let Some(reserved) = reserved.filter(|_| !is_reported) {
            return copy.states().set(id, reserved);
        }
        let is_failure = why.is_counted() && why != Rejected;
        let is_excused = is_failure && from.is_some_and(|it| workers.note_failure(&it, now));
        let (failed, dead) = match why {
            Rejected => {
                self.outage.note_rejected(id);
                ((attempt.failures() + 1).min(Attempts::MAX_FAILURES), true)
            }
            _ if is_failure && !is_excused => self.outage.count(context, copy, workers, (id, from)),
            _ => (attempt.failures(), false),
        };
        let attempt = match failed > attempt.failures() {
            true => attempt.with_failures(failed),
            false => Attempts::new(failed).flagged(),
        };
        let rule = context.rule(copy.name()).jobs;
        let waits = !dead && (!is_excused || matches!(why, Deferred(_)));
        let delay = why.delay(&rule, id, failed).filter(|_| waits);
        let next = match (self.outage.next_turn(copy.store(), now), why) {
            _ if dead => State::Dead,
            (Some(turn), _) if is_failure => State::Later(turn),
            // Keep the default retry delay local: it is too short to be worth replicating.
            (_, Failed) if waits && delay.is_none() => {
                State::Later(now + backoff(&rule, id, failed))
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

    /// Remembers for operators that a task has failed, and why.
    fn note_failure(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        id: TaskId,
        failure: &Failure,
    ) {
        let (now, whole) = (context.now, &failure.reason);
        let is_postponed = matches!(failure.why, FailureKind::Deferred(_))
            && context.rule(copy.name()).jobs.expects_postponing();
        if failure.why.is_counted() && !is_postponed {
            self.failing.note_failure(copy.store(), id, now);
        }
        let short = whole.slice(..text::boundary(whole, RETRY_REASON_BYTES));
        match copy.store().state(id) {
            Some(State::Dead) => {
                let reason = dead_letters::reason(context, copy.store(), whole);
                copy.note(context, id, Note::Reason(reason));
            }
            Some(State::Delayed(until)) if until >= now + LONG_RETRY_DELAY => {
                copy.note(context, id, Note::Reason(short));
            }
            _ if failure.why.is_counted() || !short.is_empty() => {
                copy.states().set_reason(id, &short);
            }
            _ => {}
        }
    }

    /// Returns the counts of dead letters and expired jobs, and resets them.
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
