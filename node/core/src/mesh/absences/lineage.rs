//! Notices a member that returns with an outdated folder, such as a snapshot or a disk that was not
//! mounted in its last run. That folder lacks replicas, so it cannot cover an absent member.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{Absences, Stored};
use crate::mesh::Instance;

/// If a node restarts more often while a peer is down, that peer takes its folder for outdated.
const MAX_PROCESSES: usize = 8;

/// Which processes a folder has served, and which ones it has met.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub(crate) struct Lineage {
    /// The latest comes first.
    own: Vec<u64>,
    /// The last process of each member.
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

    /// Whether this folder has met a process of a member that did not use the `other` folder.
    fn outdates(&self, name: &str, other: &Self) -> bool {
        self.met.get(name).is_some_and(|it| !other.own.contains(it))
    }
}

impl Absences {
    /// A peer has sent its attestation. Both nodes compare, because either could cover a member
    /// before it hears the other's verdict.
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
