//! The members that the mesh has known since it last restarted as a whole.

use std::collections::BTreeMap;

use crate::mesh::{Instance, Time};

/// How many names of past and present members a node remembers. Beyond that, it forgets the member
/// seen longest ago. At worst, a restarting node then waits needlessly for that member.
const MAX_NAMES: usize = 512;

/// The names of the members that the mesh has known. Nodes send this list to each other, so it
/// lasts for as long as any node runs.
///
/// Invariant: each name keeps the first process id that was noted for it.
#[derive(Debug, Default)]
pub(super) struct Roster {
    members: BTreeMap<String, Entry>,
}

#[derive(Debug, Default)]
struct Entry {
    /// The member's first known process. `None` if the member is known only from a list of names on
    /// some node's disk.
    process: Option<Instance>,
    seen_at: Time,
}

impl Roster {
    pub(super) fn note(&mut self, name: &str, process: Option<Instance>, seen_at: Time) {
        let entry = self.members.entry(name.into()).or_default();
        entry.process = entry.process.or(process);
        entry.seen_at = entry.seen_at.max(seen_at);
        if self.members.len() > MAX_NAMES
            && let Some((oldest, _)) = self.members.iter().min_by_key(|(_, entry)| entry.seen_at)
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
        self.members
            .iter()
            .map(|(name, it)| (name.clone(), it.process))
            .collect()
    }
}
