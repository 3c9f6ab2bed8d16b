//! Stores the names of the consumer groups in one row of the disk, so that the groups collect
//! messages again after a restart. A hub lists its edges in the same row, because the previous
//! release could not read a new kind of row.

use std::collections::BTreeSet;

use crate::mesh::Time;
use crate::names::Prefixes;
use crate::pubsub::Router;

/// The disk's list of group names also has entries for the edges of a hub. Those begin with this
/// marker, with which no topic or group name begins.
const EDGE: &[u8] = b"$zmesh.announced edge ";

/// In the disk's list of group names, this marker begins an entry that is a topic prefix instead.
/// This node has acked messages with that prefix while it was cut off from its peers, so groups at
/// those peers may have missed them.
const CUT_OFF: &[u8] = b"$zmesh.announced cut-off ";

/// A special entry in the disk's list of group names. It says that a group was created at this node
/// while the node was cut off from its peers, so the group may have missed their messages.
const HIDDEN_GROUP: &[u8] = b"$zmesh.announced hidden-group";

/// The consumer groups and edges that this node stores on its disk, to know them after a restart.
///
/// Invariant: unless `is_changed` is set, the lists equal those that the disk was last given.
#[derive(Debug, Default)]
pub(super) struct Groups {
    names: Vec<Vec<u8>>,
    edges: Vec<Vec<u8>>,
    acked_while_cut_off: Prefixes,
    has_hidden_group: bool,
    /// Whether the edges loaded from the disk must still be passed to the `edges` module. This is
    /// set only after a restart of the whole mesh.
    has_unread_edges: bool,
    is_changed: bool,
    /// The router's counter of subscription changes when `names` was last updated. The group names
    /// are read again only if that counter has changed.
    version: u64,
}

impl Groups {
    /// Decodes the stored list of groups. It also holds the known edges and other marks, which are
    /// told apart by their prefixes.
    pub(super) fn new(mut names: Vec<Vec<u8>>) -> Self {
        let edges = names
            .extract_if(.., |it| it.starts_with(EDGE))
            .map(|it| it[EDGE.len()..].to_vec())
            .collect();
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

    /// Gives the consumer groups from the disk to the pub/sub router, and makes the stored edges
    /// available to `take_unread_edges`. Call it after the whole mesh has restarted, when only the
    /// disks know these groups and edges.
    pub(super) fn restore(&mut self, router: &mut Router, now: Time) {
        router.note_rebooted_groups(&self.names);
        router.keep_groups(self.names.clone(), now);
        self.has_unread_edges = true;
    }

    /// Tells the pub/sub router on which topics this node, before its restart, has acked messages
    /// while it was cut off from its peers. The router needs this to count the messages that groups
    /// have missed.
    pub(super) fn restore_unheard(&self, router: &mut Router) {
        router.unheard().restore(
            self.acked_while_cut_off.clone(),
            &self.names,
            self.has_hidden_group,
        );
    }

    pub(super) fn take_unread_edges(&mut self) -> Option<Vec<Vec<u8>>> {
        if !self.has_unread_edges {
            return None;
        }
        self.has_unread_edges = false;
        Some(self.edges.clone())
    }

    pub(super) fn set_edges(&mut self, edges: Vec<Vec<u8>>) {
        self.is_changed |= edges != self.edges;
        self.edges = edges;
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Copies from the pub/sub router what the disk must store: the names of the mesh's consumer
    /// groups, and the notes on what groups may have missed while this node was cut off. Any
    /// difference is written with the next batch.
    pub(super) fn update(&mut self, router: &mut Router, is_leaving: bool) {
        let acked = router.unheard().stored();
        self.is_changed |= acked != self.acked_while_cut_off;
        self.acked_while_cut_off = acked;

        let has_hidden_group = router.unheard().has_hidden_group();
        self.is_changed |= has_hidden_group != self.has_hidden_group;
        self.has_hidden_group = has_hidden_group;
        let Some(mut names) = router.groups().changed(&mut self.version) else {
            return;
        };

        if is_leaving {
            // While this node drains, add new groups to the stored list, but remove none. A group
            // whose clients have disconnected may get them back when this node restarts.
            let all: BTreeSet<_> = names.into_iter().chain(self.names.clone()).collect();
            names = Vec::from_iter(all);
        }
        self.is_changed |= names != self.names;
        self.names = names;
    }

    /// The new content of the disk's row of group names, or `None` if it has not changed since the
    /// last batch. The row also lists a hub's edges, and the topic prefixes on which this node has
    /// acked messages while it was cut off.
    pub(super) fn take_changed(&mut self) -> Option<Vec<Vec<u8>>> {
        if !self.is_changed {
            return None;
        }
        self.is_changed = false;

        let edges = self.edges.iter().map(|it| [EDGE, it].concat());
        let acked = self
            .acked_while_cut_off
            .iter()
            .map(|it| [CUT_OFF, it].concat());
        let mut row: Vec<_> = self
            .names
            .iter()
            .cloned()
            .chain(edges)
            .chain(acked)
            .collect();
        if self.has_hidden_group {
            row.push(HIDDEN_GROUP.into());
        }
        Some(row)
    }
}
