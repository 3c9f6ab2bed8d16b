//! Chooses the one node that connects to an address with `failover`.
//!
//! Each node with such an address announces that it is a candidate. The node that connects also
//! announces that it is the *holder*, and the others do not connect while the holder is alive. If
//! there is no holder, or there are several after a network partition, a hash of address and node
//! decides. Unlike the order in the ring, this hash is the same at nodes whose views differ.
//!
//! A holder that cannot connect moves behind all other candidates, so all nodes try in turn.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zmesh_partition::Partition;

use super::MayPublish;
use super::timers::{CANDIDATE_SETTLED_AFTER, CONNECT_TURN, REPLACED_AFTER_PAUSE};
use crate::mesh::{Instance, Mesh, Pause, Time, mix};
use crate::pubsub::Router;

/// For each address with `failover`, this node's state in the election of the node that connects.
#[derive(Debug, Default)]
pub(crate) struct Candidacies(BTreeMap<String, Candidacy>);

/// This node's state in the election of the one node that connects to an address with `failover`.
///
/// Invariant: `place` and `replaced` are always announced to the members. This node announces that
/// it holds the address exactly while it may connect.
#[derive(Debug, Default)]
struct Candidacy {
    /// How many endpoints of this node use this failover address.
    endpoints: usize,
    /// Since when all members know that this node is a candidate for connecting to the address.
    known_at: Option<Time>,
    holds: bool,
    /// When this node was elected to connect to the failover address, or was last connected to it.
    trying_since: Time,
    /// This node's place in the line of the nodes that take turns to connect to the address. The
    /// lowest tries next. It is 0 until this node fails to connect, which moves it to the end.
    place: u64,
    /// The nodes that were reported dead when this node took the failover address from them. If
    /// they return, their claim to the address is ignored.
    replaced: BTreeSet<Instance>,
    /// The latest pause of this node that has been dealt with: the node has caught up, and knows
    /// whether another node took over the failover address during that pause.
    settled_pause: Option<Pause>,
}

impl Candidacies {
    pub(super) fn stand(&mut self, router: &mut Router, address: &str) {
        let candidacy = self.0.entry(address.into()).or_insert_with(|| {
            router.announce(&candidate(address, 0));
            Candidacy::default()
        });
        candidacy.endpoints += 1;
    }

    pub(super) fn resign(&mut self, router: &mut Router, address: &str) {
        let Some(candidacy) = self.0.get_mut(address) else {
            return;
        };
        candidacy.endpoints -= 1;
        if candidacy.endpoints == 0 {
            router.retract(&candidate(address, candidacy.place));
            candidacy.set_holds(router, address, false);
            candidacy.set_replaced(router, address, BTreeSet::new());
            self.0.remove(address);
        }
    }

    pub(super) fn may_connect(
        &mut self,
        router: &mut Router,
        mesh: &Mesh,
        address: &str,
        now: Time,
    ) -> bool {
        let candidacy = self.0.get_mut(address);
        candidacy.is_some_and(|it| it.review(router, mesh, address, now))
    }

    pub(super) fn may_publish(
        &mut self,
        router: &mut Router,
        mesh: &Mesh,
        address: &str,
        now: Time,
    ) -> MayPublish {
        let Some(candidacy) = self.0.get_mut(address) else {
            return Some(false);
        };
        if candidacy.settled_pause != mesh.pause() {
            candidacy.review(router, mesh, address, now);
        }
        let is_known = !candidacy.holds || candidacy.settled_pause == mesh.pause();
        is_known.then_some(candidacy.holds)
    }

    pub(super) fn note_connected(&mut self, router: &mut Router, address: &str, now: Time) {
        if let Some(candidacy) = self.0.get_mut(address) {
            candidacy.trying_since = now;
            candidacy.set_place(router, address, 0);
        }
    }

    pub(super) fn note_failure(
        &mut self,
        router: &mut Router,
        mesh: &Mesh,
        address: &str,
        now: Time,
    ) {
        if let Some(candidacy) = self.0.get_mut(address)
            && candidacy.holds
            && now >= candidacy.trying_since + CONNECT_TURN
            && let Some(last) = rivals(router, mesh, address).into_values().max()
        {
            candidacy.set_place(router, address, last.saturating_add(1));
            candidacy.set_holds(router, address, false);
        }
    }

    pub(super) fn is_unreached(&self, router: &Router, mesh: &Mesh, address: &str) -> bool {
        self.0.get(address).is_some_and(|it| it.place > 0)
            && rivals(router, mesh, address).values().all(|it| *it > 0)
    }
}

impl Candidacy {
    /// Decides and returns whether this node is the one to connect to the failover `address`.
    /// Announces any change to the members.
    fn review(&mut self, router: &mut Router, mesh: &Mesh, address: &str, now: Time) -> bool {
        if self.known_at.is_none() && router.is_announced(&candidate(address, self.place)) {
            self.known_at = Some(now);
        }

        let holders = BTreeSet::from_iter(router.announcers_of(&holder(address)));
        let holds = self.is_chosen(router, mesh, address, &holders, now);
        let mut replaced = self.replaced.clone();
        if holds && !self.holds {
            self.trying_since = now;
            replaced.extend(&holders);
        }

        replaced.retain(|it| holders.contains(it));
        self.set_replaced(router, address, replaced);
        self.set_holds(router, address, holds);
        if !mesh.was_paused() {
            self.settled_pause = mesh.pause();
        }
        holds
    }

    /// Whether this node should hold the failover `address` now. `holders` are the nodes that claim
    /// it. If several do, a hash of the address and the node decides.
    fn is_chosen(
        &self,
        router: &Router,
        mesh: &Mesh,
        address: &str,
        holders: &BTreeSet<Instance>,
        now: Time,
    ) -> bool {
        let seed = mix(Partition::of_key(address.as_bytes()).get().into());
        let rank = |node: Instance| (mix(seed ^ node.0), node);
        let others = holders.difference(&self.replaced).copied();
        let other = others.filter(|it| mesh.is_live(*it)).map(rank).max();
        let rival = || {
            rivals(router, mesh, address)
                .into_iter()
                .map(|(node, place)| (Reverse(place), rank(node)))
                .max()
        };

        let is_replaced = router
            .announcers_of(&replacement(address, mesh.me()))
            .any(|it| mesh.is_live(it));
        let pause = mesh.pause().filter(|it| Some(*it) != self.settled_pause);
        let is_settled = self
            .known_at
            .is_some_and(|at| now >= at + CANDIDATE_SETTLED_AFTER);
        let own = rank(mesh.me());
        match (self.holds, pause) {
            // No peer can reach this node, so keep the address only if there is no other candidate.
            // Another candidate would take over the address without being able to tell this node.
            (holds, _) if mesh.is_unreachable() => holds && rival().is_none(),
            _ if is_replaced => false,
            (true, Some(pause)) => {
                other.is_none() && (pause.length < REPLACED_AFTER_PAUSE || rival().is_none())
            }
            (true, None) => Some(own) > other,
            // Do not take the address if another node holds it. Also wait if this node is a new
            // candidate or was just paused, because it may not have heard of the holder yet.
            (false, _) if other.is_some() || !is_settled || mesh.was_paused() => false,
            (false, _) => Some((Reverse(self.place), own)) > rival(),
        }
    }

    fn set_holds(&mut self, router: &mut Router, address: &str, holds: bool) {
        if self.holds == holds {
            return;
        }
        self.holds = holds;
        if holds {
            router.announce(&holder(address));
        } else {
            router.retract(&holder(address));
        }
    }

    fn set_place(&mut self, router: &mut Router, address: &str, place: u64) {
        if place != self.place {
            router.announce(&candidate(address, place));
            router.retract(&candidate(address, self.place));
            self.place = place;
        }
    }

    fn set_replaced(&mut self, router: &mut Router, address: &str, nodes: BTreeSet<Instance>) {
        for node in nodes.difference(&self.replaced) {
            router.announce(&replacement(address, *node));
        }
        for node in self.replaced.difference(&nodes) {
            router.retract(&replacement(address, *node));
        }
        self.replaced = nodes;
    }
}

/// The other live nodes that are candidates for connecting to the failover `address`, each with its
/// place in the line. The lowest place tries next.
fn rivals(router: &Router, mesh: &Mesh, address: &str) -> BTreeMap<Instance, u64> {
    let first = candidate(address, 0);
    let failed = router
        .announcements_under(&failed(address))
        .into_iter()
        .filter_map(|(node, place)| Some((node, place.parse().ok()?)));
    router
        .announcers_of(&first)
        .map(|it| (it, 0))
        .chain(failed)
        .filter(|(node, _)| mesh.live().contains(node))
        .collect()
}

fn candidate(address: &str, place: u64) -> String {
    match place {
        0 => format!("candidate {address}"),
        _ => format!("{}{place}", failed(address)),
    }
}

fn failed(address: &str) -> String {
    format!("failed {address} ")
}

fn holder(address: &str) -> String {
    format!("holder {address}")
}

fn replacement(address: &str, node: Instance) -> String {
    format!("replaced {address} {}", node.0)
}
