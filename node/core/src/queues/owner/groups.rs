//! Groups, at the owner. A group's messages are tasks of a queue with the group's name, and its
//! members are the workers of that queue. See `pubsub/interest/groups.rs`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::QueueOwner;
use super::queue::sticky::topic_of;
use crate::mesh::{Time, mix};
use crate::names::groups::{GROUP, name, parts};
use crate::pubsub::PrefixIndex;
use crate::queues::context::Context;
use crate::queues::copy::task::State;
use crate::wire::queues::{Entry, Piece, Standing, TaskId, batches};

/// How long a group without members keeps its messages.
const ABANDONED_AFTER: Time = Time::from_secs(30);

impl QueueOwner {
    /// Drops the messages of a group without members, except those for members of another prefix.
    pub(super) fn drop_abandoned(&mut self, context: &mut Context, queue: &Bytes) {
        let Some(owned) = self.queues.get_mut(queue) else {
            return;
        };
        let now = context.now;
        let is_abandoned =
            owned.unattended_for(now) >= ABANDONED_AFTER && now >= self.keeps_groups_until;
        if !queue.starts_with(GROUP) || !is_abandoned || !context.owns(queue) {
            return;
        }
        let tasks = owned.copy().store.iter();
        let committed =
            tasks.filter(|(_, task)| !matches!(task.state(), State::Uncommitted | State::Dead));
        let waiting: Vec<TaskId> = committed.map(|(id, _)| id).collect();
        if waiting.is_empty() {
            return;
        }
        // The members may be on the other side of a network partition.
        let may_return = self.split_at.is_some_and(|at| now < at + ABANDONED_AFTER);
        let mut gone = Vec::new();
        for (fallback, tasks) in self.by_fallback(queue, &waiting) {
            match fallback {
                Some(fallback) => self.move_tasks(context, queue, &fallback, &tasks),
                None if may_return => continue,
                None => self.past.unclaimed += tasks.len() as u64,
            }
            gone.extend(tasks);
        }
        // This comes last, so that there is always a replica of each message.
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.forget(context, &gone);
            if gone.len() < waiting.len() {
                owned.attend(now);
            }
        }
    }

    /// Adds tasks to another queue of their group, which has the same owner and replica. They get
    /// new ids, because that queue's finished ids may include the old numbers.
    fn move_tasks(&mut self, context: &mut Context, from: &Bytes, to: &Bytes, ids: &[TaskId]) {
        let copy = self.queues[from].copy();
        let tasks = ids
            .iter()
            .filter_map(|id| Some((*id, copy.store.get(*id)?)));
        let mut pieces = Vec::new();
        for tasks in batches(tasks, |(_, task)| task.body.len()) {
            let mut piece = Piece::default();
            for (id, task) in tasks {
                self.last_moved += 1;
                let (origin, number) = (mix(context.me.0), self.last_moved);
                let new = TaskId { origin, number };
                let message_id = copy.deduplication.moved(id, new, context.now);
                piece.message_ids.extend(message_id);
                let mut moved = task.carried(new);
                if task.may_be_delivered() {
                    moved.mark();
                }
                moved.standing = Standing::Ready;
                piece.tasks.push(Entry::alone(moved));
            }
            pieces.push(piece);
        }
        self.merge(context, to, pieces);
        self.advance(context, to);
    }

    /// Splits messages by the queue of the same group for the longest other prefix that matches
    /// them and has members.
    fn by_fallback(&self, queue: &Bytes, tasks: &[TaskId]) -> BTreeMap<Option<Bytes>, Vec<TaskId>> {
        let all = name(parts(queue).unwrap_or_default().0, b"");
        let others = self.queues.range(all.clone()..);
        let others = others.take_while(|(name, _)| name.starts_with(&all));
        let others = others.filter(|(name, it)| *name != queue && !it.workers().is_empty());
        let others: Vec<&Bytes> = others.map(|(name, _)| name).collect();
        // There can be many prefixes and many messages.
        let mut index = PrefixIndex::default();
        for (number, name) in (0..).zip(&others) {
            index.insert(&name[all.len()..], number);
        }
        let mut by_fallback: BTreeMap<_, Vec<TaskId>> = BTreeMap::new();
        let store = &self.queues[queue].copy().store;
        for (id, task) in tasks.iter().filter_map(|id| Some((*id, store.get(*id)?))) {
            let found = index.find(topic_of(&task.body));
            // The last one is the longest, because they are sorted.
            let last = index.ids(found).last();
            let fallback = last.and_then(|number| others.get(*number as usize));
            let fallback = fallback.copied().cloned();
            by_fallback.entry(fallback).or_default().push(id);
        }
        by_fallback
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::mesh::{ClientId, Instance};
    use crate::output::{Grouped, Inner, Output};
    use crate::queues::pusher::MAX_GROUPED_TASKS;
    use crate::queues::{Limits, Queues};

    fn grouped(receipt: Option<(u16, u64)>) -> Grouped {
        Grouped {
            queue: Bytes::from_static(b"$group.g A"),
            body: Bytes::from_static(b"\0\x01A"),
            receipt,
        }
    }

    #[test]
    fn a_group_keeps_its_messages_for_a_while_when_its_last_member_goes() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let queue = grouped(None).queue;
        let second = Time::from_secs;
        queues.handle_member(ClientId(1), queue.clone(), Some(1), false, second(0));
        queues.handle_client_closed(ClientId(1), second(10));
        queues.handle_grouped(&vec![grouped(None); 5], second(10));
        let ready = |queues: &mut Queues, from, now| {
            // Longer steps would count as pauses of the node.
            (from..=now).for_each(|at| queues.handle_timeout(second(at)));
            queues.stats().ready
        };
        assert_eq!(ready(&mut queues, 11, 29), 5);
        assert_eq!(ready(&mut queues, 30, 41), 0);
        assert_eq!(queues.stats().counts.unclaimed, 5);
    }

    #[test]
    fn messages_of_an_abandoned_prefix_go_to_members_with_a_shorter_one() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let queue = grouped(None).queue;
        let shorter = name(b"g", b"");
        let second = Time::from_secs;
        queues.handle_member(ClientId(1), queue.clone(), Some(9), false, second(0));
        queues.handle_client_closed(ClientId(1), second(10));
        queues.handle_grouped(&vec![grouped(None); 5], second(10));
        queues.handle_member(ClientId(2), shorter, Some(9), false, second(11));
        (11..45).for_each(|at| queues.handle_timeout(second(at)));
        assert_eq!(queues.stats().given, 5);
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

    #[test]
    fn groups_that_take_nothing_leave_room_for_others() {
        let limits = Limits {
            queue_tasks: 0,
            uncommitted_bytes: 10_000,
            ..Limits::default()
        };
        let mut queues = Queues::new(Instance(1), limits);
        let message = |group: &str| Grouped {
            queue: name(group.as_bytes(), b"A"),
            ..grouped(None)
        };
        for group in 0..20 {
            let stuck = message(&format!("stuck{group}"));
            queues.handle_grouped(&vec![stuck; 1000], Time::ZERO);
        }
        let dropped = queues.stats().counts.unclaimed;
        assert!(dropped > 19_000, "{dropped}");
        queues.handle_grouped(&[message("busy")], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, dropped);
    }

    #[test]
    fn messages_for_a_full_group_are_dropped_and_reported() {
        let limits = Limits {
            queue_tasks: 10,
            ..Limits::default()
        };
        let mut queues = Queues::new(Instance(1), limits);
        queues.handle_grouped(&vec![grouped(None); MAX_GROUPED_TASKS], Time::ZERO);
        queues.handle_grouped(&vec![grouped(None); 10], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, 0);
        queues.handle_grouped(&[grouped(None), grouped(Some((3, 7)))], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, 2);
        let outputs: Vec<Output> = std::iter::from_fn(|| queues.poll_output()).collect();
        assert_eq!(outputs, [Output::Inner(Inner::GroupHas((3, 7), true))]);
    }
}
