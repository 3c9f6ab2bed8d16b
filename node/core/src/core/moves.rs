//! Measures how much data this node has yet to hand off or to replicate, and whether that transfer
//! makes progress.

use serde::{Deserialize, Serialize};

use super::Core;
use crate::mesh::{Awake, Time};

/// A transfer of data between nodes also counts as progressing when this node's tasks and values
/// have grown by this many bytes. The node is then receiving data, even if the amount that it must
/// send has not shrunk.
const RECEIVED_BYTES: usize = 1 << 20;

/// The data that a node is still handing off or replicating. The amounts can be 0 while the nodes
/// find out what must move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Move {
    /// The number of tasks that this node has yet to hand off or replicate, including dead letters
    /// and messages of groups.
    pub tasks: u64,
    /// The number of topics whose last values this node has yet to hand off or replicate.
    pub topics: u64,
    /// The size in memory of the tasks and topics that this node has yet to hand off or replicate.
    pub bytes: u64,
    /// For how long this node's hand-offs and replication have made no progress.
    pub stalled_seconds: u64,
}

/// The progress of this node's hand-offs and replication at the last call of `Core::review_move`.
/// The next call compares with it to detect a stall.
#[derive(Clone, Copy, Debug)]
pub(super) struct MoveProgress {
    /// The bytes that this node had yet to hand off or replicate at the last call of
    /// `Core::review_move`.
    left_bytes: usize,
    reports: u64,
    /// When this node's hand-offs or replication last made progress.
    advanced_at: Awake,
    held_bytes: usize,
}

impl Core {
    /// Returns how much data this node has yet to hand off or replicate, or `None` if no such
    /// transfer is under way. Call it every few seconds, because it measures progress between
    /// calls.
    pub fn review_move(&mut self, now: Time) -> Option<Move> {
        self.enter(now);
        let earlier = self.move_progress.take();
        let queues = self.queues();
        let values = self.values();
        let mesh = self.mesh();
        if !mesh.has_successor() {
            return None;
        }

        let [tasks, topics] =
            [queues.moving(), values.moving()].map(|it| it.unreplicated + it.handing_off);
        let left = tasks + topics;
        let stats = values.stats();
        let is_placed = queues.is_settled() && (stats.topics == 0 || values.has_claimed());
        if left.items == 0 && is_placed {
            return None;
        }

        let now = mesh.awake_time(now);
        let held_bytes = queues.held_bytes() + stats.bytes;
        let reports = values.progress_reports();
        let stalled = earlier.filter(|before| {
            left.bytes >= before.left_bytes
                && held_bytes < before.held_bytes + RECEIVED_BYTES
                && reports == before.reports
        });
        let move_progress = self.move_progress.insert(MoveProgress {
            left_bytes: left.bytes,
            reports,
            advanced_at: stalled.map_or(now, |it| it.advanced_at),
            held_bytes: stalled.map_or(held_bytes, |it| it.held_bytes.min(held_bytes)),
        });
        Some(Move {
            tasks: tasks.items as u64,
            topics: topics.items as u64,
            bytes: left.bytes as u64,
            stalled_seconds: now.since(move_progress.advanced_at).as_secs(),
        })
    }

    /// The size of the replicas that this node stores for other owners, which a drain keeps until
    /// other nodes have them. It is 0 if no node can take them over.
    pub fn replica_bytes(&self) -> usize {
        let replicas = self.queues().moving().replicas + self.values().moving().replicas;
        if self.mesh().has_successor() {
            replicas.bytes
        } else {
            0
        }
    }
}
