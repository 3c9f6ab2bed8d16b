//! Records the history of a run with edges for the oracle.

use std::collections::BTreeMap;

use super::SETTLING;
use super::meshes::MeshState;
use super::plan::LOCAL;
use super::tasks::{BACKLOG, SALES};
use crate::oracle::{Client, Edges, History, Id, Node, Request, Sent, Task, Write};
use crate::sim::Time;
use crate::sim::plan::{Fault, Plan};
use crate::sim::process::ProcessId;

/// The part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Clients begin nothing, while the meshes start or recover.
    Quiet,
    Faults,
    /// Each operation must succeed.
    Final,
    /// Everything must have arrived, and clients read the values once more.
    Verdict,
}

/// What a client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Message,
    Task,
    Value,
    Deletion,
    Request,
}

/// Something that a client has sent. Its id is its position in the ledger.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    /// Its topic, service or queue.
    pub(super) name: String,
    pub(super) mesh: usize,
    pub(super) action: Action,
    /// Its position in the history's list for that action.
    pub(super) index: usize,
    /// Its position among the messages, if plain subscribers get it.
    pub(super) message: Option<Id>,
}

pub(super) fn is_local(name: &str) -> bool {
    LOCAL.iter().any(|it| name.starts_with(it))
}

/// A name or a prefix in the history. A local name means something else in each mesh.
pub(super) fn scoped(name: &str, mesh: usize) -> String {
    match is_local(name) {
        true => format!("{mesh}/{name}"),
        false => name.into(),
    }
}

/// The record that all clients of a run share.
pub(super) struct Ledger {
    pub(super) stage: Stage,
    pub(super) operations: Vec<Operation>,
    pub(super) history: History,
    pub(super) edges: Edges,
    pub(super) meshes: Vec<MeshState>,
    /// The id, without its mark, under which a worker has first got each task of the history.
    pub(super) task_ids: BTreeMap<usize, String>,
    /// When a client of each node has last run.
    pub(super) ran_at: BTreeMap<Node, Time>,
    /// How many subscribers of values and getters have their final values.
    pub(super) finished_readers: usize,
    /// Each name of a sender counts as a client of its own, because names can take different ways.
    streams: BTreeMap<(ProcessId, String), Client>,
}

impl Ledger {
    pub(super) fn new(plan: &Plan) -> Self {
        let is_mild = |fault| match fault {
            Fault::Reset => plan.edges.sizes.iter().all(|it| *it == 1),
            _ => matches!(fault, Fault::FarAway | Fault::WrongClock | Fault::StallDisk),
        };
        Self {
            stage: Stage::Quiet,
            operations: Vec::new(),
            history: History {
                transit: SETTLING,
                ..History::default()
            },
            edges: Edges {
                always_resumes: plan.faults.iter().all(|it| is_mild(it.0)),
                acked_topic: SALES.into(),
                backlog: BACKLOG.into(),
                ..Edges::default()
            },
            meshes: plan.edges.meshes().map(|_| MeshState::default()).collect(),
            task_ids: BTreeMap::new(),
            ran_at: BTreeMap::new(),
            finished_readers: 0,
            streams: BTreeMap::new(),
        }
    }

    /// Records a new operation, and returns its id.
    pub(super) fn add(&mut self, action: Action, name: &str, node: ProcessId, now: Time) -> usize {
        let (mesh, next) = (self.edges.nodes[&node.0], self.streams.len() as Client);
        let mut sent = Sent {
            name: scoped(name, mesh),
            is_local: is_local(name),
            client: *self.streams.entry((node, name.into())).or_insert(next),
            nodes: vec![node.0],
            at: now,
            ..Sent::default()
        };
        let (history, deletes) = (&mut self.history, action == Action::Deletion);
        let is_message = action == Action::Message || name == SALES;
        let message = is_message.then(|| append(&mut history.messages, sent.clone()) as Id);
        sent.wants_answer = true;
        let index = match action {
            Action::Message => history.messages.len() - 1,
            Action::Task => append(
                &mut history.tasks,
                Task {
                    sent,
                    ..Task::default()
                },
            ),
            Action::Value | Action::Deletion => {
                append(&mut history.writes, Write { sent, deletes })
            }
            Action::Request => append(
                &mut history.requests,
                Request {
                    sent,
                    ..Request::default()
                },
            ),
        };
        let operation = Operation {
            name: name.into(),
            mesh,
            action,
            index,
            message,
        };
        append(&mut self.operations, operation)
    }

    /// Records an ack, a reply or an error.
    pub(super) fn note_answer(&mut self, operation: &Operation, is_ack: bool, now: Time) {
        let sent = sent_of(&mut self.history, operation);
        sent.answered.get_or_insert(now);
        sent.acked = sent.acked.or(is_ack.then_some(now));
    }

    /// Gives the open requests of a paused node more time.
    pub(super) fn note_pause(&mut self, node: ProcessId, time: Time) {
        for request in &mut self.history.requests {
            if request.sent.nodes == [node.0] && request.sent.answered.is_none() {
                request.deadline += time;
            }
        }
    }

    /// Completes the history. The clients of all nodes but the `running` ones have ended.
    pub(super) fn take_history(&mut self, running: &[ProcessId]) -> History {
        let mut history = std::mem::take(&mut self.history);
        let end_of = |node| (!running.contains(&ProcessId(node))).then(|| self.ran_at[&node]);
        for operation in &self.operations {
            let sent = sent_of(&mut history, operation);
            sent.abandoned = end_of(sent.nodes[0]).filter(|_| sent.answered.is_none());
        }
        for watcher in &mut history.watchers {
            watcher.until = end_of(watcher.node);
        }
        self.edges.meshes = self.meshes.iter().map(|it| it.faults.clone()).collect();
        history.edges = Some(std::mem::take(&mut self.edges));
        history
    }
}

/// Adds an item to a list, and returns its position.
pub(super) fn append<T>(list: &mut Vec<T>, item: T) -> usize {
    list.push(item);
    list.len() - 1
}

fn sent_of<'a>(history: &'a mut History, operation: &Operation) -> &'a mut Sent {
    match operation.action {
        Action::Message => &mut history.messages[operation.index],
        Action::Task => &mut history.tasks[operation.index].sent,
        Action::Value | Action::Deletion => &mut history.writes[operation.index].sent,
        Action::Request => &mut history.requests[operation.index].sent,
    }
}
