//! Forwards a worker's reports to the node that delivered the tasks, if the worker has sent them to
//! this node instead. See [`crate::workers::relay`]. The reports wait here until the link is ready,
//! so that they go in batches.

use std::collections::BTreeMap;

use foldhash::HashSet;

use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance};
use crate::queues::context::Context;
use crate::wire::queues::{Job, Message, Outcome, Relayed, ReportedTask, TaskId};
use crate::workers::relay::{Recent, Reporter};

/// How many workers' reports may wait to be forwarded to the nodes that delivered their tasks.
/// Reports beyond this limit are dropped, so their tasks may be redelivered.
const MAX_WAITING: usize = 100_000;

/// Where a batch of workers' reports comes from, and where it is forwarded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) to: Instance,
    /// The connection over which the worker sent the reports.
    pub(super) by: Reporter,
    /// The worker's connection at the destination, if known.
    pub(super) worker: Option<ClientId>,
}

/// Forwards the reports that workers send to this node about tasks that they got from another node.
///
/// **Invariant:** at most [`MAX_WAITING`] reports wait to be forwarded.
#[derive(Debug, Default)]
pub(super) struct Relay {
    waiting: BTreeMap<Route, Vec<(ReportedTask, Outcome)>>,
    /// The number of workers' reports that wait to be forwarded, summed over all destination nodes.
    count: usize,
    /// The most recent forwarded reports that a task is done. They are resent when a new session to
    /// a peer begins.
    done: Recent<ReportedTask>,
    /// While this node handles workers' reports that a peer has forwarded: the reported tasks that
    /// a local worker had. They are then confirmed to the node that received the reports from the
    /// worker.
    applied: Vec<TaskId>,
}

impl Relay {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn send(
        &mut self,
        context: &mut Context,
        route: Route,
        tasks: Vec<(ReportedTask, Outcome)>,
    ) {
        let count = tasks.len().min(MAX_WAITING.saturating_sub(self.count));
        context.wake_link(route.to);
        if count > 0 {
            self.count += count;
            let waiting = self.waiting.entry(route).or_default();
            waiting.extend(tasks.into_iter().take(count));
        }
    }

    /// Remembers a worker's report that a task is done, to forward it again when a new session to a
    /// peer begins.
    pub(super) fn remember(&mut self, by: &Reporter, task: ReportedTask) {
        self.done.note(by, task);
    }

    /// Records that a report which another node has forwarded matched a local worker's task.
    /// [`Self::confirm`] then tells the node that received the report.
    pub(super) fn note_applied(&mut self, id: TaskId) {
        self.applied.push(id);
    }

    /// Tells the node at which a worker made its reports which of the reported tasks were found
    /// here, so that it stops searching for them.
    pub(super) fn confirm(&mut self, context: &mut Context, by: &Reporter) {
        let (node, worker) = by.at;
        let tasks = std::mem::take(&mut self.applied);
        if !tasks.is_empty() {
            context.send(node, Message::Job(Job::Applied { worker, tasks }));
        }
    }

    /// Forwards the recent reports of done tasks to `peer` again, because they may have been lost
    /// with the previous session to it.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for (by, task) in self.done.for_peer(peer) {
            let route = Route {
                to: peer,
                by,
                worker: None,
            };
            self.send(context, route, vec![(task, Outcome::Done)]);
        }
    }

    /// Takes the next message with outcomes that wait to be relayed to node `to`. One message has
    /// all outcomes of one route.
    pub(super) fn take_message(&mut self, to: Instance) -> Option<Message> {
        let at = (Instance(0), ClientId(0));
        let scope = None;
        let first = Route {
            to,
            by: Reporter { at, scope },
            worker: None,
        };
        let (route, _) = self.waiting.range(first..).next()?;
        if route.to != to {
            return None;
        }

        let route = route.clone();
        let tasks = self.waiting.remove(&route)?;
        self.count -= tasks.len();
        invariant("the waiting outcomes are counted and limited", || {
            self.waiting.is_empty() == (self.count == 0) && self.count <= MAX_WAITING
        });

        let Route { by, worker, .. } = route;
        let at = by.at;
        let relayed = match by.scope {
            None => Relayed::Ended { at, worker, tasks },
            Some(scope) => Relayed::EndedWithin {
                scope,
                at,
                worker,
                tasks,
            },
        };
        Some(Message::Relayed(relayed))
    }

    /// Drops the workers' reports that wait to be forwarded to nodes that are not in `live`.
    pub(super) fn keep_nodes(&mut self, live: &HashSet<Instance>) {
        self.waiting.retain(|route, _| live.contains(&route.to));
        self.count = self.waiting.values().map(Vec::len).sum();
    }
}
