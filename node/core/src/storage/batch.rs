//! A batch of changes for the disk. If the disk is full, the batch's erasures can be split off and
//! written first, to free space.

use crate::disk::{Header, PartitionRows, Rows};
use crate::mesh::OwnLoss;
use crate::queues::Replaced;
use crate::values::LastValues;

/// On a full disk, one transaction erases at most this many ranges of adjacent rows. The database
/// copies each page that it changes, so erasing needs free space, too.
const MAX_RANGES: usize = 32;
/// Up to this many consecutive tasks count as one of the [`MAX_RANGES`] in a transaction.
const TASKS_PER_RANGE: u64 = 256;

/// The new value of a flag on the disk. `None` leaves the stored flag unchanged.
pub type FlagChange = Option<bool>;

/// Changes that the driver must write to the disk and sync together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// The rows to write or erase.
    pub rows: Rows,
    /// Rows found on the disk at the start that are too old to merge, because they could bring back
    /// finished tasks or deleted values. The driver must save them in a separate file, and then
    /// call [`Batch::erase_stale`].
    pub stale: Option<Rows>,
    /// Whether other members' disks may have replicas of all data on this disk. The driver stores
    /// this flag, to decide at a later start whether it may replace a damaged database.
    pub is_replicated: FlagChange,
    /// Until this is settled, the driver must report the disk's loss at each start.
    pub own_loss: OwnLoss,
    pub(super) replaced: Replaced,
}

impl Batch {
    /// Makes the batch erase the rows in `stale`, which were too old to merge, from the disk. The
    /// driver calls this rather than the core, because the rows can be many.
    pub fn erase_stale(&mut self) {
        if let Some(stale) = self.stale.take() {
            let changes = std::mem::replace(&mut self.rows, stale.erasure());
            self.rows.absorb(changes);
        }
    }

    /// Merges newer changes into this batch, which did not fit on the disk. `later` comes from
    /// [`Core::handle_full`](crate::core::Core::handle_full).
    pub fn absorb(&mut self, later: Self) {
        self.rows.absorb(later.rows);
        self.replaced.absorb(later.replaced);
        self.is_replicated = later.is_replicated.or(self.is_replicated);
        self.own_loss = later.own_loss;
    }

    /// Whether the batch adds tasks or values. If so, it must not use the disk space that is
    /// reserved for erasing rows on a full disk.
    pub fn needs_room(&self) -> bool {
        self.rows.tasks() > 0 || self.rows.partitions.values().any(needs_room)
    }

    /// Removes the changes that free disk space from this batch, and returns them in small parts.
    /// The driver must write the parts in order, and before the rest of the batch. After each part,
    /// the disk holds a valid copy.
    pub fn take_erasures(&mut self) -> Vec<Rows> {
        let waiting = self.replaced.waiting_for(&self.rows);
        let mut parts = Parts {
            header: &self.rows.header,
            all: Vec::new(),
            ranges: 0,
        };
        for (name, queue) in &mut self.rows.queues {
            if queue.replaces_finished || !queue.finished.is_empty() {
                let part = parts
                    .for_next_range()
                    .queues
                    .entry(name.clone())
                    .or_default();
                part.finished = std::mem::take(&mut queue.finished);
                part.replaces_finished = std::mem::take(&mut queue.replaces_finished);
            }

            let mut erased: Vec<_> = queue
                .tasks
                .extract_if(.., |(id, row)| row.is_none() && !waiting.contains(id))
                .map(|(id, _)| id)
                .collect();
            erased.sort_unstable();

            let runs = erased.chunk_by(|previous, &(origin, number)| {
                number % TASKS_PER_RANGE != 0 && *previous == (origin, number - 1)
            });
            for run in runs {
                let part = parts
                    .for_next_range()
                    .queues
                    .entry(name.clone())
                    .or_default();
                part.tasks.extend(run.iter().map(|id| (*id, None)));
            }
        }

        self.rows.queues.retain(|_, it| !it.tasks.is_empty());
        // Put a partition's changes among the erasures only if none of them needs space, and never
        // split them. They include the highest sequence number of each origin, so writing only some
        // could record messages as stored that the disk lacks.
        for (partition, rows) in std::mem::take(&mut self.rows.partitions) {
            if needs_room(&rows) {
                self.rows.partitions.insert(partition, rows)
            } else {
                parts.for_next_range().partitions.insert(partition, rows)
            };
        }
        parts.all
    }
}

/// Whether a partition's changes take more disk space: they add a value, or all their topics are
/// new to the disk.
fn needs_room(rows: &PartitionRows) -> bool {
    let mut messages = rows
        .topics
        .values()
        .flat_map(|it| &it.entries)
        .filter_map(|(_, row)| row.message.as_ref());
    messages.any(|it| !LastValues::is_deletion(it))
        || rows.new_topics.len() >= rows.topics.len().max(1)
}

struct Parts<'a> {
    header: &'a Header,
    all: Vec<Rows>,
    ranges: usize,
}

impl Parts<'_> {
    fn for_next_range(&mut self) -> &mut Rows {
        if self.ranges.is_multiple_of(MAX_RANGES) {
            self.all.push(Rows {
                header: self.header.clone(),
                ..Rows::default()
            });
        }
        self.ranges += 1;
        self.all.last_mut().expect("the first range adds a part")
    }
}
