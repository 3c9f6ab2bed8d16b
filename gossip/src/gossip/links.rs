//! The links between nodes as a second sign of life. If packets are lost, one TCP connection can
//! hang for seconds while another one between the same nodes does not. Links carry enough data for
//! TCP to retransmit at once, but gossip's few packets wait for its timer. So a member whose link
//! delivers data is alive, whatever happens to its gossip packets.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::context::Context;
use crate::id::{NodeId, Process};
use crate::timers::{LINK_PROVES_LIFE_FOR, SPARED_BY_LINKS_FOR};

/// When the link of each peer last received data, by the nonce of the peer.
#[derive(Debug, Default)]
pub(super) struct Links {
    heard: BTreeMap<u64, Duration>,
}

impl Links {
    /// Updates how long ago each open link received data.
    pub(super) fn update(&mut self, ago: BTreeMap<u64, Duration>, now: Duration) {
        let heard = ago.into_iter();
        self.heard = heard
            .map(|(nonce, ago)| (nonce, now.saturating_sub(ago)))
            .collect();
    }

    /// Whether the link of this process has received data since then.
    pub(super) fn heard_since(&self, nonce: u64, since: Duration) -> bool {
        self.heard.get(&nonce).is_some_and(|at| *at >= since)
    }

    pub(super) fn is_any_working(&self, now: Duration) -> bool {
        self.heard
            .values()
            .any(|at| now < *at + LINK_PROVES_LIFE_FOR)
    }

    /// Since when a suspected member may have been silent.
    pub(super) fn silent_since(&self, nonce: u64, suspected: Duration) -> Duration {
        let heard = self.heard.get(&nonce).copied().unwrap_or_default();
        heard.clamp(suspected, suspected + SPARED_BY_LINKS_FOR)
    }
}

/// Until when a member counts as alive by its link alone, if that member or this node is deaf.
pub(super) fn trusted_until(context: &Context, id: NodeId) -> Option<Duration> {
    let member = &context.table.get(id)?.member;
    let heard = context.links.heard.get(&member.nonce)?;
    (member.is_deaf() || context.me().is_deaf()).then(|| *heard + LINK_PROVES_LIFE_FOR)
}

/// Whether a member that has not answered a probe is not suspected, because its link shows that it
/// is alive.
pub(super) fn show_alive(context: &mut Context, member: Process, probed_at: Duration) -> bool {
    let Process { id, nonce } = member;
    let now = context.now;
    if trusted_until(context, id).is_some_and(|until| now < until) {
        return true;
    }
    if !context.links.heard_since(nonce, probed_at) || context.table.refuses(id) {
        return false;
    }
    let Some(entry) = context.table.get_mut(id) else {
        return false;
    };

    let spared_at = *entry.spared_at.get_or_insert(now);
    now <= spared_at + SPARED_BY_LINKS_FOR
}
