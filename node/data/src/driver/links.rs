//! The tasks of the open links, by peer and side.

use std::collections::BTreeMap;
use std::rc::Rc;

use zmesh_core::mesh::{Instance, Time};

use super::{Driver, Handle, Side};
use crate::keys::PublicKey;

impl Driver {
    /// Starts all work that is due once a second. If each link and task had its own timer, an idle
    /// node and its peers would wake up for every timer.
    pub(crate) fn tick_second(&self) {
        self.second.notify_waiters();
        for handle in self.links.borrow().values() {
            handle.is_ping_due.set(true);
            handle.wake.notify_one();
        }
    }

    pub(super) fn ping_now(&self, peer: Instance) {
        if let Some(handle) = self.links.borrow().get(&(peer, Side::Dialed)) {
            handle.is_ping_due.set(true);
            handle.wake.notify_one();
        }
    }

    /// The round-trip time of the last ping, by peer, on links that this node dialed.
    pub fn link_rtts(&self) -> BTreeMap<Instance, Time> {
        let links = self.links.borrow();
        links
            .iter()
            .filter(|((_, side), _)| *side == Side::Dialed)
            .filter_map(|((peer, _), handle)| Some((*peer, handle.rtt.get()?)))
            .collect()
    }

    pub(super) fn wake_link(&self, peer: Instance, side: Side) {
        if let Some(handle) = self.links.borrow().get(&(peer, side)) {
            handle.wake.notify_one();
        }
    }

    /// The time since the open links last received anything, by peer.
    pub(crate) fn link_activity(&self) -> BTreeMap<u64, Time> {
        let now = self.now();
        let mut idle = BTreeMap::new();
        for ((peer, _), handle) in self.links.borrow().iter() {
            let ago = now.saturating_sub(handle.received_at.get());
            idle.entry(peer.0)
                .and_modify(|least: &mut Time| *least = ago.min(*least))
                .or_insert(ago);
        }
        idle
    }

    /// Registers a link, and closes the one that it replaces.
    pub(crate) fn add_link(
        &self,
        peer: Instance,
        side: Side,
        key: Option<PublicKey>,
    ) -> Rc<Handle> {
        let handle = Rc::new(Handle::default());
        handle.key.set(key);
        handle.received_at.set(self.now());

        if let Some(old) = self
            .links
            .borrow_mut()
            .insert((peer, side), Rc::clone(&handle))
        {
            old.closing.set(true);
            old.wake.notify_one();
        }

        // The settings may have changed during the handshake.
        if !self.guards.borrow().keeps_link(handle.key.get().as_ref()) {
            handle.closing.set(true);
            handle.wake.notify_one();
        }
        handle
    }

    /// Removes a link unconditionally. The caller must know that no newer link has replaced it.
    pub(crate) fn forget_link(&self, peer: Instance, side: Side) {
        self.links.borrow_mut().remove(&(peer, side));
    }

    /// Removes a link. Returns `false` if another one has replaced it.
    pub(crate) fn remove_link(&self, peer: Instance, side: Side, handle: &Rc<Handle>) -> bool {
        let mut links = self.links.borrow_mut();
        let current = links
            .get(&(peer, side))
            .is_some_and(|known| Rc::ptr_eq(known, handle));
        if current {
            links.remove(&(peer, side));
        }
        current
    }
}
