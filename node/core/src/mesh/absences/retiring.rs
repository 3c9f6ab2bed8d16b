//! A member that has handed everything off is *retired*: no disk waits for it.
//!
//! The retired node's own disk still names the members of that time, because they have its data.
//! That list is *superseded* when the node meets a witness of its drain, whose list is later.

use super::{Absences, Stored};
use crate::mesh::{Instance, Mesh};

/// How many retired members a disk remembers. The list is short, because each batch writes it.
/// Dropping an entry only causes a needless wait.
const MAX_RETIRED: usize = 64;

impl Absences {
    /// Whether the member list on this node's disk no longer counts, because a peer that saw this
    /// node's last drain has a later list.
    pub(crate) fn is_superseded(&self) -> bool {
        self.is_superseded
    }

    /// Evaluates a peer's statement: the peer may have retired, or have seen this node's last
    /// drain.
    pub(super) fn review_retired(&mut self, mesh: &Mesh, peer: Instance) {
        let Some(process) = self.processes.get(&peer) else {
            return;
        };
        // Note that no restart has to wait for a drained peer. Not so if this node stops too, or if
        // a member has no disk, because the peer then leaves its copies on its own disk.
        let mut others = mesh.live().iter().filter(|it| **it != peer);
        if process.record.statement.is_drained
            && !mesh.is_leaving
            && self.misses_nothing(mesh)
            && others.all(|it| mesh.has_disk(*it))
        {
            let (retired, name) = (&mut self.evidence.retired, process.record.name());
            retired.retain(|it| it.0 != name);
            retired.push((name.into(), peer.0));
            retired.drain(..retired.len().saturating_sub(MAX_RETIRED));
            self.evidence.is_last = mesh.current().all(|it| self.evidence.is_retired(it));
        }
        let witness = process.attestation.as_ref().filter(|it| it.has_recalled);
        if let Some((witness, drained)) = witness.zip(self.drained_predecessor)
            && witness.retired.contains(&Instance(drained))
            && !std::mem::replace(&mut self.is_superseded, true)
        {
            self.withdraw_records();
        }
    }

    /// Stops waiting for the absent members that this node knows only from its disk, and tells the
    /// peers. Readers still wait for the disks that are being merged.
    fn withdraw_records(&mut self) {
        self.unmet.clear();
        let intact = self.live().map(|it| &it.record.statement);
        let intact = intact.filter(|it| it.stored == Stored::Intact);
        let returned = Vec::from_iter(intact.map(|it| it.name.clone()));
        for (id, it) in &mut self.processes {
            let statement = &mut it.record.statement;
            if *id == remembered_process(&statement.name, self.drained_predecessor)
                && !returned.contains(&statement.name)
            {
                (statement.version, statement.is_drained) = (1, true);
                it.share(&mut self.changes);
            }
        }
    }
}

/// A made-up id for the unknown last process of a member that the disk remembers. A node that has
/// `drained` derives other ids, so that withdrawing its records leaves those of other nodes alone.
pub(super) fn remembered_process(name: &str, drained: Option<u64>) -> Instance {
    let hash = blake3::hash(name.as_bytes());
    let id = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    Instance(u64::from_be_bytes(*id) ^ drained.unwrap_or(0))
}
