//! The regular search of this node's copies for data that can be forgotten.

use super::Copies;
use crate::mesh::Coverage;
use crate::output::Inner;
use crate::values::budget::Budget;
use crate::values::context::Context;
use crate::wire::PartitionId;

/// The partitions are divided into this many slices. Each tick searches one for expired topics.
const SLICES: u16 = 64;

impl Copies {
    /// While nodes are apart, makes the store retain idempotency keys and overwritten values. The
    /// later merge needs them to undo writes that were only resends.
    pub(in crate::values) fn check_split(&mut self, context: &Context) {
        // Check whether nodes are apart. A peer that has withdrawn as unreachable does not count:
        // it owns nothing, and still sends its copies.
        if context.mesh.may_hide_clients() || context.mesh.coverage() != Coverage::Complete {
            self.values.note_split(context.now);
        }
    }

    /// Removes expired values and old tombstones of deleted topics, as far as the budget allows.
    pub(in crate::values) fn sweep(&mut self, context: &mut Context, budget: &mut Budget) {
        let expired = self.values.sweep(budget, context.now);
        // Make the subscribers' nodes reread these partitions, so that they notice the expiry.
        for partition in expired.and(self.ownership.owned()).iter() {
            context.output(Inner::Merged(partition));
        }
    }

    /// Chooses the next partitions for [`Copies::sweep`] to search for expired topics. In those,
    /// forgets the sequence numbers of origins that have long gone.
    pub(in crate::values) fn plan_sweep(&mut self, context: &mut Context) {
        let now = context.now;
        self.check_split(context);
        self.values.plan_notifying(now);
        self.slice = (self.slice + 1) % SLICES;
        let partitions = self.logs.keys();
        let searched = partitions.filter(|partition| partition.get() % SLICES == self.slice);
        for partition in searched.collect::<Vec<PartitionId>>() {
            self.values.plan_search(partition);
            self.values
                .forget_origins(partition, |it| context.is_long_gone(it), now);
            if let Some(log) = self.logs.get_mut(&partition) {
                log.forget_origins(|origin| context.is_long_gone(origin));
            }
        }
    }
}
