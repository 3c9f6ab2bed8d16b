//! The names of the groups on the disk, so that they get messages again after a restart.
//! A hub stores its edges in the same row, because the previous release cannot read a new kind.

use std::collections::BTreeSet;

use crate::mesh::Time;
use crate::names::Prefixes;
use crate::pubsub::Router;

/// Begins an entry that describes an edge, in the disk's list of group names. No topic or group
/// begins with these bytes.
const EDGE: &[u8] = b"$zmesh.announced edge ";

/// Begins an entry with a topic prefix, in the disk's list of group names. The node has acked
/// messages with that prefix while it was cut off.
const CUT_OFF: &[u8] = b"$zmesh.announced cut-off ";

/// This entry of the row says that a group has begun at this node while the node was cut off.
const HIDDEN_GROUP: &[u8] = b"$zmesh.announced hidden-group";

/// The groups and edges that the disk remembers.
///
/// Invariant: the names are those of the last batch, unless they are marked as changed.
#[derive(Debug, Default)]
pub(super) struct Groups {
    names: Vec<Vec<u8>>,
    edges: Vec<Vec<u8>>,
    acked_while_cut_off: Prefixes,
    has_hidden_group: bool,
    /// The whole mesh has restarted, and the hub has not read the stored edges yet.
    has_unread_edges: bool,
    is_changed: bool,
    /// The version of the subscriptions that the names are from.
    version: u64,
}

impl Groups {
    pub(super) fn new(mut names: Vec<Vec<u8>>) -> Self {
        let edges = names.extract_if(.., |it| it.starts_with(EDGE));
        let edges = edges.map(|it| it[EDGE.len()..].to_vec()).collect();
        let acked = names.extract_if(.., |it| it.starts_with(CUT_OFF));
        let acked_while_cut_off = acked
            .map(|it| it[CUT_OFF.len()..].to_vec().into())
            .collect();
        let has_hidden_group = names.extract_if(.., |it| it == HIDDEN_GROUP).count() > 0;
        Self {
            names,
            edges,
            has_hidden_group,
            acked_while_cut_off,
            ..Self::default()
        }
    }

    /// Gives the stored groups to the router, and lets the hub read the stored edges. Call it after
    /// the whole mesh has restarted, when only the disks know them.
    pub(super) fn restore(&mut self, router: &mut Router, now: Time) {
        router.keep_groups(self.names.clone(), now);
        self.has_unread_edges = true;
    }

    /// Tells the router which messages the earlier process has acked while it was cut off.
    pub(super) fn restore_unheard(&self, router: &mut Router) {
        router.unheard().restore(
            self.acked_while_cut_off.clone(),
            &self.names,
            self.has_hidden_group,
        );
    }

    pub(super) fn take_unread_edges(&mut self) -> Option<Vec<Vec<u8>>> {
        std::mem::take(&mut self.has_unread_edges).then(|| self.edges.clone())
    }

    pub(super) fn set_edges(&mut self, edges: Vec<Vec<u8>>) {
        self.is_changed |= edges != self.edges;
        self.edges = edges;
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Updates the names to the groups that exist in the mesh now.
    pub(super) fn update(&mut self, router: &mut Router, is_leaving: bool) {
        let acked = router.unheard().stored();
        self.is_changed |= acked != self.acked_while_cut_off;
        self.acked_while_cut_off = acked;
        let has_hidden_group = router.unheard().has_hidden_group();
        self.is_changed |= has_hidden_group != self.has_hidden_group;
        self.has_hidden_group = has_hidden_group;
        let Some(mut names) = router.changed_groups(&mut self.version) else {
            return;
        };
        if is_leaving {
            // A draining node forgets no group, because the group's members may return with the
            // node.
            let all = BTreeSet::from_iter(names.into_iter().chain(self.names.clone()));
            names = Vec::from_iter(all);
        }
        self.is_changed |= names != self.names;
        self.names = names;
    }

    /// The list of groups, edges and prefixes to write to the disk, if it has changed since the
    /// last batch.
    pub(super) fn take_changed(&mut self) -> Option<Vec<Vec<u8>>> {
        let edges = self.edges.iter().map(|it| [EDGE, it].concat());
        let acked = self
            .acked_while_cut_off
            .iter()
            .map(|it| [CUT_OFF, it].concat());
        std::mem::take(&mut self.is_changed).then(|| {
            self.names
                .iter()
                .cloned()
                .chain(edges)
                .chain(acked)
                .chain(self.has_hidden_group.then(|| HIDDEN_GROUP.into()))
                .collect()
        })
    }
}
