//! What a node stores on its disk and in backups, as rows of an ordered key-value table.
//!
//! The core never touches a file. It takes [`Rows`] at the start, and outputs those that have
//! changed. `format` turns them into keys and values, which docs/design/storage-format.md
//! specifies. The types here are that format. Backups also carry them between releases, so they
//! cannot change.

mod absorb;
mod format;
mod order;
mod split;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::format::{FormatError, Write};
use crate::mesh::{Evidence, Stored, Time};
use crate::names::groups::GROUP;
use crate::wire::queues::Attempts;
use crate::wire::{MessageSeq, PartitionId, Stamp};

/// The version of the format. Newer ones are refused.
pub const FORMAT: u32 = 2;

/// The format of backups, which every release with disks reads.
pub const BACKUP_FORMAT: u32 = 1;

/// The content of a disk or a backup, or the changes of a disk that are written together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rows {
    pub(crate) header: Header,
    /// The names of all groups, each followed by any entries with further facts about that group.
    /// `None` if the list is unchanged.
    pub(crate) groups: Option<Vec<Vec<u8>>>,
    pub(crate) queues: BTreeMap<Bytes, QueueRows>,
    pub(crate) partitions: BTreeMap<PartitionId, PartitionRows>,
    pub(crate) recent: BTreeMap<u64, RecentIds>,
    /// Erases the rows of recent deduplication ids whose row number is below this.
    pub(crate) recent_from: Option<u64>,
    /// For each queue or partition, the running time of the mesh up to which its finished ids are
    /// forgotten. `None` erases the row.
    #[serde(skip)]
    pub(crate) horizons: BTreeMap<Scope, Option<u64>>,
    /// Set if the disk has lost rows that the node had synced.
    #[serde(skip)]
    pub(crate) loss: Option<Stored>,
}

/// A partition of last values, or a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scope(pub(crate) u64);

impl Scope {
    pub(crate) fn of_partition(partition: PartitionId) -> Self {
        Self(partition.get().into())
    }

    pub(crate) fn of_queue(name: &[u8]) -> Self {
        let hash = blake3::hash(name);
        let first = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        Self(u64::from_be_bytes(*first) | 1 << 63)
    }
}

/// The row that is written with every change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) clocks: Clocks,
    /// The running time of the mesh when this header was written.
    pub(crate) mesh_ms: u64,
    /// The running time of the mesh up to which any member has forgotten finished ids.
    pub(crate) forgotten_ms: u64,
    /// The last value of the counter from which new rows get their numbers.
    pub(crate) sequence: u64,
    /// The names of other members, each with the running time at which it was last alive.
    pub(crate) members: BTreeMap<String, u64>,
    #[serde(skip)]
    pub(crate) extension: Option<Extension>,
}

/// The fields that follow the header in its row, from format 2 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extension {
    /// Up to which running time of the mesh any queue or partition may have forgotten ids.
    pub(crate) floor_ms: u64,
    /// Other processes that were running. They can tell later how long this node was down.
    pub(crate) witnesses: Vec<u64>,
    /// The space that the node had when its disk was full, until that shortage is over.
    pub(crate) full_at_bytes: Option<u64>,
    /// The rules of members that differ from those of this node.
    pub(crate) rules: Vec<u8>,
    /// The part of the running time of the mesh in which no member is known to have run.
    pub(crate) paused_ms: u64,
    /// The remembered members that have disks.
    pub(crate) disks: BTreeSet<String>,
    pub(crate) evidence: Evidence,
}

/// The clocks that times in rows refer to, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clocks {
    /// The time since 1970. It only serves to tell for how long the node was down.
    pub(crate) wall: u64,
    /// A clock that stands still while the node is down. Finished ids age by it.
    pub(crate) running: u64,
    /// A clock that includes the node's downtime. Delays, `keep-for` and deduplication follow it.
    pub(crate) elapsed: u64,
}

/// The rows of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRows {
    /// Finished ids, by the number of their row.
    pub(crate) finished: BTreeMap<u64, Vec<FinishedRow>>,
    /// Whether `finished` replaces all earlier rows of finished ids.
    pub(crate) replaces_finished: bool,
    /// The tasks, by origin and number. `None` erases a task's row.
    pub(crate) tasks: Vec<((u64, u64), Option<TaskRow>)>,
    /// Whether `tasks` is sorted in the order of the queue, from the last task to the first.
    #[serde(skip)]
    pub(crate) is_in_order: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskRow {
    /// Orders the tasks of different origins.
    pub(crate) position: u64,
    pub(crate) previous: u64,
    pub(crate) attempt: Attempts,
    pub(crate) notes: Option<Box<NotesRow>>,
    pub(crate) body: Bytes,
    /// How often the task was retried as a dead letter.
    pub(crate) retries: u8,
    /// When the task was first due, in elapsed time, or 0 if that is not known.
    pub(crate) entered_at: u64,
}

/// The fields that only few tasks have, such as a delay or the reason for a dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NotesRow {
    /// The end of the task's delay, in elapsed time.
    pub(crate) due_at: Option<u64>,
    pub(crate) progress: Option<u8>,
    pub(crate) is_suspect: bool,
    pub(crate) free_mark: u8,
    /// Why the task is a dead letter, if it is one.
    pub(crate) dead: Option<Bytes>,
}

/// The finished ids of one origin, as ranges of its numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinishedRow {
    pub(crate) origin: u64,
    /// When the origin's ids were last in use, in running time.
    pub(crate) used_at: u64,
    pub(crate) ranges: Vec<(u64, u64)>,
}

/// The rows of a partition of last values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionRows {
    /// The row with the highest sequence number of each origin in this partition. `None` erases the
    /// row.
    pub(crate) seen: Option<SeenRow>,
    /// Whether the `seen` row stays unchanged, because a later batch has the rest of the partition.
    #[serde(skip)]
    pub(crate) keeps_seen: bool,
    pub(crate) topics: BTreeMap<Bytes, TopicRows>,
    /// The names in `topics` that have no earlier rows on the disk.
    #[serde(skip)]
    pub(crate) new_topics: BTreeSet<Bytes>,
}

/// The highest sequence number of each origin in a partition, and the highest stamp of the
/// partition's forgotten topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeenRow {
    pub(crate) ids: Vec<FinishedRow>,
    pub(crate) forgotten: Stamp,
    /// A stamp from an earlier release, which is read like `forgotten`. This release writes 0.
    pub(crate) converted: Stamp,
}

/// The sort key of a topic's message: its stamp, its origin and its sequence number there.
pub(crate) type Rank = (Stamp, u64, MessageSeq);

/// The rows of a topic. A topic without entries has one row without a message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicRows {
    /// The topic's rows on the disk below this rank are erased. `None` erases all its earlier rows.
    pub(crate) stay_from: Option<Rank>,
    pub(crate) entries: Vec<(Rank, EntryRow)>,
}

/// An entry, and the state of its topic when it was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryRow {
    pub(crate) forgotten: Stamp,
    /// When the topic was last touched, in running and in elapsed time.
    pub(crate) touched_at: (u64, u64),
    pub(crate) message: Option<Bytes>,
    /// How many of the topic's last rows are current, if the rows before them are overwritten
    /// entries that a merge may restore. It is encoded after the other fields.
    #[serde(skip)]
    pub(crate) shown: Option<usize>,
}

/// The ids for deduplication that have arrived since the last write. Times are elapsed times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecentIds {
    pub(crate) written_at: u64,
    pub(crate) queues: Vec<(Bytes, Vec<MessageIdRow>)>,
    pub(crate) values: Vec<KeyRow>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MessageIdRow {
    pub(crate) key: u128,
    pub(crate) at: u64,
    /// Ignored. This release writes `false`.
    pub(crate) is_closed: bool,
    pub(crate) tasks: Vec<(u64, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyRow {
    pub(crate) partition: PartitionId,
    pub(crate) key: u128,
    pub(crate) rank: Rank,
    pub(crate) at: u64,
    pub(crate) follows: Stamp,
}

/// What has become of the tasks and topics of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Restored {
    /// Tasks and dead letters.
    pub tasks: Outcomes,
    /// Topics with last values.
    pub topics: Outcomes,
}

/// Counts of tasks or topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcomes {
    /// How many the restore has added to the mesh.
    pub added: u64,
    /// How many the mesh already had.
    pub present: u64,
    /// How many were skipped, because they are done, purged, overwritten or deleted.
    pub finished: u64,
    /// How many were refused, because their owner has no room or no rule with `keep` for them.
    pub refused: u64,
}

impl Restored {
    /// Adds the counts of another part.
    pub fn add(&mut self, other: Self) {
        for (own, other) in [
            (&mut self.tasks, other.tasks),
            (&mut self.topics, other.topics),
        ] {
            own.added += other.added;
            own.present += other.present;
            own.finished += other.finished;
            own.refused += other.refused;
        }
    }

    /// Adds the counts from retrying one part of a backup. A retry has only the remaining queues,
    /// but all topics. So topics that an earlier attempt has added must not also count as present.
    pub fn repeat(&mut self, next: Self) {
        let (added, topics) = (self.topics.added + next.topics.added, next.topics);
        self.add(next);
        self.topics = Outcomes {
            added,
            present: (topics.added + topics.present).saturating_sub(added),
            ..topics
        };
    }

    /// The number of all tasks and topics.
    pub fn total(&self) -> u64 {
        let total = |it: Outcomes| it.added + it.present + it.finished + it.refused;
        total(self.tasks) + total(self.topics)
    }
}

impl Rows {
    /// The number of tasks, with dead letters.
    pub fn tasks(&self) -> usize {
        let tasks = self.queues.values().flat_map(|it| &it.tasks);
        tasks.filter(|it| it.1.is_some()).count()
    }

    /// The number of topics, with deleted ones.
    pub fn topics(&self) -> usize {
        self.partitions.values().map(|it| it.topics.len()).sum()
    }

    /// The other members that the node remembers.
    pub fn members(&self) -> Vec<String> {
        self.header.members.keys().cloned().collect()
    }

    /// The remembered members that have disks.
    pub(crate) fn member_disks(&self) -> BTreeSet<String> {
        let extension = self.header.extension.as_ref();
        extension.map(|it| it.disks.clone()).unwrap_or_default()
    }

    /// The stored evidence about absent members. It is empty after a loss of rows, because later
    /// evidence may be lost, too.
    pub(crate) fn evidence(&self) -> Evidence {
        let extension = self.header.extension.as_ref();
        let intact = extension.filter(|_| self.loss.is_none());
        intact.map(|it| it.evidence.clone()).unwrap_or_default()
    }

    /// An empty disk that remembers these members.
    pub fn of_members(names: impl IntoIterator<Item = String>) -> Self {
        let mut rows = Self::default();
        rows.header.members = names.into_iter().map(|name| (name, 0)).collect();
        rows
    }

    /// Notes that the disk has lost synced rows. `is_replicated` says whether other disks had
    /// replicas of them.
    pub fn note_loss(&mut self, is_replicated: bool) {
        self.loss = Some(if is_replicated {
            Stored::Empty
        } else {
            Stored::Lost
        });
    }

    pub(crate) fn stored(&self) -> Stored {
        let is_new = self.header.clocks == Clocks::default();
        self.loss
            .unwrap_or(if is_new { Stored::New } else { Stored::Intact })
    }

    /// Whether the node had no live peer when it last wrote to this disk.
    pub(crate) fn was_alone(&self) -> bool {
        let extension = self.header.extension.as_ref();
        extension.is_some_and(|it| it.witnesses.is_empty())
    }

    pub(crate) fn has_group_messages(&self) -> bool {
        let mut queues = self.queues.iter();
        queues.any(|(name, rows)| name.starts_with(GROUP) && !rows.tasks.is_empty())
    }

    /// Removes the queues at these positions.
    pub fn remove_queues(&mut self, positions: &BTreeSet<usize>) {
        let queues = std::mem::take(&mut self.queues).into_iter().enumerate();
        let left = queues.filter(|(position, _)| !positions.contains(position));
        self.queues = left.map(|(_, queue)| queue).collect();
    }

    /// Whether these changes write a task or a topic's entry, rather than only erase.
    pub(crate) fn has_new_data(&self) -> bool {
        let mut topics = self.partitions.values().flat_map(|it| it.topics.values());
        self.tasks() > 0 || topics.any(|it| it.entries.iter().any(|it| it.1.message.is_some()))
    }

    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.header.sequence += 1;
        self.header.sequence
    }
}

impl Clocks {
    /// Clocks that all show the wall clock.
    pub(crate) fn new(wall: Time) -> Self {
        let wall = millis(wall);
        Self {
            wall,
            running: wall,
            elapsed: wall,
        }
    }

    /// The clocks after the node was down until the wall clock shows this time.
    pub(crate) fn resumed(self, wall: Time) -> Self {
        if self == Self::default() {
            return Self::new(wall);
        }
        let down = millis(wall).saturating_sub(self.wall);
        Self {
            wall: millis(wall),
            running: self.running,
            elapsed: self.elapsed.saturating_add(down),
        }
    }
}

impl RecentIds {
    pub(crate) fn len(&self) -> usize {
        self.values.len() + self.queues.iter().map(|it| it.1.len()).sum::<usize>()
    }
}

pub(crate) fn millis(time: Time) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
