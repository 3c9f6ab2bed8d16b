//! How the owner accepts pushed tasks, and acks them when its replica has them, too.

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;

use super::replicated::ReplicatedCopy;
use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::mesh::{Instance, Time};
use crate::names::groups::GROUP;
use crate::names::{MESSAGES_OUTBOX, VALUES_OUTBOX};
use crate::queues::context::Context;
use crate::queues::copy::{QueueCopy, State, key_in};
use crate::queues::owner::capacity::Capacity;
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::{COMMIT_CONFIRMED_AFTER, GONE_PUSHER_LIFETIME};
use crate::wire::queues::{
    AckedTask, Attempts, Carried, Change, Entry, IdRange, Message, MessageId, NewEntry, Note,
    Piece, Standing, TaskId,
};

/// Tracks which tasks of each pusher's node a queue has received and committed.
///
/// **Invariant:** an ack includes all earlier tasks of its node. So tasks are accepted without gaps
/// and committed in order, when the replica and the disk have them.
#[derive(Debug, Default)]
pub(super) struct Commits {
    origins: BTreeMap<Instance, Origin>,
    /// The tasks that this owner has yet to ack, in the order of their arrival.
    unacked: VecDeque<UnackedTask>,
}

#[derive(Clone, Copy, Debug)]
struct UnackedTask {
    /// The id under which the pusher's node has sent the task, and expects the ack.
    pushed: TaskId,
    /// The ack waits until the replica and the disk have this change.
    change: ChangeSeq,
    /// The id in the queue. It differs from `pushed` for the task of an edge, and for a duplicate.
    id: TaskId,
}

#[derive(Clone, Copy, Debug, Default)]
struct Origin {
    /// The last task number that was received from the pusher's node, and the last that is
    /// committed.
    received: u64,
    committed: u64,
    /// The last task number that was reported as [`Message::Unreplicated`], which lets a draining
    /// node leave its tasks here without a replica.
    released: u64,
    /// The draining node's tasks up to this number may exceed the limits: see
    /// [`Message::LastTasks`].
    last: u64,
    /// The last task number whose ack the pusher's node has surely received.
    confirmed: u64,
    /// Becomes `confirmed` at `confirm_at`, if the pusher's node stays in contact until then.
    next_confirmed: u64,
    confirm_at: Time,
    /// This owner has noticed a gap, and has asked the pusher's node to resend all uncommitted
    /// tasks.
    is_asked: bool,
    gone_since: Option<Time>,
}

impl Commits {
    /// The number of tasks without an ack.
    pub(super) fn len(&self) -> usize {
        self.unacked.len()
    }

    /// The number of unacked tasks that `node` has pushed and still holds.
    pub(super) fn held_by(&self, node: Instance) -> usize {
        let released = self.origins.get(&node).map_or(0, |it| it.released);
        let pushed = self.unacked.iter().map(|it| it.pushed);
        pushed
            .filter(|it| it.origin == node.0 && it.number > released)
            .count()
    }

    /// The pushers' nodes that have uncommitted tasks in this queue.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Instance> {
        let origins = self.origins.iter();
        origins.filter_map(|(node, it)| (it.committed < it.received).then_some(*node))
    }

    /// Delays the acks of all pushed tasks until change `seq` is replicated. That change brings
    /// these tasks to a new replica.
    pub(super) fn wait_for(&mut self, seq: ChangeSeq) {
        self.unacked.iter_mut().for_each(|it| it.change = seq);
    }

    /// Repeats the last ack, and any open request to resend, to a pusher's node. They may have been
    /// lost with the previous session.
    pub(super) fn answer_again(&mut self, context: &mut Context, peer: Instance, queue: &Bytes) {
        if let Some(origin) = self.origins.get_mut(&peer) {
            origin.released = 0;
            let queue = queue.clone();
            context.ack_committed(peer, queue.clone(), origin.committed);
            if origin.is_asked {
                context.send(peer, Message::PushAgain { queue });
            }
        }
    }

    /// The tasks of a node up to this number may exceed the limits of the queue.
    pub(super) fn note_last(&mut self, from: Instance, number: u64) {
        if let Some(origin) = self.origins.get_mut(&from) {
            origin.last = number;
        }
    }

    /// The tasks without an ack.
    pub(super) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.unacked.iter().map(|it| it.id)
    }

    /// The ranges of tasks whose acks may not have reached their pushers' nodes, because those
    /// nodes are cut off from this one. Such a node may send the tasks to another owner, too.
    pub(super) fn unconfirmed(&self, context: &Context) -> impl Iterator<Item = IdRange> {
        let origins = self
            .origins
            .iter()
            .filter(|(_, it)| it.confirmed < it.received);
        let cut_off = origins.filter(|(node, _)| context.mesh.is_cut_off_from(**node));
        cut_off.map(|(node, it)| IdRange {
            origin: node.0,
            first: it.confirmed + 1,
            last: u64::MAX,
        })
    }

    /// Adds the tasks that are not here or finished yet. All of them get an ack. Returns
    /// `false` if tasks before them are missing.
    pub(super) fn push(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        from: Instance,
        after: u64,
        (tasks, acked): (Vec<NewEntry>, &[AckedTask]),
    ) -> bool {
        let Some(tasks) = self.receive(context, from, copy.name(), after, tasks) else {
            return false;
        };
        // Mark tasks from a node that was cut off as redelivered: another owner may have them, too.
        let is_in_doubt = context.mesh.is_apart_from(from);
        let is_group = copy.name().starts_with(GROUP)
            || [VALUES_OUTBOX, MESSAGES_OUTBOX].contains(&&copy.name()[..]);
        let origin = from.0;
        let (mut piece, mut keys) = (Piece::default(), HashSet::new());
        let first = self.unacked.len();
        copy.ids().messages.expire(context.now);
        for NewEntry { previous, task } in tasks {
            let (copy, number) = (copy.content(), task.number);
            let at = acked.binary_search_by_key(&number, |it| it.number);
            let age = AckedTask::age_in(acked, number);
            let (acked, pushed) = (at.ok().map(|at| acked[at]), TaskId { origin, number });
            let id = acked.and_then(AckedTask::own_id).unwrap_or(pushed);
            let change = ChangeSeq::ZERO;
            self.unacked.push_back(UnackedTask { pushed, change, id });
            if copy.store.contains(id) || copy.finished.contains(id) {
                continue;
            }
            let mut is_again = task.again || is_in_doubt;

            // Read an idempotency key from the body only for published messages. The body of a
            // pushed task may contain similar bytes by chance.
            let key = is_group.then(|| key_in(&task.body)).flatten();
            if let Some(key) = key.or(acked.filter(|_| id == pushed).map(|it| it.key)) {
                if copy.has_message(key) || !keys.insert(key) {
                    self.follow_twin(copy, key);
                    continue;
                }
                is_again |= copy.deduplication.is_recent(key);
                piece.message_ids.push(MessageId::new(key, id));
            }
            let delay = acked.map(|it| it.held_ms());
            let delay = delay.filter(|ms| *ms > 0);
            piece.notes.extend(delay.map(|ms| (id, Note::Delay(ms))));
            piece.ages.extend(age.map(|ms| (id, ms)));
            let task = Carried {
                id,
                attempt: Attempts::NONE.flagged_if(is_again),
                standing: Standing::Ready,
                body: task.body,
            };
            piece.tasks.push(Entry { previous, task });
        }
        // Send a new replica those of the pushed tasks that the queue already had. The ack of a
        // resend promises two copies, and the replica may still lack the original task.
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

    /// The task just received is a duplicate, so its ack waits for the queue's task with the same
    /// key.
    fn follow_twin(&mut self, copy: &QueueCopy, key: u128) {
        let twin = copy
            .deduplication
            .tasks(key)
            .iter()
            .find(|id| copy.store.contains(**id));
        if let Some((last, twin)) = self.unacked.back_mut().zip(twin) {
            last.id = *twin;
        }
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
        let store = copy.states();
        let (origins, unacked) = (&mut self.origins, &mut self.unacked);
        let mut numbers: BTreeMap<Instance, u64> = BTreeMap::new();
        let mut try_commit = |&UnackedTask { pushed, change, id }: &UnackedTask, is_last: bool| {
            if change > acked {
                return false;
            }
            if store.state(id) == Some(State::Uncommitted) {
                if capacity.is_full(store) && !(is_last && capacity.reserve > 0) {
                    return false;
                }
                capacity.take(store.cost(id));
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
            let mut is_open = true;
            unacked.retain(|it| {
                if it.pushed.origin != node.0 {
                    return true;
                }
                is_open = is_open && it.pushed.number <= origin.last && try_commit(it, true);
                !is_open
            });
        }
        unacked.shrink();
        for (node, number) in numbers {
            let origin = origins.entry(node).or_default();
            origin.committed = origin.committed.max(number);
            context.ack_committed(node, copy.name().clone(), number);
        }
    }

    /// Called while a required replica is missing, so that nothing can be committed. Tells draining
    /// nodes that they may leave their tasks here, once the disk has synced the last change.
    pub(super) fn release_stopping(
        &mut self,
        context: &mut Context,
        copy: &ReplicatedCopy,
        synced: ChangeSeq,
    ) {
        // Accept tasks without a replica only up to a limit, because the clients of draining nodes
        // go on pushing. The limit is twice the queue's size, because the queue may already be
        // full.
        let is_full = copy.store().bytes() / 2 > context.limits.queue_bytes;
        if is_full || synced < copy.feeds().last_change() {
            return;
        }
        for (node, origin) in &mut self.origins {
            let mesh = &context.mesh;
            let is_new = origin.received > origin.committed.max(origin.released);
            if is_new && mesh.is_stopping(*node) {
                origin.released = origin.received;
                let (queue, number) = (copy.name().clone(), origin.received);
                context.send(*node, Message::Unreplicated { queue, number });
            }
        }
    }

    /// The tasks that a node has not sent before, or `None` if some before them are missing.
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
            // Refuse tasks after a gap, because an ack would cover the missing tasks, too. Ask for
            // a resend only once, since more batches from after the gap may be on their way.
            if !std::mem::replace(&mut origin.is_asked, true) {
                let queue = queue.clone();
                context.send(from, Message::PushAgain { queue });
            }
            return None;
        }
        origin.is_asked = false;
        let first = tasks.first();
        if first.is_some_and(|it| it.task.number <= origin.committed) {
            // Repeat the ack. The pusher's node has resent a committed task, so it has missed the
            // first.
            context.ack_committed(from, queue.clone(), origin.committed);
        }
        tasks.retain(|it| it.task.number > origin.received);
        origin.received = tasks.last().map_or(origin.received, |it| it.task.number);
        Some(tasks)
    }

    /// Notes which acks have surely reached the pushers' nodes, and forgets nodes that have long
    /// been gone.
    pub(super) fn expire(&mut self, context: &Context) {
        self.origins.retain(|node, origin| {
            let next_at = context.now + COMMIT_CONFIRMED_AFTER;
            if context.mesh.is_apart_from(*node) {
                (origin.next_confirmed, origin.confirm_at) = (origin.confirmed, next_at);
            } else if origin.confirm_at <= context.now {
                origin.confirmed = origin.next_confirmed;
                (origin.next_confirmed, origin.confirm_at) = (origin.committed, next_at);
            }
            let since = origin.gone_since.unwrap_or(context.now);
            origin.gone_since = (!context.mesh.is_live(*node)).then_some(since);
            origin.gone_since.is_none() || context.now < since + GONE_PUSHER_LIFETIME
        });
    }
}
