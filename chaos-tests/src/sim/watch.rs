//! Records the [`History`] of a run for the oracle: what clients send and receive, and what the
//! harness does. It judges only what is invalid in itself, and the invariants of the nodes.

mod counts;
mod invariants;
mod messages;
mod purges;
mod requests;
mod tasks;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
pub use counts::{Counts, Planted, Strain};
use invariants::Members;
use messages::Groups;
use zmesh_core::mesh::{ClientId, Instance};

use super::Time;
use super::process::ProcessId;
use super::tags::Tag;
use super::targets::Target;
use crate::oracle::{Client, Effect, Fault, History, Id, Kind, Sent, Verdict};

/// The time in which tasks find their way again after a worker has come or gone.
const REROUTING: Time = Time::from_secs(5);

/// Each node has this many names for its clients in the history.
const CLIENTS_PER_NODE: u64 = 1_000_000;

/// A client with its node.
pub type ClientAt = (ProcessId, ClientId);

/// The record of a run.
#[derive(Debug, Default)]
pub struct Watch {
    /// What the oracle will judge.
    pub history: History,
    /// The violations so far.
    pub verdict: Verdict,
    /// Statistics of the run.
    pub counts: Counts,
    /// The queues that faults have hit.
    pub targets: Vec<Target>,
    /// Whether the mesh repairs itself after the faults of a round.
    pub is_repairing: bool,
    /// The planted bug.
    pub planted: Option<Planted>,
    /// Whether the faults, and what becomes of tasks and values, are printed.
    pub is_traced: bool,
    /// Whether messages about queues and last values are printed, too.
    pub traces_links: bool,
    /// Each declared death: its time, the node that declared it, and the dead process. If this is
    /// recorded, members are not checked, to save time in meshes of a thousand nodes.
    pub deaths: Option<Vec<(Time, ProcessId, Instance)>>,
    now: Time,
    connections: BTreeMap<ClientAt, Connection>,
    ended: BTreeSet<ProcessId>,
    /// All that each node has got from its clients.
    taken: BTreeMap<ProcessId, Vec<Tag>>,
    /// The requests of each node, by the numbers in their ids.
    asked: BTreeMap<(ProcessId, u64), Tag>,
    /// The tasks that applications have got, by their ids.
    task_ids: BTreeMap<Bytes, Id>,
    /// The first id of each message whose group has several queues, without its mark.
    first_ids: BTreeMap<Id, Vec<u8>>,
    deliveries: u64,
    groups: Groups,
    members: Members,
    purges: purges::Purges,
}

#[derive(Debug, Default)]
struct Connection {
    unanswered: BTreeSet<Tag>,
    /// Its place among the subscribers.
    subscriber: Option<usize>,
    /// Its place among the watchers.
    watcher: Option<usize>,
    is_worker: bool,
}

/// The name of a client in the history.
fn name_of((process, client): ClientAt) -> Client {
    u64::from(process.0) * CLIENTS_PER_NODE + u64::from(client.0)
}

/// The node of a client in the history.
pub fn node_of(client: Client) -> ProcessId {
    ProcessId((client / CLIENTS_PER_NODE) as u32)
}

impl Watch {
    /// A record of only the declared deaths.
    pub fn for_deaths() -> Self {
        Self {
            deaths: Some(Vec::new()),
            ..Self::default()
        }
    }

    /// Reports a violation.
    pub fn report(&mut self, kind: Kind, text: String) {
        self.reject(kind, false, || text);
    }

    /// Reports an outcome as a violation, unless the manual allows it.
    pub fn reject(&mut self, kind: Kind, is_allowed: bool, text: impl FnOnce() -> String) {
        let now = self.now;
        (self.verdict).reject(kind, is_allowed, || format!("{now:.3?} {}", text()));
    }

    /// Reports that a client has got an invalid message, or an error for a valid one.
    pub fn refused(&mut self, process: ProcessId, text: &str) {
        self.report(Kind::Refused, format!("at {process:?}: {text}"));
    }

    /// Prints a line if the run is traced.
    pub fn trace(&self, what: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:.4?} {}", self.now, what());
        }
    }

    /// Sets the time, and counts an event.
    pub fn tick(&mut self, now: Time) {
        self.now = now;
        self.counts.events += 1;
    }

    /// Lets the oracle judge the history. The mesh must be idle.
    pub fn judge(&mut self) {
        self.complete_groups();
        self.counts.add_history(&self.history);
        self.history.check(&mut self.verdict);
    }

    /// Records a fault. It lasts until [`Watch::repaired`].
    pub fn fault(&mut self, effect: Effect, nodes: &[ProcessId], is_long: bool) {
        self.trace(|| format!("effect: {effect:?} of {nodes:?}, long: {is_long}"));
        self.history.faults.push(Fault {
            effect,
            nodes: nodes.iter().map(|it| it.0).collect(),
            from: self.now,
            until: Time::MAX,
            is_long,
        });
    }

    /// Records that all faults are over, and that the mesh has had the time to repair everything.
    pub fn repaired(&mut self) {
        self.trace(|| "repaired".into());
        let faults = self.history.faults.iter_mut();
        (faults.filter(|it| it.until == Time::MAX)).for_each(|it| it.until = self.now);
    }

    /// Records that a worker comes or goes.
    pub fn churn(&mut self, worker: ClientAt) {
        self.connection(worker).is_worker = true;
        let (from, until) = (self.now, self.now + REROUTING);
        let mut faults = self.history.faults.iter_mut();
        match faults.rfind(|it| it.effect == Effect::Churn && from <= it.until) {
            Some(last) => last.until = until,
            None => self.history.faults.push(Fault {
                effect: Effect::Churn,
                nodes: Vec::new(),
                from,
                until,
                is_long: false,
            }),
        }
    }

    /// Records an attempt to send something.
    pub fn attempt(&mut self, client: ClientAt, tag: Tag) {
        let now = self.now;
        let has_ended = self.ended.contains(&client.0);
        let Some(sent) = self.sent_mut(tag) else {
            return;
        };
        if sent.nodes.is_empty() {
            (sent.client, sent.at) = (name_of(client), now);
        } else {
            (sent.resent, sent.answered, sent.abandoned) = (Some(now), None, None);
        }
        if !sent.nodes.contains(&client.0.0) {
            sent.nodes.push(client.0.0);
        }
        if sent.wants_answer {
            // A client can go on sending to a lost host, because nothing closes its connection.
            sent.abandoned = has_ended.then_some(now);
            self.connection(client).unanswered.insert(tag);
            self.trace(|| format!("{client:?} sends {tag:?}"));
        }
        self.taken.entry(client.0).or_default().push(tag);
    }

    /// Records an ack, a reply or an error. Returns `None` if nothing has this tag.
    pub fn answered(&mut self, client: ClientAt, tag: Tag, is_ack: bool) -> Option<()> {
        self.trace(|| format!("{client:?} has an answer for {tag:?}, ack: {is_ack}"));
        self.connection(client).unanswered.remove(&tag);
        let (now, sent) = (self.now, self.sent_mut(tag)?);
        sent.answered.get_or_insert(now);
        sent.acked = sent.acked.or(is_ack.then_some(now));
        Some(())
    }

    /// Records the end of a connection.
    pub fn closed(&mut self, client: ClientAt) {
        if self.connection(client).is_worker {
            self.churn(client);
            self.groups.remove(client, self.now);
        }
        let (now, connection) = (self.now, self.connections.remove(&client));
        let connection = connection.unwrap_or_default();
        for tag in connection.unanswered {
            (self.sent_mut(tag).into_iter()).for_each(|it| it.abandoned = Some(now));
        }
        if let Some(index) = connection.subscriber {
            for subscription in &mut self.history.subscribers[index].subscriptions {
                subscription.until.get_or_insert(now);
            }
        }
        if let Some(index) = connection.watcher {
            self.history.watchers[index].until = Some(now);
        }
    }

    /// Records the end of a process. Returns the unacked messages of its clients.
    pub fn ended(&mut self, process: ProcessId) -> Vec<Tag> {
        let clients = self.connections.keys().filter(|it| it.0 == process);
        for client in Vec::from_iter(clients.copied()) {
            self.closed(client);
        }
        self.members.end(process);
        self.ended.insert(process);
        let mut taken = self.taken.remove(&process).unwrap_or_default();
        taken.retain(|tag| self.sent_mut(*tag).is_some_and(|it| it.acked.is_none()));
        taken
    }

    fn connection(&mut self, client: ClientAt) -> &mut Connection {
        self.connections.entry(client).or_default()
    }

    fn sent_mut(&mut self, tag: Tag) -> Option<&mut Sent> {
        let history = &mut self.history;
        match tag {
            Tag::Message(id) => history.messages.get_mut(id as usize),
            Tag::Task(id) => Some(&mut history.tasks.get_mut(id as usize)?.sent),
            Tag::Write(id) => Some(&mut history.writes.get_mut(id as usize)?.sent),
            Tag::Request(id) => Some(&mut history.requests.get_mut(id as usize)?.sent),
        }
    }
}

/// Something that has had no attempt yet.
fn unsent(name: &str, wants_answer: bool) -> Sent {
    Sent {
        name: name.into(),
        wants_answer,
        ..Sent::default()
    }
}
