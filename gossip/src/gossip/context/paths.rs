//! Chooses members that this node can reach, and helpers for those that it cannot. In a large mesh,
//! a random choice would miss the only member that reaches both sides of a cut.

use alloc::vec::Vec;
use core::time::Duration;

use rand::seq::SliceRandom;

use super::Context;
use crate::id::NodeId;
use crate::path::Path;
use crate::timers::{HELPER_SEARCH_BURST, HELPER_SEARCH_INTERVAL, OVERLOAD_LAG, OVERLOAD_LASTS};

/// How many members a search for a helper asks: half of the connections that a driver keeps.
const SEARCH_WIDTH: usize = 64;
/// In a mesh with more members than this, an overloaded node narrows its searches.
const SMALL_MESH: usize = 20;
/// How many members such a narrowed search asks. The node's probes probably fail because of its
/// load, and each helper would add four packets to that load.
const OVERLOADED_SEARCH_WIDTH: usize = 4;
/// How many members search as soon as an address refuses connections.
const FIRST_SEARCHERS: usize = 8;

impl Context {
    pub(crate) fn path(&self, id: NodeId) -> Path {
        self.table.get(id).map(|it| it.path).unwrap_or_default()
    }

    pub(crate) fn change_path(&mut self, id: NodeId, change: impl FnOnce(&mut Path)) {
        if let Some(entry) = self.table.get_mut(id) {
            change(&mut entry.path);
        }
    }

    /// Whether a member answers this node directly, as far as is known.
    pub(crate) fn reaches(&self, id: NodeId) -> bool {
        let entry = self.table.get(id);
        let min_timeout = self.config.probe_window;
        entry.is_some_and(|it| !it.refuses && !it.path.is_silent(min_timeout, self.now))
    }

    /// A helper has reached a member before this node did.
    pub(crate) fn note_helper_success(&mut self, helper: NodeId, target: NodeId) {
        self.last_helper = Some(helper);
        self.change_path(target, |path| path.set_helper(Some(helper)));
    }

    /// The helper that last got through to a member, unless it is gone.
    pub(crate) fn helper_for(&self, id: NodeId) -> Option<NodeId> {
        let helper = self.path(id).helper();
        helper.filter(|&it| self.table.is_live(it) && !self.table.refuses(it))
    }

    /// The helpers that last got through to this member, and to any.
    pub(crate) fn proven_helpers(&self, id: NodeId) -> Vec<NodeId> {
        let own = self.helper_for(id);
        let is_other = |&it: &NodeId| it != id && Some(it) != own && self.table.is_live(it);
        let any = self.last_helper.filter(is_other);
        own.into_iter().chain(any).collect()
    }

    /// Picks up to `count` random members that are alive and not suspect, without `except`. Those
    /// that this node reaches come first.
    pub(crate) fn pick_members(&mut self, count: usize, except: &[NodeId]) -> Vec<NodeId> {
        let is_eligible = |id: &NodeId| !except.contains(id) && !self.table.suspects().contains(id);
        let eligible = self.table.others().filter(is_eligible);
        let (reached, silent): (Vec<_>, Vec<_>) = eligible.partition(|&id| self.reaches(id));
        let mut chosen = Vec::new();
        for mut group in [reached, silent] {
            let (more, _) = group.partial_shuffle(&mut self.rng, count - chosen.len());
            chosen.extend_from_slice(more);
        }
        chosen
    }

    /// Whether this node is one of the few that precede a member on the ring of ids.
    pub(crate) fn searches_first(&self, target: NodeId) -> bool {
        let live = self.table.live();
        let (before, after) = live.split_at(live.partition_point(|&id| id <= self.id));
        let mut next = after.iter().chain(before).take(FIRST_SEARCHERS);
        next.any(|&id| id == target)
    }

    pub(crate) fn note_lag(&mut self, lag: Duration) {
        if lag >= OVERLOAD_LAG {
            self.overloaded_until = self.now + OVERLOAD_LASTS;
        }
    }

    /// Picks the members for a search, or `None` if there were too many searches recently.
    pub(crate) fn pick_for_search(&mut self, except: &[NodeId]) -> Option<Vec<NodeId>> {
        let width = if self.now < self.overloaded_until && self.table.live().len() > SMALL_MESH {
            OVERLOADED_SEARCH_WIDTH
        } else {
            SEARCH_WIDTH
        };
        let chosen = self.pick_members(width, except);
        if !chosen.is_empty() {
            if self.searched_until > self.now + HELPER_SEARCH_BURST {
                return None;
            }
            self.searched_until = self.searched_until.max(self.now) + HELPER_SEARCH_INTERVAL;
        }
        Some(chosen)
    }
}
