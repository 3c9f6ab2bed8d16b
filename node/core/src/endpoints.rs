//! Lets the endpoints of all nodes agree on which node connects to an address with `failover`, and
//! which topics cross to other meshes.

mod failover;
mod timers;

pub(crate) use self::failover::Candidacies;
use crate::mesh::{Mesh, Time};
use crate::patterns::context::Context;
use crate::pubsub::Router;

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

    /// Makes this node a candidate for `address`, because an endpoint with `failover` has started.
    pub fn stand(&mut self, address: &str) {
        self.candidacies.stand(self.router, address);
    }

    /// Withdraws a candidacy for `address`, because its endpoint has stopped and disconnected.
    pub fn resign(&mut self, address: &str) {
        self.candidacies.resign(self.router, address);
    }

    /// Whether this node is the one to connect. The endpoint must ask several times a second.
    pub fn may_connect(&mut self, address: &str) -> bool {
        self.candidacies
            .may_connect(self.router, self.mesh, address, self.now)
    }

    /// Whether this node may publish the messages that wait in its connection to `address`. After a
    /// pause, the answer is `None` until the node knows whether another node has taken over.
    pub fn may_publish(&mut self, address: &str) -> Option<bool> {
        self.candidacies
            .may_publish(self.router, self.mesh, address, self.now)
    }

    /// The endpoint has a connection. It must say so whenever it asks whether it may connect.
    pub fn note_connected(&mut self, address: &str) {
        self.candidacies
            .note_connected(self.router, address, self.now);
    }

    /// An attempt to connect has failed, and the endpoint has no connection.
    pub fn note_failure(&mut self, address: &str) {
        self.candidacies
            .note_failure(self.router, self.mesh, address, self.now);
    }

    /// Whether all nodes with this address have failed to reach the program.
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

    /// Whether every member that can be reached has received a text of this node.
    pub fn is_known(&self, text: &str) -> bool {
        self.router.is_announced(text)
    }

    /// The announcements of all live nodes that begin with `start`, without that prefix.
    pub fn announced(&self, start: &str) -> Vec<String> {
        let all = self.router.announcements_under(start).into_iter();
        let live = all.filter(|(node, _)| self.mesh.is_live(*node));
        live.map(|(_, rest)| rest).collect()
    }
}
