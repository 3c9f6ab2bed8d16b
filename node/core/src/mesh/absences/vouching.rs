//! With `min-copies = 2`, all acked data is on two disks, so none is missing while only one member
//! is absent.
//!
//! A node *vouches* for a member if it has seen that all the member's acked data has a replica. The
//! node stores that on its own disk. An absent member is *covered* when all other nodes are present
//! with their disks, and vouch for it. Reads do not wait for a covered member.

use std::collections::BTreeSet;

use super::{Absences, Attestation, Coverage, Process, Record, Stored};
use crate::mesh::Mesh;

impl Absences {
    /// The members that have not come back after a restart of the whole mesh, so gossip does not
    /// list them. Reads do not wait for them, because other disks have their data.
    pub fn unreturned(&self) -> &BTreeSet<String> {
        &self.unreturned
    }

    pub(crate) fn retain_vouched(&mut self, is_retained: impl Fn(&str) -> bool) {
        self.evidence.vouched.retain(|it| is_retained(it));
        // Remember a member's last met process also if this node tracks any process of that member.
        // `is_retained` can miss the member, because a new process can link before gossip lists it.
        let has_run = |name: &str| self.processes.values().any(|it| it.record.name() == name);
        self.evidence
            .lineage
            .retain_with_outdated(|it| is_retained(it) || has_run(it));
    }

    /// Decides for which members this node vouches that other disks have all their acked data.
    /// Returns the evidence to send to the peers.
    pub(super) fn attest(&mut self, mesh: &Mesh) -> Attestation {
        let mut attestation = Attestation {
            min_copies: if mesh.needs_replica() { 2 } else { 1 },
            has_recalled: self.has_recalled,
            ..Attestation::default()
        };
        if self.own.stored() == Stored::NoDisk {
            return attestation;
        }

        let open: BTreeSet<_> = self
            .away()
            .filter(|it| self.is_open(it))
            .map(|it| it.name().to_owned())
            .collect();
        let mut vouched = std::mem::take(&mut self.evidence.vouched);
        if self.misses_nothing(mesh) {
            let new = self.live().filter(|process| {
                let name = process.record.name();
                !vouched.contains(name) && !open.contains(name) && self.is_replicated(process)
            });
            vouched.extend(
                new.map(|it| it.record.name().to_owned())
                    .collect::<Vec<_>>(),
            );
        }

        for process in self.processes.values() {
            // Stop vouching that a member's data is on other disks if it may have data without a
            // replica. Ignore a process that has restarted with an empty disk, because it tells
            // nothing about the data on the member's former disk.
            let is_replacement = process.record.statement.stored != Stored::Intact
                && process.away.is_none()
                && (!self.has_recalled || open.contains(process.record.name()));
            if self.is_doubted(mesh, process) && !(is_replacement && process.needs_replica()) {
                vouched.remove(process.record.name());
            }
        }

        for peer in self.live().filter(|it| it.record.statement.version > 0) {
            // Stop vouching that a member's data is on other disks if any peer refuses to vouch for
            // that. The refusal then stays in effect even if that peer disappears.
            if !peer.record.has_disk() {
                vouched.clear();
            }
            let verdicts = peer.attestation.iter().flat_map(|it| &it.vouches);
            for (name, _) in verdicts.filter(|(_, vouches)| !**vouches) {
                vouched.remove(name);
            }
        }

        let others = open.iter().filter(|it| **it != self.own.statement().name);
        attestation.vouches = others
            .map(|it| (it.clone(), vouched.contains(it)))
            .collect();
        self.evidence.vouched = vouched;
        attestation
    }

    pub(super) fn misses_nothing(&self, mesh: &Mesh) -> bool {
        self.has_recalled && mesh.coverage() == Coverage::Complete && self.disks.is_empty()
    }

    /// Whether the live nodes may lack data of a process that is away.
    fn is_open(&self, record: &Record) -> bool {
        let is_merged = record.fate.is_merged && record.fate.successor == Some(Stored::Intact);
        !is_merged && !record.fate.is_accepted && self.had_last_copies(record)
    }

    /// Whether other live nodes have replicas of all data of the live `process`, and `process` acks
    /// no new data without a replica.
    fn is_replicated(&self, process: &Process) -> bool {
        let record = &process.record;
        let statement = &record.statement;
        process.needs_replica()
            && record.fate.has_joined
            && !statement.has_only_copy
            && !statement.is_merging
            && !self.away().any(|it| record.is_partner_of(it))
    }

    /// Whether this node must not vouch that other disks have all data of `process`. That is so if
    /// this node has met the process, which is its node's latest, and may have data without a
    /// replica.
    fn is_doubted(&self, mesh: &Mesh, process: &Process) -> bool {
        let statement = &process.record.statement;
        let fate = process.record.fate;
        let is_met = process.attestation.is_some()
            || process.was_live && (statement.version > 0 || process.away.is_some());
        // If the whole mesh stops, ignore that the process reports data without a replica. Every
        // node reports that then, although the replicas remain on the other nodes' disks.
        let is_mesh_stopping = mesh.is_leaving && self.evidence.drained_as.is_none();
        let is_alone = statement.has_only_copy && !is_mesh_stopping;
        is_met
            && fate.successor.is_none()
            && (!process.needs_replica() || statement.is_merging || is_alone)
    }

    /// Stops waiting for an absent member if all other nodes vouch that their disks have its data.
    /// The decision is never checked again. A later check would wrongly fail, because the data of a
    /// restarted node counts as having no replica until its disk is merged.
    pub(super) fn cover_vouched_members(&mut self) {
        let covered = self
            .own
            .attested
            .vouches
            .keys()
            .find(|it| self.is_vouched_by_all(it) && self.is_only_absent(it));
        for process in self.processes.values_mut().filter(|it| it.away.is_some()) {
            if covered.is_some_and(|name| name == process.record.name()) {
                let has_changed = process.record.fate.mark_covered();
                if has_changed {
                    process.share(&mut self.changes);
                }
            }

            let record = &process.record;
            let fate = record.fate;
            if fate.is_covered() && fate.successor.is_none() && record.statement.version == 0 {
                self.unreturned.insert(record.name().into());
            }
        }
        for it in self.processes.values().filter(|it| it.away.is_none()) {
            self.unreturned.remove(it.record.name());
        }
    }

    /// Whether all live nodes vouch that their disks have all acked data of the member `name`. At
    /// least two nodes must vouch. A single node's knowledge may be outdated: while it was down,
    /// the member may have placed replicas elsewhere, or changed to `min-copies = 1`.
    fn is_vouched_by_all(&self, name: &str) -> bool {
        let mut others = self.live().filter(|it| it.record.name() != name).peekable();
        self.has_recalled
            && self.evidence.vouched.contains(name)
            && others.peek().is_some()
            && others.all(|it| it.has_recalled() && it.vouches_for(name))
    }

    /// Whether `name` is the only absent member that matters: every node that may share copies with
    /// it is running with an intact disk.
    fn is_only_absent(&self, name: &str) -> bool {
        self.away().all(|record| {
            if record.name() == name {
                let is_alone = record.statement.has_only_copy && self.is_open(record);
                return !is_alone && record.fate.successor != Some(Stored::Lost);
            }
            let is_here = record.name() == self.own.statement().name
                || self.live().any(|live| live.record.name() == record.name());
            if is_here && record.fate.successor == Some(Stored::Intact) {
                return true;
            }

            record.fate.is_witnessed && !record.fate.is_covered() && !self.had_last_copies(record)
        })
    }
}

impl Process {
    fn needs_replica(&self) -> bool {
        self.attestation
            .as_ref()
            .is_some_and(|it| it.min_copies > 1)
    }

    fn has_recalled(&self) -> bool {
        self.attestation.as_ref().is_some_and(|it| it.has_recalled)
    }

    fn vouches_for(&self, name: &str) -> bool {
        let attestation = self.attestation.as_ref();
        attestation.is_some_and(|it| it.vouches.get(name) == Some(&true))
    }
}
