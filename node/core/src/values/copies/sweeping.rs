//! The regular search of this node's copies for data that can be forgotten.

use std::collections::BTreeMap;

use super::Copies;
use crate::memory::Budgets;
use crate::mesh::{Coverage, Time};
use crate::output::Inner;
use crate::values::budget::Budget;
use crate::values::context::Context;
use crate::values::timers::ORIGIN_LISTED_FOR;
use crate::wire::PartitionId;

/// The partitions are divided into this many slices. Each tick searches one for expired topics.
const SLICES: u16 = 64;

/// The estimated memory of a partition's log and copy, and of each origin that they list.
const PARTITION_BYTES: usize = 900;
const ORIGIN_BYTES: usize = 100;

/// The progress of the search through the partitions, and the memory that it has found.
#[derive(Debug, Default)]
pub(super) struct Slices {
    /// The slice that was last chosen.
    last: u16,
    /// The memory of the state of each slice's partitions, as of its last search.
    bytes: BTreeMap<u16, usize>,
    budgets: Budgets,
}

impl Copies {
    pub(in crate::values) fn set_budgets(&mut self, budgets: Budgets) {
        self.slices.budgets = budgets;
    }

    /// The memory of the partitions' state, which grows with the origins that have written to them.
    pub(in crate::values) fn state_bytes(&self) -> usize {
        self.slices.bytes.values().sum()
    }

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
    /// forgets the sequence numbers of origins that have long gone. If memory is short, they go
    /// without the usual delay. A subscriber's node may then ask for a page once more.
    pub(in crate::values) fn plan_sweep(&mut self, context: &mut Context) {
        let now = context.now;
        self.check_split(context);
        self.values.plan_notifying(now);

        let listed_for = if self.state_bytes() > self.slices.budgets.partition_bytes() / 4 * 3 {
            Time::ZERO
        } else {
            ORIGIN_LISTED_FOR
        };
        let slice = (self.slices.last + 1) % SLICES;
        let mut bytes = 0;
        let searched = self
            .logs
            .keys()
            .filter(|partition| partition.get() % SLICES == slice);
        for partition in searched.collect::<Vec<PartitionId>>() {
            self.values.plan_search(partition);
            let is_long_gone = |it| context.is_long_gone(it);
            let origins = self
                .values
                .forget_origins(partition, is_long_gone, listed_for, now);
            bytes += PARTITION_BYTES + origins * ORIGIN_BYTES;
            if let Some(log) = self.logs.get_mut(&partition) {
                log.forget_origins(|origin| context.is_long_gone(origin));
            }
        }

        self.slices.last = slice;
        self.slices.bytes.insert(slice, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Instance;
    use crate::values::log::tests::record;
    use crate::values::timers::NODE_FORGOTTEN_AFTER;
    use crate::wire::Stamp;

    #[test]
    fn departed_origins_are_forgotten_early_only_if_memory_is_short() {
        let budgets = Budgets::of(Some(256 << 20));
        for (used_bytes, listed) in [(0, 1), (budgets.partition_bytes(), 0)] {
            let (mut copies, mut context) = (Copies::default(), Context::new(Instance(1)));
            let written = record(2, 1, 1);
            copies.set_budgets(budgets);
            copies.logs.get_or_default(written.partition());
            copies.values.store(&written, Stamp::new(1), context.now);
            // No sweep measures this slice again.
            copies.slices.bytes.insert(SLICES, used_bytes);

            for _ in 0..2 {
                (0..SLICES).for_each(|_| copies.plan_sweep(&mut context));
                context.now += NODE_FORGOTTEN_AFTER;
            }
            assert_eq!(copies.values.last_seen(written.partition()).count(), listed);
        }
    }
}
