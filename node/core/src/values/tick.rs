//! The periodic work and the timeouts of [`LastValues`]. The module `timers` defines their
//! durations.

use super::syncs::Unanswered;
use super::timers::TICK;
use super::{LastValues, clock};
use crate::mesh::Time;

impl LastValues {
    /// Does the work that is due. Call it when [`LastValues::next_deadline`] has passed.
    pub fn handle_timeout(&mut self, now: Time) {
        self.context.now = now;
        if self.claims.take_retry(now) {
            self.review();
        }
        if self.next_tick.is_some_and(|at| at <= now) {
            self.next_tick = Some(now + TICK);
            self.tick();
        }
        if self.background_budget.take_due(now) {
            self.do_background_work();
        }
        self.fetches
            .resume(&mut self.context, &mut self.copies, &mut self.claims);
    }

    fn do_background_work(&mut self) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let budget = &mut self.background_budget;
        self.offers.forget_spare(context, copies, budget);
        copies.sweep(context, budget);
        self.endings.send_answers(context, copies, budget);
    }

    /// Does the periodic work: repeats what peers have not answered, gives up what is overdue, and
    /// plans the removal of expired values.
    fn tick(&mut self) {
        self.merges.report(&mut self.context);
        self.copies.report_finished(&mut self.context);
        for peer in self.owner.replication().stalled(&self.context) {
            self.replicate_all(peer);
        }
        self.copies.remind_owners(&mut self.context);
        self.check_windows();
        self.incoming.forget_gone(&mut self.context);
        self.claims.ask_again(&mut self.context);
        self.review();

        let context = &mut self.context;
        let copies = &mut self.copies;
        self.offers.check(context, copies);
        self.owner.syncs_mut().check_acks(context, copies);
        self.owner
            .syncs_mut()
            .send_requests(context, Unanswered::Resend);

        let owned = copies.ownership().owned();
        self.claims.check_overdue(context, owned);
        self.room.check(context, copies, self.offers.parked());
        copies.plan_sweep(context);
        if self.has_joined || (!self.is_restoring && clock::hears_all(context)) {
            self.readings
                .check(context, copies.values_mut().clock_mut());
        }
        self.check_reads();
        self.do_background_work();
    }
}
