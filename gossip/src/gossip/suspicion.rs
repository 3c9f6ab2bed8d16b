//! From suspect to dead: how long a member may take to refute (Lifeguard, section IV.B).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::context::Context;
use super::links::trusted_until;
use crate::id::{NodeId, Process};
use crate::member::{MAX_ACCUSERS, Member, State};
use crate::packet::{Body, Header};
use crate::table::Entry;
use crate::timers::ACCUSE_INTERVAL;

/// The factor for the tolerated delay if fewer than two members can confirm.
const FEW_CONFIRMERS_FACTOR: u32 = 4;
/// ln(c + 1) / ln(k + 1) in thousandths, for k confirmations that are expected and c that came.
const SHRINK: [[u64; MAX_ACCUSERS]; MAX_ACCUSERS] = [
    [1000; 4],
    [0, 1000, 1000, 1000],
    [0, 631, 1000, 1000],
    [0, 500, 792, 1000],
];

/// The suspicion of a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspicion {
    since: Duration,
    /// When it ends if the address refuses connections, as seen from two nodes.
    refused_until: Option<Duration>,
    /// When this node sent the first probe that failed.
    pub(crate) probed_at: Option<Duration>,
}

impl Suspicion {
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            since: now,
            refused_until: None,
            probed_at: None,
        }
    }

    /// Whether the member is only silent, and does not refuse connections.
    pub(super) fn is_silent(&self) -> bool {
        self.refused_until.is_none()
    }

    /// Extends the suspicion by a time in which this node was isolated.
    pub(super) fn postpone(&mut self, silence: Duration, now: Duration) {
        self.since = (self.since + silence).min(now);
    }
}

/// Makes this node, and helpers with the same result, accusers of a member that has not answered a
/// probe. `refused_at` is when its address was found to refuse connections.
pub(super) fn suspect(
    context: &mut Context,
    member: Process,
    accusers: BTreeSet<NodeId>,
    probed_at: Duration,
    refused_at: Option<Duration>,
) {
    let Process { id, nonce } = member;
    let Some(entry) = context.table.get(id) else {
        return;
    };
    if entry.member.nonce != nonce || !entry.member.is_live() {
        return;
    }

    let mut record = entry.member.clone();
    record.state = State::Suspect;
    record.accusers = accusers.into_iter().take(MAX_ACCUSERS).collect();
    // This change concerns no other mechanism.
    context.merge(&record);

    let until = refused_at.map(|at| at + context.config.refused_suspicion);
    let entry = context.table.get_mut(id);
    if let Some(suspicion) = entry.and_then(|entry| entry.suspicion.as_mut()) {
        suspicion.probed_at.get_or_insert(probed_at);
        if let Some(until) = until {
            suspicion.refused_until.get_or_insert(until);
        }
    }
}

/// Notifies a member that it is considered suspect or dead, so that it can refute this (Lifeguard's
/// buddy system).
pub(super) fn notify_accused(context: &mut Context, header: &Header) {
    let now = context.now;
    let Some(entry) = context.table.get_mut(header.from) else {
        return;
    };
    let is_recent = |at| now < at + ACCUSE_INTERVAL;
    if entry.accused_at.is_some_and(is_recent) {
        return;
    }
    entry.accused_at = Some(now);
    let record = entry.aged(now);
    context.emit(&header.address, Body::Accuse, alloc::vec![record]);
}

/// The suspects, each with the time at which it is declared dead unless it refutes the suspicion.
pub(super) fn deadlines(context: &Context) -> Vec<(Duration, NodeId)> {
    let suspects = context.table.suspects();
    if suspects.is_empty() {
        return Vec::new();
    }
    let timeout = Timeout::new(context);
    let deadline = |&id| Some((timeout.deadline(context, id)?, id));
    suspects.iter().filter_map(deadline).collect()
}

/// Records that declare suspects dead which have not refuted in time.
pub(super) fn deaths(context: &Context) -> Vec<Member> {
    let entries = deadlines(context)
        .into_iter()
        .filter(|(at, _)| *at <= context.now)
        .filter_map(|(_, id)| context.table.get(id));
    let dead = |entry: &Entry| Member {
        state: State::Dead,
        accusers: BTreeSet::new(),
        ..entry.member.clone()
    };
    entries.map(dead).collect()
}

/// The current length of suspicions, by the number of accusers. Times are in microseconds.
#[derive(Clone, Debug)]
struct Timeout {
    shortest: u64,
    longest: u64,
    /// Members besides this node and the suspect.
    others: usize,
    /// How many confirmations shorten a suspicion to its minimum, if that many are possible.
    confirmations: usize,
    /// Suspects that have been silent for so long that they cannot confirm anything.
    silent: Vec<NodeId>,
    /// So many members are suspect that this node may be cut off.
    partitioned: bool,
    /// Added while this node is isolated.
    hold: Duration,
}

impl Timeout {
    /// Computes the inputs that all current suspicions share. The shortest timeout grows with the
    /// logarithm of the number of live members.
    fn new(context: &Context) -> Self {
        let config = &context.config;
        let members = context.table.live().len();
        let ticks = u64::from(config.suspicion_min_ticks);
        let shortest =
            config.tick.as_micros() as u64 * ticks * log10_milli(members).max(1000) / 1000;
        let silent = |&id: &NodeId| {
            let entry = context.table.get(id)?;
            let since = entry.suspicion?.since;
            let nonce = entry.member.nonce;
            let has_lasted = since + Duration::from_micros(shortest) <= context.now;
            let is_heard = entry.heard_at >= since || context.links.heard_since(nonce, since);
            (has_lasted && !is_heard).then_some(id)
        };

        let suspects = context.table.suspects().iter();
        Self {
            shortest,
            longest: shortest * u64::from(config.suspicion_max_factor),
            others: members.saturating_sub(2),
            confirmations: config.confirmations.min(MAX_ACCUSERS - 1),
            silent: suspects.filter_map(silent).collect(),
            partitioned: context.looks_partitioned(),
            hold: if context.is_isolated() {
                config.isolation_hold
            } else {
                Duration::ZERO
            },
        }
    }

    fn deadline(&self, context: &Context, id: NodeId) -> Option<Duration> {
        let entry = context.table.get(id)?;
        let suspicion = entry.suspicion?;
        let accusers = &entry.member.accusers;
        let links = &context.links;
        let nonce = entry.member.nonce;
        let since = links.silent_since(nonce, suspicion.since);
        let silent = self
            .silent
            .iter()
            .filter(|&other| *other != id && !accusers.contains(other));
        // This is at least one, because a node without any other member to ask is more likely to be
        // cut off itself.
        let least = self.others.min(1);
        let others = self.others.saturating_sub(silent.count()).max(least);
        let deadline = since + self.length(accusers.len(), others, context.lateness_of(id));
        let deadline = match suspicion.refused_until {
            Some(until) => until.min(deadline),
            None => deadline + self.hold,
        };
        Some(deadline.max(trusted_until(context, id).unwrap_or_default()))
    }

    /// The length of a suspicion, by the number of accusers and of possible further ones.
    fn length(&self, accusers: usize, others: usize, lateness: Duration) -> Duration {
        let received = accusers.saturating_sub(1).min(MAX_ACCUSERS - 1);
        if self.partitioned && received == 0 {
            return Duration::from_micros(self.longest);
        }
        let expected = others.min(self.confirmations);
        let shrink = (self.longest - self.shortest) * SHRINK[expected][received] / 1000;
        let longest = Duration::from_micros(self.longest);
        // If at most one other member can confirm, only time distinguishes a death from a bad
        // network.
        let lateness = lateness
            * if expected < 2 {
                FEW_CONFIRMERS_FACTOR
            } else {
                1
            };
        Duration::from_micros(self.longest - shrink).max(lateness.min(longest))
    }
}

/// log10 in thousandths; the crate has no floating-point logarithm.
fn log10_milli(number: usize) -> u64 {
    let number = (number as u64).clamp(1, 1 << 31);
    let whole = number.ilog2();
    // The fraction of log2, bit by bit: squaring a number doubles its logarithm.
    let mut fraction = 0u64;
    let mut mantissa = (number << 32) >> whole;
    for bit in (0..16).rev() {
        let squared = (u128::from(mantissa) * u128::from(mantissa)) >> 32;
        mantissa = squared as u64;
        if mantissa >= 2 << 32 {
            mantissa >>= 1;
            fraction |= 1 << bit;
        }
    }
    ((u64::from(whole) << 16 | fraction) * 301_030 / 1000) >> 16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unconfirmed_suspicions_get_the_longest_timeout_during_a_partition() {
        let timeout = |partitioned| Timeout {
            shortest: 1_000_000,
            longest: 6_000_000,
            others: 1,
            confirmations: 3,
            silent: Vec::new(),
            partitioned,
            hold: Duration::ZERO,
        };
        let seconds = |partitioned, accusers| {
            let time = timeout(partitioned).length(accusers, 1, Duration::ZERO);
            time.as_secs()
        };
        assert_eq!((seconds(true, 1), seconds(true, 2)), (6, 1));
        let few = timeout(true).length(1, 0, Duration::ZERO);
        assert_eq!(few.as_secs(), 6);
    }

    #[test]
    fn the_integer_logarithm_is_right_to_a_thousandth() {
        for (number, expected) in [(1, 0), (2, 301), (3, 477), (10, 1000), (256, 2408)] {
            assert!(
                log10_milli(number).abs_diff(expected) <= 1,
                "log10({number})"
            );
        }
        assert!(log10_milli(10_000).abs_diff(4000) <= 1);
    }
}
