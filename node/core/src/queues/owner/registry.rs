//! The queues at an owner, from their creation until they become dormant and are dropped.

use std::collections::{BTreeMap, btree_map};
use std::ops::Bound::{Excluded, Unbounded};

use bincode::serde::Compat;
use bytes::Bytes;

use super::queue::OwnedQueue;
use super::releases::Releases;
use super::schedule::{Schedule, Usage};
use crate::copies::Amount;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::{DORMANT_AFTER, DORMANT_AFTER_IF_MANY};
use crate::wire::queues::Message;

/// Each periodic check also visits this many idle queues in turn, for work that is not urgent, such
/// as their `max-age`. It visits more while the node refuses new queues because it has too many.
const RESTING_VISITS: usize = 50;
const RESTING_VISITS_IF_FULL: usize = 1000;

/// The queues that this node owns, or still has to hand off.
///
/// **Invariant:** `dormant` is the number of dormant queues. A queue is only dropped without tasks.
/// Its replicas are then released, and its counts stay.
#[derive(Debug, Default)]
pub(super) struct Registry {
    queues: BTreeMap<Bytes, OwnedQueue>,
    dormant: usize,
    /// How many new queues may be opened beyond the limit, because other queues were evicted for
    /// them.
    vacated: usize,
    releases: Releases,
    /// Counts of queues that are no longer active.
    past: Counts,
    schedule: Schedule,
    /// The name at which the periodic check continues its round-robin visits of idle queues.
    turn: Bytes,
}

impl Registry {
    /// All queues, including the dormant ones, which are unused and stay only for their finished
    /// ids.
    pub(super) fn all(&self) -> &BTreeMap<Bytes, OwnedQueue> {
        &self.queues
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&Bytes, &mut OwnedQueue)> {
        self.queues.iter_mut()
    }

    pub(super) fn get(&self, queue: &[u8]) -> Option<&OwnedQueue> {
        self.queues.get(queue)
    }

    /// Returns a queue for a change, and makes the next check visit it.
    pub(super) fn get_mut(&mut self, queue: &[u8]) -> Option<&mut OwnedQueue> {
        let owned = self.queues.get_mut(queue)?;
        self.schedule.wake(owned.watch());
        Some(owned)
    }

    pub(super) fn past_counts(&self) -> Counts {
        self.past
    }

    /// The queues that users see.
    pub(super) fn active(&self) -> impl Iterator<Item = &OwnedQueue> {
        self.queues
            .values()
            .filter(|it| !it.activity().is_dormant())
    }

    /// The number of queues that are not dormant.
    pub(super) fn active_len(&self) -> usize {
        self.queues.len() - self.dormant
    }

    /// The queue with this name, unless it is dormant.
    pub(super) fn get_active(&self, queue: &[u8]) -> Option<&OwnedQueue> {
        self.queues
            .get(queue)
            .filter(|it| !it.activity().is_dormant())
    }

    /// How many new queues this node has room for.
    pub(super) fn free_slots(&self, context: &Context) -> usize {
        context.limits.queues.saturating_sub(self.active_len()) + self.vacated
    }

    /// The bytes that count against the budget for tasks.
    pub(super) fn open_bytes(&self, context: &Context) -> usize {
        self.queues
            .values()
            .map(|it| usage_of(context, it).open_bytes)
            .sum()
    }

    /// The bytes that all queues took at the start of the current check.
    pub(super) fn usage(&self) -> Usage {
        self.schedule.usage()
    }

    /// The queues that this check visits.
    pub(super) fn awake(&self) -> impl Iterator<Item = &OwnedQueue> {
        self.schedule.awake().iter().map(|it| &self.queues[it])
    }

    /// Whether everything is handed over, so that no other node needs this one as an owner.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        self.releases.is_idle() && self.queues.values().all(|it| it.is_drained(context))
    }

    /// The queue with this name, which is created if necessary.
    pub(super) fn open(&mut self, context: &mut Context, queue: &Bytes) -> &mut OwnedQueue {
        if self.vacated > 0 && self.get_active(queue).is_none() {
            self.vacated -= 1;
        }
        let owned = match self.queues.entry(queue.clone()) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => {
                let owned = entry.insert(OwnedQueue::new(queue.clone(), context.awake_time()));
                owned.choose_replica(context, &mut self.releases);
                owned
            }
        };
        self.dormant -= usize::from(owned.activity_mut().wake(context.awake_time()));
        self.schedule.wake(owned.watch());
        context.start_ticking();
        owned
    }

    /// Merges pieces of another copy into a queue. If the queue was not in use and gets only old
    /// finished ids, it is dormant afterwards, so users do not see it.
    pub(super) fn merge(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        merge: impl FnOnce(&mut Context, &mut OwnedQueue),
    ) -> &mut OwnedQueue {
        let was_active = self.get_active(queue).is_some();
        let owned = self.open(context, queue);
        merge(context, owned);
        let age = owned.copy().finished.age(context.now);
        let is_old = age.is_some_and(|age| age >= DORMANT_AFTER_IF_MANY);
        let is_dormant = !was_active && is_old && owned.store().len() == 0;
        if is_dormant {
            owned.activity_mut().make_dormant();
            self.dormant += 1;
        }
        self.queues.get_mut(queue).expect("it was just opened")
    }

    /// A node acks the changes of a queue up to `seq`. Returns whether the ack is from the current
    /// replica.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: ChangeSeq,
    ) -> bool {
        self.releases.handle_ack(from, queue, seq);
        let owned = self.queues.get_mut(queue);
        owned.is_some_and(|it| it.handle_ack(context, &mut self.releases, from, seq))
    }

    /// Nodes have joined or left.
    pub(super) fn handle_nodes(&mut self, context: &Context) {
        invariant("the registry counts its dormant queues", || {
            self.active().count() == self.active_len()
        });
        self.releases.handle_nodes(context);
    }

    /// Moves a queue and its replica to the nodes where they belong.
    pub(super) fn rebalance(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.rebalance(context, &mut self.releases);
        }
    }

    /// A new session to a peer begins. Repeats the messages that may have been lost with the old
    /// session.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for owned in self.queues.values_mut() {
            owned.handle_link_up(context, &mut self.releases, peer);
            self.schedule.wake(owned.watch());
        }
        self.releases.repeat(context, peer);
        // List the peer's replicas only after new ones were begun above, so that the peer reports
        // as missing only those that it really lacks.
        self.list_replicas(context, peer);
    }

    /// A peer has begun a new session to this node. Its acks may be lost, so this node repeats its
    /// list of replicas, its requests to remove replicas, and its unacked pieces.
    pub(super) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        // Repeat all that the peer must ack, because it has dropped its acks if it considered this
        // node dead.
        self.releases.repeat(context, peer);
        self.list_replicas(context, peer);
        for owned in self.queues.values_mut() {
            owned.repeat_handoff(context, peer);
        }
    }

    /// Sends a peer the list of the replicas that it should have. If either node has considered the
    /// other dead by mistake, the peer may have promoted a replica, or missed a request to remove
    /// one.
    fn list_replicas(&self, context: &mut Context, to: Instance) {
        let queues = self.queues.values();
        let queues = queues.filter(|it| it.feeds().nodes().any(|node| node == to));
        let queues = queues.map(|it| Compat(it.name().clone())).collect();
        context.send(to, Message::Replicas(queues));
    }

    /// Begins a check, and returns the queues to visit. `refused` counts the new queues that the
    /// node has no room for.
    pub(super) fn begin_check(&mut self, context: &Context, refused: usize) -> Vec<Bytes> {
        while let Some(queue) = self.schedule.next_alarm(context.now) {
            self.get_mut(&queue).expect("a dropped queue has no alarm");
        }
        let count = if refused > 0 {
            RESTING_VISITS_IF_FULL
        } else {
            RESTING_VISITS
        };
        let later = self
            .queues
            .range::<Bytes, _>((Excluded(&self.turn), Unbounded));
        let in_turn = later.chain(self.queues.range::<Bytes, _>(..=&self.turn));
        for queue in Vec::from_iter(in_turn.take(count).map(|it| it.0.clone())) {
            self.get_mut(&queue);
            self.turn = queue;
        }
        let due = Vec::from_iter(self.schedule.awake().iter().cloned());
        for queue in &due {
            let owned = self
                .queues
                .get_mut(queue)
                .expect("a dropped queue is not awake");
            let usage = usage_of(context, owned);
            self.schedule.count(owned.watch().1, usage);
            owned.observe(context);
        }
        due
    }

    /// A check has visited a queue. If nothing in the queue is due, later checks skip it.
    pub(super) fn end_visit(&mut self, context: &Context, queue: &Bytes) {
        if let Some(owned) = self.queues.get_mut(queue).filter(|it| it.may_rest(context)) {
            let (usage, until) = (usage_of(context, owned), owned.store().next_due());
            self.schedule.count(owned.watch().1, usage);
            self.schedule.rest(owned.watch(), until);
        }
    }

    /// Forgets a queue that was handed off, once no worker's node reports its tasks here any more.
    pub(super) fn drop_moved(&mut self, context: &mut Context, queue: &Bytes) {
        if self.queues.get(queue).is_some_and(|it| it.is_vacated()) {
            self.drop_queue(context, queue);
        }
    }

    /// Makes a queue dormant if it has been empty for long. `refused` counts the new queues that
    /// the node has no room for.
    pub(super) fn retire_if_unused(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        refused: usize,
    ) {
        let dormant_after = match self.active_len() > context.limits.queues / 2 {
            true => DORMANT_AFTER_IF_MANY,
            false => DORMANT_AFTER,
        };
        // Count a queue with only dead letters as empty while the node refuses new queues, so that
        // it makes room for one.
        let is_full = refused > self.free_slots(context);
        let is_used = self.get_active(queue).is_some_and(|owned| {
            !owned.is_empty(is_full)
                || context.awake_time() < owned.activity().used_at() + dormant_after
        });
        match is_used {
            true => {}
            false if self.get(queue).is_some_and(|it| it.store().dead() > 0) => {
                self.evict(context, queue)
            }
            false => self.retire(context, queue),
        }
    }

    /// Retires an active queue for a new queue, which gets the slot even if the node still has too
    /// many queues. Otherwise, one new queue would cause evictions until all excess from a failover
    /// is gone.
    pub(super) fn evict(&mut self, context: &mut Context, queue: &Bytes) {
        self.vacated += usize::from(self.active_len() > context.limits.queues);
        self.retire(context, queue);
    }

    /// Makes a queue dormant at once if it has no tasks and no workers.
    pub(super) fn retire_if_empty(&mut self, context: &mut Context, queue: &Bytes) {
        if self.get_active(queue).is_some_and(|it| it.is_empty(false)) {
            self.retire(context, queue);
        }
    }

    /// Makes an unused queue dormant. It is removed when its ids have expired.
    fn retire(&mut self, context: &mut Context, queue: &Bytes) {
        let Some(owned) = self.queues.get_mut(queue) else {
            return;
        };
        if owned.activity_mut().make_dormant() {
            self.dormant += 1;
            self.past.add(owned.clear(context));
        }
        if owned.copy().is_empty() && owned.is_idle() {
            self.drop_queue(context, queue);
        }
    }

    /// Removes the oldest idle queues beyond two limits: `queues` for the dormant queues, which
    /// stay only for their finished ids, and `unused_queues` for all without tasks and workers.
    pub(super) fn limit_unused(&mut self, context: &mut Context) {
        let limits = context.limits;
        if let Some(excess @ 1..) = self.dormant.checked_sub(limits.queues) {
            let dormant = self.idle_by_age(|it| it.activity().is_dormant());
            self.forget(context, &dormant[..excess.min(dormant.len())]);
        }
        if self.queues.len() > limits.unused_queues {
            let unused = self.idle_by_age(|it| it.is_empty(false));
            let excess = unused.len().saturating_sub(limits.unused_queues);
            self.forget(context, &unused[..excess]);
        }
    }

    /// The names of the idle queues for which `is_meant` holds, least recently used first.
    fn idle_by_age(&self, is_meant: impl Fn(&OwnedQueue) -> bool) -> Vec<Bytes> {
        let idle = self
            .queues
            .values()
            .filter(|it| it.is_idle() && is_meant(it));
        let mut idle = Vec::from_iter(idle.map(|it| (it.activity().used_at(), it.name())));
        idle.sort_unstable();
        idle.into_iter().map(|it| it.1.clone()).collect()
    }

    /// Removes queues without tasks, although they still have finished ids.
    fn forget(&mut self, context: &mut Context, queues: &[Bytes]) {
        for queue in queues {
            if let Some(age) = self.queues[queue].copy().finished.age(context.now) {
                context.note_forgotten(queue, age);
            }
            self.drop_queue(context, queue);
        }
    }

    /// Removes a queue without tasks.
    fn drop_queue(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(mut owned) = self.queues.remove(queue) {
            assert_eq!(owned.store().len(), 0, "no task is dropped unnoticed");
            self.dormant -= usize::from(owned.activity().is_dormant());
            self.schedule.remove(owned.watch());
            invariant("an owner without queues uses no budget", || {
                !self.queues.is_empty() || self.usage().open_bytes + self.usage().dead_bytes == 0
            });
            context.note_dropped(queue);
            self.past.add(owned.clear(context));
            owned.close(context, &mut self.releases);
        }
    }
}

fn usage_of(context: &Context, owned: &OwnedQueue) -> Usage {
    let Amount { items, bytes } = owned.store().open();
    Usage {
        open_bytes: bytes.max(items * context.limits.min_task_bytes()),
        dead_bytes: owned.store().dead_bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Time;
    use crate::queues::Limits;
    use crate::wire::queues::{Attempts, Carried, Entry, Note, Piece, Standing, TaskId};

    #[test]
    fn a_release_is_repeated_when_its_ack_may_be_lost() {
        let node = Instance(1);
        let (mut context, mut queues) =
            (Context::new(node, Limits::default()), Registry::default());
        queues.releases.release(&mut context, node, &"jobs".into());
        let release = context.outbox.take_message(node);
        queues.handle_linked_back(&mut context, node);
        assert_eq!(context.outbox.take_message(node), release);
    }

    #[test]
    fn a_check_visits_only_a_few_queues_in_which_nothing_is_due() {
        let (mut context, mut queues) = (
            Context::new(Instance(1), Limits::default()),
            Registry::default(),
        );
        for number in 1..=10 * RESTING_VISITS as u64 {
            let id = TaskId { origin: 1, number };
            let task = Carried {
                id,
                attempt: Attempts::NONE,
                standing: Standing::Ready,
                body: Bytes::new().into(),
            };
            let mut piece = Piece::of_tasks(vec![Entry::alone(task)]);
            piece.notes.push((id, Note::Delay(1000 * number)));
            queues
                .open(&mut context, &number.to_string().into())
                .append(&mut context, piece);
        }
        let mut check = |now| {
            context.now = Time::from_secs(now);
            let due = queues.begin_check(&context, 0);
            due.iter().for_each(|it| queues.end_visit(&context, it));
            due
        };
        let all = check(0);
        let mut visited = Vec::from_iter((0..10).flat_map(|_| check(0)));
        visited.sort();
        assert_eq!(visited, all);
        let due = check(1);
        assert!(due.len() == RESTING_VISITS + 1 && due.contains(&"1".into()));
    }
}
