//! The subscriptions of another node.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use crate::names::groups::GROUP;
use crate::names::{CLIENT, MAX_PREFIX_BYTES, is_reserved};
use crate::peers::Slot;
use crate::pubsub::interest::absent::Orphan;
use crate::pubsub::interest::expired::{EXPIRED, name_in};
use crate::pubsub::interest::prefixes::{Prefix, PrefixIndex};
use crate::wire::pubsub::Change;

/// The subscriptions of a node. They are sorted, which makes inserting them into the index several
/// times as fast.
pub(crate) type Prefixes = BTreeSet<Prefix>;

/// The subscriptions that a peer has reported.
///
/// Invariant: the index that messages are matched against has either none of them, or all except
/// the deleted groups.
#[derive(Debug, Default)]
pub(crate) struct PeerInterest {
    prefixes: Prefixes,
    /// The groups that an operator has deleted while the peer was reported dead.
    deleted: Prefixes,
    is_known: bool,
    is_indexed: bool,
}

impl PeerInterest {
    pub(crate) fn prefixes(&self) -> &Prefixes {
        &self.prefixes
    }

    /// Whether the peer has sent its subscriptions.
    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    pub(crate) fn beginning_with(&self, start: &[u8]) -> impl Iterator<Item = &Prefix> {
        let later = self.prefixes.range::<[u8], _>((Included(start), Unbounded));
        later.take_while(move |it| it.starts_with(start))
    }

    /// Whether the peer has named clients. Messages to such a peer must keep their order even
    /// across publishers, because a named client's nodes track its progress by the origin's
    /// sequence numbers.
    pub(super) fn has_named_clients(&self) -> bool {
        self.beginning_with(CLIENT).next().is_some()
    }

    /// Whether messages are matched for subscribers at the peer.
    pub(super) fn is_matched(&self) -> bool {
        self.is_indexed && self.prefixes.iter().any(|it| !is_reserved(it))
    }

    /// Adds the prefixes to the index.
    pub(super) fn index(&mut self, slot: Slot, index: &mut PrefixIndex) {
        if !std::mem::replace(&mut self.is_indexed, true) {
            self.deleted.clear();
            for prefix in &self.prefixes {
                index.insert(prefix, slot);
            }
        }
    }

    /// Removes the prefixes from the index. Returns the groups among them.
    pub(super) fn unindex(&mut self, slot: Slot, index: &mut PrefixIndex) -> Vec<Orphan> {
        if !std::mem::replace(&mut self.is_indexed, false) {
            return Vec::new();
        }
        for prefix in &self.prefixes {
            index.remove(prefix, slot);
        }
        self.groups()
    }

    /// The groups that other nodes must continue if the peer has gone.
    pub(super) fn groups(&self) -> Vec<Orphan> {
        let under = |start| {
            let all = self.beginning_with(start);
            all.filter(|it| !self.deleted.contains(&it[..]))
        };
        let absent = under(GROUP).map(|name| Orphan::absent(name, |it| self.prefixes.contains(it)));
        let expired = under(EXPIRED).filter_map(|it| name_in(it));
        absent
            .chain(expired.map(|it| Orphan::Expired(it.into())))
            .collect()
    }

    /// Ignores a group of a dead peer, unless the peer returns.
    pub(super) fn delete_group(&mut self, slot: Slot, name: &[u8], index: &mut PrefixIndex) {
        if index.remove(name, slot) {
            self.deleted.insert(name.into());
        }
    }

    /// The peer is alive, so its deleted groups may still have members.
    pub(super) fn restore_groups(&mut self, slot: Slot, index: &mut PrefixIndex) {
        for name in std::mem::take(&mut self.deleted) {
            if self.is_indexed && self.prefixes.contains(&name) {
                index.insert(&name, slot);
            }
        }
    }

    /// The peer has sent all its prefixes.
    pub(super) fn replace(&mut self, slot: Slot, all: &[Vec<u8>], index: &mut PrefixIndex) {
        let fitting = all.iter().filter(|it| it.len() <= MAX_PREFIX_BYTES);
        let prefixes: Prefixes = fitting.map(|it| it[..].into()).collect();
        if self.is_indexed {
            for prefix in self.prefixes.difference(&prefixes) {
                index.remove(prefix, slot);
            }
            for prefix in prefixes.difference(&self.prefixes) {
                index.insert(prefix, slot);
            }
        }
        (self.prefixes, self.is_known) = (prefixes, true);
        self.index(slot, index);
    }

    /// The peer has sent changes of its prefixes.
    pub(super) fn change(&mut self, slot: Slot, changes: Vec<Change>, index: &mut PrefixIndex) {
        if !self.is_known {
            // Ignore changes until the peer has sent all its subscriptions, which will include
            // them.
            return;
        }
        let fits = |change: &Change| change.1.len() <= MAX_PREFIX_BYTES;
        for (add, prefix) in changes.into_iter().filter(fits) {
            if self.is_indexed && add {
                index.insert(&prefix, slot);
            } else if self.is_indexed {
                index.remove(&prefix, slot);
            }
            if add {
                self.prefixes.insert(prefix[..].into());
            } else {
                self.prefixes.remove(&prefix[..]);
            }
        }
    }
}
