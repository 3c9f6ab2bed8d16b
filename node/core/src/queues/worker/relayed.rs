//! Outcomes of tasks that a worker reports at another node than the one that gave them. See
//! [`crate::workers::relay`]. They wait here until the link is ready, so that they go in batches.

use std::collections::BTreeMap;

use foldhash::HashSet;

use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance};
use crate::queues::context::Context;
use crate::wire::queues::{Job, Message, Outcome, Relayed, ReportedTask, TaskId};
use crate::workers::relay::{Recent, Reporter};

/// How many outcomes may wait for links. Further ones are dropped, so their tasks are redelivered.
const MAX_WAITING: usize = 100_000;

/// The node that gets relayed outcomes, the connection that has reported them, and the connection
/// there that had the tasks, if known.
type Key = (Instance, Reporter, Option<ClientId>);

/// Outcomes of tasks that other nodes have given to sockets with a connection here.
///
/// **Invariant:** at most [`MAX_WAITING`] outcomes wait.
#[derive(Debug, Default)]
pub(super) struct Relay {
    waiting: BTreeMap<Key, Vec<(ReportedTask, Outcome)>>,
    /// The number of all waiting outcomes.
    count: usize,
    /// The last tasks that were done.
    done: Recent<ReportedTask>,
    /// While a message with relayed reports is handled: those of its tasks that a local client had.
    /// They are then confirmed to the sender.
    applied: Vec<TaskId>,
}

impl Relay {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn send(
        &mut self,
        context: &mut Context,
        key: Key,
        tasks: Vec<(ReportedTask, Outcome)>,
    ) {
        let count = tasks.len().min(MAX_WAITING.saturating_sub(self.count));
        context.wake_link(key.0);
        if count > 0 {
            self.count += count;
            let waiting = self.waiting.entry(key).or_default();
            waiting.extend(tasks.into_iter().take(count));
        }
    }

    /// Remembers a finished task, to report it again in new sessions.
    pub(super) fn remember(&mut self, by: &Reporter, task: ReportedTask) {
        self.done.note(by, task);
    }

    /// A client here had a task that another node has relayed a report about.
    pub(super) fn note_applied(&mut self, id: TaskId) {
        self.applied.push(id);
    }

    /// Tells the reporter's node which of its reports were applied.
    pub(super) fn confirm(&mut self, context: &mut Context, by: &Reporter) {
        let ((node, worker), tasks) = (by.at, std::mem::take(&mut self.applied));
        if !tasks.is_empty() {
            context.send(node, Message::Job(Job::Applied { worker, tasks }));
        }
    }

    /// Reports the recently done tasks to a peer again, because its former session may have lost
    /// them.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for (by, task) in self.done.for_peer(peer) {
            self.send(context, (peer, by, None), vec![(task, Outcome::Done)]);
        }
    }

    pub(super) fn take_message(&mut self, to: Instance) -> Option<Message> {
        let (at, scope) = ((Instance(0), ClientId(0)), None);
        let first = (to, Reporter { at, scope }, None);
        let (key, _) = self.waiting.range(first..).next()?;
        let key = (key.0 == to).then(|| key.clone())?;
        let tasks = self.waiting.remove(&key)?;
        self.count -= tasks.len();
        invariant("the waiting outcomes are counted and limited", || {
            self.waiting.is_empty() == (self.count == 0) && self.count <= MAX_WAITING
        });
        let (_, by, worker) = key;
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

    /// Drops outcomes for nodes that have gone.
    pub(super) fn keep_nodes(&mut self, live: &HashSet<Instance>) {
        self.waiting.retain(|(node, ..), _| live.contains(node));
        self.count = self.waiting.values().map(Vec::len).sum();
    }
}
