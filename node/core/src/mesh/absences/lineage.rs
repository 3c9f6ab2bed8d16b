//! Detects a member that restarts with an outdated data folder, such as a snapshot, or a disk that
//! was not mounted in the member's last run. Such a folder lacks recent replicas, so the mesh
//! cannot rely on it to have the data of an absent member.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{Absences, Stored};
use crate::mesh::{Instance, Time};

/// A data folder remembers this many of the processes that have used it. If a node restarts more
/// often while a peer is down, the peer recognizes none of them, and considers the folder outdated.
const MAX_PROCESSES: usize = 8;

/// Replaces a member's process id in `Lineage::met` once its folder is reported as outdated. So the
/// disk remembers the report, in a form that earlier releases can read.
const OUTDATED: u64 = 0;

/// The processes that have used a data folder, and the processes of other members that they met.
/// Nodes compare these lists to detect an outdated folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub(crate) struct Lineage {
    /// The processes that have used this data folder, latest first.
    own: Vec<u64>,
    /// For each other member by name, the id of its latest process that this data folder's node has
    /// met, or [`OUTDATED`].
    met: BTreeMap<String, u64>,
}

impl Lineage {
    pub(super) fn begin(&mut self, process: Instance) {
        self.own.insert(0, process.0);
        self.own.truncate(MAX_PROCESSES);
    }

    pub(super) fn retain(&mut self, is_retained: impl Fn(&str) -> bool) {
        self.met.retain(|name, _| is_retained(name));
    }

    /// Like [`Lineage::retain`], but a folder stays reported as outdated while its node is away.
    pub(super) fn retain_with_outdated(&mut self, is_retained: impl Fn(&str) -> bool) {
        self.met
            .retain(|name, process| *process == OUTDATED || is_retained(name));
    }

    /// The members whose folders are reported as outdated, until an operator accepts the loss.
    pub(super) fn outdated(&self) -> impl Iterator<Item = &String> {
        self.met
            .iter()
            .filter(|(_, process)| **process == OUTDATED)
            .map(|(name, _)| name)
    }

    fn is_outdated(&self, name: &str) -> bool {
        self.met.get(name) == Some(&OUTDATED)
    }

    /// Whether the data folder of member `name`, which `other` describes, is outdated. It is if
    /// `self` has last met that member as a process that `other` does not list as a user of the
    /// folder.
    fn outdates(&self, name: &str, other: &Self) -> bool {
        self.met.get(name).is_some_and(|it| !other.own.contains(it))
    }
}

impl Absences {
    /// Checks whether the data folder of `peer` or of this node is outdated. If so, replicas may be
    /// missing, so this node no longer vouches that any member's data is on other disks. Each node
    /// checks both folders, because it could act before it hears the other node's result.
    pub(super) fn compare_folders(&mut self, peer: Instance, now: Time) {
        let Some(process) = self.processes.get(&peer) else {
            return;
        };
        let Some(attestation) = &process.attestation else {
            return;
        };

        let statement = &process.record.statement;
        let local = &mut self.evidence.lineage;
        let remote = &attestation.lineage;
        let is_remote_outdated =
            statement.stored == Stored::Intact && local.outdates(&statement.name, remote);
        // A folder also forgets the runs that came long before, while this node was down.
        let has_seen_run = |it: &u64| self.informants.contains(&Instance(*it));
        let is_sure = remote.own.len() < MAX_PROCESSES
            || local.met.get(&statement.name).is_some_and(has_seen_run);
        if is_remote_outdated && is_sure && !local.is_outdated(&statement.name) {
            let others = local.outdated().count();
            for name in self.replaced.note_outdated(&statement.name, others, now) {
                local.met.insert(name, OUTDATED);
            }
        }

        let is_local_outdated = self.own.stored() == Stored::Intact
            && remote.outdates(&self.own.statement().name, local);
        // A process that still waits for its mesh has written nothing, not even its own id.
        let has_begun = attestation.has_recalled || statement.stored == Stored::NoDisk;
        if self.own.stored() != Stored::NoDisk && has_begun && !local.is_outdated(&statement.name) {
            local.met.insert(statement.name.clone(), peer.0);
        }
        if is_remote_outdated || is_local_outdated {
            self.evidence.vouched.clear();
        }
    }

    /// Ends the report of outdated folders. Returns the names of their members.
    pub(super) fn accept_outdated(&mut self) -> Vec<String> {
        let names = self.outdated();
        for name in &names {
            let live = self.live().find(|it| it.record.name() == name);
            match live.map(|it| it.record.process) {
                Some(process) => self.evidence.lineage.met.insert(name.clone(), process.0),
                None => self.evidence.lineage.met.remove(name),
            };
        }
        names
    }
}
