//! The messages that a node acks while it is cut off, and the groups that it hears of afterwards.
//!
//! Peers report the subscriptions that a node has lacked, but only while both processes run. This
//! record needs no peer and is stored on the disk, so it outlasts a restart of either side.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::topic_counts::TopicCounts;
use crate::names::Prefixes;
use crate::names::groups::{GROUP, is_nameless, parts};
use crate::pubsub::PrefixIndex;
use crate::pubsub::context::SELF;
use crate::pubsub::interest::absent::has_credit;
use crate::stats::Amount;

/// Forgetting the name of a group can only raise a count.
const MAX_FORMER_GROUPS: usize = 4096;

/// Invariant: `known` has the groups of the last review for as long as messages are counted.
#[derive(Debug, Default)]
pub(crate) struct Unheard {
    is_cut_off: bool,
    acked: TopicCounts,
    /// Caches the prefixes of `acked` for the disk, which asks for them at every timeout.
    stored: Option<Prefixes>,
    known: BTreeSet<Vec<u8>>,
    /// The version of the subscriptions from which `known` was taken.
    version: Option<u64>,
}

impl Unheard {
    pub(super) fn note(&mut self, topic: &[u8], bytes: usize) {
        if self.is_cut_off {
            self.acked.note(topic, bytes);
            self.stored.take_if(|it| !it.covers(topic));
        }
    }

    /// Returns the amount of messages that the new groups of other nodes have missed. The record
    /// ends when this node `has_met_all` members, because it then knows their groups.
    pub(crate) fn review(
        &mut self,
        nodes: &PrefixIndex,
        is_cut_off: bool,
        has_met_all: bool,
    ) -> Amount {
        self.is_cut_off = is_cut_off;
        let is_counting = is_cut_off || !self.acked.is_empty();
        let mut missed = Amount::default();
        if is_counting && self.version.replace(nodes.changes()) != self.version {
            let groups = BTreeSet::from_iter(nodes.beginning_with(GROUP));
            let unheard = groups.difference(&self.known).filter(|it| {
                nodes.ids_of(it) != [SELF] && has_credit(nodes, it) && !is_nameless(it)
            });
            let prefixes = unheard.filter_map(|it| Some(Bytes::copy_from_slice(parts(it)?.1)));
            let prefixes = prefixes.collect();
            missed = self.acked.take(&prefixes, &prefixes);
            self.stored.take_if(|_| missed.messages > 0);
            // Earlier names stay, because a restarted node hears of the groups on its disk late.
            if self.known.len() > groups.len() + MAX_FORMER_GROUPS {
                self.known.clear();
            }
            self.known.extend(groups);
        }
        if !is_cut_off && has_met_all {
            *self = Self::default();
        }
        missed
    }

    pub(crate) fn stored(&mut self) -> Prefixes {
        self.stored
            .get_or_insert_with(|| self.acked.to_stored())
            .clone()
    }

    /// Continues the record of an earlier process, which knew these groups.
    pub(crate) fn restore(&mut self, acked: Prefixes, known: &[Vec<u8>]) {
        self.acked.restore(acked);
        self.stored = None;
        (self.known, self.version) = (known.iter().cloned().collect(), None);
    }
}
