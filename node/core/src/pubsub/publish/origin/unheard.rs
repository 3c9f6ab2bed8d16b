//! Counts the messages that a group has missed because this node acked them while it was cut off
//! and did not know the group.
//!
//! Peers also report which subscriptions a node has lacked, but only if neither process has
//! restarted. The data here needs no peer and is stored on the disk, so it outlasts a restart of
//! either side.
//!
//! A group can also begin at the cut-off node, and miss the messages of the other side. If either
//! side restarts before they meet, nobody knows how many there were, so this node counts one.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::topic_counts::TopicCounts;
use crate::mesh::{Instance, Mesh};
use crate::names::Prefixes;
use crate::names::groups::{GROUP, is_nameless, parts};
use crate::pubsub::PrefixIndex;
use crate::pubsub::context::SELF;
use crate::pubsub::interest::absent::has_credit;
use crate::stats::Amount;

/// How many groups that seem to have gone stay in the set of known groups. If a forgotten one
/// reappears, it is taken for new, which can only overstate how many messages it has missed.
const MAX_FORMER_GROUPS: usize = 4096;

/// Counts the messages that this node acks while it is cut off, to tell later how many of them were
/// missed by groups that it did not know.
///
/// Invariant: while messages are counted, `known` includes all groups that existed at the last call
/// of [`Self::review`].
#[derive(Debug, Default)]
pub(crate) struct Unheard {
    is_cut_off: bool,
    acked: TopicCounts,
    /// The topic prefixes of the messages acked during a cut, in the form for the disk. They are
    /// cached, because the storage asks for them whenever the core handles a timeout.
    stored: Option<Prefixes>,
    known: BTreeSet<Vec<u8>>,
    /// The version of the index of all nodes' subscriptions when the groups in `known` were last
    /// copied from it.
    version: Option<u64>,
    /// The peers that were cut off from this node when a new group began here, and so do not know
    /// that group. Only groups whose workers have set a credit count.
    unaware_peers: BTreeSet<Instance>,
    /// Whether this node, before its restart, had a group that running peers had not heard of. That
    /// group may have missed their messages.
    had_hidden_group: bool,
    /// Whether this node's disk has brought back a group after a restart of the whole mesh.
    has_rebooted_group: bool,
}

impl Unheard {
    /// Returns whether it has counted the message.
    pub(super) fn note(&mut self, topic: &[u8], bytes: usize) -> bool {
        if self.is_cut_off {
            self.acked.note(topic, bytes);
            self.stored.take_if(|it| !it.covers(topic));
        }
        self.is_cut_off
    }

    /// Takes back the count of a message that an unknown group has got after all.
    pub(super) fn note_replayed(&mut self, topic: &[u8], bytes: usize) {
        self.acked.subtract(topic, bytes);
    }

    /// Returns how many of the messages acked during a cut were missed by groups that this node has
    /// only now heard of. Counting ends when this node `has_met_all` members, and so knows all
    /// groups.
    pub(crate) fn review(
        &mut self,
        nodes: &PrefixIndex,
        mesh: &Mesh,
        is_cut_off: bool,
        has_met_all: bool,
    ) -> Amount {
        self.is_cut_off = is_cut_off;
        let is_counting = is_cut_off || !self.acked.is_empty();
        let mut missed = Amount::default();
        let has_baseline = self.version.is_some();
        if is_counting && self.version != Some(nodes.changes()) {
            self.version = Some(nodes.changes());
            let groups = BTreeSet::from_iter(nodes.beginning_with(GROUP));
            let (own, unheard): (Vec<_>, Vec<_>) = groups
                .difference(&self.known)
                .filter(|it| has_credit(nodes, it) && !is_nameless(it))
                .partition(|it| nodes.ids_of(it) == [SELF]);
            if has_baseline && !own.is_empty() {
                self.unaware_peers
                    .extend(mesh.current().filter(|it| mesh.is_cut_off_from(*it)));
            }

            let prefixes = unheard
                .into_iter()
                .filter_map(|name| parts(name))
                .map(|(_, prefix)| Bytes::copy_from_slice(prefix))
                .collect();
            missed = self.acked.take(&prefixes, &prefixes);
            if missed.messages > 0 {
                self.stored = None;
            }

            // Keep groups in `known` even if they seem to have gone, and clear the set only if it
            // grows too large. A restarted node learns of the groups on its disk late, and must not
            // mistake them for new groups that have missed messages.
            if self.known.len() > groups.len() + MAX_FORMER_GROUPS {
                self.known.clear();
            }
            self.known.extend(groups);
        }

        if !is_cut_off && has_met_all {
            let has_ended = |it: &Instance| !mesh.is_live(*it) && !mesh.is_cut_off_from(*it);
            let is_unknown = self.had_hidden_group || self.unaware_peers.iter().any(has_ended);
            if is_unknown {
                missed.add(1, 0);
            }
            self.unaware_peers.retain(|it| mesh.is_cut_off_from(*it));
            *self = Self {
                unaware_peers: std::mem::take(&mut self.unaware_peers),
                has_rebooted_group: self.has_rebooted_group,
                ..Self::default()
            };
        }

        missed
    }

    pub(crate) fn stored(&mut self) -> Prefixes {
        self.stored
            .get_or_insert_with(|| self.acked.to_stored())
            .clone()
    }

    pub(crate) fn note_rebooted_group(&mut self) {
        self.has_rebooted_group = true;
    }

    /// Counts one loss, once, if this node has restored a group and then `meets_new_mesh`. The
    /// nodes of that mesh have acked messages without knowing the group.
    pub(crate) fn review_reboot(&mut self, meets_new_mesh: impl FnOnce() -> bool) {
        if self.has_rebooted_group && meets_new_mesh() {
            self.has_rebooted_group = false;
            self.had_hidden_group = true;
        }
    }

    /// Whether a group has begun at this node that the peers behind a cut have not heard of.
    pub(crate) fn has_hidden_group(&self) -> bool {
        self.had_hidden_group || !self.unaware_peers.is_empty()
    }

    /// Restores from the disk the topics on which an earlier process has acked messages while it
    /// was cut off, and the groups that it knew.
    pub(crate) fn restore(&mut self, acked: Prefixes, known: &[Vec<u8>], had_hidden_group: bool) {
        self.had_hidden_group = had_hidden_group;
        self.acked.restore(acked);
        self.stored = None;
        self.known = known.iter().cloned().collect();
        self.version = None;
    }
}
