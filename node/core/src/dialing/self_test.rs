//! A node that lacks a link to a peer tests whether the fault is its own: it connects to itself
//! through a member. The test needs a new connection and a full-size packet in each direction. So
//! it reveals faults that established links do not show.

use std::collections::BTreeSet;

use super::Target;
use super::attempts::{Attempt, Failure, Output, Outputs, Route};
use super::timers::SELF_TEST_PAUSE;
use crate::mesh::{Instance, SMALL_MESH, Time, mix};

/// How many members the self-test tries as relays at first, before it tries all others. One
/// successful connection passes the test.
const FIRST_ROUND_RELAYS: usize = 3;

/// This node's attempts to connect to itself through other members.
///
/// Invariant: the test fails only if this node has no direct link to any member, or if the attempts
/// through all linked members have failed, or through as many as a small mesh has. So a route that
/// is merely slow passes the test.
#[derive(Debug)]
pub(super) struct SelfTest {
    pub(super) me: Instance,
    pub(super) target: Target,
    /// When the test began because a link to a peer was missing, or when it last passed. `None`
    /// while the test is not running.
    since: Option<Time>,
    has_failed: bool,
    /// Whether a connection of this node to itself has failed in the current round, other than by
    /// the relay declining it or being full. Only such a failure points to a fault of this node.
    has_evidence: bool,
    racing: Vec<Attempt>,
    next_at: Time,
    /// The members that were already tried as relays in the current round of the test.
    asked: BTreeSet<Instance>,
}

impl SelfTest {
    pub(super) fn new(me: Instance, target: Target) -> Self {
        Self {
            me,
            target,
            since: None,
            has_failed: false,
            has_evidence: false,
            racing: Vec::new(),
            next_at: Time::ZERO,
            asked: BTreeSet::new(),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.since.is_some()
    }

    pub(super) fn failing_since(&self) -> Option<Time> {
        self.since.filter(|_| self.has_failed)
    }

    /// Starts the connections of this node to itself that are due. Call it repeatedly while a link
    /// to a peer is missing. `relays` are the members to which this node has a direct link.
    pub(super) fn run(&mut self, mut relays: Vec<Instance>, outputs: &mut Outputs, now: Time) {
        self.since.get_or_insert(now);
        self.has_failed |= relays.is_empty();
        if now < self.next_at {
            return;
        }

        relays.retain(|it| !self.asked.contains(it));
        let room = SMALL_MESH - self.asked.len();
        if relays.len() > room {
            self.shuffle(&mut relays);
            relays.truncate(room);
        }

        if relays.is_empty() && self.racing.is_empty() {
            // End this round, because no member has connected this node to itself. Do not fail the
            // test if they all just declined to relay: members also decline while their link to
            // this node is merely slow.
            self.has_failed |= std::mem::take(&mut self.has_evidence);
            return self.asked.clear();
        }

        if self.asked.is_empty() {
            self.shuffle(&mut relays);
            relays.truncate(FIRST_ROUND_RELAYS);
            self.next_at = now + SELF_TEST_PAUSE;
            self.has_evidence = false;
        }

        for relay in relays {
            self.asked.insert(relay);
            let attempt = outputs.connect_at_once(self.me, Route::Through(relay));
            self.racing.push(attempt);
        }
    }

    /// Orders the relays by this node's id, so that different nodes ask different relays first.
    fn shuffle(&self, relays: &mut [Instance]) {
        relays.sort_by_key(|it| mix(it.0 ^ self.me.0));
    }

    /// Ends the test, and forgets its result.
    pub(super) fn stop(&mut self, outputs: &mut Outputs) {
        outputs.close(self.racing.drain(..));
        self.asked.clear();
        self.since = None;
        self.has_failed = false;
    }

    pub(super) fn handle_reached(&mut self, attempt: Attempt, outputs: &mut Outputs) {
        if self.racing.contains(&attempt) {
            outputs.push(Output::Open {
                attempt,
                tries_plain: false,
            });
        }
    }

    pub(super) fn handle_opened(&mut self, attempt: Attempt, outputs: &mut Outputs, now: Time) {
        if self.racing.contains(&attempt) {
            self.stop(outputs);
            self.since = Some(now);
            self.next_at = now + SELF_TEST_PAUSE;
        }
    }

    pub(super) fn handle_failed(&mut self, attempt: Attempt, failure: Failure) {
        let is_due_to_relay = matches!(failure, Failure::Declined | Failure::RelayFull);
        self.has_evidence |= self.racing.contains(&attempt) && !is_due_to_relay;
        self.racing.retain(|it| *it != attempt);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the test fails if the attempt through its only relay ends with this failure.
    fn fails_after(failure: Failure) -> bool {
        let target = Target {
            name: "n1".into(),
            address: "host:1".into(),
            client: "host:2".into(),
        };
        let mut test = SelfTest::new(Instance(1), target);
        let mut outputs = Outputs::default();

        test.run(vec![Instance(2)], &mut outputs, Time::ZERO);
        let attempt = test.racing[0];
        test.handle_failed(attempt, failure);
        test.run(vec![Instance(2)], &mut outputs, SELF_TEST_PAUSE);
        test.failing_since().is_some()
    }

    #[test]
    fn a_relay_that_declines_or_is_full_does_not_fail_the_self_test() {
        assert!(fails_after(Failure::Other));
        assert!(!fails_after(Failure::Declined));
        assert!(!fails_after(Failure::RelayFull));
    }
}
