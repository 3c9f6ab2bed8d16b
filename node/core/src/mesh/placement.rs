//! Places replicas as far from this node as possible, so that one fault does not take both copies.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zmesh_gossip::{Member, Standby};
use zmesh_partition::Partition;

use super::Mesh;
use super::ids::Instance;
use super::mix::mix;
use super::topology::{Ring, Topology};

impl Mesh {
    /// The node that stores the replica of this node's copy of a partition: one in another zone if
    /// there is one, else one on another host, else any. It is `None` only if no other node stays.
    /// If none is reachable, it is one to wait for, because acked data needs two copies.
    pub fn replica_of(&self, partition: Partition) -> Option<Instance> {
        let is_other = |node: Instance| self.live.contains(&node) && !self.sites.has_failed(node);
        let is_reachable = |node: Instance| is_other(node) && self.is_reachable(node);
        let best = |is_usable: &dyn Fn(Instance) -> bool| {
            self.sites.farthest(&self.ring, partition, is_usable)
        };
        let in_ring = best(&is_reachable).or_else(|| best(&is_other));
        // The ring follows the members with a delay. A node that was alone must not ack alone then.
        in_ring.or(self.sites.staying)
    }

    /// Whether a node knows the messages of a link version. An older one would close its link.
    pub(crate) fn supports(&self, node: Instance, version: u16) -> bool {
        (self.sites.versions.get(&node)).is_none_or(|it| *it >= version)
    }

    /// Whether this node is about to stop.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_leaving
    }

    /// Whether a peer has announced that it is about to stop.
    pub(crate) fn is_peer_draining(&self, peer: Instance) -> bool {
        self.sites.is_leaving(peer)
    }

    /// Whether another live node stays, so that it can take over from this one.
    pub fn has_successor(&self) -> bool {
        self.sites.staying.is_some() || self.ring.members().any(|it| self.live.contains(&it))
    }
}

/// How much another node has in common with this one, from most to least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    #[default]
    SameHost,
    OtherHost,
    OtherZone,
}

/// Where a node runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Site {
    zone: String,
    host: String,
    /// It has weight 0 beside two owners, so it has no copies.
    is_empty: bool,
}

impl Site {
    pub(super) fn is_empty(&self) -> bool {
        self.is_empty
    }

    fn of(member: &Member, ring: &Ring) -> Self {
        let (zone, host) = (member.zone.clone(), host(&member.link).into());
        let is_weightless = member.standby() == Some(Standby::Weightless);
        let is_empty = is_weightless && ring.members().nth(1).is_some();
        Self {
            zone,
            host,
            is_empty,
        }
    }

    fn distance(&self, other: &Self) -> Distance {
        if self.zone != other.zone {
            Distance::OtherZone
        } else if self.host != other.host {
            Distance::OtherHost
        } else {
            Distance::SameHost
        }
    }
}

/// Where this node and the other live ones run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sites {
    own: Site,
    peers: BTreeMap<Instance, (Arc<Site>, Distance)>,
    /// The greatest distance of a peer that is not on standby.
    greatest: Distance,
    /// The farthest peer that is in the ring or will be in the next one. Without such a peer, the
    /// fittest one on standby.
    staying: Option<Instance>,
    leaving: BTreeSet<Instance>,
    standby: BTreeMap<Instance, Standby>,
    /// The newest link version of each peer.
    versions: BTreeMap<Instance, u16>,
}

impl Sites {
    pub(super) fn of(topology: &Topology) -> Self {
        let (mut sites, mut staying) = (Self::default(), None);
        let Ok(own) = Member::decode(&topology.record) else {
            return sites;
        };
        sites.own = Site::of(&own, &topology.ring);
        for peer in &topology.peers {
            let Ok(member) = Member::decode(&peer.record) else {
                continue;
            };
            let (node, site) = (peer.instance, Site::of(&member, &topology.ring));
            let (distance, standby) = (sites.own.distance(&site), member.standby());
            // Acks wait for a failing disk rather than go without a replica.
            let is_reserve = !member.leaving && standby.is_some_and(|it| it < Standby::Unreachable);
            if member.in_view() || is_reserve {
                staying = staying.max(Some((Reverse(standby), distance, node)));
            }
            if standby.is_none() {
                sites.greatest = sites.greatest.max(distance);
            }
            sites.standby.extend(standby.map(|it| (node, it)));
            sites.leaving.extend(member.leaving.then_some(node));
            sites.versions.insert(node, member.versions.1);
            sites.peers.insert(node, (Arc::new(site), distance));
        }
        sites.staying = staying.map(|(_, _, node)| node);
        sites
    }

    pub(super) fn standby(&self, peer: Instance) -> Option<Standby> {
        self.standby.get(&peer).copied()
    }

    /// Whether a peer has withdrawn because it cannot store anything.
    fn has_failed(&self, peer: Instance) -> bool {
        self.standby(peer).is_some_and(Standby::is_failure)
    }

    /// Whether a peer gives up its copies, and will not be a replica.
    pub(super) fn is_leaving(&self, peer: Instance) -> bool {
        self.leaving.contains(&peer) || self.has_failed(peer)
    }

    pub(super) fn of_peer(&self, peer: Instance) -> Option<Arc<Site>> {
        self.peers.get(&peer).map(|(site, _)| Arc::clone(site))
    }

    /// Whether one of two nodes can have replicas of the other, because no live node is farther
    /// from it. A peer counts only if it `has_replicas` already, and so does this node, as `None`.
    pub(super) fn may_share(
        &self,
        one: &Option<Arc<Site>>,
        other: &Option<Arc<Site>>,
        has_replicas: impl Fn(Option<Instance>) -> bool,
    ) -> bool {
        let (Some(one), Some(other)) = (one, other) else {
            return true;
        };
        let live = self.peers.iter().filter(|it| self.standby(*it.0).is_none());
        let live = live.filter(|it| has_replicas(Some(*it.0)));
        let own = Some(&self.own).filter(|it| !it.is_empty && has_replicas(None));
        let mut live = live.map(|(_, it)| &*it.0).chain(own);
        !one.is_empty && !other.is_empty && live.all(|it| one.distance(it) <= one.distance(other))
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
        let distance = |node: &Instance| self.peers.get(node).map(|it| it.1).unwrap_or_default();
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
