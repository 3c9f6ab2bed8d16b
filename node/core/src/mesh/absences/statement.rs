//! The statement of this process about who may have its second copies. The process adds partners at
//! once, and removes them only when all its copies have complete replicas.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};

use super::record::Fate;
use super::{Absences, Attestation, Stored};
use crate::mesh::placement::{Distance, Site};
use crate::mesh::timers::DATA_LOST_AFTER;
use crate::mesh::{Awake, Instance, Mesh, Time};

/// A process's statement of who may have its second copies. These *partners* are all processes at
/// least `reach` away, except the `released` ones. So a join changes no other statement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Statement {
    /// Rises with each new statement of the process; 0 if it has stated nothing.
    pub(super) version: u64,
    pub(super) name: String,
    pub(super) stored: Stored,
    site: Site,
    /// The least distance between the process and a node that has one of its replicas.
    reach: Distance,
    /// The process has no copies, because it has weight 0.
    pub(super) is_empty: bool,
    /// The process has handed off all its data.
    pub(super) is_drained: bool,
    pub(super) has_only_copy: bool,
    /// The process has started with data from its disk that the owners may still lack.
    pub(super) is_merging: bool,
    /// The absent processes whose shared data has new replicas. A process without a disk also lists
    /// itself until it has a queue or a value, because older nodes would not pass on a new field.
    pub(super) released: BTreeSet<Instance>,
    /// The peers with the only copy of values for which the stating process lacks the memory.
    sources: BTreeSet<Instance>,
    /// The live peers that have not answered a claim of the stating process in time.
    pub(super) overdue: BTreeSet<Instance>,
}

/// What the core knows about the data of this node.
#[derive(Debug)]
pub(crate) struct Holdings {
    /// A number that grows when this node stores values or commits tasks for its own clients.
    pub(crate) writes: u64,
    pub(crate) sources: BTreeSet<Instance>,
    pub(crate) overdue: BTreeSet<Instance>,
}

/// This process's own statement, and the facts from which the next version is made.
///
/// Invariant: the version rises with each change of the statement or the attestation, and after
/// each suspicion.
#[derive(Debug, Default)]
pub(super) struct Own {
    stated: Statement,
    pub(super) attested: Attestation,
    /// This node may have acked data while no other node could take a replica.
    was_alone: bool,
    /// This node has had a queue or a value.
    is_used: bool,
    is_merging: bool,
    is_drained: bool,
    stored: Stored,
    /// [`Holdings::writes`] at the last check, if this node was alone then.
    writes: Option<u64>,
    /// The peers that have not answered a claim, each with the time when its values count as lost.
    overdue: BTreeMap<Instance, Awake>,
    suspected_at: Option<Time>,
    /// The value of `Absences::changes` when the own statement last became due for the peers.
    pub(super) shared: u64,
}

impl Statement {
    /// Whether two processes are far enough apart for either to place replicas at the other.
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

    /// Tracks `all`, the peers that have not answered this node's claim for values in time. Returns
    /// those whose values do not count as lost yet.
    fn await_overdue(&mut self, all: BTreeSet<Instance>, awake: Awake) -> BTreeSet<Instance> {
        let until = |it| {
            self.overdue
                .get(&it)
                .copied()
                .unwrap_or(awake + DATA_LOST_AFTER)
        };
        self.overdue = all.into_iter().map(|it| (it, until(it))).collect();
        let awaited = self.overdue.iter().filter(|it| awake < *it.1);
        awaited.map(|it| *it.0).collect()
    }

    /// Notes whether this node may have an only copy. Being alone behind a cut counts only if the
    /// node acks something there. Otherwise, its peers would needlessly wait when it next goes.
    fn note_writes(&mut self, mesh: &Mesh, writes: u64) {
        let is_alone = !mesh.has_successor();
        let serves = mesh.is_in_ring() || mesh.stops_on_disk();
        self.was_alone |= is_alone && serves && !mesh.is_split();
        self.was_alone |= self.writes.is_some_and(|it| it != writes);
        self.writes = is_alone.then_some(writes);
    }
}

impl Absences {
    /// This node has opened its disk.
    pub(crate) fn note_stored(&mut self, stored: Stored, has_data: bool, was_alone: bool) {
        let own = &mut self.own;
        (own.stored, own.is_merging, own.was_alone) = (stored, has_data, was_alone);
    }

    /// Whether this node states that it has never had a queue or a value.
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

    /// Marks this node as drained, unless no other node stays, or its disk was never merged.
    pub(crate) fn note_withdrawal(&mut self, mesh: &Mesh) {
        let is_unread = self.own.is_merging && !self.has_recalled;
        self.own.is_drained = mesh.has_successor() && !is_unread;
        self.evidence.drained_as = self
            .own
            .is_drained
            .then_some(mesh.me.0)
            .or(self.evidence.drained_as);
    }

    /// Renews this node's statement. `is_settled` says whether its copies are at their owners, and
    /// have complete replicas if another node stays.
    pub(crate) fn state(
        &mut self,
        mesh: &Mesh,
        holdings: Holdings,
        is_settled: impl FnOnce() -> bool,
        now: Time,
    ) {
        self.own.note_writes(mesh, holdings.writes);
        let (old, (site, reach, is_empty)) = (&self.own.stated, mesh.placement());
        let away = self.processes.iter().filter(|it| it.1.away.is_some());
        let away = away.filter(|it| !it.1.record.statement.is_drained);
        let (released, unreleased): (Vec<_>, Vec<_>) =
            away.partition(|(id, it)| !it.was_live || old.released.contains(id));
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
            released: released.into_iter().map(|it| *it.0).collect(),
            sources: holdings.sources,
            overdue: BTreeSet::new(),
        };
        new.released.extend(self.is_unused().then_some(mesh.me));
        let is_wide = !unreleased.is_empty() || (reach, is_empty) != (new.reach, new.is_empty);
        let may_narrow =
            mesh.has_successor() && (is_wide || self.own.was_alone || self.own.is_merging);
        let is_placed = mesh.has_successor() || mesh.is_in_ring();
        let is_due = may_narrow || is_placed && self.has_unmerged_predecessor();
        let is_settled = is_due && !mesh.was_away() && is_settled();
        if is_settled && may_narrow {
            (new.reach, new.is_empty) = (reach, is_empty);
            (self.own.was_alone, self.own.is_merging) = (false, false);
            new.released.extend(unreleased.into_iter().map(|it| *it.0));
        }
        let is_source = self
            .live()
            .any(|it| it.record.statement.sources.contains(&mesh.me));
        (new.has_only_copy, new.is_merging) =
            (self.own.was_alone || is_source, self.own.is_merging);
        new.overdue = self
            .own
            .await_overdue(holdings.overdue, mesh.awake_time(now));
        self.publish(mesh, new);
        self.succeed(self.own.stored, is_settled);
    }

    /// Queues this node's statement of who has its copies for the peers, if it has changed. Does
    /// nothing while nobody can link to this node, because the statement could not be kept current.
    fn publish(&mut self, mesh: &Mesh, mut new: Statement) {
        let attested = self.attest(mesh);
        let own = &mut self.own;
        let is_changed = new != own.stated || attested != own.attested;
        let is_new = is_changed || new.version == 0 || own.suspected_at != mesh.suspected_at;
        if is_new && !new.name.is_empty() && !mesh.is_unreachable() {
            (new.version, self.changes) = (new.version + 1, self.changes + 1);
            (own.stated, own.shared, own.suspected_at) = (new, self.changes, mesh.suspected_at);
            own.attested = attested;
        }
    }

    fn has_unmerged_predecessor(&self) -> bool {
        let mut earlier = self.away().filter(|it| it.name() == self.own.stated.name);
        earlier.any(|it| it.may_return())
    }

    /// Notes in the records of this node's earlier processes that they have ended, and in which
    /// state this process has found the disk.
    pub(super) fn succeed(&mut self, stored: Stored, is_settled: bool) {
        let (all, name) = (self.processes.values_mut(), &self.own.stated.name);
        for it in all.filter(|it| !name.is_empty() && it.record.name() == name) {
            let before = it.record.fate;
            let is_open = before.successor.is_none_or(|it| it == Stored::NoDisk);
            it.record.fate = before.union(Fate {
                has_ended: true,
                successor: is_open.then_some(stored),
                is_merged: is_settled && stored == Stored::Intact,
                ..before
            });
            if it.record.fate != before {
                it.share(&mut self.changes);
            }
        }
    }
}
