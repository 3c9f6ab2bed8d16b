//! The members that the mesh has known since it last restarted as a whole.

use std::collections::BTreeMap;

use crate::mesh::{Instance, Time};

/// Beyond this number, the name that was seen longest ago is forgotten. That can only cause a
/// needless wait.
const MAX_NAMES: usize = 512;

/// The names of the members that the mesh has known. Nodes pass the roster on, so it lasts for as
/// long as any node runs.
///
/// Invariant: the first process that is noted for a name is never replaced.
#[derive(Debug, Default)]
pub(super) struct Roster {
    members: BTreeMap<String, Entry>,
}

#[derive(Debug, Default)]
struct Entry {
    /// The member's first known process; `None` if only a disk has remembered its name.
    process: Option<Instance>,
    seen_at: Time,
}

impl Roster {
    pub(super) fn note(&mut self, name: &str, process: Option<Instance>, seen_at: Time) {
        let entry = self.members.entry(name.into()).or_default();
        entry.process = entry.process.or(process);
        entry.seen_at = entry.seen_at.max(seen_at);
        if self.members.len() > MAX_NAMES
            && let Some((oldest, _)) = self.members.iter().min_by_key(|it| it.1.seen_at)
        {
            let oldest = oldest.clone();
            self.members.remove(&oldest);
        }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.members.contains_key(name)
    }

    pub(super) fn first_process(&self, name: &str) -> Option<Instance> {
        self.members.get(name)?.process
    }

    pub(super) fn to_list(&self) -> Vec<(String, Option<Instance>)> {
        let members = self.members.iter();
        members
            .map(|(name, it)| (name.clone(), it.process))
            .collect()
    }
}
