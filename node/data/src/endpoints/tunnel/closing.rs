//! Decides when a connection of a removed tunnel closes. The connection waits for a pause in its
//! traffic, because closing then loses nothing.
//!
//! A program can reconnect only after its node has stopped. So a leaving node keeps its quiet
//! connections open while it waits for a busy connection.

use std::cell::Cell;
use std::time::Duration;

use zmesh_core::mesh::Time;

use crate::endpoints::REMOVAL_TIMEOUT;

/// How often a connection checks its host and its settings.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(500);

/// After this many checks in a row without a pause, a connection counts as busy, and the other
/// connections wait for it. A heartbeat alone does not reach this number.
const BUSY_CHECKS: u32 = 2;

/// How long each check of a busy connection keeps the other connections open: until shortly after
/// its next check.
const KEEP_FOR: Duration = Duration::from_millis(750);

/// The connections that were kept open get this much time to find a pause before all connections
/// are cut.
const LAST_CHANCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tunnel {
    Open,
    /// A reload has removed the tunnel.
    Removed,
    /// The tunnel's node is draining.
    Leaving,
}

#[derive(Debug)]
pub(super) struct Closing<'a> {
    /// Until when any connection of the node counts as busy.
    busy_until: &'a Cell<Time>,
    busy_checks: u32,
    removed_for: Duration,
}

impl<'a> Closing<'a> {
    pub(super) fn new(busy_until: &'a Cell<Time>) -> Self {
        Self {
            busy_until,
            busy_checks: 0,
            removed_for: Duration::ZERO,
        }
    }

    /// Whether the connection closes now. `is_busy` refers to the time since the last check.
    pub(super) fn check(&mut self, tunnel: Tunnel, is_busy: bool, now: Time) -> bool {
        self.busy_checks = if is_busy {
            BUSY_CHECKS.min(self.busy_checks + 1)
        } else {
            0
        };
        if self.busy_checks == BUSY_CHECKS {
            self.busy_until.set(now + KEEP_FOR);
        }

        if tunnel == Tunnel::Open {
            return false;
        }
        self.removed_for += CHECK_EVERY;
        let is_kept = tunnel == Tunnel::Leaving
            && now < self.busy_until.get()
            && self.removed_for + LAST_CHANCE < REMOVAL_TIMEOUT;
        let may_close = !is_busy && !is_kept;
        may_close || self.removed_for >= REMOVAL_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns at which check after the removal each of two connections closes. The first carries
    /// only heartbeats, and the second is busy.
    fn closes(tunnel: Tunnel, busy_checks: u32) -> [Option<u32>; 2] {
        let busy_until = Cell::default();
        let (mut both, mut closed) = ([(); 2].map(|()| Closing::new(&busy_until)), [None; 2]);
        for check in 0..20_u32 {
            let after = check.saturating_sub(3);
            let tunnel = if after == 0 { Tunnel::Open } else { tunnel };
            let is_busy = [check % 2 == 1, after <= busy_checks];
            for at in 0..2 {
                if closed[at].is_none() && both[at].check(tunnel, is_busy[at], CHECK_EVERY * check)
                {
                    closed[at] = Some(after);
                }
            }
        }
        closed
    }

    #[test]
    fn a_leaving_node_keeps_a_quiet_connection_while_another_is_busy() {
        assert_eq!(closes(Tunnel::Leaving, 3), [Some(5), Some(5)]);
    }

    #[test]
    fn a_kept_connection_finds_a_pause_before_a_busy_one_is_cut() {
        assert_eq!(closes(Tunnel::Leaving, 100), [Some(9), Some(10)]);
    }

    #[test]
    fn after_a_reload_each_connection_closes_at_its_own_pause() {
        assert_eq!(closes(Tunnel::Removed, 3), [Some(1), Some(4)]);
    }
}
