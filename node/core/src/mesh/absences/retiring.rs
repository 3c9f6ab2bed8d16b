//! A member that has drained completely is *retired*: restarting nodes do not wait for it.
//!
//! The retired node's own disk still lists the members from the time of its drain, because they
//! have its data. If that node starts again, it waits for them, until it meets a peer that saw the
//! drain. That peer has a newer list of members, which *supersedes* the list on the disk.

use super::{Absences, Stored};
use crate::mesh::{Instance, Mesh};

/// How many completely drained members a disk remembers. The list is short, because each batch
/// writes it. If an entry is dropped, a restart only waits needlessly for that member.
const MAX_RETIRED: usize = 64;

impl Absences {
    /// Whether this node no longer waits for the members that its disk lists. That is so once it
    /// has met a peer that saw this node's last drain, because that peer's list of members is
    /// newer.
    pub(crate) fn is_superseded(&self) -> bool {
        self.is_superseded
    }

    /// Notes whether `peer` has drained completely, so that no restart waits for it. If `peer` has
    /// seen this node's own last drain, also stops waiting for the members that this node's disk
    /// lists.
    pub(super) fn review_retired(&mut self, mesh: &Mesh, peer: Instance) {
        let Some(process) = self.processes.get(&peer) else {
            return;
        };

        // Remember that the peer has drained, so that no restart waits for it. Skip this if this
        // node drains too, or if a member has no disk. The peer then parks its copies on its own
        // disk, which may still be needed.
        let mut others = mesh.live().iter().filter(|it| **it != peer);
        if process.record.statement.is_drained
            && !mesh.is_leaving
            && self.misses_nothing(mesh)
            && others.all(|it| mesh.has_disk(*it))
        {
            let retired = &mut self.evidence.retired;
            let name = process.record.name();
            retired.retain(|(member, _)| member != name);
            retired.push((name.into(), peer.0));
            retired.drain(..retired.len().saturating_sub(MAX_RETIRED));
            self.evidence.is_last = mesh.current().all(|it| self.evidence.is_retired(it));
        }

        if let Some(attestation) = &process.attestation
            && attestation.has_recalled
            && let Some(drained) = self.drained_predecessor
            && attestation.retired.contains(&Instance(drained))
            && !self.is_superseded
        {
            self.is_superseded = true;
            self.withdraw_records();
        }
    }

    /// Stops waiting for the absent members that this node knows only from its disk, and tells the
    /// peers. Reads still wait for members that have returned, until their disks are merged.
    fn withdraw_records(&mut self) {
        self.unmet.clear();
        let intact = self
            .live()
            .map(|it| &it.record.statement)
            .filter(|it| it.stored == Stored::Intact);
        let returned: Vec<_> = intact.map(|it| it.name.clone()).collect();
        for (id, process) in &mut self.processes {
            let statement = &mut process.record.statement;
            if *id == remembered_process(&statement.name, self.drained_predecessor)
                && !returned.contains(&statement.name)
            {
                statement.version = 1;
                statement.is_drained = true;
                process.share(&mut self.changes);
            }
        }
    }
}

/// Derives a placeholder process id for a member that this node's disk knows only by `name`.
/// `drained` is this node's earlier process, if that drained completely. It makes the id unique to
/// this node, which can then retract its report of the absent member without affecting the reports
/// of other nodes.
pub(super) fn remembered_process(name: &str, drained: Option<u64>) -> Instance {
    let hash = blake3::hash(name.as_bytes());
    let id = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    Instance(u64::from_be_bytes(*id) ^ drained.unwrap_or(0))
}
