//! Checks that a queue slows down in an outage, that a paused one delivers nothing, and that a job
//! ends at its time limit.

use std::collections::BTreeMap;

use zmesh_core::mesh::Instance;

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, Verdict, Watch};
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// Within this time, reports reach the owner, and workers fail the tasks that they have.
const SETTLING: Time = Time::from_secs(2);

/// After this many new tasks have failed, the owner must know of the outage.
const NEW_TASKS: usize = 10;

/// In an outage, each task is retried within so many seconds, at these rates.
const ROUND_SECONDS: u64 = 10;
const MIN_RATE: u64 = 1;
const MAX_RATE: u64 = 50;

/// Failures that may exceed that, because workers take their time.
const SPARE_FAILURES: u64 = 5;

/// The pauses and the failures of each queue.
#[derive(Debug, Default)]
pub(super) struct JobControl {
    pauses: BTreeMap<usize, Pause>,
    streaks: BTreeMap<usize, Streak>,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    by: ProcessId,
    at: Time,
    is_confirmed: bool,
    replica: Option<ProcessId>,
}

/// The failures under one owner since a task was done.
#[derive(Debug, Default)]
struct Streak {
    owner: Option<Instance>,
    since: Time,
    new_tasks: usize,
    /// From when on retries must be slow, and their failures since.
    slow_from: Option<Time>,
    retries: u64,
}

impl Watch {
    /// The index of a task's queue.
    pub fn queue_of(&self, tag: u32) -> usize {
        self.tasks.tasks[tag as usize].queue
    }

    /// Checks the rate at which workers fail tasks while their database is away.
    pub fn failed_in_outage(&mut self, worker: ClientAt, tag: u32, owner: Option<Instance>) {
        self.failed(worker, tag);
        let (task, now) = (&self.tasks.tasks[tag as usize], self.now);
        let streak = self.tasks.control.streaks.entry(task.queue).or_default();
        if streak.owner != owner {
            *streak = Streak {
                owner,
                since: now,
                ..Streak::default()
            };
        }
        streak.new_tasks += usize::from(task.given == 1 && now > streak.since + SETTLING);
        if streak.new_tasks < NEW_TASKS {
            return;
        }
        let from = *streak.slow_from.get_or_insert(now + SETTLING);
        streak.retries += u64::from(now > from && task.given > 1);
        let open = self
            .tasks
            .tasks
            .iter()
            .filter(|it| it.queue == task.queue && !it.is_done);
        let rate = (open.count() as u64)
            .div_ceil(ROUND_SECONDS)
            .clamp(MIN_RATE, MAX_RATE);
        let allowed = now.saturating_sub(from).as_millis() as u64 * rate / 1000;
        if streak.retries > allowed + SPARE_FAILURES + rate - MIN_RATE {
            let (streak, nodes) = (std::mem::take(streak), task.nodes());
            self.judge(
                Kind::FastRetries,
                self.why_unknown(&nodes, streak.since),
                |watch| format!("{} is retried too soon: {streak:?}", watch.name_of(tag)),
            );
        }
    }

    /// Notes that a task is done or purged, which can end an outage.
    pub(super) fn end_streak(&mut self, tag: u32) {
        if let Some(task) = self.tasks.tasks.get(tag as usize) {
            self.tasks.control.streaks.remove(&task.queue);
        }
    }

    /// Notes that an owner has paused a queue.
    pub fn pause_requested(&mut self, by: ProcessId, queue: usize) {
        self.trace(|| format!("{by:?} pauses queue {queue}"));
        let pause = Pause {
            by,
            at: self.now,
            is_confirmed: false,
            replica: None,
        };
        self.tasks.control.pauses.insert(queue, pause);
    }

    /// Notes that its replica has the pause.
    pub fn pause_confirmed(&mut self, by: ProcessId, replica: Option<Instance>, queue: usize) {
        let replica = replica.and_then(|it| self.process_of(it));
        if let Some(pause) = self.tasks.control.pauses.get_mut(&queue)
            && pause.by == by
        {
            (pause.is_confirmed, pause.replica) = (true, replica);
        }
    }

    /// Notes that an operator resumes a queue.
    pub fn resumed(&mut self, queue: usize) {
        self.trace(|| format!("queue {queue} is resumed"));
        self.tasks.control.pauses.remove(&queue);
    }

    /// Checks that a delivered task was not pushed during the current pause of its queue.
    pub(super) fn check_pause(&mut self, worker: ClientAt, tag: u32) {
        let (task, pauses) = (
            &self.tasks.tasks[tag as usize],
            &mut self.tasks.control.pauses,
        );
        let pause = pauses.get(&task.queue).copied();
        if let Some(pause) = pause.filter(|it| it.is_confirmed && it.at < task.at) {
            pauses.remove(&task.queue);
            let mut nodes = [task.nodes(), vec![pause.by]].concat();
            nodes.extend(pause.replica.filter(|_| self.ended.contains_key(&pause.by)));
            self.judge(
                Kind::PauseIgnored,
                self.why_unknown(&nodes, pause.at),
                |watch| format!("{worker:?} got {} in {pause:?}", watch.name_of(tag)),
            );
        }
    }

    /// When the last pause of a node has ended. It could tell its workers nothing meanwhile.
    pub fn resumed_at(&self, node: ProcessId) -> Time {
        let last = self.pauses.get(&node).and_then(|it| it.last());
        last.map_or(Time::ZERO, |(_, until)| *until)
    }

    /// Reports a job that runs long after its time limit. If its worker has lost the connection
    /// that got the task, and the task is done, no node knows the job.
    pub fn job_overran(&mut self, tag: u32, began_at: Time, is_connected: bool) {
        let task = &self.tasks.tasks[tag as usize];
        if is_connected || !task.is_done {
            self.judge(
                Kind::JobOverran,
                self.why_unknown(&task.nodes(), began_at),
                |watch| format!("{} has run since {began_at:?}", watch.name_of(tag)),
            );
        }
    }

    /// Why one of these nodes may not know what another one has learnt since this time.
    fn why_unknown(&self, nodes: &[ProcessId], since: Time) -> Verdict {
        let obstacles = self.contacts.between(nodes, since, self.now);
        Violation
            .unless(obstacles.were_apart(), Excuse::TaskOnBothSides)
            .unless(self.health.was_exposed(nodes, since), Excuse::IdLost)
            .unless(obstacles.any(), Excuse::ReportsDelayed)
    }
}
