//! Cheap assertions on the nodes. They have no exceptions, and excuse nothing that clients see.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::mesh::Instance;
use zmesh_core::pubsub::DropReason::{QueueFull, QueueOldest, SubscriberGone};
use zmesh_core::pubsub::Stats;
use zmesh_core::wire::{BadMessage, Carried};
use zmesh_gossip::{Gossip, NodeId, State};

use super::Watch;
use crate::oracle::Kind;
use crate::sim::process::ProcessId;

/// Epoch, nonce, incarnation and state of a record, in the order of their precedence.
type Claim = (u64, u64, u64, State);

#[derive(Debug, Default)]
pub(super) struct Members {
    processes: BTreeMap<Instance, ProcessId>,
    running: BTreeSet<ProcessId>,
    claims: BTreeMap<(ProcessId, NodeId), Claim>,
    /// The incarnation that each process has last announced itself, and whether it has left.
    announced: BTreeMap<u64, (u64, bool)>,
}

impl Members {
    pub(super) fn end(&mut self, process: ProcessId) {
        self.running.remove(&process);
        self.claims.retain(|(at, _), _| *at != process);
    }
}

impl Watch {
    /// Notes a new process.
    pub fn began(&mut self, process: ProcessId, instance: Instance) {
        self.members.processes.insert(instance, process);
        self.members.running.insert(process);
    }

    pub(super) fn is_running(&self, process: ProcessId) -> bool {
        self.members.running.contains(&process)
    }

    /// The process of an instance, which may have ended.
    pub fn process_of(&self, instance: Instance) -> Option<ProcessId> {
        self.members.processes.get(&instance).copied()
    }

    /// Notes that a process has declared a member dead.
    pub fn died(&mut self, process: ProcessId, instance: Instance) {
        if let Some(deaths) = &mut self.deaths {
            return deaths.push((self.now, process, instance));
        }
        let dead = self.process_of(instance);
        self.trace(|| format!("{process:?} declares {dead:?} dead"));
        let runs = dead.is_some_and(|it| self.members.running.contains(&it));
        self.counts.false_deaths += u64::from(runs);
    }

    /// A record never loses precedence. Only its member raises its incarnation, or says that it has
    /// left.
    pub fn check_members(&mut self, process: ProcessId, machine: &Gossip) {
        if self.deaths.is_some() {
            return;
        }
        let me = machine.me();
        let own = (me.incarnation, me.state == State::Left);
        self.members.announced.insert(me.nonce, own);
        for it in machine.members().map(|known| known.member) {
            let claim = (it.epoch, it.nonce, it.incarnation, it.state);
            let before = self.members.claims.insert((process, it.id), claim);
            let announced = self.members.announced.get(&it.nonce).copied();
            let is_invented = announced.is_some_and(|(incarnation, has_left)| {
                it.incarnation > incarnation || it.state == State::Left && !has_left
            });
            if before != Some(claim) && (before > Some(claim) || is_invented) {
                let name = &it.name;
                let text = format!("{process:?} has {claim:?} of {name}, after {before:?}");
                self.report(Kind::Invariant, format!("{text}; its own is {announced:?}"));
            }
        }
    }

    /// The counters of an idle node balance.
    pub fn check_counters(&mut self, process: ProcessId, stats: &Stats) {
        let dropped = [QueueFull, QueueOldest, SubscriberGone].map(|it| stats.dropped[it as usize]);
        let accounted = stats.delivered_messages + dropped.iter().sum::<u64>();
        if stats.unaccounted() != [0; 3] || stats.matched_messages != accounted {
            let text = format!("the counters of {process:?} do not balance: {stats:?}");
            self.report(Kind::Invariant, text);
        }
    }

    /// No node rejects a message of another one.
    pub fn rejected_message(&mut self, peer: Instance, error: BadMessage) {
        let text = format!("rejected from {:?}: {error}", self.process_of(peer));
        self.report(Kind::Invariant, text);
    }

    /// Prints a message about queues, last values or requests that has arrived on a link.
    pub fn trace_link(&self, at: ProcessId, peer: Instance, message: &Carried) {
        if self.traces_links
            && matches!(
                message,
                Carried::Queue(_) | Carried::Values(_) | Carried::Request(_)
            )
        {
            self.trace(|| format!("{:?} to {at:?}: {message:?}", self.process_of(peer)));
        }
    }
}
