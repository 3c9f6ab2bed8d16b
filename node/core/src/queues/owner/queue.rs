//! One queue at its owner. It passes each input to the parts that are concerned.
//!
//! `commits` accepts a task into the `replicated` copy, `delivery` gives it to one of the
//! `consumers`, and `redelivery` takes it back if that one fails. A queue comes with an `arrival`
//! and a `merge`, and goes with a `handoff`.

mod activity;
mod arrival;
mod cancelling;
mod claims;
mod commits;
mod consumers;
mod dead_letters;
mod delivery;
mod feed;
mod handoff;
mod marks;
mod max_age;
mod merge;
mod operations;
mod outage;
mod redelivery;
mod replicated;
mod retry;
mod stats;
mod sticky;
mod time_limit;
mod worker_pool;

use bytes::Bytes;

use self::activity::Activity;
use self::arrival::Arrival;
pub(super) use self::cancelling::Cancellation;
use self::commits::Commits;
use self::consumers::{Consumers, Lost};
use self::feed::Feeds;
use self::handoff::Handoff;
use self::max_age::Sweep;
use self::merge::merge_piece;
pub(super) use self::operations::{running, waiting};
pub(super) use self::redelivery::FailureReport;
use self::redelivery::Redelivery;
use self::replicated::ReplicatedCopy;
use self::worker_pool::WorkerPool;
use super::capacity::Capacity;
use super::releases::Releases;
use crate::mesh::{Awake, Instance, Time, WorkerId};
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::{Ids, QueueCopy, State, Store};
use crate::queues::replica::NO_REPLICA;
use crate::wire::queues::{AckedTask, NewEntry, Piece, Registration, ReportedTask, TaskId};

/// A queue at the node that owns it, or that still has to hand it off.
///
/// **Invariant:** its parts agree, as [`OwnedQueue::assert_invariants`] states.
#[derive(Debug)]
pub(super) struct OwnedQueue {
    copy: ReplicatedCopy,
    commits: Commits,
    consumers: Consumers,
    redelivery: Redelivery,
    arrival: Arrival,
    handoff: Handoff,
    activity: Activity,
    sweep: Sweep,
    /// Without those of dead letters.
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
            sweep: Sweep::default(),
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

    pub(super) fn has_failed_early(&self, id: TaskId) -> bool {
        self.redelivery.has_failed_early(id)
    }

    /// Whether nothing in it waits for a time to pass, or for another node.
    pub(super) fn is_idle(&self) -> bool {
        let waits = self.commits.len() > 0 || self.arrival.has_unacked();
        self.store().len() == 0 && !waits && self.handoff.is_staying()
    }

    /// Whether it has no workers, tasks or pause. Dead letters only count during a hand-off, or if
    /// the node does not need its slot.
    pub(super) fn is_empty(&self, is_slot_needed: bool) -> bool {
        let store = self.store();
        let only_dead = is_slot_needed && self.handoff.is_staying() && store.len() == store.dead();
        (store.len() == 0 || only_dead) && self.workers().is_empty() && !self.is_paused()
    }

    /// Whether an operator has stopped its deliveries.
    pub(super) fn is_paused(&self) -> bool {
        self.copy().finished.is_paused()
    }

    /// Whether no other node needs this one for the queue.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        match context.owns(self.name()) {
            true => self.store().len() == 0,
            // Workers' nodes may still report tasks of queues that were handed off.
            false => self.handoff.is_complete(&self.copy) && self.workers().is_empty(),
        }
    }

    /// Whether it was handed off, and no worker's node reports its tasks here any more.
    pub(super) fn is_vacated(&self) -> bool {
        if !self.handoff.is_complete(&self.copy) {
            return false;
        }
        assert_eq!(self.store().len(), 0, "all tasks were handed off");
        self.workers().is_empty() && self.commits.len() == 0
    }

    /// A pusher's node sends tasks. Returns `false` if tasks before them are missing.
    pub(super) fn push(
        &mut self,
        context: &mut Context,
        from: Instance,
        after: u64,
        tasks: (Vec<NewEntry>, &[AckedTask]),
    ) -> bool {
        self.commits
            .push(context, &mut self.copy, from, after, tasks)
    }

    /// Acks what the replica has, as far as there is room, and gives tasks to workers.
    pub(super) fn advance(&mut self, context: &mut Context, capacity: &mut Capacity) {
        let (acked, before) = (self.feeds().acked_change(context), self.store().open());
        if context.mesh.needs_replica() && self.feeds().replica().is_none() {
            self.commits.release_stopping(context, &self.copy, acked);
        } else {
            self.commits
                .commit(context, &mut self.copy, acked, capacity);
        }
        if self.store().dead() > 0 {
            let count = dead_letters::displaced(context, self.store(), capacity, before);
            self.evict_dead_letters(context, count);
        }
        if self.arrival.has_unacked() && context.owns(self.name()) {
            self.handoff.stop(&mut self.copy);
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

    /// Gives tasks to workers, unless another node owns the queue or may have earlier tasks.
    fn give(&mut self, context: &mut Context) {
        let is_idle = !self.store().has_ready() || self.workers().is_empty() || self.is_paused();
        if is_idle || context.cached_owner_of(self.name()) != context.me {
            return;
        }
        if !context.is_arriving(self.name()) {
            let outage = self.redelivery.outage();
            self.consumers
                .give(context, &mut self.copy, outage, &mut self.counts);
        }
    }

    /// A worker was added, changed or removed.
    pub(super) fn register(&mut self, context: &mut Context, node: Instance, new: Registration) {
        if new.credit > 0 {
            self.activity.note_worker(!new.silent);
        }
        let lost = self.consumers.register(context, &mut self.copy, node, new);
        self.handle_lost(context, lost);
        self.give(context);
    }

    fn handle_lost(&mut self, context: &mut Context, lost: Lost) {
        let (copy, workers) = (&mut self.copy, self.consumers.pool_mut());
        self.redelivery.handle_lost(context, copy, workers, lost);
    }

    /// A worker has done these tasks.
    pub(super) fn handle_done(&mut self, context: &mut Context, by: WorkerId, tasks: Vec<TaskId>) {
        self.consumers.take_from(&by, &tasks);
        let (store, workers) = (self.copy.states(), self.consumers.pool_mut());
        workers.note_done(&by, store, &tasks);
        let outage = self.redelivery.outage_mut();
        outage.note_done(store, workers, &tasks, context.now);
        for id in &tasks {
            if let Some(state) = self.store().state(*id) {
                self.consumers.release(*id, state);
                self.counts.done += 1;
            }
        }
        self.copy.finish(context, tasks);
    }

    /// Lets any worker fail these tasks.
    pub(super) fn give_to_nobody(&mut self, tasks: &[TaskId], now: Awake) {
        tasks
            .iter()
            .for_each(|id| self.copy.states().set(*id, State::Given(None, now)));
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
        let (copy, consumers) = (&mut self.copy, &mut self.consumers);
        claims::handle_working(context, copy, consumers, by, reported, waiting);
    }

    pub(super) fn handle_holding(
        &mut self,
        context: &mut Context,
        by: WorkerId,
        tasks: &[ReportedTask],
        is_relayed: bool,
    ) {
        let (copy, consumers) = (&mut self.copy, &mut self.consumers);
        claims::handle_holding(context, copy, consumers, by, tasks, is_relayed);
    }

    /// A worker claims a task from an earlier connection. Returns whether it gets the task.
    pub(super) fn claim(
        &mut self,
        context: &mut Context,
        task: ReportedTask,
        by: WorkerId,
    ) -> bool {
        let (is_owner, copy) = (context.owns(self.name()), &mut self.copy);
        let is_claimed = is_owner && claims::claim(context, copy, &mut self.consumers, task, by);
        claims::note_early_claim(context, copy, task);
        is_claimed
    }

    /// Merges a piece of another copy.
    pub(super) fn merge(&mut self, context: &mut Context, piece: Piece) {
        let (copy, workers) = (&mut self.copy, self.consumers.pool());
        merge_piece(context, copy, workers, &mut self.redelivery, piece);
        // A group's members may not have registered here yet.
        self.activity.attend(context.awake_time());
    }

    /// All pieces of another copy are merged.
    pub(super) fn end_merge(&mut self) {
        self.copy.states().restore_order();
    }

    /// Adds tasks of a backup.
    pub(super) fn append(&mut self, context: &mut Context, piece: Piece) {
        merge::append(context, &mut self.copy, piece);
        self.activity.attend(context.awake_time());
    }

    /// A piece of a hand-off was just merged.
    pub(super) fn note_piece(&mut self, from: Instance, seq: u64, now: Time) {
        let change = self.feeds().last_change();
        self.arrival.note_piece(from, seq, change, now);
    }

    /// The replica of a dead owner was just merged.
    pub(super) fn note_promoted(&mut self) {
        self.copy.extend_replica();
    }

    /// Hands the queue off if it has another owner.
    pub(super) fn hand_off(&mut self, context: &mut Context) {
        self.handoff.advance(context, &mut self.copy, &self.arrival);
    }

    /// Whether the queue belongs to a node from which it has just arrived, and still stays here.
    pub(super) fn delays_handoff(&self, context: &Context, to: Instance) -> bool {
        self.arrival.has_unacked()
            && self.handoff.is_staying()
            && context.owner_of(self.name()) == to
    }

    /// Begins a hand-off to this node again, if one waits for acks.
    pub(super) fn repeat_handoff(&mut self, context: &mut Context, to: Instance) {
        if self.handoff.is_moving_to(to) {
            self.handoff.stop(&mut self.copy);
            self.hand_off(context);
        }
    }

    /// The next owner and its replica have a piece. Returns whether the hand-off waited for it.
    pub(super) fn handle_moved(&mut self, context: &mut Context, from: Instance, seq: u64) -> bool {
        let was_awaited = self.handoff.handle_ack(context, &mut self.copy, from, seq);
        if was_awaited {
            self.arrival.abandon();
            self.hand_off(context);
        }
        was_awaited
    }

    /// Begins a new replica if it now belongs to another node.
    pub(super) fn choose_replica(&mut self, context: &mut Context, releases: &mut Releases) {
        if self.feeds().replica() != context.replica_of(self.name()) {
            self.begin_replica(context, releases);
        }
    }

    fn begin_replica(&mut self, context: &mut Context, releases: &mut Releases) {
        if let Some(change) = self.copy.begin_replica(context, releases) {
            self.commits.wait_for(change);
            self.arrival.wait_for(change);
        }
    }

    /// A replica includes all changes up to this one. Returns whether that counts for the queue.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        from: Instance,
        seq: u64,
    ) -> bool {
        if seq == NO_REPLICA && self.feeds().replica() == Some(from) {
            // The node has continued with its replica, and may have delivered the tasks.
            self.copy.states().mark_all();
            self.begin_replica(context, releases);
            return false;
        }
        self.copy.handle_ack(context, releases, from, seq)
    }

    /// Moves the replica and the queue to where they belong, and removes the workers of nodes that
    /// have gone.
    pub(super) fn rebalance(&mut self, context: &mut Context, releases: &mut Releases) {
        self.choose_replica(context, releases);
        for lost in self.consumers.remove_lost(context) {
            self.handle_lost(context, lost);
        }
        self.give(context);
        self.hand_off(context);
    }

    /// Marks the tasks that a replica or a pusher's node may have passed on without this node.
    pub(super) fn mark_cut_off(&mut self, context: &Context) {
        let is_cut_off = |node| context.mesh.was_away() || context.mesh.is_cut_off_from(node);
        if self.feeds().nodes().any(is_cut_off) {
            self.copy.states().mark_all();
        } else if context.mesh.is_split() {
            self.commits.mark_unconfirmed(context, self.copy.states());
        }
    }

    pub(super) fn mark_all(&mut self) {
        self.copy.states().mark_all();
    }

    /// There is a new link to a node. Messages on the old one may be lost.
    pub(super) fn handle_link_up(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        peer: Instance,
    ) {
        self.commits.answer_again(context, peer, self.copy.name());
        self.consumers.handle_link_up(peer);
        if self.handoff.is_moving_to(peer) {
            self.handoff.stop(&mut self.copy);
        }
        if self.feeds().replica() == Some(peer) {
            self.begin_replica(context, releases);
        }
        self.hand_off(context);
    }

    /// Notes whether it has a replica and workers now.
    pub(super) fn observe(&mut self, context: &Context) {
        self.copy.observe(context);
        if self.consumers.is_any_active() {
            self.activity.attend(context.awake_time());
        }
    }

    /// Ends everything whose time has passed.
    pub(super) fn check(&mut self, context: &mut Context) {
        self.assert_invariants(context);
        self.commits.expire(context);
        self.redelivery
            .check(context, &mut self.copy, &mut self.consumers);
        if context.owns(self.name()) && !context.is_arriving(self.name()) {
            self.sweep.check(context, &mut self.copy);
        }
    }

    /// Tells the publishers' nodes that wait for room in this group.
    pub(super) fn report_full(&self, context: &mut Context) {
        for node in self.commits.waiting() {
            context.report_full(node, self.name());
        }
    }

    /// Removes tasks from this copy, without finishing them.
    pub(super) fn forget(&mut self, context: &mut Context, tasks: &[TaskId]) {
        self.copy.forget(context, tasks);
    }

    pub(super) fn evict_dead_letters(&mut self, context: &mut Context, count: usize) {
        dead_letters::evict(context, &mut self.copy, count);
    }

    /// Drops its dead letters, and takes its counts.
    pub(super) fn clear(&mut self, context: &mut Context) -> Counts {
        let mut counts = std::mem::take(&mut self.counts);
        dead_letters::clear(context, &mut self.copy);
        counts.add(self.redelivery.take_counts());
        counts
    }

    /// Ends the queue at this node, with its replicas.
    pub(super) fn close(self, context: &mut Context, releases: &mut Releases) {
        self.copy.release_all(context, releases);
    }

    /// Panics if its parts contradict each other.
    fn assert_invariants(&self, context: &Context) {
        let store = self.store();
        store.assert_indexed();
        let is_awaited = store.uncommitted() <= self.commits.len();
        assert!(is_awaited, "each uncommitted task waits for its ack");
        assert_eq!(self.feeds().replica(), context.replica_of(self.name()));
        let next_owner = self.handoff.next_owner();
        assert!(next_owner.is_none_or(|it| it == context.owner_of(self.name())));
        assert!(!self.activity.is_dormant() || self.is_empty(false));
    }
}
