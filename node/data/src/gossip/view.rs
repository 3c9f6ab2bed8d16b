//! The view of the mesh: membership and the ring, as one immutable snapshot for all threads.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{Instance, Peer, Ring, Topology};
use zmesh_core::wire::{OLDEST, PROTOCOL};
use zmesh_gossip::{Gossip, Member, NodeId, State, Stats};
use zmesh_partition::Table;

/// A member as this node knows it.
#[derive(Clone, Debug)]
pub struct Known {
    /// The record.
    pub member: Member,
    /// Smoothed round-trip time of probes, once one was answered.
    pub rtt: Option<Duration>,
    /// How far the member's data thread was behind when the member last answered.
    pub lag: Duration,
}

/// A snapshot of gossip's state, published after each change and at least once a second.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// Every known record, including that of this node, sorted by id.
    pub members: Vec<Known>,
    /// Ids of the members that share the partitions, sorted.
    pub view: Vec<NodeId>,
    /// The hash of the view, which is equal for equal sets of instances. 0 before the first view.
    pub view_hash: u64,
    /// Whether this node has received a seed's members, or has found that it is alone.
    pub joined: bool,
    /// Counters.
    pub stats: Stats,
    /// The seeds, if none of them has ever let this node in.
    pub silent_seeds: Vec<String>,
    /// The seeds, if none of them is another live member.
    pub gone_seeds: Vec<String>,
    /// The names that an operator has removed from `members`.
    pub forgotten: Vec<String>,
    /// The bytes to store in the data folder, so that the node finds the members after a restart.
    pub stored: Option<Vec<u8>>,
}

impl Membership {
    /// Takes a snapshot of the state machine. `view` is the last view that the machine has output.
    pub fn of(machine: &Gossip, view: Vec<NodeId>, joined: bool) -> Self {
        let members = machine.members().map(|known| Known {
            member: known.member.clone(),
            rtt: known.rtt,
            lag: known.lag,
        });
        Self {
            members: members.collect(),
            view,
            view_hash: machine.view_hash(),
            joined,
            stats: machine.stats(),
            silent_seeds: machine.silent_seeds(),
            gone_seeds: machine.gone_seeds(),
            forgotten: machine.forgotten().map(|it| it.name.clone()).collect(),
            stored: machine.to_stored(),
        }
    }
}

/// A snapshot of the membership and the ring.
#[derive(Clone, Debug)]
pub struct View {
    /// The membership.
    pub membership: Arc<Membership>,
    /// The owners of partitions in this view.
    pub ring: Arc<Ring>,
    /// The view hash that `ring` was computed for.
    pub ring_hash: u64,
}

impl View {
    /// The view before any member is known.
    pub fn empty(membership: Arc<Membership>) -> Self {
        let ring = Arc::new(Ring::new(Table::empty(), HashMap::new()));
        Self {
            membership,
            ring,
            ring_hash: 0,
        }
    }

    /// The next snapshot. The ring is only computed if the members in the view have changed. This
    /// takes some milliseconds, so do not call it on the data thread.
    pub fn next(&self, membership: Arc<Membership>) -> Self {
        if membership.view_hash == self.ring_hash {
            return Self {
                membership,
                ..self.clone()
            };
        }

        let in_view: HashSet<NodeId> = membership.view.iter().copied().collect();
        let members: Vec<&Member> = membership
            .members
            .iter()
            .map(|known| &known.member)
            .filter(|member| in_view.contains(&member.id))
            .collect();

        let on_ring: Vec<zmesh_partition::Member> = members
            .iter()
            .map(|member| zmesh_partition::Member {
                id: member.id.0,
                weight: member.weight,
            })
            .collect();

        let instances = members
            .iter()
            .map(|member| (member.id.0, Instance(member.nonce)))
            .collect();
        let ring = Arc::new(Ring::new(Table::new(&on_ring), instances));
        let ring_hash = membership.view_hash;
        Self {
            membership,
            ring,
            ring_hash,
        }
    }

    /// The topology for the forwarding core of node `me`.
    pub fn topology(&self, me: NodeId) -> Topology {
        let members = self.membership.members.iter().map(|known| &known.member);
        let others = members.filter(|member| member.id != me);
        let (live, gone): (Vec<&Member>, Vec<&Member>) = others.partition(|m| m.is_live());
        let peer = |member: &&Member| Peer {
            instance: Instance(member.nonce),
            record: Bytes::from(member.encode()),
        };
        // A process whose release this node refuses cannot return, so nothing must wait for it.
        let may_return =
            |it: &&Member| it.state == State::Dead && it.supports_any((OLDEST, PROTOCOL));
        let (dead, left): (Vec<&Member>, Vec<&Member>) = gone.into_iter().partition(may_return);
        let instances = |members: Vec<&Member>| {
            members
                .into_iter()
                .map(|member| Instance(member.nonce))
                .collect()
        };
        Topology {
            record: self
                .member(me.0)
                .map(Member::encode)
                .unwrap_or_default()
                .into(),
            peers: live.iter().map(peer).collect(),
            dead: instances(dead),
            left: instances(left),
            ring: Arc::clone(&self.ring),
        }
    }

    /// The dead processes that no node has marked as replaced.
    pub fn unreplaced(&self) -> impl Iterator<Item = Instance> {
        self.membership
            .members
            .iter()
            .map(|known| &known.member)
            .filter(|it| it.state == State::Dead && !it.is_replaced())
            .map(|it| Instance(it.nonce))
    }

    /// Names of members by the nonce of their process.
    pub fn names(&self) -> HashMap<u64, &str> {
        self.membership
            .members
            .iter()
            .map(|known| &known.member)
            .map(|member| (member.nonce, member.name.as_str()))
            .collect()
    }

    /// A member by its id.
    pub fn member(&self, id: [u8; 16]) -> Option<&Member> {
        self.membership
            .members
            .iter()
            .map(|known| &known.member)
            .find(|member| member.id.0 == id)
    }
}
