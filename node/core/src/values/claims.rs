//! A new owner of partitions asks all other nodes for what they know about them, before it accepts
//! messages. So it does not matter whether the former owner has died, left or lost its role.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::{Fetch, Message, Record};

/// A question without an answer is repeated after this time, because sessions can end.
const RETRY_AFTER: Time = Time::from_secs(1);

/// While copies arrive, the answer may be behind them. But they can also be repeated offers, so the
/// question is repeated after this time, which then doubles.
const PATIENCE: Time = Time::from_secs(5);

/// Nodes that are silent for this long are cut off from this one, although they are alive. The
/// partitions cannot wait for them.
const CUT_OFF: Time = Time::from_secs(20);

/// The partitions that this node is about to own.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The highest known term. Each claim has a higher one, so that of two owners the newer one
    /// prevails.
    pub(super) term: u64,
    /// The term of the current claim.
    pub(super) current: u64,
    /// The partitions that are claimed now.
    pub(super) partitions: PartitionSet,
    /// Nodes that have not answered.
    waiting: BTreeSet<Instance>,
    asked_at: Time,
    /// When the last piece of an answer arrived.
    received_at: Time,
    patience: Time,
    refused: PartitionSet,
    /// Records for partitions that this node does not own yet, by origin, partition and number. An
    /// origin can send them several times.
    pub(super) held: BTreeMap<(Instance, u16, u64), Record>,
    /// Requests for kept messages of such partitions.
    pub(super) fetches: Vec<(Instance, Fetch)>,
}

impl Claims {
    /// Claims these partitions.
    pub(super) fn begin(&mut self, context: &mut Context, partitions: PartitionSet) {
        self.term = self.term.saturating_add(1);
        self.current = self.term;
        self.partitions = partitions;
        self.refused = PartitionSet::default();
        self.waiting = context.live.iter().copied().collect();
        (self.received_at, self.patience) = (context.now, PATIENCE);
        self.ask(context);
    }

    /// Asks all nodes that have not answered.
    fn ask(&mut self, context: &mut Context) {
        self.asked_at = context.now;
        for node in self.waiting.clone() {
            self.ask_one(context, node);
        }
    }

    /// Asks a node, if its answer is missing.
    pub(super) fn ask_one(&self, context: &mut Context, node: Instance) {
        if !self.partitions.is_empty() && self.waiting.contains(&node) {
            let (term, partitions) = (self.current, self.partitions.clone());
            context.send(node, Message::Claim { term, partitions });
        }
    }

    /// Repeats questions that were not answered.
    pub(super) fn ask_again(&mut self, context: &mut Context) {
        let last = self.asked_at.max(self.received_at);
        if context.now.saturating_sub(last) >= RETRY_AFTER {
            self.ask(context);
        } else if context.now.saturating_sub(self.asked_at) >= self.patience {
            self.patience = self.patience.saturating_mul(2);
            self.ask(context);
        }
    }

    /// A node has sent a piece of its copy.
    pub(super) fn note_piece(&mut self, from: Instance, now: Time) {
        if self.waiting.contains(&from) {
            self.received_at = now;
        }
    }

    /// A node has answered.
    pub(super) fn handle_answer(
        &mut self,
        from: Instance,
        term: u64,
        refused: &PartitionSet,
        now: Time,
    ) {
        if term != self.current || !self.waiting.remove(&from) {
            return;
        }
        self.received_at = now;
        for partition in refused.iter() {
            self.refused.insert(partition);
        }
    }

    /// The partitions that no node has refused, once all living nodes have answered.
    pub(super) fn take_granted(&mut self, context: &Context) -> Option<PartitionSet> {
        let is_silent = context.now.saturating_sub(self.received_at) >= CUT_OFF;
        self.waiting
            .retain(|node| context.live.contains(node) && !is_silent);
        if self.partitions.is_empty() || !self.waiting.is_empty() {
            return None;
        }
        let mut partitions = std::mem::take(&mut self.partitions);
        partitions.subtract(&self.refused);
        Some(partitions)
    }
}
