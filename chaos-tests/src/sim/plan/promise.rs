//! Runs that stay within the manual's promise, and the conditions that its exceptions name.

use zmesh_core::settings::QueuePolicy;

use super::{Fault, Plan, QUEUE_BUDGET};
use crate::oracle::SHORT_CUT;
use crate::sim::Time;
use crate::sim::backlog::RATE;
use crate::sim::data::DRAIN_TIMEOUT;
use crate::sim::dice::Dice;
use crate::sim::patterns::state::WritePlan;
use crate::sim::patterns::tasks::TaskPlan;
use crate::sim::rounds::OWNERS;

/// No load of a run fills a queue or a budget of this size.
const AMPLE_BYTES: usize = 1 << 22;

impl Plan {
    /// Keeps a run within the promise, so that nothing acked may be lost. Its faults stay.
    pub fn within_promise(mut self) -> Self {
        (self.keeps_promise, self.groups.silent) = (true, 0.0);
        self.require_replicas();
        if self.may_block() {
            // Otherwise, a backlog could outlast the time to repair.
            self.slow_subscribers = 0.0;
        }
        if self.writes.writers > 0 {
            // Between nodes that are apart, clocks decide which value is the later one.
            self.site.skews.clear();
            (self.faults).retain(|it| !matches!(it.0, Fault::WrongClock | Fault::ClockJump));
        }
        self
    }

    /// The same with several rounds, most of which destroy the data of a node.
    pub(super) fn with_promise(mut self) -> Self {
        let (dice, seconds) = (&mut Dice::new(self.seed ^ 0x9a0_315e), Time::from_secs);
        (self.rounds, self.trouble) = match dice.chance(0.6) {
            true => (3, dice.time(seconds(8), SHORT_CUT)),
            false => (2, dice.time(seconds(20), seconds(40))),
        };
        if self.trouble <= SHORT_CUT && dice.chance(0.8) {
            self.make_budgets_ample();
        }
        if !self.is_orderly() {
            let death = [Fault::Kill, Fault::LoseHost, Fault::CutThenLose][dice.below(3)];
            self.faults.push((death, self.trouble / 3));
            self.disks.damage *= 2.0;
            let last = match self.disks.hosts.len() == self.hosts {
                true => [
                    Fault::PowerFailure,
                    Fault::PowerFailure,
                    Fault::Isolate,
                    Fault::CutThenLose,
                ],
                false => [
                    Fault::Isolate,
                    Fault::Isolate,
                    Fault::CutThenLose,
                    Fault::CutThenLose,
                ],
            };
            self.last_fault = dice.pick(&last).filter(|_| dice.chance(0.7));
        }
        self.within_promise()
    }

    pub(super) fn make_budgets_ample(&mut self) {
        (self.connection_budget, self.node_budget) = (AMPLE_BYTES, 3 * AMPLE_BYTES);
        (self.queue.bytes, self.queue_budget) = (4 * AMPLE_BYTES, QUEUE_BUDGET);
        self.queue_rules.iter_mut().for_each(|it| it.bytes = None);
    }

    /// Gives most runs acked tasks and acked values, which the promise is about.
    pub(super) fn add_acked_data(&mut self) {
        let dice = &mut Dice::new(self.seed ^ 0xac_da7a);
        if self.writes.writers == 0 && dice.chance(0.6) {
            self.writes = WritePlan::draw(dice);
        }
        if self.tasks.pushers == 0 && dice.chance(0.6) {
            self.tasks = TaskPlan::draw(dice);
            (self.tasks.is_small, self.tasks.has_jobs) = (false, true);
        }
    }

    /// Gives half of the runs the absence of `zmesh init`, and some a cut of several minutes.
    pub(super) fn with_absences(mut self) -> Self {
        let (dice, seconds) = (&mut Dice::new(self.seed ^ 0xab5_e4ce), Time::from_secs);
        if self.groups.members == 0 {
            return self;
        }
        self.groups.absence = dice.chance(0.5).then_some(seconds(24 * 3600));
        // Such a cut takes longer to simulate than all other rounds.
        let is_small = self.nodes <= 5 && self.backlog.is_empty();
        if is_small && self.acked.publishers > 0 && dice.chance(0.5) {
            self.groups.long_cut = Some(dice.time(seconds(120), seconds(300)));
            // In tiny pieces, the backlog of such a cut would need minutes to move.
            self.tasks.window_bytes = None;
        }
        self
    }

    /// Lets deaths overlap. Some of these runs have `min-copies = 2`, too.
    pub(super) fn without_promise(mut self) -> Self {
        if self.nodes >= OWNERS && Dice::new(self.seed ^ 0x9a0_315e).chance(0.25) {
            self.require_replicas();
        }
        self
    }

    fn require_replicas(&mut self) {
        self.min_copies = 2;
        (self.site.weightless).retain(|it| usize::from(it.0) >= OWNERS);
    }

    /// Whether the policy `block` lets slow subscribers throttle publishers.
    pub fn may_block(&self) -> bool {
        let rules = self.queue_rules.iter().map(|rule| rule.policy);
        let mut policies = rules.chain([self.queue.policy]);
        policies.any(|policy| policy == QueuePolicy::Block)
    }

    /// Whether no subscriber's queue can overflow.
    pub fn has_ample_queues(&self) -> bool {
        let has_small_rule = self.queue_rules.iter().any(|it| it.bytes.is_some());
        self.queue.bytes.min(self.queue_budget) >= AMPLE_BYTES
            && !has_small_rule
            && self.has_ample_budgets()
    }

    /// Whether a node can keep all messages for another one during a short cut.
    pub fn has_ample_budgets(&self) -> bool {
        self.connection_budget >= AMPLE_BYTES
    }

    /// How old the reading of another node's clock can be.
    pub fn clock_error(&self) -> Time {
        let delays = |it: &(Fault, _)| matches!(it.0, Fault::FarAway | Fault::Lossy | Fault::Slow);
        match self.faults.iter().any(delays) {
            true => Time::from_millis(500),
            false => 2 * self.longest_trip(),
        }
    }

    /// Whether clients can hold up a drain, because they do not read, reply or make room. So can a
    /// backlog that needs longer than `drain-timeout`.
    pub fn may_hold_drains(&self) -> bool {
        let is_small = self.tasks.is_small || self.budgets.task_bytes.is_some();
        let is_long = self.backlog.bytes() as u64 > RATE * DRAIN_TIMEOUT.as_secs();
        is_small || is_long || self.slow_subscribers > 0.0 || self.requests.late > 0.0
    }
}
