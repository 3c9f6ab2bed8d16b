//! Delivers the queues of a group in one order, if they have the same single consumer.
//!
//! A group has a queue for each prefix, and all have one owner. A publisher's node numbers its
//! messages across them, and sends them in that order. So a message is due when no other queue has
//! one of the same origin with a lower number. Among origins, the oldest message goes first.

use std::cmp::Reverse;

use bytes::Bytes;

use super::QueueOwner;
use super::queue::OwnedQueue;
use crate::mesh::{Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{Order, State, Task};
use crate::wire::queues::TaskId;

/// Each delivery is compared with all queues. A step makes about so many comparisons.
const COMPARISONS: usize = 1 << 15;

/// One queue, while deliveries are planned.
struct Lane<'a> {
    owned: &'a OwnedQueue,
    /// The first ready message that is not planned, and those behind it.
    head: Option<Head>,
    rest: Box<dyn Iterator<Item = (TaskId, &'a Task)> + 'a>,
    credit: usize,
    /// Whether its uncommitted messages will get room without a retry or an operator.
    may_commit: bool,
    /// Whether a former owner still sends earlier messages.
    is_incoming: bool,
}

#[derive(Clone, Copy)]
struct Head {
    id: TaskId,
    order: Order,
    age: Time,
}

impl QueueOwner {
    /// Delivers the ready messages of a group's queue, and of the queues that share its order.
    pub(in crate::queues) fn interleave(&mut self, context: &mut Context, queue: &Bytes) {
        let consumer = self.queues.get(queue).and_then(OwnedQueue::only_consumer);
        let mut names = consumer.map_or(Vec::new(), |it| self.queues_of(context, queue, it));
        if !names.contains(queue) {
            names.push(queue.clone());
        }
        if names.len() == 1 {
            self.give(context, queue, usize::MAX);
            return;
        }

        names
            .iter()
            .for_each(|it| _ = context.interleaved.remove(it));
        let most = COMPARISONS.div_ceil(names.len());
        let plan = self.plan(context, &names, most);
        for run in plan.chunk_by(|one, next| one == next) {
            if self.give(context, &names[run[0]], run.len()) < run.len() {
                return;
            }
        }
        if plan.len() == most {
            context.steps.defer(&names[plan[most - 1]], context.now);
        }
    }

    /// Whether this queue without workers waits for the only consumer of its group's other queues.
    pub(super) fn awaits_consumer(&mut self, context: &Context, queue: &Bytes) -> bool {
        let consumer = self
            .queues
            .group_mut(queue)
            .find_map(|it| it.only_consumer());
        consumer.is_some_and(|it| self.queues_of(context, queue, it).contains(queue))
    }

    fn give(&mut self, context: &mut Context, queue: &Bytes, most: usize) -> usize {
        let owned = self.queues.get_mut(queue);
        owned.map_or(0, |it| it.give_at_most(context, most))
    }

    /// The queues of `queue`'s group whose waiting messages go to `consumer`, now or soon.
    fn queues_of(&mut self, context: &Context, queue: &Bytes, consumer: WorkerId) -> Vec<Bytes> {
        let all = Vec::from_iter(self.queues.group_mut(queue));
        let is_own = |it: &OwnedQueue| it.only_consumer() == Some(consumer);
        let is_alone = all.iter().all(|it| is_own(it) || it.workers().is_empty());
        let started_at = all.iter().filter_map(|it| it.joined_at(consumer)).min();

        let mut names = Vec::new();
        for owned in all {
            let store = owned.store();
            let waits = store.has_ready()
                || store.uncommitted() > 0
                || context.incoming.contains(owned.name());
            if waits
                && !owned.is_paused()
                && (is_own(owned) || is_alone && owned.expects(context, consumer, started_at))
            {
                names.push(owned.name().clone());
            }
        }
        names
    }

    /// For each of the next deliveries, its queue as an index of `names`.
    fn plan(&self, context: &Context, names: &[Bytes], most: usize) -> Vec<usize> {
        let lanes = names.iter().map(|it| self.lane(context, it));
        let mut lanes: Vec<Lane> = Option::from_iter(lanes).unwrap_or_default();

        let mut plan = Vec::new();
        while plan.len() < most
            && let Some(index) = next_lane(context, &lanes).filter(|it| lanes[*it].credit > 0)
        {
            lanes[index].credit -= 1;
            lanes[index].advance(context.now);
            plan.push(index);
        }
        plan
    }

    /// Returns `None` while the order within the queue is not settled.
    fn lane(&self, context: &Context, queue: &Bytes) -> Option<Lane<'_>> {
        let owned = self.queues.get(queue).filter(|it| it.is_settled(context))?;
        let store = owned.store();
        let capacity = || self.admission.capacity_of(context, &self.queues, queue);
        let mut lane = Lane {
            owned,
            head: None,
            rest: Box::new(store.ready_tasks()),
            credit: owned.free_credit(),
            may_commit: store.has_ready() || store.given() > 0 || !capacity().is_full(store),
            is_incoming: context.incoming.precedes(queue),
        };
        lane.advance(context.now);
        Some(lane)
    }
}

/// The lane whose head is due. Returns `None` if the due message is not ready yet.
fn next_lane(context: &Context, lanes: &[Lane]) -> Option<usize> {
    let heads = (0..).zip(lanes).filter_map(|(at, it)| Some((at, it.head?)));
    let (mut index, mut head) = heads.min_by_key(|(_, it)| (Reverse(it.age), it.id.number))?;

    // After a merge of copies, queues can disagree on the order of origins, and form a circle.
    for _ in lanes {
        let earlier = (0..).zip(lanes).filter(|it| it.0 != index);
        let earlier = earlier.filter(|(_, it)| it.has_earlier(head.id));
        match earlier.min_by_key(|(_, it)| it.head.map(|it| it.id.number)) {
            Some((at, lane)) => (index, head) = (at, lane.head?),
            None => break,
        }
    }

    let mut incoming = lanes.iter().filter(|it| it.is_incoming);
    let must_wait = incoming.any(|it| context.incoming.holds_back(it.owned.name(), head.id));
    (!must_wait).then_some(index)
}

impl Lane<'_> {
    fn advance(&mut self, now: Time) {
        self.head = self.rest.next().map(|(id, task)| Head {
            id,
            order: task.order,
            age: task.age(now),
        });
    }

    /// Whether a message of this queue must be delivered before message `id` of another one.
    fn has_earlier(&self, id: TaskId) -> bool {
        if let Some(head) = self.head.filter(|it| it.id.origin == id.origin) {
            return head.id.number < id.number;
        }
        let previous = self.owned.store().before(id);
        previous.is_some_and(|task| match task.state() {
            State::Ready => self.head.is_some_and(|it| it.order <= task.order),
            State::Uncommitted => self.may_commit,
            _ => false,
        })
    }
}
