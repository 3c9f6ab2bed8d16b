//! Exports last values to a backup, and restores them from one.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::store::{Store, topic_entries};
use crate::disk::{Clocks, Outcomes, PartitionRows, Rows};
use crate::mesh::Time;
use crate::wire::{PartitionId, PartitionSet};

/// About the bytes that a topic adds to a page of a backup, without its name and messages.
const TOPIC_BYTES: usize = 128;

/// The result of restoring last values from a backup: the partitions for which the backup had
/// topics, and the names of the topics that have changed.
#[derive(Default)]
pub(super) struct Additions {
    pub(super) touched: PartitionSet,
    pub(super) changed: BTreeMap<PartitionId, Vec<Bytes>>,
}

/// Adds the owned topics after the name `after` to a page of a backup, up to about `bytes`. Returns
/// the last visited name if the page is full.
pub(super) fn read(
    values: &Store,
    owned: &PartitionSet,
    after: Option<&[u8]>,
    mut bytes: usize,
    page: &mut Rows,
    now: Time,
) -> Option<Bytes> {
    let after = after.map_or(Bound::Unbounded, Bound::Excluded);
    for (name, partition) in values.names(b"", after) {
        let mut cost = TOPIC_BYTES + name.len();
        if owned.contains(partition)
            && let Some(rows) = values.backup_rows(name, page.header.clocks, now)
        {
            let messages = rows
                .entries
                .iter()
                .filter_map(|(_, row)| row.message.as_ref());
            cost += messages.map(Bytes::len).sum::<usize>();
            let topics = &mut page.partitions.entry(partition).or_default().topics;
            topics.insert(name.to_bytes(), rows);
        }
        bytes = bytes.saturating_sub(cost);
        if bytes == 0 {
            return Some(name.to_bytes());
        }
    }
    None
}

/// Adds a backup's topics to the store. It skips the topics outside `readable`, which has the
/// partitions that this node is ready to serve.
pub(super) fn add(
    values: &mut Store,
    readable: &PartitionSet,
    partitions: impl IntoIterator<Item = (PartitionId, PartitionRows)>,
    clocks: Clocks,
    again: bool,
    outcomes: &mut Outcomes,
    now: Time,
) -> Additions {
    let mut added = Additions::default();
    for (name, rows) in partitions.into_iter().flat_map(|(_, rows)| rows.topics) {
        let partition = PartitionId::of_topic(&name);
        if readable.contains(partition) {
            let topic = topic_entries(&name, rows, clocks);
            added.touched.insert(partition);
            if values.add_topic(topic, again, outcomes, now) {
                added.changed.entry(partition).or_default().push(name);
            }
        }
    }
    added
}
