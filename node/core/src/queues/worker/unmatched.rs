//! Reports about tasks that no connection has, because the worker has reconnected or changed its
//! node. An id does not name its queue, so this node asks all owners, until one finds the task.
//!
//! This node asks several times: the owner may not have noticed the lost connection yet, and a dead
//! owner's queues need a moment to reach the next owner.

use std::collections::BTreeMap;

use crate::mesh::{ClientId, Time};
use crate::queues::context::Context;
use crate::queues::timers::{FIRST_SEARCH_PAUSE, MAX_SEARCH_PAUSE, RECLAIM_TIMEOUT};
use crate::wire::queues::{Job, Message, Outcome, ReportedTask, TaskId};
use crate::workers::relay::Reporter;

/// For how many reports this node searches the tasks at a time. The tasks of further reports are
/// redelivered. Reports of progress have twice this limit, because the search for a repeated `done`
/// never succeeds and must not crowd them out.
const MAX_REPORTS: usize = 10_000;

/// The reports about tasks that the reporting connection was not given, and that no node has found
/// yet.
///
/// **Invariant:** there is one report for each client and task. Only a report of progress is ever
/// replaced.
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

impl Unmatched {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes a report, and asks all owners for its task. With `at_sibling`, the question is put
    /// off, because another connection of the same socket probably has the task.
    pub(super) fn add(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        (task, outcome): (ReportedTask, Outcome),
        at_sibling: bool,
    ) {
        let (key, now) = ((by.at.1, task.id), context.now);
        let is_full = self.0.len() >= MAX_REPORTS * (1 + usize::from(outcome == Outcome::Working));
        match self.0.get_mut(&key) {
            // The first outcome stays, because an owner's answer would not say which of two
            // outcomes it confirms.
            Some(known) if known.outcome != Outcome::Working => return,
            Some(known) if outcome == Outcome::Working => {
                return known.until = now + RECLAIM_TIMEOUT;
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
        if !at_sibling {
            // Ask the owners for the task at once, ahead of the worker's next registration.
            // Otherwise, the worker could get the same task again.
            ask(context, by, &[(task, report.outcome == Outcome::Done)]);
        }
        self.0.insert(key, report);
        context.start_ticking();
    }

    /// Repeats each search for a reported task when it is due, and gives up searches that have
    /// taken too long.
    pub(super) fn check(&mut self, context: &mut Context) {
        let now = context.now;
        self.0.retain(|_, it| now < it.until);
        let mut due: BTreeMap<&Reporter, Vec<(ReportedTask, bool)>> = BTreeMap::new();
        for ((_, id), report) in self.0.iter_mut().filter(|it| it.1.ask_at <= now) {
            report.pause = MAX_SEARCH_PAUSE.min(2 * report.pause);
            report.ask_at = now + report.pause;
            let (id, mark, is_done) = (*id, report.mark, report.outcome == Outcome::Done);
            let tasks = due.entry(&report.by).or_default();
            tasks.push((ReportedTask { id, mark }, is_done));
        }
        for (by, tasks) in due {
            ask(context, by, &tasks);
        }
    }

    /// An owner has found a task. Returns the client's report about it.
    pub(super) fn take(&mut self, client: ClientId, id: TaskId) -> Option<(ReportedTask, Outcome)> {
        let Report { mark, outcome, .. } = self.0.remove(&(client, id))?;
        Some((ReportedTask { id, mark }, outcome))
    }

    /// Stops a client's attempt to reclaim a task, because the job with this redelivery mark has
    /// expired. A report of `done` still counts.
    pub(super) fn refuse_reclaim(&mut self, client: ClientId, task: ReportedTask) {
        let key = (client, task.id);
        let is_reclaim = |it: &Report| it.mark == task.mark && it.outcome != Outcome::Done;
        if self.0.get(&key).is_some_and(is_reclaim) {
            self.0.remove(&key);
        }
    }

    /// A client gets a task again. The failure of an earlier run must not end the new run.
    pub(super) fn forget_failure(&mut self, client: ClientId, id: TaskId) {
        let is_failure = |it: &Report| !matches!(it.outcome, Outcome::Done | Outcome::Working);
        if self.0.get(&(client, id)).is_some_and(is_failure) {
            self.0.remove(&(client, id));
        }
    }

    /// Another node has handled a client's reports about these tasks, so the search for them ends.
    pub(super) fn confirm(&mut self, client: ClientId, tasks: &[TaskId]) {
        for id in tasks {
            self.0.remove(&(client, *id));
        }
    }

    /// Stops trying to get running tasks back for a client that has disconnected. Its reports of
    /// done and failed tasks still count.
    pub(super) fn forget_reclaims(&mut self, client: ClientId) {
        let stays = |of: ClientId, it: &Report| of != client || it.outcome != Outcome::Working;
        self.0.retain(|key, it| stays(key.0, it));
    }
}

/// Asks all nodes to find these tasks. The flag tells whether a task is done, rather than
/// reclaimed.
fn ask(context: &mut Context, by: &Reporter, tasks: &[(ReportedTask, bool)]) {
    let done = tasks.iter().filter(|it| it.1).map(|it| it.0.id);
    let reclaimed = tasks.iter().filter(|it| !it.1).map(|it| it.0);
    let find = Job::Find {
        worker: by.at.1,
        scope: by.scope.clone(),
        done: done.collect(),
        reclaimed: reclaimed.collect(),
    };
    let mut nodes = Vec::from_iter(context.mesh.live().iter().copied().chain([context.me]));
    nodes.sort_unstable();
    for node in nodes {
        context.send(node, Message::Job(find.clone()));
    }
}
