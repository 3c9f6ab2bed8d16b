//! Places replicas as far from this node as possible, so that one fault does not take both copies.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use zmesh_gossip::{Member, Standby};
use zmesh_partition::Partition;

use super::Mesh;
use super::ids::Instance;
use super::mix::mix;
use super::topology::{Ring, Topology};

/// Where this node is, and where its replicas go.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) site: Site,
    /// How near to this node new replicas may be placed.
    pub(super) reach: Distance,
    /// Whether this node stores no data because its weight is 0.
    pub(super) is_empty: bool,
}

impl Mesh {
    /// The peer that should store the replica of a partition: preferably in another zone, else on
    /// another host. If no peer is reachable, it is an unreachable one, so that acks wait for their
    /// second copy. `None` only if no other node remains in the mesh.
    pub fn replica_of(&self, partition: Partition) -> Option<Instance> {
        let is_other = |node: Instance| self.live.contains(&node) && !self.sites.has_failed(node);
        let is_reachable = |node: Instance| is_other(node) && self.is_reachable(node);
        let best = |is_usable: &dyn Fn(Instance) -> bool| {
            self.sites.farthest(&self.ring, partition, is_usable)
        };
        let in_ring = best(&is_reachable).or_else(|| best(&is_other));
        // If the ring has no usable peer, fall back to a peer outside it. A new member enters the
        // ring only after a delay, but acks must already wait until that member has a replica.
        in_ring.or(self.sites.staying)
    }

    /// This node's site, and the distance to the farthest usable member of the ring.
    pub(super) fn placement(&self) -> Placement {
        let is_usable = |it: &Instance| self.is_reachable(*it) && !self.sites.has_failed(*it);
        let usable = self.ring.members().filter(is_usable);
        let distance = usable
            .filter_map(|it| self.sites.peers.get(&it).copied())
            .max();
        let is_empty =
            self.own_standby() == Some(Standby::Weightless) && self.ring.members().nth(1).is_some();
        Placement {
            site: self.sites.own.clone(),
            reach: distance.unwrap_or_default(),
            is_empty,
        }
    }

    /// Whether the peer `node` has given up its partitions because it has failed and recovered
    /// repeatedly. Such a peer asks the members for their subscriptions before it acks a published
    /// message, so a new subscription need not wait for it while it is stalled.
    pub(crate) fn is_flapping(&self, node: Instance) -> bool {
        self.sites.standby(node) == Some(Standby::Flapping)
    }

    pub(crate) fn is_in_ring(&self) -> bool {
        self.ring.members().any(|it| it == self.me)
    }

    /// Whether this node is about to stop.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_leaving
    }

    /// Whether `peer` has announced that it drains, or that it gives up its data because its disk
    /// or links fail.
    pub(crate) fn is_peer_draining(&self, peer: Instance) -> bool {
        self.sites.is_leaving(peer)
    }

    /// Whether another live node remains in the mesh, and so can take over this node's data.
    pub fn has_successor(&self) -> bool {
        self.sites.staying.is_some() || self.ring.members().any(|it| self.live.contains(&it))
    }
}

/// How far apart two nodes run, from the same host to different zones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(super) enum Distance {
    #[default]
    SameHost,
    OtherHost,
    OtherZone,
}

/// The zone and the host in which a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Site {
    zone: String,
    host: String,
}

impl Site {
    fn of(member: &Member) -> Self {
        let zone = member.zone.clone();
        let host = host(&member.link).into();
        Self { zone, host }
    }

    pub(super) fn distance(&self, other: &Self) -> Distance {
        if self.zone != other.zone {
            Distance::OtherZone
        } else if self.host != other.host {
            Distance::OtherHost
        } else {
            Distance::SameHost
        }
    }
}

/// The facts from gossip by which this node places replicas: how far away each live peer runs, and
/// which peers drain or are on standby.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sites {
    own: Site,
    peers: BTreeMap<Instance, Distance>,
    /// How far away (by host and zone) the farthest peer runs. Peers on standby, which own no
    /// partitions, do not count.
    greatest: Distance,
    /// The peer that gets the replicas if the ring has no usable peer. It is the farthest peer that
    /// owns partitions or is about to. If there is none, it is the healthiest peer on standby.
    staying: Option<Instance>,
    leaving: BTreeSet<Instance>,
    standby: BTreeMap<Instance, Standby>,
}

impl Sites {
    /// Reads each peer's distance and standby reason from its gossip record. Skips a record that
    /// cannot be decoded, and all peers if that is this node's own.
    pub(super) fn of(topology: &Topology) -> Self {
        let mut sites = Self::default();
        let mut staying = None;
        let Ok(own) = Member::decode(&topology.record) else {
            return sites;
        };

        sites.own = Site::of(&own);
        for peer in &topology.peers {
            let Ok(member) = Member::decode(&peer.record) else {
                continue;
            };

            let node = peer.instance;
            let site = Site::of(&member);
            let distance = sites.own.distance(&site);
            let standby = member.standby();
            // Allow a peer that has given up its partitions as the replica of last resort, even if
            // its disk fails. It is better to delay acks than to ack data without a replica.
            let is_reserve = !member.leaving && standby.is_some_and(|it| it < Standby::Unreachable);
            if member.in_view() || is_reserve {
                staying = staying.max(Some((Reverse(standby), distance, node)));
            }
            if standby.is_none() {
                sites.greatest = sites.greatest.max(distance);
            }
            if let Some(reason) = standby {
                sites.standby.insert(node, reason);
            }
            if member.leaving {
                sites.leaving.insert(node);
            }
            sites.peers.insert(node, distance);
        }

        sites.staying = staying.map(|(_, _, node)| node);
        sites
    }

    pub(super) fn standby(&self, peer: Instance) -> Option<Standby> {
        self.standby.get(&peer).copied()
    }

    /// Whether `peer` has given up its partitions because its disk or its links fail.
    fn has_failed(&self, peer: Instance) -> bool {
        self.standby(peer).is_some_and(Standby::is_failure)
    }

    /// Whether `peer` drains, or has a failing disk or failing links. It then hands off its data,
    /// and takes no new replicas.
    pub(super) fn is_leaving(&self, peer: Instance) -> bool {
        self.leaving.contains(&peer) || self.has_failed(peer)
    }

    /// Chooses the node for a partition's replica: the usable member of the ring that is farthest
    /// from this node, by zone and host. Among equally far members, the earliest in the partition's
    /// list of successors wins, because it is the likely next owner. If that list has none of them,
    /// rendezvous hashing decides.
    pub(super) fn farthest(
        &self,
        ring: &Ring,
        partition: Partition,
        is_usable: &dyn Fn(Instance) -> bool,
    ) -> Option<Instance> {
        let distance = |node: &Instance| self.peers.get(node).copied().unwrap_or_default();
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

/// The host in `host:port`.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
