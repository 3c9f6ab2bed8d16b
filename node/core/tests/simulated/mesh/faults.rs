//! Random events in a simulated mesh: faults of nodes and links.

use std::collections::BTreeSet;

use rand::RngExt;
use zmesh_core::mesh::{Instance, Time};

use super::{Machine, Mesh};

impl<M: Machine> Mesh<M> {
    /// Tells all nodes the current members, with random events in between.
    pub(crate) fn update_views(&mut self) {
        for node in self.ids() {
            self.update_view(node);
            self.deliver_some(4);
        }
    }

    /// Tells a node the current members. It keeps its mistakes about live ones.
    pub(crate) fn update_view(&mut self, node: u64) {
        let mut here = self.ids();
        here.retain(|it| !self.mistaken.contains_key(&(node, *it)));
        let members = here.difference(&self.leaving).copied().collect();
        self.view_of(node, &here, &members);
    }

    /// Delivers a random number of messages, below this limit.
    fn deliver_some(&mut self, limit: usize) {
        for _ in 0..self.rng.random_range(0..limit) {
            self.deliver();
        }
    }

    /// Starts a node, and notifies the others.
    pub(crate) fn join(&mut self) {
        let node = self.next_node;
        self.next_node += 1;
        self.start(node);
        self.update_views();
        for other in self.ids().into_iter().filter(|it| *it != node) {
            self.link(node, other);
            self.link(other, node);
        }
    }

    /// Ends a process, and notifies the other nodes.
    pub(crate) fn end(&mut self, node: u64) -> M {
        let machine = self.nodes.remove(&node).expect("it lives");
        self.leaving.remove(&node);
        self.links
            .retain(|(from, to), _| *from != node && *to != node);
        self.outputs.retain(|(at, _)| *at != node);
        self.update_views();
        machine
    }

    /// Replaces a link. The messages in flight are lost.
    pub(crate) fn link(&mut self, from: u64, to: u64) {
        let link = self.links.entry((from, to)).or_default();
        link.messages.clear();
        // The new link sends the messages that were waiting.
        link.is_woken = true;
        self.at(from, |it, now| it.handle_new_link(Instance(to), now));
    }

    /// Replaces a random link.
    pub(crate) fn reset_some_link(&mut self) {
        if let Some([from, to]) = self.some_pair() {
            self.link(from, to);
        }
    }

    /// Two random nodes.
    fn some_pair(&mut self) -> Option<[u64; 2]> {
        let mut ids: Vec<u64> = self.ids().into_iter().collect();
        if ids.len() < 2 {
            return None;
        }
        let mut some = || ids.swap_remove(self.rng.random_range(0..ids.len()));
        Some([some(), some()])
    }

    /// Makes a node report a live one as dead until [`Mesh::correct`]. The other one does not know
    /// this.
    pub(crate) fn mistake(&mut self) {
        let (node, other) = (self.some_node(), self.some_node());
        if node != other {
            self.mistaken.insert((node, other), Time::MAX);
            // The node closes its link.
            self.links.remove(&(node, other));
            self.update_views();
        }
    }

    /// Whether a node reports a live one as dead.
    pub(crate) fn is_mistaken(&self) -> bool {
        !self.mistaken.is_empty()
    }

    /// Corrects all mistaken reports.
    pub(crate) fn correct(&mut self) {
        for (node, other) in std::mem::take(&mut self.mistaken).into_keys() {
            self.update_views();
            if self.nodes.contains_key(&node) && self.nodes.contains_key(&other) {
                self.link(node, other);
            }
        }
    }

    /// Makes a node report a live one as dead until this time. Their links stay.
    pub(crate) fn misreport_until(&mut self, node: u64, other: u64, until: Time) {
        self.mistaken.insert((node, other), until);
        self.update_view(node);
    }

    /// Corrects the mistaken reports whose time is over.
    pub(crate) fn correct_expired(&mut self) {
        for ((node, other), until) in self.mistaken.clone() {
            if until <= self.now {
                self.mistaken.remove(&(node, other));
                self.update_view(node);
            }
        }
    }

    /// Makes a node report another one as dead for a moment. The other one may not notice this.
    pub(crate) fn misreport(&mut self, node: u64, other: u64) {
        self.misreport_until(node, other, Time::MAX);
        self.links.remove(&(node, other));
        self.deliver_some(20);
        self.mistaken.remove(&(node, other));
        self.update_view(node);
        self.link(node, other);
    }

    /// Makes a random node report another one as dead for a moment.
    pub(crate) fn misreport_some(&mut self) {
        if let Some([node, other]) = self.some_pair() {
            self.misreport(node, other);
        }
    }

    /// Notifies a node that another one has ended, before all others know it.
    pub(crate) fn glimpse(&mut self, node: u64) {
        let guest = self.next_node;
        self.next_node += 1;
        let mut here = self.ids();
        here.insert(guest);
        let members: BTreeSet<u64> = here.difference(&self.leaving).copied().collect();
        self.view_of(node, &here, &members);
        self.deliver_some(20);
        self.links.remove(&(node, guest));
        self.update_view(node);
    }
}
