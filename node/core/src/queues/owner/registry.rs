//! Creates, finds and removes the queues that this node owns. An unused queue first becomes
//! dormant: users no longer see it, but its finished ids stay.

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
use crate::names::groups;
use crate::queues::Counts;
use crate::queues::context::{Context, PeerQueue};
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::{DORMANT_AFTER, DORMANT_AFTER_IF_MANY};
use crate::wire::queues::{FinishedIds, Message};

/// How many idle queues each tick visits in round-robin order, for work that is not urgent, such as
/// dropping tasks older than `max-age`. The second number applies while the node is at its limit of
/// queues and refuses new ones.
const RESTING_VISITS: usize = 50;
const RESTING_VISITS_IF_FULL: usize = 1000;

/// The queues that this node owns, or still has to hand off.
///
/// **Invariant:** `dormant` counts the unused queues that stay only for their finished ids. A queue
/// is removed only if it has no tasks. Its replicas are then removed, too, and its counters stay in
/// the node's statistics.
#[derive(Debug, Default)]
pub(super) struct Registry {
    queues: BTreeMap<Bytes, OwnedQueue>,
    dormant: usize,
    /// How many new queues may be created although the node is above its limit of queues, because
    /// other queues were evicted to make room for them.
    vacated: usize,
    releases: Releases,
    /// The summed task counters of the queues that were removed or have fallen out of use, so that
    /// the node's totals never decrease.
    past: Counts,
    schedule: Schedule,
    /// The name of the queue that the tick has last visited in its round-robin over idle queues.
    /// The next tick continues after it.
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

    /// All queues of the group to which `queue` belongs.
    pub(super) fn group_mut(&mut self, queue: &Bytes) -> impl Iterator<Item = &mut OwnedQueue> {
        let stem = groups::stem(queue).unwrap_or_default();
        let later = self
            .queues
            .range_mut(stem.clone()..)
            .map(|(_, owned)| owned);
        later.take_while(move |it| it.name().starts_with(&stem))
    }

    pub(super) fn get(&self, queue: &[u8]) -> Option<&OwnedQueue> {
        self.queues.get(queue)
    }

    /// Returns a queue for modification. The next tick then checks the queue's timers, even if the
    /// queue was idle.
    pub(super) fn get_mut(&mut self, queue: &[u8]) -> Option<&mut OwnedQueue> {
        let owned = self.queues.get_mut(queue)?;
        self.schedule.wake(owned.watch());
        Some(owned)
    }

    pub(super) fn past_counts(&self) -> Counts {
        self.past
    }

    /// The queues that are shown to users: all except the unused queues that stay only for their
    /// finished ids.
    pub(super) fn active(&self) -> impl Iterator<Item = &OwnedQueue> {
        self.queues
            .values()
            .filter(|it| !it.activity().is_dormant())
    }

    /// The number of queues, without the unused queues that stay only for their finished ids.
    pub(super) fn active_len(&self) -> usize {
        self.queues.len() - self.dormant
    }

    /// The queue with this name, unless it is unused and stays only for its finished ids.
    pub(super) fn get_active(&self, queue: &[u8]) -> Option<&OwnedQueue> {
        self.queues
            .get(queue)
            .filter(|it| !it.activity().is_dormant())
    }

    /// How many new queues this node has room for.
    pub(super) fn free_slots(&self, context: &Context) -> usize {
        context.limits.queues.saturating_sub(self.active_len()) + self.vacated
    }

    /// The bytes of the committed tasks that are still to be done, over all queues of this owner.
    /// They count against the node's memory budget for tasks.
    pub(super) fn open_bytes(&self, context: &Context) -> usize {
        self.queues
            .values()
            .map(|it| usage_of(context, it).open_bytes)
            .sum()
    }

    /// The bytes of unfinished tasks and of dead letters in all queues of this owner, as measured
    /// on the latest tick.
    pub(super) fn usage(&self) -> Usage {
        self.schedule.usage()
    }

    /// The queues whose timers the tick checks, as opposed to the idle queues that it skips.
    pub(super) fn awake(&self) -> impl Iterator<Item = &OwnedQueue> {
        self.schedule.awake().iter().map(|it| &self.queues[it])
    }

    /// Whether this node has no duties left as an owner of queues: each queue is empty or handed
    /// off, and all requests to remove replicas are acked.
    pub(super) fn is_drained(&self, context: &Context) -> bool {
        self.releases.is_idle() && self.queues.values().all(|it| it.is_drained(context))
    }

    /// The replicas that their nodes were asked to remove, and have not confirmed that yet.
    pub(super) fn unreleased(&self) -> impl Iterator<Item = &PeerQueue> {
        self.releases.unacked()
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
        let was_dormant = owned.activity_mut().wake(context.awake_time());
        if was_dormant {
            self.dormant -= 1;
        }
        self.schedule.wake(owned.watch());
        context.start_ticking();
        owned
    }

    /// Opens a queue, and calls `merge` to add pieces of another copy to it. If the queue was not
    /// in use and gets only old finished ids, it stays hidden from users (dormant).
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

    /// Adds finished ids to a queue. That does not count as a use, so a hidden queue stays hidden.
    pub(super) fn add_finished(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        ids: Vec<FinishedIds>,
    ) {
        if let Some(owned) = self.get_mut(queue) {
            return owned.add_finished(context, ids);
        }
        self.open(context, queue).add_finished(context, ids);
        self.retire(context, queue);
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

    /// Handles a change of the mesh's nodes: stops waiting for nodes that have gone to ack the
    /// removal of their replicas.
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

    /// Handles a new session to `peer`. For all queues of this owner, resends the messages that may
    /// have been lost with the old session.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for owned in self.queues.values_mut() {
            owned.handle_link_up(context, &mut self.releases, peer);
            self.schedule.wake(owned.watch());
        }
        self.releases.repeat(context, peer);
        // Send the peer the list of replicas that it should have only now, after the loop above has
        // restarted them. The peer reports each listed replica that it lacks, so an earlier list
        // would cause false reports.
        self.list_replicas(context, peer);
    }

    /// Handles a new session from `peer` to this node. The peer's acks may have been lost with the
    /// old session. So this node resends the list of replicas that the peer should have, the
    /// requests to remove replicas, and the unacked hand-off pieces.
    pub(super) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        // Resend everything for which this node awaits the peer's ack. If the peer has considered
        // this node dead, it has discarded the acks that it had queued.
        self.releases.repeat(context, peer);
        self.list_replicas(context, peer);
        for owned in self.queues.values_mut() {
            owned.repeat_handoff(context, peer);
        }
    }

    /// Sends node `to` the names of this owner's queues of which it should have replicas, so that
    /// differences get repaired. If either node has wrongly considered the other dead, `to` may
    /// have promoted a replica, or missed a request to remove one.
    fn list_replicas(&self, context: &mut Context, to: Instance) {
        let queues = self
            .queues
            .values()
            .filter(|it| it.feeds().nodes().any(|node| node == to))
            .map(|it| Compat(it.name().clone()))
            .collect();
        context.send(to, Message::Replicas(queues));
    }

    /// Returns the queues that this tick must check: those with changes or due work, and a few idle
    /// queues in round-robin order. `refused` counts the new queues that the node has no room for.
    /// If there are any, more idle queues are checked, to find unused ones.
    pub(super) fn begin_check(&mut self, context: &Context, refused: usize) -> Vec<Bytes> {
        while let Some(queue) = self.schedule.next_alarm(context.now) {
            self.get_mut(&queue).expect("a dropped queue has no alarm");
        }

        let count = if refused > 0 {
            RESTING_VISITS_IF_FULL
        } else {
            RESTING_VISITS
        };
        let in_turn = self
            .queues
            .range::<Bytes, _>((Excluded(&self.turn), Unbounded))
            .chain(self.queues.range::<Bytes, _>(..=&self.turn));
        for queue in in_turn
            .take(count)
            .map(|(name, _)| name.clone())
            .collect::<Vec<_>>()
        {
            self.get_mut(&queue);
            self.turn = queue;
        }

        let due: Vec<_> = self.schedule.awake().iter().cloned().collect();
        for queue in &due {
            let owned = self
                .queues
                .get_mut(queue)
                .expect("a dropped queue is not awake");
            let usage = usage_of(context, owned);
            self.schedule.count(owned.watch().watch, usage);
            owned.observe(context);
        }

        due
    }

    /// Called after the tick has checked a queue. If the queue has no pending work, lets later
    /// ticks skip it until it changes or a delayed task is due.
    pub(super) fn end_visit(&mut self, context: &Context, queue: &Bytes) {
        if let Some(owned) = self.queues.get_mut(queue).filter(|it| it.may_rest(context)) {
            let usage = usage_of(context, owned);
            let until = owned.store().next_due();
            self.schedule.count(owned.watch().watch, usage);
            self.schedule.skip_until(owned.watch(), until);
        }
    }

    /// Removes a queue that was handed off completely, once all its workers have unregistered here.
    /// Until then, their nodes may still send reports to this node.
    pub(super) fn drop_moved(&mut self, context: &mut Context, queue: &Bytes) {
        if self.queues.get(queue).is_some_and(|it| it.is_vacated()) {
            self.drop_queue(context, queue);
        }
    }

    /// Makes a queue dormant (hidden, with only its finished ids left) if it has long had no tasks
    /// and no workers. `refused` counts the new queues that the node has no room for. To make room
    /// for them, a queue with only dead letters counts as empty, too.
    pub(super) fn retire_if_unused(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        refused: usize,
    ) {
        let dormant_after = if self.active_len() > context.limits.queues / 2 {
            DORMANT_AFTER_IF_MANY
        } else {
            DORMANT_AFTER
        };
        // While the node refuses new queues because it has too many, treat a queue with only dead
        // letters as empty. Evicting it makes room for a new queue.
        let is_full = refused > self.free_slots(context);
        let is_used = self.get_active(queue).is_some_and(|owned| {
            !owned.is_empty(is_full)
                || context.awake_time() < owned.activity().used_at() + dormant_after
        });
        if is_used {
            return;
        }

        if self.get(queue).is_some_and(|it| it.store().dead() > 0) {
            self.evict(context, queue);
        } else {
            self.retire(context, queue);
        }
    }

    /// Takes `queue` out of use to make room for one new queue. The new queue is admitted even if
    /// the node is still above its limit of queues, as can happen after a failover. Without that
    /// exception, one new queue would cause evictions until the node is below the limit.
    pub(super) fn evict(&mut self, context: &mut Context, queue: &Bytes) {
        if self.active_len() > context.limits.queues {
            self.vacated += 1;
        }
        self.retire(context, queue);
    }

    /// If a queue has no tasks and no workers, makes it dormant at once: users no longer see it,
    /// but its finished ids stay.
    pub(super) fn retire_if_empty(&mut self, context: &mut Context, queue: &Bytes) {
        if self.get_active(queue).is_some_and(|it| it.is_empty(false)) {
            self.retire(context, queue);
        }
    }

    /// Makes an unused queue dormant, which hides it from users. Removes it completely once its
    /// finished ids and idempotency keys have expired.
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

    /// Removes the least recently used empty queues, to enforce two limits. `limits.queues` caps
    /// the dormant queues, which are hidden and stay only for their finished ids.
    /// `limits.unused_queues` caps all queues that have neither tasks nor workers.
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

    /// The names of the idle queues for which `is_selected` holds, least recently used first.
    fn idle_by_age(&self, is_selected: impl Fn(&OwnedQueue) -> bool) -> Vec<Bytes> {
        let mut idle: Vec<_> = self
            .queues
            .values()
            .filter(|it| it.is_idle() && is_selected(it))
            .map(|it| (it.activity().used_at(), it.name()))
            .collect();
        idle.sort_unstable();
        idle.into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// Removes these empty queues before their finished ids have expired, and notes that these ids
    /// are lost.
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
            if owned.activity().is_dormant() {
                self.dormant -= 1;
            }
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
        let mut visited: Vec<_> = (0..10).flat_map(|_| check(0)).collect();
        visited.sort();
        assert_eq!(visited, all);
        let due = check(1);
        assert!(due.len() == RESTING_VISITS + 1 && due.contains(&"1".into()));
    }
}
