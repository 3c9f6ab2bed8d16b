//! Applies the limits of work queues: for each queue, for all queues of a node, and for their
//! number.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use bytes::Bytes;

use super::capacity::Capacity;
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

/// How many refused queues are remembered, so that their senders can be asked to resend when there
/// is room.
pub(super) const MAX_REFUSED: usize = 100_000;

/// At an edge, the published messages that are stored for the hub take at most the tasks' budget
/// divided by this. An offline edge must still have room for tasks and values.
const OUTBOX_SHARE: usize = 2;

/// Decides which queues and how many tasks this owner accepts.
///
/// **Invariant:** refused tasks and registrations stay at their sender, which is asked to resend
/// when there is room, for up to [`MAX_REFUSED`] queues. `shared` has one count for each entry of
/// `shares` in the [`Context`].
#[derive(Debug)]
pub(super) struct Admission {
    /// Bytes that new tasks may still take. The room of removed tasks is only added at the next
    /// check.
    free_bytes: usize,
    /// Bytes that are still free for tasks from draining nodes. These tasks may exceed the budget,
    /// because their nodes cannot wait for room.
    reserve_bytes: usize,
    /// The effective budget for tasks. It can be above the configured budget while the node has
    /// taken over more than that: see [`Admission::note_eviction`].
    ceiling_bytes: usize,
    /// The room for tasks and dead letters together, which grows by the tasks taken over from other
    /// nodes. `new_bytes` counts the tasks committed since the last check.
    room_bytes: usize,
    new_bytes: usize,
    /// Queues that were refused, and the nodes that have tasks or workers for them.
    refused: BTreeMap<Bytes, BTreeSet<Instance>>,
    strays: Strays,
    /// For each client with restricted rights, the number of queues whose names match its permitted
    /// prefixes.
    shared: Vec<usize>,
}

impl Admission {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            free_bytes: limits.all_bytes,
            reserve_bytes: limits.all_bytes,
            ceiling_bytes: limits.all_bytes,
            room_bytes: 0,
            new_bytes: 0,
            refused: BTreeMap::new(),
            strays: Strays::default(),
            shared: Vec::new(),
        }
    }

    /// The number of queues that are refused because the node has too many queues.
    pub(super) fn refused(&self) -> usize {
        self.refused.len()
    }

    pub(super) fn refused_queues(&self) -> impl Iterator<Item = &Bytes> {
        self.refused.keys()
    }

    /// The number of stray queues, which have only got tasks of one frame, and never a worker.
    pub(super) fn strays(&self) -> usize {
        self.strays.len()
    }

    pub(super) fn is_stray(&self, queue: &Bytes) -> bool {
        self.strays.contains(queue)
    }

    /// Replaces the queue names that restricted clients may use. Their queues are counted at the
    /// next check.
    pub(super) fn set_shares(&mut self, context: &mut Context, shares: Shares) {
        self.shared = vec![0; shares.len()];
        context.shares = shares;
    }

    /// Whether the node accepts tasks for a queue.
    pub(super) fn accepts_tasks(
        &mut self,
        context: &mut Context,
        queues: &Registry,
        queue: &Bytes,
        from: Instance,
        has_bodies: bool,
    ) -> bool {
        let is_stray = !has_bodies && queues.get_active(queue).is_none();
        if is_stray && !self.strays.admit(context, queue, from)
            || !self.accepts(context, queues, queue, from)
        {
            return false;
        }
        if is_stray {
            self.strays.insert(queue);
        } else if has_bodies {
            self.strays.remove(context, queue);
        }
        true
    }

    /// Whether the node accepts a registration. A registration without a credit creates no queue.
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
        let accepts = self.accepts(context, queues, queue, from);
        if accepts {
            self.strays.remove(context, queue);
        }
        accepts
    }

    /// Notes whether a queue that has come from another copy is *stray*: all its tasks lack a body,
    /// which suggests a misconfigured pusher. A queue from another copy is accepted either way.
    pub(super) fn note_arrived(&mut self, queue: &Bytes, store: &Store) {
        if store.len() > 0 && store.iter().all(|(_, it)| it.body.is_empty()) {
            // Count the queue as stray (created by mistake), because none of its tasks has a body.
            // That ends when a worker registers with this owner.
            self.strays.insert(queue);
        }
    }

    /// Subtracts the bytes of tasks restored from a backup from the node's free bytes.
    pub(super) fn take(&mut self, bytes: usize) {
        self.free_bytes = self.free_bytes.saturating_sub(bytes);
    }

    /// Updates the node's free bytes after a queue has committed tasks. `capacity` is what the
    /// queue has left unused.
    pub(super) fn note_left(&mut self, capacity: Capacity) {
        (self.free_bytes, self.reserve_bytes) = (capacity.free, capacity.reserve);
        self.new_bytes += capacity.taken;
    }

    pub(super) fn capacity_of(
        &self,
        context: &Context,
        queues: &Registry,
        queue: &[u8],
    ) -> Capacity {
        if context.mesh.stops_on_disk() {
            // Lift all limits, because the whole mesh is stopping: no pusher is read any more, and
            // tasks that wait for room would be lost.
            return Capacity::UNLIMITED;
        }
        let (rule, limits) = (context.rule(queue), &context.limits);
        // The budget is divided by the number of queues. Count all queues of a client with
        // restricted rights as one, so that it cannot shrink the shares of unrestricted queues.
        let extra = match context.shares.find(queue) {
            Some(_) => 0,
            None => self.shared.iter().map(|it| it.saturating_sub(1)).sum(),
        };
        let shared_bytes = limits.all_bytes.min(limits.shared_bytes);
        let most = match queue == MESSAGES_OUTBOX {
            true => limits.all_bytes / OUTBOX_SHARE,
            false => usize::MAX,
        };
        let reserved = context.incoming.reserved(queue);
        let tasks = rule
            .tasks
            .unwrap_or(limits.queue_tasks)
            .min(most / limits.min_task_bytes().max(1));
        let bytes = rule.bytes.unwrap_or(limits.queue_bytes).min(most);
        let share = shared_bytes / queues.active_len().saturating_sub(extra).max(1);
        Capacity {
            tasks: tasks.saturating_sub(reserved.items),
            bytes: bytes.saturating_sub(reserved.bytes),
            free: self.free_bytes,
            reserve: self.reserve_bytes,
            share: share.saturating_sub(reserved.bytes),
            min_task_bytes: limits.min_task_bytes(),
            taken: 0,
        }
    }

    /// Whether a queue's uncommitted tasks wait only because of the node's budget, and not because
    /// of the queue's own limits.
    pub(super) fn lacks_room(&self, context: &Context, queues: &Registry, queue: &[u8]) -> bool {
        let store = queues.get(queue).map(|it| it.store());
        store
            .filter(|it| it.uncommitted() > 0)
            .is_some_and(|store| {
                let capacity = self.capacity_of(context, queues, queue);
                capacity.is_full(store)
                    && !Capacity {
                        free: 1,
                        ..capacity
                    }
                    .is_full(store)
            })
    }

    /// Whether a new queue is refused because the node has too many queues.
    pub(super) fn lacks_slots(&self, context: &Context, queues: &Registry) -> bool {
        !self.refused.is_empty() && queues.free_slots(context) == 0
    }

    /// Called before a group without members loses its backlog to make room. New tasks get that
    /// room even if the node still exceeds its budget, as it can after a failover. Otherwise, one
    /// new task would cause evictions until the whole excess is gone.
    pub(super) fn note_eviction(&mut self, context: &Context, queues: &Registry) {
        self.ceiling_bytes = self.ceiling_bytes.max(queues.open_bytes(context));
    }

    /// Counts the free bytes, and the queues of restricted clients. If memory is short, the bytes
    /// of `replicas` take room, too.
    pub(super) fn count_usage(&mut self, context: &Context, queues: &Registry, replicas: usize) {
        let mut shared = vec![0; self.shared.len()];
        let shares = queues
            .active()
            .take_while(|_| !self.shared.is_empty())
            .filter_map(|it| context.shares.find(it.name()));
        shares.for_each(|share| shared[share] += 1);
        self.shared = shared;
        let open = queues.usage().open_bytes + context.incoming.all_reserved().bytes;
        if open < context.limits.all_bytes {
            self.ceiling_bytes = context.limits.all_bytes;
        }
        let least = context.limits.shared_bytes.min(self.ceiling_bytes);
        let room = self.ceiling_bytes.saturating_sub(replicas).max(least);
        self.free_bytes = room.saturating_sub(open);
        let most = self
            .ceiling_bytes
            .saturating_add(context.limits.uncommitted_bytes);
        self.reserve_bytes = most.saturating_sub(open);
    }

    /// Whether the node accepts this queue. If not, it asks the sender again when there is room for
    /// another queue.
    fn accepts(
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
                self.shared[share] += 1;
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

    /// Whether the limit on the number of queues allows this new queue. A client with restricted
    /// rights gets another queue only while it has fewer than the node can still add.
    pub(super) fn has_slot(&self, context: &Context, queues: &Registry, queue: &[u8]) -> bool {
        let share = context.shares.find(queue);
        let taken = share.map_or(0, |share| self.shared[share]);
        taken < queues.free_slots(context)
    }

    /// Asks the nodes whose queues were refused to resend their tasks and registrations, for as
    /// many queues as now fit.
    pub(super) fn ask_refused(&mut self, context: &mut Context, queues: &Registry) {
        let is_active = |it: &Bytes| queues.get_active(it).is_some();
        self.strays.review(context, is_active);
        let mut asked = BTreeSet::new();
        let due = self
            .refused
            .keys()
            .filter(|it| self.has_slot(context, queues, it));
        let free = queues.free_slots(context);
        for queue in due.take(free).cloned().collect::<Vec<Bytes>>() {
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

    /// If new tasks have taken the node beyond its room, evicts dead letters from the queues with
    /// the most. Dead letters within `all_dead_bytes` stay.
    pub(super) fn limit_dead_letters(&mut self, context: &mut Context, queues: &mut Registry) {
        let (limits, new) = (context.limits, std::mem::take(&mut self.new_bytes));
        let stores = || queues.active().map(|it| it.store());
        let mut evictable = queues
            .usage()
            .dead_bytes
            .saturating_sub(limits.all_dead_bytes);
        let limit = limits.all_bytes.saturating_add(limits.all_dead_bytes);
        if evictable == 0 {
            return self.room_bytes = limit;
        }
        let counted = |it: &Store| it.dead_bytes().max(it.dead() * limits.min_task_bytes());
        let used = queues.open_bytes(context) + stores().map(counted).sum::<usize>();
        self.room_bytes = match used > limit {
            true => self.room_bytes.max(limit).max(used.saturating_sub(new)),
            false => limit,
        };
        let mut excess = used.saturating_sub(self.room_bytes);
        let sizes = queues.active().filter(|_| excess > 0);
        let sizes = sizes.map(|it| (it.store().dead_bytes(), it.name().clone()));
        let mut largest = BinaryHeap::from_iter(sizes);
        while excess.min(evictable) > 0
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
