//! After members with last copies have returned, an owner asks each node whether it has offered
//! them all. Readers wait for the answers.

use std::collections::BTreeSet;

use super::context::Context;
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::Message;

/// A node that has more to offer does not answer, so the question is repeated.
const ASK_EVERY: Time = Time::from_millis(500);

/// Invariant: an answer counts only for the merge in which its question was sent.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    number: u64,
    is_open: bool,
    answered: BTreeSet<Instance>,
    ask_at: Time,
}

impl RollCall {
    pub(super) fn handle_mesh(&mut self, context: &Context) {
        let is_merging = context.mesh.is_merging();
        self.number += u64::from(is_merging && !self.is_open);
        self.is_open = is_merging;
        self.answered
            .retain(|it| is_merging && context.mesh.live().contains(it));
    }

    pub(super) fn handle_answer(&mut self, from: Instance, number: u64) {
        if self.is_open && number == self.number {
            self.answered.insert(from);
        }
    }

    /// Asks the nodes that have not answered, if that is due.
    pub(super) fn check(&mut self, context: &mut Context, owned: &PartitionSet) {
        let silent = BTreeSet::from_iter(self.silent(context, owned));
        if self.ask_at <= context.now && !silent.is_empty() {
            self.ask_at = context.now + ASK_EVERY;
            // A claim does not wait for a stalled answer, so its partitions count, too.
            let asked: PartitionSet = owned.iter().chain(context.mine.iter()).collect();
            for node in silent {
                context.send(node, Message::AskOffered(self.number, asked.clone()));
            }
        }
    }

    /// The nodes that may have yet to offer a copy to this one.
    pub(super) fn silent(
        &self,
        context: &Context,
        owned: &PartitionSet,
    ) -> impl Iterator<Item = Instance> {
        let is_waiting = self.is_open && !(owned.is_empty() && context.mine.is_empty());
        let live = is_waiting
            .then_some(context.mesh.live())
            .into_iter()
            .flatten()
            .copied();
        live.filter(|it| !self.answered.contains(it))
    }
}
