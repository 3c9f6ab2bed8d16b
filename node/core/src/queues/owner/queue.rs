//! One queue at its owner. It passes each input to the submodules that are concerned.
//!
//! `commits` accepts a task into the `replicated` copy, `delivery` gives it to one of the
//! `consumers`, and `redelivery` takes it back if that worker fails. `arrival` and `merge` receive
//! a queue from a former owner, and `handoff` sends it to the next owner. `moving` handles the
//! inputs for these three.

mod activity;
mod arrival;
mod backfill;
mod cancelling;
mod chores;
mod commits;
mod consumers;
mod dead_letters;
mod delivery;
mod explain;
mod failing;
mod feed;
mod giving;
mod handoff;
mod marks;
mod max_age;
mod merge;
mod moving;
mod operations;
mod outage;
mod pieces;
mod reclaims;
mod redelivery;
mod renewal;
mod replicated;
mod retry;
mod stats;
mod sticky;
mod stuck;
mod time_limit;
mod transfer;
mod worker_pool;

use bytes::Bytes;

use self::activity::Activity;
use self::arrival::Arrival;
pub(super) use self::cancelling::Cancellation;
use self::chores::Chores;
use self::commits::Commits;
pub(in crate::queues) use self::commits::PushedTasks;
use self::consumers::{Consumers, Lost};
use self::feed::Feeds;
use self::handoff::Handoff;
use self::max_age::Sweep;
pub(super) use self::operations::{awaits_retry, running_tasks, waiting_tasks};
pub(super) use self::redelivery::FailureReport;
use self::redelivery::Redelivery;
use self::renewal::Renewal;
use self::replicated::ReplicatedCopy;
pub(super) use self::replicated::Source;
use self::stuck::OldestJobs;
pub use self::stuck::{BlockedTopic, FailingTask, LongestJob};
use self::worker_pool::WorkerPool;
use super::capacity::{Capacity, Intake, NextTask};
use super::releases::Releases;
use super::schedule::{Watch, Watched};
use crate::mesh::{Awake, Instance, Time, WorkerId};
use crate::names::groups::GROUP;
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::{Ids, QueueCopy, State, Store};
use crate::wire::queues::{Affinity, Piece, Registration, ReportedTask, TaskId};

/// A queue at the node that owns it, or that still has to hand it off.
///
/// **Invariant:** the fields are consistent with each other, as [`OwnedQueue::assert_invariants`]
/// checks.
#[derive(Debug)]
pub(super) struct OwnedQueue {
    copy: ReplicatedCopy,
    commits: Commits,
    consumers: Consumers,
    redelivery: Redelivery,
    arrival: Arrival,
    handoff: Handoff,
    activity: Activity,
    renewal: Renewal,
    sweep: Sweep,
    chores: Chores,
    watch: Watch,
    oldest_jobs: OldestJobs,
    /// When an operator last paused or resumed the queue at this node.
    switched_at: Option<Time>,
    /// Counters of what has become of the queue's tasks, such as done or cancelled. The field
    /// `redelivery` counts dead letters and jobs that have exceeded their time limit.
    counts: Counts,
}

impl OwnedQueue {
    pub(super) fn new(name: Bytes, now: Awake) -> Self {
        Self {
            copy: ReplicatedCopy::new(name),
            commits: Commits::default(),
            consumers: Consumers::default(),
            redelivery: Redelivery::default(),
            arrival: Arrival::default(),
            handoff: Handoff::default(),
            activity: Activity::new(now),
            renewal: Renewal::default(),
            sweep: Sweep::default(),
            chores: Chores::default(),
            watch: Watch::default(),
            oldest_jobs: OldestJobs::default(),
            switched_at: None,
            counts: Counts::default(),
        }
    }

    pub(super) fn name(&self) -> &Bytes {
        self.copy.name()
    }

    pub(super) fn copy(&self) -> &QueueCopy {
        self.copy.content()
    }

    pub(super) fn store(&self) -> &Store {
        self.copy.store()
    }

    pub(super) fn next_uncommitted(&self, now: Time) -> NextTask {
        self.commits.next(self.store(), now)
    }

    /// Whether pushed tasks wait to be committed, here or deferred at their pusher's node.
    pub(super) fn has_uncommitted(&self) -> bool {
        self.store().uncommitted() > 0 || self.has_deferred()
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.commits.has_deferred()
    }

    pub(super) fn has_deferred_before(&self, id: TaskId) -> bool {
        self.commits.has_deferred_before(id)
    }

    /// Whether a worker would get a new task at once.
    pub(super) fn has_free_worker(&self) -> bool {
        self.workers().free().next().is_some() && !self.is_paused()
    }

    pub(super) fn ids(&mut self) -> Ids<'_> {
        self.copy.ids()
    }

    pub(super) fn feeds(&self) -> &Feeds {
        self.copy.feeds()
    }

    pub(super) fn workers(&self) -> &WorkerPool {
        self.consumers.pool()
    }

    pub(super) fn activity(&self) -> &Activity {
        &self.activity
    }

    pub(super) fn activity_mut(&mut self) -> &mut Activity {
        &mut self.activity
    }

    /// The queue's name, and the state by which the owner schedules the queue's periodic checks.
    pub(super) fn watch(&mut self) -> Watched<'_> {
        Watched {
            queue: self.copy.name(),
            watch: &mut self.watch,
        }
    }

    pub(super) fn has_failed_early(&self, id: TaskId) -> bool {
        self.redelivery.has_failed_early(id)
    }

    /// Whether the queue has no tasks, has no pushes or received pieces left to ack, and is not
    /// being handed off.
    pub(super) fn is_idle(&self) -> bool {
        let has_unacked = self.commits.len() > 0 || self.arrival.has_unacked();
        self.store().len() == 0 && !has_unacked && self.handoff.is_staying()
    }

    /// Whether the queue has no workers and no tasks, and is not paused. `is_slot_needed` says that
    /// the node has too many queues to accept new ones. A queue with only dead letters then counts
    /// as empty, too, unless it is being handed off.
    pub(super) fn is_empty(&self, is_slot_needed: bool) -> bool {
        let store = self.store();
        let only_dead = is_slot_needed && self.handoff.is_staying() && store.len() == store.dead();
        let is_unused = self.workers().is_empty() && !self.is_paused() && !self.has_deferred();
        (store.len() == 0 || only_dead) && is_unused
    }

    /// Whether an operator has stopped the queue's deliveries.
    pub(super) fn is_paused(&self) -> bool {
        self.copy().finished.is_paused()
    }

    /// Whether this queue lets a draining node stop. A queue that the node still owns must have no
    /// tasks. Any other must be fully handed off, and have no workers registered here.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        if context.owns(self.name()) {
            return self.store().len() == 0;
        }

        // After a hand-off, also wait until all workers have unregistered, because their nodes
        // may still send reports here.
        self.handoff.is_complete(&self.copy) && self.workers().is_empty()
    }

    /// Whether this node can drop the queue: its hand-off is complete, no worker is still
    /// registered here, and no push waits for an ack.
    pub(super) fn is_vacated(&self) -> bool {
        self.handoff.is_complete(&self.copy) && self.workers().is_empty() && self.commits.len() == 0
    }

    /// Whether the owner's periodic checks may skip the queue, because nothing urgent can happen in
    /// it before the next input, or before a delayed task is due.
    pub(super) fn may_rest(&self, context: &Context) -> bool {
        let store = self.store();
        let name = self.name();
        let is_moving =
            self.arrival.has_unacked() || context.incoming.contains(name) || !context.owns(name);
        let can_deliver = store.has_ready() && !self.workers().is_empty() && !self.is_paused();
        let has_work = store.given() > 0 || can_deliver;
        // At an edge, do not let a queue rest while it has tasks for the hub. The uplink learns of
        // such queues only through the owner's periodic checks, which skip resting queues.
        let is_outbox = store.len() > store.dead() && context.is_for_hub(name);
        !is_moving
            && !has_work
            && !is_outbox
            && !self.feeds().is_filling()
            && self.commits.len() == 0
            && !self.has_deferred()
            && self.redelivery.outage().is_calm()
            && !self.sweep.is_behind()
    }

    /// The number of tasks, except the unacked pushes of `node`, which that node still stores
    /// itself.
    pub(super) fn tasks_except_pushes_of(&self, node: Instance) -> usize {
        (self.store().len()).saturating_sub(self.commits.held_by(node))
    }

    /// Adds the tasks that a pusher's node has sent. Returns `false`, and adds nothing, if that
    /// node's preceding task has not arrived.
    pub(super) fn push(
        &mut self,
        context: &mut Context,
        intake: Option<Intake>,
        mut pushed: PushedTasks<'_>,
    ) -> bool {
        self.note_push(context);
        let commits = &mut self.commits;
        let copy = &mut self.copy;
        commits.defer(copy.name(), copy.content(), intake, &mut pushed);
        commits.push(context, copy, pushed)
    }

    pub(super) fn ask_deferred(&mut self, context: &mut Context, intake: Option<Intake>) {
        let queue = self.copy.name();
        let store = self.copy.store();
        self.commits.ask_deferred(context, queue, store, intake);
    }

    pub(super) fn note_last(&mut self, from: Instance, number: u64) {
        self.commits.note_last(from, number);
    }

    /// Commits the pushed tasks that have reached the replica, as far as `capacity` allows. Then
    /// gives ready tasks to workers.
    pub(super) fn advance(&mut self, context: &mut Context, capacity: &mut Capacity) {
        self.chores.advance(context, &mut self.copy);
        if !self.handoff.knows_unsent() && context.owns(self.name()) && self.is_whole(context) {
            self.handoff.set_served(true);
        }
        self.fill_replica(context);

        let acked = self.feeds().acked_change(context);
        let before = self.store().open();
        if context.mesh.needs_replica() && self.feeds().replica().is_none() {
            self.commits.release_stopping(context, &self.copy, acked);
        } else {
            self.commits
                .commit(context, &mut self.copy, acked, capacity);
        }

        if self.store().dead() > 0 {
            let count = dead_letters::eviction_count(context, self.store(), capacity, before);
            self.evict_dead_letters(context, count);
        }

        if self.arrival.has_unacked() && context.owns(self.name()) {
            self.handoff.stop(context, self.copy.name());
            let is_alone = self.feeds().replica().is_none();
            self.arrival.ack(context, self.copy.name(), acked, is_alone);
        }

        if let Some(journal) = &mut context.journal
            && (self.commits.len() > 0 || self.arrival.has_unacked())
        {
            journal.hurry(self.copy.name(), self.feeds().last_change());
        }
        self.give(context);
    }

    /// Applies a registration from `node`, which adds, changes or removes one of the queue's
    /// workers. Then gives ready tasks to workers.
    pub(super) fn register(&mut self, context: &mut Context, node: Instance, new: Registration) {
        if new.credit > 0 {
            self.activity.note_worker(!new.silent);
            self.renewal
                .note_worker((node, new.worker), context.awake_time());
        }
        if new.affinity != Affinity::None && self.name().starts_with(GROUP) {
            self.chores.index_topics();
            self.chores.advance(context, &mut self.copy);
        }
        let lost = self.consumers.register(context, &mut self.copy, node, new);
        self.handle_lost(context, lost);
        self.give(context);
    }

    fn handle_lost(&mut self, context: &mut Context, lost: Lost) {
        let copy = &mut self.copy;
        let workers = self.consumers.pool_mut();
        self.redelivery.handle_lost(context, copy, workers, lost);
    }

    /// Finishes the tasks that worker `by` reports as done.
    pub(super) fn handle_done(&mut self, context: &mut Context, by: WorkerId, tasks: Vec<TaskId>) {
        self.consumers.take_from(&by, &tasks);
        let store = self.copy.states();
        let workers = self.consumers.pool_mut();
        workers.note_done(&by, store, &tasks);
        self.redelivery
            .note_done(store, workers, &tasks, context.now);
        for id in &tasks {
            if let Some(state) = self.store().state(*id) {
                self.consumers.release(*id, state);
                self.counts.done += 1;
            }
        }
        self.copy.finish(context, tasks);
    }

    /// Sets tasks to "in flight at an unknown worker", so that a report of their failure is
    /// accepted whichever worker it names.
    pub(super) fn give_to_nobody(&mut self, tasks: &[TaskId], now: Awake) {
        for id in tasks.iter() {
            self.copy.states().set(*id, State::Given(None, now));
        }
    }

    pub(super) fn handle_failed(&mut self, context: &mut Context, report: FailureReport<'_>) {
        self.redelivery
            .handle_failed(context, &mut self.copy, &mut self.consumers, report);
        self.give(context);
    }

    pub(super) fn handle_working(
        &mut self,
        context: &mut Context,
        by: WorkerId,
        reported: &[ReportedTask],
        waiting: &[TaskId],
    ) {
        let copy = &mut self.copy;
        let consumers = &mut self.consumers;
        reclaims::handle_working(context, copy, consumers, by, reported, waiting);
    }

    pub(super) fn handle_holding(
        &mut self,
        context: &mut Context,
        by: WorkerId,
        tasks: &[ReportedTask],
        is_relayed: bool,
    ) {
        let copy = &mut self.copy;
        let consumers = &mut self.consumers;
        reclaims::handle_holding(context, copy, consumers, by, tasks, is_relayed);
    }

    /// Handles a reconnected worker's request to continue a task that it got over an earlier
    /// connection. Returns whether the task is assigned to that worker again.
    pub(super) fn reclaim(
        &mut self,
        context: &mut Context,
        task: ReportedTask,
        by: WorkerId,
    ) -> bool {
        let is_owner = context.owns(self.name());
        let copy = &mut self.copy;
        let is_reclaimed =
            is_owner && reclaims::reclaim(context, copy, &mut self.consumers, task, by);
        reclaims::note_early_reclaim(context, copy, task);
        is_reclaimed
    }

    /// Appends tasks that come from no pusher: those of a backup, or those that an edge creates
    /// itself.
    pub(super) fn append(&mut self, context: &mut Context, piece: Piece) {
        merge::append(context, &mut self.copy, piece);
        self.activity.attend(context.awake_time());
    }

    /// Notes whether the queue has a replica and workers now, to measure for how long it lacks
    /// either.
    pub(super) fn observe(&mut self, context: &Context) {
        self.copy.observe(context);
        self.activity
            .observe(self.consumers.is_any_active(), context.awake_time());
    }

    /// Runs the timers of the queue. Redelivers tasks that have timed out, makes delayed tasks
    /// ready, resends unacked pieces of a hand-off, and drops tasks that exceed the maximum age.
    pub(super) fn check(&mut self, context: &mut Context) {
        self.assert_invariants(context);
        self.commits.expire(context);
        let now = context.awake_time();
        self.oldest_jobs.review(&self.consumers, now);
        self.redelivery
            .check(context, &mut self.copy, &mut self.consumers);
        self.end_pauses(context);
        let is_ready = self.may_send(context);
        self.handoff.check(context, &mut self.copy, is_ready);
        if context.owns(self.name()) && !context.is_arriving(self.name()) {
            self.sweep.check(context, &mut self.copy);
        }
    }

    /// Makes failed and delayed tasks ready when their time has come.
    pub(super) fn end_pauses(&mut self, context: &mut Context) {
        let allowance = context.steps.allowance();
        let count = self.copy.states().end_pauses(allowance, context.now);
        context.steps.spend(count);
        if count == allowance {
            context.steps.defer(self.name(), context.now);
        }
    }

    /// Tells each node whose published messages wait to be committed here that this group's queue
    /// is full.
    pub(super) fn report_full(&self, context: &mut Context) {
        for node in self.commits.waiting() {
            context.report_full(node, self.name());
        }
    }

    /// Removes tasks from this node's copy of the queue. Their ids are not recorded as finished, so
    /// a merge can bring the tasks back.
    pub(super) fn forget(&mut self, context: &mut Context, tasks: &[TaskId]) {
        self.copy.forget(context, tasks);
    }

    pub(super) fn evict_dead_letters(&mut self, context: &mut Context, count: usize) {
        dead_letters::evict(context, &mut self.copy, count);
    }

    /// Drops the queue's dead letters. Returns its counters of task outcomes, and resets them.
    pub(super) fn clear(&mut self, context: &mut Context) -> Counts {
        let mut counts = std::mem::take(&mut self.counts);
        dead_letters::clear(context, &mut self.copy);
        counts.add(self.redelivery.take_counts());
        counts
    }

    /// Closes the queue at this node: stops any hand-off, and asks the nodes with its replicas to
    /// remove them.
    pub(super) fn close(mut self, context: &mut Context, releases: &mut Releases) {
        self.ask_deferred(context, None);
        self.handoff.stop(context, self.copy.name());
        self.copy.release_all(context, releases);
    }

    /// Panics if the queue's state is inconsistent, for example if an uncommitted task is not
    /// listed for an ack.
    fn assert_invariants(&self, context: &Context) {
        let store = self.store();
        store.assert_indexed();
        let is_awaited = store.uncommitted() <= self.commits.len();
        assert!(is_awaited, "each uncommitted task waits for its ack");
        assert!(self.is_replica_in_place(context));
        let next_owner = self.handoff.next_owner();
        assert!(next_owner.is_none_or(|it| it == context.owner_of(self.name())));
        assert!(!self.activity.is_dormant() || self.is_empty(false));
    }
}
