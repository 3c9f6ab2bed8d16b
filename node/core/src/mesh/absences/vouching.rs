//! With `min-copies = 2`, all acked data is on two disks, so one absent member has no last copies.
//!
//! A node *vouches* for a member if it has seen that all the member's acked data has a replica. Its
//! disk remembers that. An absent member is *covered* when all other disks are here and vouch.

use std::collections::BTreeSet;

use super::{Absences, Attestation, Coverage, Process, Record, Stored};
use crate::mesh::Mesh;

impl Absences {
    /// The absent members that nobody waits for, because other disks have their data, and that
    /// gossip does not list, because the whole mesh has restarted.
    pub fn unreturned(&self) -> &BTreeSet<String> {
        &self.unreturned
    }

    pub(crate) fn retain_vouched(&mut self, keeps: impl Fn(&str) -> bool) {
        self.evidence.vouched.retain(|it| keeps(it));
        // Also keep the history of each member with a known process, because a new process can link
        // to this node before gossip lists it.
        let has_run = |name: &str| self.processes.values().any(|it| it.record.name() == name);
        self.evidence.lineage.retain(|it| keeps(it) || has_run(it));
    }

    /// Decides for which members this node vouches that other disks have all their acked data.
    pub(super) fn attest(&mut self, mesh: &Mesh) -> Attestation {
        let mut attestation = Attestation {
            min_copies: 1 + u8::from(mesh.needs_replica()),
            has_recalled: self.has_recalled,
            ..Attestation::default()
        };
        if self.own.stored() == Stored::NoDisk {
            return attestation;
        }
        let open = self.away().filter(|it| self.is_open(it));
        let open = BTreeSet::from_iter(open.map(|it| it.name().to_owned()));
        let mut vouched = std::mem::take(&mut self.evidence.vouched);
        if self.misses_nothing(mesh) {
            let new = self.live().filter(|it| {
                let name = it.record.name();
                !vouched.contains(name) && !open.contains(name) && self.is_replicated(it)
            });
            vouched.extend(Vec::from_iter(new.map(|it| it.record.name().to_owned())));
        }
        for it in self.processes.values() {
            // Stop vouching for a member that may have data without a replica. A process that has
            // started empty is no reason, because it tells nothing about its node's former disk.
            let is_replacement = it.record.statement.stored != Stored::Intact
                && it.away.is_none()
                && (!self.has_recalled || open.contains(it.record.name()));
            if self.is_doubted(mesh, it) && !(is_replacement && it.needs_replica()) {
                vouched.remove(it.record.name());
            }
        }
        for it in self.live().filter(|it| it.record.statement.version > 0) {
            // Stop vouching for a member if any peer refuses to, so that the refusal survives if
            // that peer goes away.
            vouched.retain(|name| it.record.has_disk() && it.vouches_for(name) != Some(false));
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
    fn is_open(&self, one: &Record) -> bool {
        let is_merged = one.fate.is_merged && one.fate.successor == Some(Stored::Intact);
        !is_merged && !one.fate.is_accepted && self.had_last_copies(one)
    }

    /// Whether other live nodes have all data of a live process, and will have all that it acks.
    fn is_replicated(&self, process: &Process) -> bool {
        let (one, statement) = (&process.record, &process.record.statement);
        process.needs_replica()
            && one.fate.has_joined
            && !statement.has_only_copy
            && !statement.is_merging
            && !self.away().any(|it| one.is_partner_of(it))
    }

    /// Whether this node must not vouch for a member, because it has met the member's last process,
    /// and that process may have an only copy.
    fn is_doubted(&self, mesh: &Mesh, process: &Process) -> bool {
        let (statement, fate) = (&process.record.statement, process.record.fate);
        let is_met = process.attestation.is_some()
            || process.was_live && (statement.version > 0 || process.away.is_some());
        // Ignore that the process was alone if the whole mesh stops. Every node is alone then, but
        // keeps its copies on its disk.
        let do_all_stop = mesh.is_leaving && self.evidence.drained_as.is_none();
        let is_alone = statement.has_only_copy && !do_all_stop;
        is_met
            && fate.successor.is_none()
            && (!process.needs_replica() || statement.is_merging || is_alone)
    }

    /// Stops waiting for an absent member if all other nodes vouch that their disks have its data.
    /// The decision is final: a later check would undo it, because returned disks count as having
    /// no replica until they are merged.
    pub(super) fn cover(&mut self) {
        let mut names = self.own.attested.vouches.keys();
        let covered = names.find(|it| self.is_vouched_by_all(it) && self.is_only_absent(it));
        for it in self.processes.values_mut().filter(|it| it.away.is_some()) {
            if covered.is_some_and(|name| name == it.record.name()) && it.record.fate.cover() {
                it.share(&mut self.changes);
            }
            let (one, fate) = (&it.record, it.record.fate);
            if fate.is_covered() && fate.successor.is_none() && one.statement.version == 0 {
                self.unreturned.insert(one.name().into());
            }
        }
        for it in self.processes.values().filter(|it| it.away.is_none()) {
            self.unreturned.remove(it.record.name());
        }
    }

    /// Whether all live nodes vouch for a member. They must be at least two: while a single node
    /// was down, the member may have got another partner, or `min-copies = 1`.
    fn is_vouched_by_all(&self, name: &str) -> bool {
        let mut others = self.live().filter(|it| it.record.name() != name).peekable();
        self.has_recalled
            && self.evidence.vouched.contains(name)
            && others.peek().is_some()
            && others.all(|it| it.has_recalled() && it.vouches_for(name) == Some(true))
    }

    /// Whether every node that may share copies with a member is here with its disk.
    fn is_only_absent(&self, name: &str) -> bool {
        self.away().all(|it| {
            if it.name() == name {
                let is_alone = it.statement.has_only_copy && self.is_open(it);
                return !is_alone && it.fate.successor != Some(Stored::Lost);
            }
            let is_here = it.name() == self.own.statement().name
                || self.live().any(|live| live.record.name() == it.name());
            is_here && it.fate.successor == Some(Stored::Intact)
                || it.fate.is_witnessed && !it.fate.is_covered() && !self.had_last_copies(it)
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

    fn vouches_for(&self, name: &str) -> Option<bool> {
        self.attestation.as_ref()?.vouches.get(name).copied()
    }
}
