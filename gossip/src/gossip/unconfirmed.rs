//! Delays reported deaths that may be wrong, until the member has had time to refute them.
//!
//! Most of them come from the other side of a network partition that has just ended. Each side
//! considers the other dead. If members believed these reports at once, they would briefly consider
//! members dead that were never gone. Another case is a process whose link has just received data:
//! the report is probably only based on a slow packet.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::context::Context;
use crate::id::NodeId;
use crate::member::{Member, State};
use crate::packet::{Body, Header};
use crate::timers::{LINK_FRESH_FOR, RECOVERED_DOUBTED_FOR, REFUTATION_TIMEOUT};

/// Delayed records, each with the time at which it is believed.
#[derive(Debug, Default)]
pub(super) struct UnconfirmedDeaths {
    waiting: BTreeMap<NodeId, (Member, Duration)>,
}

impl UnconfirmedDeaths {
    pub(super) fn deadline(&self) -> Duration {
        self.waiting
            .values()
            .map(|(_, until)| *until)
            .min()
            .unwrap_or(Duration::MAX)
    }

    /// Returns deaths that were not refuted in time, or whose refutation is already known.
    pub(super) fn due(&mut self, now: Duration) -> Vec<Member> {
        let mut due = Vec::new();
        self.waiting.retain(|_, (record, until)| {
            let waits = now < *until;
            if !waits {
                due.push(record.clone());
            }
            waits
        });
        due
    }

    /// Delays a record if it may wrongly report a live member as dead, and notifies the member.
    /// Returns whether it was delayed.
    pub(super) fn hold(
        &mut self,
        context: &mut Context,
        record: &Member,
        from_other_side: bool,
    ) -> bool {
        let Some(entry) = context.table.get(record.id) else {
            return false;
        };

        let recently = context.now.saturating_sub(LINK_FRESH_FOR);
        let heard = !entry.refuses && context.links.heard_since(record.nonce, recently);
        let known = &entry.member;
        let is_doubtful = from_other_side || heard;
        let reports_death = record.state == State::Dead && record.id != context.id;
        let would_apply = known.instance() == record.instance()
            && known.is_live()
            && record.claim() > known.claim();
        if !is_doubtful || !reports_death || !would_apply {
            return false;
        }

        let before = self.waiting.get(&record.id);
        if before.is_none_or(|(before, _)| before.claim() < record.claim()) {
            let to = known.gossip.clone();
            context.emit(&to, Body::Accuse, alloc::vec![record.clone()]);
            let until = context.now + REFUTATION_TIMEOUT;
            self.waiting.insert(record.id, (record.clone(), until));
        }
        true
    }
}

/// Whether a packet comes from the other side of a network partition: from a process that is, or
/// was until a moment ago, considered dead.
pub(super) fn is_from_other_side(context: &Context, header: &Header) -> bool {
    let Some(entry) = context.table.get(header.from) else {
        return false;
    };
    let is_same_process = entry.member.instance() == (header.epoch, header.nonce);
    let is_recent = |at| context.now < at + RECOVERED_DOUBTED_FOR;
    is_same_process
        && (entry.member.state == State::Dead || entry.recovered_at.is_some_and(is_recent))
}
