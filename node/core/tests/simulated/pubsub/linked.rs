//! A node with a client and a link to a peer, whose messages the test defines.

use zmesh_core::mesh::{ClientId, Instance, Time, Topology};
use zmesh_core::pubsub::{Limits, Router};

use super::plan::Plan;
use crate::support;

pub(crate) const CLIENT: ClientId = ClientId(1);
pub(crate) const PEER: Instance = Instance(2);
const ME: Instance = Instance(1);

/// Both nodes are alive, and each owns half of the topics.
pub(crate) fn topology() -> Topology {
    let both = [ME.0, PEER.0].into();
    support::topology(ME.0, &both, &both)
}

/// A core with a linked peer, and with high limits.
pub(crate) fn linked() -> Router {
    let limits = Limits {
        connection_budget: 1 << 20,
        subscriptions: 1_000_000,
        ..Plan::direct().limits()
    };
    let mut router = Router::new(ME, limits, Time::ZERO);
    router.handle_topology(topology(), Time::ZERO);
    router.handle_link_up(PEER, Time::ZERO);
    router.handle_accepted(PEER, Time::ZERO);
    router.handle_client_opened(CLIENT);
    router
}
