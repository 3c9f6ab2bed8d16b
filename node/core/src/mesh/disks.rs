//! Which nodes have a disk, and what follows from this for erasing and stopping.

use super::contact::Contact;
use super::{Instance, Mesh, Time};

impl Mesh {
    /// This node or a peer has said whether it has a disk.
    pub(crate) fn handle_disk(&mut self, node: Instance, has_disk: bool, now: Time) {
        self.is_changed |= !self.knows_disks || self.has_disk(node) != has_disk;
        self.knows_disks = true;
        match node == self.me {
            true => self.has_own_disk = has_disk,
            false => {
                let new = Contact::new(self.awake_time(now));
                self.contacts.entry(node).or_insert(new).has_disk = has_disk;
            }
        }
    }

    pub(crate) fn handle_disk_loss(&mut self, is_lost: bool) {
        self.is_changed |= std::mem::replace(&mut self.is_disk_lost, is_lost) != is_lost;
    }

    /// Whether this node has a disk that still holds what it has synced.
    pub(crate) fn has_intact_disk(&self) -> bool {
        self.has_own_disk && !self.is_disk_lost
    }

    /// This node begins to drain.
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
        match node == self.me {
            true => self.has_own_disk,
            false => self.contacts.get(&node).is_some_and(|it| it.has_disk),
        }
    }

    /// Whether this node must *park* the data that it hands off: leave it on its disk, because the
    /// receivers may not be two nodes with disks.
    pub(crate) fn parks(&self) -> bool {
        let lacks_disks = || {
            let staying = self.ring.members().filter(|it| self.stays(*it));
            // Also require a disk of each live node in the ring, because a node that has just gone
            // on standby still gets copies until the ring changes.
            let owners = self.ring.members().filter(|it| self.is_live(*it));
            let live = self.live.iter().copied();
            let storing = live.filter(|it| self.sites.standby(*it).is_none());
            staying.count() < 2 || !storing.chain(owners).all(|it| self.has_disk(it))
        };
        self.has_own_disk && lacks_disks()
    }

    /// Whether this node drains, or has withdrawn because of a failure.
    pub(crate) fn gives_up_copies(&self) -> bool {
        self.is_leaving || self.own_standby().is_some_and(|it| it.is_failure())
    }

    fn stays(&self, node: Instance) -> bool {
        match node == self.me {
            true => !self.is_leaving,
            false => self.is_live(node) && !self.sites.is_leaving(node),
        }
    }

    /// Whether an owner without a replica must tell `node` to leave handed-off copies on its disk.
    /// `node` may not know yet that only one node stays.
    pub(crate) fn must_park(&self, node: Instance) -> bool {
        self.has_disk(node) && self.sites.is_leaving(node)
    }

    /// Whether an owner without a replica may ack a hand-off from the node `from`. The ack makes
    /// `from` erase its copy, which is unsafe if `from` stays and is about to become the replica.
    pub(crate) fn may_ack_alone(&self, from: Instance) -> bool {
        self.sites.is_leaving(from) || !self.has_disk(from) && !self.needs_replica
    }

    /// Whether this node stops with its copies on its disk, because no other node stays.
    pub fn stops_on_disk(&self) -> bool {
        self.has_intact_disk() && self.is_leaving && !self.has_successor()
    }

    /// Whether this node must ack nothing, because it stops with the only copy: it has no disk
    /// although clients rely on disks, or the mesh continues without it.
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
