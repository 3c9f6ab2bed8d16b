//! Recognizes nodes that have started without any memory of the mesh. They cannot know its groups.

use super::{Absences, Process, Stored};
use crate::mesh::{Instance, Mesh};

impl Absences {
    /// Whether this node has seeds or peers, but its disk knows nothing of a mesh.
    pub(crate) fn is_newcomer(&self) -> bool {
        let expects_mesh = self.has_silent_seeds() || self.live().next().is_some();
        expects_mesh && !self.remembers_members
    }

    /// Whether no running node remembers a mesh, although one may exist at a seed that is down.
    pub(crate) fn may_miss_mesh(&self) -> bool {
        self.lacks_seed && !self.remembers_members && self.live().all(Process::is_blank)
    }

    /// Whether `peer` has started beside this node without stored data, so that it brings no groups.
    pub(crate) fn brings_nothing(&self, peer: Instance) -> bool {
        self.processes.get(&peer).is_some_and(|it| {
            it.is_heard && it.is_listed && it.is_blank() && !it.was_running && !it.is_returning
        })
    }

    /// Whether several live peers have run without this node and without stored data, and have
    /// never heard of it. They have taken themselves for a new mesh.
    pub(crate) fn meets_new_mesh(&self, mesh: &Mesh) -> bool {
        let is_new = |it: &&Process| it.was_running && it.is_heard && it.is_blank();
        self.live().filter(is_new).count() > 1 && !self.knows_predecessor(mesh)
    }

    /// Notes whether some seed has not been a member since this node's start.
    pub(crate) fn note_lacking_seed(&mut self, lacks_seed: bool) {
        self.lacks_seed = lacks_seed;
    }
}

impl Process {
    /// Whether the process has started with a new disk or none.
    fn is_blank(&self) -> bool {
        matches!(self.record.statement.stored, Stored::NoDisk | Stored::New)
    }
}
