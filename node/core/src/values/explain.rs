//! Describes merges of last values, and what their moves wait for, for the debug log.

use std::collections::BTreeMap;

use super::LastValues;
use super::context::Context;
use super::pieces::ReceivedCopy;
use crate::decisions::{Decisions, Wait};
use crate::mesh::Instance;

/// The copies that have arrived since the last tick, by sender and by this node's role. One join
/// moves thousands of partitions, so the log has their sums.
#[derive(Debug, Default)]
pub(super) struct Merges(BTreeMap<(Instance, &'static str), Merged>);

#[derive(Debug, Default)]
struct Merged {
    partitions: usize,
    topics: usize,
}

impl Merges {
    pub(super) fn count(&mut self, context: &Context, received: &ReceivedCopy) {
        // The first write to a partition begins its replica with an empty copy.
        if context.decisions.is_enabled() && !received.contents.topics.is_empty() {
            let role = if received.is_replica {
                "replica"
            } else {
                "owner"
            };
            let merged = self.0.entry((received.from, role)).or_default();
            merged.partitions += 1;
            merged.topics += received.contents.topics.len();
        }
    }

    pub(super) fn report(&mut self, context: &mut Context) {
        for ((from, role), Merged { partitions, topics }) in std::mem::take(&mut self.0) {
            context.decisions.note(|| {
                let name = context.mesh.name_of(from);
                format!(
                    "values: merges {topics} topics in {partitions} partitions from {name}, as \
                     their {role}"
                )
            });
        }
    }
}

impl LastValues {
    pub(crate) fn decisions_mut(&mut self) -> &mut Decisions {
        &mut self.context.decisions
    }

    /// Adds the waits for answers to claims, for replicas, and for the owners of handed-off copies.
    pub(crate) fn list_waits(&self, waits: &mut Vec<Wait>) {
        let context = &self.context;
        self.claims.list_waits(context, waits);
        self.owner.replication().list_waits(context, waits);

        for (owner, count) in self.offers.unconfirmed() {
            let name = context.mesh.describe(owner);
            let text = format!(
                "values: the hand-off waits for {name} to confirm that its disk and its replica \
                 have the copies"
            );
            waits.push(Wait::at(count, text));
        }

        let left = self.moving().handing_off.items;
        if left > 0 {
            let text = "values: has copies left that belong at other nodes";
            waits.push(Wait::at(left as u64, text.into()));
        }
    }
}
