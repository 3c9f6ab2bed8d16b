//! Places replicas as far from this node as possible, so that one fault does not take both copies.

use std::collections::BTreeMap;

use zmesh_gossip::Member;
use zmesh_partition::Partition;

use crate::forward::{Instance, Ring, Topology};
use crate::mix::mix;

/// How much another node has in common with this one, from most to least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    #[default]
    SameHost,
    OtherHost,
    OtherZone,
}

/// Where the other nodes run, as seen from this one.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sites {
    distances: BTreeMap<Instance, Distance>,
    /// The greatest of them.
    greatest: Distance,
}

impl Sites {
    pub(super) fn of(topology: &Topology) -> Self {
        let Ok(me) = Member::decode(&topology.record) else {
            return Self::default();
        };
        let peers = topology.peers.iter();
        let distances = peers.filter_map(|peer| {
            let other = Member::decode(&peer.record).ok()?;
            Some((peer.instance, distance(&me, &other)))
        });
        let distances: BTreeMap<Instance, Distance> = distances.collect();
        let greatest = distances.values().copied().max().unwrap_or_default();
        Self {
            distances,
            greatest,
        }
    }

    /// The usable member of the ring that is farthest from this node. Among equals, it is the first
    /// in the partition's row, which is likely to be the next owner. If the row has none of them,
    /// rendezvous hashing spreads the partitions.
    pub(super) fn farthest(
        &self,
        ring: &Ring,
        partition: Partition,
        is_usable: &dyn Fn(Instance) -> bool,
    ) -> Option<Instance> {
        let distance = |node: &Instance| self.distances.get(node).copied().unwrap_or_default();
        let first_at = |wanted: Distance| {
            let mut row = ring.owners(partition);
            row.find(|it| distance(it) == wanted && is_usable(*it))
        };
        first_at(self.greatest).or_else(|| {
            let rank = |node: &Instance| mix(node.0 ^ mix(partition.get().into()));
            let usable = ring.members().filter(|it| is_usable(*it));
            let best = usable.max_by_key(|it| (distance(it), rank(it)))?;
            first_at(distance(&best)).or(Some(best))
        })
    }
}

fn distance(one: &Member, other: &Member) -> Distance {
    if one.zone != other.zone {
        Distance::OtherZone
    } else if host(&one.link) != host(&other.link) {
        Distance::OtherHost
    } else {
        Distance::SameHost
    }
}

/// The host in `host:port`.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
