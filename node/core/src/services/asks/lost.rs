//! Requests that get no reply, because their deadline passes or a node is lost.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{Ask, Asks};
use crate::mesh::Instance;
use crate::services::context::Context;
use crate::services::workers::Workers;
use crate::wire::services::{Code, RequestId};

impl Asks {
    /// Ends requests that have reached their deadline, and sends the retries that are due.
    pub(in crate::services) fn handle_timeout(&mut self, context: &mut Context, workers: &Workers) {
        while let Some(Reverse((at, number))) = self.deadlines.peek().copied()
            && at <= context.now
        {
            self.deadlines.pop();
            let is_survey = self.give_up_nodes(context, number, Code::Timeout, |_| true);
            if is_survey || self.survives_loss_timer(context, number) {
                continue;
            }
            let Some(ask) = self.open.get(&number) else {
                continue;
            };

            let seconds = at.saturating_sub(ask.since).as_secs_f64();
            let status = match (ask.worker, ask.id.attempt) {
                (Some(_), _) => "a worker has it and may still do it",
                (None, 0) => "it waited for a worker, or was lost with a node or a link",
                (None, _) => "its workers were lost, and no other took it in time",
            };
            let text = format!("no answer within {seconds} s: {status}");
            if ask.survey.is_none() && !ask.has_short_deadline {
                // Count the timeout in the circuit breaker. Pass the current time as the time of
                // sending, so that each timeout counts: the breaker can skip a request that was
                // sent before the previous failure.
                self.count_failure(context, &ask.service.clone(), number, context.now);
            }
            self.end(context, number, Err((Code::Timeout, text)));
        }

        self.drop_old_deadlines();
        self.routes.shortcuts.handle_timeout(context);
        self.send_retries(context);
        self.ask_for_workers(context, workers);
    }

    /// Retries or fails the requests that may have been lost with the `gone` nodes, because their
    /// worker or their service's owner was there.
    pub(in crate::services) fn handle_gone(
        &mut self,
        context: &mut Context,
        gone: &BTreeSet<Instance>,
    ) {
        let is_gone = |node: Option<Instance>| node.is_some_and(|it| gone.contains(&it));
        let lost = self.attempts(|ask| is_gone(ask.worker));
        // Find the idempotent requests that were sent to an owner that has gone, to retry them.
        // Other requests to that owner stay open, because they may have reached a worker.
        let maybe_lost = self
            .attempts(|ask| ask.retry_body.is_some() && ask.worker.is_none() && is_gone(ask.owner));
        for id in lost {
            let text = "the node of its worker has gone: it may have been executed".into();
            self.fail_attempt(context, id.number, id.attempt, Code::WorkerLost, text);
        }

        for id in maybe_lost {
            // Retry the request, because it may have been lost with its service's owner. If no time
            // is left for a retry, do nothing: the request soon ends at its deadline.
            self.schedule_retry(context, id.number);
        }

        for number in self.surveys.keys().copied().collect::<BTreeSet<_>>() {
            self.give_up_nodes(context, number, Code::WorkerLost, |it| gone.contains(it));
        }
        if !gone.is_empty() {
            self.search_after(context, gone);
        }
    }

    /// The id of the current attempt of each open request for which `is_selected` returns true.
    pub(super) fn attempts(&self, is_selected: impl Fn(&Ask) -> bool) -> BTreeSet<RequestId> {
        self.open
            .values()
            .filter(|ask| is_selected(ask))
            .map(|ask| ask.id)
            .collect()
    }
}
