//! Tracks the prefixes that the hub's own programs subscribe to. If such a subscriber is absent,
//! the messages from the outboxes of edges wait for it.
//!
//! A node's ordinary subscriptions include those that it makes for its edges. An outbox must not
//! wait for these, or an edge that moves to another node would wait for its own old subscription.
//! So each node of a hub sends the others a separate list with the prefixes of its programs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::terms::HubRules;
use crate::mesh::Instance;
use crate::names::is_reserved;
use crate::wire::edges::Notice;

/// The most prefixes of the hub's subscribers in a list for an edge or for another node of the hub.
/// If there are more, the shortest prefixes are listed.
pub(super) const MAX_SUBSCRIBERS: usize = 256;

/// The messages of edges do not wait for an absent subscriber whose prefix is longer than this.
/// That keeps the lists of subscribers small.
const MAX_PREFIX_BYTES: usize = 255;

/// In the demand that the hub sends to an edge, an entry with this tag stands for a subscriber,
/// whose prefix follows the tag. No topic begins with the tag.
const MARK: &[u8] = b"$zmesh.sub ";

/// The prefixes that the programs at each node of the hub subscribe to, without the subscriptions
/// of edges.
///
/// Invariant: once a node has sent its prefixes to the other nodes, it also sends every later
/// change.
#[derive(Debug, Default)]
pub(super) struct Subscribers {
    /// The prefixes that this node's programs subscribe to, as last sent to the hub's other nodes.
    /// The shortest come first.
    shared: Option<Vec<Bytes>>,
    members: BTreeMap<Instance, Vec<Bytes>>,
    /// The hub's other nodes that were alive when the demand for the edges was last computed.
    live: Vec<Instance>,
}

impl Subscribers {
    pub(super) fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    pub(super) fn handle_member(&mut self, member: Instance, prefixes: Vec<Bytes>) {
        self.members.insert(member, prefixes);
    }

    pub(super) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        if let Some(notice) = self.shared.clone().map(Notice::Subscribers) {
            context.common.members.send(context.base, peer, notice);
        }
    }

    /// Whether the set of live nodes has changed since the demand for the edges was last computed.
    /// The subscribers of a dead node count as absent at once, although the router keeps their
    /// subscriptions for a while.
    pub(super) fn is_outdated(&self, base: &Base) -> bool {
        let live = base.mesh().live();
        live.len() != self.live.len() || self.live.iter().any(|it| !live.contains(it))
    }

    /// Forgets the subscribed prefixes of the nodes that have left the hub.
    pub(super) fn handle_tick(&mut self, base: &Base) {
        self.members
            .retain(|it, _| base.mesh().is_live(*it) || base.sessions().has_member(*it));
    }

    /// Sends the hub's other nodes the prefixes that this node's programs subscribe to, if they
    /// have changed.
    pub(super) fn share(&mut self, context: &mut Context<'_>, rules: &HubRules) {
        self.live = context.base.mesh().live().iter().copied().collect();
        let own = context.base.router().awaited_subscriptions();
        let own = shortest(own.filter(|it| is_awaited(it, rules)));
        if self.shared.as_ref().is_none_or(|it| *it != own) {
            let own: Vec<_> = own.into_iter().map(Bytes::copy_from_slice).collect();
            context.broadcast(&Notice::Subscribers(own.clone()));
            self.shared = Some(own);
        }
    }

    /// The prefixes that programs subscribe to at all live members, with duplicates.
    pub(super) fn all_prefixes<'a>(&self, base: &'a Base, rules: &HubRules) -> Vec<&'a [u8]> {
        let may_list = |list: &Vec<Bytes>, prefix: &[u8]| {
            let position = list.binary_search_by(|it| rank(it).cmp(&rank(prefix)));
            matches!(position, Ok(_) | Err(MAX_SUBSCRIBERS..))
        };
        let router = base.router();
        let others = router.subscriptions_of_peers().filter(|(node, prefix)| {
            base.mesh().is_live(*node)
                && self.members.get(node).is_none_or(|it| may_list(it, prefix))
        });
        let all = (router.awaited_subscriptions()).chain(others.map(|(_, prefix)| prefix));
        all.filter(|it| is_awaited(it, rules)).collect()
    }
}

/// Encodes subscribers' prefixes as entries of the demand for an edge. If there are more than
/// [`MAX_SUBSCRIBERS`], only the shortest are taken.
pub(super) fn names<'a>(prefixes: impl Iterator<Item = &'a [u8]>) -> impl Iterator<Item = Bytes> {
    shortest(prefixes)
        .into_iter()
        .map(|it| [MARK, it].concat().into())
}

/// If this entry of the hub's demand stands for a subscriber, returns the subscriber's prefix.
pub(super) fn prefix_in(name: &Bytes) -> Option<Bytes> {
    name.starts_with(MARK).then(|| name.slice(MARK.len()..))
}

/// Whether `name` is a subscriber's entry for which `demand` would have room. The demand lists only
/// a limited number of subscribers. So only in this case does a missing entry mean that the
/// subscriber has left.
pub(super) fn would_list(demand: &BTreeSet<Bytes>, name: &[u8]) -> bool {
    let is_before = |it: &&Bytes| it.starts_with(MARK) && rank(it) < rank(name);
    name.starts_with(MARK) && demand.iter().filter(is_before).count() < MAX_SUBSCRIBERS
}

fn is_awaited(prefix: &[u8], rules: &HubRules) -> bool {
    prefix.len() <= MAX_PREFIX_BYTES && !is_reserved(prefix) && !rules.keeps_all(prefix)
}

fn shortest<'a>(prefixes: impl Iterator<Item = &'a [u8]>) -> Vec<&'a [u8]> {
    prefixes
        .map(rank)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .take(MAX_SUBSCRIBERS)
        .map(|(_, prefix)| prefix)
        .collect()
}

fn rank(prefix: &[u8]) -> (usize, &[u8]) {
    (prefix.len(), prefix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::edges::encode;

    #[test]
    fn the_bytes_for_members_and_edges_stay_the_same() {
        assert_eq!(
            encode(&Notice::Subscribers(vec!["sale".into()])),
            b"\x10\x01\x04sale"
        );
        assert!(names([&b"sale"[..]].into_iter()).eq(["$zmesh.sub sale"]));
    }

    #[test]
    fn one_that_a_full_list_has_no_room_for_has_not_left() {
        let all: Vec<_> = (1000..2000).map(|it| it.to_string()).collect();
        let demand = names(all.iter().map(String::as_bytes)).collect();
        assert!(would_list(&demand, b"$zmesh.sub 999"));
        assert!(!would_list(&demand, b"$zmesh.sub 1256"));
    }
}
