//! The table of each peer's publish/subscribe state. A peer has the same index, called its slot,
//! here and in the table of sessions.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use super::{Remote, Traffic};
use crate::mesh::{Instance, Mesh};
use crate::peers::{Sessions, Slot};

/// The publish/subscribe state of each peer, by its instance and by its slot (its index in
/// [`Sessions`]).
///
/// Invariant: between two inputs of the core, each peer has the same status here as in
/// [`Sessions`].
#[derive(Debug, Default)]
pub(crate) struct Remotes {
    /// The peers, at the same indexes as in [`Sessions`]. Includes processes that this node has
    /// given up on, because their subscriptions apply again if they return.
    slots: Vec<Option<Remote>>,
    by_instance: HashMap<Instance, Slot, FixedState>,
}

impl Remotes {
    /// Adds the entry for a new or returning peer, at the index `slot` that `sessions` has just
    /// given it.
    pub(super) fn add(&mut self, sessions: &Sessions, slot: Slot) {
        let status = sessions
            .get(slot)
            .expect("the slot was just added")
            .status();
        if self.slots.len() <= slot as usize {
            self.slots.resize_with(slot as usize + 1, || None);
        }
        let entry = &mut self.slots[slot as usize];
        let traffic = entry
            .take()
            .map_or_else(Traffic::default, |it| it.traffic.renew());
        *entry = Some(Remote { status, traffic });
        self.by_instance.insert(status.instance, slot);
    }

    /// Removes a peer from the lookup by instance, after [`Sessions::forget`]. Its entry stays as
    /// long as `sessions` keeps one for it.
    pub(super) fn forget(&mut self, sessions: &Sessions, slot: Slot) {
        let instance = self.get_mut(slot).instance();
        self.by_instance.remove(&instance);
        self.update(sessions, slot);
    }

    /// Copies the status of the peer at index `slot` from `sessions`. Removes the peer's entry if
    /// `sessions` no longer has one.
    pub(crate) fn update(&mut self, sessions: &Sessions, slot: Slot) {
        match sessions.get(slot) {
            Some(peer) => self.get_mut(slot).status = peer.status(),
            None => self.slots[slot as usize] = None,
        }
    }

    pub(crate) fn update_all(&mut self, sessions: &Sessions) {
        for slot in 0..self.slots.len() {
            self.update(sessions, slot as Slot);
        }
    }

    /// Whether this table and the sessions have the same peers, with the same slots and status.
    pub(crate) fn agrees_with(&self, sessions: &Sessions) -> bool {
        self.iter()
            .map(|it| (it.status, self.find(it.instance())))
            .eq(sessions
                .iter()
                .map(|it| (it.status(), sessions.find(it.instance()))))
    }

    pub(crate) fn find(&self, instance: Instance) -> Option<Slot> {
        self.by_instance.get(&instance).copied()
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&Remote> {
        self.slots.get(slot as usize)?.as_ref()
    }

    /// The peer at index `slot`. Panics if there is none. An index stays valid at least until
    /// [`Self::forget`] is called for it.
    pub(crate) fn get_mut(&mut self, slot: Slot) -> &mut Remote {
        self.slots[slot as usize]
            .as_mut()
            .expect("a slot is in use until its peer is removed")
    }

    pub(crate) fn by_instance(&self, instance: Instance) -> Option<&Remote> {
        self.get(self.find(instance)?)
    }

    pub(crate) fn by_instance_mut(&mut self, instance: Instance) -> Option<&mut Remote> {
        let slot = self.find(instance)?;
        self.slots[slot as usize].as_mut()
    }

    pub(crate) fn slots(&self) -> Vec<Slot> {
        self.slots
            .iter()
            .enumerate()
            .filter(|(_, peer)| peer.is_some())
            .map(|(slot, _)| slot as Slot)
            .collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Remote> {
        self.slots.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Remote> {
        self.slots.iter_mut().flatten()
    }

    /// The peers whose session has not ended.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Remote> {
        self.iter().filter(|peer| peer.is_member())
    }

    pub(crate) fn members_mut(&mut self) -> impl Iterator<Item = &mut Remote> {
        self.iter_mut().filter(|peer| peer.is_member())
    }

    /// The members that do not count as dead. This node waits only for their acks and answers.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = &Remote> {
        self.members().filter(|peer| peer.state().is_awaited())
    }

    /// Whether a process can get messages: it is linked, and has a session.
    pub(crate) fn is_usable(&self, instance: Instance, mesh: &Mesh) -> bool {
        mesh.is_linked(instance) && self.by_instance(instance).is_some_and(Remote::is_member)
    }
}
