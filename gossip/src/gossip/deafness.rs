//! A node is *deaf* if its links deliver data while no gossip arrives, as behind a closed gossip
//! port. Its probes then prove nothing, and it can refute nothing. So it says that in its record,
//! and only links decide whether it and its peers are alive.

use alloc::vec::Vec;
use core::time::Duration;

use super::context::Context;
use crate::member::Member;
use crate::packet::Header;
use crate::timers::DEAF_AFTER;

/// The entry of [`Member::fields`]. It has no bytes.
const FIELD: u16 = 4;

/// Invariant: only a packet of another node ends the deafness.
#[derive(Debug, Default)]
pub(super) struct Deafness {
    /// Since when links have delivered data without a pause, and no packet has arrived.
    since: Option<Duration>,
}

impl Deafness {
    pub(super) fn note_packet(&mut self, context: &mut Context, header: &Header) {
        // A node that is among its own seeds reaches itself despite a firewall.
        if header.from != context.id && header.cluster == context.cluster_hash {
            self.since = None;
            if context.me().is_deaf() {
                context.amend_own_record(|me| _ = me.fields.remove(&FIELD));
            }
        }
    }

    pub(super) fn review(&mut self, context: &mut Context) {
        let now = context.now;
        if !context.links.is_any_working(now) {
            self.since = None;
            return;
        }

        let since = *self.since.get_or_insert(now);
        if now >= since + DEAF_AFTER && !context.me().is_deaf() {
            context.amend_own_record(|me| _ = me.fields.insert(FIELD, Vec::new()));
        }
    }
}

impl Member {
    /// Whether it has announced that no gossip reaches it, although its links work.
    pub fn is_deaf(&self) -> bool {
        self.fields.contains_key(&FIELD)
    }
}
