//! Applies the limits of work queues: the size of each queue, the total size of a node's queues,
//! and the number of its queues.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use bytes::Bytes;

use super::capacity::{Capacity, Intake, NextTask};
use super::queue::OwnedQueue;
use super::registry::Registry;
use super::strays::Strays;
use crate::mesh::Instance;
use crate::names::MESSAGES_OUTBOX;
use crate::output::Output;
use crate::queues::Limits;
use crate::queues::context::Context;
use crate::queues::copy::Store;
use crate::settings::Shares;
use crate::wire::queues::{Message, Registration};

/// A node that has too many queues refuses new ones. It remembers up to this many of them, so that
/// it can ask for their tasks and workers again when it has room.
pub(super) const MAX_REFUSED: usize = 100_000;

/// An edge stores published messages for its hub in a queue. That queue may take the node's byte
/// budget for tasks divided by this number, so that an offline edge still has room for tasks and
/// values.
const OUTBOX_SHARE: usize = 2;

/// A node with little memory defers new tasks once it exceeds its budget by the first number of
/// eighths. From the second number on, it also defers the tasks of draining nodes. In a mesh of
/// three, a node's load grows by half when another node stops.
const DEFER_FROM_EIGHTHS: usize = 1;
const TAKE_LAST_UNTIL_EIGHTHS: usize = 6;

/// Decides which queues and how many tasks this owner accepts.
///
/// **Invariant:** refused tasks and registrations of workers stay at the node that sent them. That
/// node is asked to resend them when there is room, for up to [`MAX_REFUSED`] queues.
/// `queue_counts` has one count of queues for each restricted client in the [`Context`]'s `shares`.
#[derive(Debug)]
pub(super) struct Admission {
    /// The bytes of this node's budget that are free for new tasks. The bytes of removed tasks
    /// become free only at the next tick.
    free_bytes: usize,
    /// Bytes that are still free for tasks from draining nodes. These tasks may exceed the budget,
    /// because their nodes cannot wait for room.
    reserve_bytes: usize,
    /// The queues that have taken a task larger than their share while the budget was used up, each
    /// with its size, and the sum of these sizes.
    oversized: BTreeMap<Bytes, usize>,
    oversized_bytes: usize,
    /// This node's effective byte budget for tasks. It can be above the configured budget after a
    /// failover has brought more tasks than that allows: see [`Admission::note_eviction`].
    ceiling_bytes: usize,
    /// The bytes of this node's tasks and replicas at the last tick.
    used_bytes: usize,
    /// How many bytes tasks and dead letters together may take before dead letters are evicted. It
    /// grows to fit the tasks taken over from other nodes, so that only new pushes cause evictions.
    /// `new_bytes` has the bytes of the pushes committed since the last tick.
    room_bytes: usize,
    new_bytes: usize,
    /// The new queues that this node has refused because it has too many, each with the nodes that
    /// have tasks or workers for it.
    refused: BTreeMap<Bytes, BTreeSet<Instance>>,
    strays: Strays,
    /// For each client with restricted rights, the number of queues whose names match its permitted
    /// prefixes.
    queue_counts: Vec<usize>,
}

impl Admission {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            free_bytes: limits.all_bytes,
            reserve_bytes: limits.all_bytes,
            oversized: BTreeMap::new(),
            oversized_bytes: 0,
            ceiling_bytes: limits.all_bytes,
            used_bytes: 0,
            room_bytes: 0,
            new_bytes: 0,
            refused: BTreeMap::new(),
            strays: Strays::default(),
            queue_counts: Vec::new(),
        }
    }

    /// The number of queues that are refused because the node has too many queues.
    pub(super) fn refused(&self) -> usize {
        self.refused.len()
    }

    pub(super) fn refused_queues(&self) -> impl Iterator<Item = &Bytes> {
        self.refused.keys()
    }

    /// The number of stray queues, which a misconfigured pusher has probably created. Such a queue
    /// has never had a worker, and its tasks consist only of the frame with the queue's name.
    pub(super) fn strays(&self) -> usize {
        self.strays.len()
    }

    pub(super) fn is_stray(&self, queue: &Bytes) -> bool {
        self.strays.contains(queue)
    }

    /// Sets which queue names each restricted client may use. The number of queues of each such
    /// client is recounted at the next tick.
    pub(super) fn set_shares(&mut self, context: &mut Context, shares: Shares) {
        self.queue_counts = vec![0; shares.len()];
        context.shares = shares;
    }

    /// Whether this owner accepts a push from node `from`. It can refuse a push that would create a
    /// queue. `has_bodies` is false if all pushed tasks are empty, which suggests a misconfigured
    /// pusher.
    pub(super) fn accepts_tasks(
        &mut self,
        context: &mut Context,
        queues: &Registry,
        queue: &Bytes,
        from: Instance,
        has_bodies: bool,
    ) -> bool {
        let is_stray = !has_bodies && queues.get_active(queue).is_none();
        if is_stray && !self.strays.admit(context, queue, from) {
            return false;
        }
        if !self.admit_queue(context, queues, queue, from) {
            return false;
        }
        if is_stray {
            self.strays.insert(queue);
        } else if has_bodies {
            self.strays.remove(context, queue);
        }
        true
    }

    /// Whether this owner accepts a worker's registration for a queue. A registration with zero
    /// credit is accepted only if the queue already exists.
    pub(super) fn accepts_worker(
        &mut self,
        context: &mut Context,
        queues: &Registry,
        from: Instance,
        registration: &Registration,
    ) -> bool {
        let queue = &registration.queue;
        if registration.credit == 0 {
            return queues.get_active(queue).is_some();
        }
        let accepts = self.admit_queue(context, queues, queue, from);
        if accepts {
            self.strays.remove(context, queue);
        }
        accepts
    }

    /// Checks a queue that a merge has just created at this node. If all its tasks lack a body,
    /// counts it as *stray*: probably created by a misconfigured pusher. The queue is accepted
    /// either way.
    pub(super) fn note_arrived(&mut self, queue: &Bytes, store: &Store) {
        if store.len() > 0 && store.iter().all(|(_, it)| it.body.is_empty()) {
            // Count the queue as stray (created by mistake), because none of its tasks has a body.
            // It stops counting as stray when a worker registers for it.
            self.strays.insert(queue);
        }
    }

    /// Subtracts the bytes of tasks restored from a backup from the node's free bytes.
    pub(super) fn take(&mut self, bytes: usize) {
        self.free_bytes = self.free_bytes.saturating_sub(bytes);
    }

    /// Updates the node's free bytes after a queue has committed tasks. `capacity` is what the
    /// queue has left unused.
    pub(super) fn note_left(&mut self, queue: &Bytes, capacity: Capacity) {
        self.free_bytes = capacity.free;
        self.reserve_bytes = capacity.reserve;
        self.new_bytes += capacity.taken;
        if let Some(bytes) = capacity.oversized {
            let before = self.oversized.insert(queue.clone(), bytes);
            self.oversized_bytes = self.oversized_bytes + bytes - before.unwrap_or(0);
        }
    }

    /// Computes a queue's current limits from its rule and the node's byte budget, less the room
    /// that is reserved for incoming hand-offs.
    pub(super) fn capacity_of(
        &self,
        context: &Context,
        queues: &Registry,
        queue: &[u8],
    ) -> Capacity {
        if context.mesh.stops_on_disk() {
            // Lift all limits of the queue, because the whole mesh is stopping, and tasks that wait
            // for room would be lost. The nodes no longer read from pushers, so no more tasks
            // follow.
            return Capacity::UNLIMITED;
        }

        let rule = context.rule(queue);
        let limits = &context.limits;
        // Each queue is guaranteed an equal share of the node's byte budget. For the share of an
        // unrestricted queue, count all queues of a restricted client as one, so that such a client
        // cannot shrink that share by creating queues.
        let extra = match context.shares.find(queue) {
            Some(_) => 0,
            None => self
                .queue_counts
                .iter()
                .map(|it| it.saturating_sub(1))
                .sum(),
        };
        let shared_bytes = limits.all_bytes.min(limits.shared_bytes);
        let max_bytes = if queue == MESSAGES_OUTBOX {
            limits.all_bytes / OUTBOX_SHARE
        } else {
            usize::MAX
        };
        let reserved = context.incoming.reserved(queue);
        let tasks = rule
            .tasks
            .unwrap_or(limits.queue_tasks)
            .min(max_bytes / limits.min_task_bytes().max(1));
        let bytes = rule.bytes.unwrap_or(limits.queue_bytes).min(max_bytes);
        let share = shared_bytes / queues.active_len().saturating_sub(extra).max(1);
        let owned = queues.get(queue);
        let next = match owned {
            Some(owned) if self.free_bytes == 0 => owned.next_uncommitted(context.now),
            _ => NextTask::NONE,
        };
        Capacity {
            tasks: tasks.saturating_sub(reserved.items),
            bytes: bytes.saturating_sub(reserved.bytes),
            free: self.free_bytes,
            reserve: self.reserve_bytes,
            share: share.saturating_sub(reserved.bytes),
            spare: self.spare_for(context, owned),
            next,
            oversized: None,
            min_task_bytes: limits.min_task_bytes(),
            taken: 0,
        }
    }

    /// The rules for deferring the new tasks of a queue. `None` if it receives all.
    pub(super) fn intake_of(
        &self,
        context: &Context,
        queues: &Registry,
        queue: &[u8],
    ) -> Option<Intake> {
        if !context.budgets.is_limited() || context.mesh.stops_on_disk() {
            return None;
        }
        let eighth = self.ceiling_bytes / 8;
        let excess = self.used_bytes.saturating_sub(self.ceiling_bytes);
        let is_size_unknown = context.is_new_owner(queue);
        let has_deferred = || queues.get(queue).is_some_and(OwnedQueue::has_deferred);
        let is_over_budget = excess > DEFER_FROM_EIGHTHS * eighth;
        (is_over_budget || is_size_unknown || has_deferred()).then(|| Intake {
            capacity: self.capacity_of(context, queues, queue),
            is_size_unknown,
            takes_last: excess < TAKE_LAST_UNTIL_EIGHTHS * eighth,
        })
    }

    /// The room for tasks that exceed the share of this queue: see [`Capacity::spare`].
    fn spare_for(&self, context: &Context, owned: Option<&OwnedQueue>) -> Option<usize> {
        let max_bytes = context.budgets.large_task_bytes()?;
        let Some(owned) = owned.filter(|it| it.has_free_worker()) else {
            return Some(0);
        };
        // A queue that accepts a task is below its share, so its last large one has gone.
        let finished = self.oversized.get(owned.name()).copied().unwrap_or(0);
        Some(max_bytes.saturating_sub(self.oversized_bytes - finished))
    }

    /// The memory of the large tasks that queues have taken beyond the node's budget.
    pub(super) fn oversized_bytes(&self) -> usize {
        self.oversized_bytes
    }

    /// Whether a queue's uncommitted tasks wait only because of the node's budget, and not because
    /// of the queue's own limits.
    pub(super) fn lacks_room(&self, context: &Context, queues: &Registry, queue: &[u8]) -> bool {
        let Some(owned) = queues.get(queue).filter(|it| it.has_uncommitted()) else {
            return false;
        };

        let capacity = self.capacity_of(context, queues, queue);
        let with_free_budget = Capacity {
            free: 1,
            ..capacity
        };
        capacity.is_full(owned.store()) && !with_free_budget.is_full(owned.store())
    }

    /// Whether this node has reached its limit on the number of queues, and a refused queue waits
    /// to be created.
    pub(super) fn is_at_queue_limit(&self, context: &Context, queues: &Registry) -> bool {
        !self.refused.is_empty() && queues.free_slots(context) == 0
    }

    /// Raises the node's effective byte budget to its current usage, before a group without clients
    /// drops its backlog to make room. So new tasks get the freed room even if a failover has put
    /// the node over its configured budget. Without this, one new task would evict backlogs until
    /// the node is within that budget.
    pub(super) fn note_eviction(&mut self, context: &Context, queues: &Registry) {
        self.ceiling_bytes = self.ceiling_bytes.max(queues.open_bytes(context));
    }

    /// Recomputes how many bytes are free for new tasks, and how many queues each restricted client
    /// has. `replica_bytes` is the bytes of this node's replicas, which reduce the free bytes on a
    /// node with little memory.
    pub(super) fn count_usage(
        &mut self,
        context: &Context,
        queues: &Registry,
        replica_bytes: usize,
    ) {
        let mut queue_counts = vec![0; self.queue_counts.len()];
        if !queue_counts.is_empty() {
            for owned in queues.active() {
                if let Some(share) = context.shares.find(owned.name()) {
                    queue_counts[share] += 1;
                }
            }
        }
        self.queue_counts = queue_counts;
        let open = queues.usage().open_bytes + context.incoming.all_reserved().bytes;
        if open < context.limits.all_bytes {
            self.ceiling_bytes = context.limits.all_bytes;
        }
        self.used_bytes = open + replica_bytes;
        let min_bytes = context.limits.shared_bytes.min(self.ceiling_bytes);
        let room = self
            .ceiling_bytes
            .saturating_sub(replica_bytes)
            .max(min_bytes);
        self.free_bytes = room.saturating_sub(open);
        let max_bytes = self
            .ceiling_bytes
            .saturating_add(context.limits.uncommitted_bytes);
        self.reserve_bytes = max_bytes.saturating_sub(open);

        let open_in = |queue: &Bytes| queues.get(queue).map_or(0, |it| it.store().open().bytes);
        let is_used_up = self.free_bytes == 0;
        self.oversized
            .retain(|queue, bytes| is_used_up && open_in(queue) >= *bytes);
        self.oversized_bytes = self.oversized.values().sum();
    }

    /// Whether this queue exists here, or the limit on the number of queues allows creating it. If
    /// not, remembers node `from`, to ask it for its tasks and workers again when there is room.
    fn admit_queue(
        &mut self,
        context: &mut Context,
        queues: &Registry,
        queue: &Bytes,
        from: Instance,
    ) -> bool {
        if queues.get_active(queue).is_some() {
            return true;
        }
        if self.has_slot(context, queues, queue) {
            if let Some(share) = context.shares.find(queue) {
                self.queue_counts[share] += 1;
            }
            return true;
        }

        let refused = &mut self.refused;
        if refused.len() < MAX_REFUSED || refused.contains_key(queue) {
            let nodes = refused.entry(queue.clone()).or_default();
            if nodes.is_empty() {
                context
                    .outputs
                    .push_back(Output::TooManyQueues(queue.clone()));
            }
            nodes.insert(from);
        }

        false
    }

    /// Whether the limit on the number of queues allows this new queue. A restricted client gets
    /// another queue only while its number of queues is below the number that the node can still
    /// create.
    pub(super) fn has_slot(&self, context: &Context, queues: &Registry, queue: &[u8]) -> bool {
        let share = context.shares.find(queue);
        let client_queues = share.map_or(0, |share| self.queue_counts[share]);
        client_queues < queues.free_slots(context)
    }

    /// Asks nodes to resend the tasks and workers' registrations that this node has refused because
    /// it had too many queues. It asks for as many queues as it can now create.
    pub(super) fn ask_refused(&mut self, context: &mut Context, queues: &Registry) {
        let is_active = |it: &Bytes| queues.get_active(it).is_some();
        self.strays.review(context, is_active);
        let mut asked = BTreeSet::new();
        let admissible = self
            .refused
            .keys()
            .filter(|it| self.has_slot(context, queues, it));
        let free = queues.free_slots(context);
        for queue in admissible.take(free).cloned().collect::<Vec<Bytes>>() {
            for node in self.refused.remove(&queue).unwrap_or_default() {
                let queue = queue.clone();
                context.send(node, Message::PushAgain { queue });
                asked.insert(node);
            }
        }

        for node in asked {
            context.send(node, Message::TellRegistrations);
        }
    }

    /// Evicts dead letters if newly pushed tasks have taken the node over its byte budget. It
    /// evicts from the queues with the most bytes of dead letters, and stops when all dead letters
    /// together fit into `all_dead_bytes`.
    pub(super) fn limit_dead_letters(&mut self, context: &mut Context, queues: &mut Registry) {
        let limits = context.limits;
        let new_bytes = std::mem::take(&mut self.new_bytes);
        let stores = || queues.active().map(|it| it.store());
        let mut evictable = queues
            .usage()
            .dead_bytes
            .saturating_sub(limits.all_dead_bytes);
        let limit = limits.all_bytes.saturating_add(limits.all_dead_bytes);
        if evictable == 0 {
            self.room_bytes = limit;
            return;
        }

        let counted_bytes = |it: &Store| it.dead_bytes().max(it.dead() * limits.min_task_bytes());
        let used = queues.open_bytes(context) + stores().map(counted_bytes).sum::<usize>();
        self.room_bytes = if used > limit {
            self.room_bytes
                .max(limit)
                .max(used.saturating_sub(new_bytes))
        } else {
            limit
        };

        let mut excess = used.saturating_sub(self.room_bytes);
        if excess == 0 {
            return;
        }

        let sizes = queues
            .active()
            .map(|it| (it.store().dead_bytes(), it.name().clone()));
        let mut largest = BinaryHeap::from_iter(sizes);
        while excess > 0
            && evictable > 0
            && let Some((before @ 1.., queue)) = largest.pop()
            && let Some(owned) = queues.get_mut(&queue)
        {
            owned.evict_dead_letters(context, 1);
            let left = owned.store().dead_bytes();
            evictable = evictable.saturating_sub(before - left);
            excess = excess.saturating_sub(limits.min_task_bytes().max(before - left));
            largest.push((left, queue));
        }
    }
}
