//! Which peers have the only copy of something, judged by what they say and by what this node saw.

use std::collections::BTreeMap;

use super::{Exposure, Process, Sources};
use crate::mesh::{DOUBT, Instance, Mesh, Time};

/// Invariant: a repair becomes lasting only while its node is alive, and only that node ends it.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    peers: BTreeMap<Instance, (Exposure, Repair)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repair {
    Announced,
    /// The end of a short one may be on its way when the node fails.
    Since(Time),
    Lasting,
    /// The node has been away itself, and the others have replaced its copies.
    Ignored,
}

impl Repairs {
    pub(super) fn note_peer(&mut self, peer: Instance, exposure: Exposure) {
        let repair = self
            .peers
            .remove(&peer)
            .map_or(Repair::Announced, |it| it.1);
        if exposure != Exposure::Replicated {
            self.peers.insert(peer, (exposure, repair));
        }
    }

    pub(super) fn observe(&mut self, all: &BTreeMap<Instance, Process>, mesh: &Mesh, now: Time) {
        self.peers.retain(|peer, (exposure, repair)| {
            let contact = mesh.contacts.get(peer);
            let Some(process) = all.get(peer) else {
                return contact.is_some();
            };
            let (is_gone, heard_at) = (
                process.gone_at.is_some(),
                contact.and_then(|it| it.heard_at()),
            );
            // Of two nodes that were apart, each has served alone.
            let has_third = mesh.live.iter().any(|it| it != peer);
            let brings_data = *exposure == Exposure::Unmerged || process.is_missing;
            *repair = match *repair {
                _ if brings_data && !is_gone => Repair::Lasting,
                Repair::Announced | Repair::Since(_) if is_gone && has_third => Repair::Ignored,
                Repair::Announced | Repair::Since(_) if is_gone => Repair::Announced,
                Repair::Announced if has_third && process.presence.is_returning() => {
                    Repair::Ignored
                }
                Repair::Announced => Repair::Since(now),
                Repair::Since(at) if heard_at >= Some(at + DOUBT) => Repair::Lasting,
                same => same,
            };
            true
        });
    }

    /// Whether a peer has said that it has handed off everything.
    pub(super) fn is_drained(&self, peer: Instance) -> bool {
        matches!(self.peers.get(&peer), Some((Exposure::Drained, _)))
    }

    /// Whether a peer has the only copy of something, or had it when it went.
    pub(super) fn is_exposed(&self, peer: Instance, sources: &Sources) -> bool {
        match self.peers.get(&peer) {
            Some((Exposure::Drained, _)) => false,
            Some((_, Repair::Lasting)) => true,
            _ => sources.contains(peer),
        }
    }
}
