//! Delivers the queues of a group in one order, if they have the same single consumer.
//!
//! A group has a queue for each prefix, and all have one owner. A publisher's node numbers its
//! messages across them, and sends them in that order. So a message is due when no other queue has
//! one of the same origin with a lower number. Among origins, the oldest message goes first.

use std::cmp::Reverse;

use bytes::Bytes;

use super::QueueOwner;
use super::former::FormerQueue;
use super::queue::OwnedQueue;
use crate::mesh::{Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{Order, State, Task};
use crate::queues::disk::origin_of_moved;
use crate::wire::queues::TaskId;

/// Each delivery is compared with all queues. A step makes about this many comparisons.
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
    /// Whether unknown messages follow those in `rest`.
    is_truncated: bool,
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
        let Some(owned) = self.queues.get(queue) else {
            return;
        };
        let is_attended = !owned.workers().is_empty();
        let consumer = if is_attended {
            owned.only_consumer()
        } else {
            self.consumer_of_group(queue)
        };
        let Some(consumer) = consumer else {
            self.give(context, queue, usize::MAX);
            return;
        };
        let mut names = self.queues_of(context, queue, consumer);
        if is_attended && !names.contains(queue) {
            names.push(queue.clone());
        }
        let former = self.former_queues(context, queue, consumer, &names);
        if names.len() <= 1 && former.is_empty() {
            for name in &names {
                self.give(context, name, usize::MAX);
            }
            return;
        }

        names.extend(former.iter().map(|it| it.name.clone()));
        for name in &names {
            context.interleaved.remove(name);
        }
        let (plan, has_more) = self.plan_deliveries(context, &names, &former);
        let is_executed = self.execute(context, &plan, &names, &former);
        if is_executed && has_more {
            let last = plan.last().map_or(names.len() - 1, |it| *it);
            context.steps.defer(&names[last], context.now);
        }
    }

    /// Makes the planned deliveries. Returns whether it has made them all.
    fn execute(
        &mut self,
        context: &mut Context,
        plan: &[usize],
        names: &[Bytes],
        former: &[FormerQueue],
    ) -> bool {
        let mut inherited: Vec<_> = former.iter().map(|it| &it.messages[..]).collect();
        for run in plan.chunk_by(|one, next| one == next) {
            let name = &names[run[0]];
            let Some(index) = run[0].checked_sub(names.len() - former.len()) else {
                if self.give(context, name, run.len()) < run.len() {
                    return false;
                }
                continue;
            };

            let (due, rest) = inherited[index].split_at(run.len());
            inherited[index] = rest;
            for messages in due.chunk_by(|(_, target), (_, next_target)| target == next_target) {
                let ids: Vec<_> = messages.iter().map(|(id, _)| *id).collect();
                let (_, target) = &messages[0];
                self.move_inherited(context, name, target, &ids);
                if self.give(context, target, ids.len()) < ids.len() {
                    return false;
                }
            }
        }
        true
    }

    /// The only consumer of some queue of `queue`'s group.
    pub(super) fn consumer_of_group(&mut self, queue: &Bytes) -> Option<WorkerId> {
        let mut all = self.queues.group_mut(queue);
        all.find_map(|it| it.only_consumer())
    }

    /// Whether this queue without workers waits for the only consumer of its group's other queues.
    pub(super) fn awaits_consumer(&mut self, context: &Context, queue: &Bytes) -> bool {
        let consumer = self.consumer_of_group(queue);
        consumer.is_some_and(|it| self.queues_of(context, queue, it).contains(queue))
    }

    fn give(&mut self, context: &mut Context, queue: &Bytes, max: usize) -> usize {
        let owned = self.queues.get_mut(queue);
        owned.map_or(0, |it| it.give_at_most(context, max))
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
            let has_pending = store.has_ready()
                || owned.has_uncommitted()
                || context.incoming.contains(owned.name());
            if has_pending
                && !owned.is_paused()
                && (is_own(owned) || is_alone && owned.expects(context, consumer, started_at))
            {
                names.push(owned.name().clone());
            }
        }
        names
    }

    /// For each of the next deliveries, its queue as an index of `names`, which end with those of
    /// `former`. Also returns whether another step could plan more.
    fn plan_deliveries(
        &self,
        context: &Context,
        names: &[Bytes],
        former: &[FormerQueue],
    ) -> (Vec<usize>, bool) {
        let own = names[..names.len() - former.len()]
            .iter()
            .map(|it| self.lane(context, it, None));
        let inherited = former
            .iter()
            .map(|it| self.lane(context, &it.name, Some(it)));
        let mut lanes: Vec<Lane> = Option::from_iter(own.chain(inherited)).unwrap_or_default();

        let mut plan = Vec::new();
        let max_deliveries = COMPARISONS.div_ceil(names.len());
        while plan.len() < max_deliveries
            && !lanes.iter().any(|it| it.is_truncated && it.head.is_none())
        {
            let Some(index) = next_lane(context, &lanes).filter(|it| lanes[*it].credit > 0) else {
                return (plan, false);
            };
            lanes[index].credit -= 1;
            lanes[index].advance(context.now);
            plan.push(index);
        }
        (plan, true)
    }

    /// Returns `None` while the order within the queue is not settled.
    fn lane<'a>(
        &'a self,
        context: &Context,
        queue: &Bytes,
        former: Option<&'a FormerQueue>,
    ) -> Option<Lane<'a>> {
        let owned = self.queues.get(queue).filter(|it| it.is_settled(context))?;
        let store = owned.store();
        let is_draining = match former {
            Some(former) => !former.messages.is_empty(),
            None => store.has_ready() || store.given() > 0,
        };
        let capacity = || self.admission.capacity_of(context, &self.queues, queue);
        let mut lane = Lane {
            owned,
            head: None,
            rest: Box::new(store.ready_tasks()),
            credit: owned.free_credit(),
            may_commit: is_draining || !capacity().is_full(store),
            is_incoming: context.incoming.precedes(queue),
            is_truncated: false,
        };
        if let Some(former) = former {
            let ids = former.messages.iter().map(|(id, _)| *id);
            lane.rest = Box::new(ids.map_while(|id| Some((id, store.get(id)?))));
            lane.credit = if former.may_move { usize::MAX } else { 0 };
            lane.is_truncated = former.is_truncated;
        }
        lane.advance(context.now);
        Some(lane)
    }
}

/// The lane whose head is due. Returns `None` if the due message is not ready yet.
fn next_lane(context: &Context, lanes: &[Lane]) -> Option<usize> {
    let heads = (0..)
        .zip(lanes)
        .filter_map(|(at, lane)| Some((at, lane.head?)));
    // A message that has moved here from a former prefix was due when it moved.
    let moved = origin_of_moved(context.me);
    let rank = |head: &Head| (head.id.origin != moved, Reverse(head.age), head.id.number);
    let (mut index, mut head) = heads.min_by_key(|(_, head)| rank(head))?;

    // After a merge of copies, queues can disagree on the order of origins, and form a circle.
    for _ in lanes {
        let earlier = (0..)
            .zip(lanes)
            .filter(|(at, lane)| *at != index && lane.has_earlier(head.id));
        match earlier.min_by_key(|(_, lane)| lane.head.map(|it| it.id.number)) {
            Some((at, lane)) => {
                head = lane.head?;
                index = at;
            }
            None => break,
        }
    }

    let must_wait = lanes
        .iter()
        .filter(|it| it.is_incoming)
        .any(|it| context.incoming.holds_back(it.owned.name(), head.id));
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
        if self.may_commit && self.owned.has_deferred_before(id) {
            return true;
        }
        let previous = self.owned.store().before(id);
        previous.is_some_and(|task| match task.state() {
            State::Ready => self.head.is_some_and(|it| it.order <= task.order),
            State::Uncommitted => self.may_commit,
            _ => false,
        })
    }
}
