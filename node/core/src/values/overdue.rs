//! The live nodes for which a claim has stopped waiting. They may have values that the new owner
//! lacks, so gets of its partitions fail until each has confirmed its offers.

use std::collections::BTreeMap;

use crate::mesh::{Instance, Mesh, Time};
use crate::wire::PartitionSet;
use crate::wire::values::Message;

/// The doubt ends after this time, like that about an absent member.
const LOST_AFTER: Time = Time::from_secs(600);

const ASK_EVERY: Time = Time::from_secs(1);

/// Invariant: an answer counts only if its question has named all doubted partitions.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    nodes: BTreeMap<Instance, Doubt>,
    ask_at: Time,
}

#[derive(Debug, Default)]
struct Doubt {
    /// The number of the question. It counts down, unlike that of a roll call.
    number: u64,
    partitions: PartitionSet,
    /// An awake time.
    until: Time,
}

impl Overdue {
    /// The claim with this term has ended without the answer of a node.
    pub(super) fn add(&mut self, node: Instance, term: u64, claimed: &PartitionSet, awake: Time) {
        let doubt = self.nodes.entry(node).or_default();
        (doubt.number, doubt.until) = (u64::MAX - term, awake + LOST_AFTER);
        doubt.partitions.extend(claimed.iter());
    }

    pub(super) fn handle_answer(&mut self, from: Instance, number: u64) {
        self.nodes
            .retain(|node, it| (*node, it.number) != (from, number));
    }

    /// Whether values of these partitions may be missing.
    pub(super) fn doubts(&self, partitions: &PartitionSet) -> bool {
        self.nodes
            .values()
            .any(|it| !it.partitions.and(partitions).is_empty())
    }

    /// Ends old doubts, and returns the questions that are due.
    pub(super) fn check(&mut self, mesh: &Mesh, awake: Time) -> Vec<(Instance, Message)> {
        self.nodes
            .retain(|node, it| mesh.is_live(*node) && awake < it.until);
        if awake < self.ask_at {
            return Vec::new();
        }
        self.ask_at = awake + ASK_EVERY;
        let ask = |it: &Doubt| Message::AskOffered(it.number, it.partitions.clone());
        Vec::from_iter(self.nodes.iter().map(|(node, it)| (*node, ask(it))))
    }
}
