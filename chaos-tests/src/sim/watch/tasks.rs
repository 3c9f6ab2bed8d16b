//! Checks of work queues. Each task is done or becomes a dead letter in the end, and redeliveries
//! have a mark.
//!
//! A task may be lost if its pusher's node ended before it was committed. After that, two things
//! must come together: its owner ended without a complete replica on a live node, and the faults
//! left no time or no node for one. The messages of groups are tasks as well, in queues with the
//! names of the groups.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::queues::Queues;
use zmesh_core::wire::queues::TaskId;

use super::Verdict::Violation;
use super::copies::Acks;
use super::groups::{is_shared, may_move};
use super::id_holders::{Holder, Vacancies};
use super::job_control::JobControl;
use super::jobs::Jobs;
use super::task_order::TaskOrder;
use super::{Excuse, Kind, Planted, Verdict, Watch};
use crate::sim::Time;
use crate::sim::patterns::queue_names;
use crate::sim::process::ProcessId;

/// A client of a node.
pub type ClientAt = (ProcessId, ClientId);

#[derive(Debug)]
pub(super) struct Task {
    pub(super) pusher: u32,
    /// The node that received it last.
    pub(super) by: ProcessId,
    /// The index of its queue in [`queue_names`].
    pub(super) queue: usize,
    /// Its topic, if the messages of this topic have a common order.
    pub(super) topic: Option<u16>,
    pub(super) at: Time,
    /// Number of deliveries without a redelivery mark.
    unmarked: u32,
    pub(super) given: u32,
    pub(super) is_done: bool,
    /// Whether the pusher's node ended before the task was committed.
    pub(super) was_uncommitted: bool,
    /// The last time at which it was known to be uncommitted.
    pub(super) uncommitted_at: Time,
    /// Processes that may have accepted it as its owner.
    pub(super) owners: Vec<ProcessId>,
    /// Processes that have sent or received a copy of it.
    pub(super) holders: Vec<ProcessId>,
    /// Whether two of these died at about the same time, or one died that had it alone.
    pub(super) is_exposed: bool,
    /// The copies of its message id, except those that were dropped before its last resend.
    pub(super) id_holders: Vec<Holder>,
    /// Whether its owner ended without a complete replica on a live node.
    was_unreplicated: bool,
    /// Its last delivery.
    pub(super) last: Option<(ClientAt, Time)>,
    /// When a worker sent an ack that has reached the owner and the replica for certain.
    pub(super) finished_at: Option<Time>,
    /// Whether the nodes that knew the task have ended, so that another owner may not recognize it.
    is_forgotten: bool,
    /// Whether it was sent more than once, so that it may arrive after later tasks.
    pub(super) again: bool,
    /// Whether a resend has entered the queue of another prefix of its group, which lacks its id.
    pub(super) has_two_queues: bool,
    /// Whether a node sent it back undelivered, so that it may arrive after later tasks.
    pub(super) was_returned: bool,
    /// How long its pusher has delayed it.
    pub(super) delay: Time,
    /// For an acked push, whether the pusher has got the ack.
    pub(super) is_acked: Option<bool>,
    /// When its pusher or its publisher got the first ack.
    pub(super) acked_at: Option<Time>,
    /// The nodes at which it was pushed, delivered or reported.
    clients: Vec<ProcessId>,
    /// Whether its loss was judged.
    is_lost: bool,
}

impl Task {
    /// Notes that its pusher or its worker is at this node.
    pub(super) fn note_client(&mut self, node: ProcessId) {
        if !self.clients.contains(&node) {
            self.clients.push(node);
        }
    }

    /// The nodes that it concerns.
    pub(super) fn nodes(&self) -> Vec<ProcessId> {
        [&self.clients[..], &self.owners, &self.holders].concat()
    }

    fn why_lost(&self) -> Verdict {
        let is_uncommitted = self.is_acked.map_or(self.was_uncommitted, |acked| !acked);
        let (is_acked, has_no_copy) = (
            self.acked_at.is_some(),
            self.was_unreplicated && self.is_exposed,
        );
        Violation
            .unless(is_uncommitted && !is_acked, Excuse::UncommittedTaskLost)
            .unless(has_no_copy && is_acked, Excuse::AckedTaskLost)
            .unless(has_no_copy, Excuse::UnackedTaskLost)
    }
}

/// What the checks know about tasks.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    pub(super) tasks: Vec<Task>,
    /// The tags of the tasks that each node received from its pushers, in the order of their
    /// numbers there.
    pub(super) pushed: BTreeMap<ProcessId, Vec<u32>>,
    /// Messages of groups that were dropped by nodes that have ended. These losses are permitted.
    unclaimed: u64,
    pub(super) acks: Acks,
    pub(super) vacancies: Vacancies,
    pub(super) jobs: Jobs,
    pub(super) control: JobControl,
    pub(super) order: TaskOrder,
    /// Replicas of owners that have ended, at nodes that may not know this yet.
    orphans: Vec<(Instance, Instance, usize, Time)>,
}

impl Watch {
    /// Notes a task that a node receives from a client. Returns its tag.
    pub fn pushed(&mut self, process: ProcessId, pusher: u32, queue: usize) -> u32 {
        self.add_task(process, pusher, queue, None)
    }

    /// Adds a task that a node receives.
    pub(super) fn add_task(
        &mut self,
        process: ProcessId,
        pusher: u32,
        queue: usize,
        topic: Option<u16>,
    ) -> u32 {
        let tag = self.tasks.tasks.len() as u32;
        self.tasks.pushed.entry(process).or_default().push(tag);
        self.tasks.tasks.push(Task {
            pusher,
            by: process,
            queue,
            topic,
            at: self.now,
            unmarked: 0,
            given: 0,
            is_done: false,
            was_uncommitted: false,
            uncommitted_at: self.now,
            owners: Vec::new(),
            holders: Vec::new(),
            is_exposed: false,
            id_holders: Vec::new(),
            was_unreplicated: false,
            last: None,
            finished_at: None,
            is_forgotten: false,
            again: false,
            has_two_queues: false,
            was_returned: false,
            delay: Time::ZERO,
            is_acked: None,
            acked_at: None,
            clients: vec![process],
            is_lost: false,
        });
        self.counts.tasks += 1;
        tag
    }

    /// The tag of the task with this id.
    pub(super) fn tag_of(&self, id: TaskId) -> Option<u32> {
        let Some(process) = self.process_of(Instance(id.origin)) else {
            return self.groups.moved.get(&id).copied();
        };
        let index = usize::try_from(id.number).ok()?.checked_sub(1)?;
        self.tasks.pushed.get(&process)?.get(index).copied()
    }

    /// Checks a task that a worker gets. Returns its tag, or `None` if it is invalid.
    pub fn given(&mut self, worker: ClientAt, id: &[u8], body: &[u8]) -> Option<u32> {
        let (tag, padding) = body.split_first_chunk()?;
        let tag = u32::from_be_bytes(*tag);
        let intact = padding.iter().all(|byte| *byte == tag as u8);
        if !intact || self.tag_of(TaskId::parse(id)?) != Some(tag) {
            return None;
        }
        self.note_given(worker, tag, id.contains(&b'.'));
        Some(tag)
    }

    /// Notes a task that a PULL socket gets, which is done by this. Returns whether it is valid.
    pub fn pulled(&mut self, worker: ClientAt, body: &[u8]) -> bool {
        let Some((tag, padding)) = body.split_first_chunk() else {
            return false;
        };
        let tag = u32::from_be_bytes(*tag);
        let task = self.tasks.tasks.get_mut(tag as usize);
        let intact = padding.iter().all(|byte| *byte == tag as u8);
        let Some(task) = task.filter(|_| intact) else {
            return false;
        };
        // PULL sockets get no redelivery mark, so it cannot be checked.
        task.given += 1;
        task.last = Some((worker, self.now));
        task.note_client(worker.0);
        if task.given > 1 {
            self.check_redelivery(worker, tag);
        }
        self.check_unfinished(tag, || format!("{worker:?} got"));
        self.check_due(worker, tag);
        self.done(worker, tag);
        true
    }

    /// Checks the delivery of a task with or without a redelivery mark.
    pub(super) fn note_given(&mut self, worker: ClientAt, tag: u32, is_marked: bool) {
        self.trace(|| {
            let by = self.tasks.tasks[tag as usize].by;
            let number = self.tasks.pushed[&by].partition_point(|it| *it <= tag);
            format!("{worker:?} gets task {tag}, number {number} of {by:?}; marked: {is_marked}")
        });
        self.tasks.tasks[tag as usize].note_client(worker.0);
        self.check_unfinished(tag, || format!("{worker:?} got"));
        self.check_due(worker, tag);
        let task = &mut self.tasks.tasks[tag as usize];
        task.given += 1;
        let earlier = task.last.replace((worker, self.now));
        let is_marked = match self.planted {
            Some(Planted::EarlyMark) => task.given != 2,
            _ => is_marked,
        };
        if is_marked && self.planted != Some(Planted::LostMark) {
            return self.check_redelivery(worker, tag);
        }
        task.unmarked += 1;
        if let Some(((node, _), _)) = earlier {
            self.judge(Kind::Unmarked, self.why_unmarked(tag, node), |watch| {
                let task = watch.name_of(tag);
                format!("{worker:?} got {task} again, without a redelivery mark")
            });
        }
        self.check_task_order(worker, tag);
    }

    fn check_redelivery(&mut self, worker: ClientAt, tag: u32) {
        let is_old = !self.calm || self.tasks.tasks[tag as usize].at <= self.calm_at;
        let verdict = Violation.unless(is_old, Excuse::Redelivery);
        self.judge(Kind::Redelivered, verdict, |_| {
            format!("{worker:?} got task {tag} again")
        });
    }

    /// Why a task has no mark, although a worker at this node has had it.
    fn why_unmarked(&self, tag: u32, earlier: ProcessId) -> Verdict {
        let task = &self.tasks.tasks[tag as usize];
        let is_unknown = task.unmarked == 1 && !self.could_know(tag, earlier);
        let verdict = Violation.unless(is_unknown, Excuse::TaskOnBothSides);
        if !task.again {
            return verdict;
        }
        let nodes = task.nodes();
        let obstacles = self.contacts.between(&nodes, task.at, self.now);
        let is_lost = task.is_forgotten && self.health.was_exposed(&nodes, task.at);
        verdict
            .unless(obstacles.were_apart(), Excuse::TaskOnBothSides)
            .unless(is_lost, Excuse::IdLost)
            .unless(task.has_two_queues && task.unmarked <= 2, Excuse::IdLost)
            .unless(self.has_id_expired(task), Excuse::ClockJumped)
            .unless(self.was_resent_apart(task), Excuse::TaskOnBothSides)
    }

    /// Whether the nodes of a task may have forgotten its id, because their clocks have jumped.
    pub(super) fn has_id_expired(&self, task: &Task) -> bool {
        self.contacts
            .has_id_expired(&task.nodes(), task.at, self.now)
    }

    /// Describes a task, with its message if it belongs to a group.
    pub(super) fn name_of(&self, tag: u32) -> String {
        let stamps = self.groups.tags.iter();
        let mut stamps = stamps.filter(|(_, it)| **it == tag);
        let stamp = stamps.next().map(|((stamp, _), _)| stamp);
        let task = &self.tasks.tasks[tag as usize];
        let [ever, now] =
            [task.at, self.now].map(|it| self.contacts.between(&task.nodes(), it, self.now));
        format!("task {tag} of {stamp:?}: {task:?}, with {ever:?}, now {now:?}")
    }

    /// Notes that a worker has done a task.
    pub fn done(&mut self, worker: ClientAt, tag: u32) {
        self.end_streak(tag);
        self.remove_in_flight(worker, tag);
        if self.planted == Some(Planted::LostTask) && tag % 16 == 3 {
            return;
        }
        self.note_ack(worker, tag);
        if let Some(task) = self.tasks.tasks.get_mut(tag as usize) {
            task.is_done = true;
        }
    }

    /// Notes that a worker has failed a task.
    pub fn failed(&mut self, worker: ClientAt, tag: u32) {
        self.remove_in_flight(worker, tag);
    }

    /// The id that a worker acks. A planted bug can replace it.
    pub fn id_to_ack(&self, id: Bytes) -> Option<Bytes> {
        match self.planted {
            Some(Planted::MuteWorker) if self.calm => None,
            Some(Planted::LostFinish) if id.ends_with(b"3") => None,
            Some(Planted::WrongId) => Some(Bytes::from_static(b"which?")),
            _ => Some(id),
        }
    }

    /// Reports an error that a client got for a valid message, or an invalid message.
    pub fn refused(&mut self, process: ProcessId, text: &str) {
        self.report(Kind::Refused, format!("at {process:?}: {text}"));
    }

    /// Notes which tasks may be lost when this process ends.
    pub fn queues_ended(&mut self, process: ProcessId, queues: &Queues) {
        let Some(me) = self.mine.get(&process).map(|(instance, _)| *instance) else {
            return;
        };
        let pushed = self.tasks.pushed.get(&process);
        for number in queues.uncommitted() {
            let tag = pushed.and_then(|tags| tags.get(number as usize - 1));
            if let Some(tag) = tag {
                self.tasks.tasks[*tag as usize].was_uncommitted = true;
            }
        }
        let alive = self.alive.get(&process).cloned().unwrap_or_default();
        let mut lost = Vec::new();
        for (replica, owner, queue, at) in &self.tasks.orphans {
            // It ended before it knew that it had the only remaining replica.
            if *replica == me && alive.contains(owner) {
                lost.push((*queue, *at, true));
            }
        }
        self.tasks.unclaimed += queues.stats().counts.unclaimed;
        for (queue, name) in queue_names().enumerate() {
            let Some(stats) = queues.queue(&name) else {
                continue;
            };
            self.trace(|| {
                let replica = stats
                    .replica
                    .map(|(replica, done)| (self.process_of(replica), done));
                format!("{process:?} ends; the replica of queue {queue} is at {replica:?}")
            });
            match stats.replica {
                Some((replica, true)) if self.lives(replica) => {
                    self.tasks.orphans.push((replica, me, queue, self.now));
                }
                _ => {
                    let has_tasks = stats.ready + stats.delayed + stats.given + stats.dead > 0;
                    lost.push((queue, self.now, has_tasks));
                }
            }
        }
        for (queue, before, has_tasks) in lost {
            let tasks = (0..).zip(&mut self.tasks.tasks);
            for (tag, task) in tasks.filter(|it| may_move(it.1.queue, queue) && it.1.at <= before) {
                let has_moved = || self.groups.moved.values().any(|it| *it == tag);
                // A task that no member has got may have moved unseen.
                task.was_unreplicated |=
                    has_tasks && (task.queue == queue || task.given == 0 || has_moved());
                task.is_forgotten |= task.queue == queue || has_moved();
            }
        }
    }

    /// Checks that each task is done, or a dead letter. `unclaimed` is the number of group messages
    /// that live nodes have dropped, because their groups had no members for too long.
    pub fn check_tasks(&mut self, dead: &[TaskId], unclaimed: u64) {
        let dead: BTreeSet<u32> = dead.iter().filter_map(|id| self.tag_of(*id)).collect();
        for tag in &dead {
            self.check_unfinished(*tag, || "a dead letter is".into());
        }
        let ended = |(tag, task): &(u32, &Task)| task.is_done || dead.contains(tag);
        let lost = (0..).zip(&self.tasks.tasks).filter(|it| !ended(it));
        let lost = Vec::from_iter(lost.map(|(tag, task)| {
            let verdict = task.why_lost();
            let is_old = is_shared(task.queue) && task.at <= self.calm_at;
            (tag, verdict, verdict == Violation && is_old)
        }));
        let abandoned = lost.iter().filter(|(.., is_abandoned)| *is_abandoned);
        let are_counted = abandoned.count() as u64 <= unclaimed + self.tasks.unclaimed;
        self.counts.dead_tasks = dead.len() as u64;
        for (tag, verdict, is_abandoned) in lost {
            let task = &mut self.tasks.tasks[tag as usize];
            let excuse = match task.acked_at {
                Some(_) => Excuse::AckedTaskAbandoned,
                None => Excuse::UnackedTaskAbandoned,
            };
            let verdict = verdict.unless(is_abandoned && are_counted, excuse);
            if !std::mem::replace(&mut task.is_lost, true) {
                self.judge(Kind::TaskLost, verdict, |it| {
                    format!("{} is lost", it.name_of(tag))
                });
            }
        }
    }
}
