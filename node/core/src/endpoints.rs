//! Lets the endpoints of all nodes agree on which node connects to an address with `failover`, and
//! which topics cross to other meshes.

mod failover;
mod timers;

pub(crate) use self::failover::Candidacies;
use crate::mesh::{Mesh, Time};
use crate::patterns::context::Context;
use crate::pubsub::Router;

/// Whether this node may publish the messages of a failover address. After this node was paused,
/// it is `None` until the node knows whether another node has taken over the address.
pub type MayPublish = Option<bool>;

/// The interface through which the driver's endpoints coordinate with other nodes.
pub struct Endpoints<'a> {
    router: &'a mut Router,
    candidacies: &'a mut Candidacies,
    mesh: &'a Mesh,
    now: Time,
}

impl<'a> Endpoints<'a> {
    pub(crate) fn new(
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

    /// Makes this node a candidate for being the one node that connects to `address`. Call it when
    /// an endpoint with `failover` starts.
    pub fn stand(&mut self, address: &str) {
        self.candidacies.stand(self.router, address);
    }

    /// Undoes one `stand`, by which this node became a candidate for connecting to `address`. Call
    /// it when an endpoint with `failover` has stopped and disconnected.
    pub fn resign(&mut self, address: &str) {
        self.candidacies.resign(self.router, address);
    }

    /// Whether this node is the one node that may connect to the failover `address`. The endpoint
    /// must call this several times a second, because the call also runs the election.
    pub fn may_connect(&mut self, address: &str) -> bool {
        self.candidacies
            .may_connect(self.router, self.mesh, address, self.now)
    }

    /// Whether this node may publish the messages that it receives from the failover `address`.
    pub fn may_publish(&mut self, address: &str) -> MayPublish {
        self.candidacies
            .may_publish(self.router, self.mesh, address, self.now)
    }

    /// Notes that this node is connected to the failover `address`, which clears its earlier
    /// failures. A connected endpoint must call this along with each `may_connect`.
    pub fn note_connected(&mut self, address: &str) {
        self.candidacies
            .note_connected(self.router, address, self.now);
    }

    /// Notes that an attempt to connect to the failover `address` has failed. If this node has had
    /// no connection for `CONNECT_TURN`, it lets another node try.
    pub fn note_failure(&mut self, address: &str) {
        self.candidacies
            .note_failure(self.router, self.mesh, address, self.now);
    }

    /// Whether all live nodes with an endpoint for the failover `address` have failed to connect to
    /// it.
    pub fn is_unreached(&self, address: &str) -> bool {
        self.candidacies
            .is_unreached(self.router, self.mesh, address)
    }

    /// Announces a text to all members. Each call needs its own `retract` to end the announcement.
    pub fn announce(&mut self, text: &str) {
        self.router.announce(text);
    }

    /// Undoes one `announce` of a text.
    pub fn retract(&mut self, text: &str) {
        self.router.retract(text);
    }

    /// Whether every reachable member has received this node's announcement of `text`.
    pub fn is_known(&self, text: &str) -> bool {
        self.router.is_announced(text)
    }

    /// The texts that live nodes have announced and that begin with `start`, with `start` removed.
    pub fn announced(&self, start: &str) -> Vec<String> {
        self.router
            .announcements_under(start)
            .into_iter()
            .filter(|(node, _)| self.mesh.is_live(*node))
            .map(|(_, rest)| rest)
            .collect()
    }
}
