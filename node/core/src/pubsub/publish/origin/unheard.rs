//! The messages that a node acks while it is cut off, and the groups that it hears of afterwards.
//!
//! Peers report the subscriptions that a node has lacked, but only while both processes run. This
//! record needs no peer and is stored on the disk, so it outlasts a restart of either side.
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

/// How many groups are remembered that no longer exist. Forgetting one can only make the count of
/// missed messages too high.
const MAX_FORMER_GROUPS: usize = 4096;

/// The messages that this node has acked while it was cut off, and the groups that it knew of.
///
/// Invariant: while messages are counted, `known` includes all groups of the last review.
#[derive(Debug, Default)]
pub(crate) struct Unheard {
    is_cut_off: bool,
    acked: TopicCounts,
    /// Caches the prefixes of `acked` for the disk, which asks for them at every timeout.
    stored: Option<Prefixes>,
    known: BTreeSet<Vec<u8>>,
    /// The version of the subscriptions from which `known` was taken.
    version: Option<u64>,
    /// The processes that were behind a cut when a group with a credit began at this node.
    unaware_peers: BTreeSet<Instance>,
    /// An earlier process of this node has ended before its new group was known behind a cut.
    had_hidden_group: bool,
}

impl Unheard {
    pub(super) fn note(&mut self, topic: &[u8], bytes: usize) {
        if self.is_cut_off {
            self.acked.note(topic, bytes);
            self.stored.take_if(|it| !it.covers(topic));
        }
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
        if is_counting && self.version.replace(nodes.changes()) != self.version {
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
                .filter_map(|it| Some(Bytes::copy_from_slice(parts(it)?.1)));
            let prefixes = prefixes.collect();
            missed = self.acked.take(&prefixes, &prefixes);
            self.stored.take_if(|_| missed.messages > 0);
            // Keep the groups that seem to have gone, up to a limit. A restarted node learns of the
            // groups on its disk late, and must not mistake them for new ones.
            if self.known.len() > groups.len() + MAX_FORMER_GROUPS {
                self.known.clear();
            }
            self.known.extend(groups);
        }
        if !is_cut_off && has_met_all {
            let has_ended = |it: &Instance| !mesh.is_live(*it) && !mesh.is_cut_off_from(*it);
            let is_unknown = self.had_hidden_group || self.unaware_peers.iter().any(has_ended);
            missed.add(is_unknown.into(), 0);
            self.unaware_peers.retain(|it| mesh.is_cut_off_from(*it));
            *self = Self {
                unaware_peers: std::mem::take(&mut self.unaware_peers),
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
        (self.known, self.version) = (known.iter().cloned().collect(), None);
    }
}
