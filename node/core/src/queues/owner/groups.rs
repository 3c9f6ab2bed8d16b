//! Groups, at the owner. A group's messages are tasks of a queue with the group's name, and its
//! members are the workers of that queue. See `pubsub/interest/groups.rs`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::admission::Admission;
use super::queue::OwnedQueue;
use super::registry::Registry;
use crate::mesh::{Coverage, Time};
use crate::names::groups::{GROUP, name, parts};
use crate::output::Output;
use crate::pubsub::PrefixIndex;
use crate::queues::context::Context;
use crate::queues::copy::{Order, QueueCopy, State, topic_of};
use crate::queues::disk::origin_of_moved;
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::{
    GROUP_ABANDONED_AFTER, GROUP_BACKLOG_LIFETIME, GROUP_MOVE_EVERY, GROUP_RETURN_TIMEOUT,
};
use crate::wire::queues::{BATCH_IDS, Entry, Piece, Standing, TaskId, batches};

/// If a group's queue has no members and at most this many messages, they move to the group's other
/// queues every [`GROUP_MOVE_EVERY`]. Such a queue can go on getting new messages for a day, and
/// these should not wait for long.
const SHORT_BACKLOG: usize = 1000;

/// Decides what becomes of the messages of groups without members.
///
/// **Invariant:** a message is only dropped if no other prefix of its group has members for it, and
/// no member may be behind a network partition. Each dropped message is counted. Moved tasks never
/// share an id.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The last number of a task that has moved to another queue of its group.
    last_moved: u64,
    /// When this node was last cut off from another one.
    split_at: Option<Time>,
    /// Until this time, groups without members keep their messages.
    keep_until: Time,
    /// The number of messages that groups without members have dropped. See
    /// [`Counts::unclaimed`](crate::queues::Counts::unclaimed).
    unclaimed: u64,
    reviews: BTreeMap<Bytes, Review>,
    /// The groups without members whose last members were durable subscribers.
    durable: BTreeSet<Bytes>,
}

/// One pass over the messages of a group without members, which moves or drops them. A long backlog
/// takes several checks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Review {
    /// The last message that the review has looked at.
    after: Order,
    /// Other queues wait for the room of the group's messages.
    pub(super) needs_room: bool,
    dropped: usize,
    /// The number of the queue's last change that has removed messages. The next move waits until
    /// the replica has that change.
    pub(super) change: ChangeSeq,
}

/// The messages of a group's queue without members, by the other queue of that group that takes
/// them over. The key `None` has the messages that no queue takes.
type Fallbacks = BTreeMap<Option<Bytes>, Vec<TaskId>>;

impl Groups {
    pub(super) fn unclaimed(&self) -> u64 {
        self.unclaimed
    }

    /// Groups without members keep their messages for this time, up to [`GROUP_RETURN_TIMEOUT`].
    pub(super) fn keep(&mut self, time: Time, now: Time) {
        self.keep_until = self.keep_until.max(now + time.min(GROUP_RETURN_TIMEOUT));
    }

    /// For how much longer groups without members keep their messages after a restart or a restore.
    pub(super) fn time_left(&self, now: Time) -> Time {
        self.keep_until.saturating_sub(now)
    }

    /// Notes which groups without members had durable subscribers. The caller must tell, because a
    /// durable subscriber registers just like a member that does not ack.
    pub(super) fn note_durable(&mut self, queues: &Registry, is_durable: impl Fn(&[u8]) -> bool) {
        let groups = queues.all().range(Bytes::from_static(GROUP)..);
        let groups = groups.take_while(|it| it.0.starts_with(GROUP));
        let durable = groups.filter(|(name, it)| {
            !it.activity().has_acks() && it.workers().is_empty() && is_durable(name)
        });
        self.durable = durable.map(|it| it.0.clone()).collect();
    }

    /// Notes whether this node is cut off from another one now.
    pub(super) fn observe(&mut self, context: &Context) {
        if context.mesh.may_hide_clients() {
            self.split_at = Some(context.now);
        }
    }

    fn is_abandoned(&self, context: &Context, owned: &OwnedQueue) -> bool {
        owned.name().starts_with(GROUP)
            && owned.activity().unattended_for(context.awake_time()) >= GROUP_ABANDONED_AFTER
            && (context.now >= self.keep_until || context.mesh.coverage() == Coverage::Complete)
            && context.owns(owned.name())
    }

    /// Whether the members of groups may still be starting, or on the other side of a network
    /// partition.
    fn may_return(&self, now: Time) -> bool {
        now < self.keep_until
            || self
                .split_at
                .is_some_and(|at| now < at + GROUP_ABANDONED_AFTER)
    }

    /// Chooses the group whose backlog is dropped when another queue waits for room: the group that
    /// has had no members for the longest time.
    pub(super) fn victim(
        &self,
        context: &Context,
        queues: &Registry,
        admission: &Admission,
    ) -> Option<Bytes> {
        let is_abandoned = |it: &&OwnedQueue| self.is_abandoned(context, it);
        let mut others = queues.awake().filter(|it| !is_abandoned(it));
        let is_needed = admission.lacks_slots(context, queues)
            || others.any(|it| admission.lacks_room(context, queues, it.name()));
        // No further group is evicted while an eviction is under way, because that will make room.
        if !is_needed
            || self.may_return(context.now)
            || self.reviews.values().any(|it| it.needs_room)
        {
            return None;
        }
        let backlogs = queues.active().filter(|it| it.store().open().items > 0);
        let oldest = backlogs
            .filter(is_abandoned)
            .max_by_key(|it| it.activity().unattended_for(context.awake_time()))?;
        Some(oldest.name().clone())
    }

    /// Begins or continues a pass over the messages of a group that has had no members for long.
    /// Returns `None` if no pass is due.
    pub(super) fn review(
        &mut self,
        context: &mut Context,
        queues: &Registry,
        queue: &Bytes,
        needs_room: bool,
    ) -> Option<Review> {
        let begun = self.reviews.remove(queue);
        let owned = queues.get(queue).filter(|it| it.store().open().items > 0);
        let Some(owned) = owned.filter(|it| self.is_abandoned(context, it)) else {
            begun.inspect(|it| it.report(context, queue));
            return None;
        };
        let pause = match owned.store().len() <= SHORT_BACKLOG {
            true => GROUP_MOVE_EVERY,
            false => GROUP_ABANDONED_AFTER,
        };
        let may_move = context.awake_time() >= owned.activity().reviewed_at() + pause
            && attended_siblings(queues, queue).next().is_some();
        let is_due = may_move || needs_room || self.has_ended(context, owned);
        begun.or(is_due.then_some(Review {
            needs_room,
            ..Review::default()
        }))
    }

    /// Stores an unfinished pass over a group's messages for the next check. A finished pass
    /// reports its drops.
    pub(super) fn end_review(&mut self, context: &mut Context, owned: &OwnedQueue, review: Review) {
        match owned.store().after(review.after).next() {
            None => review.report(context, owned.name()),
            Some(_) => drop(self.reviews.insert(owned.name().clone(), review)),
        }
    }

    /// The abandoned groups whose messages are being moved or dropped over several checks.
    pub(super) fn in_review(&self) -> impl Iterator<Item = &Bytes> {
        self.reviews.keys()
    }

    /// Whether a group has been without members for so long that its backlog is dropped.
    fn has_ended(&self, context: &Context, owned: &OwnedQueue) -> bool {
        let time = match owned.activity().has_acks() || self.durable.contains(owned.name()) {
            true => GROUP_BACKLOG_LIFETIME,
            false => context
                .rule(owned.name())
                .absence_for(false)
                .unwrap_or_default(),
        };
        owned.activity().unattended_for(context.awake_time()) >= time
            && !self.may_return(context.now)
    }

    /// Counts messages that no other queue takes as dropped. Returns `false` if they must stay.
    pub(super) fn give_up(
        &mut self,
        context: &mut Context,
        owned: &OwnedQueue,
        messages: usize,
        review: &mut Review,
    ) -> bool {
        let is_due = review.needs_room || self.has_ended(context, owned);
        if is_due {
            self.unclaimed += messages as u64;
            review.dropped += messages;
        }
        is_due
    }

    /// Copies tasks into pieces for another queue of their group, which has the same owner and
    /// replica. They get new ids, because that queue's finished ids may include the old numbers.
    pub(super) fn renumber(
        &mut self,
        context: &Context,
        copy: &QueueCopy,
        ids: &[TaskId],
    ) -> Vec<Piece> {
        let tasks = ids
            .iter()
            .filter_map(|id| Some((*id, copy.store.get(*id)?)));
        let mut pieces = Vec::new();
        for tasks in batches(tasks, |(_, task)| task.body.len()) {
            let mut piece = Piece::default();
            for (id, task) in tasks {
                self.last_moved += 1;
                let (origin, number) = (origin_of_moved(context.me), self.last_moved);
                let new = TaskId { origin, number };
                let message_id = copy.deduplication.moved(id, new, context.now);
                piece.message_ids.extend(message_id);
                let age = task.entered.age_ms(context.now);
                piece.ages.extend(age.map(|ms| (new, ms)));
                let mut moved = task.carried(new);
                if task.may_be_delivered() {
                    moved.mark();
                }
                moved.standing = Standing::Ready;
                piece.tasks.push(Entry::alone(moved));
            }
            pieces.push(piece);
        }
        pieces
    }
}

impl Review {
    /// The next messages of a group's queue without members to move or drop. If other queues of the
    /// group have members, moves are paced: a call returns about a quarter of `window_bytes`, and
    /// nothing until the replica has acked the previous move.
    pub(super) fn next(
        &mut self,
        context: &Context,
        queues: &Registry,
        queue: &Bytes,
    ) -> Fallbacks {
        let owned = &queues.all()[queue];
        let is_replicated = owned.feeds().is_replicated(context, self.change);
        let mut left = match attended_siblings(queues, queue).next() {
            None => usize::MAX,
            Some(_) if self.change == ChangeSeq::ZERO || is_replicated => {
                context.limits.window_bytes.div_ceil(4)
            }
            Some(_) => 0,
        };
        let mut waiting = Vec::new();
        for (id, task) in owned.store().after(self.after).take(BATCH_IDS) {
            if left == 0 {
                break;
            }
            (self.after, left) = (task.order, left.saturating_sub(task.cost()));
            waiting
                .extend((!matches!(task.state(), State::Uncommitted | State::Dead)).then_some(id));
        }
        by_fallback(queues, owned, &waiting)
    }

    fn report(self, context: &mut Context, queue: &Bytes) {
        if self.dropped > 0 {
            context.outputs.push_back(Output::BacklogDropped {
                queue: queue.clone(),
                messages: self.dropped,
                needs_room: self.needs_room,
            });
        }
    }
}

/// The other queues of the same group that have members, sorted by their prefixes.
fn attended_siblings<'a>(queues: &'a Registry, queue: &Bytes) -> impl Iterator<Item = &'a Bytes> {
    let all = name(parts(queue).unwrap_or_default().0, b"");
    let others = queues.all().range(all.clone()..);
    let others = others.take_while(move |(name, _)| name.starts_with(&all));
    let others = others.filter(move |(name, it)| *name != queue && !it.workers().is_empty());
    others.map(|(name, _)| name)
}

/// Finds a new queue for each message: that of the longest other prefix of the same group that
/// matches the message and has members.
fn by_fallback(queues: &Registry, owned: &OwnedQueue, tasks: &[TaskId]) -> Fallbacks {
    let (queue, store) = (owned.name(), owned.store());
    let all = name(parts(queue).unwrap_or_default().0, b"");
    let others = Vec::from_iter(attended_siblings(queues, queue));
    // Index the topic prefixes of the group's other queues, to avoid comparing each message with
    // each prefix.
    let mut index = PrefixIndex::default();
    for (number, name) in (0..).zip(&others) {
        index.insert(&name[all.len()..], number);
    }
    let mut by_fallback = Fallbacks::new();
    for (id, task) in tasks.iter().filter_map(|id| Some((*id, store.get(*id)?))) {
        let found = index.find(topic_of(&task.body));
        // The last match is the longest prefix, because the prefixes are sorted.
        let last = index.ids(found).last();
        let fallback = last.and_then(|number| others.get(*number as usize));
        let fallback = fallback.copied().cloned();
        by_fallback.entry(fallback).or_default().push(id);
    }
    by_fallback
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::{ClientId, Instance};
    use crate::output::Grouped;
    use crate::queues::{Limits, Queues};

    fn grouped(receipt: Option<crate::output::Receipt>) -> Grouped {
        Grouped {
            queue: Bytes::from_static(b"$group.g A"),
            body: Bytes::from_static(b"\0\x01A"),
            receipt,
        }
    }

    #[test]
    fn messages_of_an_abandoned_prefix_go_to_members_with_a_shorter_one() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let queue = grouped(None).queue;
        let shorter = name(b"g", b"");
        let second = Time::from_secs;
        // After a start, nothing is dropped for ten minutes, but messages must move.
        queues.keep_groups(Time::MAX, second(0));
        queues.handle_member(ClientId(1), queue.clone(), Some(9), false, second(0));
        queues.handle_client_closed(ClientId(1), second(10));
        queues.handle_grouped(&vec![grouped(None); 5], second(10));
        queues.handle_member(ClientId(2), shorter, Some(9), false, second(11));
        (11..45).for_each(|at| queues.handle_timeout(second(at)));
        assert_eq!(queues.stats().given, 5);
        queues.handle_grouped(&[grouped(None)], second(45));
        (45..47).for_each(|at| queues.handle_timeout(second(at)));
        assert_eq!(queues.stats().given, 6);
        assert_eq!(queues.stats().counts.unclaimed, 0);
    }

    #[test]
    fn a_message_that_was_published_twice_is_one_task_of_a_group() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let topic = format!("$zmesh.once {:032x} A", 7);
        let mut body = vec![0, topic.len() as u8];
        body.extend_from_slice(topic.as_bytes());
        let message = |queue: &'static str| Grouped {
            queue: queue.into(),
            body: body.clone().into(),
            receipt: None,
        };
        queues.handle_grouped(&vec![message("$group.g A"); 2], Time::ZERO);
        assert_eq!(queues.stats().ready, 1);
        // A pusher's tasks are never deduplicated, whatever their bodies contain.
        queues.handle_grouped(&vec![message("jobs"); 2], Time::ZERO);
        assert_eq!(queues.stats().ready, 3);
    }
}
