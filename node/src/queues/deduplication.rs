//! Deduplication of acked messages for groups. A message that is published again with the same id,
//! even through another node, creates no second task.
//!
//! When the owner of a queue commits a task, it decides which task had the id first, and drops the
//! others. It notifies the node with the replica and the next owner. If these decided for
//! themselves, they could drop the only remaining task.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::message::{FirstTask, TaskId};
use super::owned::OwnedQueue;
use super::store::State;
use super::{Context, Message, QueueOwner};
use crate::forward::groups::GROUP;
use crate::forward::{Instance, Mark, REMEMBERED, Time, marked};
use crate::shrink::Shrink;
use crate::zmtp::frames::frames;

/// How many ids are remembered.
const MAX_IDS: usize = 1_000_000;

/// How many ids one message to another node contains at most.
const BATCH: usize = 4096;

/// The ids of recent messages, each with its first task.
#[derive(Debug, Default)]
pub(super) struct Deduplication {
    queues: BTreeMap<Bytes, Memory>,
    /// The number of ids in all queues.
    all: usize,
}

#[derive(Debug, Default)]
struct Memory {
    first: HashMap<u128, TaskId, FixedState>,
    /// Tasks that were dropped here because another one had their id first.
    dropped: HashMap<u128, Vec<TaskId>, FixedState>,
    /// When each id was first seen, oldest first.
    order: VecDeque<(Time, u128)>,
}

impl Memory {
    fn forget_oldest(&mut self) {
        if let Some((_, key)) = self.order.pop_front() {
            self.first.remove(&key);
            self.dropped.remove(&key);
            self.order.shrink();
            self.first.shrink();
            self.dropped.shrink();
        }
    }
}

impl Deduplication {
    /// Whether this task is the first one with its id in a queue.
    fn is_first(&mut self, queue: &Bytes, (key, id): FirstTask, now: Time) -> bool {
        if let Some(first) = self.first(queue, key) {
            return first == id;
        }
        if self.all >= MAX_IDS {
            self.make_room();
        }
        let memory = self.queues.entry(queue.clone()).or_default();
        if self.all < MAX_IDS {
            self.all += 1;
            memory.first.insert(key, id);
            memory.order.push_back((now, key));
        }
        true
    }

    /// The owner has decided which task is the first.
    fn set_first(&mut self, queue: &Bytes, (key, id): FirstTask, now: Time) {
        if !self.is_first(queue, (key, id), now)
            && let Some(memory) = self.queues.get_mut(queue)
        {
            memory.first.insert(key, id);
        }
    }

    /// The first task with an id.
    fn first(&self, queue: &Bytes, key: u128) -> Option<TaskId> {
        self.queues.get(queue)?.first.get(&key).copied()
    }

    /// A task was dropped because another one had its id first.
    fn note_dropped(&mut self, queue: &Bytes, (key, id): FirstTask) {
        if let Some(memory) = self.queues.get_mut(queue) {
            memory.dropped.entry(key).or_default().push(id);
        }
    }

    /// Whether a task was dropped here. A former owner may not know that, and report it as the
    /// first. The task that was kept must not be dropped because of this.
    fn has_dropped(&self, queue: &Bytes, (key, id): FirstTask) -> bool {
        let dropped = self.queues.get(queue).and_then(|it| it.dropped.get(&key));
        dropped.is_some_and(|dropped| dropped.contains(&id))
    }

    /// Forgets the oldest id of the queue with the most ids.
    fn make_room(&mut self) {
        let all = self.queues.values_mut();
        if let Some(largest) = all.max_by_key(|memory| memory.order.len()) {
            largest.forget_oldest();
            self.all -= 1;
        }
    }

    /// Forgets old ids.
    pub(super) fn expire(&mut self, now: Time) {
        let is_old = |at: Time| now.saturating_sub(at) >= REMEMBERED;
        self.queues.retain(|_, memory| {
            while memory.order.front().is_some_and(|(at, _)| is_old(*at)) {
                memory.forget_oldest();
                self.all -= 1;
            }
            !memory.order.is_empty()
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    fn of(&self, queue: &Bytes) -> Vec<FirstTask> {
        let memory = self.queues.get(queue);
        let keys = memory.into_iter().flat_map(|it| &it.order);
        keys.filter_map(|(_, key)| Some((*key, *memory?.first.get(key)?)))
            .collect()
    }
}

/// The deduplication key of a task's message, if it has one.
fn key(body: &[u8]) -> Option<u128> {
    let (_, first) = frames(body, 0..body.len()).next()?;
    match marked(body.get(first)?)? {
        (Mark::Acked(key), _) => Some(key),
        _ => None,
    }
}

impl Deduplication {
    /// Drops newly committed tasks of a group if another task had their id first.
    pub(super) fn drop_duplicates(
        &mut self,
        context: &mut Context,
        owned: &mut OwnedQueue,
        tasks: &[TaskId],
    ) {
        if !owned.name.starts_with(GROUP) {
            // The bodies of pushers' tasks have no ids, whatever they look like.
            return;
        }
        let (mut gone, mut first) = (Vec::new(), Vec::new());
        for id in tasks {
            let Some(key) = owned.store.get(*id).and_then(|task| key(&task.body)) else {
                continue;
            };
            if self.is_first(&owned.name, (key, *id), context.now) {
                first.push((key, *id));
            } else {
                owned.store.remove(*id);
                self.note_dropped(&owned.name, (key, *id));
                gone.push(*id);
            }
        }
        replicate(context, owned, &first, gone);
    }

    /// Sends another node the ids of a queue's tasks.
    pub(super) fn send(&self, context: &mut Context, to: Instance, queue: &Bytes, moves: bool) {
        send(context, to, queue, moves, &self.of(queue));
    }
}

impl QueueOwner {
    /// Another node reports which tasks were first. If it hands off the queue (`moves`), its tasks
    /// may be done. So they replace tasks with the same ids here, unless a worker has those.
    pub(super) fn handle_ids(
        &mut self,
        context: &mut Context,
        (queue, moves): (&Bytes, bool),
        tasks: Vec<FirstTask>,
    ) {
        let (ids, mut owned) = (&mut self.deduplication, self.queues.get_mut(queue));
        let gives_way = moves && context.owns(queue);
        let (mut gone, mut first) = (Vec::new(), Vec::new());
        for (key, id) in tasks {
            // A replica follows its owner, which may have got the task from its origin again.
            if owned.is_some() && ids.has_dropped(queue, (key, id)) {
                continue;
            }
            let mine = ids.first(queue, key).filter(|mine| *mine != id);
            if let (Some(owned), Some(mine)) = (&mut owned, mine) {
                match owned.store.get(mine).map(|task| task.state) {
                    _ if !gives_way => continue,
                    // It is done, or a worker has it.
                    None | Some(State::Given(..)) => continue,
                    // It is dropped when it is committed.
                    Some(State::Uncommitted) => {}
                    Some(State::Ready | State::Later(_) | State::Dead) => {
                        owned.store.remove(mine);
                        ids.note_dropped(queue, (key, mine));
                        gone.push(mine);
                    }
                }
            }
            ids.set_first(queue, (key, id), context.now);
            first.push((key, id));
        }
        context.start_ticking();
        if let Some(owned) = owned {
            replicate(context, owned, &first, gone);
        }
    }
}

/// Tells the replica which tasks were first, and then which are gone. In the other order, a replica
/// that continues between the two could drop the last task with an id.
fn replicate(
    context: &mut Context,
    owned: &mut OwnedQueue,
    first: &[FirstTask],
    gone: Vec<TaskId>,
) {
    if let Some(feed) = owned.feed {
        send(context, feed.to, &owned.name, false, first);
    }
    owned.replicate_gone(context, gone);
}

fn send(context: &mut Context, to: Instance, queue: &Bytes, moves: bool, tasks: &[FirstTask]) {
    for tasks in tasks.chunks(BATCH) {
        let message = Message::Ids {
            queue: queue.clone(),
            moves,
            tasks: tasks.to_vec(),
        };
        context.send(to, message);
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::Change;
    use super::super::owned::Feed;
    use super::super::{Limits, Queues};
    use super::*;
    use crate::forward::groups::Grouped;

    fn task(number: u64) -> TaskId {
        TaskId { origin: 1, number }
    }

    /// A message for a group that was published with an id.
    fn with_id(queue: &Bytes, id: u128) -> Grouped {
        let topic = format!("$zmesh.once {id:032x} A");
        let mut body = vec![0, topic.len() as u8];
        body.extend_from_slice(topic.as_bytes());
        Grouped {
            queue: queue.clone(),
            body: body.into(),
            receipt: None,
        }
    }

    #[test]
    fn the_first_task_of_an_id_is_the_only_one_for_two_minutes() {
        let mut ids = Deduplication::default();
        let queue = Bytes::from_static(b"$group.a ");
        let (other, now) = (Bytes::from_static(b"$group.b "), Time::ZERO);
        assert!(ids.is_first(&queue, (7, task(1)), now));
        assert!(ids.is_first(&queue, (7, task(1)), now), "it comes again");
        assert!(!ids.is_first(&queue, (7, task(2)), now));
        assert!(ids.is_first(&other, (7, task(3)), now));
        assert_eq!(ids.of(&queue), [(7, task(1))]);
        ids.set_first(&queue, (7, task(2)), now);
        assert!(
            !ids.is_first(&queue, (7, task(1)), now),
            "the owner decides"
        );
        ids.set_first(&queue, (7, task(1)), now);
        ids.expire(REMEMBERED - Time::from_secs(1));
        assert!(!ids.is_first(&queue, (7, task(2)), now));
        ids.expire(REMEMBERED);
        assert!(ids.queues.is_empty() && ids.all == 0);
        assert!(ids.is_first(&queue, (7, task(2)), now));
    }

    #[test]
    fn only_the_newest_ids_are_remembered_when_there_are_too_many() {
        let mut ids = Deduplication::default();
        let queue = Bytes::from_static(b"$group.a ");
        for key in 0..=MAX_IDS as u64 {
            assert!(ids.is_first(&queue, (key.into(), task(key)), Time::ZERO));
        }
        assert_eq!(ids.all, MAX_IDS);
        assert!(ids.is_first(&queue, (0, task(u64::MAX)), Time::ZERO));
        assert!(!ids.is_first(&queue, (2, task(u64::MAX)), Time::ZERO));
    }

    #[test]
    fn one_of_two_tasks_with_the_same_id_stays_whatever_former_owners_report() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let (queue, now) = (Bytes::from_static(b"$group.g A"), Time::ZERO);
        queues.handle_grouped(&[with_id(&queue, 7)], now);
        let (mine, theirs) = (task(1), task(2));
        let ids = |moves, first| Message::Ids {
            queue: queue.clone(),
            moves,
            tasks: vec![(7, first)],
        };
        let first = |queues: &Queues| queues.owner.deduplication.first(&queue, 7);
        queues.handle_message(Instance(2), ids(true, theirs), now);
        assert_eq!(first(&queues), Some(theirs));
        queues.handle_message(Instance(2), ids(true, mine), now);
        assert_eq!(first(&queues), Some(theirs), "it is the last");
        queues.owner.queues.remove(&queue);
        queues.handle_message(Instance(2), ids(false, mine), now);
        assert_eq!(first(&queues), Some(mine), "the owner decides");
    }

    #[test]
    fn a_replica_learns_which_task_was_first_before_the_other_is_removed() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let (queue, replica) = (Bytes::from_static(b"$group.g A"), Instance(2));
        queues.context.live.insert(replica);
        queues.owner.open(&mut queues.context, &queue).feed = Some(Feed {
            acked: u64::MAX,
            ..Feed::new(replica, 0)
        });
        queues.handle_grouped(&vec![with_id(&queue, 7); 2], Time::ZERO);
        let sent = std::iter::from_fn(|| queues.take_message(replica)).filter_map(|it| match it {
            Message::Ids { tasks, .. } => Some(tasks[0].1.number),
            Message::Replicate {
                change: Change::Gone(tasks),
                ..
            } => Some(tasks[0].number),
            _ => None,
        });
        assert_eq!(sent.collect::<Vec<_>>(), [1, 2]);
    }
}
