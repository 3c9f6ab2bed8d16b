//! Handles *direct* requests at the worker's node. They come over a shortcut, and so skip the owner
//! of their service. `asks/shortcuts.rs` has the requester's side.
//!
//! If several nodes have workers, this node reports each direct request to the owner at once, so
//! that the owner prefers other workers. If only this node has workers, it delays the report of one
//! request per worker. So a client that sends one request at a time causes no messages to the
//! owner. Delaying more reports would let the owner send many requests to a worker without free
//! credit.

use bytes::Bytes;

use super::credit::Served;
use super::{Queued, Work, Workers};
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::services::timers::REPORT_DIRECT_AFTER;
use crate::wire::services::{Direct, Message};

/// Tracks the requests of one service that have reached a worker directly, skipping the owner.
///
/// Invariant: the owner never underestimates the worker's free credit, unless a report to the owner
/// is still to be sent.
#[derive(Debug, Default)]
pub(super) struct DirectLoad {
    /// The number of this worker's running requests that came over a shortcut, and are not yet
    /// reported to the service's owner.
    unreported: u32,
    /// Whether this worker has got a request over a shortcut while the service has other workers.
    /// The service's owner may not know that yet, and may pick this busy worker over an idle one.
    is_contested: bool,
}

impl DirectLoad {
    pub(super) fn note_reported(&mut self) {
        self.unreported = 0;
    }

    /// Records that one of the worker's requests has ended, while `load` requests remain. Returns
    /// `true` if the service's owner was never told that this credit was in use, and so need not be
    /// told that it is free.
    pub(super) fn end_unreported(&mut self, load: u32) -> bool {
        self.is_contested &= load > 0;
        let was_unreported = self.unreported > 0;
        if was_unreported {
            self.unreported -= 1;
        }
        was_unreported
    }
}

impl Workers {
    /// Handles a request that has skipped the service's owner. Gives it to a local worker, or
    /// returns it to the requester's node if none can take it.
    pub(in crate::services) fn handle_direct(&mut self, context: &mut Context, direct: Direct) {
        let id = direct.id;
        let requester = Instance(direct.id.requester);
        let Some((client, has_other_workers)) = self.pick_for(context, &direct) else {
            if let Some(pool) = self.pools.get_mut(&direct.service)
                && let Some(series) = direct.series
            {
                pool.declined.insert(requester, series);
            }
            self.report_direct(context, &direct.service);
            let body = direct.body;
            return context.send(requester, Message::Declined { id, body });
        };

        let service = direct.service;
        let until = context.now + direct.patience.0;
        let request = Queued::new(id, Some(direct.caller), until, direct.margin, direct.body);
        let served = self.service(client, &service).expect("it was picked");
        served.queue.push_back(request);
        served.direct.unreported += 1;

        let owner = served.owner;
        served.direct.is_contested = has_other_workers && owner != context.me;
        let may_wait = direct.series.is_some() && served.direct.unreported == 1;
        self.hand_over(context, client, &service);

        if may_wait && owner != context.me {
            self.next_report
                .get_or_insert(context.now + REPORT_DIRECT_AFTER);
        } else {
            self.report_free_credit(context, client, &service);
        }
    }

    /// Picks a local worker for a request that came over a shortcut, or returns `None` to decline
    /// the request. The flag says whether the service has other workers, at any node.
    fn pick_for(&mut self, context: &Context, direct: &Direct) -> Option<(ClientId, bool)> {
        let service = &direct.service;
        let requester = Instance(direct.id.requester);
        // Decline the request if this node is about to stop, or if the service has an `in-flight`
        // limit, which only its owner can enforce. Also decline it if the requester's node is dead,
        // because the reply would be dropped.
        if self.is_retiring || context.needs_owner(service) || !context.mesh.is_live(requester) {
            return None;
        }

        let pool = self.pools.get_mut(service)?;
        let has_other_workers = pool.has_several() || direct.series.is_none();
        let worker = match direct.series {
            Some(series) if pool.declined.get(&requester) == Some(&series) => None,
            Some(_) => self.pick_free(service),
            None => self.pick_idle(service),
        };
        Some((worker?, has_other_workers))
    }

    /// Accepts a request that the service's owner has assigned to a local worker. But if that
    /// worker has meanwhile got a request over a shortcut, and the service has other workers,
    /// returns the assigned request to the owner. It might otherwise wait behind a slow request
    /// while other workers are idle.
    pub(super) fn accept_unless_taken(&mut self, context: &mut Context, work: Work) {
        let served = self.service(work.worker, &work.service);
        let was_contested = served.is_some_and(|it| std::mem::take(&mut it.direct.is_contested));
        if !was_contested {
            return self.accept(context, work);
        }
        self.report_free_credit(context, work.worker, &work.service);
        self.report_used(context, work.owner, &work.service);
        work.request.send_back(context, work.owner, &work.service);
    }

    /// Reports to a service's owner, without delay, the credit that requests over shortcuts are
    /// using at this node. So the owner knows the workers' load before it assigns the next request.
    pub(in crate::services) fn report_direct(&mut self, context: &mut Context, service: &Bytes) {
        for client in self.list(service) {
            if let Some(served) = self.service(client, service)
                && served.direct.unreported > 0
            {
                let owner = served.owner;
                self.report_free_credit(context, client, service);
                self.report_used(context, owner, service);
            }
        }
    }

    /// If the report timer has expired, tells the services' owners about the running requests that
    /// came over shortcuts and are still unreported.
    pub(super) fn report_direct_if_due(&mut self, context: &mut Context) {
        if self.next_report.take_if(|at| *at <= context.now).is_none() {
            return;
        }
        let unreported = self.workers.iter().flat_map(|(client, worker)| {
            worker
                .services
                .iter()
                .filter(|(_, it)| it.direct.unreported > 0)
                .map(|(service, _)| (*client, service.clone()))
        });
        for (client, service) in Vec::from_iter(unreported) {
            self.report_free_credit(context, client, &service);
        }
    }

    /// Tells the owner a worker's free credit.
    fn report_free_credit(&mut self, context: &mut Context, client: ClientId, service: &Bytes) {
        if self.is_retiring {
            return;
        }
        let Some(served) = self.service(client, service) else {
            return;
        };
        let owner = served.owner;
        if owner == context.me {
            let registration = served.registration(client, service);
            context.send(owner, Message::Registration(registration));
        } else {
            let used = Served::new(owner, service.clone(), client);
            self.free.note_used(context, used);
        }
    }
}
