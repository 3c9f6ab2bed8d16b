//! Proof that the mesh need not wait for an absent member, as stored on disks and sent on links.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::Absences;
use super::lineage::Lineage;
use crate::mesh::Instance;

/// The facts that outlast a process. A disk without them proves nothing.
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

/// The facts that accompany the statement of a process. No node passes them on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Attestation {
    pub(crate) min_copies: u8,
    /// It has a disk, and has sent the records of the absent members that this disk remembers.
    pub(super) has_recalled: bool,
    /// The absent members that may have had last copies, and whether it vouches for each.
    pub(super) vouches: BTreeMap<String, bool>,
    /// Processes whose complete drain it has seen.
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

    /// A peer needs only the facts about its own node. Returns `None` before the first statement.
    pub(crate) fn attestation_for(&self, peer: Instance) -> Option<Attestation> {
        let name = self.processes.get(&peer).map_or("", |it| it.record.name());
        let retired = self.evidence.retired.iter();
        let retired = retired.filter(|it| name.is_empty() || it.0 == name);
        let mut lineage = self.evidence.lineage.clone();
        lineage.retain(|it| name.is_empty() || it == name);
        // A doubt may have come up since the last statement.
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
