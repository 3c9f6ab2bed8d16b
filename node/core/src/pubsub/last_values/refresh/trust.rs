//! Decides whether a page may change the values of subscribers. An old one would take them back.

use std::collections::BTreeMap;

use crate::mesh::{Coverage, Mesh, Time};
use crate::pubsub::remote::Peers;

/// After a cut, published messages may still be on their way from a former owner. They must arrive
/// before a page that includes them. A cut that lasts longer than this has ended the session.
const MOST_UNSETTLED: Time = Time::from_secs(30);

/// If an owner lacks a message that this node has received, a merge will bring it. After this time
/// without a cut, it counts as lost.
const LOST_AFTER: Time = Time::from_secs(10);

/// During a cut, it counts as lost after this time, because the other side may never return.
const LOST_DURING_CUT: Time = Time::from_secs(600);

/// What is known about cuts, and about owners that are behind.
#[derive(Debug, Default)]
pub(super) struct Trust {
    /// Since when a living member has been silent, or has only just returned.
    unsettled_since: Option<Time>,
    is_unsettled: bool,
    /// When any node was last cut off, or awaited with its disk.
    cut_at: Time,
    is_cut: bool,
    /// This node is cut off from all others, which probably still have what it lacks.
    is_offline: bool,
    /// Since when the owner of a partition has lacked a message.
    behind: BTreeMap<u16, Time>,
}

impl Trust {
    pub(super) fn handle_tick(&mut self, mesh: &Mesh, peers: &Peers, now: Time) {
        let mut members = peers.awaited();
        let is_in_doubt = members.any(|it| mesh.is_apart_from(it.instance()));
        self.unsettled_since = is_in_doubt.then(|| self.unsettled_since.unwrap_or(now));
        let since = self.unsettled_since;
        self.is_unsettled = since.is_some_and(|it| now < it + MOST_UNSETTLED);
        self.is_offline = mesh.is_split() && mesh.live().is_empty();
        self.is_cut = mesh.is_split() || mesh.coverage() != Coverage::Complete;
        if self.is_cut {
            self.cut_at = now;
        }
    }

    /// Whether no published messages are delayed by a cut.
    pub(super) fn is_calm(&self) -> bool {
        !self.is_unsettled
    }

    /// Whether a node is cut off, or awaited with its disk.
    pub(super) fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Whether subscribers wait for an owner that is behind.
    pub(super) fn is_waiting(&self) -> bool {
        !self.behind.is_empty()
    }

    /// Whether to trust the page of a partition. `is_behind` says that its owner lacks a message
    /// that this node has received.
    pub(super) fn trusts(&self, partition: u16, is_behind: bool, now: Time) -> bool {
        let is_lost = self.behind.get(&partition).is_some_and(|since| {
            now >= self.cut_at.max(*since) + LOST_AFTER || now >= *since + LOST_DURING_CUT
        });
        self.is_calm() && (!is_behind || is_lost && !self.is_offline)
    }

    /// Notes whether subscribers wait for the owner of a partition to catch up.
    pub(super) fn note(&mut self, partition: u16, is_awaited: bool, now: Time) {
        if is_awaited {
            self.behind.entry(partition).or_insert(now);
        } else {
            self.behind.remove(&partition);
        }
    }
}
