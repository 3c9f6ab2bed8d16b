//! The start of a node with a disk. The node waits for the members that it knew before, sets aside
//! the stored data that is too old to merge, and merges the rest into memory. Only then does it
//! join the mesh.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::horizon::Horizon;
use super::members::Members;
use super::timers::START_WAIT;
use crate::disk::{Clocks, Header, KeyRow, MessageIdRow, PartitionRows, Rows};
use crate::invariants::invariant;
use crate::mesh::{Absences, Awake, Instance, Mesh, Time};
use crate::patterns::Patterns;
use crate::wire::PartitionId;

/// When a starting node loads its disk in steps, each queue counts as this many extra rows of a
/// step. Opening a queue takes about as long as loading them.
const ROWS_PER_QUEUE: usize = 8;

/// A starting node merges about this many tasks or values from its disk in one step. Between the
/// steps, it answers its peers.
const STEP: usize = 1000;

/// When a starting node loads its disk in steps, this many bytes of a value count as one extra row
/// of a step, because they take about as long.
const BYTES_PER_ROW: usize = 2048;
/// When a starting node loads its disk in steps, sorting this many idempotency keys counts as one
/// row of a step, because it takes about as long.
const IDS_PER_ROW: usize = 8;

/// The state of a starting node that first waits to hear from the other members, and then merges
/// its disk's data into memory.
///
/// Invariant: nothing is merged during the wait, because a member may report that the stored data
/// is too old to merge.
#[derive(Debug)]
pub(super) struct Start {
    /// The rows read from the disk that are not yet merged into the queues and last values in
    /// memory.
    rows: Rows,
    message_ids: BTreeMap<Bytes, VecDeque<MessageIdRow>>,
    keys: BTreeMap<PartitionId, Vec<KeyRow>>,
    /// When this starting node gives up waiting to hear from the other members; `None` once the
    /// wait is over.
    waits_until: Option<Awake>,
    /// The peers that have sent their `DiskStatus`, each with whether it has yet to merge its own
    /// disk.
    heard: BTreeMap<Instance, bool>,
    /// Whether this node has got its first list of the mesh's members from gossip.
    knows_members: bool,
    /// When this starting node next checks whether its wait for the members is over, or merges more
    /// rows from its disk. `None` if neither is due.
    check_at: Option<Time>,
}

/// The result of a starting node's wait for the members that its disk remembers.
pub(super) struct Meeting {
    /// The whole mesh has restarted since this node was in it.
    pub(super) is_reboot: bool,
    /// The names of the members that this node's disk lists, but that have not returned after a
    /// restart of the whole mesh. Members that an already running peer knows about are left out.
    pub(super) missing: Vec<String>,
}

impl Start {
    pub(super) fn new(mut rows: Rows, now: Awake) -> Self {
        rows.read_keys = Default::default();
        Self {
            rows,
            message_ids: BTreeMap::new(),
            keys: BTreeMap::new(),
            waits_until: Some(now + START_WAIT),
            heard: BTreeMap::new(),
            knows_members: false,
            check_at: None,
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waits_until.is_some()
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.check_at
    }

    pub(super) fn note_members(&mut self, now: Time) {
        self.knows_members = true;
        self.check_at = Some(now);
    }

    pub(super) fn note_status(&mut self, from: Instance, is_restoring: bool, now: Time) {
        self.heard.insert(from, is_restoring);
        self.check_at = Some(now);
    }

    pub(super) fn forget_member(&mut self, name: &str, now: Time) {
        self.rows.header.members.remove(name);
        self.check_at = Some(now);
    }

    /// The live peers that are past their own start: they have reported that they have no stored
    /// data left to merge.
    fn running<'a>(&'a self, mesh: &'a Mesh) -> impl Iterator<Item = Instance> {
        mesh.live()
            .iter()
            .copied()
            .filter(|it| self.heard.get(it) == Some(&false))
    }

    /// Whether the whole mesh has restarted since this node was last a member. A peer that is
    /// already running disproves that only if the mesh still knows this node's previous process, or
    /// this disk lists the peer's process. Any other peer may be new, or have restarted with an
    /// empty or older disk.
    fn is_reboot(&self, mesh: &Mesh, absences: &Absences) -> bool {
        let is_new = self.rows.header == Header::default() && self.rows.loss.is_none();
        let is_known = is_new || absences.knows_predecessor(mesh);
        let extension = self.rows.header.extension.as_ref();
        let is_witness =
            |node: Instance| extension.is_some_and(|it| it.witnesses.contains(&node.0));
        let has_kept_running = self.running(mesh).any(|it| is_known || is_witness(it));
        !has_kept_running
    }

    /// Ends a starting node's wait for the other members, if all expected members have sent their
    /// `DiskStatus` or `START_WAIT` has passed. Returns the outcome if this call has ended the
    /// wait.
    pub(super) fn end_wait(
        &mut self,
        mesh: &Mesh,
        members: &Members,
        absences: &Absences,
        now: Time,
    ) -> Option<Meeting> {
        let until = self.waits_until?;
        if !self.knows_members {
            return None;
        }
        let remembered = self.rows.header.members.keys();
        let is_reboot = self.is_reboot(mesh, absences);
        let is_running = self.running(mesh).next().is_some();
        let is_known = |name: &str| members.is_live(name) || (is_running && absences.knows(name));
        let expects_all = is_reboot && !absences.is_superseded();
        let missing: Vec<_> = remembered
            .filter(|it| expects_all && !is_known(it))
            .cloned()
            .collect();
        let is_heard = |it: &Instance| self.heard.contains_key(it);
        let mut awaited = mesh.live().iter().filter(|it| mesh.is_awaited(**it));

        // A peer that gossip has yet to list may show that the mesh has kept running.
        let is_unsure = is_reboot && absences.has_unlisted_peer(mesh);
        let has_met = awaited.all(is_heard) && (is_running || missing.is_empty()) && !is_unsure;
        if !has_met && mesh.awake_time(now) < until {
            return None;
        }
        self.waits_until = None;
        Some(Meeting { is_reboot, missing })
    }

    /// The rows read from the disk that are not yet merged into the queues and last values in
    /// memory.
    pub(super) fn rows(&self) -> &Rows {
        &self.rows
    }

    pub(super) fn heard(&self) -> impl Iterator<Item = Instance> {
        self.heard.keys().copied()
    }

    /// Removes and returns the stored rows that are too old to merge, because they could bring back
    /// finished tasks or deleted values.
    pub(super) fn take_stale(&mut self, horizon: &Horizon, now: Time) -> Option<Rows> {
        invariant(
            "stale rows are chosen only after the wait for the members",
            || !self.is_waiting(),
        );
        horizon.take_stale(&mut self.rows, now)
    }

    /// Groups the next portion of the disk's idempotency keys by queue and partition. Returns the
    /// effort spent, as the number of rows that could be merged in the same time. That is at least
    /// [`STEP`] if ungrouped keys remain.
    fn sort_some_ids(&mut self) -> usize {
        let mut work = 0;
        while work < STEP
            && let Some((_, recent)) = self.rows.recent.pop_first()
        {
            work += 1 + recent.len() / IDS_PER_ROW;
            for (queue, ids) in recent.queues {
                self.message_ids.entry(queue).or_default().extend(ids);
            }
            for key in recent.values {
                self.keys.entry(key.partition).or_default().push(key);
            }
        }
        work
    }

    /// Merges the next portion of the disk's rows into the queues and last values in memory. Does
    /// nothing while this node still waits for the other members. Returns whether all rows are
    /// merged.
    pub(super) fn merge_some(
        &mut self,
        patterns: &mut Patterns,
        clocks: Clocks,
        now: Time,
    ) -> bool {
        if self.is_waiting() {
            self.check_at = None;
            return false;
        }

        let mut merged = self.sort_some_ids();
        while merged < STEP {
            if let Some((queue, mut rows)) = self.rows.queues.pop_first() {
                let mut ids = self.message_ids.remove(&queue).unwrap_or_default();
                let queues = &mut patterns.queues;
                let most = STEP - merged;
                merged += ROWS_PER_QUEUE + rows.tasks.len() + ids.len();
                if !queues.restore(&queue, &mut rows, &mut ids, most, clocks, now) {
                    self.message_ids.insert(queue.clone(), ids);
                    self.rows.queues.insert(queue, rows);
                }
            } else if let Some((partition, rows)) = self.rows.partitions.pop_first() {
                let keys = self.keys.remove(&partition).unwrap_or_default();
                merged += 1 + work_of(&rows) + keys.len();
                patterns.values.restore(partition, rows, keys, clocks, now);
            } else {
                break;
            }
        }

        self.check_at = Some(now);
        self.rows.queues.is_empty() && self.rows.partitions.is_empty()
    }
}

fn work_of(partition: &PartitionRows) -> usize {
    partition
        .topics
        .values()
        .flat_map(|it| &it.entries)
        .map(|(_, row)| row.message.as_ref().map_or(0, Bytes::len))
        .map(|bytes| 1 + bytes / BYTES_PER_ROW)
        .sum()
}
