//! Detects outages: periods in which many different tasks of a queue fail and none is done, so that
//! the workers are at fault, not the tasks. In an outage, failures use up no attempts, and failed
//! tasks are retried slowly.

use std::collections::{BTreeMap, BTreeSet};

use super::replicated::ReplicatedCopy;
use super::worker_pool::WorkerPool;
use crate::invariants::invariant;
use crate::mesh::{Awake, Time, WorkerId};
use crate::output::Output;
use crate::queues::context::Context;
use crate::queues::copy::{Order, State, Store};
use crate::queues::timers::{
    MAX_FAILURE_GAP, MAX_OUTAGE_SPACING, MIN_OUTAGE_SPACING, OUTAGE_BEGINS_AFTER,
    OUTAGE_RELAPSE_WITHIN, OUTAGE_RETRY_ROUND,
};
use crate::wire::queues::{Attempts, Change, FailureKind, Note, TaskId};

/// How many different tasks must fail in a row before the owner assumes an outage of the workers.
/// Tasks that had already failed while other tasks succeeded do not count, because they may be bad
/// themselves.
const MIN_TASKS: usize = 10;

/// The most tasks that are remembered from a run of failures. At this number, the owner assumes an
/// outage of the workers without waiting for [`OUTAGE_BEGINS_AFTER`].
const MAX_TASKS: usize = 10_000;

/// How often a supposed outage of the workers may end with a success and soon begin again, before
/// the owner blames the tasks instead. Many bad tasks among good ones cause this pattern.
///
/// From then on, a task's first failure uses up an attempt even in an outage. The task then cannot
/// start another outage, because only tasks without counted failures can.
const MAX_RELAPSES: u8 = 2;

/// How many recent failures decide whether the workers postpone their tasks, or fail them.
const RECENT_FAILURES: i8 = 5;

/// A sort key that tells which of two tasks was delivered first: the time of the delivery, and then
/// the task's position in the queue.
type Delivery = (Awake, Order);

/// Detects and ends the outages of one queue. In an outage, all tasks fail through the fault of the
/// workers, so failures use up no attempts.
///
/// **Invariant:** while `is_active`, `episode` is set and `streak` has no tasks.
#[derive(Debug, Default)]
pub(super) struct Outage {
    streak: Streak,
    failed_at: Time,
    episode: Option<Episode>,
    is_active: bool,
    first_failure: Option<FirstFailure>,
    /// Among the recent failures, the number that workers have postponed minus the number of
    /// others.
    postponed: i8,
}

/// The first task that has failed since the last success.
#[derive(Clone, Copy, Debug)]
struct FirstFailure {
    id: TaskId,
    /// Whether another task has failed, too.
    has_others: bool,
}

/// The tasks that have failed since the workers were last known to be healthy.
#[derive(Debug, Default)]
struct Streak {
    tasks: BTreeMap<TaskId, FailedTask>,
    /// When the first few of the failed tasks were delivered. If a task that was delivered before
    /// them succeeds, that does not show that the workers are healthy now.
    deliveries: Vec<Delivery>,
    /// Up to [`MIN_TASKS`] tasks that have failed since the queue's last success, and had no
    /// earlier failures. `began_at` is the time of the first failure after that success.
    consecutive: BTreeSet<TaskId>,
    began_at: Option<Time>,
}

#[derive(Debug)]
struct FailedTask {
    failures_before: u8,
    /// The task has used up its attempts in the current run of failures. It is revived from the
    /// dead letters if the workers turn out to be at fault.
    is_exhausted: bool,
}

/// A series of outages (periods in which the workers fail all tasks), each beginning soon after the
/// previous one. The rule's `outage` time, for which failures use up no attempts, applies to the
/// whole series.
#[derive(Clone, Copy, Debug)]
struct Episode {
    began_at: Time,
    relapses: u8,
    recovered_at: Option<Time>,
}

impl Outage {
    /// When the current outage began, if there is one.
    pub(super) fn since(&self) -> Option<Time> {
        self.episode
            .filter(|_| self.is_active)
            .map(|it| it.began_at)
    }

    /// Whether the workers mostly postpone their tasks, as at a rate limit. The tasks keep their
    /// attempts as in any outage, but nothing needs a repair.
    pub(super) fn is_postponing(&self) -> bool {
        self.postponed > 0
    }

    fn note_kind(&mut self, why: FailureKind) {
        let change = match why {
            FailureKind::Deferred(_) => 1,
            _ => -1,
        };
        self.postponed = (self.postponed + change).clamp(-RECENT_FAILURES, RECENT_FAILURES);
    }

    /// Whether the queue has neither a recent outage of its workers nor failures that could begin
    /// one, so that it needs no periodic check for outages.
    pub(super) fn is_calm(&self) -> bool {
        self.episode.is_none() && self.streak.tasks.is_empty()
    }

    /// Whether at least two different tasks have failed since the queue's last success, which hints
    /// at an outage of the workers.
    pub(super) fn is_suspected(&self) -> bool {
        self.first_failure.is_some_and(|it| it.has_others)
    }

    /// When to retry a task that fails now, or `None` if the workers have no outage. In an outage,
    /// retries are spaced out, so the time is shortly after the last scheduled retry.
    pub(super) fn next_turn(&self, store: &Store, now: Time) -> Option<Time> {
        let tasks = u32::try_from(store.open().items).unwrap_or(u32::MAX);
        let spacing =
            (OUTAGE_RETRY_ROUND / tasks.max(1)).clamp(MIN_OUTAGE_SPACING, MAX_OUTAGE_SPACING);
        let last = store.last_later().unwrap_or(now).max(now);
        self.is_active.then_some(last + spacing)
    }

    /// Notes that a worker has done these tasks. That ends an outage of the workers, unless the
    /// tasks were all delivered before those that have failed.
    pub(super) fn note_done(
        &mut self,
        store: &mut Store,
        workers: &mut WorkerPool,
        tasks: &[TaskId],
        now: Time,
    ) {
        self.first_failure = None;
        let is_earlier =
            |id: &TaskId, failed: &Delivery| delivery(store, *id).is_some_and(|it| it < *failed);
        if let Some(last_failed) = self.streak.deliveries.iter().max()
            && tasks.iter().all(|id| is_earlier(id, last_failed))
        {
            // Do not end an outage: these tasks were delivered before the failed tasks, so the
            // workers may have broken since. But restart the count of failures in a row, which
            // begins an outage: bad tasks may simply fail faster than good tasks finish.
            self.streak.consecutive = Default::default();
            self.streak.began_at = Default::default();
            return;
        }

        self.streak = Streak::default();
        self.end(store, workers, now);
        if let Some(episode) = &mut self.episode {
            episode.recovered_at.get_or_insert(now);
            let has_failed = |id: &TaskId| store.get(*id).is_some_and(|it| it.tried.is_some());
            if tasks.iter().any(has_failed) {
                // Reset the count of repeated outages, because a high count means that the tasks
                // are bad. Here a task has succeeded after failing, so the workers were at fault.
                episode.relapses = 0;
            }
        }
    }

    /// Notes that a worker has rejected a task for good. The task then stays a dead letter, even if
    /// the recent failures are later blamed on the workers and undone.
    pub(super) fn note_rejected(&mut self, id: TaskId) {
        if let Some(task) = self.streak.tasks.get_mut(&id) {
            task.is_exhausted = false;
        }
    }

    /// Counts a failure of task `id` at worker `by`, which may begin an outage: a period in which
    /// all tasks fail, and failures use up no attempts. Returns the task's new count of failures,
    /// and whether the task becomes a dead letter.
    pub(super) fn count_failure(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &WorkerPool,
        id: TaskId,
        by: Option<WorkerId>,
        why: FailureKind,
    ) -> (u8, bool) {
        self.note_kind(why);
        let before = failures_of(copy, id);
        let is_last = before + 1 >= context.rule(copy.name()).attempts;
        // Do not count a failure of the last attempt if the worker is known to fail tasks that
        // others can do. The healthy workers may just be restarting, and could still do the task.
        let worker = by.and_then(|it| workers.get(&it));
        let is_spared = is_last && worker.is_some_and(|it| it.record.is_broken());
        self.failed_at = context.now;

        let first = self.first_failure.get_or_insert(FirstFailure {
            id,
            has_others: false,
        });
        first.has_others |= first.id != id;
        if !self.is_active && !context.rule(copy.name()).max_outage().is_zero() {
            self.streak
                .add(copy, id, is_last && !is_spared, context.now);
            self.detect(context, copy, workers, is_last);
        }

        if self.is_active {
            let min = min_failures(copy, id, self.blames_tasks());
            (failures_of(copy, id).max(min), false)
        } else if is_spared {
            (before, false)
        } else {
            ((before + 1).min(Attempts::MAX_FAILURES), is_last)
        }
    }

    /// Runs on each tick. Begins an outage (a period in which failures use up no attempts) if tasks
    /// have only failed for a while. Ends it when its time limit is over, the queue is empty, or
    /// the queue has moved away.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
    ) {
        invariant("an active outage has an episode and no streak", || {
            !self.is_active || self.episode.is_some() && self.streak.tasks.is_empty()
        });

        let rule = context.rule(copy.name());
        let now = context.now;
        if copy.content().finished.is_paused() {
            // While an operator has paused the queue, keep moving the start of the outage to now.
            // An outage excuses failures only for a limited time, which the pause must not use up.
            self.failed_at = now;
            if let Some(episode) = &mut self.episode {
                episode.began_at = now;
            }
        }

        let is_over = match self.since() {
            Some(since) if now >= since + rule.max_outage() => {
                return self.end(copy.states(), workers, now);
            }
            Some(_) => copy.store().open().items == 0,
            None if self.is_calm() => return,
            None => now >= self.failed_at + MAX_FAILURE_GAP + rule.time,
        };
        if is_over || !context.owns(copy.name()) {
            self.end(copy.states(), workers, now);
            *self = Self::default();
        }
        let is_urgent = false;
        self.detect(context, copy, workers, is_urgent);
    }

    /// Ends the outage, if there is one, and makes the failed tasks ready at once.
    fn end(&mut self, store: &mut Store, workers: &mut WorkerPool, now: Time) {
        if std::mem::take(&mut self.is_active) {
            store.end_later(now);
            workers.excuse_all(now);
        }
    }

    /// Begins an outage (a period in which failures use up no attempts) if enough tasks have failed
    /// in a row. Normally, the failures must also have lasted for a while and hit most workers.
    ///
    /// `is_urgent` waives these two conditions. It is set when a task has failed its last attempt,
    /// which would have gone to a healthy worker if there were any.
    fn detect(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &WorkerPool,
        is_urgent: bool,
    ) {
        let now = context.now;
        let streak = &self.streak;
        let is_early =
            || !streak.is_long(now) || workers.is_mostly_healthy(streak.began_at.unwrap_or(now));
        if streak.consecutive.len() < MIN_TASKS || !is_urgent && is_early() {
            return;
        }

        let is_recent = |episode: &Episode| {
            episode
                .recovered_at
                .is_none_or(|at| now < at + OUTAGE_RELAPSE_WITHIN)
        };
        let last = self.episode.filter(is_recent);
        let began_at = last.map_or(now, |it| it.began_at);
        self.episode = Some(Episode {
            began_at,
            relapses: last.map_or(0, |it| it.relapses.saturating_add(1)),
            recovered_at: None,
        });

        let limit = context.rule(copy.name()).max_outage();
        if now >= began_at + limit {
            self.streak = Streak::default();
            return;
        }

        if last.is_none() && !self.is_postponing() {
            context
                .outputs
                .push_back(Output::Outage(copy.name().clone(), limit));
        }
        self.is_active = true;
        self.streak
            .refund_attempts(context, copy, self.blames_tasks());
    }

    /// Whether the outage has ended and returned so often that the tasks are probably bad, rather
    /// than the workers.
    fn blames_tasks(&self) -> bool {
        self.episode.is_some_and(|it| it.relapses >= MAX_RELAPSES)
    }
}

impl Streak {
    fn add(&mut self, copy: &ReplicatedCopy, id: TaskId, is_exhausted: bool, now: Time) {
        self.began_at.get_or_insert(now);
        let known = self.tasks.get(&id).map(|it| it.failures_before);
        let failures_before = known.unwrap_or_else(|| failures_of(copy, id));
        let is_new = failures_before <= initial_failures(copy, id);
        if is_new && self.consecutive.len() < MIN_TASKS {
            self.consecutive.insert(id);
        }
        if is_new && known.is_none() && self.deliveries.len() < MIN_TASKS {
            self.deliveries.extend(delivery(copy.store(), id));
        }

        if known.is_some() || self.tasks.len() < MAX_TASKS {
            self.tasks.insert(
                id,
                FailedTask {
                    failures_before,
                    is_exhausted,
                },
            );
        }
    }

    fn is_long(&self, now: Time) -> bool {
        self.tasks.len() >= MAX_TASKS
            || self
                .began_at
                .is_some_and(|at| now >= at + OUTAGE_BEGINS_AFTER)
    }

    /// Gives the tasks back the attempts that they have used in this run of failures, because the
    /// workers were at fault. This also revives the resulting dead letters. With `blames_tasks`,
    /// the tasks may be at fault after all, so each task's first failure stays counted.
    fn refund_attempts(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        blames_tasks: bool,
    ) {
        self.consecutive.clear();
        for (id, task) in std::mem::take(&mut self.tasks) {
            match copy.store().state(id) {
                Some(State::Dead) if task.is_exhausted => {
                    let retries = copy.store().notes().of(id).retries.saturating_add(1);
                    copy.note(context, id, Note::Retries(retries));
                }
                Some(State::Dead) | None => continue,
                Some(_) => {}
            }
            let counted = task
                .failures_before
                .max(min_failures(copy, id, blames_tasks));
            let failures = failures_of(copy, id).min(counted);
            let attempt = Attempts::new(failures).flagged();
            let dead = false;
            copy.change(context, Change::Attempt { id, attempt, dead });
        }
    }
}

fn failures_of(copy: &ReplicatedCopy, id: TaskId) -> u8 {
    copy.store().get(id).map_or(0, |it| it.attempt.failures())
}

/// The count of failures with which a task starts: 1 for a dead letter that was revived, and 0 for
/// any other task.
fn initial_failures(copy: &ReplicatedCopy, id: TaskId) -> u8 {
    u8::from(copy.store().notes().of(id).retries > 0)
}

/// The lowest count of failures for a task that has failed in an outage of the workers. It is
/// normally 0, because such failures are not counted. With `blames_tasks`, the tasks are probably
/// at fault after all, so the task's first failure is counted.
fn min_failures(copy: &ReplicatedCopy, id: TaskId, blames_tasks: bool) -> u8 {
    if blames_tasks {
        initial_failures(copy, id) + 1
    } else {
        0
    }
}

fn delivery(store: &Store, id: TaskId) -> Option<Delivery> {
    let task = store.get(id)?;
    Some((task.given_at()?, task.order))
}
