//! Gives the tasks of links access to the node's [`Dialing`].

use std::collections::BTreeMap;
use std::net::SocketAddr;

use zmesh_core::dialing::{Dialing, Output, RestContext};
use zmesh_core::mesh::{Instance, Time};

use super::{Driver, Side};
use crate::gossip::view::View;
use crate::zmtp::handshake::Keys;

/// The address and keys with which the dialed link to a peer has connected. Further connections to
/// that peer use them too.
#[derive(Clone, Debug)]
pub struct Access {
    pub address: SocketAddr,
    pub keys: Option<Keys>,
}

impl Driver {
    /// Passes an input, and wakes the task that acts on the outputs.
    pub(crate) fn dial(&self, input: impl FnOnce(&mut Dialing, Time)) {
        input(&mut self.dialing.borrow_mut(), self.now());
        self.dialing_due.notify_one();
    }

    /// Passes an input to the [`Rest`](zmesh_core::dialing::Rest) of a link.
    pub(crate) fn rest<T>(&self, input: impl FnOnce(RestContext<'_>) -> T) -> T {
        self.input(|core, now| {
            let dialing = &mut *self.dialing.borrow_mut();
            let deadline = dialing.next_deadline();
            let result = input(RestContext { core, dialing, now });
            if dialing.next_deadline() < deadline || dialing.has_output() {
                self.dialing_due.notify_one();
            }
            result
        })
    }

    /// Tells `Dialing` to keep links to the members of a view.
    pub(crate) fn dial_members(&self, view: &View) {
        let members = view.membership.members.iter().map(|it| &it.member);
        let has_session = |peer| self.read(|core| core.sessions().has_member(peer));
        self.dial(|it, now| it.handle_members(members, has_session, now));
    }

    /// Tells gossip which links work, and tells the node's `Life` whether broken links are this
    /// node's own fault.
    pub(crate) fn review_links(&self) {
        let now = self.now();
        let broken = self.read(|core| core.mesh().broken_links(now));
        let unlinked = self.gossip.report_broken(broken);
        self.gossip.link_activity(self.link_activity());

        let mut dialing = self.dialing.borrow_mut();
        for peer in unlinked.difference(dialing.unlinked()) {
            let membership = self.membership.borrow();
            let member = membership
                .members
                .iter()
                .find(|it| it.member.nonce == *peer);
            tracing::warn!(
                peer = member.map(|it| &it.member.name),
                "the links to this peer carry nothing, although its gossip arrives. Check the MTU \
                 between the hosts, the firewall for the link port, and the peer's load"
            );
        }

        self.read(|core| dialing.note_backlogs(|peer| core.sessions().has_unacked(peer)));
        let was_testing = dialing.doubts_links();
        let reach = self.read(|core| dialing.review(core.mesh(), unlinked, now));
        self.life.borrow_mut().handle_reach(reach);
        if was_testing || dialing.doubts_links() {
            self.dialing_due.notify_one();
        }
        self.read(|core| {
            let peers = dialing.links_to_wake(core);
            for peer in peers {
                self.ping_now(peer);
            }
        });
    }

    /// Notes that a peer has answered. This runs for each ack, so it wakes the dialing task only if
    /// the task has something to do.
    pub(crate) fn note_answer(&self, peer: Instance, now: Time) {
        if self.dialing.borrow_mut().handle_answer(peer, now) {
            self.dialing_due.notify_one();
        }
    }

    pub(crate) fn poll_dialing(&self) -> Option<Output> {
        let mut dialing = self.dialing.borrow_mut();
        dialing.handle_timeout(self.now());
        self.read(|core| dialing.poll_output(core.mesh()))
    }

    pub fn read_dialing<T>(&self, query: impl FnOnce(&Dialing) -> T) -> T {
        query(&self.dialing.borrow())
    }

    /// Returns `None` unless the peer has a direct link.
    pub fn access(&self, peer: Instance) -> Option<Access> {
        let links = self.links.borrow();
        let link = links.get(&(peer, Side::Dialed))?;
        Some(Access {
            address: link.address.get()?,
            keys: match link.key.get() {
                Some(_) => self.guards.borrow().to_nodes(),
                None => None,
            },
        })
    }

    /// Maps the name of each peer that has a relayed link to the name of the relay.
    pub fn relayed_links(&self) -> BTreeMap<String, String> {
        let dialing = self.dialing.borrow();
        let name = |peer| Some(dialing.target(peer)?.name.clone());
        let names = |peer| {
            let relay = dialing.relay_of(peer)?;
            Some((name(peer)?, name(relay)?))
        };
        dialing.peers().filter_map(names).collect()
    }
}
