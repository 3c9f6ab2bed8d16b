//! Checks that the tasks of one pusher arrive in order. A delayed task must come before those that
//! were pushed later and are due later.

use std::collections::BTreeMap;

use zmesh_core::wire::queues::{FailureKind, Message};

use super::Verdict::Violation;
use super::tasks::{ClientAt, Task};
use super::{Excuse, Kind, Planted, Watch};
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// For this long after a change of the members, tasks may arrive out of order, because a new owner
/// waits at most two seconds for the tasks of the old one.
const REBALANCE_TIME: Time = Time::from_secs(5);

/// Delays travel as remaining times, so a hand-off prolongs them by its own transit.
const DUE_ERROR: Time = Time::from_millis(500);

/// Tasks with a common order: the pusher, the queue and the worker. If the members of a group want
/// topics to stay together, the topic replaces the worker, because its order holds across all
/// members.
type Stream = (u32, usize, Result<ClientAt, u16>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Delayed {
    due: Time,
    pushed: Time,
    tag: u32,
}

/// What the checks know about the order of tasks.
#[derive(Debug, Default)]
pub(super) struct TaskOrder {
    /// The last task of each pusher that each worker got without a redelivery mark.
    last: BTreeMap<Stream, u32>,
    /// The last view of each node.
    views: BTreeMap<ProcessId, u64>,
    /// The time of the last event after which tasks may arrive out of order.
    reordered_at: Time,
    /// Of the delayed tasks that each worker got from each queue, the one that was due last.
    last_due: BTreeMap<(usize, ClientAt), Delayed>,
}

impl TaskOrder {
    /// Whether no worker and no node has come or gone since shortly before a task was pushed.
    pub(super) fn is_settled(&self, task: &Task) -> bool {
        task.at > self.reordered_at + REBALANCE_TIME
    }

    /// Notes a delivery. Returns a task that came before this one, but belongs after it.
    fn overtaker(&mut self, worker: ClientAt, tag: u32, task: &Task) -> Option<u32> {
        let stream = (task.pusher, task.queue, task.topic.map_or(Ok(worker), Err));
        let last = self.last.entry(stream).or_insert(tag);
        *last = tag.max(*last);
        if task.delay.is_zero() {
            return Some(*last).filter(|last| *last > tag);
        }
        // A delay begins between the push and its ack.
        let last = self.last_due.entry((task.queue, worker)).or_default();
        let (due, pushed) = (task.at + task.delay, task.at);
        *last = Delayed { due, pushed, tag }.max(*last);
        let acked = task.acked_at?;
        (last.pushed > acked && last.due > acked + task.delay + DUE_ERROR).then_some(last.tag)
    }
}

impl Watch {
    /// Checks a delivery without a redelivery mark.
    pub(super) fn check_task_order(&mut self, worker: ClientAt, tag: u32) {
        let task = &self.tasks.tasks[tag as usize];
        let seen = tag ^ u32::from(self.planted == Some(Planted::TaskSwap));
        let Some(last) = self.tasks.order.overtaker(worker, seen, task) else {
            return;
        };
        let is_rerouted = task.was_returned || !self.tasks.order.is_settled(task);
        let since = task.at.min(
            self.tasks
                .tasks
                .get(last as usize)
                .map_or(task.at, |it| it.at),
        );
        let has_jumped = self.contacts.jumped(&task.nodes(), since) > Time::ZERO;
        let verdict = Violation
            .unless(task.again, Excuse::ResentOutOfOrder)
            .unless(is_rerouted, Excuse::TaskRerouted)
            .unless(has_jumped && !task.delay.is_zero(), Excuse::ClockJumped);
        self.judge(Kind::TaskOrder, verdict, |watch| {
            format!("{worker:?} got task {last} before {}", watch.name_of(tag))
        });
    }

    /// Notes the tasks that a node sends back because their worker no longer takes any. If a link
    /// was cut, this can be long after the worker has left.
    pub fn note_returned(&mut self, message: &Message) {
        let Message::Failed {
            tasks,
            why: FailureKind::Unseen,
            ..
        } = message
        else {
            return;
        };
        for id in tasks {
            if let Some(tag) = self.tag_of(*id) {
                self.tasks.tasks[tag as usize].was_returned = true;
            }
        }
    }

    /// Notes the view of a node. If it has changed, queues may move to other owners. Graceful joins
    /// and leaves preserve the order of tasks.
    pub(super) fn note_view(&mut self, process: ProcessId, view: u64, are_others: bool) {
        let before = self.tasks.order.views.insert(process, view);
        if !self.is_orderly && (before != Some(view) || are_others) {
            self.note_reordering();
        }
    }

    /// Notes an event after which tasks may arrive out of order: the members have changed, or a
    /// worker has disconnected with unread tasks.
    pub fn note_reordering(&mut self) {
        self.tasks.order.reordered_at = self.now;
    }
}
