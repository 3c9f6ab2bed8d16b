//! Whether this node must keep on its disk the data that it has handed off: see `Mesh::parks`.

use crate::mesh::{Mesh, Time};

/// Decides whether this node *parks* the data that it hands off, which means leaving that data on
/// its disk.
///
/// Invariant: once a new owner has asked this node to park, it does so for as long as it is
/// draining, or has given up ownership because of a failure.
#[derive(Debug, Default)]
pub(crate) struct Parking {
    /// Whether a new owner has asked this node to leave handed-off data on its disk. That overrides
    /// this node's own judgement, because the owner may have a newer view of the members.
    is_required: bool,
    ask_at: Time,
}

impl Parking {
    pub(crate) fn require(&mut self) {
        self.is_required = true;
    }

    pub(crate) fn handle_mesh(&mut self, mesh: &Mesh) {
        self.is_required &= mesh.gives_up_copies();
    }

    pub(crate) fn is_needed(&self, mesh: &Mesh) -> bool {
        self.is_required || mesh.parks()
    }

    /// Whether it is time to ask the owners which of the tasks or values parked on this node's disk
    /// are finished. If so, the next question becomes due after `every`.
    pub(crate) fn take_ask_due(&mut self, every: Time, now: Time) -> bool {
        let is_due = now >= self.ask_at;
        if is_due {
            self.ask_at = now + every;
        }
        is_due
    }
}
