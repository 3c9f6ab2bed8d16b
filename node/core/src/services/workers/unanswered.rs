//! Frees the credit of requests that a worker with a ROUTER socket leaves unanswered. Unlike other
//! workers, such a worker is allowed to ignore requests. They must not use up its credit and so
//! block other requesters.

use std::collections::BTreeMap;

use super::Workers;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::services::context::Context;
use crate::services::timers::{DEAD_REQUESTER_TIMEOUT, ROUTER_CHECK_EVERY};
use crate::services::verbs::Sender;
use crate::wire::services::{RequestId, Waiting};

/// A request that a worker's ROUTER socket leaves unanswered for long stops counting against the
/// worker's credit. This is the maximum of such requests per worker, because each may keep a
/// connection open.
const MAX_OVERDUE: usize = 500;

impl Workers {
    pub(in crate::services) fn next_deadline(&self) -> Option<Time> {
        self.next_check.into_iter().chain(self.next_report).min()
    }

    /// Sends the reports on direct requests that are due. Periodically checks the workers with a
    /// ROUTER socket for unanswered requests and surplus connections.
    pub(in crate::services) fn handle_timeout(&mut self, context: &mut Context) {
        self.report_direct_if_due(context);
        if self.next_check.take_if(|at| *at <= context.now).is_none() {
            return;
        }

        let routers: Vec<_> = self
            .workers
            .keys()
            .filter(|it| self.is_router(context, **it))
            .copied()
            .collect();
        for worker in &routers {
            self.check_unanswered(context, *worker);
            self.close_surplus(context, *worker);
        }

        let is_busy = routers.iter().any(|it| self.in_flight_of(*it) > 0);
        if is_busy || self.dialed.values().any(|it| it.is_used()) {
            self.next_check = Some(context.now + ROUTER_CHECK_EVERY);
        }
    }

    fn is_router(&self, context: &Context, worker: ClientId) -> bool {
        let client = context.clients.get(&worker);
        client.is_some_and(|it| it.is_router()) || self.dialed.contains_key(&worker)
    }

    /// Asks the requesters' nodes whether they still wait for a worker's unanswered requests.
    /// Abandons the requests that have expired, or whose requester's node has long been gone.
    fn check_unanswered(&mut self, context: &mut Context, client: ClientId) {
        let Some(worker) = self.workers.get_mut(&client) else {
            return;
        };

        let mut overdue = worker.in_flight.values().filter(|it| it.is_overdue).count();
        let mut abandoned = Vec::new();
        let mut freed = Vec::new();
        let now = context.now;
        let mut questions: BTreeMap<Instance, Vec<RequestId>> = BTreeMap::new();
        let is_serial = is_serial(context, client);
        for (id, request) in BTreeMap::from_iter(&mut worker.in_flight) {
            let node = Instance(id.requester);
            let age = now.saturating_sub(request.since);
            let is_due = age >= context.rule(&request.service).deadline;
            if context.mesh.is_live(node) {
                request.requester_seen = now;
            }

            if age < ROUTER_CHECK_EVERY || (is_serial && !is_due) {
                continue;
            }

            let abandon_at = request
                .until
                .min(request.requester_seen + DEAD_REQUESTER_TIMEOUT);
            if abandon_at <= now {
                abandoned.push(*id);
                continue;
            }

            questions.entry(node).or_default().push(*id);
            if is_due && !request.is_overdue && !is_serial && overdue < MAX_OVERDUE {
                request.is_overdue = true;
                overdue += 1;
                freed.push(request.service.clone());
            }
        }

        for (node, requests) in questions {
            if node == context.me || context.reaches(node) {
                context.tell(node, Waiting::Unanswered(requests));
            }
        }

        for service in freed {
            self.free_credit(context, client, service);
        }
        self.abandon(context, abandoned);
    }

    /// Gives up `requests`, whose requesters no longer wait, and frees the credit that they use.
    /// This applies only to workers with a ROUTER socket, which may never answer.
    pub(in crate::services) fn abandon(&mut self, context: &mut Context, requests: Vec<RequestId>) {
        for id in requests {
            let Some(worker) = self.holder(id).filter(|it| self.is_router(context, *it)) else {
                continue;
            };
            if let Some(dialed) = self.dialed.get_mut(&worker) {
                dialed.abandon(id, context.now);
            } else if is_serial(context, worker) {
                // Report the worker as blocked, and do not free its credit. Its replies have no
                // ids, so a late reply would be mistaken for that of the next request. Reconnecting
                // does not help: libzmq would send the late reply over the new connection.
                let service = self.workers[&worker].in_flight[&id].service.clone();
                context.outputs.push_back(Output::RouterBlocked(service));
                continue;
            }
            self.release(context, worker, id);
        }
    }
}

/// Whether the worker must get one request at a time, because it has a single connection and its
/// replies have no request ids.
fn is_serial(context: &Context, worker: ClientId) -> bool {
    context
        .clients
        .get(&worker)
        .is_some_and(|it| it.sender == Sender::Rep)
}
