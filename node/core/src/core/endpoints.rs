//! What the endpoints of all nodes agree on: which node connects to an address with `failover`, and
//! which topics cross to other meshes.
//!
//! Each node with such an address announces that it is a candidate. The one that connects also
//! announces that it holds the address, and others leave it to that node while it is alive. Only if
//! nobody holds it, or several do after a network partition, a hash of address and node decides.
//! Unlike the order in the ring, this rank is the same at nodes whose views differ.

use std::collections::BTreeMap;

use zmesh_partition::Partition;

use super::Context;
use crate::mesh::{Instance, Mesh, Time, mix};
use crate::pubsub::Router;

/// When all members know a new candidate, their own announcements may still be on the way, over
/// other connections.
const SETTLED_AFTER: Time = Time::from_millis(250);

/// The inputs and questions of this node's endpoints.
pub struct Endpoints<'a> {
    router: &'a mut Router,
    candidacies: &'a mut Candidacies,
    mesh: &'a Mesh,
    now: Time,
}

impl<'a> Endpoints<'a> {
    pub(super) fn new(
        context: &'a Context,
        router: &'a mut Router,
        candidacies: &'a mut Candidacies,
    ) -> Self {
        Self {
            router,
            candidacies,
            mesh: &context.mesh,
            now: context.now,
        }
    }

    /// An endpoint with `failover` has started.
    pub fn stand(&mut self, address: &str) {
        self.candidacies.stand(self.router, address);
    }

    /// Such an endpoint has ended, and has no connection any more.
    pub fn resign(&mut self, address: &str) {
        self.candidacies.resign(self.router, address);
    }

    /// Whether this node is the one to connect. The endpoint must ask several times a second.
    pub fn may_connect(&mut self, address: &str) -> bool {
        self.candidacies
            .may_connect(self.router, self.mesh, address, self.now)
    }

    /// Shows a text to all members, until it is retracted as often.
    pub fn announce(&mut self, text: &str) {
        self.router.announce(text);
    }

    /// Takes a text back.
    pub fn retract(&mut self, text: &str) {
        self.router.retract(text);
    }

    /// Whether every member that can be reached has received a text of this node.
    pub fn is_known(&self, text: &str) -> bool {
        self.router.is_announced(text)
    }

    /// The rest of each text that begins like this, at all live nodes.
    pub fn announced(&self, start: &str) -> Vec<String> {
        let all = self.router.announcements_under(start).into_iter();
        let live = all.filter(|(node, _)| self.mesh.is_live(*node));
        live.map(|(_, rest)| rest).collect()
    }
}

/// The addresses that this node is a candidate for.
///
/// Invariant: the node announces a candidacy once for each endpoint, and announces itself as the
/// holder exactly while it may connect.
#[derive(Debug, Default)]
pub(super) struct Candidacies(BTreeMap<String, Candidacy>);

#[derive(Debug, Default)]
struct Candidacy {
    /// The number of endpoints with this address.
    endpoints: usize,
    /// Since when all members know it.
    known_at: Option<Time>,
    holds: bool,
}

impl Candidacies {
    fn stand(&mut self, router: &mut Router, address: &str) {
        router.announce(&candidate(address));
        self.0.entry(address.into()).or_default().endpoints += 1;
    }

    fn resign(&mut self, router: &mut Router, address: &str) {
        let Some(candidacy) = self.0.get_mut(address) else {
            return;
        };
        router.retract(&candidate(address));
        candidacy.endpoints -= 1;
        if candidacy.endpoints == 0 && self.0.remove(address).is_some_and(|it| it.holds) {
            router.retract(&holder(address));
        }
    }

    fn may_connect(&mut self, router: &mut Router, mesh: &Mesh, address: &str, now: Time) -> bool {
        let Some(candidacy) = self.0.get_mut(address) else {
            return false;
        };
        if candidacy.known_at.is_none() && router.is_announced(&candidate(address)) {
            candidacy.known_at = Some(now);
        }
        let seed = mix(Partition::of_key(address.as_bytes()).get().into());
        let rank = |node: Instance| (mix(seed ^ node.0), node);
        let best = |text: String| {
            let nodes = router.announcers_of(&text);
            nodes.filter(|it| mesh.is_live(*it)).map(rank).max()
        };
        let own = Some(rank(mesh.me()));
        let is_settled = candidacy
            .known_at
            .is_some_and(|at| now >= at + SETTLED_AFTER);
        let holds = match (candidacy.holds, best(holder(address))) {
            // Another candidate takes over, and cannot say so.
            (holds, _) if mesh.is_unreachable() => holds && best(candidate(address)).is_none(),
            (true, other) => own > other,
            (false, Some(_)) => false,
            // A node that was away does not know yet who has taken over.
            (false, None) => is_settled && !mesh.was_paused(now) && own > best(candidate(address)),
        };
        match (std::mem::replace(&mut candidacy.holds, holds), holds) {
            (false, true) => router.announce(&holder(address)),
            (true, false) => router.retract(&holder(address)),
            _ => {}
        }
        holds
    }
}

fn candidate(address: &str) -> String {
    format!("candidate {address}")
}

fn holder(address: &str) -> String {
    format!("holder {address}")
}
