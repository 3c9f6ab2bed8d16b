//! Checks of jobs. An acked push is committed, a delayed task never comes early, a task stays with
//! a worker that reports progress, and a purged task is finished.

use std::collections::BTreeMap;

use zmesh_core::wire::queues::TaskId;

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, Watch};
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// Within this time, a report of progress reaches the replica.
const TRANSIT: Time = Time::from_secs(1);

/// The tasks whose first worker reports progress, by tag.
pub(super) type Jobs = BTreeMap<u32, Job>;

#[derive(Debug)]
pub(super) struct Job {
    /// The queue's `time`.
    time: Time,
    time_limit: Option<Time>,
    first_report: Time,
    last_report: Time,
}

impl Watch {
    /// Notes a task that a client is about to push with an ack. Returns its tag.
    pub fn pushes_acked(&mut self, by: ProcessId, pusher: u32, queue: usize, delay: Time) -> u32 {
        let tag = self.add_task(by, pusher, queue, None);
        // It has no number until a node accepts it, and nothing is promised without an ack.
        self.tasks.pushed.entry(by).or_default().pop();
        let task = &mut self.tasks.tasks[tag as usize];
        (task.delay, task.is_acked) = (delay, Some(false));
        tag
    }

    /// Notes that a node has given a number to an acked push.
    pub fn accepted(&mut self, process: ProcessId, tag: u32, is_resent: bool) {
        self.tasks.pushed.entry(process).or_default().push(tag);
        let task = &mut self.tasks.tasks[tag as usize];
        (task.by, task.uncommitted_at) = (process, self.now);
        task.again |= is_resent;
        task.note_client(process);
        self.forget_former_holders(tag);
    }

    /// Notes the ack of a push.
    pub fn push_acked(&mut self, tag: u32) {
        if let Some(task) = self.tasks.tasks.get_mut(tag as usize) {
            task.is_acked = Some(true);
            task.acked_at.get_or_insert(self.now);
        }
    }

    /// Notes that a worker reports progress.
    pub fn job_reported(
        &mut self,
        node: ProcessId,
        tag: u32,
        time: Time,
        time_limit: Option<Time>,
    ) {
        let now = self.now;
        self.tasks.tasks[tag as usize].note_client(node);
        if self.tasks.tasks[tag as usize].given == 1 {
            let job = Job {
                time,
                time_limit,
                first_report: now,
                last_report: now,
            };
            self.tasks.jobs.entry(tag).or_insert(job).last_report = now;
        }
    }

    /// Notes that such a worker has done its task.
    pub fn job_done(&mut self, worker: ClientAt, tag: u32) {
        self.tasks.jobs.remove(&tag);
        self.done(worker, tag);
    }

    /// Notes a task that an operator has removed at this node.
    pub fn purged(&mut self, process: ProcessId, id: TaskId) {
        if let Some(tag) = self.tag_of(id) {
            self.trace(|| format!("{process:?} purges task {tag}"));
            self.end_streak(tag);
            self.tasks.tasks[tag as usize].is_done = true;
            self.tasks.tasks[tag as usize].note_client(process);
            self.tasks.acks.push_back((self.now, process, tag));
        }
    }

    /// Checks that a task may be delivered now.
    pub(super) fn check_due(&mut self, worker: ClientAt, tag: u32) {
        self.check_pause(worker, tag);
        let (task, now) = (&self.tasks.tasks[tag as usize], self.now);
        // The clocks of the nodes drift.
        let due = task.at + task.delay.mul_f64(0.99);
        if now < due {
            let jumped = self.contacts.jumped(&task.nodes(), task.at);
            let verdict = Violation.unless(now + jumped >= due, Excuse::ClockJumped);
            self.judge(Kind::EarlyTask, verdict, |watch| {
                format!("{worker:?} got {} before its time", watch.name_of(tag))
            });
        }
        let job = self.tasks.jobs.remove(&tag);
        let job = job.filter(|job| {
            job.time_limit
                .is_none_or(|it| now < job.first_report + it.mul_f64(0.99))
        });
        let Some(job) = job.filter(|it| now <= it.last_report + it.time / 4) else {
            return;
        };
        let (nodes, since) = (
            self.tasks.tasks[tag as usize].nodes(),
            job.first_report - TRANSIT,
        );
        let obstacles = self.contacts.between(&nodes, since, now);
        let is_new = now < job.first_report + TRANSIT;
        let has_jumped = self.contacts.jumped(&nodes, since) > Time::ZERO;
        let verdict = Violation
            .unless(obstacles.were_apart(), Excuse::TaskOnBothSides)
            .unless(self.health.was_exposed(&nodes, since), Excuse::IdLost)
            .unless(has_jumped, Excuse::ClockJumped)
            .unless(is_new || obstacles.any(), Excuse::ReportsDelayed);
        self.judge(Kind::JobRepeated, verdict, |watch| {
            let task = watch.name_of(tag);
            format!("{worker:?} got {task}, although its worker reports progress: {job:?}")
        });
    }
}
