//! Reads this node's part of a backup page by page, and adds the parts of a backup.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Core;
use crate::disk::{Clocks, FormatError, Restored, Rows};
use crate::mesh::Time;
use crate::wire::PartitionSet;
use crate::{queues, values};

/// A page has about this many bytes, so that it delays messages only for a moment.
const PAGE_BYTES: usize = 2 << 20;

/// Where a page begins.
#[derive(Debug, Serialize, Deserialize)]
enum Cursor {
    Tasks(queues::Cursor),
    /// After this name, or with the first.
    Topics(Option<Bytes>),
}

/// Some of the tasks and values that a node owns.
#[derive(Debug)]
#[non_exhaustive]
pub struct BackupPage {
    /// Their rows.
    pub rows: Rows,
    /// The cursor of the next page, if there is one.
    pub next: Option<Vec<u8>>,
}

/// The result of restoring a part of a backup at one node.
#[derive(Clone, Debug, Default)]
pub struct Added {
    /// The counts. They include only what this node owns.
    pub restored: Restored,
    /// The positions of the part's queues that this node owns.
    pub queues: Vec<usize>,
    changes: Vec<(Bytes, u64)>,
    partitions: PartitionSet,
}

/// The operations of a core for backups. The driver must drain the outputs after each call.
pub struct Backup<'a>(&'a mut Core);

impl<'a> Backup<'a> {
    /// Access to a core at this time.
    pub fn of(core: &'a mut Core, now: Time) -> Self {
        core.enter(now);
        Self(core)
    }

    /// The number of tasks and topics that this node owns, unless some are moving.
    pub fn size(&mut self) -> Option<usize> {
        let is_restoring = super::Disk::is_restoring(self.0);
        let tasks = queues::Backup(&mut self.0.queues);
        let topics = values::Stored(&mut self.0.kept);
        let is_settled = tasks.is_settled() && topics.is_settled() && !is_restoring;
        is_settled.then(|| tasks.len() + topics.len())
    }

    /// The page at a cursor. That of the first page is empty.
    pub fn read(&mut self, cursor: &[u8]) -> Result<BackupPage, FormatError> {
        let cursor = match cursor {
            [] => Cursor::Tasks(Default::default()),
            _ => postcard::from_bytes(cursor).map_err(|_| FormatError::Malformed)?,
        };
        let (core, mut rows) = (&mut *self.0, Rows::default());
        rows.header.clocks = Clocks::new(values::Stored::wall(&core.kept, core.now));
        let next = match cursor {
            Cursor::Tasks(after) => {
                let next =
                    queues::Backup(&mut core.queues).read(&after, PAGE_BYTES, &mut rows, core.now);
                Some(next.map_or(Cursor::Topics(None), Cursor::Tasks))
            }
            Cursor::Topics(after) => {
                let topics = values::Stored(&mut core.kept);
                let next = topics.read(after.as_deref(), PAGE_BYTES, &mut rows, core.now);
                next.map(|name| Cursor::Topics(Some(name)))
            }
        };
        let next = next.map(|it| postcard::to_allocvec(&it).expect("its lengths are known"));
        Ok(BackupPage { rows, next })
    }

    /// Adds what this node owns of a part. With `again`, finished tasks and values return under new
    /// ids.
    pub fn add(&mut self, part: Rows, again: bool) -> Added {
        let (core, mut added) = (&mut *self.0, Added::default());
        let (clocks, now) = (
            part.header
                .clocks
                .resumed(values::Stored::wall(&core.kept, core.now)),
            core.now,
        );
        let has_groups = part.has_group_messages();
        for (position, (queue, rows)) in part.queues.into_iter().enumerate() {
            let (mut queues, before) = (queues::Backup(&mut core.queues), added.restored.total());
            let change = queues.add((&queue, rows), (clocks, again), &mut added.restored, now);
            added
                .queues
                .extend((added.restored.total() > before).then_some(position));
            added.changes.extend(change.map(|it| (queue, it)));
        }
        if has_groups {
            // Their next owner must wait for the members, too.
            super::announce(core);
        }
        if !part.partitions.is_empty() {
            let (mut topics, outcomes) =
                (values::Stored(&mut core.kept), &mut added.restored.topics);
            added.partitions = topics.add(part.partitions, (clocks, again), outcomes, now);
        }
        added
    }
}

impl Added {
    /// Whether the replicas and the disks have all of it.
    pub fn is_committed(&self, core: &Core) -> bool {
        let mut changes = self.changes.iter();
        changes.all(|(queue, change)| core.queues.is_replicated(queue, *change))
            && values::Stored::has_synced(&core.kept, &self.partitions)
    }
}
