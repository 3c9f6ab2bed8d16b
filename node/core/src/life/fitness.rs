//! A node judges whether it should own data.
//!
//! It gives up its partitions only if another member is strictly fitter. So the fittest members
//! always own partitions, and two members never leave them to each other.

use std::collections::BTreeSet;

use zmesh_gossip::{Role, Standby};

use super::members::Members;
use super::timers::{
    DISK_FAILS_AFTER, DISK_FULL_AFTER, FLAPPING_FORGOTTEN_AFTER, FLAPPING_WAIT_STEP,
    SELF_ABSENT_AFTER, SELF_UNREACHABLE_AFTER, SUSPICION_ARRIVES_WITHIN,
};
use crate::core::Core;
use crate::mesh::{Instance, Mesh, Standing, Time};

/// The text that a node announces while no gossip reaches it. It is sent over the links, so that it
/// also reaches other nodes that hear no gossip.
pub(super) const DEAF: &str = "deaf";

/// A node counts at most this many recoveries from failures or absences. That limits how long it
/// waits to own data again after flapping.
const MAX_RETURNS: u8 = 4;

/// The evidence from [`Dialing`](crate::dialing::Dialing) about this node's connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The peers whose gossip still arrives, although a link between them and this node is broken.
    /// This includes peers that gossip has declared dead.
    pub unlinked: BTreeSet<Instance>,
    /// Since when this node has lacked a link to some peer. Set only if its self-test fails, too:
    /// it cannot connect to itself through a member.
    pub failing_since: Option<Time>,
}

/// The history of this node's own failures, from which it judges whether it should own data.
///
/// Invariant: each failure adds at most 1 to `returns`, the number of the node's recoveries.
#[derive(Debug, Default)]
pub(super) struct Fitness {
    is_weightless: bool,
    pub(super) reach: Reach,
    /// Since when another member has been alive, and so could have dialed this node.
    expects_links_since: Option<Time>,
    /// Since when at least two other members have been alive without reporting a fault of their
    /// links. Only then does a failed self-test count against this node. With a single other
    /// member, either of the two could be at fault.
    has_targets_since: Option<Time>,
    /// The start and the latest moment of a period in which this node was paused, failing or heard
    /// no peer. Cleared once the node has decided whether that period counts as flapping.
    absence: Option<(Time, Time)>,
    /// This node's links or its disk were failing at the last check.
    is_failing: bool,
    /// This node's links or disk have failed, and its recovery is not counted yet. Such a failure
    /// counts as flapping even if no member has suspected this node of being dead.
    has_uncounted_failure: bool,
    returns: u8,
    working_since: Time,
    /// Whether this node still waits to own data again after flapping. The wait starts again
    /// whenever the node fails, is paused or hears no peer.
    is_waiting: bool,
}

impl Fitness {
    pub(super) fn new(is_weightless: bool) -> Self {
        Self {
            is_weightless,
            ..Self::default()
        }
    }

    /// Starts this node's count of recoveries from failures at `returns`, which is carried over
    /// from its previous process. So a crash loop counts as flapping.
    pub(super) fn inherit(&mut self, returns: u8, now: Time) {
        self.returns = returns.min(MAX_RETURNS);
        self.working_since = now;
        self.is_waiting = true;
    }

    /// Decides whether this node owns partitions, and which reason it has not to. Whether it gives
    /// them up also depends on how fit its peers are.
    pub(super) fn decide_role(&mut self, core: &Core, members: &Members, now: Time) -> Role {
        let mesh = core.mesh();
        let failure = self.detect_failure(core, members, now);
        self.count_returns(mesh, failure.is_some(), now);

        // `must_wait` also ends an expired wait, so it runs even if another reason applies.
        let must_wait = self.must_wait(members, now);
        let reason = match failure {
            Some(_) => failure,
            None if self.is_weightless => Some(Standby::Weightless),
            None if must_wait => Some(Standby::Flapping),
            None => None,
        };
        let mut fitter = members
            .staying()
            .filter(|(_, it)| it.reason < reason)
            .map(|(node, _)| node);
        let yields = match reason {
            _ if members.is_deaf() => has_hearing_peer(core),
            // Give up the partitions only if at least two peers are fitter, and one of them has a
            // disk. Otherwise, acked data would have no replica, or be on no disk.
            Some(Standby::DiskFailing) if !self.is_weightless => {
                let disks: Vec<_> = fitter.map(|it| mesh.has_disk(it)).collect();
                disks.len() >= 2 && disks.contains(&true)
            }
            // If only one peer is fitter, give up the partitions only if this node still hears that
            // peer. A silent peer may be the one that has failed.
            Some(Standby::Unreachable) => fitter.next().is_some_and(|peer| {
                let is_linked = mesh.is_linked(peer) && !mesh.is_cut_off_from(peer);
                fitter.next().is_some() || is_linked || self.reach.unlinked.contains(&peer)
            }),
            _ => fitter.next().is_some(),
        };
        Role::new(!yields, reason, self.returns)
    }

    /// Returns the reason to stand by if this node's links or its disk have failed for long enough.
    /// Also updates the times from which link failures are measured.
    fn detect_failure(&mut self, core: &Core, members: &Members, now: Time) -> Option<Standby> {
        let mesh = core.mesh();

        let linkable = members.count_linkable(&self.reach.unlinked);
        let is_any_heard = members.is_any_alive() || !self.reach.unlinked.is_empty();
        // Expect links only from members that do not report themselves unreachable, because a
        // missing link is otherwise their fault. Once this node has failed, any member counts.
        let expects_links = linkable > 0 || (self.is_failing && is_any_heard);
        if expects_links {
            self.expects_links_since.get_or_insert(now);
        } else {
            self.expects_links_since = None;
        }

        let is_proven = self.is_failing && self.has_targets_since.is_some();
        let needed = if is_proven { 1 } else { 2 };
        if linkable >= needed {
            self.has_targets_since.get_or_insert(now);
        } else {
            self.has_targets_since = None;
        }

        let resumed_at = mesh.pause().map_or(Time::ZERO, |it| it.resumed_at);
        // Measure how long the links or the disk have failed only from the end of this node's last
        // pause, so that a pause is not taken for a failure. A failure found earlier still counts.
        let measured_from = if self.is_failing {
            Time::ZERO
        } else {
            resumed_at
        };
        let lasts =
            |since: Option<Time>, time| since.is_some_and(|it| now >= it.max(measured_from) + time);
        let unlinked_since = self
            .expects_links_since
            .map(|it| it.max(mesh.received_at()));
        let failing_since = self
            .has_targets_since
            .zip(self.reach.failing_since)
            .map(|(one, other)| one.max(other));
        if members.is_deaf()
            || lasts(unlinked_since, SELF_UNREACHABLE_AFTER)
            || lasts(failing_since, SELF_UNREACHABLE_AFTER)
        {
            Some(Standby::Unreachable)
        } else {
            let limit = if core.disk_stays_full() {
                DISK_FULL_AFTER
            } else {
                DISK_FAILS_AFTER
            };
            let fails = lasts(core.disk_failing_since(), limit);
            (fails || core.is_disk_full_again()).then_some(Standby::DiskFailing)
        }
    }

    /// Updates the count of this node's recoveries, which reveals flapping. A recovery from failing
    /// links or a failing disk always counts. One from a pause or from silent links counts only if
    /// a member has suspected this node of being dead.
    fn count_returns(&mut self, mesh: &Mesh, is_failing: bool, now: Time) {
        self.is_failing = is_failing;
        self.has_uncounted_failure |= is_failing;
        let pause = mesh.pause().filter(|it| it.resumed_at > self.working_since);
        if is_failing || pause.is_some() || now >= mesh.received_at() + SELF_ABSENT_AFTER {
            let begin = pause.map_or(now, |it| it.resumed_at);
            let first = self.absence.map_or(begin, |(first, _)| first);
            self.absence = Some((first, now));
            self.working_since = now;
        } else if let Some((first, last)) = self.absence {
            let counts_as_flapping = std::mem::take(&mut self.has_uncounted_failure)
                || mesh.suspected_at() >= Some(first);
            if counts_as_flapping {
                self.returns = MAX_RETURNS.min(self.returns + 1);
                self.is_waiting = true;
            }
            if counts_as_flapping || now >= last + SUSPICION_ARRIVES_WITHIN {
                self.absence = None;
            }
        } else if now >= self.working_since + FLAPPING_FORGOTTEN_AFTER {
            self.returns = 0;
        }
    }

    /// Whether this node must wait before it owns data again, because it has been flapping. It
    /// waits only if two steadier members can be owner and replica meanwhile. So no node waits if
    /// the whole network flaps.
    fn must_wait(&mut self, members: &Members, now: Time) -> bool {
        let repeats = self.returns.saturating_sub(1);
        let is_steadier = |role: &Role| role.reason.is_none() && role.returns < repeats;
        self.is_waiting &= now < self.working_since + FLAPPING_WAIT_STEP * repeats.into();
        self.is_waiting && members.staying().filter(|(_, it)| is_steadier(it)).count() >= 2
    }
}

/// Whether some peer still receives gossip, and so can take over the partitions of this node, which
/// receives none. This node can learn that only over its links.
fn has_hearing_peer(core: &Core) -> bool {
    let mesh = core.mesh();
    let deaf = Vec::from_iter(core.router().announcers_of(DEAF));
    let mut peers = mesh.current().filter(|it| mesh.is_answering(*it));
    peers.any(|it| !deaf.contains(&it) && mesh.state_of(it).standing() != Standing::Unreachable)
}
