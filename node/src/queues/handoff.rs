//! How a queue moves to another owner: in a hand-off from the former owner, or from the replica
//! after its death.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use super::deduplication::Deduplication;
use super::message::{AGAIN, Carried, Change, Standing, TaskId, batches, merge};
use super::owned::OwnedQueue;
use super::replicas::Replica;
use super::store::{State, Store};
use super::uncommitted::Subject;
use super::{Context, Message, QueueOwner};
use crate::forward::Instance;

/// A hand-off to another owner that is not finished.
#[derive(Debug)]
pub(super) struct Handoff {
    pub(super) to: Instance,
    /// The parts that the new owner has not committed.
    parts: BTreeMap<u64, Vec<TaskId>>,
    /// Tasks that stay here although the new owner has them.
    kept: HashSet<TaskId>,
}

impl Handoff {
    /// Two owners may hand off the same tasks to each other, so that each already has them. They
    /// stay here, because otherwise both nodes would remove them.
    fn keep(&mut self, store: &mut Store, tasks: &[Carried]) {
        for id in tasks.iter().map(|task| task.id) {
            let here = store.get(id).filter(|it| it.state != State::Uncommitted);
            if let Some(attempt) = here.map(|it| it.attempt) {
                store.set_attempt(id, attempt | AGAIN);
                self.kept.insert(id);
            }
        }
    }
}

impl OwnedQueue {
    pub(super) fn is_moving_to(&self, node: Instance) -> bool {
        self.handoff.as_ref().is_some_and(|it| it.to == node)
    }

    /// Ends a hand-off. The other owner may have received its tasks, and given them to workers.
    pub(super) fn stop_handoff(&mut self) {
        let parts = self.handoff.take().map(|handoff| handoff.parts);
        for id in parts.into_iter().flat_map(BTreeMap::into_values).flatten() {
            let attempt = self.store.get(id).map_or(0, |task| task.attempt);
            self.store.set_attempt(id, attempt | AGAIN);
        }
    }

    /// Hands the queue off if it has another owner now.
    pub(super) fn hand_off(&mut self, context: &mut Context, deduplication: &Deduplication) {
        let to = context.owner_of(&self.name);
        let is_empty = self.store.len() == 0 && self.uncommitted.is_empty();
        if self.is_moving_to(to) || is_empty && self.moved_to == Some(to) {
            return;
        }
        self.stop_handoff();
        self.moved_to = None;
        if to == context.me {
            return;
        }
        self.leave_uncommitted(context);
        let tasks = self.store.iter();
        let tasks = tasks.filter(|(_, task)| task.state != State::Uncommitted);
        let mut batches = batches(tasks.map(|(id, task)| task.carried(id)));
        if batches.is_empty() {
            batches.push(Vec::new());
        }
        deduplication.send(context, to, &self.name, true);
        let mut parts = BTreeMap::new();
        let count = batches.len();
        for (number, tasks) in (1..).zip(batches) {
            let (seq, last) = (context.next_seq(), number == count);
            parts.insert(seq, tasks.iter().map(|task| task.id).collect());
            // Before the last part, tasks from pushers' nodes may still be in flight.
            let origins = self.origins.iter().filter(|_| last);
            let message = Message::Move {
                queue: self.name.clone(),
                seq,
                last,
                seen: origins.map(|(of, it)| (*of, it.committed)).collect(),
                tasks,
            };
            context.send(to, message);
        }
        self.handoff = Some(Handoff {
            to,
            parts,
            kept: HashSet::new(),
        });
    }

    /// Makes pushers' nodes send their uncommitted tasks to the next owner.
    fn leave_uncommitted(&mut self, context: &mut Context) {
        let mut dropped = Vec::new();
        for mut uncommitted in std::mem::take(&mut self.uncommitted) {
            match &mut uncommitted.what {
                Subject::Pushed(id) => {
                    self.store.remove(*id);
                    dropped.push(*id);
                    continue;
                }
                Subject::Known(_) => continue,
                Subject::Moved(_, _, is_pushed) => *is_pushed = false,
                Subject::Part(..) => {}
            }
            self.uncommitted.push_back(uncommitted);
        }
        let mut pushers = Vec::new();
        for (of, origin) in &mut self.origins {
            if origin.seen > origin.committed {
                origin.is_asked = true;
                pushers.push(Instance(*of));
            }
            origin.seen = origin.committed;
            origin.direct = None;
        }
        if !dropped.is_empty() {
            // This node may end between the two messages, so the replica first learns which tasks
            // must be sent again.
            self.replicate(context, Change::Seen(self.seen()));
            self.replicate(context, Change::Gone(dropped));
        }
        for node in pushers {
            // Without this, a node that never sees the ring with the other owner would not send
            // them again.
            let queue = self.name.clone();
            context.send(node, Message::PushAgain { queue });
        }
    }

    /// Adds the tasks from the replica of a dead owner. Returns the new ones.
    fn add_replica(&mut self, context: &mut Context, replica: Replica) -> Vec<TaskId> {
        let mut origins: Vec<_> = replica.seen.into_iter().flatten().collect();
        origins.sort_unstable();
        for (of, seen) in &origins {
            let origin = self.origins.entry(*of).or_default();
            origin.seen = origin.seen.max(*seen);
        }
        let (mut added, mut committed) = (Vec::new(), HashSet::new());
        for (id, task) in replica.store.iter() {
            // The dead owner alone knew whether a worker has the task.
            let attempt = task.attempt | AGAIN;
            match self.store.get(id).map(|task| task.state) {
                None if self.recently_done.contains(&id) => {}
                None => {
                    let state = match task.state {
                        State::Dead => State::Dead,
                        _ => State::Ready,
                    };
                    self.store.add(id, 0, attempt, state, task.body.clone());
                    added.extend(self.store.get(id).map(|task| task.carried(id)));
                }
                // Its pusher's node has sent it again, although it was committed.
                Some(State::Uncommitted) => {
                    committed.insert(id);
                    self.store.set_attempt(id, attempt);
                    self.store.set(id, State::Ready);
                }
                Some(_) => {}
            }
        }
        self.now_committed(&committed);
        let ids = added.iter().map(|task| task.id).collect();
        for tasks in batches(added) {
            self.replicate(context, Change::Add(tasks));
        }
        self.set_replica_begun();
        // The ack of the dead owner may be lost, or it had no replica of the last tasks. They are
        // committed when this node's replica includes them.
        let seq = self.last_change();
        for (origin, number) in origins {
            self.wait_for(Subject::Known(TaskId { origin, number }), seq);
        }
        ids
    }
}

impl QueueOwner {
    /// A former owner hands off a part of a queue.
    pub(super) fn handle_move(&mut self, context: &mut Context, from: Instance, message: Message) {
        let Message::Move {
            queue,
            seq,
            last,
            seen,
            mut tasks,
        } = message
        else {
            return;
        };
        let owned = self.open(context, &queue);
        owned.hold_moved(&tasks);
        if let Some(handoff) = &mut owned.handoff {
            handoff.keep(&mut owned.store, &tasks);
        }
        tasks.retain_mut(|task| {
            if let Some(attempt) = owned.store.get(task.id).map(|it| it.attempt) {
                let attempt = merge(attempt, task.attempt);
                owned.store.set_attempt(task.id, attempt);
                return false;
            }
            if owned.recently_done.contains(&task.id) {
                return false;
            }
            if owned.recently_failed.remove(&task.id) && task.standing == Standing::Given {
                task.standing = Standing::Ready;
                task.attempt |= AGAIN;
            }
            let origin = owned.origins.get(&task.id.origin);
            if origin.is_some_and(|origin| origin.has_had(task.id.number)) {
                // It was done or handed off here, but its former owner does not know that.
                task.attempt |= AGAIN;
            }
            true
        });
        owned.is_handed_off |= last;
        for (of, number) in seen {
            let origin = owned.origins.entry(of).or_default();
            origin.seen = origin.seen.max(number);
            origin.committed = origin.committed.max(number);
            if last {
                origin.handed_off = origin.handed_off.max(number);
            }
        }
        owned.add(context, tasks, Some((from, seq)));
        self.advance(context, &queue);
    }

    /// The next owner has committed a part.
    pub(super) fn handle_moved(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
    ) {
        let Some(owned) = self.queues.get_mut(queue) else {
            return;
        };
        let Some(handoff) = owned.handoff.as_mut().filter(|it| it.to == from) else {
            return;
        };
        let Some(mut tasks) = handoff.parts.remove(&seq) else {
            return;
        };
        tasks.retain(|id| !handoff.kept.contains(id));
        if handoff.parts.is_empty() {
            owned.handoff = None;
            owned.moved_to = Some(from);
        }
        for id in &tasks {
            owned.store.remove(*id);
        }
        owned.replicate(context, Change::Gone(tasks));
        self.drop_moved(context, queue);
    }

    /// Forgets a queue that was handed off, once no worker's node reports its tasks here any more.
    pub(super) fn drop_moved(&mut self, context: &mut Context, queue: &Bytes) {
        // A former owner whose part is not committed yet would wait for the ack without end.
        let is_finished = |it: &&OwnedQueue| it.handoff.is_none() && it.moved.is_empty();
        let owned = self.queues.get(queue).filter(is_finished);
        let is_empty = owned.is_some_and(|it| it.store.len() == 0 && it.workers.is_empty());
        if is_empty && !context.owns(queue) {
            self.drop_queue(context, queue);
        }
    }

    /// Continues with the replica of an owner that has died.
    pub(super) fn promote(&mut self, context: &mut Context, queue: &Bytes, replica: Replica) {
        let owned = self.open(context, queue);
        let tasks = owned.add_replica(context, replica);
        if let Some(owned) = self.queues.get_mut(queue) {
            self.deduplication.drop_duplicates(context, owned, &tasks);
        }
        self.advance(context, queue);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::sync::Arc;

    use zmesh_partition::{Member, Table};

    use super::super::{Limits, Queues};
    use super::*;
    use crate::forward::groups::Grouped;
    use crate::forward::{Ring, Time};

    fn ring(nodes: &[Instance]) -> Arc<Ring> {
        let id = |node: &Instance| [node.0 as u8; 16];
        let member = |node| Member {
            id: id(node),
            weight: 1,
        };
        let members: Vec<Member> = nodes.iter().map(member).collect();
        let instances: HashMap<_, _> = nodes.iter().map(|node| (id(node), *node)).collect();
        Arc::new(Ring::new(Table::new(&members), instances))
    }

    /// Lets two nodes exchange all their messages, each time those of both at once.
    fn exchange(nodes: &mut [Queues; 2], now: Time) {
        loop {
            let ids = [nodes[0].context.me, nodes[1].context.me];
            let sent = [(0, 1), (1, 0)].map(|(from, to): (usize, usize)| {
                let messages = std::iter::from_fn(|| nodes[from].take_message(ids[to]));
                (from, to, messages.collect::<Vec<_>>())
            });
            if sent.iter().all(|(.., messages)| messages.is_empty()) {
                return;
            }
            for (from, to, messages) in sent {
                for message in messages {
                    nodes[to].handle_message(ids[from], message, now);
                }
            }
        }
    }

    const IDS: [Instance; 2] = [Instance(1), Instance(2)];

    /// Both nodes have the same task: the first one owns it, and the second one has taken the first
    /// for dead and continued with its replica.
    fn two_owners(now: Time) -> [Queues; 2] {
        let ids = IDS;
        let mut nodes = ids.map(|id| Queues::new(id, Limits::default()));
        for (node, other) in nodes.iter_mut().zip([ids[1], ids[0]]) {
            node.handle_topology([other].into(), ring(&ids), now);
            node.handle_linked(other);
            node.handle_link_up(other, now);
        }
        let mut queues = (0..).map(|number| Bytes::from(format!("$group.{number} A")));
        let queue = queues.find(|queue| nodes[0].context.owns(queue));
        let message = Grouped {
            queue: queue.unwrap(),
            body: Bytes::from_static(b"\0\x01A"),
            receipt: None,
        };
        nodes[0].handle_grouped(&[message], now);
        exchange(&mut nodes, now);
        nodes[1].handle_topology(HashSet::new(), ring(&ids[1..]), now);
        assert_eq!(nodes.each_ref().map(Queues::tasks_left), [1, 1]);
        nodes
    }

    #[test]
    fn a_new_owner_accepts_tasks_only_when_its_replica_is_known_to_exist() {
        let now = Time::from_secs(10);
        let mut nodes = two_owners(now);
        nodes[1].handle_topology([IDS[0]].into(), ring(&IDS), now);
        while let Some(message) = nodes[1].take_message(IDS[0]) {
            nodes[0].handle_message(IDS[1], message, now);
        }
        // The second node no longer has the replica. If it removed its task now, and the first node
        // died, the task would be lost.
        let mut sent = std::iter::from_fn(|| nodes[0].take_message(IDS[1])).collect::<Vec<_>>();
        assert!(!sent.iter().any(|it| matches!(it, Message::Moved { .. })));
        for message in sent.drain(..) {
            nodes[1].handle_message(IDS[0], message, now);
        }
        exchange(&mut nodes, now);
        assert_eq!(nodes.each_ref().map(Queues::tasks_left), [1, 0]);
    }

    #[test]
    fn a_known_task_is_marked_if_the_other_owner_may_have_delivered_it() {
        let now = Time::from_secs(10);
        let mut nodes = two_owners(now);
        let attempts = |node: &Queues| {
            let stores = node.owner.queues.values().map(|owned| &owned.store);
            let tasks = stores.flat_map(|store| store.iter());
            tasks.map(|(_, task)| task.attempt).collect::<Vec<_>>()
        };
        assert_eq!(nodes.each_ref().map(attempts), [[0], [AGAIN]]);
        nodes[1].handle_topology([IDS[0]].into(), ring(&IDS), now);
        exchange(&mut nodes, now);
        assert_eq!(attempts(&nodes[0]), [AGAIN]);
    }

    #[test]
    fn tasks_that_two_owners_hand_off_to_each_other_stay() {
        let (ids, mut now) = (IDS, Time::from_secs(10));
        let mut nodes = two_owners(now);
        // They meet again, and each takes the other for the owner.
        now += Time::from_secs(1);
        for (node, other) in nodes.iter_mut().zip([ids[1], ids[0]]) {
            node.handle_topology([other].into(), ring(&[other]), now);
            node.handle_link_up(other, now);
        }
        exchange(&mut nodes, now);
        assert_eq!(nodes.each_ref().map(Queues::tasks_left), [1, 1]);
        // Now they agree.
        now += Time::from_secs(1);
        for (node, other) in nodes.iter_mut().zip([ids[1], ids[0]]) {
            node.handle_topology([other].into(), ring(&ids[1..]), now);
            node.handle_timeout(now);
        }
        exchange(&mut nodes, now);
        assert_eq!(nodes.each_ref().map(Queues::tasks_left), [0, 1]);
    }
}
