//! Backs up the tasks and last values that this node owns, page by page, and restores them from a
//! backup.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::{Clocks, FormatError, Restored, Rows};
use crate::mesh::Time;
use crate::queues::{self, Queues};
use crate::values::LastValues;
use crate::wire::PartitionSet;

/// The approximate size of one page of a backup. It is small, because the node handles no messages
/// while it builds a page.
const PAGE_BYTES: usize = 2 << 20;

/// The position in a node's tasks or last values at which the next page of a backup begins.
#[derive(Debug, Serialize, Deserialize)]
enum Cursor {
    Tasks(queues::Cursor),
    /// The page begins with the last values of the topic after this one, or of the first topic if
    /// this is `None`.
    Topics(Option<Bytes>),
}

/// One page of a backup: a portion of the tasks and last values that a node owns.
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
    /// How many of the backup's tasks and topics this node has added, skipped or refused. Only
    /// those that it owns are counted.
    pub restored: Restored,
    /// Which queues in the restored part of the backup this node owns, as positions in that part's
    /// list of queues.
    pub queues: Vec<usize>,
    changes: Vec<(Bytes, u64)>,
    partitions: PartitionSet,
}

impl BackupPage {
    /// Reads the page of this node's backup that begins at `cursor`, which is empty for the first
    /// page. All tasks come before the topics. Fails if the cursor is malformed.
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
                let next = queues
                    .owner()
                    .read_backup(&after, PAGE_BYTES, &mut rows, now);
                Some(next.map_or(Cursor::Topics(None), Cursor::Tasks))
            }
            Cursor::Topics(after) => {
                let next = values.read_backup(after.as_deref(), PAGE_BYTES, &mut rows, now);
                next.map(|name| Cursor::Topics(Some(name)))
            }
        };

        let next = next.map(|it| postcard::to_vec(&it).expect("its lengths are known"));
        Ok(Self { rows, next })
    }
}

impl Added {
    /// Restores those tasks and topics in one part of a backup that this node owns. With `again`,
    /// also restores those that the mesh has already finished, under new ids.
    pub(crate) fn restore(
        queues: &mut Queues,
        values: &mut LastValues,
        part: Rows,
        again: bool,
        now: Time,
    ) -> Self {
        let mut added = Self::default();
        let clocks = part.header.clocks.resumed(values.wall(now));
        for (position, (queue, rows)) in part.queues.into_iter().enumerate() {
            let before = added.restored.total();
            let restored = &mut added.restored;
            let change = queues.add_backup(&queue, rows, clocks, again, restored, now);
            let is_owned = restored.total() > before;
            if is_owned {
                added.queues.push(position);
            }
            if let Some(change) = change {
                added.changes.push((queue, change));
            }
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
