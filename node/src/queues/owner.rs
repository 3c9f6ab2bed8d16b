//! The owner of queues: stores their tasks, replicates them, and gives them to workers.
//!
//! [`QueueOwner`] has the state that all queues share, and [`OwnedQueue`] that of one queue.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;

use super::deduplication::Deduplication;
use super::message::{AGAIN, Carried, Pushed, Standing, TaskId};
use super::owned::OwnedQueue;
use super::replicas::Replica;
use super::replication::Replication;
use super::uncommitted::Subject;
use super::{Context, Counts, Limits, Message};
use crate::forward::{Instance, Time};

/// When an empty queue is forgotten. No node sends tasks again after so long.
const FORGET_AFTER: Time = Time::from_secs(600);
/// When an empty queue is forgotten if the node has many queues.
const FORGET_AFTER_IF_MANY: Time = Time::from_secs(60);
/// If the check of the queues is so late, this node has not run for a while. Other nodes declare it
/// dead only after a longer time.
const PAUSE: Time = Time::from_secs(1);
/// Each check includes one in so many idle queues, because a node can have thousands of them.
const IDLE_SHARE: usize = 10;

#[derive(Debug)]
pub(super) struct QueueOwner {
    pub(super) queues: BTreeMap<Bytes, OwnedQueue>,
    pub(super) replication: Replication,
    pub(super) deduplication: Deduplication,
    /// Bytes that tasks may still take, without those of tasks removed since the last check.
    pub(super) free_bytes: usize,
    /// Queues that were refused, and the nodes that have tasks or workers for them.
    pub(super) refused: BTreeMap<Bytes, BTreeSet<Instance>>,
    /// Counts of queues that are no longer here.
    pub(super) past: Counts,
    /// Which idle queues are checked next, below [`IDLE_SHARE`].
    turn: usize,
}

impl QueueOwner {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            queues: BTreeMap::new(),
            replication: Replication::default(),
            deduplication: Deduplication::default(),
            free_bytes: limits.all_bytes,
            refused: BTreeMap::new(),
            past: Counts::default(),
            turn: 0,
        }
    }

    /// The queue with this name, which is created if necessary.
    pub(super) fn open(&mut self, context: &mut Context, queue: &Bytes) -> &mut OwnedQueue {
        let owned = match self.queues.entry(queue.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let owned = entry.insert(OwnedQueue::new(queue.clone(), context.now));
                self.replication
                    .choose_replica(context, &self.deduplication, owned);
                owned
            }
        };
        context.start_ticking();
        owned.used_at = context.now;
        owned
    }

    /// A pusher's node sends tasks. `after` is the number of the task before them.
    pub(super) fn handle_push(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: Bytes,
        after: u64,
        tasks: Vec<Pushed>,
    ) {
        if !self.accepts(context, &queue, from) {
            // The tasks stay at their pusher's node, which then stops reading from the pusher.
            return;
        }
        let owned = self.open(context, &queue);
        let origin = owned.origins.entry(from.0).or_default();
        if after > origin.seen {
            // The tasks between were left to the pusher's node when the queue moved. It is asked
            // for them once, since more messages may be on their way.
            if !std::mem::replace(&mut origin.is_asked, true) {
                context.send(from, Message::PushAgain { queue });
            }
            return;
        }
        origin.is_asked = false;
        let (mut fresh, mut done, mut is_repeated) = (Vec::new(), Vec::new(), false);
        for task in tasks {
            let number = task.number;
            if number <= origin.seen {
                is_repeated |= number <= origin.committed;
                continue;
            }
            origin.seen = number;
            let id = TaskId {
                origin: from.0,
                number,
            };
            if owned.recently_done.contains(&id) {
                // A former owner had it.
                done.push(id);
                continue;
            }
            let first = origin.direct.map_or(number, |(first, _)| first);
            origin.direct = Some((first, number));
            fresh.push(Carried {
                id,
                attempt: if task.again { AGAIN } else { 0 },
                standing: Standing::Ready,
                body: task.body,
            });
        }
        if is_repeated {
            // The ack was lost.
            context.ack_committed(from, queue.clone(), origin.committed);
        }
        owned.add(context, fresh, None);
        let seq = owned.last_change();
        for id in done {
            owned.wait_for(Subject::Known(id), seq);
        }
        self.advance(context, &queue);
    }

    /// Commits the replicated tasks, as far as there is room, and gives tasks to workers.
    pub(super) fn advance(&mut self, context: &mut Context, queue: &Bytes) {
        let mut room = self.room_of(context, queue);
        if let Some(owned) = self.queues.get_mut(queue) {
            let tasks = owned.commit(context, &mut room);
            self.free_bytes = room.free;
            self.deduplication.drop_duplicates(context, owned, &tasks);
            owned.give(context);
        }
    }

    /// If this node has not run for a while, gives workers this time in addition, and marks all
    /// tasks as redelivered. Other nodes may have declared it dead, and delivered the tasks from
    /// the replica.
    pub(super) fn note_pause(&mut self, context: &mut Context) {
        let late = context.next_tick.map(|at| context.now.saturating_sub(at));
        let Some(paused) = late.filter(|late| *late >= PAUSE) else {
            return;
        };
        context.next_tick = Some(context.now);
        context.resumed_at = context.now;
        for owned in self.queues.values_mut() {
            owned.store.skip_pause(paused, context.now);
            if !context.live.is_empty() {
                owned.store.mark_all();
            }
        }
    }

    /// The ring has changed.
    pub(super) fn handle_ring(&mut self, context: &Context) {
        for owned in self.queues.values_mut() {
            // A completed hand-off to this node stays complete, whichever nodes have joined or left
            // since.
            owned.is_handed_off &= context.former_owner_of(&owned.name) == Some(context.me);
        }
    }

    /// Nodes have joined or left. The orphans are replicas of dead owners.
    pub(super) fn handle_nodes(&mut self, context: &mut Context, orphans: Vec<(Bytes, Replica)>) {
        self.replication.handle_nodes(context);
        for (queue, replica) in orphans {
            self.promote(context, &queue, replica);
        }
        for owned in self.queues.values_mut() {
            owned.remove_lost_workers(context);
        }
    }

    /// Moves replicas and queues to the nodes where they belong after the ring or the nodes have
    /// changed.
    pub(super) fn rebalance(&mut self, context: &mut Context) {
        for queue in self.names() {
            if let Some(owned) = self.queues.get_mut(&queue) {
                self.replication
                    .choose_replica(context, &self.deduplication, owned);
                owned.hand_off(context, &self.deduplication);
            }
            self.advance(context, &queue);
        }
    }

    /// There is a new link to a node. Messages on the old one may be lost.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for owned in self.queues.values() {
            if let Some(origin) = owned.origins.get(&peer.0) {
                let queue = owned.name.clone();
                context.ack_committed(peer, queue.clone(), origin.committed);
                if origin.is_asked {
                    context.send(peer, Message::PushAgain { queue });
                }
            }
        }
        for owned in self.queues.values_mut() {
            owned.expect_registrations(peer);
            if owned.is_moving_to(peer) {
                owned.stop_handoff();
            }
            let (replication, deduplication) = (&mut self.replication, &self.deduplication);
            match owned.feed.is_some_and(|feed| feed.to == peer) {
                true => replication.begin_replica(context, deduplication, owned),
                false => replication.choose_replica(context, deduplication, owned),
            }
            owned.hand_off(context, deduplication);
        }
        self.replication.forget_again(context, peer);
        // This must come after the new replicas above, so that the peer only reports those that it
        // really lacks.
        self.list_replicas(context, peer);
    }

    /// A node has a new link to this one, so that it can receive lists and hand-offs again.
    pub(super) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        self.list_replicas(context, peer);
        let queues = self.queues.values_mut();
        for owned in queues.filter(|owned| owned.is_moving_to(peer)) {
            owned.stop_handoff();
            owned.hand_off(context, &self.deduplication);
        }
    }

    /// Checks queues for late tasks and for tasks that belong to another owner, and forgets those
    /// that are no longer used.
    pub(super) fn check(&mut self, context: &mut Context) {
        for owned in self.queues.values_mut() {
            let since = owned.unreplicated_since.unwrap_or(context.now);
            let is_missing = !context.live.is_empty() && !owned.is_replicated();
            owned.unreplicated_since = is_missing.then_some(since);
            if owned.has_workers() {
                owned.attended_at = context.now;
            }
        }
        self.deduplication.expire(context.now);
        self.check_room(context);
        self.replace_unreachable(context);
        for queue in self.due(context) {
            if let Some(owned) = self.queues.get_mut(&queue) {
                if !context.has_ring_changed_lately() {
                    // Unlike `clear`, this frees their memory.
                    owned.recently_done = HashSet::default();
                    owned.recently_failed = HashSet::default();
                }
                owned.redeliver_late(context);
                owned.store.end_pauses(context.now);
            }
            self.drop_abandoned(context, &queue);
            self.advance(context, &queue);
            if let Some(owned) = self.queues.get_mut(&queue) {
                owned.hand_off(context, &self.deduplication);
            }
            self.drop_moved(context, &queue);
            if !self.is_used(context, &queue) {
                self.drop_queue(context, &queue);
            }
        }
        self.ask_refused(context);
    }

    /// Whether there is nothing to check.
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.deduplication.is_empty()
    }

    /// Whether everything is handed over, so that no other node needs this one as an owner.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        let mut queues = self.queues.values();
        let is_left = |owned: &OwnedQueue| {
            // Workers' nodes may still report tasks of queues that were handed off.
            let is_known = context.owns(&owned.name) || owned.workers.is_empty();
            owned.store.len() == 0 && is_known
        };
        self.replication.is_idle() && queues.all(is_left)
    }

    /// The queues to check now.
    fn due(&mut self, context: &Context) -> Vec<Bytes> {
        self.turn = (self.turn + 1) % IDLE_SHARE;
        // Even an empty queue may have to move to another owner.
        let all = context.has_ring_changed_lately();
        let queues = self.queues.values().enumerate();
        let due =
            queues.filter(|(index, it)| all || !it.is_idle() || index % IDLE_SHARE == self.turn);
        due.map(|(_, it)| it.name.clone()).collect()
    }

    fn names(&self) -> Vec<Bytes> {
        self.queues.keys().cloned().collect()
    }

    fn is_used(&self, context: &Context, queue: &Bytes) -> bool {
        let has_many_queues = self.queues.len() > context.limits.queues / 2;
        let forget_after = match has_many_queues {
            true => FORGET_AFTER_IF_MANY,
            false => FORGET_AFTER,
        };
        // Dead letters do not keep a queue while others wait for its slot.
        let is_full = self.queues.len() + self.refused.len() > context.limits.queues;
        self.queues.get(queue).is_some_and(|owned| {
            let store = &owned.store;
            let only_dead = is_full && owned.handoff.is_none() && store.len() == store.dead();
            let is_empty = (store.len() == 0 || only_dead) && owned.workers.is_empty();
            !is_empty || context.now < owned.used_at + forget_after
        })
    }

    /// Removes a queue that was handed off or is no longer used.
    pub(super) fn drop_queue(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(owned) = self.queues.remove(queue) {
            self.past.add(owned.counts);
            self.past.dead_dropped += owned.store.dead() as u64;
            // Nodes that kept a replica would continue with it when this node stops.
            let replica = owned.feed.map(|feed| feed.to);
            for node in replica.into_iter().chain(owned.former_replica) {
                self.replication.forget(context, node, queue);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Limits;
    use super::super::owned::Feed;
    use super::super::replicas::FORGOTTEN;
    use super::super::store::State;
    use super::*;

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
        let task = TaskId {
            origin: 1,
            number: 1,
        };
        let store = &mut owner.open(&mut context, &busy).store;
        store.add(task, 1, 0, State::Ready, Bytes::new());
        let mut checks: BTreeMap<Bytes, usize> = BTreeMap::new();
        for queue in (0..IDLE_SHARE).flat_map(|_| owner.due(&context)) {
            *checks.entry(queue).or_default() += 1;
        }
        assert_eq!(checks.remove(&busy), Some(IDLE_SHARE));
        assert_eq!(checks.len(), 2 * IDLE_SHARE - 1);
        assert!(checks.values().all(|count| *count == 1));
    }

    #[test]
    fn no_replica_is_left_of_a_queue_that_is_elsewhere() {
        let limits = Limits::default();
        let mut context = Context::new(Instance(1), limits);
        let (replica, former) = (Instance(2), Instance(3));
        context.set_live([replica, former].into());
        let (mut owner, queue) = (QueueOwner::new(&limits), Bytes::from_static(b"thumbs"));
        let owned = owner.open(&mut context, &queue);
        owned.feed = Some(Feed::new(replica, 0));
        owned.former_replica = Some(former);
        owner.drop_queue(&mut context, &queue);
        for node in [replica, former] {
            assert!(!owner.replication.is_idle());
            owner.handle_ack(&mut context, node, &queue, FORGOTTEN);
        }
        assert!(owner.replication.is_idle());
    }
}
