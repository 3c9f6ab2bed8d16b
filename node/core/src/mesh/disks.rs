//! Tracks which nodes have a disk. That decides whether a node may erase the data that it hands
//! off, and whether it may stop with data on its disk.

use super::contact::Contact;
use super::{Instance, Mesh, Time};

impl Mesh {
    /// Notes whether `node`, which is this node or a peer, has a disk.
    pub(crate) fn handle_disk(&mut self, node: Instance, has_disk: bool, now: Time) {
        self.is_changed |= !self.knows_disks || self.has_disk(node) != has_disk;
        self.knows_disks = true;
        if node == self.me {
            self.has_own_disk = has_disk
        } else {
            let new = Contact::new(self.awake_time(now));
            self.contacts.entry(node).or_insert(new).has_disk = has_disk;
        }
    }

    /// Notes whether the disk of `peer` is nearly full.
    pub(crate) fn handle_disk_short(&mut self, peer: Instance, is_short: bool) {
        if let Some(contact) = self.contacts.get_mut(&peer) {
            self.is_changed |= contact.is_disk_short != is_short;
            contact.is_disk_short = is_short;
        }
    }

    /// Whether the disk of `peer` is nearly full, so that no backlog may move there.
    pub(crate) fn is_disk_short(&self, peer: Instance) -> bool {
        self.contacts.get(&peer).is_some_and(|it| it.is_disk_short)
    }

    pub(crate) fn is_any_disk_short(&self) -> bool {
        self.contacts.values().any(|it| it.is_disk_short)
    }

    pub(crate) fn handle_disk_loss(&mut self, is_lost: bool) {
        self.is_changed |= self.is_disk_lost != is_lost;
        self.is_disk_lost = is_lost;
    }

    /// Whether this node has a disk, and that disk has lost none of the data that was synced to it.
    pub fn has_intact_disk(&self) -> bool {
        self.has_own_disk && !self.is_disk_lost
    }

    /// Notes that this node has begun to drain.
    pub(crate) fn handle_leaving(&mut self) {
        self.is_changed |= self.has_own_disk;
        self.is_leaving = true;
    }

    /// Whether this node has ever heard of a member with a disk.
    pub(crate) fn knows_disks(&self) -> bool {
        self.knows_disks
    }

    /// Whether a node is known to have a disk.
    pub fn has_disk(&self, node: Instance) -> bool {
        if node == self.me {
            self.has_own_disk
        } else {
            self.contacts.get(&node).is_some_and(|it| it.has_disk)
        }
    }

    /// Whether this node must *park* the data that it hands off, which means leaving it on its own
    /// disk. It must if the data might not end up on two other disks.
    pub(crate) fn parks(&self) -> bool {
        let lacks_disks = || {
            let staying = self.ring.members().filter(|it| self.stays(*it));
            // Check the disk of every live node in the ring, even if it has just given up its
            // partitions. Such a node still receives copies until the ring changes.
            let owners = self.ring.members().filter(|it| self.is_live(*it));
            let storing = self
                .live
                .iter()
                .copied()
                .filter(|it| self.sites.standby(*it).is_none());
            staying.count() < 2 || !storing.chain(owners).all(|it| self.has_disk(it))
        };
        self.has_own_disk && lacks_disks()
    }

    /// Whether this node hands off all its data, because it drains or because its disk or links
    /// fail.
    pub(crate) fn gives_up_copies(&self) -> bool {
        self.is_leaving || self.own_standby().is_some_and(|it| it.is_failure())
    }

    fn stays(&self, node: Instance) -> bool {
        if node == self.me {
            !self.is_leaving
        } else {
            self.is_live(node) && !self.sites.is_leaving(node)
        }
    }

    /// Whether this node, as an owner without a replica, must tell the departing peer `node` to
    /// leave the data that it hands off on its disk. `node` may not know yet that there is no
    /// replica.
    pub(crate) fn must_park(&self, node: Instance) -> bool {
        self.has_disk(node) && self.sites.is_leaving(node)
    }

    /// Whether this node, as an owner without a replica, may ack a hand-off from the peer `from`.
    /// The ack makes `from` erase its copy. That is unsafe if `from` remains in the mesh, and is
    /// about to become the replica.
    pub(crate) fn may_ack_alone(&self, from: Instance) -> bool {
        let needs_second_copy = self.has_disk(from) || self.needs_replica;
        self.sites.is_leaving(from) || !needs_second_copy
    }

    /// Whether this node drains and leaves its data on its disk, because no other node can take
    /// over.
    pub fn stops_on_disk(&self) -> bool {
        self.has_intact_disk() && self.is_leaving && !self.has_successor()
    }

    /// Whether this node must ack no writes, because it drains and no other node can take its data.
    /// This applies only in a mesh with disks, and in two cases: this node has no intact disk, or
    /// nobody can link to it, so that the mesh continues without its data.
    pub(crate) fn withholds_acks(&self) -> bool {
        let is_lost = self.knows_disks && (!self.has_intact_disk() || self.is_unreachable());
        self.is_leaving && is_lost && !self.has_successor()
    }

    /// Whether this node's drain must wait for a joining node, because no other can take over.
    pub(crate) fn awaits_successor(&self) -> bool {
        let is_vacant = !self.ring.members().any(|it| self.is_live(it));
        is_vacant && self.live.iter().any(|it| self.stays(*it)) && !self.stops_on_disk()
    }
}
