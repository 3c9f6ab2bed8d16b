//! What nodes know about one process: its last statement, and what has become of it.

use bincode::{Decode, Encode};

use super::Stored;
use super::statement::Statement;
use crate::mesh::Instance;

/// What nodes pass on about a process.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Record {
    pub(super) process: Instance,
    pub(super) statement: Statement,
    pub(super) fate: Fate,
}

/// What has become of a process. Any node can add to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Fate {
    pub(super) has_joined: bool,
    /// A node has seen it go that would have got a later statement.
    pub(super) is_witnessed: bool,
    /// It is not merely cut off.
    pub(super) has_ended: bool,
    /// What the next process of its node has found.
    pub(super) successor: Option<Stored>,
    /// That process has brought the copies on the disk to their owners and replicas.
    pub(super) is_merged: bool,
    /// Its disk is gone, and no other copy was left.
    pub(super) is_lost: bool,
    /// An operator has accepted the loss of its data, or has removed its node. `is_forgotten`
    /// alone means covered. That has no field of its own, because older nodes would drop it.
    pub(super) is_accepted: bool,
    pub(super) is_forgotten: bool,
}

impl Record {
    /// A process that has stated nothing. It may have a disk, and is everybody's partner.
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

    /// Whether it has stated that it has never had a queue or a value.
    pub(super) fn is_unused(&self) -> bool {
        self.statement.released.contains(&self.process)
    }

    /// Whether other nodes are known to have all its data.
    pub(super) fn is_dispensable(&self) -> bool {
        self.statement.is_drained || self.fate.is_covered()
    }

    pub(super) fn is_loss_open(&self) -> bool {
        self.fate.is_lost && !self.fate.is_accepted && !self.is_dispensable()
    }

    /// Whether neither has said that it no longer depends on the other. Two processes of one node
    /// have the same copies.
    pub(super) fn went_with(&self, other: &Self) -> bool {
        let depends = |one: &Self, on: &Self| {
            one.fate.has_joined
                && !one.statement.is_drained
                && !one.statement.released.contains(&on.process)
        };
        depends(self, other) && depends(other, self) && self.name() != other.name()
    }

    /// Whether the two may have both copies of something.
    pub(super) fn is_partner_of(&self, other: &Self) -> bool {
        self.went_with(other) && self.statement.is_in_reach(&other.statement)
    }

    /// Whether its copies still exist: on a disk, or in the memory of a node that is only cut off.
    pub(super) fn may_return(&self) -> bool {
        !self.fate.has_ended || !self.is_emptied() && !self.fate.is_merged
    }

    /// Whether its copies are gone.
    pub(super) fn is_emptied(&self) -> bool {
        let is_gone = self.fate.successor.is_some_and(|it| it != Stored::Intact);
        self.fate.has_ended && (is_gone || !self.has_disk())
    }

    /// Adds what another node knows. A fate belongs to its statement, because the process may have
    /// returned since, unless it has a successor.
    pub(super) fn merge(&mut self, other: &Self) {
        let version = self.statement.version.max(other.statement.version);
        let [own, theirs] = [&*self, other].map(|it| match it.fate {
            fate if it.statement.version == version => fate,
            fate if fate.successor.is_none() => fate.reset(),
            fate => Fate {
                is_witnessed: false,
                ..fate
            },
        });
        if other.statement.version > self.statement.version || self.name().is_empty() {
            self.statement = other.statement.clone();
        }
        self.fate = own.union(theirs);
    }
}

impl Fate {
    /// Whether all other disks have vouched for it.
    pub(super) fn is_covered(self) -> bool {
        self.is_forgotten && !self.is_accepted
    }

    /// Marks the process as covered, unless its loss is accepted. Returns whether the mark is new.
    pub(super) fn cover(&mut self) -> bool {
        !self.is_accepted && !std::mem::replace(&mut self.is_forgotten, true)
    }

    /// That of a process that runs.
    pub(super) fn reset(self) -> Self {
        Self {
            has_joined: self.has_joined,
            ..Self::default()
        }
    }

    pub(super) fn union(self, other: Self) -> Self {
        // A node that has returned without any disk may still bring its own.
        let successor = match (self.successor, other.successor) {
            (None | Some(Stored::NoDisk), Some(found))
            | (Some(found), None | Some(Stored::NoDisk)) => Some(found),
            (own, theirs) => own.max(theirs),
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
