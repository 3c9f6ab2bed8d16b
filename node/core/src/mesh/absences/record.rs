//! What nodes know about one process: its last statement of who has its copies, and what has become
//! of the process and its disk.

use bincode::{Decode, Encode};

use super::Stored;
use super::statement::Statement;
use crate::mesh::Instance;

/// The facts about a process that nodes send each other: its last statement of who has its copies,
/// and what has become of the process and its disk.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Record {
    pub(super) process: Instance,
    pub(super) statement: Statement,
    pub(super) fate: Fate,
}

/// What has become of a process and its data. Any node can add facts, and the nodes merge them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Fate {
    pub(super) has_joined: bool,
    /// Some node was in contact with the process until it disappeared. So the last known statement
    /// of who has the process's copies is its final one.
    pub(super) is_witnessed: bool,
    /// The process is known to have ended, and is not merely cut off.
    pub(super) has_ended: bool,
    /// The state in which the next process of the same node has found its disk.
    pub(super) successor: Option<Stored>,
    /// The node of this process has restarted, and has sent the data on its disk to the current
    /// owners and replicas.
    pub(super) is_merged: bool,
    /// The disk of the process is gone, and some of its data may have had no other copy.
    pub(super) is_lost: bool,
    /// An operator has accepted the loss of the process's data, or has removed its node. A removal
    /// also sets `is_forgotten`.
    ///
    /// `is_forgotten` without this flag has another meaning: other disks have all data of the
    /// process. That state has no field of its own, because older releases would drop a new field.
    pub(super) is_accepted: bool,
    pub(super) is_forgotten: bool,
}

impl Record {
    /// Creates the entry for a process that has not yet stated who has its copies. Such a process
    /// is assumed to share copies with any node.
    pub(super) fn unknown(process: Instance) -> Self {
        Self {
            process,
            statement: Statement::default(),
            fate: Fate::default(),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.statement.name
    }

    pub(super) fn has_disk(&self) -> bool {
        self.statement.stored != Stored::NoDisk
    }

    /// Whether the process has stated that it has never had a queue or a value.
    pub(super) fn is_unused(&self) -> bool {
        self.statement.released.contains(&self.process)
    }

    /// Whether other nodes are known to have all data of the process.
    pub(super) fn is_dispensable(&self) -> bool {
        self.statement.is_drained || self.fate.is_covered()
    }

    pub(super) fn is_loss_open(&self) -> bool {
        self.fate.is_lost && !self.fate.is_accepted && !self.is_dispensable()
    }

    /// Whether two processes disappeared at about the same time: neither has stated that it has
    /// made new replicas of the data that it shared with the other. False for two processes of the
    /// same node, because together they have only one copy.
    pub(super) fn disappeared_with(&self, other: &Self) -> bool {
        let depends_on = |record: &Self, partner: &Self| {
            record.fate.has_joined
                && !record.statement.is_drained
                && !record.statement.released.contains(&partner.process)
        };
        depends_on(self, other) && depends_on(other, self) && self.name() != other.name()
    }

    /// Whether these two processes may together have both copies of some data.
    pub(super) fn is_partner_of(&self, other: &Self) -> bool {
        self.disappeared_with(other) && self.statement.is_in_reach(&other.statement)
    }

    /// Whether data of this absent process may still come back: the process may only be cut off, or
    /// it has left a disk that is not merged into the mesh yet.
    pub(super) fn may_return(&self) -> bool {
        let has_unmerged_disk = !self.is_emptied() && !self.fate.is_merged;
        !self.fate.has_ended || has_unmerged_disk
    }

    /// Whether the process has ended and left no data behind: it had no disk, or its node has
    /// restarted without the disk's data.
    pub(super) fn is_emptied(&self) -> bool {
        let is_gone = self.fate.successor.is_some_and(|it| it != Stored::Intact);
        self.fate.has_ended && (is_gone || !self.has_disk())
    }

    /// Merges what another node knows about the same process. The newer statement wins. Facts about
    /// the process's end that came with the older statement are dropped, because the process has
    /// evidently run since. They stay only if its node is known to have restarted.
    pub(super) fn merge(&mut self, other: &Self) {
        let version = self.statement.version.max(other.statement.version);
        let [own, remote] = [&*self, other].map(|side| match side.fate {
            fate if side.statement.version == version => fate,
            fate if fate.successor.is_none() => fate.reset(),
            fate => Fate {
                is_witnessed: false,
                ..fate
            },
        });
        if other.statement.version > self.statement.version || self.name().is_empty() {
            self.statement = other.statement.clone();
        }
        self.fate = own.union(remote);
    }
}

impl Fate {
    /// Whether all other nodes have vouched that their disks have the acked data of the process.
    pub(super) fn is_covered(self) -> bool {
        self.is_forgotten && !self.is_accepted
    }

    /// Notes that other disks have all acked data of the process, unless an operator has accepted
    /// the loss of that data. Returns whether this call has changed anything.
    pub(super) fn mark_covered(&mut self) -> bool {
        if self.is_accepted || self.is_forgotten {
            return false;
        }

        self.is_forgotten = true;
        true
    }

    /// Clears all facts except `has_joined`, for a process that seemed gone but is still running.
    pub(super) fn reset(self) -> Self {
        Self {
            has_joined: self.has_joined,
            ..Self::default()
        }
    }

    /// Merges two nodes' knowledge of one process. A fact holds if either knows it, except that the
    /// data is not lost if the restarted node has found its disk intact.
    pub(super) fn union(self, other: Self) -> Self {
        // Merge the two reports of how the restarted node has found its disk. Any other state wins
        // over `NoDisk`, because a node that once started without its disk may later return with
        // it.
        let successor = match (self.successor, other.successor) {
            (None | Some(Stored::NoDisk), Some(found))
            | (Some(found), None | Some(Stored::NoDisk)) => Some(found),
            (own, remote) => own.max(remote),
        };
        Self {
            has_joined: self.has_joined || other.has_joined,
            is_witnessed: self.is_witnessed || other.is_witnessed,
            has_ended: self.has_ended || other.has_ended,
            successor,
            is_merged: self.is_merged || other.is_merged,
            is_lost: (self.is_lost || other.is_lost) && successor != Some(Stored::Intact),
            is_accepted: self.is_accepted || other.is_accepted,
            is_forgotten: self.is_forgotten || other.is_forgotten,
        }
    }
}
