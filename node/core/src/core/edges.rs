//! The driver's inputs and questions about uplinks, at an edge or at a hub.

use super::Core;
use crate::edges::{Edge, EdgeSettings, Hub, UplinkStatus};
use crate::mesh::{ClientId, Time};
use crate::wire::edges::KnownEdge;
use crate::wire::edges::waits::Wait;

impl Core {
    /// Lets the node accept uplinks, or have one. Call it before the first
    /// [`Input::Rules`](super::Input::Rules).
    pub fn configure_edges(&mut self, settings: EdgeSettings) {
        self.edges.configure(&mut self.base, settings);
    }

    /// Sets the time between the pings of this node's next uplinks, within
    /// [`UPLINK_PINGS`](super::UPLINK_PINGS).
    pub fn set_uplink_ping(&mut self, every: Time) {
        self.edges.set_ping(every);
    }

    /// The state of the uplink, at an edge.
    pub fn uplink(&self) -> Option<UplinkStatus> {
        self.edges.edge().map(|it| it.status(&self.base))
    }

    /// Whether an edge knows which acked messages it must store for its hub. After a start, the
    /// edge may first have to read that from its disks.
    pub fn knows_demand(&self) -> bool {
        self.edges.edge().is_none_or(Edge::knows_demand)
    }

    /// Whether the connected node of the hub drains, so that the driver should open a second uplink
    /// to another node.
    pub fn seeks_uplink(&self) -> bool {
        self.edges.edge().is_some_and(Edge::seeks_uplink)
    }

    /// Whether the hub has accepted the last uplink that was opened.
    pub fn is_last_uplink_up(&self) -> bool {
        self.edges.edge().is_some_and(Edge::is_last_uplink_up)
    }

    /// Whether a client of this edge works for a queue or group at the hub.
    pub fn has_proxy(&self, client: ClientId) -> bool {
        self.edges
            .edge()
            .is_some_and(|it| it.proxies().has_worker(client))
    }

    /// Whether a client of this edge is a worker that acks tasks of the hub, with a credit so small
    /// that its socket can receive a PING despite unread tasks.
    pub fn works_for_hub(&self, client: ClientId) -> bool {
        self.edges
            .edge()
            .is_some_and(|it| it.proxies().works(client))
    }

    /// Tells the hub's draining node not to wait for this edge, because no other node has accepted
    /// an uplink.
    pub fn stay_at_hub_node(&mut self, now: Time) {
        self.enter(now);
        self.edges.stay_at_hub_node(&mut self.base);
    }

    /// Whether [`Core::read_values`] finds the values with a prefix. If not, an edge fetches them
    /// from its hub, and keeps them for a while.
    pub fn fetch_values(&mut self, prefix: &[u8], now: Time) -> bool {
        self.enter(now);
        self.edges.fetch_values(&mut self.base, prefix)
    }

    /// The edges of the whole hub, by name.
    pub fn known_edges(&self) -> Vec<KnownEdge> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.roster().list(&self.base))
    }

    /// The names that several edges of the hub use at the same time.
    pub fn duplicate_edges(&self) -> Vec<String> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.roster().shared_names())
    }

    /// The data that waits for the uplink of an edge of this hub, oldest first.
    pub fn waits_of(&self, edge: &KnownEdge) -> Vec<Wait> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.waits().of(edge, self.base.context.now))
    }

    /// The edges that have lately returned without their data, and may have had a backlog.
    pub fn emptied_edges(&self) -> Vec<String> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.emptied_edges(self.base.context.now))
    }

    /// The edges of this node whose outbox of acked messages has lately been full.
    pub fn overflowed_edges(&self) -> Vec<String> {
        self.edges
            .hub()
            .map_or_else(Vec::new, Hub::overflowed_edges)
    }

    /// Forgets the offline edges of this name at all members. Returns their number.
    pub fn forget_edge(&mut self, name: &str, now: Time) -> usize {
        self.enter(now);
        self.edges.forget_edge(&mut self.base, name)
    }
}
