//! Moves or drops the messages of groups that have lost their members, which are the subscribed
//! clients. A group has one queue for each topic prefix. Its messages are the tasks of these
//! queues, and its members are their workers. See `pubsub/interest/groups.rs`.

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
use crate::queues::copy::{Order, QueueCopy, State, Task, topic_of};
use crate::queues::disk::origin_of_moved;
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::{
    GROUP_ABANDONED_AFTER, GROUP_BACKLOG_LIFETIME, GROUP_MOVE_EVERY, GROUP_RETURN_TIMEOUT,
};
use crate::wire::queues::{BATCH_IDS, Entry, Piece, Standing, TaskId, batches};

/// When a group's queue has lost its clients, its messages are moved to the group's other queues.
/// With at most this many messages, that is tried more often: every [`GROUP_MOVE_EVERY`]. Such a
/// queue can go on getting new messages for days, and these should not wait for long.
const SHORT_BACKLOG: usize = 1000;

/// Decides whether to move or drop the messages in a group's queue that has lost all its clients.
///
/// **Invariant:** a message is dropped only if no other prefix of the group that matches it has
/// clients or still waits for them, and no client may be hidden by a network partition. Each
/// dropped message is counted. Each moved message gets a unique new task id.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The counter for the new task ids that messages get when they move to another queue of their
    /// group. It has the last number that was used.
    last_moved: u64,
    /// When this node was last cut off from another node, at which clients of a group may still be
    /// connected.
    split_at: Option<Time>,
    /// Until this time, groups that have no clients drop no messages, so that the clients can
    /// reconnect after a restart or a restore.
    keep_until: Time,
    /// The number of messages that were dropped because their groups had no clients. See
    /// [`Counts::unclaimed`](crate::queues::Counts::unclaimed).
    unclaimed: u64,
    reviews: BTreeMap<Bytes, Review>,
    /// The queues of groups that have no clients now, and whose last clients were durable
    /// subscribers. They keep their messages as long as groups whose clients ack.
    durable: BTreeSet<Bytes>,
}

/// One pass over a group's queue that has lost its clients. It moves the messages to the group's
/// other queues, or drops them. A pass over a long backlog takes several ticks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Review {
    /// The position of the last message that this pass over the group's queue has examined.
    after: Order,
    /// If set, this pass leaves the messages behind this position to the group's only consumer.
    pub(super) until: Option<Order>,
    /// Whether this pass drops the group's messages early, because other queues need the room.
    pub(super) needs_room: bool,
    dropped: usize,
    /// The number of the replicated change with which this pass last removed messages from the
    /// group's queue. No more messages move to other queues until the replica has that change.
    pub(super) change: ChangeSeq,
}

/// Where the messages of a group's queue go after it has lost its clients. Each key names another
/// queue of the group, and its value lists the messages that move there. The key `None` has the
/// messages that no queue takes.
type Fallbacks = BTreeMap<Option<Bytes>, Vec<TaskId>>;

impl Groups {
    pub(super) fn unclaimed(&self) -> u64 {
        self.unclaimed
    }

    /// Keeps groups that have no clients from dropping their messages for `time`, so that the
    /// clients can reconnect. The time is capped at [`GROUP_RETURN_TIMEOUT`].
    pub(super) fn keep(&mut self, time: Time, now: Time) {
        self.keep_until = self.keep_until.max(now + time.min(GROUP_RETURN_TIMEOUT));
    }

    /// The rest of the grace period after a restart or a restore, during which groups that have no
    /// clients drop no messages.
    pub(super) fn time_left(&self, now: Time) -> Time {
        self.keep_until.saturating_sub(now)
    }

    /// Notes which of the groups that have no clients belong to durable subscribers, whose messages
    /// must stay during a long absence. The owner needs `is_durable` for this, because such a
    /// subscriber registers like any client that does not ack.
    pub(super) fn note_durable(&mut self, queues: &Registry, is_durable: impl Fn(&[u8]) -> bool) {
        let durable = queues
            .all()
            .range(Bytes::from_static(GROUP)..)
            .take_while(|(name, _)| name.starts_with(GROUP))
            .filter(|(name, owned)| {
                !owned.activity().has_acks() && owned.workers().is_empty() && is_durable(name)
            });
        self.durable = durable.map(|(name, _)| name.clone()).collect();
    }

    /// Notes the time if this node is now cut off from another node. Groups then drop no messages
    /// for a while, because their clients may be at that node.
    pub(super) fn observe(&mut self, context: &Context) {
        if context.mesh.may_hide_clients() {
            self.split_at = Some(context.now);
        }
    }

    pub(super) fn is_abandoned(&self, context: &Context, owned: &OwnedQueue) -> bool {
        let absence = owned.activity().unattended_for(context.awake_time());
        self.is_abandoned_after(context, owned, absence)
    }

    /// Whether a group's queue counts as abandoned if its clients have been gone for `absence`.
    pub(super) fn is_abandoned_after(
        &self,
        context: &Context,
        owned: &OwnedQueue,
        absence: Time,
    ) -> bool {
        owned.name().starts_with(GROUP)
            && absence >= GROUP_ABANDONED_AFTER
            && (context.now >= self.keep_until || context.mesh.coverage() == Coverage::Complete)
            && context.owns(owned.name())
    }

    /// Whether the missing clients of groups may soon return: they may still be reconnecting after
    /// a restart, or be on the other side of a network partition.
    fn may_return(&self, now: Time) -> bool {
        now < self.keep_until
            || self
                .split_at
                .is_some_and(|at| now < at + GROUP_ABANDONED_AFTER)
    }

    /// If a queue waits for room at this node, chooses a group whose backlog is dropped to make
    /// that room. It is the group that has had no clients for the longest time.
    pub(super) fn choose_victim(
        &self,
        context: &Context,
        queues: &Registry,
        admission: &Admission,
    ) -> Option<Bytes> {
        let is_abandoned = |it: &&OwnedQueue| self.is_abandoned(context, it);
        let mut others = queues.awake().filter(|it| !is_abandoned(it));
        let is_needed = admission.is_at_queue_limit(context, queues)
            || others.any(|it| admission.lacks_room(context, queues, it.name()));
        // Drop no group's backlog if no queue needs room, or the groups' clients may soon return.
        // Also wait while another backlog is being dropped, because that will make room.
        if !is_needed
            || self.may_return(context.now)
            || self.reviews.values().any(|it| it.needs_room)
        {
            return None;
        }

        let backlogs = queues.active().filter(|it| it.store().open().items > 0);
        let is_claimed = |owned: &OwnedQueue| {
            owned.is_paused() && attended_siblings(queues, owned.name()).next().is_some()
                || !self.awaited_heirs(context, queues, owned, true).is_empty()
        };
        let oldest = backlogs
            .filter(|it| is_abandoned(it) && !is_claimed(it))
            .max_by_key(|it| it.activity().unattended_for(context.awake_time()))?;
        Some(oldest.name().clone())
    }

    /// Begins or continues a pass that moves or drops the messages of a group's queue that has long
    /// had no clients. `needs_room` says that other queues need its room. Returns `None` if no pass
    /// is due.
    pub(super) fn review(
        &mut self,
        context: &mut Context,
        queues: &Registry,
        queue: &Bytes,
        needs_room: bool,
    ) -> Option<Review> {
        let ongoing = self.reviews.remove(queue);
        let owned = queues.get(queue).filter(|it| it.store().open().items > 0);
        let Some(owned) = owned.filter(|it| self.is_abandoned(context, it)) else {
            if let Some(review) = ongoing {
                review.report(context, queue);
            }
            return None;
        };

        let interval = if owned.store().len() <= SHORT_BACKLOG {
            GROUP_MOVE_EVERY
        } else {
            GROUP_ABANDONED_AFTER
        };
        let may_move = context.awake_time() >= owned.activity().reviewed_at() + interval
            && !owned.is_paused()
            && attended_siblings(queues, queue).next().is_some();
        let is_due = may_move || needs_room || self.has_ended(context, owned);
        match ongoing {
            None if is_due => Some(Review {
                needs_room,
                ..Review::default()
            }),
            _ => ongoing,
        }
    }

    /// Ends this tick's part of a pass that moves or drops a group's messages. An unfinished pass
    /// is stored for the next tick. A finished pass reports how many messages it has dropped.
    pub(super) fn end_review(&mut self, context: &mut Context, owned: &OwnedQueue, review: Review) {
        match review.rest(owned).next() {
            None => review.report(context, owned.name()),
            Some(_) => {
                self.reviews.insert(owned.name().clone(), review);
            }
        }
    }

    /// The queues of groups without clients in which a pass that moves or drops the messages is
    /// still under way.
    pub(super) fn in_review(&self) -> impl Iterator<Item = &Bytes> {
        self.reviews.keys()
    }

    /// Whether a group has had no clients for so long that its backlog must be dropped.
    fn has_ended(&self, context: &Context, owned: &OwnedQueue) -> bool {
        let has_credit = owned.activity().has_acks() || self.durable.contains(owned.name());
        let absence = context.rule(owned.name()).absence_for(has_credit);
        let lifetime = if has_credit {
            GROUP_BACKLOG_LIFETIME.max(absence.unwrap_or_default())
        } else {
            absence.unwrap_or_default()
        };
        owned.activity().unattended_for(context.awake_time()) >= lifetime
            && !self.may_return(context.now)
    }

    /// The prefixes that inherit messages of `owned` if their clients return. These clients have
    /// left later than those of `owned`, and their own backlog would not be dropped yet.
    fn awaited_heirs<'a>(
        &self,
        context: &Context,
        queues: &'a Registry,
        owned: &OwnedQueue,
        needs_room: bool,
    ) -> Vec<&'a [u8]> {
        let absence = |it: &OwnedQueue| it.activity().unattended_for(context.awake_time());
        let is_over = |owned: &OwnedQueue| {
            if needs_room {
                self.is_abandoned(context, owned)
            } else {
                self.has_ended(context, owned)
            }
        };
        siblings(queues, owned.name())
            .filter(|it| it.workers().is_empty() && absence(it) < absence(owned) && !is_over(it))
            .map(|it| prefix_of(it.name()))
            .collect()
    }

    /// Decides which of these `messages` a group's queue without clients drops. No other queue of
    /// the group can take them now. Counts the result as dropped, and the caller removes it.
    pub(super) fn give_up(
        &mut self,
        context: &Context,
        queues: &Registry,
        queue: &Bytes,
        mut messages: Vec<TaskId>,
        review: &mut Review,
    ) -> Vec<TaskId> {
        let owned = &queues.all()[queue];
        if !review.needs_room && !self.has_ended(context, owned) {
            return Vec::new();
        }
        let heirs = self.awaited_heirs(context, queues, owned, review.needs_room);
        let has_heir = |task: &Task| heirs.iter().any(|it| topic_of(&task.body).starts_with(it));
        messages.retain(|id| !owned.store().get(*id).is_some_and(has_heir));

        self.unclaimed += messages.len() as u64;
        review.dropped += messages.len();
        messages
    }

    /// Copies the tasks `ids` into pieces for another queue of the same group, which has the same
    /// owner and replica. The tasks get new ids, because the target queue may count their old ids
    /// as finished.
    pub(super) fn copy_with_new_ids(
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
                let origin = origin_of_moved(context.me);
                let number = self.last_moved;
                let new = TaskId { origin, number };
                let message_id = copy.deduplication.moved(id, new, context.now);
                piece.message_ids.extend(message_id);
                let age = task.entered.age_ms(context.now);
                piece.ages.extend(age.map(|ms| (new, ms)));
                let mut moved = task.to_carried(new);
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
    /// Returns the next batch of messages from a group's queue that has lost its clients, by the
    /// queue to which each can move. If other queues of the group have clients, the moves are
    /// paced. A batch then has about a quarter of `window_bytes`, and is empty until the replica
    /// has acked the previous move.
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
        for (id, task) in self.rest(owned).take(BATCH_IDS) {
            if left == 0 {
                break;
            }
            self.after = task.order;
            left = left.saturating_sub(task.cost());
            if !matches!(task.state(), State::Uncommitted | State::Dead) {
                waiting.push(id);
            }
        }

        by_fallback(queues, owned, &waiting)
    }

    /// The messages that this pass has yet to examine.
    fn rest(self, owned: &OwnedQueue) -> impl Iterator<Item = (TaskId, &Task)> {
        let later = owned.store().after(self.after);
        later.take_while(move |(_, task)| self.until.is_none_or(|it| task.order <= it))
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

/// The other queues of `queue`'s group. A group has one queue for each topic prefix, and the result
/// is sorted by these prefixes.
fn siblings<'a>(queues: &'a Registry, queue: &Bytes) -> impl Iterator<Item = &'a OwnedQueue> {
    let (group, _) = parts(queue).unwrap_or_default();
    let stem = name(group, b"");
    queues
        .all()
        .range(stem.clone()..)
        .take_while(move |(name, _)| name.starts_with(&stem))
        .filter(move |(name, _)| *name != queue)
        .map(|(_, owned)| owned)
}

/// The names of the [`siblings`] that have clients.
fn attended_siblings<'a>(queues: &'a Registry, queue: &Bytes) -> impl Iterator<Item = &'a Bytes> {
    let attended = siblings(queues, queue).filter(|it| !it.workers().is_empty());
    attended.map(OwnedQueue::name)
}

/// The topic prefix of a group's queue.
pub(super) fn prefix_of(queue: &[u8]) -> &[u8] {
    let (_, prefix) = parts(queue).unwrap_or_default();
    prefix
}

/// Finds a new queue for each of these messages of a group. Among the group's other queues that
/// have clients, it chooses the one with the longest prefix that matches the message's topic.
fn by_fallback(queues: &Registry, owned: &OwnedQueue, tasks: &[TaskId]) -> Fallbacks {
    let queue = owned.name();
    let store = owned.store();
    let (group, _) = parts(queue).unwrap_or_default();
    let stem = name(group, b"");
    let others = Vec::from_iter(attended_siblings(queues, queue));
    // Index the topic prefixes of the group's other queues, to avoid comparing each message with
    // each prefix.
    let mut index = PrefixIndex::default();
    for (number, name) in (0..).zip(&others) {
        index.insert(&name[stem.len()..], number);
    }

    let mut by_fallback = Fallbacks::new();
    for (id, task) in tasks.iter().filter_map(|id| Some((*id, store.get(*id)?))) {
        let found = index.find(topic_of(&task.body));
        // Choose the queue with the longest prefix that matches the topic. That is the last match,
        // because the prefixes are sorted.
        let last = index.ids(found).last();
        let fallback = last
            .and_then(|number| others.get(*number as usize))
            .copied()
            .cloned();
        by_fallback.entry(fallback).or_default().push(id);
    }

    by_fallback
}

#[cfg(test)]
mod tests;
