//! Decides whether a request goes to the owner of its service, or straight to a local worker.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::frames::last_frame;

use super::{Ask, Asks};
use crate::memory::{Shrink, compact};
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::services::workers::{Queued, Workers};
use crate::services::{Step, management};
use crate::wire::services::{Code, Message, OVERHEAD_BYTES, Patience};

/// The attempts that have yet to go to an owner or a worker.
///
/// Invariant: each attempt is sent once. While the owner is reachable, none overtakes an earlier
/// one of its client and service, because programs at endpoints rely on that order.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The numbers and bodies of the attempts that the current input has made.
    new: VecDeque<(u64, Bytes)>,
    /// Those that wait for the credit of a local worker while the owner is unreachable.
    held: BTreeMap<Bytes, BTreeMap<u64, Bytes>>,
    held_bytes: usize,
    /// The last request of each client and service that went to the owner, while it is open.
    last_sent: HashMap<(ClientId, Bytes), u64, FixedState>,
}

enum Route {
    Owner(Instance),
    Worker(ClientId),
    Hub,
    Hold,
    /// It asks whether a service has a worker, and this node has one.
    Served,
}

impl Routes {
    /// A request is no longer open.
    pub(super) fn forget(&mut self, ask: &Ask) {
        self.take_held(&ask.service, ask.id.number);
        let key = (ask.client, ask.service.clone());
        if self.last_sent.get(&key) == Some(&ask.id.number) {
            self.last_sent.remove(&key);
            self.last_sent.shrink();
        }
    }

    fn take_held(&mut self, service: &Bytes, number: u64) -> Option<Bytes> {
        let held = self.held.get_mut(service)?;
        let body = held.remove(&number)?;
        if held.is_empty() {
            self.held.remove(service);
        }
        self.held_bytes -= OVERHEAD_BYTES + body.len();
        Some(body)
    }
}

impl Asks {
    /// Sends an attempt at the end of the current input.
    pub(super) fn send(&mut self, number: u64, body: Bytes) {
        self.routes.new.push_back((number, body));
    }

    /// The number of requests that wait for a local worker.
    pub(in crate::services) fn held(&self) -> usize {
        self.routes.held.values().map(BTreeMap::len).sum()
    }

    /// Sends the held attempts that can go now, and then the new ones.
    pub(in crate::services) fn route(&mut self, context: &mut Context, workers: &mut Workers) {
        for service in Vec::from_iter(self.routes.held.keys().cloned()) {
            while let Some(held) = self.routes.held.get(&service)
                && let Some((&number, body)) = held.first_key_value()
                && let route = self.choose(context, workers, &self.open[&number], body)
                && !matches!(route, Route::Hold)
                && let Some(body) = self.routes.take_held(&service, number)
            {
                self.follow(context, workers, route, number, body);
            }
        }
        while let Some((number, body)) = self.routes.new.pop_front() {
            if let Some(ask) = self.open.get(&number) {
                let route = self.choose(context, workers, ask, &body);
                self.follow(context, workers, route, number, body);
            }
        }
    }

    fn choose(
        &self,
        context: &mut Context,
        workers: &mut Workers,
        ask: &Ask,
        body: &[u8],
    ) -> Route {
        let subject = management::subject(&ask.service, body);
        // A request that has come from the hub never goes back.
        let forwarding = context
            .forwarding
            .as_ref()
            .filter(|_| !ask.client.is_internal());
        if forwarding.is_some_and(|it| it.takes(subject)) && !workers.serves(subject) {
            return Route::Hub;
        }
        let owner = context.cached_owner_of(subject);
        // As the owner, this node prefers its idle workers anyway.
        if owner == context.me || !workers.serves(subject) || context.needs_owner(subject) {
            return Route::Owner(owner);
        }
        match (subject == ask.service, context.reaches(owner)) {
            (false, false) => Route::Served,
            (true, false) => workers
                .pick_free(&ask.service)
                .map_or(Route::Hold, Route::Worker),
            (true, true) if !self.may_overtake(context, ask) => {
                let idle = workers.pick_idle(&ask.service);
                idle.map_or(Route::Owner(owner), Route::Worker)
            }
            (_, true) => Route::Owner(owner),
        }
    }

    /// Whether an earlier request of the client may be on its way to a worker of this node.
    fn may_overtake(&self, context: &Context, ask: &Ask) -> bool {
        let last = self
            .routes
            .last_sent
            .get(&(ask.client, ask.service.clone()));
        let last = last.and_then(|it| self.open.get(it));
        last.is_some_and(|it| it.owner.is_some() && it.worker.is_none_or(|at| at == context.me))
    }

    fn follow(
        &mut self,
        context: &mut Context,
        workers: &mut Workers,
        route: Route,
        number: u64,
        body: Bytes,
    ) {
        let ask = self.open.get_mut(&number).expect("it has a route");
        let (id, me, routes) = (ask.id, context.me, &mut self.routes);
        ask.sent = context.now;
        let caller = ask.reply.caller(ask.client);
        if let Some(patient) = &mut ask.patient {
            patient.note_sent();
        }
        match route {
            Route::Owner(owner) => {
                workers.report_used(context, owner, &ask.service);
                ask.owner = Some(owner);
                routes
                    .last_sent
                    .insert((ask.client, ask.service.clone()), number);
                context.note(id, Step::Asked(owner));
                let message = Message::AskBy {
                    id,
                    caller,
                    patience: Patience(ask.until.saturating_sub(context.now)),
                    service: ask.service.clone(),
                    body: body.into(),
                };
                context.send(owner, message);
            }
            Route::Worker(worker) => {
                (ask.owner, ask.worker) = (Some(me), Some(me));
                context.note(id, Step::Asked(me));
                context.note(id, Step::Given(me));
                let request = Queued::new(id, Some(caller), ask.until, body.into());
                workers.give(context, worker, &ask.service, request);
            }
            Route::Hub => {
                (ask.owner, ask.worker) = (Some(me), Some(me));
                ask.patient.iter_mut().for_each(|it| it.may_have_run = true);
                let until = ask.patient.is_none().then_some(ask.until);
                context.forward(id, ask.service.clone(), body, until);
            }
            Route::Hold if routes.held_bytes >= context.limits.bytes => {
                let text = "too many bytes wait for the workers of this node: ask later".into();
                context.fail(id, Code::Busy, text);
            }
            Route::Hold => {
                context.note(id, Step::Waits);
                routes.held_bytes += OVERHEAD_BYTES + body.len();
                let held = routes.held.entry(ask.service.clone()).or_default();
                held.insert(number, compact(&body));
            }
            Route::Served => self.end(context, number, Ok(last_frame(b"200"))),
        }
    }

    /// Takes back the requests that still wait for the link to an unreachable owner, if a local
    /// worker can do them.
    pub(in crate::services) fn reroute(&mut self, context: &mut Context, workers: &Workers) {
        let mut links = std::mem::take(&mut context.links);
        for owner in Vec::from_iter(links.peers().filter(|it| !context.reaches(*it))) {
            links.remove(owner, |message| {
                let (Message::Ask {
                    id, service, body, ..
                }
                | Message::AskBy {
                    id, service, body, ..
                }) = message
                else {
                    return false;
                };
                let is_local = workers.serves(service) && !context.needs_owner(service);
                let ask = self.open.get_mut(&id.number);
                let Some(ask) = ask.filter(|it| it.id == *id && is_local) else {
                    return false;
                };
                (ask.owner, ask.worker) = (None, None);
                self.send(id.number, body.0.clone());
                true
            });
        }
        context.links = links;
    }
}
