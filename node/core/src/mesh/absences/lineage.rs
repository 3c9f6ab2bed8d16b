//! Notices a member that returns with an outdated folder, such as a snapshot or a disk that was not
//! mounted in its last run. That folder lacks replicas, so it cannot cover an absent member.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{Absences, Stored};
use crate::mesh::Instance;

/// How many of its own processes a data folder remembers. If a node restarts more often while a
/// peer is down, that peer considers the node's folder outdated.
const MAX_PROCESSES: usize = 8;

/// The processes that have used a data folder, and the processes of other members that they met.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub(crate) struct Lineage {
    /// The processes that have used this data folder, latest first.
    own: Vec<u64>,
    /// The last process of each member that this data folder's node has met.
    met: BTreeMap<String, u64>,
}

impl Lineage {
    pub(super) fn begin(&mut self, process: Instance) {
        self.own.insert(0, process.0);
        self.own.truncate(MAX_PROCESSES);
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.met.retain(|name, _| keeps(name));
    }

    /// Whether `other`, the data folder of member `name`, is outdated: the last process of that
    /// member that this folder knows is not among those that used `other`.
    fn outdates(&self, name: &str, other: &Self) -> bool {
        self.met.get(name).is_some_and(|it| !other.own.contains(it))
    }
}

impl Absences {
    /// Stops vouching for any member if a peer's attestation shows that its data folder or this
    /// node's is outdated. Both nodes check, because either could act before it hears the other.
    pub(super) fn compare_folders(&mut self, peer: Instance) {
        let Some(process) = self.processes.get(&peer) else {
            return;
        };
        let (Some(attestation), statement) = (&process.attestation, &process.record.statement)
        else {
            return;
        };
        let (ours, theirs) = (&mut self.evidence.lineage, &attestation.lineage);
        let is_outdated = statement.stored == Stored::Intact
            && ours.outdates(&statement.name, theirs)
            || self.own.stored() == Stored::Intact
                && theirs.outdates(&self.own.statement().name, ours);
        if self.own.stored() != Stored::NoDisk {
            ours.met.insert(statement.name.clone(), peer.0);
        }
        if is_outdated {
            self.evidence.vouched.clear();
        }
    }
}
