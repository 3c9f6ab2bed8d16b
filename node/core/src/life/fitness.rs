//! A node judges whether it should own data.
//!
//! It withdraws only in favour of a member that is strictly fitter. So the fittest members always
//! own, and no two members yield to each other.

use std::collections::BTreeSet;

use zmesh_gossip::{Role, Standby};

use super::members::Members;
use super::timers::{
    DISK_FAILS_AFTER, DISK_FULL_AFTER, FLAPPING_FORGOTTEN_AFTER, FLAPPING_WAIT_STEP,
    SELF_ABSENT_AFTER, SELF_UNREACHABLE_AFTER, SUSPICION_ARRIVES_WITHIN,
};
use crate::core::Core;
use crate::mesh::{Instance, Mesh, Standing, Time};

/// A node that hears no gossip announces this name over its links, which also reach the other deaf
/// nodes.
pub(super) const DEAF: &str = "deaf";

/// A node counts at most this many recoveries from failures or absences. That limits how long it
/// waits to own data again after flapping.
const MOST_RETURNS: u8 = 4;

/// The evidence from [`Dialing`](crate::dialing::Dialing) about this node's connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The processes whose gossip arrives although their links are broken. They may count as dead.
    pub unlinked: BTreeSet<Instance>,
    /// Since when a link has been missing, if this node cannot connect to itself through a member.
    pub failing_since: Option<Time>,
}

/// A node's record of its own failures, from which it judges whether to own data.
///
/// Invariant: each failure adds at most 1 to `returns`.
#[derive(Debug, Default)]
pub(super) struct Fitness {
    is_weightless: bool,
    pub(super) reach: Reach,
    /// Since when another member has been alive, and so could have dialed this node.
    in_company_since: Option<Time>,
    /// Since when at least two other members have accepted links. A failed self-test counts only
    /// then, because with one member, either end could be at fault.
    has_targets_since: Option<Time>,
    /// When this node was first and last seen absent, until that absence is counted.
    absence: Option<(Time, Time)>,
    /// This node's links or its disk were failing at the last check.
    has_failed: bool,
    /// This node's links or disk have failed during the current absence. The absence then counts
    /// even if no member has suspected the node.
    had_failed: bool,
    returns: u8,
    working_since: Time,
    /// Whether this node still waits to own data again after flapping. Another absence restarts the
    /// wait.
    is_waiting: bool,
}

impl Fitness {
    pub(super) fn new(is_weightless: bool) -> Self {
        Self {
            is_weightless,
            ..Self::default()
        }
    }

    /// Takes over from this node's previous process how often the node has failed and returned, so
    /// that a crash loop counts as flapping.
    pub(super) fn inherit(&mut self, returns: u8, now: Time) {
        (self.returns, self.working_since) = (returns.min(MOST_RETURNS), now);
        self.is_waiting = true;
    }

    pub(super) fn judge(&mut self, core: &Core, members: &Members, now: Time) -> Role {
        let mesh = core.mesh();
        let failure = self.failure(core, members, now);
        self.count_returns(mesh, failure.is_some(), now);
        let reason = failure
            .or(self.is_weightless.then_some(Standby::Weightless))
            .or(self.must_wait(members, now).then_some(Standby::Flapping));
        let fitter = members.staying().filter(|(_, it)| it.reason < reason);
        let mut fitter = fitter.map(|(node, _)| node);
        let yields = match reason {
            _ if members.is_deaf() => has_hearing_peer(core),
            // Yield only to two nodes or more, one of them with a disk. Otherwise, acked data would
            // have no replica, or be on no disk.
            Some(Standby::DiskFailing) if !self.is_weightless => {
                let disks = Vec::from_iter(fitter.map(|it| mesh.has_disk(it)));
                disks.len() >= 2 && disks.contains(&true)
            }
            // With only one fitter peer, yield only if this node still hears that peer. Otherwise,
            // the peer may be the one that has failed.
            Some(Standby::Unreachable) => fitter.next().is_some_and(|it| {
                let is_linked = mesh.is_linked(it) && !mesh.is_cut_off_from(it);
                fitter.next().is_some() || is_linked || self.reach.unlinked.contains(&it)
            }),
            _ => fitter.next().is_some(),
        };
        Role::new(!yields, reason, self.returns)
    }

    fn failure(&mut self, core: &Core, members: &Members, now: Time) -> Option<Standby> {
        let mesh = core.mesh();
        let company = self.in_company_since.unwrap_or(now);
        let linkable = members.linkable(&self.reach.unlinked);
        let is_any_heard = members.is_any_alive() || !self.reach.unlinked.is_empty();
        // A missing link to a member that reports itself unreachable does not count against this
        // node.
        let has_company = linkable > 0 || self.has_failed && is_any_heard;
        self.in_company_since = has_company.then_some(company);
        let targets = self.has_targets_since.unwrap_or(now);
        let is_proven = self.has_failed && self.has_targets_since.is_some();
        let needed = if is_proven { 1 } else { 2 };
        self.has_targets_since = (linkable >= needed).then_some(targets);
        let resumed_at = mesh.pause().map_or(Time::ZERO, |it| it.resumed_at);
        // Measure a new failure only from the end of this node's last pause, so that a pause causes
        // no failure. An existing failure continues.
        let excused = if self.has_failed {
            Time::ZERO
        } else {
            resumed_at
        };
        let lasts =
            |since: Option<Time>, time| since.is_some_and(|it| now >= it.max(excused) + time);
        let unlinked_since = self.in_company_since.map(|it| it.max(mesh.received_at()));
        let failing_since = self.has_targets_since.zip(self.reach.failing_since);
        let failing_since = failing_since.map(|(one, other)| one.max(other));
        if members.is_deaf()
            || lasts(unlinked_since, SELF_UNREACHABLE_AFTER)
            || lasts(failing_since, SELF_UNREACHABLE_AFTER)
        {
            Some(Standby::Unreachable)
        } else {
            let limit = match core.disk_stays_full() {
                true => DISK_FULL_AFTER,
                false => DISK_FAILS_AFTER,
            };
            let fails = lasts(core.disk_failing_since(), limit);
            (fails || core.is_disk_full_again()).then_some(Standby::DiskFailing)
        }
    }

    /// Counts how often this node has returned: from a failure, or from an absence during which a
    /// member has suspected it.
    fn count_returns(&mut self, mesh: &Mesh, has_failed: bool, now: Time) {
        self.has_failed = has_failed;
        self.had_failed |= has_failed;
        let pause = mesh.pause().filter(|it| it.resumed_at > self.working_since);
        if has_failed || pause.is_some() || now >= mesh.received_at() + SELF_ABSENT_AFTER {
            let begin = pause.map_or(now, |it| it.resumed_at);
            let first = self.absence.map_or(begin, |(first, _)| first);
            (self.absence, self.working_since) = (Some((first, now)), now);
        } else if let Some((first, last)) = self.absence {
            let was_missed =
                std::mem::take(&mut self.had_failed) || mesh.suspected_at() >= Some(first);
            self.returns = MOST_RETURNS.min(self.returns + u8::from(was_missed));
            self.is_waiting |= was_missed;
            self.absence
                .take_if(|_| was_missed || now >= last + SUSPICION_ARRIVES_WITHIN);
        } else if now >= self.working_since + FLAPPING_FORGOTTEN_AFTER {
            self.returns = 0;
        }
    }

    /// Whether this node has flapped, and two steadier members can be owner and replica meanwhile.
    /// If the whole network flaps, no member is steadier.
    fn must_wait(&mut self, members: &Members, now: Time) -> bool {
        let repeats = self.returns.saturating_sub(1);
        let is_steadier = |role: &Role| role.reason.is_none() && role.returns < repeats;
        self.is_waiting &= now < self.working_since + FLAPPING_WAIT_STEP * repeats.into();
        self.is_waiting && members.staying().filter(|(_, it)| is_steadier(it)).count() >= 2
    }
}

/// Whether a member that hears gossip can own instead. A deaf node knows that only from its links.
fn has_hearing_peer(core: &Core) -> bool {
    let (mesh, deaf) = (
        core.mesh(),
        Vec::from_iter(core.router().announcers_of(DEAF)),
    );
    let mut peers = mesh.current().filter(|it| mesh.is_answering(*it));
    peers.any(|it| !deaf.contains(&it) && mesh.state_of(it).standing() != Standing::Unreachable)
}
