//! The view of the mesh that gossip gives to the core: the other nodes, and the owners of
//! partitions.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_gossip::Member;
use zmesh_partition::{Partition, Table};

use super::ids::Instance;
use super::mix::mix;

/// Another node that is considered alive.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The peer's current process.
    pub instance: Instance,
    /// The peer's membership record, as gossip encodes it.
    pub record: Bytes,
}

/// The owners of all partitions, in one view.
#[derive(Debug)]
pub struct Ring {
    table: Table,
    /// The process id of each member of the partition table, in the table's order.
    instances: Vec<Option<Instance>>,
}

impl Ring {
    /// Combines a partition table with the instances of its members.
    pub fn new(table: Table, instances: HashMap<[u8; 16], Instance>) -> Self {
        let instances = table
            .members()
            .iter()
            .map(|id| instances.get(id).copied())
            .collect();
        Self { table, instances }
    }

    /// The partition table, which names owners by their node ids.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// The processes that own partitions in this ring.
    pub(crate) fn members(&self) -> impl Iterator<Item = Instance> {
        self.instances.iter().copied().flatten()
    }

    /// A hash that is equal for rings with the same members.
    pub(crate) fn digest(&self) -> u64 {
        self.members()
            .fold(0, |sum, it| sum.wrapping_add(mix(it.0)))
    }

    /// The owner of a partition.
    pub fn owner(&self, partition: Partition) -> Option<Instance> {
        self.instances[self.table.owner_indices(partition).next()?]
    }

    /// The owner of a partition, followed by its successors.
    pub fn owners(&self, partition: Partition) -> impl Iterator<Item = Instance> {
        let owners = self.table.owner_indices(partition);
        owners.filter_map(|index| self.instances[index])
    }
}

/// The other nodes, as gossip sees them now.
#[derive(Clone, Debug)]
pub struct Topology {
    /// The membership record of this node.
    pub record: Bytes,
    /// All nodes that are alive or suspect, except this node.
    pub peers: Vec<Peer>,
    /// The processes that gossip has declared dead, because they do not answer.
    pub dead: HashSet<Instance>,
    /// The processes that have announced that they have left the mesh.
    pub left: HashSet<Instance>,
    /// The assignment of partitions to owners.
    pub ring: Arc<Ring>,
}

impl Topology {
    /// Changes the view as if this node were cut off: all peers count as dead, and this node owns
    /// all partitions.
    pub(crate) fn isolate(&mut self, me: Instance) {
        self.dead.extend(self.peers.drain(..).map(|it| it.instance));
        let id = u128::from(me.0).to_le_bytes();
        let table = Table::new(&[zmesh_partition::Member { id, weight: 1 }]);
        self.ring = Arc::new(Ring::new(table, [(id, me)].into()));
    }
}

/// The name in a gossip record, or the id of the process if the record is unknown.
pub(crate) fn name_in(record: &[u8], process: Instance) -> String {
    Member::decode(record).map_or_else(|_| format!("{:016x}", process.0), |it| it.name)
}
