//! Reads this node's part of a backup page by page, and adds the parts of a backup.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::{Clocks, FormatError, Restored, Rows};
use crate::mesh::Time;
use crate::queues::{self, Queues};
use crate::values::LastValues;
use crate::wire::PartitionSet;

/// A page has about this many bytes, so that it delays messages only for a moment.
const PAGE_BYTES: usize = 2 << 20;

/// Where a page begins.
#[derive(Debug, Serialize, Deserialize)]
enum Cursor {
    Tasks(queues::Cursor),
    /// At the topic after this name, or at the first topic.
    Topics(Option<Bytes>),
}

/// Some of the tasks and values that a node owns.
#[derive(Debug)]
#[non_exhaustive]
pub struct BackupPage {
    /// The tasks and values of this page.
    pub rows: Rows,
    /// The cursor of the next page, if there is one.
    pub next: Option<Vec<u8>>,
}

/// The result of restoring a part of a backup at one node.
#[derive(Clone, Debug, Default)]
pub struct Added {
    /// The outcomes of the tasks and topics that this node owns.
    pub restored: Restored,
    /// The queues that this node owns, as indices into the queues of the backup's part.
    pub queues: Vec<usize>,
    changes: Vec<(Bytes, u64)>,
    partitions: PartitionSet,
}

impl BackupPage {
    pub(crate) fn read(
        queues: &Queues,
        values: &LastValues,
        cursor: &[u8],
        wall: Option<Time>,
        now: Time,
    ) -> Result<Self, FormatError> {
        let cursor = match cursor {
            [] => Cursor::Tasks(Default::default()),
            _ => postcard::from_bytes(cursor).map_err(|_| FormatError::Malformed)?,
        };
        let mut rows = Rows::default();
        rows.header.clocks = Clocks::new(wall.unwrap_or_else(|| values.wall(now)));
        let next = match cursor {
            Cursor::Tasks(after) => {
                let next = queues.read_backup(&after, PAGE_BYTES, &mut rows, now);
                Some(next.map_or(Cursor::Topics(None), Cursor::Tasks))
            }
            Cursor::Topics(after) => {
                let next = values.read_backup(after.as_deref(), PAGE_BYTES, &mut rows, now);
                next.map(|name| Cursor::Topics(Some(name)))
            }
        };
        let next = next.map(|it| postcard::to_allocvec(&it).expect("its lengths are known"));
        Ok(Self { rows, next })
    }
}

impl Added {
    /// Adds the tasks and topics that this node owns from one part of a backup.
    pub(crate) fn restore(
        queues: &mut Queues,
        values: &mut LastValues,
        part: Rows,
        again: bool,
        now: Time,
    ) -> Self {
        let (mut added, clocks) = (
            Self::default(),
            part.header.clocks.resumed(values.wall(now)),
        );
        for (position, (queue, rows)) in part.queues.into_iter().enumerate() {
            let (before, restored) = (added.restored.total(), &mut added.restored);
            let change = queues.add_backup((&queue, rows), (clocks, again), restored, now);
            let is_owned = restored.total() > before;
            added.queues.extend(is_owned.then_some(position));
            added.changes.extend(change.map(|it| (queue, it)));
        }
        if !part.partitions.is_empty() {
            let outcomes = &mut added.restored.topics;
            added.partitions = values.add_backup(part.partitions, clocks, again, outcomes, now);
        }
        added
    }

    pub(crate) fn is_committed(&self, queues: &Queues, values: &LastValues) -> bool {
        let mut changes = self.changes.iter();
        changes.all(|(queue, change)| queues.is_replicated(queue, *change))
            && values.has_synced(&self.partitions)
    }
}
