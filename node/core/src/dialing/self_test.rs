//! A node that lacks a link tests whether the fault is its own: it connects to itself through a
//! member. That needs a new connection and a full packet in each direction, which old links hide.

use std::collections::BTreeSet;

use super::Target;
use super::attempts::{Attempt, Failure, Output, Outputs, Route};
use super::timers::SELF_TEST_PAUSE;
use crate::mesh::{Instance, Time, mix};

/// Through how many members the self-test first tries to connect. One success is enough.
const FIRST: usize = 3;

/// This node's attempts to connect to itself through other members.
///
/// Invariant: the test fails only without any direct link, or when the attempts through all members
/// have failed. So a slow route passes it.
#[derive(Debug)]
pub(super) struct SelfTest {
    pub(super) me: Instance,
    pub(super) target: Target,
    /// When a link went missing, or the test last passed.
    since: Option<Time>,
    has_failed: bool,
    /// An attempt of this round has failed although its relay was willing.
    has_evidence: bool,
    racing: Vec<Attempt>,
    next_at: Time,
    /// The relays of this round.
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

    /// Continues the test while a link is missing. `relays` are the members with a direct link.
    pub(super) fn run(&mut self, mut relays: Vec<Instance>, outputs: &mut Outputs, now: Time) {
        self.since.get_or_insert(now);
        self.has_failed |= relays.is_empty();
        if now < self.next_at {
            return;
        }
        relays.retain(|it| !self.asked.contains(it));
        if relays.is_empty() && self.racing.is_empty() {
            // All members have been tried. Fail the test only if an attempt failed through a
            // willing relay, because members also decline while their link to this node is merely
            // slow.
            self.has_failed |= std::mem::take(&mut self.has_evidence);
            return self.asked.clear();
        }
        if self.asked.is_empty() {
            // Shuffle the relays by this node's id, so that different nodes ask different relays
            // first.
            relays.sort_by_key(|it| mix(it.0 ^ self.me.0));
            relays.truncate(FIRST);
            (self.next_at, self.has_evidence) = (now + SELF_TEST_PAUSE, false);
        }
        for relay in relays {
            self.asked.insert(relay);
            let attempt = outputs.connect(self.me, Route::Through(relay));
            self.racing.push(attempt);
        }
    }

    /// Ends the test, and forgets its result.
    pub(super) fn stop(&mut self, outputs: &mut Outputs) {
        outputs.close(self.racing.drain(..));
        self.asked.clear();
        (self.since, self.has_failed) = (None, false);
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
            (self.since, self.next_at) = (Some(now), now + SELF_TEST_PAUSE);
        }
    }

    pub(super) fn handle_failed(&mut self, attempt: Attempt, failure: Failure) {
        self.has_evidence |= self.racing.contains(&attempt) && failure != Failure::Declined;
        self.racing.retain(|it| *it != attempt);
    }
}
