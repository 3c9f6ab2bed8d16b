//! Checks how a drain ends: in time, and with a report of what it could not hand off.

use super::Time;
use super::data::{DRAIN_TIMEOUT, Data, Phase};
use super::process::{Process, ProcessId};
use super::watch::Verdict::Violation;
use super::watch::{Ended, Excuse, Exit, Kind};
use super::world::World;

impl World {
    /// Judges a drain that has just timed out.
    pub(super) fn check_overdue(&mut self, id: ProcessId) {
        let Some(data) = self.processes.get(&id).and_then(|it| it.data.as_ref()) else {
            return;
        };
        let (contacts, now) = (&self.watch.contacts, self.now);
        let has_jumped = contacts.jumped(&[id], now - DRAIN_TIMEOUT) > Time::ZERO;
        let is_hindered = contacts.around(id, now - DRAIN_TIMEOUT / 2, now).any();
        // The later steps need time, too.
        let is_held_up = self.waits_for_clients(data) || data.held_up >= DRAIN_TIMEOUT / 2;
        let verdict = Violation
            .unless(self.ready().is_empty(), Excuse::DrainWithoutSuccessor)
            .unless(is_held_up, Excuse::DrainWaitsForClients)
            .unless(has_jumped, Excuse::ClockJumped)
            .unless(
                is_hindered && !self.plan.is_orderly(),
                Excuse::DrainHindered,
            );
        let (step, work) = (data.waits_for(), data.pending_work());
        let text = format!("{id:?} could not drain in time, waiting for {step}: {work:?}");
        self.watch.judge(Kind::Undrained, verdict, |_| text);
    }

    /// Counts this period for the drains that clients hold up.
    pub(super) fn time_drains(&mut self, period: Time) {
        for id in self.in_phase(Phase::Leaving) {
            let data = self.processes[&id].data.as_ref();
            if data.is_some_and(|it| self.waits_for_clients(it))
                && let Some(data) = self.processes.get_mut(&id).and_then(|it| it.data.as_mut())
            {
                data.held_up += period;
            }
        }
    }

    /// Whether clients hold up this drain, or another one that it waits for.
    fn waits_for_clients(&self, data: &Data) -> bool {
        let all = self.processes.values().filter_map(|it| it.data.as_ref());
        let (plan, mut awaited) = (
            &self.plan,
            all.filter(|it| it.me == data.me || data.awaits(it)),
        );
        let is_small = plan.tasks.is_small || plan.budgets.task_bytes.is_some();
        awaited.any(|it| {
            let stats = it.core.router().stats();
            let is_blocked = plan.may_block() && stats.undone_bytes + stats.unacked_bytes > 0;
            plan.slow_subscribers > 0.0 && (stats.queued_bytes > 0 || is_blocked)
                || is_small && !it.core.queues().uncommitted().is_empty()
                || plan.requests.late > 0.0 && !it.core.services().is_drained()
        })
    }

    /// What becomes of the copies of a process that ends. It cannot hand them off if all others
    /// leave, too.
    pub(super) fn exit_of(&self, process: &Process, how: Ended) -> Exit {
        let data = process.data.as_ref();
        let Some(data) = data.filter(|it| how == Ended::Departed && !it.overdue) else {
            return Exit::Abrupt;
        };
        let all_leave = self.in_phase(Phase::Leaving).len() == self.processes.len();
        if !all_leave && !data.has_left_alone {
            Exit::HandedOff
        } else if data.has_reported_values || data.disk.is_some() {
            Exit::Abrupt
        } else {
            Exit::Silent
        }
    }
}
