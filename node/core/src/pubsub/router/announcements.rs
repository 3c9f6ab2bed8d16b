//! Announcements: short texts that a node makes known to all other nodes, until it retracts them or
//! stops.
//!
//! The texts travel as subscriptions to a reserved prefix. So a starting node learns the texts of
//! all other nodes together with their subscriptions, before it joins.

use super::Router;
use crate::mesh::Instance;

/// A node announces a text to the other nodes by subscribing to this prefix followed by the text.
/// Clients cannot forge an announcement, because their subscriptions to system topics are not sent
/// to other nodes.
pub(super) const ANNOUNCED: &[u8] = b"$zmesh.announced ";

impl Router {
    /// Makes a text known to all nodes of the mesh. The text stays announced until `retract` has
    /// been called for it as often as `announce`.
    pub(crate) fn announce(&mut self, text: &str) {
        self.subscriptions.keep(&mut self.context, &prefix(text));
    }

    /// The texts that any node announces and that begin with `start`, with `start` stripped.
    ///
    /// Announcements travel as subscriptions, and `version` is the version of the mesh's
    /// subscriptions that the caller saw last. Returns `None` if `version` is still current, and
    /// updates it otherwise.
    pub(crate) fn changed_announcements(
        &self,
        start: &str,
        version: &mut u64,
    ) -> Option<Vec<Vec<u8>>> {
        let nodes = &self.context.nodes;
        if *version == nodes.changes() {
            return None;
        }
        *version = nodes.changes();

        let start = prefix(start);
        let announced = nodes.beginning_with(&start).into_iter();
        Some(announced.map(|mut it| it.split_off(start.len())).collect())
    }

    pub(crate) fn retract(&mut self, text: &str) {
        self.subscriptions.release(&mut self.context, &prefix(text));
    }

    /// Whether this node has joined the mesh and announces `text`, and every reachable peer has
    /// acked that announcement.
    pub(crate) fn is_announced(&self, text: &str) -> bool {
        let context = &self.context;
        let interest = self.subscriptions.interest();
        let mut peers = context
            .peers
            .members()
            .filter(|it| context.mesh.is_reachable(it.instance()));
        let version = interest.version_of(&prefix(text));
        context.has_joined
            && version.is_some()
            && peers.all(|it| it.traffic.answers.acked() >= version)
    }

    /// The other nodes that have announced this text. Some may be dead.
    pub(crate) fn announcers_of(&self, text: &str) -> impl Iterator<Item = Instance> {
        let prefix = prefix(text);
        self.context
            .peers
            .iter()
            .filter(move |peer| peer.traffic.interest.prefixes().contains(&prefix[..]))
            .map(|peer| peer.instance())
    }

    /// The texts that this node or its peers announce and that begin with `start`. Returns each
    /// announcing node and its text, with `start` stripped.
    pub(crate) fn announcements_under(&self, start: &str) -> Vec<(Instance, String)> {
        let whole = prefix(start);
        self.subscriptions
            .interest()
            .prefixes()
            .filter_map(|(it, _)| Some((self.context.me, rest_after(&whole, it)?)))
            .chain(self.announcements_of_peers(start))
            .collect()
    }

    /// The texts that other nodes announce and that begin with `start`. Returns each announcing
    /// node and its text, with `start` stripped.
    pub(crate) fn announcements_of_peers(&self, start: &str) -> Vec<(Instance, String)> {
        let start = &prefix(start);
        self.context
            .peers
            .iter()
            .flat_map(|peer| {
                let announced = peer.traffic.interest.beginning_with(start);
                announced.filter_map(move |it| Some((peer.instance(), rest_after(start, it)?)))
            })
            .collect()
    }
}

fn rest_after(start: &[u8], prefix: &[u8]) -> Option<String> {
    Some(String::from_utf8_lossy(prefix.strip_prefix(start)?).into_owned())
}

fn prefix(text: &str) -> Vec<u8> {
    [ANNOUNCED, text.as_bytes()].concat()
}
