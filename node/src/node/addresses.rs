//! The addresses that a node reports to the program that has started it.

use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use zmesh_gossip::{Member, NodeId};

use crate::gossip::Gossip;
use crate::gossip::view::Membership;

/// A node can change its address while it joins, so the initial addresses are replaced once, when
/// the node is ready.
pub(super) struct Addresses {
    client: String,
    gossip: String,
    link: String,
    ready: OnceLock<Member>,
    id: NodeId,
    membership: watch::Receiver<Arc<Membership>>,
}

impl Addresses {
    pub(super) fn new(client: &str, gossip: &Gossip, link: &str) -> Self {
        Self {
            client: client.into(),
            gossip: gossip.address().into(),
            link: link.into(),
            ready: OnceLock::new(),
            id: gossip.me().id,
            membership: gossip.watch(),
        }
    }

    pub(super) fn note_ready(&self) {
        let membership = self.membership.borrow();
        if let Some(own) = membership.members.iter().find(|it| it.member.id == self.id) {
            self.ready.get_or_init(|| own.member.clone());
        }
    }

    pub(super) fn client(&self) -> &str {
        self.ready.get().map_or(&self.client, |it| &it.client)
    }

    pub(super) fn gossip(&self) -> &str {
        self.ready.get().map_or(&self.gossip, |it| &it.gossip)
    }

    pub(super) fn link(&self) -> &str {
        self.ready.get().map_or(&self.link, |it| &it.link)
    }
}
