//! Records which nodes know of a purge, and which other nodes reach them.

use std::collections::BTreeMap;

use super::Watch;
use crate::oracle::Id;
use crate::sim::Time;
use crate::sim::process::ProcessId;

#[derive(Debug, Default)]
pub(super) struct Purges {
    /// For each task: when its purge was confirmed, and the nodes that were running then.
    confirmed: BTreeMap<Id, (Time, Vec<ProcessId>)>,
    /// For each node: the nodes that it reaches, itself included, and since when.
    reached: BTreeMap<ProcessId, BTreeMap<ProcessId, Time>>,
}

impl Watch {
    /// Records that the purge of a task is confirmed, while these nodes run.
    pub fn purged(&mut self, task: Id, witnesses: &[ProcessId]) {
        self.trace(|| format!("the purge of Task({task}) is confirmed"));
        let confirmed = &mut self.purges.confirmed;
        confirmed.insert(task, (self.now, witnesses.to_vec()));
    }

    /// Records the nodes that `node` reaches now.
    pub fn reaches(&mut self, node: ProcessId, others: &[ProcessId]) {
        let reached = self.purges.reached.entry(node).or_default();
        reached.retain(|it, _| others.contains(it));
        for other in others {
            reached.entry(*other).or_insert(self.now);
        }
    }

    /// Whether `node` reaches a running witness of a task's purge, and has had time to ask it.
    pub(super) fn reaches_witness(&self, node: ProcessId, task: Id) -> bool {
        let Purges { confirmed, reached } = &self.purges;
        let Some(((at, witnesses), reached)) = confirmed.get(&task).zip(reached.get(&node)) else {
            return false;
        };
        let running = witnesses.iter().filter(|it| self.is_running(**it));
        let mut times = running.filter_map(|it| reached.get(it));
        times.any(|since| *since.max(at) + self.history.transit < self.now)
    }
}
