//! Finds out whom new owners must ask for their partitions.
//!
//! When a member goes, all others get some of its partitions. If each of them asked all, the
//! messages would grow with the square of the members. So one coordinator polls all nodes for many
//! claims together. It only saves those questions whose answers would have been empty.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use crate::mesh::{Instance, Time, mix};
use crate::wire::PartitionSet;
use crate::wire::values::Message;

/// With fewer other members, asking them all costs little, and is faster.
const LEAST_PEERS: usize = 8;

/// Nodes learn of a change at different times. This pause between polls collects their claims.
const PAUSE: Time = Time::from_millis(100);

/// Nodes that have not answered within this time count as holders of everything.
const TIMEOUT: Time = Time::from_millis(400);

/// The term and the partitions of each node's last claim.
type Claimants = BTreeMap<Instance, (u64, PartitionSet)>;

/// This node as a coordinator.
///
/// Invariant: a claim is answered from a poll that began after it arrived. So the answers are as
/// recent as those to the claim itself would be.
#[derive(Debug, Default)]
pub(super) struct Polls {
    next: Claimants,
    open: Option<Poll>,
    /// The number of the last poll, and when it began.
    number: u64,
    began_at: Time,
}

#[derive(Debug)]
struct Poll {
    claimants: Claimants,
    /// What each polled node holds, once it has answered.
    held: BTreeMap<Instance, Option<PartitionSet>>,
}

/// The node that polls for this one's claims, if any does. Nodes need not agree on it.
pub(super) fn coordinator(context: &Context) -> Option<Instance> {
    let mesh = &context.mesh;
    let is_worthwhile = context.mesh.live().len() >= LEAST_PEERS;
    let members = mesh.ring().members().filter(|_| is_worthwhile);
    members
        .filter(|it| mesh.is_reachable(*it) && !mesh.is_cut_off_from(*it))
        .min()
}

/// Identifies a set of nodes.
pub(super) fn digest<'a>(nodes: impl Iterator<Item = &'a Instance>) -> u64 {
    nodes.fold(0, |sum, it| sum.wrapping_add(mix(it.0)))
}

impl Polls {
    /// A node asks who holds the partitions of its claim.
    pub(super) fn handle_locate(&mut self, from: Instance, term: u64, partitions: PartitionSet) {
        self.next.insert(from, (term, partitions));
    }

    /// A node has answered a poll.
    pub(super) fn handle_held(&mut self, from: Instance, number: u64, partitions: PartitionSet) {
        let open = self.open.as_mut().filter(|_| number == self.number);
        if let Some(held) = open.and_then(|it| it.held.get_mut(&from)) {
            *held = Some(partitions);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        match self.open {
            Some(_) => Some(self.began_at + TIMEOUT),
            None => (!self.next.is_empty()).then(|| self.began_at + PAUSE),
        }
    }

    /// Ends the open poll and begins the next one, as far as that is due.
    pub(super) fn advance(&mut self, context: &mut Context) {
        let is_over = |poll: &mut Poll| {
            poll.held.retain(|node, _| context.mesh.is_live(*node));
            context.now >= self.began_at + TIMEOUT || poll.held.values().all(Option::is_some)
        };
        if let Some(poll) = self.open.take_if(is_over) {
            poll.answer(context);
        }
        if self.open.is_none() && self.next_deadline().is_some_and(|at| at <= context.now) {
            self.begin(context);
        }
    }

    fn begin(&mut self, context: &mut Context) {
        (self.number, self.began_at) = (self.number + 1, context.now);
        let claimants = std::mem::take(&mut self.next);
        let question = Message::Poll {
            number: self.number,
            term: claimants.values().map(|it| it.0).max().unwrap_or_default(),
            partitions: claimants.values().flat_map(|it| it.1.iter()).collect(),
        };
        let nodes = context.mesh.live().iter().copied().chain([context.me]);
        let nodes: BTreeSet<Instance> = nodes.collect();
        for node in &nodes {
            context.post(*node, question.clone());
        }
        let held = nodes.into_iter().map(|it| (it, None)).collect();
        self.open = Some(Poll { claimants, held });
    }
}

impl Poll {
    fn answer(self, context: &mut Context) {
        let polled = digest(self.held.keys());
        for (claimant, (term, claimed)) in self.claimants {
            let overlaps = |held: &PartitionSet| !held.and(&claimed).is_empty();
            let holders = self
                .held
                .iter()
                .filter(|it| it.1.as_ref().is_none_or(overlaps));
            let holders = holders.map(|(node, _)| *node).collect();
            context.post(
                claimant,
                Message::Located {
                    term,
                    polled,
                    holders,
                },
            );
        }
    }
}
