//! Outages: if many different tasks fail and none is done, the workers are broken, not the tasks.
//! Failures then do not count, and failed tasks are retried slowly.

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
use crate::wire::queues::{Attempts, Change, Note, TaskId};

/// An outage needs this many tasks in a row that fail for the first time. Tasks that have failed
/// before do not count, because they also failed while other tasks succeeded.
const MIN_TASKS: usize = 10;

/// When this many tasks have failed in a row, an outage begins without waiting for
/// [`OUTAGE_BEGINS_AFTER`]. Further failed tasks are not remembered.
const MAX_TASKS: usize = 10_000;

/// How often an outage may return soon after a success before the tasks are blamed instead of the
/// workers: many bad tasks among good ones look like that. From then on, each task's first failure
/// counts even in an outage, so that the task cannot start another.
const MAX_RELAPSES: u8 = 2;

/// When a task was given to its worker, and its place in the queue. Together they order deliveries.
type Delivery = (Awake, Order);

/// Detects and ends the outages of one queue.
///
/// **Invariant:** an outage is only active within an `episode`, and the `streak` has no tasks then.
#[derive(Debug, Default)]
pub(super) struct Outage {
    streak: Streak,
    failed_at: Time,
    episode: Option<Episode>,
    is_active: bool,
    /// The first task that has failed since the last success, and whether a second task has failed,
    /// too.
    failed: Option<(TaskId, bool)>,
}

/// The tasks that have failed since the workers were last known to be healthy.
#[derive(Debug, Default)]
struct Streak {
    tasks: BTreeMap<TaskId, FailedTask>,
    /// When the first tasks of the streak were delivered. The success of a job that began before
    /// them does not show that the workers are healthy.
    deliveries: Vec<Delivery>,
    /// The first tasks that have failed for the first time since the last success, and when these
    /// failures began.
    in_a_row: BTreeSet<TaskId>,
    began_at: Option<Time>,
}

#[derive(Debug)]
struct FailedTask {
    failures_before: u8,
    /// The failures in this streak have made the task a dead letter.
    is_exhausted: bool,
}

/// An outage, together with further outages that begin soon after it ends. They share one time
/// limit.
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

    /// Whether there are no recent failures, so that no timer can begin or end an outage.
    pub(super) fn is_calm(&self) -> bool {
        self.episode.is_none() && self.streak.tasks.is_empty()
    }

    /// Whether several tasks have failed since any task was done.
    pub(super) fn is_suspected(&self) -> bool {
        self.failed.is_some_and(|it| it.1)
    }

    /// In an outage: when a task that fails now gets its next turn.
    pub(super) fn next_turn(&self, store: &Store, now: Time) -> Option<Time> {
        let tasks = u32::try_from(store.open().items).unwrap_or(u32::MAX);
        let spacing =
            (OUTAGE_RETRY_ROUND / tasks.max(1)).clamp(MIN_OUTAGE_SPACING, MAX_OUTAGE_SPACING);
        let last = store.last_later().unwrap_or(now).max(now);
        self.is_active.then_some(last + spacing)
    }

    /// A worker has done these tasks.
    pub(super) fn note_done(
        &mut self,
        store: &mut Store,
        workers: &mut WorkerPool,
        tasks: &[TaskId],
        now: Time,
    ) {
        self.failed = None;
        let failed = self.streak.deliveries.iter().max();
        let is_earlier = |id: &TaskId| delivery(store, *id).is_some_and(|it| Some(&it) < failed);
        if failed.is_some() && tasks.iter().all(is_earlier) {
            // Do not end the outage, because the done jobs began before the failures. But restart
            // the count of failures in a row, because bad tasks fail sooner than good tasks finish.
            (self.streak.in_a_row, self.streak.began_at) = Default::default();
            return;
        }
        self.streak = Streak::default();
        self.end(store, workers, now);
        if let Some(episode) = &mut self.episode {
            episode.recovered_at.get_or_insert(now);
            let has_failed = |id: &TaskId| store.get(*id).is_some_and(|it| it.tried.is_some());
            if tasks.iter().any(has_failed) {
                // Reset the count of repeated outages, which would put the blame on the tasks. A
                // task that had failed is now done, so the workers were at fault.
                episode.relapses = 0;
            }
        }
    }

    /// A worker has rejected a task, so it stays a dead letter even if an outage is detected later.
    pub(super) fn note_rejected(&mut self, id: TaskId) {
        if let Some(task) = self.streak.tasks.get_mut(&id) {
            task.is_exhausted = false;
        }
    }

    /// Handles the failure of a task. Returns the task's new count of failures, and whether it
    /// becomes a dead letter.
    pub(super) fn count(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &WorkerPool,
        (id, by): (TaskId, Option<WorkerId>),
    ) -> (u8, bool) {
        let before = failures_of(copy, id);
        let is_last = before + 1 >= context.rule(copy.name()).attempts;
        // A broken worker must not use up a task's last attempt, because the healthy workers may
        // just be restarting.
        let worker = by.and_then(|it| workers.get(&it));
        let is_spared = is_last && worker.is_some_and(|it| it.record.is_broken());
        self.failed_at = context.now;
        let (first, has_others) = self.failed.get_or_insert((id, false));
        *has_others |= *first != id;
        if !self.is_active && !context.rule(copy.name()).max_outage().is_zero() {
            self.streak
                .add(copy, id, is_last && !is_spared, context.now);
            self.detect(context, copy, workers, is_last);
        }
        match self.is_active {
            true => (
                failures_of(copy, id).max(min_failures(copy, id, self.is_doubted())),
                false,
            ),
            false if is_spared => (before, false),
            false => ((before + 1).min(Attempts::MAX_FAILURES), is_last),
        }
    }

    /// Begins or ends an outage whose time has come.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &mut WorkerPool,
    ) {
        invariant("an active outage has an episode and no streak", || {
            !self.is_active || self.episode.is_some() && self.streak.tasks.is_empty()
        });
        let (rule, now) = (context.rule(copy.name()), context.now);
        if copy.content().finished.is_paused() {
            // Keep restarting the outage's time limit while an operator has paused the queue, so
            // that the whole time is left when the queue is resumed.
            self.failed_at = now;
            self.episode.iter_mut().for_each(|it| it.began_at = now);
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
        self.detect(context, copy, workers, false);
    }

    /// Ends the outage, if there is one, and makes the failed tasks ready at once.
    fn end(&mut self, store: &mut Store, workers: &mut WorkerPool, now: Time) {
        if std::mem::take(&mut self.is_active) {
            store.end_later(now);
            workers.excuse_all(now);
        }
    }

    /// Begins an outage if enough tasks have failed in a row. `is_urgent` skips the wait for
    /// further evidence when a task has failed its last attempt, which would have gone to a healthy
    /// worker if there were any.
    fn detect(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        workers: &WorkerPool,
        is_urgent: bool,
    ) {
        let (now, streak) = (context.now, &self.streak);
        let is_early =
            || !streak.is_long(now) || workers.is_mostly_healthy(streak.began_at.unwrap_or(now));
        if streak.in_a_row.len() < MIN_TASKS || !is_urgent && is_early() {
            return;
        }
        let is_recent = |it: &Episode| {
            it.recovered_at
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
        if last.is_none() {
            context
                .outputs
                .push_back(Output::Outage(copy.name().clone(), limit));
        }
        self.is_active = true;
        self.streak.undo(context, copy, self.is_doubted());
    }

    /// Whether the outage has ended and returned so often that the tasks are probably bad, rather
    /// than the workers.
    fn is_doubted(&self) -> bool {
        self.episode.is_some_and(|it| it.relapses >= MAX_RELAPSES)
    }
}

impl Streak {
    fn add(&mut self, copy: &ReplicatedCopy, id: TaskId, is_exhausted: bool, now: Time) {
        self.began_at.get_or_insert(now);
        let known = self.tasks.get(&id).map(|it| it.failures_before);
        let failures_before = known.unwrap_or_else(|| failures_of(copy, id));
        let is_new = failures_before <= initial_failures(copy, id);
        if is_new && self.in_a_row.len() < MIN_TASKS {
            self.in_a_row.insert(id);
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

    /// Takes back the failures of the streak, because an outage has caused them. This also revives
    /// the tasks that these failures have made dead letters.
    fn undo(&mut self, context: &mut Context, copy: &mut ReplicatedCopy, is_doubted: bool) {
        self.in_a_row.clear();
        for (id, task) in std::mem::take(&mut self.tasks) {
            match copy.store().state(id) {
                Some(State::Dead) if task.is_exhausted => {
                    let retries = copy.store().notes().of(id).retries.saturating_add(1);
                    copy.note(context, id, Note::Retries(retries));
                }
                Some(State::Dead) | None => continue,
                Some(_) => {}
            }
            let counted = task.failures_before.max(min_failures(copy, id, is_doubted));
            let failures = failures_of(copy, id).min(counted);
            let (attempt, dead) = (Attempts::new(failures).flagged(), false);
            copy.change(context, Change::Attempt { id, attempt, dead });
        }
    }
}

fn failures_of(copy: &ReplicatedCopy, id: TaskId) -> u8 {
    copy.store().get(id).map_or(0, |it| it.attempt.failures())
}

/// The failures with which a task begins: 1 for a retried dead letter, and otherwise 0.
fn initial_failures(copy: &ReplicatedCopy, id: TaskId) -> u8 {
    u8::from(copy.store().notes().of(id).retries > 0)
}

/// The count of failures that a failed task gets at least, although an outage normally excuses
/// failures. `is_doubted` says that the tasks are probably at fault.
fn min_failures(copy: &ReplicatedCopy, id: TaskId, is_doubted: bool) -> u8 {
    match is_doubted {
        true => initial_failures(copy, id) + 1,
        false => 0,
    }
}

fn delivery(store: &Store, id: TaskId) -> Option<Delivery> {
    let task = store.get(id)?;
    Some((task.given_at()?, task.order))
}
