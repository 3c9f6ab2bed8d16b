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

/// The prefixes that a node subscribes to. They are sorted, which makes inserting them into a
/// [`PrefixIndex`] several times as fast.
pub(crate) type Prefixes = BTreeSet<Prefix>;

/// The subscriptions that a peer has reported, including its groups.
///
/// Invariant: the index that messages are matched against has either none of them or all. It leaves
/// out groups that an operator has deleted while the peer counted as dead.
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
        self.prefixes
            .range::<[u8], _>((Included(start), Unbounded))
            .take_while(move |it| it.starts_with(start))
    }

    /// Whether the peer has named clients. Messages to such a peer must keep their order even
    /// across publishers, because a named client's nodes track its progress by the origin's
    /// sequence numbers.
    pub(super) fn has_named_clients(&self) -> bool {
        self.beginning_with(CLIENT).next().is_some()
    }

    /// Whether published messages are currently matched against the peer's subscriptions, and at
    /// least one of these is for ordinary topics rather than a reserved name.
    pub(super) fn is_matched(&self) -> bool {
        self.is_indexed && self.prefixes.iter().any(|it| !is_reserved(it))
    }

    /// Adds the peer's subscriptions to `index`, so that published messages are matched against
    /// them.
    pub(super) fn index(&mut self, slot: Slot, index: &mut PrefixIndex) {
        if !self.is_indexed {
            self.is_indexed = true;
            self.deleted.clear();
            for prefix in &self.prefixes {
                index.insert(prefix, slot);
            }
        }
    }

    /// Removes the peer's subscriptions from `index`. Returns the peer's groups, which this node
    /// must take over.
    pub(super) fn unindex(&mut self, slot: Slot, index: &mut PrefixIndex) -> Vec<Orphan> {
        if !self.is_indexed {
            return Vec::new();
        }
        self.is_indexed = false;
        for prefix in &self.prefixes {
            index.remove(prefix, slot);
        }
        self.groups()
    }

    /// The groups among the peer's subscriptions. If the peer goes, the remaining nodes take them
    /// over, so that the groups outlive it.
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

    /// Removes a dead peer's subscription for the group `name` from `index`, because an operator
    /// has deleted the group. It is restored if the peer returns.
    pub(super) fn delete_group(&mut self, slot: Slot, name: &[u8], index: &mut PrefixIndex) {
        if index.remove(name, slot) {
            self.deleted.insert(name.into());
        }
    }

    /// Puts the groups that were deleted while the peer counted as dead back into `index`. The peer
    /// is alive after all, so its clients may still be in these groups.
    pub(super) fn restore_groups(&mut self, slot: Slot, index: &mut PrefixIndex) {
        for name in std::mem::take(&mut self.deleted) {
            if self.is_indexed && self.prefixes.contains(&name) {
                index.insert(&name, slot);
            }
        }
    }

    /// Replaces the peer's subscriptions with the full list that it has sent, here and in `index`.
    pub(super) fn replace(&mut self, slot: Slot, all: &[Vec<u8>], index: &mut PrefixIndex) {
        let prefixes: Prefixes = all
            .iter()
            .filter(|it| it.len() <= MAX_PREFIX_BYTES)
            .map(|it| it[..].into())
            .collect();
        if self.is_indexed {
            for prefix in self.prefixes.difference(&prefixes) {
                index.remove(prefix, slot);
            }
            for prefix in prefixes.difference(&self.prefixes) {
                index.insert(prefix, slot);
            }
        }
        self.prefixes = prefixes;
        self.is_known = true;
        self.index(slot, index);
    }

    /// Applies the changes that the peer has made to its subscriptions, here and in `index`.
    pub(super) fn apply_changes(
        &mut self,
        slot: Slot,
        changes: Vec<Change>,
        index: &mut PrefixIndex,
    ) {
        if !self.is_known {
            // Ignore the changes, because the peer has not sent its full list of subscriptions yet.
            // That list will reflect them.
            return;
        }
        let fits = |(_, prefix): &Change| prefix.len() <= MAX_PREFIX_BYTES;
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
