//! The names of the groups on the disk, so that they get messages again after a restart.

use std::collections::BTreeSet;

use crate::pubsub::Router;

/// Invariant: the names are those of the last batch, unless they are marked as changed.
#[derive(Debug, Default)]
pub(super) struct Groups {
    names: Vec<Vec<u8>>,
    is_changed: bool,
    /// The version of the subscriptions that the names are from.
    version: u64,
}

impl Groups {
    pub(super) fn new(names: Vec<Vec<u8>>) -> Self {
        Self {
            names,
            ..Self::default()
        }
    }

    pub(super) fn names(&self) -> &[Vec<u8>] {
        &self.names
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Follows the groups in the mesh.
    pub(super) fn update(&mut self, router: &Router, is_leaving: bool) {
        let Some(mut names) = router.changed_groups(&mut self.version) else {
            return;
        };
        if is_leaving {
            // The members leave with this node, and return with it.
            let all = BTreeSet::from_iter(names.into_iter().chain(self.names.clone()));
            names = Vec::from_iter(all);
        }
        self.is_changed |= names != self.names;
        self.names = names;
    }

    /// The names for a batch, if the disk does not have them.
    pub(super) fn take_changed(&mut self) -> Option<Vec<Vec<u8>>> {
        std::mem::take(&mut self.is_changed).then(|| self.names.clone())
    }
}
