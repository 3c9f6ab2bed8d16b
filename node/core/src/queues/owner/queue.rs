//! One queue at its owner. The files in `owned/` have its components, each with the methods that
//! concern it.

pub(crate) mod arrival;
pub(crate) mod claims;
pub(crate) mod commits;
pub(crate) mod delivery;
pub(crate) mod feed;
pub(crate) mod handoff;
pub(crate) mod marks;
pub(crate) mod merge;
pub(crate) mod operations;
pub(crate) mod redelivery;
pub(crate) mod registrations;
pub(crate) mod replication;
pub(crate) mod stats;
pub(crate) mod sticky;
pub(crate) mod worker_pool;

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::arrival::Arrival;
pub(in crate::queues) use self::arrival::{UNACKED, is_arriving};
pub(in crate::queues) use self::claims::CLAIM_TIME;
use self::commits::Commits;
use self::feed::Feeds;
use self::handoff::Phase;
use self::registrations::LeavingWorkers;
pub(in crate::queues) use self::replication::Replication;
use self::sticky::Buckets;
use self::worker_pool::WorkerPool;
use super::capacity::Capacity;
use crate::mesh::{Instance, Pause, Time};
use crate::names::groups::GROUP;
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::QueueCopy;
use crate::wire::queues::{Change, TaskId};

/// A queue at the node that owns it, or that still has to hand it off.
#[derive(Debug, Default)]
pub(in crate::queues) struct OwnedQueue {
    name: Bytes,
    /// Only [`OwnedQueue::change`] adds or removes anything. Who has a task is not replicated.
    copy: QueueCopy,
    commits: Commits,
    workers: WorkerPool,
    leaving: LeavingWorkers,
    feeds: Feeds,
    arrival: Arrival,
    /// Tasks that workers have failed while a hand-off was on its way.
    /// Each has the mark with which this worker had reported it, if it gave the task back.
    failed_early: HashMap<TaskId, Option<u8>, FixedState>,
    phase: Phase,
    /// It is no longer used, and stays only for its finished ids. Users do not see it.
    is_dormant: bool,
    used_at: Time,
    /// When it last had a worker, or when it came here.
    attended_at: Time,
    /// A task has timed out here.
    has_timed_out: bool,
    counts: Counts,
}

impl OwnedQueue {
    pub(in crate::queues) fn new(name: Bytes, now: Time) -> Self {
        let mut owned = Self {
            attended_at: now,
            ..Self::default()
        };
        owned.copy.store.buckets = name.starts_with(GROUP).then(Buckets::default);
        owned.name = name;
        owned
    }

    pub(in crate::queues) fn name(&self) -> &Bytes {
        &self.name
    }

    pub(in crate::queues) fn copy(&self) -> &QueueCopy {
        &self.copy
    }

    /// The copy, to forget its old ids. Each node does that by itself, so it is not replicated.
    pub(in crate::queues) fn copy_to_expire(&mut self) -> &mut QueueCopy {
        &mut self.copy
    }

    pub(in crate::queues) fn workers(&self) -> &WorkerPool {
        &self.workers
    }

    /// Whether a node has its replica, or a former one.
    pub(in crate::queues) fn has_replica_at(&self, node: Instance) -> bool {
        self.feeds.nodes().any(|it| it == node)
    }

    pub(in crate::queues) fn is_dormant(&self) -> bool {
        self.is_dormant
    }

    pub(in crate::queues) fn used_at(&self) -> Time {
        self.used_at
    }

    /// For how long it has had no worker.
    pub(in crate::queues) fn unattended_for(&self, now: Time) -> Time {
        now.saturating_sub(self.attended_at)
    }

    /// Whether nothing in it waits for a time to pass, or for another node.
    pub(in crate::queues) fn is_idle(&self) -> bool {
        let waits = self.commits.len() > 0 || self.arrival.has_unacked();
        self.copy.store.len() == 0 && !waits && self.phase.is_staying()
    }

    /// Whether it has no workers and no tasks. Dead letters only count during a hand-off, or if
    /// the node does not need its slot.
    pub(in crate::queues) fn is_empty(&self, is_slot_needed: bool) -> bool {
        let store = &self.copy.store;
        let only_dead = is_slot_needed && self.phase.is_staying() && store.len() == store.dead();
        (store.len() == 0 || only_dead) && self.workers.is_empty()
    }

    /// Whether no other node needs this one for the queue.
    pub(in crate::queues) fn is_drained(&self, context: &Context) -> bool {
        match context.owns(&self.name) {
            true => self.copy.store.len() == 0,
            // Workers' nodes may still report tasks of queues that were handed off.
            false => self.phase.has_moved() && self.workers.is_empty(),
        }
    }

    /// It is used now. Returns whether it was dormant.
    pub(in crate::queues) fn wake(&mut self, now: Time) -> bool {
        if self.is_dormant {
            self.attended_at = now;
        }
        self.used_at = now;
        std::mem::take(&mut self.is_dormant)
    }

    /// It is no longer used. Returns whether it was active.
    pub(in crate::queues) fn make_dormant(&mut self) -> bool {
        !std::mem::replace(&mut self.is_dormant, true)
    }

    /// Its time without workers begins again.
    pub(in crate::queues) fn attend(&mut self, now: Time) {
        self.attended_at = now;
    }

    /// Drops its dead letters, and takes its counts.
    pub(in crate::queues) fn clear(&mut self, context: &mut Context) -> Counts {
        let dead: Vec<TaskId> = self.copy.store.dead_tasks().map(|(id, _)| id).collect();
        self.forget(context, &dead);
        self.counts.dead_dropped += dead.len() as u64;
        std::mem::take(&mut self.counts)
    }

    /// Acks what the replica has, as far as there is room, and gives tasks to workers.
    pub(in crate::queues) fn advance(&mut self, context: &mut Context, capacity: &mut Capacity) {
        let (acked, store) = (self.feeds.acked_change(context), &mut self.copy.store);
        self.commits
            .commit(context, &self.name, store, acked, capacity);
        if self.arrival.has_unacked() && context.owns(&self.name) {
            self.stop_handoff();
            let is_alone = self.feeds.replica().is_none();
            self.arrival.ack(context, &self.name, acked, is_alone);
        }
        if let Some(journal) = &mut context.journal
            && self.feeds.last_change() > journal.synced.max(journal.writing.seq)
            && (self.commits.len() > 0 || self.arrival.has_unacked())
        {
            journal.queue(&self.name);
            journal.next.is_urgent = true;
        }
        self.give(context);
    }

    /// This node has not run for a while. If the whole machine was suspended, the workers have not
    /// run either, so they get this time in addition.
    pub(in crate::queues) fn handle_pause(&mut self, pause: Pause, now: Time) {
        self.copy.store.skip_pause(pause.length, now);
        self.attended_at = (self.attended_at + pause.length).min(now);
    }

    /// Marks the tasks that a replica or a pusher's node may have passed on without this node.
    pub(in crate::queues) fn mark_cut_off(&mut self, context: &Context, was_away: bool) {
        let is_cut_off = |node| was_away || context.mesh.is_cut_off_from(node);
        if self.feeds.nodes().any(is_cut_off) {
            self.copy.store.mark_all();
        } else if context.mesh.is_split() {
            self.commits.mark_unconfirmed(context, &mut self.copy.store);
        }
    }

    /// There is a new link to a node. Messages on the old one may be lost.
    pub(in crate::queues) fn handle_link_up(
        &mut self,
        context: &mut Context,
        replication: &mut Replication,
        peer: Instance,
    ) {
        self.commits.answer_again(context, peer, &self.name);
        // Tasks that its workers do not report were lost with the old link.
        for worker_id in self.workers.of_node(peer) {
            self.workers.change(&worker_id, |it| it.is_link_new = true);
        }
        if self.phase.is_moving_to(peer) {
            self.stop_handoff();
        }
        if self.feeds.replica() == Some(peer) {
            replication.begin_replica(context, self);
        }
        self.hand_off(context);
    }

    /// Notes whether it has a replica and workers now.
    pub(in crate::queues) fn observe(&mut self, context: &Context) {
        self.feeds.observe(context);
        if !self.workers.is_empty() || self.leaving.is_any_active() {
            self.attended_at = context.now;
        }
    }

    /// Ends everything whose time has passed.
    pub(in crate::queues) fn check(&mut self, context: &mut Context) {
        self.assert_invariants(context);
        if !context.has_ring_changed_lately() {
            // Unlike `HashMap::clear`, this frees its memory.
            self.failed_early = HashMap::default();
        }
        self.commits.expire(context);
        self.redeliver_late(context);
        self.end_reservations(context);
        self.copy.store.end_pauses(context.now);
    }

    /// Applies a change, and sends it to the replica. Nothing else adds or removes tasks.
    fn change(&mut self, context: &mut Context, change: Change) {
        context.note_change(&self.name, &change, &self.copy);
        self.copy.apply(&change, context.now);
        if matches!(change, Change::Merge(_)) {
            self.phase.grow();
        }
        self.feeds.send(context, &self.name, change);
    }

    /// Panics if its components contradict each other.
    fn assert_invariants(&self, context: &Context) {
        let store = &self.copy.store;
        store.assert_indexed();
        let is_awaited = store.uncommitted() <= self.commits.len();
        assert!(is_awaited, "each uncommitted task waits for its ack");
        assert_eq!(self.feeds.replica(), context.replica_of(&self.name));
        let next_owner = self.phase.next_owner();
        assert!(next_owner.is_none_or(|it| it == context.owner_of(&self.name)));
        assert!(!self.is_dormant || store.len() == 0 && self.workers.is_empty());
    }
}
