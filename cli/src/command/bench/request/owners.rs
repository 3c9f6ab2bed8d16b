//! Finds names of services whose owner is at a given node.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use zmesh_node::report::Owner;
use zmesh_node::report::current::Node;

use super::super::{route, unique};

/// How many names are tried for each member. A node with an equal share is missed once in 20,000.
const TRIES: usize = 10;

/// Where the owner of a service is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Requester,
    Worker,
    Third,
}

impl Place {
    /// The places that exist for the nodes of the requester and the worker. There are none if
    /// these do not answer over HTTP.
    pub(super) fn all(ends: [SocketAddr; 2]) -> Vec<Self> {
        let places = candidate_services(ends, TRIES).map(|(place, _)| place);
        BTreeSet::from_iter(places).into_iter().collect()
    }

    /// A new service whose owner is here.
    pub(super) fn service(self, ends: [SocketAddr; 2]) -> Result<String> {
        let (_, service) = candidate_services(ends, 100 * TRIES)
            .find(|(place, _)| *place == self)
            .context("the members of the mesh have changed: measure again")?;
        Ok(service)
    }

    /// Its name in JSON.
    pub(super) fn key(self) -> &'static str {
        match self {
            Self::Requester => "requester",
            Self::Worker => "worker",
            Self::Third => "third",
        }
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Requester => "the requester's node",
            Self::Worker => "the worker's node",
            Self::Third => "a third node",
        }
    }
}

pub(super) fn new_service() -> String {
    format!("bench.{}", unique())
}

/// New services with the places of their owners: this many for each member.
fn candidate_services(
    ends: [SocketAddr; 2],
    tries: usize,
) -> impl Iterator<Item = (Place, String)> {
    let [from, to] = ends.map(|it| route::ask::<Node>(&it, "node", &[]));
    let nodes = from.zip(to);
    let start = new_service();
    let members = nodes
        .as_ref()
        .map_or(0, |(from, _)| from.view_size as usize);
    (0..members * tries).map_while(move |number| {
        let (from, to) = nodes.as_ref()?;
        let service = format!("{start}.{number}");
        let Owner { owner, .. } = route::ask(&ends[0], "owner", &[("topic", &service)])?;
        let place = if owner == from.name {
            Place::Requester
        } else if owner == to.name {
            Place::Worker
        } else {
            Place::Third
        };
        Some((place, service))
    })
}
