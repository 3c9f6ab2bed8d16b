//! Evidence that no data is missing although a member is absent. Nodes store it on their disks, and
//! send it to their peers.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::Absences;
use super::lineage::Lineage;
use crate::mesh::Instance;

/// The facts on this node's disk which show that other nodes have the data of certain members.
/// After a restart, the mesh need not wait for those members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// The members for which this node has seen that all their acked data is also on other disks.
    pub(crate) vouched: BTreeSet<String>,
    /// The members that have drained completely, oldest first, each with the id of the process that
    /// drained.
    pub(crate) retired: Vec<(String, u64)>,
    /// The id of this node's last process that drained completely. Cleared when a later process of
    /// this node meets a peer.
    pub(crate) drained_as: Option<u64>,
    /// All other members have drained completely. So after a restart, this node need not wait for
    /// data from its seed addresses.
    pub(crate) is_last: bool,
    pub(crate) lineage: Lineage,
}

/// A node's evidence on whether absent members have data that is missing. The node sends it to each
/// peer with its statement of who has its copies. Peers never pass the evidence on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Attestation {
    pub(crate) min_copies: u8,
    /// The sender has a disk, and has already reported which of the members listed on that disk are
    /// absent.
    pub(super) has_recalled: bool,
    /// The absent members that may have had the last copy of some data. The flag is true if the
    /// sender vouches that other disks have all acked data of that member.
    pub(super) vouches: BTreeMap<String, bool>,
    /// The processes that the sender has seen drain completely.
    pub(super) retired: Vec<Instance>,
    pub(super) lineage: Lineage,
}

impl Evidence {
    pub(super) fn is_retired(&self, process: Instance) -> bool {
        self.retired.iter().any(|(_, id)| *id == process.0)
    }
}

impl Absences {
    pub(crate) fn evidence(&self) -> &Evidence {
        &self.evidence
    }

    /// Loads the evidence about other members that this node has read from its disk at the start.
    /// Also notes that the process `me` now uses this data folder.
    pub(crate) fn note_evidence(&mut self, mut evidence: Evidence, me: Instance) {
        evidence.lineage.begin(me);
        if evidence.is_last {
            self.seeds = Some(Default::default());
        }
        self.drained_predecessor = evidence.drained_as;
        self.evidence = evidence;
    }

    /// Builds the evidence about absent members that this node sends to `peer`. Its lists of
    /// drained and previously met processes are cut down to those of `peer`'s own node. Returns
    /// `None` until this node has first stated who has its copies.
    pub(crate) fn attestation_for(&self, peer: Instance) -> Option<Attestation> {
        let name = self.processes.get(&peer).map_or("", |it| it.record.name());
        let retired = self
            .evidence
            .retired
            .iter()
            .filter(|(member, _)| name.is_empty() || member == name);
        let mut lineage = self.evidence.lineage.clone();
        lineage.retain(|it| name.is_empty() || it == name);

        // Tell the peer that other disks have a member's data only if this node still vouches for
        // that. `attested` dates from this node's last statement, so it may be outdated.
        let mut vouches = self.own.attested.vouches.clone();
        for (member, is_vouched) in &mut vouches {
            *is_vouched &= self.evidence.vouched.contains(member);
        }
        (self.own.statement().version > 0).then(|| Attestation {
            lineage,
            vouches,
            retired: retired.map(|(_, id)| Instance(*id)).collect(),
            ..self.own.attested.clone()
        })
    }
}
