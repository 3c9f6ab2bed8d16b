//! The owner of queues: stores their tasks, replicates them, and gives them to workers.
//!
//! [`QueueOwner`] has the state that all queues share, and [`OwnedQueue`] that of one queue.

pub(crate) mod backup;
pub(crate) mod capacity;
pub(crate) mod copies;
pub(crate) mod groups;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod queue;
pub(crate) mod reports;
pub(crate) mod strays;

use std::collections::{BTreeMap, BTreeSet, btree_map};

use bytes::Bytes;

use self::queue::{OwnedQueue, Replication};
use self::strays::Strays;
use super::context::Context;
use super::replica::Replica;
use super::{Counts, Limits};
use crate::mesh::{Instance, Pause, Time};
use crate::wire::queues::{AckedTask, NewEntry, Piece};

/// When an empty queue becomes dormant.
const DORMANT_AFTER: Time = Time::from_secs(600);
/// When it does so if the node has many queues.
const DORMANT_AFTER_IF_MANY: Time = Time::from_secs(60);
/// Each check includes one in so many idle queues, because a node can have thousands of them.
const IDLE_SHARE: usize = 10;

#[derive(Debug)]
pub(super) struct QueueOwner {
    pub(super) queues: BTreeMap<Bytes, OwnedQueue>,
    replication: Replication,
    /// How many of the queues are dormant.
    dormant: usize,
    /// The last number of a task that has moved to another queue of its group.
    last_moved: u64,
    /// Bytes that tasks may still take, without those of tasks removed since the last check.
    free_bytes: usize,
    /// Queues that were refused, and the nodes that have tasks or workers for them.
    refused: BTreeMap<Bytes, BTreeSet<Instance>>,
    pub(super) strays: Strays,
    /// How many queues belong to the share of each restricted client.
    pub(super) shared: Vec<usize>,
    /// Counts of queues that are no longer here.
    pub(super) past: Counts,
    /// When this node was last cut off from another one.
    split_at: Option<Time>,
    /// Until then, groups without members keep their messages.
    pub(super) keeps_groups_until: Time,
    /// Which idle queues are checked next, below [`IDLE_SHARE`].
    turn: usize,
}

impl QueueOwner {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            queues: BTreeMap::new(),
            replication: Replication::default(),
            dormant: 0,
            last_moved: 0,
            free_bytes: limits.all_bytes,
            refused: BTreeMap::new(),
            strays: Strays::default(),
            shared: Vec::new(),
            past: Counts::default(),
            split_at: None,
            keeps_groups_until: Time::ZERO,
            turn: 0,
        }
    }

    /// The queues that users see.
    pub(super) fn active(&self) -> impl Iterator<Item = &OwnedQueue> {
        self.queues.values().filter(|it| !it.is_dormant())
    }

    /// Their number.
    pub(super) fn len(&self) -> usize {
        self.queues.len() - self.dormant
    }

    /// One of them.
    pub(super) fn get(&self, queue: &[u8]) -> Option<&OwnedQueue> {
        self.queues.get(queue).filter(|it| !it.is_dormant())
    }

    /// The queue with this name, which is created if necessary.
    fn open(&mut self, context: &mut Context, queue: &Bytes) -> &mut OwnedQueue {
        let owned = match self.queues.entry(queue.clone()) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => {
                let owned = entry.insert(OwnedQueue::new(queue.clone(), context.now));
                self.replication.choose_replica(context, owned);
                owned
            }
        };
        self.dormant -= usize::from(owned.wake(context.now));
        context.start_ticking();
        owned
    }

    /// A pusher's node sends tasks. `after` is the number of the task before them.
    pub(super) fn handle_push(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        after: u64,
        (tasks, acked): (Vec<NewEntry>, &[AckedTask]),
    ) {
        let has_bodies = !acked.is_empty() || tasks.iter().any(|it| !it.task.body.is_empty());
        let is_stray = !has_bodies && self.get(queue).is_none();
        if is_stray && !self.strays.admit(context, queue, from)
            || !self.accepts(context, queue, from)
        {
            // The tasks stay at their pusher's node, which then stops reading from the pusher.
            return;
        }
        if is_stray {
            self.strays.insert(queue);
        } else if has_bodies {
            self.strays.remove(context, queue);
        }
        if self
            .open(context, queue)
            .push(context, from, after, (tasks, acked))
        {
            self.advance(context, queue);
        }
    }

    /// Gives the dead letters of a queue to workers again. Returns their number.
    pub(super) fn retry(&mut self, context: &mut Context, queue: &Bytes) -> usize {
        let owned = self.queues.get_mut(queue);
        owned.map_or(0, |it| it.retry(context))
    }

    /// Merges pieces of another copy into a queue. Old finished ids alone do not wake it.
    fn merge(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        pieces: impl IntoIterator<Item = Piece>,
    ) -> &mut OwnedQueue {
        let was_active = self.get(queue).is_some();
        let owned = self.open(context, queue);
        for piece in pieces {
            owned.merge(context, piece);
        }
        let age = owned.copy().finished.age(context.now);
        let is_old = age.is_some_and(|age| age >= DORMANT_AFTER_IF_MANY);
        let is_dormant = !was_active && is_old && owned.copy().store.len() == 0;
        let store = &owned.copy().store;
        if !was_active && store.len() > 0 && store.iter().all(|(_, it)| it.body.is_empty()) {
            // Its workers would register with this owner, too.
            self.strays.insert(queue);
        }
        self.dormant += usize::from(is_dormant);
        let owned = self.queues.get_mut(queue).expect("it was just opened");
        if is_dormant {
            owned.make_dormant();
        }
        owned
    }

    /// Acks what the replica has, as far as there is room, and gives tasks to workers.
    pub(super) fn advance(&mut self, context: &mut Context, queue: &Bytes) {
        let mut capacity = self.capacity_of(context, queue);
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.advance(context, &mut capacity);
            self.free_bytes = capacity.free;
        }
    }

    /// This node has not run for a while.
    pub(super) fn handle_pause(&mut self, context: &mut Context, pause: Pause) {
        for owned in self.queues.values_mut() {
            owned.handle_pause(pause, context.now);
        }
    }

    /// Marks the tasks that a replica or a pusher's node may have passed on without this node.
    pub(super) fn mark_cut_off(&mut self, context: &Context, was_paused: bool) {
        let was_away = was_paused || context.mesh.may_be_replaced(context.now);
        for owned in self.queues.values_mut() {
            owned.mark_cut_off(context, was_away);
        }
    }

    /// The ring has changed.
    pub(super) fn handle_ring(&mut self, context: &Context) {
        for owned in self.queues.values_mut() {
            owned.handle_ring(context);
        }
    }

    /// Continues with replicas that have no owner. The next check hands off those of other owners.
    pub(super) fn adopt(&mut self, context: &mut Context, orphans: Vec<(Bytes, Replica)>) {
        for (queue, replica) in orphans {
            self.promote(context, &queue, replica);
        }
    }

    /// Moves replicas and queues to the nodes where they belong after the mesh has changed, and
    /// removes the workers of nodes that have gone.
    pub(super) fn rebalance(&mut self, context: &mut Context) {
        self.replication.handle_nodes(context);
        for queue in self.names() {
            if let Some(owned) = self.queues.get_mut(&queue) {
                self.replication.choose_replica(context, owned);
                owned.remove_lost_workers(context);
                owned.hand_off(context);
            }
            self.advance(context, &queue);
        }
    }

    /// There is a new link to a node. Messages on the old one may be lost.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for owned in self.queues.values_mut() {
            owned.handle_link_up(context, &mut self.replication, peer);
        }
        self.replication.forget_again(context, peer);
        // This must come after the new replicas above, so that the peer only reports those that it
        // really lacks.
        self.list_replicas(context, peer);
    }

    /// A node has a new link to this one, so that it can receive lists and hand-offs again.
    pub(super) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        self.list_replicas(context, peer);
        for owned in self.queues.values_mut() {
            owned.repeat_handoff(context, peer);
        }
    }

    /// Checks queues for late tasks and for tasks that belong to another owner, and retires those
    /// that are no longer used.
    pub(super) fn check(&mut self, context: &mut Context) {
        if context.mesh.is_split() {
            self.split_at = Some(context.now);
        }
        for owned in self.queues.values_mut() {
            owned.observe(context);
        }
        self.count_usage(context);
        for queue in self.due(context) {
            if let Some(owned) = self.queues.get_mut(&queue) {
                owned.check(context);
            }
            self.drop_abandoned(context, &queue);
            self.advance(context, &queue);
            if let Some(owned) = self.queues.get_mut(&queue) {
                owned.hand_off(context);
            }
            self.drop_moved(context, &queue);
            if !self.is_used(context, &queue) {
                self.retire(context, &queue);
            }
        }
        self.limit_dormant(context);
        self.ask_refused(context);
    }

    /// Whether there is nothing to check.
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Whether everything is handed over, so that no other node needs this one as an owner.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        self.replication.is_idle() && self.queues.values().all(|it| it.is_drained(context))
    }

    /// The queues to check now.
    fn due(&mut self, context: &Context) -> Vec<Bytes> {
        self.turn = (self.turn + 1) % IDLE_SHARE;
        // Even an empty queue may have to move to another owner.
        let all = context.has_ring_changed_lately();
        let queues = self.queues.values().enumerate();
        let due =
            queues.filter(|(index, it)| all || !it.is_idle() || index % IDLE_SHARE == self.turn);
        due.map(|(_, it)| it.name().clone()).collect()
    }

    fn names(&self) -> Vec<Bytes> {
        self.queues.keys().cloned().collect()
    }

    fn is_used(&self, context: &Context, queue: &Bytes) -> bool {
        let dormant_after = match self.len() > context.limits.queues / 2 {
            true => DORMANT_AFTER_IF_MANY,
            false => DORMANT_AFTER,
        };
        // Dead letters do not keep a queue while others wait for its slot.
        let is_full = self.len() + self.refused.len() > context.limits.queues;
        self.get(queue).is_some_and(|owned| {
            !owned.is_empty(is_full) || context.now < owned.used_at() + dormant_after
        })
    }

    /// Makes a queue dormant at once if it has no tasks and no workers.
    pub(super) fn retire_if_empty(&mut self, context: &mut Context, queue: &Bytes) {
        if self.get(queue).is_some_and(|it| it.is_empty(false)) {
            self.retire(context, queue);
        }
    }

    /// Makes an unused queue dormant. It is removed when its ids have expired.
    fn retire(&mut self, context: &mut Context, queue: &Bytes) {
        let Some(owned) = self.queues.get_mut(queue) else {
            return;
        };
        if owned.make_dormant() {
            self.dormant += 1;
            self.past.add(owned.clear(context));
        }
        if owned.copy().is_empty() && owned.is_idle() {
            self.drop_queue(context, queue);
        }
    }

    /// Removes the oldest dormant queues if there are more than the node may have active ones.
    fn limit_dormant(&mut self, context: &mut Context) {
        let Some(excess @ 1..) = self.dormant.checked_sub(context.limits.queues) else {
            return;
        };
        let dormant = self
            .queues
            .values()
            .filter(|it| it.is_dormant() && it.is_idle());
        let mut dormant: Vec<_> = dormant
            .map(|it| (it.used_at(), it.name().clone()))
            .collect();
        dormant.sort_unstable();
        for (_, queue) in dormant.into_iter().take(excess) {
            if let Some(age) = self.queues[&queue].copy().finished.age(context.now) {
                context.note_forgotten(&queue, age);
            }
            self.drop_queue(context, &queue);
        }
    }

    /// Removes a queue without tasks.
    fn drop_queue(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(mut owned) = self.queues.remove(queue) {
            assert_eq!(owned.copy().store.len(), 0, "no task is dropped unnoticed");
            self.dormant -= usize::from(owned.is_dormant());
            context.note_dropped(queue, &owned.copy().store);
            self.past.add(owned.clear(context));
            self.replication.release_all(context, &mut owned);
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::wire::queues::{Carried, Entry, Standing, TaskId};

    #[test]
    fn idle_queues_are_checked_in_turn() {
        let limits = Limits::default();
        let mut context = Context::new(Instance(1), limits);
        context.now = Time::from_secs(10);
        let mut owner = QueueOwner::new(&limits);
        for number in 0..2 * IDLE_SHARE as u8 {
            owner.open(&mut context, &Bytes::from(vec![number]));
        }
        let busy = Bytes::from_static(&[7]);
        let task = Carried {
            id: TaskId {
                origin: 1,
                number: 1,
            },
            attempt: 0,
            standing: Standing::Ready,
            body: Bytes::new().into(),
        };
        let piece = Piece::of_tasks(vec![Entry::alone(task)]);
        owner.merge(&mut context, &busy, [piece]);
        let mut checks: BTreeMap<Bytes, usize> = BTreeMap::new();
        for queue in (0..IDLE_SHARE).flat_map(|_| owner.due(&context)) {
            *checks.entry(queue).or_default() += 1;
        }
        assert_eq!(checks.remove(&busy), Some(IDLE_SHARE));
        assert_eq!(checks.len(), 2 * IDLE_SHARE - 1);
        assert!(checks.values().all(|count| *count == 1));
    }
}
