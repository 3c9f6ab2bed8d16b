//! Handles a worker's report about a task that no connection of this node has, because the worker
//! has reconnected or changed its node. A task's id does not name its queue, so this node asks all
//! queue owners, until one finds the task.
//!
//! This node asks several times: the owner may not have noticed the lost connection yet, and a dead
//! owner's queues need a moment to reach the next owner.

use std::collections::BTreeMap;

use crate::mesh::{ClientId, Time};
use crate::queues::context::Context;
use crate::queues::timers::{FIRST_SEARCH_PAUSE, MAX_SEARCH_PAUSE, RECLAIM_TIMEOUT};
use crate::wire::queues::{Job, Message, Outcome, ReportedTask, TaskId};
use crate::workers::relay::Reporter;

/// The most searches at a time for tasks that workers have reported here, but received over another
/// connection. Beyond this limit, no search starts, so the task may be redelivered.
///
/// Reports of still running tasks have twice this limit, so that duplicate `done` reports, whose
/// tasks are never found, cannot crowd them out.
const MAX_REPORTS: usize = 10_000;

/// The reports that workers have made about tasks which they received over another connection. A
/// report stays here while this node searches the mesh for its task.
///
/// **Invariant:** there is at most one report for each client and task. Only a report of a still
/// running task is ever replaced by a later one.
#[derive(Debug, Default)]
pub(super) struct Unmatched(BTreeMap<(ClientId, TaskId), Report>);

#[derive(Debug)]
struct Report {
    by: Reporter,
    mark: u8,
    outcome: Outcome,
    ask_at: Time,
    pause: Time,
    until: Time,
}

/// When the queue owners are first asked for a reported task.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchStart {
    Now,
    /// After a pause, because another connection of the worker's socket probably has the task.
    Later,
}

impl Unmatched {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Stores a worker's report about a task that its connection does not have, and asks all queue
    /// owners for the task.
    pub(super) fn add(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        task: ReportedTask,
        outcome: Outcome,
        start: SearchStart,
    ) {
        let (_, client) = by.at;
        let key = (client, task.id);
        let now = context.now;
        let limit = match outcome {
            Outcome::Working => 2 * MAX_REPORTS,
            _ => MAX_REPORTS,
        };
        let is_full = self.0.len() >= limit;
        match self.0.get_mut(&key) {
            // Ignore the report if the worker has already reported this task as done or failed. The
            // answer of the queue's owner would not say which of two outcomes it confirms.
            Some(known) if known.outcome != Outcome::Working => return,
            Some(known) if outcome == Outcome::Working => {
                known.until = now + RECLAIM_TIMEOUT;
                return;
            }
            None if is_full => return,
            _ => {}
        }

        let report = Report {
            by: by.clone(),
            mark: task.mark,
            outcome,
            ask_at: now + FIRST_SEARCH_PAUSE,
            pause: FIRST_SEARCH_PAUSE,
            until: now + RECLAIM_TIMEOUT,
        };
        if start == SearchStart::Now {
            // Ask all queue owners for the task at once, so that they learn of the report before
            // the worker registers again. If the registration came first, the owner could give the
            // worker the same task again.
            let is_done = report.outcome == Outcome::Done;
            send_find_to_all(context, by, &[Query { task, is_done }]);
        }
        self.0.insert(key, report);
        context.start_ticking();
    }

    /// Asks all queue owners again for the tasks that workers have reported but no node has found
    /// yet, with growing pauses. Gives up the searches that have taken too long.
    pub(super) fn check(&mut self, context: &mut Context) {
        let now = context.now;
        self.0.retain(|_, it| now < it.until);
        let mut due: BTreeMap<&Reporter, Vec<Query>> = BTreeMap::new();
        for ((_, id), report) in self.0.iter_mut().filter(|(_, report)| report.ask_at <= now) {
            report.pause = MAX_SEARCH_PAUSE.min(2 * report.pause);
            report.ask_at = now + report.pause;
            let id = *id;
            let mark = report.mark;
            let is_done = report.outcome == Outcome::Done;
            let tasks = due.entry(&report.by).or_default();
            let task = ReportedTask { id, mark };
            tasks.push(Query { task, is_done });
        }
        for (by, tasks) in due {
            send_find_to_all(context, by, &tasks);
        }
    }

    /// Ends the search for a task that `client` has reported, because a queue's owner has found the
    /// task. Returns the client's report.
    pub(super) fn take(&mut self, client: ClientId, id: TaskId) -> Option<(ReportedTask, Outcome)> {
        let Report { mark, outcome, .. } = self.0.remove(&(client, id))?;
        Some((ReportedTask { id, mark }, outcome))
    }

    /// Drops a client's stored report about a task from an earlier connection, because that run of
    /// the task has exceeded the queue's `time-limit`. A report that the task is done stays.
    pub(super) fn refuse_reclaim(&mut self, client: ClientId, task: ReportedTask) {
        let key = (client, task.id);
        let is_reclaim = |it: &Report| it.mark == task.mark && it.outcome != Outcome::Done;
        if self.0.get(&key).is_some_and(is_reclaim) {
            self.0.remove(&key);
        }
    }

    /// Drops a client's stored report that a task has failed, because the client now gets the task
    /// again. The old failure must not end the new run.
    pub(super) fn forget_failure(&mut self, client: ClientId, id: TaskId) {
        let is_failure = |it: &Report| !matches!(it.outcome, Outcome::Done | Outcome::Working);
        if self.0.get(&(client, id)).is_some_and(is_failure) {
            self.0.remove(&(client, id));
        }
    }

    /// Stops searching for tasks that `client` has reported here but received elsewhere. The node
    /// that delivered them has applied the reports.
    pub(super) fn confirm(&mut self, client: ClientId, tasks: &[TaskId]) {
        for id in tasks {
            self.0.remove(&(client, *id));
        }
    }

    /// Drops a disconnected client's stored reports of still running tasks, so that these tasks are
    /// not assigned to it again. Its reports of done and failed tasks stay.
    pub(super) fn forget_reclaims(&mut self, client: ClientId) {
        self.0.retain(|(reporter, _), report| {
            *reporter != client || report.outcome != Outcome::Working
        });
    }
}

/// A reported task that the queue owners are asked for.
struct Query {
    task: ReportedTask,
    /// Whether the worker has done the task. If not, the task is to be assigned to the worker's
    /// current connection.
    is_done: bool,
}

/// Asks all nodes to look for these reported tasks in the queues that they own.
fn send_find_to_all(context: &mut Context, by: &Reporter, tasks: &[Query]) {
    let (_, worker) = by.at;
    let done = tasks.iter().filter(|it| it.is_done).map(|it| it.task.id);
    let reclaimed = tasks.iter().filter(|it| !it.is_done).map(|it| it.task);
    let find = Job::Find {
        worker,
        scope: by.scope.clone(),
        done: done.collect(),
        reclaimed: reclaimed.collect(),
    };
    let mut nodes: Vec<_> = context
        .mesh
        .live()
        .iter()
        .copied()
        .chain([context.me])
        .collect();
    nodes.sort_unstable();
    for node in nodes {
        context.send(node, Message::Job(find.clone()));
    }
}
