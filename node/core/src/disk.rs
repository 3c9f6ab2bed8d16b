//! What a node stores on its disk and in backups, as rows of an ordered key-value table.
//!
//! The core never touches a file. It gets the stored [`Rows`] at the start, and outputs the rows
//! that have changed. The module `format` encodes them as docs/design/storage-format.md specifies.
//! The types here are serialized as they are, and other releases read them from backups, so their
//! layout must not change.

mod absorb;
mod format;
mod order;
mod repeats;
mod split;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::format::{FormatError, Write};
use self::repeats::ReadKeys;
use crate::mesh::{Evidence, Stored, Time};
use crate::names::groups::GROUP;
use crate::wire::queues::Attempts;
use crate::wire::values::{Ancestry, Fingerprint};
use crate::wire::{MessageSeq, PartitionId, Stamp};

/// The highest version of the storage format that this release writes to disks. Data with a higher
/// version is refused.
pub const FORMAT: u32 = 3;

/// The version of the storage format in which backups are written. Every release that supports
/// disks can read it.
pub const BACKUP_FORMAT: u32 = 1;

/// The content of a disk or a backup, or the changes of a disk that are written together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rows {
    pub(crate) header: Header,
    /// The names of all subscriber groups. A name may be followed by entries that describe its
    /// group, for example that its clients have unsubscribed. `None` leaves the stored list
    /// unchanged.
    pub(crate) groups: Option<Vec<Vec<u8>>>,
    pub(crate) queues: BTreeMap<Bytes, QueueRows>,
    pub(crate) partitions: BTreeMap<PartitionId, PartitionRows>,
    pub(crate) recent: BTreeMap<u64, RecentIds>,
    /// If set, erases the stored rows of idempotency keys ([`RecentIds`]) whose row number is below
    /// this.
    pub(crate) recent_from: Option<u64>,
    /// For each queue or partition, a time on the mesh's shared uptime clock, in milliseconds. The
    /// ids of tasks or values that were finished up to then may be forgotten. `None` erases the
    /// stored time.
    #[serde(skip)]
    pub(crate) horizons: BTreeMap<Scope, Option<u64>>,
    /// Set if the disk has lost rows that the node had synced. The value says whether other disks
    /// had replicas of them.
    #[serde(skip)]
    pub(crate) loss: Option<Stored>,
    /// Needed only while the rows are read.
    #[serde(skip)]
    pub(crate) read_keys: ReadKeys,
}

/// Identifies either a partition of last values by its number, or a queue by a hash of its name.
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

/// The row with a node's clocks and the members that it knows. Every batch of changes to the disk
/// rewrites it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) clocks: Clocks,
    /// The mesh's running time when this header was written. That is a shared clock which advances
    /// while any member runs.
    pub(crate) mesh_ms: u64,
    /// The latest time, on the mesh's shared uptime clock, up to which some member has forgotten
    /// which tasks or values were finished.
    pub(crate) forgotten_ms: u64,
    /// The last number that this node has assigned as a row number or as a task's `position`. It is
    /// stored so that no number is reused after a restart.
    pub(crate) sequence: u64,
    /// The names of the other members, each with the time on this node's `Clocks::running` at which
    /// that member was last alive.
    pub(crate) members: BTreeMap<String, u64>,
    #[serde(skip)]
    pub(crate) extension: Option<Extension>,
}

/// The fields that version 2 of the storage format adds to the [`Header`]. They follow it in the
/// same row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extension {
    /// A time on the mesh's shared uptime clock. Every queue and partition may have forgotten the
    /// ids of tasks or values that were finished up to then. `Rows::horizons` has later times for
    /// single queues and partitions.
    pub(crate) floor_ms: u64,
    /// The instance ids of some peers that were live when this row was written. If one still runs
    /// when this node restarts, it can tell how long this node was down.
    pub(crate) witnesses: Vec<u64>,
    /// The total disk space that this node could use when its disk became full. `None` once the
    /// shortage of space is over.
    pub(crate) full_at_bytes: Option<u64>,
    /// The encoded topic rules to restore after a restart: those of members whose rules differ from
    /// this node's, and the recent merged rules of the mesh.
    pub(crate) rules: Vec<u8>,
    /// How much of the mesh's uptime (`Header::mesh_ms`) passed during pauses, in which no member
    /// is known to have been running.
    pub(crate) paused_ms: u64,
    /// The names of those members in `Header::members` that have a disk.
    pub(crate) disks: BTreeSet<String>,
    pub(crate) evidence: Evidence,
}

/// The readings of a node's three clocks, in milliseconds. The times in stored rows are measured on
/// these clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clocks {
    /// The time since 1970. It only serves to tell for how long the node was down.
    pub(crate) wall: u64,
    /// A clock that stands still while the node is down. It decides when the ids of finished tasks
    /// and values are old enough to be forgotten.
    pub(crate) running: u64,
    /// A clock that also counts the node's downtime. It measures the delays of tasks, `keep-for`,
    /// and the expiry of idempotency keys.
    pub(crate) elapsed: u64,
}

/// The stored tasks and finished task ids of one queue, or changes to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRows {
    /// The ids of the queue's finished tasks. They are spread over several rows, and the map's key
    /// is the row number.
    pub(crate) finished: BTreeMap<u64, Vec<FinishedRow>>,
    /// Whether the queue's stored rows of finished task ids are erased before those in `finished`
    /// are written.
    pub(crate) replaces_finished: bool,
    /// The tasks, each with its id: its origin and sequence number. `None` erases the task's row.
    pub(crate) tasks: Vec<((u64, u64), Option<TaskRow>)>,
    /// Whether `tasks` is already sorted in reverse queue order, so that the queue's first task is
    /// at the end.
    #[serde(skip)]
    pub(crate) is_in_order: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskRow {
    /// The sort key that places this task among equally old tasks of other origins in its queue.
    /// Tasks of the same origin are ordered by their sequence numbers.
    pub(crate) position: u64,
    pub(crate) previous: u64,
    pub(crate) attempt: Attempts,
    pub(crate) notes: Option<Box<NotesRow>>,
    pub(crate) body: Bytes,
    /// How many times the task was requeued after it had become a dead letter.
    pub(crate) retries: u8,
    /// When the task first became due for delivery, on the clock `Clocks::elapsed`, or 0 if that is
    /// not known.
    pub(crate) entered_at: u64,
}

/// The fields that only few tasks have, such as a delay or the reason for a dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NotesRow {
    /// When the task's delay ends, on the clock `Clocks::elapsed`.
    pub(crate) due_at: Option<u64>,
    pub(crate) progress: Option<u8>,
    pub(crate) is_suspect: bool,
    pub(crate) free_mark: u8,
    /// Why the task is a dead letter, if it is one.
    pub(crate) dead: Option<Bytes>,
}

/// The ids of one origin's finished tasks or messages, as ranges of that origin's sequence numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinishedRow {
    pub(crate) origin: u64,
    /// When ids of this origin were last added, on the clock `Clocks::running`. It decides when
    /// they are forgotten.
    pub(crate) used_at: u64,
    pub(crate) ranges: Vec<(u64, u64)>,
}

/// The rows of a partition of last values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionRows {
    /// The row that stores the highest sequence number that this partition has seen from each
    /// origin. `None` erases the row.
    pub(crate) seen: Option<SeenRow>,
    /// Whether to ignore the field `seen`, and leave its row on the disk unchanged. That is so if
    /// the partition's changes span several batches, and this is not the last one.
    #[serde(skip)]
    pub(crate) keeps_seen: bool,
    pub(crate) topics: BTreeMap<Bytes, TopicRows>,
    /// The names in `topics` that have no earlier rows on the disk.
    #[serde(skip)]
    pub(crate) new_topics: BTreeSet<Bytes>,
}

/// What a partition of last values has already seen: the highest sequence number from each origin,
/// and the highest stamp among the topics that it no longer stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeenRow {
    pub(crate) ids: Vec<FinishedRow>,
    pub(crate) forgotten: Stamp,
    /// A field that only earlier releases set. When it is read, it has the same meaning as the
    /// field `forgotten`. This release writes 0.
    pub(crate) converted: Stamp,
    /// The writes from which the copy descends. A disk appends them to the other fields, and a
    /// backup omits them.
    #[serde(skip)]
    pub(crate) ancestry: Ancestry,
}

/// The changes that wait to be written to the disk, the least urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteUrgency {
    Nothing,
    /// Nothing waits for the write.
    Lazy,
    /// Something, such as an ack, waits for the write.
    Urgent,
}

/// The sort key of a topic's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Rank {
    pub(crate) stamp: Stamp,
    pub(crate) origin: u64,
    /// The sequence number that the origin gave the message.
    pub(crate) number: MessageSeq,
}

/// The stored last values of one topic, with a row for each. A topic that has no values left is
/// stored as one row without a message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicRows {
    /// Before `entries` are written, the topic's stored rows that sort below this `Rank` are
    /// erased. `None` erases all stored rows of the topic.
    pub(crate) stay_from: Option<Rank>,
    pub(crate) entries: Vec<(Rank, EntryRow)>,
}

/// One stored last value, together with the state that its topic had when this row was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryRow {
    pub(crate) forgotten: Stamp,
    /// When a value was last added to the topic or removed from it, on the clocks `Clocks::running`
    /// and `Clocks::elapsed`.
    pub(crate) touched_at: (u64, u64),
    pub(crate) message: Option<Bytes>,
    /// If set, only this many of the topic's newest rows are its current values. The older rows are
    /// overwritten values, which a merge may restore. On the disk, this number is appended after
    /// the other fields.
    #[serde(skip)]
    pub(crate) shown: Option<usize>,
    /// Identifies all messages of the topic up to this row. A disk appends it to `shown`, and a
    /// backup omits it.
    #[serde(skip)]
    pub(crate) fingerprint: Fingerprint,
}

/// The idempotency keys of the tasks and values that have arrived since the previous write to the
/// disk. All times in it are on the clock `Clocks::elapsed`.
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
    /// An unused field that remains so that the storage format does not change. This release writes
    /// `false`.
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

/// The result of restoring a backup: how many of its tasks and topics were added, skipped or
/// refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Restored {
    /// The outcomes for the backup's tasks, including dead letters.
    pub tasks: Outcomes,
    /// The outcomes for the backup's topics with last values.
    pub topics: Outcomes,
}

/// The tasks or topics of a backup, counted by what the restore did with them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcomes {
    /// How many tasks or topics of the backup were added to the mesh.
    pub added: u64,
    /// How many tasks or topics of the backup were skipped, because the mesh already had them.
    pub present: u64,
    /// How many tasks or topics of the backup were skipped, because the mesh knows them as done,
    /// purged, dropped for their age, overwritten or deleted.
    pub finished: u64,
    /// How many tasks or topics of the backup were refused, because their owner has no room, or no
    /// `keep` rule for the topic, or because the task is too old.
    pub refused: u64,
    /// How many of the `refused` tasks have reached their queue's `max-age`. They are a part of
    /// `refused`, because a node of 0.2.2 repeats a restore until the other four counts add up.
    #[serde(default)]
    pub too_old: u64,
}

impl Restored {
    /// Adds the counts from restoring another part of the backup.
    pub fn add(&mut self, other: Self) {
        for (own, other) in [
            (&mut self.tasks, other.tasks),
            (&mut self.topics, other.topics),
        ] {
            own.added += other.added;
            own.present += other.present;
            own.finished += other.finished;
            own.refused += other.refused;
            own.too_old += other.too_old;
        }
    }

    /// Adds the counts from another attempt to restore the same part of a backup. Such a retry
    /// omits the queues that are already restored, but repeats all topics. So a topic that an
    /// earlier attempt has added is not counted again as `present`.
    pub fn repeat(&mut self, next: Self) {
        let added = self.topics.added + next.topics.added;
        let topics = next.topics;
        self.add(next);
        self.topics = Outcomes {
            added,
            present: (topics.added + topics.present).saturating_sub(added),
            ..topics
        };
    }

    /// The number of tasks and topics that the restore has processed, whatever their outcome.
    pub fn total(&self) -> u64 {
        let total = |it: Outcomes| it.added + it.present + it.finished + it.refused;
        total(self.tasks) + total(self.topics)
    }
}

impl Rows {
    /// The number of tasks in these rows, including dead letters.
    pub fn tasks(&self) -> usize {
        self.queues
            .values()
            .flat_map(|it| &it.tasks)
            .filter(|(_, row)| row.is_some())
            .count()
    }

    /// The number of topics in these rows, including deleted topics.
    pub fn topics(&self) -> usize {
        self.partitions.values().map(|it| it.topics.len()).sum()
    }

    /// The names of the other members that the node knew when it wrote these rows.
    pub fn members(&self) -> Vec<String> {
        self.header.members.keys().cloned().collect()
    }

    /// The names of the other members that had a disk, as far as the node knew when it wrote these
    /// rows.
    pub(crate) fn member_disks(&self) -> BTreeSet<String> {
        let extension = self.header.extension.as_ref();
        extension.map(|it| it.disks.clone()).unwrap_or_default()
    }

    /// The stored facts that show which absent members a restarted mesh need not wait for. Empty if
    /// the disk has lost rows, because the facts may then be outdated.
    pub(crate) fn evidence(&self) -> Evidence {
        let extension = self.header.extension.as_ref();
        let intact = extension.filter(|_| self.loss.is_none());
        intact.map(|it| it.evidence.clone()).unwrap_or_default()
    }

    /// Creates the rows of a disk that has no data, and only lists these names as the other members
    /// of the mesh.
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
        self.queues
            .iter()
            .any(|(name, rows)| name.starts_with(GROUP) && !rows.tasks.is_empty())
    }

    /// Removes the queues that have these indexes when all queues in these rows are sorted by name.
    pub fn remove_queues(&mut self, positions: &BTreeSet<usize>) {
        let left = std::mem::take(&mut self.queues)
            .into_iter()
            .enumerate()
            .filter(|(position, _)| !positions.contains(position));
        self.queues = left.map(|(_, queue)| queue).collect();
    }

    /// Whether these changes write any task or last value to the disk, rather than only erase data.
    pub(crate) fn has_new_data(&self) -> bool {
        let mut topics = self.partitions.values().flat_map(|it| it.topics.values());
        let has_message =
            |topic: &TopicRows| topic.entries.iter().any(|(_, row)| row.message.is_some());
        self.tasks() > 0 || topics.any(has_message)
    }

    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.header.sequence += 1;
        self.header.sequence
    }
}

impl TaskRow {
    /// The task's age in milliseconds. `None` if it is not known, or the task is not due yet.
    pub(crate) fn age_ms(&self, clocks: Clocks) -> Option<u64> {
        let age = clocks.elapsed.checked_sub(self.entered_at);
        age.filter(|_| self.entered_at > 0)
    }
}

impl Clocks {
    /// Creates clocks that all start at the wall-clock time `wall`.
    pub(crate) fn new(wall: Time) -> Self {
        let wall = millis(wall);
        Self {
            wall,
            running: wall,
            elapsed: wall,
        }
    }

    /// Advances these stored clocks to a restart at the wall-clock time `wall`. The node's downtime
    /// is added to `elapsed`, but not to `running`.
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
        let of_queues: usize = self.queues.iter().map(|(_, ids)| ids.len()).sum();
        self.values.len() + of_queues
    }
}

pub(crate) fn millis(time: Time) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
