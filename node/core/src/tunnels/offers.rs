//! Chooses which node serves a tunnel, that is, connects it to its server program.
//!
//! Each candidate announces a rank, and the live node with the lowest rank serves. A new node takes
//! the highest rank, and so does a node that cannot reach the program. A node that has reached the
//! program takes the lowest rank, so that its predecessor does not take over again when it returns.
//! It does not lower its rank while it is cut off from most members.

use std::collections::BTreeMap;

use crate::mesh::{Instance, Mesh};
use crate::peers::Sessions;
use crate::pubsub::Router;

/// The tunnels that this node offers to connect to their server programs, grouped by the part of
/// their name before the slash. Each offer has a rank, and the live node with the lowest is chosen.
///
/// Invariant: the ranks that this node announces to its peers are exactly those stored here.
#[derive(Debug, Default)]
pub(super) struct Offers(BTreeMap<String, Offer>);

#[derive(Debug)]
struct Offer {
    tunnels: usize,
    rank: i64,
    /// The lowest rank that another node has ever announced for the same tunnels, or 0 if that is
    /// lower. The live node with the lowest rank serves them, so this node goes below this rank to
    /// keep serving.
    front: i64,
}

/// The part of a tunnel's name before the first slash. One node serves all tunnels of such a group.
pub(super) fn group_of(name: &str) -> &str {
    name.split_once('/').map_or(name, |(group, _)| group)
}

impl Offers {
    /// Counts a tunnel that this node offers. The first one of its group is announced to the mesh.
    pub(super) fn add(&mut self, router: &mut Router, name: &str) {
        let group = group_of(name);
        let offer = self.0.entry(group.into()).or_insert_with(|| {
            let tunnels = 0;
            let rank = back(router, group);
            let front = 0;
            router.announce(&text(group, rank));
            Offer {
                tunnels,
                rank,
                front,
            }
        });
        offer.tunnels += 1;
    }

    pub(super) fn remove(&mut self, router: &mut Router, name: &str) {
        let group = group_of(name);
        if let Some(offer) = self.0.get_mut(group) {
            offer.tunnels -= 1;
            if offer.tunnels == 0 {
                router.retract(&text(group, offer.rank));
                self.0.remove(group);
            }
        }
    }

    pub(super) fn server_of(
        &self,
        router: &Router,
        sessions: &Sessions,
        mesh: &Mesh,
        name: &str,
    ) -> Option<Instance> {
        let group = group_of(name);
        let own = self.0.get(group).map(|it| (it.rank, mesh.me()));
        let others = ranks(router, group)
            .filter(|(_, node)| mesh.is_live(*node) && sessions.has_member(*node));
        others.chain(own).min().map(|(_, node)| node)
    }

    /// Remembers the lowest rank that peers announce for each tunnel; the node with the lowest rank
    /// serves it. An announcement disappears with its peer's session, but this node must still be
    /// able to outrank that peer.
    pub(super) fn observe(&mut self, router: &Router) {
        for (group, offer) in &mut self.0 {
            offer.observe(router, group);
        }
    }

    pub(super) fn move_to_front(&mut self, router: &mut Router, group: &str) {
        if let Some(offer) = self.0.get_mut(group) {
            offer.observe(router, group);
            offer.move_to(router, group, offer.front.saturating_sub(1));
        }
    }

    pub(super) fn move_to_back(&mut self, router: &mut Router, group: &str) {
        if let Some(offer) = self.0.get_mut(group) {
            let rank = back(router, group);
            offer.move_to(router, group, rank);
        }
    }
}

impl Offer {
    fn observe(&mut self, router: &Router, group: &str) {
        self.front = ranks(router, group).fold(self.front, |front, (rank, _)| front.min(rank));
    }

    fn move_to(&mut self, router: &mut Router, group: &str, rank: i64) {
        if rank != self.rank {
            router.announce(&text(group, rank));
            router.retract(&text(group, self.rank));
            self.rank = rank;
        }
    }
}

fn back(router: &Router, group: &str) -> i64 {
    ranks(router, group).fold(0, |back, (rank, _)| back.max(rank.saturating_add(1)))
}

/// The other nodes, alive or dead, that offer a group of tunnels, each with its rank. The live node
/// with the lowest rank serves the group.
fn ranks(router: &Router, group: &str) -> impl Iterator<Item = (i64, Instance)> {
    let all = router.announcements_of_peers(&format!("tunnel {group} "));
    all.into_iter()
        .filter_map(|(node, rank)| Some((rank.parse().ok()?, node)))
}

fn text(group: &str, rank: i64) -> String {
    format!("tunnel {group} {rank}")
}
