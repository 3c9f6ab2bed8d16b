//! Finds the pages that lack records which this node has received.
//!
//! Their sender is usually a former owner. But the records may also be lost. Then no reader must
//! wait for them again.

use std::collections::BTreeMap;

use crate::mesh::{Instance, Time};
use crate::pubsub::last_values::reader::RETRY_AFTER;
use crate::pubsub::subscribers::received::Received;
use crate::wire::PartitionSet;
use crate::wire::values::{KEPT, Page};

/// Invariant: each partition has at most one lag, with the time since which it has not changed.
#[derive(Debug, Default)]
pub(super) struct Lags(BTreeMap<u16, (Lag, Time)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lag {
    sender: Instance,
    /// The sum of the numbers that this node has received and the sender lacks.
    sum: u64,
}

impl Lags {
    /// The partitions of a page for which a newer one may still come.
    pub(super) fn find_stale(
        &mut self,
        received: &Received,
        sender: Instance,
        page: &Page,
        now: Time,
    ) -> PartitionSet {
        let mut lags = BTreeMap::new();
        for (partition, origin, number) in &page.heard {
            let last = received.last_of(*origin, partition | KEPT);
            if last > *number {
                let lag = lags.entry(*partition).or_insert(Lag { sender, sum: 0 });
                lag.sum = lag.sum.wrapping_add(last);
            }
        }
        lags.retain(|partition, lag| {
            let known = self.0.get(partition).filter(|it| it.0 == *lag);
            let since = known.map_or(now, |it| it.1);
            self.0.insert(*partition, (*lag, since));
            now < since + RETRY_AFTER
        });
        lags.into_keys().collect()
    }
}
