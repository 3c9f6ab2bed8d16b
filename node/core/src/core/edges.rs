//! The calls with which the driver configures, controls and inspects uplinks, at an edge or at a
//! hub.

use super::Core;
use crate::edges::{Edge, EdgeSettings, Hub, UplinkStatus};
use crate::mesh::{ClientId, Time};
use crate::wire::edges::KnownEdge;
use crate::wire::edges::waits::Wait;

impl Core {
    /// Makes this node part of a hub, which accepts uplinks, or of an edge, which opens one. Call
    /// it before the first [`Input::Rules`](super::Input::Rules).
    pub fn configure_edges(&mut self, settings: EdgeSettings) {
        self.edges.configure(&mut self.base, settings);
    }

    /// Sets the ping interval for the uplinks that this node opens from now on. The interval is
    /// limited to the range [`UPLINK_PINGS`](super::UPLINK_PINGS).
    pub fn set_uplink_ping(&mut self, every: Time) {
        self.edges.set_ping(every);
    }

    /// The state of this edge's uplink, or `None` if this node is not part of an edge.
    pub fn uplink(&self) -> Option<UplinkStatus> {
        self.edges.edge().map(|it| it.status(&self.base))
    }

    /// Whether this edge knows its hub's demand, and so which acked messages it must store for the
    /// hub. After a start, the edge may first have to read the demand from its disks. Always `true`
    /// at a hub.
    pub fn knows_demand(&self) -> bool {
        self.edges.edge().is_none_or(Edge::knows_demand)
    }

    /// Whether the driver of this edge should open a second uplink to another node of the hub,
    /// because the currently connected one is draining, or has too many edges.
    pub fn seeks_uplink(&self) -> bool {
        self.edges.edge().is_some_and(Edge::seeks_uplink)
    }

    /// Whether this client of a hub is the former uplink of an edge that has moved.
    pub fn has_edge_moved(&self, client: ClientId) -> bool {
        self.edges.hub().is_some_and(|it| it.has_moved(client))
    }

    /// Whether the hub has accepted the uplink that this edge opened most recently.
    pub fn is_last_uplink_up(&self) -> bool {
        self.edges.edge().is_some_and(Edge::is_last_uplink_up)
    }

    /// Whether a client of this edge works for a queue or group at the hub.
    pub fn has_proxy(&self, client: ClientId) -> bool {
        self.edges
            .edge()
            .is_some_and(|it| it.proxies().has_worker(client))
    }

    /// Whether a client of this edge gets tasks from the hub, reports on them, and has a small
    /// credit. Small means that unread tasks cannot fill the client's socket, so a PING still gets
    /// through.
    pub fn works_for_hub(&self, client: ClientId) -> bool {
        self.edges
            .edge()
            .is_some_and(|it| it.proxies().works(client))
    }

    /// Makes an edge fetch the last values under `prefix` from its hub, and cache them for a while.
    /// Returns whether they are here already, so that [`Core::read_values`] finds them. Always
    /// `true` at a hub.
    pub fn fetch_values(&mut self, prefix: &[u8], now: Time) -> bool {
        self.enter(now);
        self.edges.fetch_values(&mut self.base, prefix)
    }

    /// The edges that any node of this hub knows, sorted by name.
    pub fn known_edges(&self) -> Vec<KnownEdge> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.roster().list(&self.base))
    }

    /// The edge names that are each used by more than one edge of this hub at the same time.
    pub fn duplicate_edges(&self) -> Vec<String> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.roster().shared_names())
    }

    /// How many items of each kind wait to cross the uplink between this hub and `edge`, and why.
    /// The longest wait comes first.
    pub fn waits_of(&self, edge: &KnownEdge) -> Vec<Wait> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.waits().of(edge, self.base.context.now))
    }

    /// The names of the edges that have recently reconnected to this hub without their stored data,
    /// and so may have lost data that they had yet to send.
    pub fn emptied_edges(&self) -> Vec<String> {
        let hub = self.edges.hub();
        hub.map_or_else(Vec::new, |it| it.emptied_edges(self.base.context.now))
    }

    /// The names of the edges that have recently told this hub node that their outbox of acked
    /// messages was full.
    pub fn overflowed_edges(&self) -> Vec<String> {
        self.edges
            .hub()
            .map_or_else(Vec::new, Hub::overflowed_edges)
    }

    /// Makes all nodes of this hub forget the offline edges with this name. Returns how many edges
    /// were forgotten.
    pub fn forget_edge(&mut self, name: &str, now: Time) -> usize {
        self.enter(now);
        self.edges.forget_edge(&mut self.base, name)
    }
}
