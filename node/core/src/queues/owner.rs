//! The owner of queues: stores their tasks, replicates them, and gives them to workers.
//!
//! [`QueueOwner`] applies the node's limits, and passes each input to the [`OwnedQueue`] that it
//! concerns. The modules `reports` and `jobs` handle the inputs from workers' nodes, and `copies`
//! those from replicas and other owners. `inquiries` handles questions about single tasks.
//! `operations` and `backup` serve operators.

mod admission;
mod backup;
mod bulk;
mod capacity;
mod copies;
mod former;
mod groups;
mod inquiries;
mod interleaving;
mod jobs;
mod moves;
mod operations;
mod outboxes;
mod presence;
mod queue;
mod registry;
mod releases;
mod reports;
mod schedule;
mod strays;

use bytes::Bytes;

use self::admission::Admission;
pub(crate) use self::backup::Cursor;
use self::former::Searches;
use self::groups::Groups;
pub(super) use self::inquiries::Asker;
use self::inquiries::Unconfirmed;
use self::moves::Moves;
use self::presence::Presence;
pub(super) use self::queue::PushedTasks;
pub use self::queue::{BlockedTopic, FailingTask, LongestJob};
use self::queue::{OwnedQueue, Source};
use self::registry::Registry;
use super::Limits;
use super::context::Context;
use super::copy::{Ids, QueueCopy};
use crate::copies::Moving;
use crate::mesh::{Instance, Time};
use crate::names::MESSAGES_OUTBOX;
use crate::names::groups::GROUP;
use crate::settings::Shares;
use crate::wire::queues::TaskId;

/// This node in its role as the owner of work queues.
///
/// **Invariant:** pushed tasks and workers' registrations reach a queue only if [`Admission`] finds
/// them within the node's limits. Another copy of a queue is merged regardless of the limits,
/// because its tasks were already acked to their pushers.
#[derive(Debug)]
pub(crate) struct QueueOwner {
    queues: Registry,
    admission: Admission,
    groups: Groups,
    searches: Searches,
    pub(super) presence: Presence,
    moves: Moves,
    unconfirmed: Unconfirmed,
    /// The queue for which this node last asked a former owner to send more pieces of a hand-off.
    /// The next request is for a queue after this one, so that the queues take turns.
    last_asked_queue: Bytes,
}

impl QueueOwner {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            queues: Registry::default(),
            admission: Admission::new(limits),
            groups: Groups::default(),
            searches: Searches::default(),
            presence: Presence::default(),
            moves: Moves::default(),
            unconfirmed: Unconfirmed::default(),
            last_asked_queue: Bytes::new(),
        }
    }

    /// Whether this node has handed off all its queues, so that no other node needs it as an owner.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        self.queues.is_drained(context)
    }

    pub(super) fn delays_handoff(&self, context: &Context, to: Instance) -> bool {
        self.queues
            .all()
            .values()
            .any(|it| it.delays_handoff(context, to))
    }

    /// Whether this node owns a queue that has tasks but no complete replica, so that some tasks
    /// may exist only here.
    pub(crate) fn has_only_copies(&self) -> bool {
        self.queues
            .all()
            .values()
            .any(|it| it.store().len() > 0 && !it.feeds().is_complete())
    }

    pub(super) fn moving(&self) -> Moving {
        let mut moving = Moving::default();
        self.queues
            .all()
            .values()
            .for_each(|it| it.add_moving(&mut moving));
        moving
    }

    /// Estimates how many tasks this node still has to hand off, not counting the uncommitted
    /// pushes of its own clients. The estimate can be too low, because a task that was handed off
    /// and then removed here is subtracted twice. So a queue with tasks counts as at least 1.
    pub(super) fn tasks_left(&self, me: Instance) -> usize {
        self.queues
            .all()
            .values()
            .map(|owned| {
                let total = owned.tasks_except_pushes_of(me);
                total.saturating_sub(owned.moved_tasks()).max(total.min(1))
            })
            .sum()
    }

    /// Whether this owner has no queues and no unanswered cancellations, so that a tick has nothing
    /// to check.
    pub(super) fn is_empty(&self) -> bool {
        self.queues.all().is_empty() && self.unconfirmed.is_empty()
    }

    pub(super) fn copy_of(&self, queue: &[u8]) -> Option<&QueueCopy> {
        self.queues.get(queue).map(OwnedQueue::copy)
    }

    pub(super) fn copies(&self) -> impl Iterator<Item = &QueueCopy> {
        self.queues.all().values().map(OwnedQueue::copy)
    }

    /// The finished task ids and idempotency keys of all queues, so that the caller can expire old
    /// ones.
    pub(super) fn ids(&mut self) -> impl Iterator<Item = (&Bytes, Ids<'_>)> {
        self.queues.iter_mut().map(|(name, it)| (name, it.ids()))
    }

    pub(super) fn oversized_bytes(&self) -> usize {
        self.admission.oversized_bytes()
    }

    pub(super) fn set_shares(&mut self, context: &mut Context, shares: Shares) {
        self.admission.set_shares(context, shares);
    }

    /// Keeps groups that have no clients from dropping their messages for `time`, so that the
    /// clients can reconnect. The time is capped at `GROUP_RETURN_TIMEOUT`.
    pub(crate) fn keep_groups(&mut self, time: Time, now: Time) {
        self.groups.keep(time, now);
    }

    /// Notes which groups without clients belong to durable subscribers, whose messages are stored
    /// while they are away. Such subscribers do not ack, but their backlog gets the same long
    /// lifetime as that of a group whose clients ack.
    pub(crate) fn note_durable_groups(&mut self, is_durable: impl Fn(&[u8]) -> bool) {
        self.groups.note_durable(&self.queues, is_durable);
    }

    /// The rest of the grace period after a restart or a restore, during which groups that have no
    /// clients drop no messages.
    pub(crate) fn keeps_groups(&self, now: Time) -> Time {
        self.groups.time_left(now)
    }

    /// Handles tasks that a pusher's node sends to a queue.
    pub(super) fn handle_push(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        pushed: PushedTasks<'_>,
    ) {
        let from = pushed.from;
        let has_bodies = pushed.has_bodies();
        let admission = &mut self.admission;
        let queues = &self.queues;
        if !admission.accepts_tasks(context, queues, queue, from, has_bodies) {
            // This node refuses the queue, so ignore the tasks. The pusher's node keeps them, and
            // stops reading from the pusher when it has too many. For a group, tell that node that
            // the group is full, because publishers must not wait for room.
            if queue.starts_with(GROUP) {
                context.report_full(from, queue);
            }
            return;
        }

        let intake = self.admission.intake_of(context, &self.queues, queue);
        let owned = self.queues.open(context, queue);
        if owned.push(context, intake, pushed) {
            self.advance(context, queue);
        }
    }

    /// Lets the tasks that node `from` has pushed, up to `number`, exceed the queue's limits. That
    /// node is about to stop, so they cannot wait for room.
    pub(super) fn handle_last(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        number: u64,
    ) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.note_last(from, number);
            self.advance(context, queue);
        }
    }

    /// Commits the pushed tasks that have reached the replica, as far as the queue's limits allow.
    /// Then gives ready tasks to workers.
    pub(super) fn advance(&mut self, context: &mut Context, queue: &Bytes) {
        let mut capacity = self.admission.capacity_of(context, &self.queues, queue);
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.advance(context, &mut capacity);
            self.admission.note_left(queue, capacity);
            context.note_advanced(queue);
            self.unconfirmed
                .answer_confirmed(context, queue, Some(owned));
        }
    }

    /// Continues the work on a queue that did not fit into the previous step. Makes delayed tasks
    /// ready, commits and delivers tasks, and sends pieces of the queue to its replica or next
    /// owner.
    pub(super) fn resume(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.end_pauses(context);
            self.advance(context, queue);
            self.send_pieces(context, queue);
        }
    }

    /// Marks tasks as redelivered if a node that is cut off from this one may also have them, as
    /// their replica or their pusher's node. Another owner may get the tasks from that node and
    /// deliver them.
    pub(super) fn mark_cut_off(&mut self, context: &mut Context) {
        for (_, owned) in self.queues.iter_mut() {
            owned.mark_cut_off(context);
        }
    }

    pub(super) fn mark_all(&mut self, context: &mut Context) {
        for (_, owned) in self.queues.iter_mut() {
            owned.mark_all(context);
        }
    }

    /// Moves replicas and queues to the nodes where they belong after the mesh has changed, and
    /// removes the workers of nodes that have gone.
    pub(super) fn rebalance(&mut self, context: &mut Context) {
        self.queues.handle_nodes(context);
        for queue in self.queues.all().keys().cloned().collect::<Vec<_>>() {
            self.queues.rebalance(context, &queue);
            self.advance(context, &queue);
        }
    }

    /// Runs the owner's periodic work. It redelivers tasks that have timed out, continues
    /// hand-offs, and retires unused queues. `replica_bytes` is the size of this node's replicas,
    /// which can reduce the room for new tasks.
    pub(super) fn check(&mut self, context: &mut Context, replica_bytes: usize) {
        self.groups.observe(context);
        self.searches.review(&self.queues);
        self.moves.check(context, &mut self.queues);

        let mut due = self.queues.begin_check(context, self.admission.refused());
        self.admission.limit_dead_letters(context, &mut self.queues);
        self.admission
            .count_usage(context, &self.queues, replica_bytes);

        let victim = self
            .groups
            .choose_victim(context, &self.queues, &self.admission);
        due.extend(victim.iter().chain(self.groups.in_review()).cloned());
        due.sort();
        due.dedup();

        for queue in due {
            if let Some(owned) = self.queues.get_mut(&queue) {
                owned.check(context);
            }
            let needs_room = victim.as_ref() == Some(&queue);
            self.drop_abandoned(context, &queue, needs_room);
            self.advance(context, &queue);
            self.ask_deferred(context, &queue);
            self.report_full_group(context, &queue);
            self.send_pieces(context, &queue);
            self.queues.drop_moved(context, &queue);
            let refused = self.admission.refused();
            self.queues.retire_if_unused(context, &queue, refused);
            self.queues.end_visit(context, &queue);
        }

        self.ask_for_pieces(context);
        self.check_unconfirmed(context);
        self.queues.limit_unused(context);
        self.admission.ask_refused(context, &self.queues);
    }

    /// Only a tick may call this, because only then does the budget count all arriving queues.
    fn ask_deferred(&mut self, context: &mut Context, queue: &Bytes) {
        if self.queues.get(queue).is_some_and(OwnedQueue::has_deferred) {
            let intake = self.admission.intake_of(context, &self.queues, queue);
            let owned = self.queues.get_mut(queue).expect("it was found");
            owned.ask_deferred(context, intake);
        }
    }

    /// If a group's queue is full, tells the publishers' nodes, because messages that ask for an
    /// ack must be refused instead of waiting for room. Each tick repeats this, so it does no harm
    /// if one notification is lost or outdated.
    fn report_full_group(&self, context: &mut Context, queue: &Bytes) {
        let has_publishers = queue.starts_with(GROUP) || queue == MESSAGES_OUTBOX;
        if has_publishers
            && let Some(owned) = self.queues.get(queue)
            && owned.has_uncommitted()
        {
            let capacity = self.admission.capacity_of(context, &self.queues, queue);
            if capacity.is_full(owned.store()) {
                owned.report_full(context);
            }
        }
    }

    /// Handles a group's queue that has lost all its clients. A group has one queue for each topic
    /// prefix, so each message moves to another of these queues that matches it and has clients.
    /// The remaining messages are dropped if the clients have been gone for too long, or other
    /// queues need the room.
    fn drop_abandoned(&mut self, context: &mut Context, queue: &Bytes, needs_room: bool) {
        let Some(mut review) = self.groups.review(context, &self.queues, queue, needs_room) else {
            return;
        };

        // Moved messages would lose their place in the order.
        review.until = self
            .unordered_until(context, queue)
            .filter(|_| !review.needs_room);
        if !review.needs_room && self.awaits_consumer(context, queue) {
            self.groups
                .end_review(context, &self.queues.all()[queue], review);
            return;
        }

        if needs_room {
            self.admission.note_eviction(context, &self.queues);
        }
        let mut removed = Vec::new();
        for (fallback, tasks) in review.next(context, &self.queues, queue) {
            match fallback {
                // A move would deliver the messages of a paused queue.
                Some(_) if self.queues.all()[queue].is_paused() => {}
                Some(fallback) => {
                    self.copy_to_sibling(context, queue, &fallback, &tasks);
                    removed.extend(tasks);
                }
                None => {
                    let groups = &mut self.groups;
                    let queues = &self.queues;
                    removed.extend(groups.give_up(context, queues, queue, tasks, &mut review));
                }
            }
        }

        // Remove the moved messages from this queue only now, after they have entered the group's
        // other queues. In this order, the replica's node has each message at all times.
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.forget(context, &removed);
            if !removed.is_empty() {
                review.change = owned.feeds().last_change();
            }
            self.groups.end_review(context, owned, review);
            owned.activity_mut().note_review(context.awake_time());
        }

        if review.needs_room && self.queues.all()[queue].is_empty(false) {
            self.queues.evict(context, queue);
        }
    }

    /// Adds messages of a group's queue to another queue of that group, under new ids.
    fn copy_to_sibling(&mut self, context: &mut Context, from: &Bytes, to: &Bytes, ids: &[TaskId]) {
        let copy = self.queues.all()[from].copy();
        let pieces = self.groups.copy_with_new_ids(context, copy, ids);
        self.moves.note(from, to, &copy.store, ids, &pieces);
        for piece in pieces {
            self.merge(context, to, |context, owned| {
                owned.merge(context, piece, Source::Paced)
            });
        }
        self.advance(context, to);
    }

    /// Runs `merge`, which adds pieces of another copy to a queue. Creates the queue first if this
    /// node lacks it.
    fn merge(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        merge: impl FnOnce(&mut Context, &mut OwnedQueue),
    ) -> &mut OwnedQueue {
        let was_active = self.queues.get_active(queue).is_some();
        let owned = self.queues.merge(context, queue, merge);
        if !was_active {
            self.admission.note_arrived(queue, owned.store());
        }
        owned
    }

    /// The number of tasks in the queues of this node.
    pub(crate) fn owned_tasks(&self) -> usize {
        self.copies().map(|it| it.store.len()).sum()
    }
}
