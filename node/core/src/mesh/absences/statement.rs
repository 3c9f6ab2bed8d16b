//! This process's statement of its *partners*: the processes that may have the second copies of its
//! data. It adds a partner at once, but removes one only when all its data has complete replicas.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};

use super::record::Fate;
use super::{Absences, Attestation, Stored};
use crate::mesh::placement::{Distance, Placement, Site};
use crate::mesh::timers::DATA_LOST_AFTER;
use crate::mesh::{Awake, Instance, Mesh, Time};

/// A process's statement of its *partners*, which may have the second copies of its data. The
/// partners are all processes whose distance (same host, other host, other zone) is at least
/// `reach`, except the `released` ones. They are not listed, so a join needs no new statement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Statement {
    /// Rises with each new statement of the process; 0 if it has stated nothing.
    pub(super) version: u64,
    pub(super) name: String,
    pub(super) stored: Stored,
    site: Site,
    /// How near to the process its replicas may be: on the same host, on another host, or only in
    /// another zone.
    reach: Distance,
    /// The process stores no tasks or values, because its node is configured with weight 0.
    pub(super) is_empty: bool,
    /// The process has handed off all its data.
    pub(super) is_drained: bool,
    pub(super) has_only_copy: bool,
    /// The process has started with data from its disk that the owners may still lack.
    pub(super) is_merging: bool,
    /// The absent processes on which the stating process no longer depends, because the data that
    /// it shared with them has new replicas.
    ///
    /// A process without a disk lists itself here to say that it has never had a queue or a value.
    /// That fact has no field of its own, because older releases would not pass on a new field.
    pub(super) released: BTreeSet<Instance>,
    /// The peers that have the only copy of some last values, because the process that makes this
    /// statement lacks the memory to store them.
    sources: BTreeSet<Instance>,
    /// The live peers that did not answer in time when this process claimed partitions as their new
    /// owner. Last values of those peers may be missing.
    pub(super) overdue: BTreeSet<Instance>,
}

/// The facts about this node's tasks and values from which it builds its statement of who has its
/// copies.
#[derive(Debug)]
pub(crate) struct Holdings {
    /// A counter that grows when this node stores values or commits tasks for its own clients. It
    /// reveals whether the node has accepted writes while it was alone.
    pub(crate) writes: u64,
    pub(crate) sources: BTreeSet<Instance>,
    pub(crate) overdue: BTreeSet<Instance>,
}

/// This process's statement of who has its copies, and the facts for the next version of it.
///
/// Invariant: the version rises whenever the statement or the evidence sent with it (`attested`)
/// changes, and whenever peers have suspected this node of being dead.
#[derive(Debug, Default)]
pub(super) struct Own {
    stated: Statement,
    pub(super) attested: Attestation,
    /// This node may have acked data while no other node could take a replica.
    was_alone: bool,
    /// This process has stored a queue or a last value at some time.
    is_used: bool,
    is_merging: bool,
    is_drained: bool,
    stored: Stored,
    /// The counter [`Holdings::writes`] at the last check, if no other node could take a replica
    /// then. If the counter has grown since, this node may have data without a replica.
    writes: Option<u64>,
    /// The peers that have not answered this node's claim of a partition in time. Each has the time
    /// at which this node stops waiting, and counts that peer's last values as lost.
    overdue: BTreeMap<Instance, Awake>,
    suspected_at: Option<Time>,
    /// The value of the counter `Absences::changes` when this node made its latest statement. A
    /// peer that was last updated at a lower value still needs that statement.
    pub(super) shared: u64,
}

impl Statement {
    /// Whether one of the two processes may have placed replicas at the other, judging by their
    /// hosts and zones.
    pub(super) fn is_in_reach(&self, other: &Self) -> bool {
        let distance = self.site.distance(&other.site);
        !self.is_empty && !other.is_empty && distance >= self.reach.min(other.reach)
    }
}

impl Own {
    pub(super) fn statement(&self) -> &Statement {
        &self.stated
    }

    pub(super) fn stored(&self) -> Stored {
        self.stored
    }

    pub(super) fn set_name(&mut self, name: String) {
        self.stated.name = name;
    }

    pub(super) fn accept_loss(&mut self) {
        self.overdue
            .values_mut()
            .for_each(|it| *it = Awake::default());
        if self.stored != Stored::NoDisk {
            self.stored = Stored::Intact;
        }
    }

    /// Notes `all` peers that have not answered this node's claim of a partition in time. Returns
    /// those that this node still waits for. After `DATA_LOST_AFTER`, a peer's values count as
    /// lost.
    fn await_overdue(&mut self, all: BTreeSet<Instance>, awake: Awake) -> BTreeSet<Instance> {
        let until = |peer| {
            self.overdue
                .get(&peer)
                .copied()
                .unwrap_or(awake + DATA_LOST_AFTER)
        };
        self.overdue = all.into_iter().map(|it| (it, until(it))).collect();
        self.overdue
            .iter()
            .filter(|(_, deadline)| awake < **deadline)
            .map(|(peer, _)| *peer)
            .collect()
    }

    /// Notes whether this node may have data without a replica, because it has been alone. If it is
    /// alone because of a cut, that counts only once the counter `writes` grows. Without this
    /// exception, its peers would needlessly wait for its data during its next absence.
    fn note_writes(&mut self, mesh: &Mesh, writes: u64) {
        let is_alone = !mesh.has_successor();
        let serves = mesh.is_in_ring() || mesh.stops_on_disk();
        self.was_alone |= is_alone && serves && !mesh.is_split();
        self.was_alone |= self.writes.is_some_and(|it| it != writes);
        self.writes = is_alone.then_some(writes);
    }
}

impl Absences {
    /// Notes what this node has found on its disk at the start: the disk's state, whether it has
    /// tasks or values, and whether those may lack a replica (`was_alone`).
    pub(crate) fn note_stored(&mut self, stored: Stored, has_data: bool, was_alone: bool) {
        let own = &mut self.own;
        own.stored = stored;
        own.is_merging = has_data;
        own.was_alone = was_alone;
    }

    /// Whether this process has no disk, and has never stored a queue or a last value.
    pub(crate) fn is_unused(&self) -> bool {
        !self.own.is_used && self.own.stored == Stored::NoDisk
    }

    pub(crate) fn note_use(&mut self) {
        self.own.is_used = true;
    }

    /// Whether this node or a live member has started with the data of an earlier process.
    pub(crate) fn has_restored_disk(&self) -> bool {
        let mut others = self.live().map(|it| it.record.statement.stored);
        self.own.stored == Stored::Intact || others.any(|it| it == Stored::Intact)
    }

    /// Notes at the end of a drain that this node has handed off all its data. That is not noted if
    /// no other node remains to take the data, or if this node has never merged its disk into the
    /// mesh.
    pub(crate) fn note_withdrawal(&mut self, mesh: &Mesh) {
        let is_unread = self.own.is_merging && !self.has_recalled;
        self.own.is_drained = mesh.has_successor() && !is_unread;
        if self.own.is_drained {
            self.evidence.drained_as = Some(mesh.me.0);
        }
    }

    /// Renews this node's statement of who has its copies. `is_settled` tells whether all of this
    /// node's data has reached its owners, and has complete replicas unless this node is alone.
    pub(crate) fn renew_statement(
        &mut self,
        mesh: &Mesh,
        holdings: Holdings,
        is_settled: impl FnOnce() -> bool,
        now: Time,
    ) {
        self.own.note_writes(mesh, holdings.writes);
        let old = &self.own.stated;
        let Placement {
            site,
            reach,
            is_empty,
        } = mesh.placement();
        let (released, unreleased): (Vec<_>, Vec<_>) = self
            .processes
            .iter()
            .filter(|(_, it)| it.away.is_some() && !it.record.statement.is_drained)
            .partition(|(id, it)| !it.was_live || old.released.contains(id));
        let mut new = Statement {
            version: old.version,
            name: old.name.clone(),
            stored: self.own.stored,
            site,
            reach: reach.min(old.reach),
            is_empty: is_empty && old.is_empty,
            is_drained: self.own.is_drained,
            has_only_copy: false,
            is_merging: false,
            released: released.into_iter().map(|(id, _)| *id).collect(),
            sources: holdings.sources,
            overdue: BTreeSet::new(),
        };
        if self.is_unused() {
            new.released.insert(mesh.me);
        }

        let is_wide = !unreleased.is_empty() || reach != new.reach || is_empty != new.is_empty;
        let may_narrow =
            mesh.has_successor() && (is_wide || self.own.was_alone || self.own.is_merging);
        let is_placed = mesh.has_successor() || mesh.is_in_ring();
        let is_due = may_narrow || (is_placed && self.has_unmerged_predecessor());
        let is_settled = is_due && !mesh.was_away() && is_settled();
        if is_settled && may_narrow {
            new.reach = reach;
            new.is_empty = is_empty;
            self.own.was_alone = false;
            self.own.is_merging = false;
            new.released
                .extend(unreleased.into_iter().map(|(id, _)| *id));
        }

        let is_source = self
            .live()
            .any(|it| it.record.statement.sources.contains(&mesh.me));
        new.has_only_copy = self.own.was_alone || is_source;
        new.is_merging = self.own.is_merging;
        new.overdue = self
            .own
            .await_overdue(holdings.overdue, mesh.awake_time(now));
        self.publish(mesh, new);
        self.note_restart_of_self(self.own.stored, is_settled);
    }

    /// Makes `new` this node's statement of who has its copies, and schedules it for sending if it
    /// has changed. Does nothing while nobody can link to this node, because the peers would miss
    /// later updates of the statement.
    fn publish(&mut self, mesh: &Mesh, mut new: Statement) {
        let attested = self.attest(mesh);
        let own = &mut self.own;
        let is_changed = new != own.stated || attested != own.attested;
        let is_new = is_changed || new.version == 0 || own.suspected_at != mesh.suspected_at;
        if is_new && !new.name.is_empty() && !mesh.is_unreachable() {
            new.version += 1;
            self.changes += 1;
            own.stated = new;
            own.shared = self.changes;
            own.suspected_at = mesh.suspected_at;
            own.attested = attested;
        }
    }

    fn has_unmerged_predecessor(&self) -> bool {
        let mut earlier = self.away().filter(|it| it.name() == self.own.stated.name);
        earlier.any(|it| it.may_return())
    }

    /// Notes that this node's earlier processes have ended, and that this process has found their
    /// disk in the state `stored`. `is_settled` means that the disk's data has reached its owners
    /// and replicas.
    pub(super) fn note_restart_of_self(&mut self, stored: Stored, is_settled: bool) {
        let processes = self.processes.values_mut();
        let name = &self.own.stated.name;
        for process in processes.filter(|it| !name.is_empty() && it.record.name() == name) {
            let before = process.record.fate;
            let successor = match before.successor {
                None | Some(Stored::NoDisk) => Some(stored),
                Some(_) => None,
            };

            process.record.fate = before.union(Fate {
                has_ended: true,
                successor,
                is_merged: is_settled && stored == Stored::Intact,
                ..before
            });
            if process.record.fate != before {
                process.share(&mut self.changes);
            }
        }
    }
}
