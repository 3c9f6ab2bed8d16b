//! Proof that the mesh need not wait for an absent member, as stored on disks and sent on links.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::Absences;
use super::lineage::Lineage;
use crate::mesh::Instance;

/// The facts on a disk that spare a restarted mesh the wait for some absent members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// The members whose acked data is also on the disks of others: see `vouching`.
    pub(crate) vouched: BTreeSet<String>,
    /// The last process of each member that has handed everything off, oldest first.
    pub(crate) retired: Vec<(String, u64)>,
    /// This node's last fully drained process. Cleared when a later process meets a member.
    pub(crate) drained_as: Option<u64>,
    /// All other members are retired, so no seed has any data.
    pub(crate) is_last: bool,
    pub(crate) lineage: Lineage,
}

/// The facts that a process sends along with its statement. Unlike statements, they are never
/// passed on to third nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Attestation {
    pub(crate) min_copies: u8,
    /// The sender has a disk, and has sent the records of the absent members that it remembers.
    pub(super) has_recalled: bool,
    /// The absent members that may have had last copies, and for each whether the sender vouches
    /// that other disks have all its acked data.
    pub(super) vouches: BTreeMap<String, bool>,
    /// The processes that the sender has seen drain completely.
    pub(super) retired: Vec<Instance>,
    pub(super) lineage: Lineage,
}

impl Evidence {
    pub(super) fn is_retired(&self, process: Instance) -> bool {
        self.retired.iter().any(|it| it.1 == process.0)
    }
}

impl Absences {
    pub(crate) fn evidence(&self) -> &Evidence {
        &self.evidence
    }

    /// This node has opened a disk with this evidence.
    pub(crate) fn note_evidence(&mut self, mut evidence: Evidence, me: Instance) {
        evidence.lineage.begin(me);
        if evidence.is_last {
            self.seeds = Some(Default::default());
        }
        (self.drained_predecessor, self.evidence) = (evidence.drained_as, evidence);
    }

    /// The evidence about absent members that this node sends to `peer` with its statement. Of the
    /// facts about earlier processes of other members, it has only those about the peer's node.
    /// `None` before this node's first statement.
    pub(crate) fn attestation_for(&self, peer: Instance) -> Option<Attestation> {
        let name = self.processes.get(&peer).map_or("", |it| it.record.name());
        let retired = self.evidence.retired.iter();
        let retired = retired.filter(|it| name.is_empty() || it.0 == name);
        let mut lineage = self.evidence.lineage.clone();
        lineage.retain(|it| name.is_empty() || it == name);
        // Send a member as fully replicated only if this node still vouches for that. It may have
        // stopped since its last statement.
        let mut vouches = self.own.attested.vouches.clone();
        for (member, is_vouched) in &mut vouches {
            *is_vouched &= self.evidence.vouched.contains(member);
        }
        (self.own.statement().version > 0).then(|| Attestation {
            lineage,
            vouches,
            retired: retired.map(|it| Instance(it.1)).collect(),
            ..self.own.attested.clone()
        })
    }
}
