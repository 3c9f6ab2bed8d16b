//! Finds the messages that a group's only consumer inherits from prefixes without members, as after
//! a deployment that has changed its prefixes.
//!
//! Each of them moves to the consumer's queue just when it is due in the group's order (see
//! `interleaving.rs`). It enters ahead of the messages that were published to that queue.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::QueueOwner;
use super::groups::prefix_of;
use super::queue::OwnedQueue;
use super::registry::Registry;
use crate::mesh::WorkerId;
use crate::names::groups::RENEWAL_TIMEOUT;
use crate::queues::context::Context;
use crate::queues::copy::{Order, State, topic_of};
use crate::queues::sequences::ChangeSeq;
use crate::queues::timers::GROUP_ABANDONED_AFTER;
use crate::wire::queues::TaskId;

/// The queue of a prefix without members, with the next messages that the consumer inherits.
pub(super) struct FormerQueue {
    pub(super) name: Bytes,
    /// The inherited messages, each with the consumer's queue to which it moves.
    pub(super) messages: Vec<(TaskId, Bytes)>,
    /// Whether the search has ended before the end of the queue.
    pub(super) is_truncated: bool,
    /// Whether the messages may move now. Otherwise, later ones wait for them.
    pub(super) may_move: bool,
    /// The consumer inherits no message up to this position.
    pub(super) searched: Order,
}

/// The progress in each queue from which messages are inherited.
#[derive(Debug, Default)]
pub(super) struct Searches(BTreeMap<Bytes, Search>);

#[derive(Debug, Default)]
struct Search {
    /// The consumer's queues. The search begins again if they change.
    targets: Vec<Bytes>,
    searched: Order,
    /// The bytes that have moved since the replica was last up to date, and their last change.
    moved_bytes: usize,
    change: ChangeSeq,
}

impl Searches {
    /// Forgets the queues that are gone, or have members again.
    pub(super) fn review(&mut self, queues: &Registry) {
        let is_unattended = |it: &OwnedQueue| it.workers().is_empty();
        self.0
            .retain(|name, _| queues.get(name).is_some_and(is_unattended));
    }
}

impl Search {
    /// The next messages that match one of the targets, as many as fit into one step. The consumer
    /// has room for `credit` of them. That is `None` while they must stay in this queue.
    fn next(
        &mut self,
        context: &Context,
        owned: &OwnedQueue,
        credit: Option<usize>,
    ) -> FormerQueue {
        let max_bytes = step_bytes(context);
        if self.moved_bytes > 0 && owned.feeds().is_replicated(context, self.change) {
            self.moved_bytes = 0;
        }
        let credit = credit.filter(|_| self.moved_bytes < max_bytes);

        let mut messages = Vec::new();
        let mut bytes = 0;
        let mut is_truncated = false;
        for (count, (id, task)) in owned.store().after(self.searched).enumerate() {
            if task.state() == State::Uncommitted {
                break;
            }

            let has_enough = messages.len() > credit.unwrap_or(0) || bytes >= max_bytes;
            is_truncated = has_enough || count == context.limits.step_tasks();
            if is_truncated {
                break;
            }

            // The targets are sorted, so the last match has the longest prefix.
            let topic = topic_of(&task.body);
            let target = self
                .targets
                .iter()
                .rfind(|it| topic.starts_with(prefix_of(it)));
            match target {
                Some(target) if task.state() != State::Dead => {
                    messages.push((id, target.clone()));
                    bytes += task.cost();
                }
                _ if messages.is_empty() => self.searched = task.order,
                _ => {}
            }
        }
        FormerQueue {
            name: owned.name().clone(),
            messages,
            is_truncated,
            may_move: credit.is_some(),
            searched: self.searched,
        }
    }
}

impl QueueOwner {
    /// The queues of `queue`'s group from which `consumer` inherits messages, if it is the group's
    /// only consumer. It may still join the `awaited` queues itself.
    pub(super) fn former_queues(
        &mut self,
        context: &Context,
        queue: &Bytes,
        consumer: WorkerId,
        awaited: &[Bytes],
    ) -> Vec<FormerQueue> {
        let all = self.queues.group_mut(queue).map(|it| &*it);
        let (unattended, own): (Vec<_>, Vec<_>) = all.partition(|it| it.workers().is_empty());
        if unattended.is_empty() || own.iter().any(|it| it.only_consumer() != Some(consumer)) {
            return Vec::new();
        }
        let now = context.awake_time();
        let joined = own
            .iter()
            .chain(&unattended)
            .filter_map(|it| it.joined_at(consumer));
        let attended = own
            .iter()
            .map(|it| it.name())
            .filter_map(|it| self.presence.attended_since(it));
        let started_at = joined.chain(attended).min();

        let mut found = Vec::new();
        for owned in unattended.into_iter().filter(|it| it.store().len() > 0) {
            let name = owned.name();
            let absence_here = owned.activity().unattended_for(now);
            let absence = absence_here.max(self.presence.absence(name, now));
            // The prefix's members may yet return. Only a consumer that has started since they left
            // waits for them, because it may be their successor.
            let is_successor =
                started_at.is_some_and(|it| now.since(it) < absence + RENEWAL_TIMEOUT);
            let is_abandoned = self.groups.is_abandoned_after(context, owned, absence);
            let is_held = is_successor && absence < GROUP_ABANDONED_AFTER && context.owns(name);
            let is_inheritable = is_abandoned || is_held;
            if !is_inheritable || owned.is_paused() || awaited.contains(name) {
                continue;
            }

            let targets: Vec<_> = own
                .iter()
                .filter(|it| !it.is_paused())
                .map(|it| it.name())
                .filter(|it| overlap(it, name))
                .cloned()
                .collect();
            if targets.is_empty() {
                continue;
            }

            let search = self.searches.0.entry(name.clone()).or_default();
            // The pieces of a former owner enter ahead of the messages that are here.
            let is_arriving =
                context.incoming.contains(name) && absence_here < GROUP_ABANDONED_AFTER;
            if search.targets != targets || is_arriving {
                search.targets = targets;
                search.searched = Order::default();
            }

            let may_move = is_abandoned && !is_arriving;
            let credit = may_move.then(|| own.iter().map(|it| it.free_credit()).sum());
            let former = search.next(context, owned, credit);
            if !former.messages.is_empty() || former.is_truncated || owned.has_uncommitted() {
                found.push(former);
            }
        }
        found
    }

    /// The position up to which a queue's messages may move or be dropped regardless of their
    /// order. `None` if all of them may.
    pub(super) fn unordered_until(&mut self, context: &Context, queue: &Bytes) -> Option<Order> {
        let consumer = self.consumer_of_group(queue)?;
        let former_queues = self.former_queues(context, queue, consumer, &[]);
        let former = former_queues.iter().find(|it| it.name == queue)?;

        let may_inherit = !former.messages.is_empty() || former.is_truncated;
        may_inherit.then_some(former.searched)
    }

    /// Moves the next inherited messages of the queue `from` to the consumer's queue `to`.
    pub(super) fn move_inherited(
        &mut self,
        context: &mut Context,
        from: &Bytes,
        to: &Bytes,
        ids: &[TaskId],
    ) {
        self.copy_to_sibling(context, from, to, ids);
        let Some(owned) = self.queues.get_mut(from) else {
            return;
        };
        let bytes: usize = ids.iter().map(|id| owned.store().cost(*id)).sum();
        owned.forget(context, ids);

        let search = self.searches.0.entry(from.clone()).or_default();
        search.moved_bytes += bytes;
        search.change = owned.feeds().last_change();
        if search.moved_bytes >= step_bytes(context)
            && let Some(journal) = &mut context.journal
        {
            journal.hurry(from, search.change);
        }
    }
}

/// How many bytes may move before the replica has them.
fn step_bytes(context: &Context) -> usize {
    context.limits.window_bytes.div_ceil(4)
}

/// Whether some topic matches the prefixes of both queues of a group.
fn overlap(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
