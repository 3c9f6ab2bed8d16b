//! How the owner accepts pushed tasks, and acks them when its replica has them, too.

mod deferral;

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;
use foldhash::fast::RandomState;

use self::deferral::Deferred;
use super::replicated::ReplicatedCopy;
use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::mesh::{Instance, Time};
use crate::names::groups::GROUP;
use crate::names::{MESSAGES_OUTBOX, VALUES_OUTBOX};
use crate::queues::context::Context;
use crate::queues::copy::{QueueCopy, State, Store, key_in};
use crate::queues::owner::capacity::{Capacity, NextTask};
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::{COMMIT_CONFIRMED_AFTER, GONE_PUSHER_LIFETIME};
use crate::wire::queues::{
    AckedTask, Attempts, Carried, Change, Entry, IdRange, Message, MessageId, NewEntry, Note,
    Piece, Standing, TaskId,
};

/// The tasks that a pusher's node sends to a queue in one message.
#[derive(Debug)]
pub(in crate::queues) struct PushedTasks<'a> {
    /// The pusher's node.
    pub(in crate::queues) from: Instance,
    /// The number of that node's preceding task for this queue, which reveals whether tasks were
    /// lost in between.
    pub(in crate::queues) after: u64,
    pub(in crate::queues) tasks: Vec<NewEntry>,
    pub(in crate::queues) acked: &'a [AckedTask],
}

impl PushedTasks<'_> {
    pub(in crate::queues::owner) fn has_bodies(&self) -> bool {
        !self.acked.is_empty() || self.tasks.iter().any(|it| !it.task.body.is_empty())
    }
}

/// Tracks which tasks of each pusher's node a queue has received and committed.
///
/// **Invariant:** the ack of a task also covers all earlier tasks from the same node. So a node's
/// tasks are accepted without gaps, and committed in order once the replica and the disk have them.
#[derive(Debug, Default)]
pub(super) struct Commits {
    origins: BTreeMap<Instance, Origin>,
    /// The pushed tasks that this owner has yet to ack to their pushers' nodes, in the order of
    /// their arrival.
    unacked: VecDeque<UnackedTask>,
}

#[derive(Clone, Copy, Debug)]
struct UnackedTask {
    /// The id under which the pusher's node has sent the task, and expects the ack.
    pushed: TaskId,
    /// The number of the queue's change that replicates this task. The task is acked only when the
    /// replica and the disk have that change.
    change: ChangeSeq,
    /// The task's id in the queue. It is usually the id under which it was `pushed`. But a task
    /// from an edge keeps the id that it had there, and a duplicate has the id of the original
    /// task.
    id: TaskId,
    /// The task arrived while another node owned the queue. It may miss the hand-off for which that
    /// node waits, so an early ack would let the pusher's later tasks overtake it there.
    is_stray: bool,
}

impl UnackedTask {
    /// The caller sets `change` when it has made that change.
    fn new(pushed: TaskId, id: TaskId, is_stray: bool) -> Self {
        Self {
            pushed,
            change: ChangeSeq::ZERO,
            id,
            is_stray,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Origin {
    /// The number of the last task received from this pusher's node. `committed` is the number of
    /// that node's last committed task.
    received: u64,
    committed: u64,
    /// The number of the last task that this owner has taken over without a replica, so that the
    /// pusher's node can finish its drain. [`Message::Unreplicated`] has told that node so.
    released: u64,
    /// The tasks from this pusher's node up to this number may exceed the queue's limits, because
    /// that node is draining and cannot wait for room. See [`Message::LastTasks`].
    last: u64,
    /// The last task number whose ack the pusher's node has surely received.
    confirmed: u64,
    /// A task number whose ack was sent, but may not have reached the pusher's node yet. The ack
    /// counts as received at `confirm_at`, if that node stays in contact until then.
    next_confirmed: u64,
    confirm_at: Time,
    /// Whether this owner has found tasks from the pusher's node missing, and has asked that node
    /// to resend all its uncommitted tasks.
    is_asked: bool,
    deferred: Option<Deferred>,
    gone_since: Option<Time>,
}

impl Commits {
    /// The number of pushed tasks that this owner has yet to ack.
    pub(super) fn len(&self) -> usize {
        self.unacked.len()
    }

    /// The change for which the ack of the oldest unacked task waits.
    pub(super) fn first_unacked(&self) -> Option<ChangeSeq> {
        self.unacked.front().map(|it| it.change)
    }

    /// The number of tasks that `node` has pushed to this queue and still stores itself, because it
    /// waits for this owner's ack.
    pub(super) fn held_by(&self, node: Instance) -> usize {
        let released = self.origins.get(&node).map_or(0, |it| it.released);
        self.unacked
            .iter()
            .map(|it| it.pushed)
            .filter(|it| it.origin == node.0 && it.number > released)
            .count()
    }

    /// The pushers' nodes that have uncommitted tasks in this queue.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Instance> {
        self.origins
            .iter()
            .filter(|(_, it)| it.committed < it.received || it.deferred.is_some())
            .map(|(node, _)| *node)
    }

    /// Makes the pending acks for all pushed tasks wait until the queue's new replica has the
    /// change `seq`. With that change, the new replica has these tasks.
    pub(super) fn wait_for(&mut self, seq: ChangeSeq) {
        self.unacked.iter_mut().for_each(|it| it.change = seq);
    }

    /// Sends the pusher's node `peer` the last ack of its tasks again. If this owner has asked it
    /// to resend missing tasks, repeats that request, too. Both may have been lost with the
    /// previous session.
    pub(super) fn resend_ack(&mut self, context: &mut Context, peer: Instance, queue: &Bytes) {
        if let Some(origin) = self.origins.get_mut(&peer) {
            origin.released = 0;
            let queue = queue.clone();
            context.ack_committed(peer, queue.clone(), origin.committed);
            if origin.is_asked {
                context.send(peer, Message::PushAgain { queue });
            }
        }
    }

    /// Lets the tasks that node `from` has pushed, up to `number`, exceed the queue's limits. That
    /// node is draining, and cannot wait for room.
    pub(super) fn note_last(&mut self, from: Instance, number: u64) {
        if let Some(origin) = self.origins.get_mut(&from) {
            origin.last = number;
        }
    }

    /// The pushed tasks that this owner has yet to ack.
    pub(super) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.unacked.iter().map(|it| it.id)
    }

    /// The ranges of tasks whose acks may not have reached their pushers' nodes, because those
    /// nodes are cut off from this one. Such a node may send the tasks to another owner, too.
    pub(super) fn unconfirmed_ranges(&self, context: &Context) -> impl Iterator<Item = IdRange> {
        self.origins
            .iter()
            .filter(|(_, it)| it.confirmed < it.received)
            .filter(|(node, _)| context.mesh.is_cut_off_from(**node))
            .map(|(node, progress)| IdRange {
                origin: node.0,
                first: progress.confirmed + 1,
                last: u64::MAX,
            })
    }

    /// Adds the tasks that a node has pushed to the queue, except those that it already has or has
    /// finished. Such duplicates are still acked later, like the new tasks. Returns `false`, and
    /// adds nothing, if that node's preceding task has not arrived.
    pub(super) fn push(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        pushed: PushedTasks<'_>,
    ) -> bool {
        let PushedTasks {
            from,
            after,
            tasks,
            acked,
        } = pushed;
        let Some(tasks) = self.receive(context, from, copy.name(), after, tasks) else {
            return false;
        };

        // Mark tasks as redelivered if their sender was cut off: another owner may have them, too.
        let is_in_doubt = context.mesh.is_apart_from(from);
        let is_group = holds_published_messages(copy.name());
        let mut keys = HashSet::with_capacity_and_hasher(acked.len(), RandomState::default());
        let mut piece = Piece::of_message_ids(Vec::with_capacity(acked.len()));
        piece.tasks.reserve(tasks.len());

        let origin = from.0;
        let first = self.unacked.len();
        let is_stray = !context.owns(copy.name());
        copy.ids().messages.expire(context.now);

        for NewEntry { previous, task } in tasks {
            let copy = copy.content();
            let number = task.number;
            let at = acked.binary_search_by_key(&number, |it| it.number);
            let age = AckedTask::age_in(acked, number);
            let acked = at.ok().map(|at| acked[at]);
            let pushed = TaskId { origin, number };
            let id = acked.and_then(AckedTask::own_id).unwrap_or(pushed);
            let unacked = UnackedTask::new(pushed, id, is_stray);
            self.unacked.push_back(unacked);
            if copy.store.contains(id) || copy.finished.contains(id) {
                continue;
            }

            let mut is_redelivered = task.again || is_in_doubt;
            // Read an idempotency key from the body only for published messages. The body of a
            // pushed task may contain similar bytes by chance.
            let body_key = if is_group { key_in(&task.body) } else { None };
            let push_key = acked.filter(|_| id == pushed).map(|it| it.key);
            if let Some(key) = body_key.or(push_key) {
                if copy.has_message(key) || !keys.insert(key) {
                    self.redirect_to_original(copy, key);
                    continue;
                }
                is_redelivered |= copy.deduplication.is_recent(key);
                piece.message_ids.push(MessageId::new(key, id));
            }

            let delay = acked.map(|it| it.held_ms()).filter(|ms| *ms > 0);
            piece.notes.extend(delay.map(|ms| (id, Note::Delay(ms))));
            piece.ages.extend(age.map(|ms| (id, ms)));

            let task = Carried {
                id,
                attempt: Attempts::NONE.flagged_if(is_redelivered),
                standing: Standing::Ready,
                body: task.body,
            };
            piece.tasks.push(Entry { previous, task });
        }

        // If a push repeats a task that the queue has, send that task ahead of any backfill. The
        // ack promises two copies, and a new replica may still lack the task.
        copy.send_early(
            context,
            self.unacked.range(first..).map(|it| it.id),
            Change::Merge,
        );
        if !piece.tasks.is_empty() {
            copy.change(context, Change::Merge(piece));
        }

        let seq = copy.feeds().last_change();
        let new = self.unacked.range_mut(first..);
        new.for_each(|it| it.change = seq);
        true
    }

    /// Points the pending ack of the push just received, which is a duplicate, to the original task
    /// with the same idempotency `key`. So the push is acked only when the original is committed.
    fn redirect_to_original(&mut self, copy: &QueueCopy, key: u128) {
        let original = copy
            .deduplication
            .tasks(key)
            .iter()
            .find(|id| copy.store.contains(**id));
        if let Some(original) = original
            && let Some(last) = self.unacked.back_mut()
        {
            last.id = *original;
        }
    }

    /// The task that would be committed next.
    pub(super) fn next(&self, store: &Store, now: Time) -> NextTask {
        if let Some(first) = self.unacked.front()
            && store.state(first.id) == Some(State::Uncommitted)
        {
            return NextTask::of(store, first.id, now);
        }
        self.next_deferred().unwrap_or(NextTask::NONE)
    }

    /// Commits the pushed tasks that are replicated, as far as `capacity` allows. `acked` is the
    /// last change that the replica and the disk have.
    pub(super) fn commit(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        acked: ChangeSeq,
        capacity: &mut Capacity,
    ) {
        invariant("no task is acked before its sync", || {
            acked <= context.synced()
        });
        invariant("no task is acked without a required replica", || {
            !context.mesh.needs_replica() || copy.feeds().replica().is_some()
        });

        let has_moved = !self.unacked.is_empty() && !context.owns(copy.name());
        let store = copy.states();
        let origins = &mut self.origins;
        let unacked = &mut self.unacked;
        let mut numbers: BTreeMap<Instance, u64> = BTreeMap::new();
        let mut try_commit = |task: &UnackedTask, is_last: bool| {
            let UnackedTask { pushed, id, .. } = *task;
            if task.change > acked || task.is_stray && has_moved && store.contains(id) {
                return false;
            }
            if store.state(id) == Some(State::Uncommitted) {
                capacity.next = NextTask::of(store, id, context.now);
                let may_use_reserve = is_last && capacity.reserve > 0;
                if capacity.is_full(store) && !may_use_reserve {
                    return false;
                }
                capacity.use_bytes(capacity.next.bytes);
                store.set(id, State::Ready);
            }
            let last = numbers.entry(Instance(pushed.origin)).or_default();
            *last = pushed.number.max(*last);
            true
        };
        while unacked.front().is_some_and(|it| try_commit(it, false)) {
            unacked.pop_front();
        }

        // Commit the tasks of draining nodes even if the queue is full, because these nodes cannot
        // wait. They overtake the tasks of other nodes, which go on waiting for room.
        for (node, origin) in origins.iter().filter(|(_, it)| it.committed < it.last) {
            let mut may_continue = true;
            unacked.retain(|task| {
                if task.pushed.origin != node.0 {
                    return true;
                }
                may_continue =
                    may_continue && task.pushed.number <= origin.last && try_commit(task, true);
                !may_continue
            });
        }

        unacked.shrink();
        for (node, number) in numbers {
            let origin = origins.entry(node).or_default();
            origin.committed = origin.committed.max(number);
            context.ack_committed(node, copy.name().clone(), number);
        }
    }

    /// Lets draining nodes stop while the queue lacks a required replica, and so cannot commit
    /// their pushes. Once this owner's disk has `synced` all changes of the queue, it tells these
    /// nodes that they need not keep their tasks.
    pub(super) fn release_stopping(
        &mut self,
        context: &mut Context,
        copy: &ReplicatedCopy,
        synced: ChangeSeq,
    ) {
        // Limit the unreplicated tasks that this owner takes over from draining nodes, because
        // their clients go on pushing. Allow twice the byte limit of a queue, because the queue may
        // already be full.
        let is_full = copy.store().bytes() / 2 > context.limits.queue_bytes;
        if is_full || synced < copy.feeds().last_change() {
            return;
        }
        for (node, origin) in &mut self.origins {
            let mesh = &context.mesh;
            let is_new = origin.received > origin.committed.max(origin.released);
            if is_new && mesh.is_stopping(*node) {
                origin.released = origin.received;
                let queue = copy.name().clone();
                let number = origin.received;
                context.send(*node, Message::Unreplicated { queue, number });
            }
        }
    }

    /// Notes a batch of pushed tasks as received, and returns those that node `from` has not sent
    /// before. If that node's preceding task, number `after`, has not arrived, asks for a resend
    /// and returns `None`.
    fn receive(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        after: u64,
        mut tasks: Vec<NewEntry>,
    ) -> Option<Vec<NewEntry>> {
        let origin = self.origins.entry(from).or_default();
        if after > origin.received {
            // Earlier tasks from this pusher's node are missing. Refuse the batch, because its
            // cumulative ack would cover the missing tasks, too. Ask for a resend only once, since
            // that node may already have sent more batches.
            if origin.deferred.is_none() && !origin.is_asked {
                origin.is_asked = true;
                let queue = queue.clone();
                context.send(from, Message::PushAgain { queue });
            }
            return None;
        }

        origin.is_asked = false;
        let first = tasks.first();
        if first.is_some_and(|it| it.task.number <= origin.committed) {
            // Send the last ack again. The pusher's node has resent a committed task, so it must
            // have missed that ack.
            context.ack_committed(from, queue.clone(), origin.committed);
        }

        tasks.retain(|it| it.task.number > origin.received);
        origin.received = tasks.last().map_or(origin.received, |it| it.task.number);
        Some(tasks)
    }

    /// Counts the acks of pushed tasks as received once the pusher's node has stayed in contact for
    /// long enough. Also forgets the pushers' nodes that have long been gone.
    pub(super) fn expire(&mut self, context: &Context) {
        self.origins.retain(|node, origin| {
            let next_at = context.now + COMMIT_CONFIRMED_AFTER;
            if context.mesh.is_apart_from(*node) {
                origin.next_confirmed = origin.confirmed;
                origin.confirm_at = next_at;
            } else if origin.confirm_at <= context.now {
                origin.confirmed = origin.next_confirmed;
                origin.next_confirmed = origin.committed;
                origin.confirm_at = next_at;
            }
            if context.mesh.is_live(*node) {
                origin.gone_since = None;
                return true;
            }
            let gone_since = *origin.gone_since.get_or_insert(context.now);
            context.now < gone_since + GONE_PUSHER_LIFETIME
        });
    }
}

fn holds_published_messages(queue: &[u8]) -> bool {
    queue.starts_with(GROUP) || [VALUES_OUTBOX, MESSAGES_OUTBOX].contains(&queue)
}
