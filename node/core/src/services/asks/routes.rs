//! Decides whether a request goes to the owner of its service, or straight to a worker.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::frames::last_frame;

use super::shortcuts::{ShortcutChoice, Shortcuts};
use super::{Ask, Asks};
use crate::invariants::invariant;
use crate::memory::{Shrink, compact};
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::services::workers::{Queued, Workers};
use crate::services::{Step, management};
use crate::wire::RequestSeq;
use crate::wire::services::{
    Code, Direct, Fence, Message, OVERHEAD_BYTES, Patience, RequestId, Shortcut,
};

/// The requests of this node's clients that have yet to be sent to a service's owner or to a
/// worker.
///
/// Invariant: each attempt of a request is sent once. If a service has a single worker and its
/// owner is reachable, no request overtakes an earlier one of the same client, because programs
/// rely on that order.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The numbers and bodies of the requests and retries that are routed once the core has handled
    /// its current input.
    new: VecDeque<(RequestSeq, Bytes)>,
    /// The bodies of the requests that are held back at this node, by service and request number.
    /// They wait for a shortcut to open or close, or for a free local worker while the service's
    /// owner is unreachable.
    held: BTreeMap<Bytes, BTreeMap<RequestSeq, Bytes>>,
    held_bytes: usize,
    /// For each client and service: the last request that was sent through the service's owner,
    /// until that request ends. Later requests must not overtake it on a shorter route.
    last_sent: HashMap<(ClientId, Bytes), RequestSeq, FixedState>,
    pub(super) shortcuts: Shortcuts,
}

enum Route {
    Owner(Instance),
    Worker(ClientId),
    /// Over a shortcut, directly to the given node with workers. The number, if any, identifies a
    /// series of requests that must stay in order ([`Direct::series`]).
    Host(Instance, Option<u64>),
    Hub,
    Hold,
    /// The request only asks whether a service has a worker, and this node can say yes itself.
    Served,
}

impl Routes {
    /// Removes a finished request from the routing state.
    pub(super) fn forget(&mut self, ask: &Ask) {
        self.take_held(&ask.service, ask.id.number);
        if let Some(host) = ask.host {
            return self.shortcuts.release(&ask.service, host);
        }
        let key = (ask.client, ask.service.clone());
        if self.last_sent.get(&key) == Some(&ask.id.number) {
            self.last_sent.remove(&key);
            self.last_sent.shrink();
        }
    }

    fn hold(&mut self, service: &Bytes, number: RequestSeq, body: &Bytes) {
        self.held_bytes += OVERHEAD_BYTES + body.len();
        let held = self.held.entry(service.clone()).or_default();
        held.insert(number, compact(body));
    }

    fn take_held(&mut self, service: &Bytes, number: RequestSeq) -> Option<Bytes> {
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
    /// The bytes of the requests that are held back, or stored to be sent again.
    pub(in crate::services) fn stored_bytes(&self) -> usize {
        self.routes.held_bytes + self.retry_bytes + self.pending.bytes
    }

    /// Queues a request for sending. [`Self::route`] sends it once the core has handled its current
    /// input.
    pub(super) fn send(&mut self, number: RequestSeq, body: Bytes) {
        self.routes.new.push_back((number, body));
    }

    /// The number of requests that are held back at this node until a shortcut has opened or
    /// closed, or a local worker is free.
    pub(in crate::services) fn held(&self) -> usize {
        self.routes.held.values().map(BTreeMap::len).sum()
    }

    /// Sends requests to their services' owners or straight to workers. Requests that had to wait
    /// for a route go first, if they have one now. New requests follow.
    pub(in crate::services) fn route(&mut self, context: &mut Context, workers: &mut Workers) {
        if !self.routes.held.is_empty() {
            self.route_held(context, workers);
        }
        while let Some((number, body)) = self.routes.new.pop_front() {
            if self.open.contains_key(&number) {
                let route = self.choose_route(context, workers, number, &body);
                self.send_on_route(context, workers, route, number, body);
            }
        }
    }

    fn route_held(&mut self, context: &mut Context, workers: &mut Workers) {
        for service in self.routes.held.keys().cloned().collect::<Vec<_>>() {
            while let Some(held) = self.routes.held.get(&service)
                && let Some((&number, body)) = held.first_key_value()
                && let body = body.clone()
                && let route = self.choose_route(context, workers, number, &body)
                && !matches!(route, Route::Hold)
                && let Some(body) = self.routes.take_held(&service, number)
            {
                self.send_on_route(context, workers, route, number, body);
            }
        }
    }

    /// Decides where an open request goes next: to the hub, the service's owner, a local worker or
    /// a node on a shortcut. The request may also have to wait.
    fn choose_route(
        &mut self,
        context: &mut Context,
        workers: &mut Workers,
        number: RequestSeq,
        body: &[u8],
    ) -> Route {
        let ask = &self.open[&number];
        let subject = management::subject(&ask.service, body);
        // At an edge, send the request to the hub if the edge does not serve it. Skip requests of
        // internal clients: they have come from the hub, and must not go back.
        let forwarding = context
            .forwarding
            .as_ref()
            .filter(|_| !ask.client.is_internal());
        if forwarding.is_some_and(|it| it.takes(subject)) && !workers.serves(subject) {
            return Route::Hub;
        }
        let owner = context.cached_owner_of(subject);

        // Go through the service's owner if it must count requests for the limit `in-flight`. Also
        // do so if this node is the owner, because the owner prefers idle local workers anyway.
        if owner == context.me || context.needs_owner(subject) {
            return Route::Owner(owner);
        }
        if !workers.serves(subject) {
            // Take no shortcut for a retry, or for a request without a deadline. Only the route
            // through the service's owner keeps retries in order, and lets this node find out
            // whether a request without a deadline was lost.
            if ask.patient.is_some() || ask.id.attempt > 0 {
                return Route::Owner(owner);
            }

            let Routes {
                shortcuts,
                last_sent,
                ..
            } = &mut self.routes;
            let has_earlier_request = || last_sent.contains_key(&(ask.client, ask.service.clone()));
            return match shortcuts.choose(context, &ask.service, owner, has_earlier_request) {
                ShortcutChoice::Owner => Route::Owner(owner),
                ShortcutChoice::Host(node, series) => Route::Host(node, series),
                ShortcutChoice::Wait => Route::Hold,
            };
        }

        let is_management = subject != ask.service;
        if !context.reaches(owner) {
            if is_management {
                return Route::Served;
            }
            let free = workers.pick_free(&ask.service);
            return free.map_or(Route::Hold, Route::Worker);
        }
        if is_management || self.may_overtake(context, ask) {
            return Route::Owner(owner);
        }

        let idle = workers.pick_idle(&ask.service);
        idle.map_or(Route::Owner(owner), Route::Worker)
    }

    /// Whether `ask` could overtake an earlier request of its client if it went straight to a local
    /// worker. The earlier request may still be on its way here through the service's owner.
    fn may_overtake(&self, context: &Context, ask: &Ask) -> bool {
        let last = self
            .routes
            .last_sent
            .get(&(ask.client, ask.service.clone()))
            .and_then(|it| self.open.get(it));
        last.is_some_and(|it| it.owner.is_some() && it.worker.is_none_or(|at| at == context.me))
    }

    /// Sends an open request on the chosen `route`, and records where it has gone.
    fn send_on_route(
        &mut self,
        context: &mut Context,
        workers: &mut Workers,
        route: Route,
        number: RequestSeq,
        body: Bytes,
    ) {
        let ask = self.open.get_mut(&number).expect("it has a route");
        let id = ask.id;
        let me = context.me;
        let routes = &mut self.routes;
        ask.sent = context.now;
        if let Some(host) = ask.host.take() {
            routes.shortcuts.release(&ask.service, host);
        }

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
                    margin: ask.margin,
                };
                context.send(owner, message);
            }
            Route::Worker(worker) => {
                ask.owner = Some(me);
                ask.worker = Some(me);
                context.note(id, Step::Asked(me));
                context.note(id, Step::Given(me));
                let request = Queued::new(id, Some(caller), ask.until, ask.margin, body.into());
                workers.give(context, worker, &ask.service, request);
            }
            Route::Host(node, series) => ask.send_direct(context, node, series, body),
            Route::Hub => {
                ask.owner = Some(me);
                ask.worker = Some(me);
                if let Some(patient) = &mut ask.patient {
                    patient.may_have_run = true;
                }
                // An uplink carries only one time, after which the request must not begin.
                let until = ask.patient.is_none().then(|| ask.margin.before(ask.until));
                context.forward(id, ask.service.clone(), body, until);
            }
            Route::Hold if routes.held_bytes >= context.limits.bytes => {
                let text = "too many bytes wait for workers at this node: ask later".into();
                context.fail(id, Code::Busy, text);
            }
            Route::Hold => {
                context.note(id, Step::Waits);
                routes.hold(&ask.service, number, &body);
            }
            Route::Served => self.end(context, number, Ok(last_frame(b"200"))),
        }
    }

    /// The owner of a service grants or revokes a shortcut to the workers' nodes.
    pub(in crate::services) fn handle_shortcut(
        &mut self,
        context: &mut Context,
        from: Instance,
        shortcut: Shortcut,
    ) {
        if from == context.cached_owner_of(&shortcut.service) {
            self.routes.shortcuts.handle(context, shortcut);
        }
    }

    /// Handles the return of a fence: a marker that this node has sent behind its requests, to
    /// learn when they have all arrived.
    pub(in crate::services) fn handle_fence(&mut self, fence: &Fence) {
        self.routes.shortcuts.handle_fence(fence);
    }

    /// Closes all shortcuts, because the owners of services may have changed, or messages to or
    /// from a peer may be lost.
    pub(in crate::services) fn close_shortcuts(&mut self, context: &mut Context) {
        self.routes.shortcuts.close_all(context);
    }

    /// Takes back a request that was sent directly to a worker's node but has reached no worker. It
    /// then goes through the service's owner.
    pub(in crate::services) fn take_back(
        &mut self,
        context: &mut Context,
        id: RequestId,
        body: &Bytes,
    ) {
        if let Some(ask) = self.open.get_mut(&id.number).filter(|it| it.id == id)
            && let Some(host) = ask.host.take()
        {
            ask.owner = None;
            ask.worker = None;
            self.routes.shortcuts.release(&ask.service, host);
            self.routes.shortcuts.close(context, &ask.service);
            self.routes.hold(&ask.service, id.number, body);
        }
    }

    /// Reroutes requests that still wait for the link to an unreachable peer. Those on a shortcut
    /// go through the service's owner instead. Those for an unreachable owner go to a local worker,
    /// if the service has one.
    pub(in crate::services) fn reroute(&mut self, context: &mut Context, workers: &Workers) {
        let mut links = std::mem::take(&mut context.links);
        let mut direct = Vec::new();
        for owner in links
            .peers()
            .filter(|it| !context.reaches(*it))
            .collect::<Vec<_>>()
        {
            links.remove(owner, |message| {
                if let Message::Direct(it) = message {
                    direct.push((it.id, it.body.clone()));
                    return true;
                }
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

                ask.owner = None;
                ask.worker = None;
                self.send(id.number, body.0.clone());
                true
            });
        }

        context.links = links;
        for (id, body) in direct {
            self.take_back(context, id, &body);
        }
    }
}

impl Ask {
    fn send_direct(
        &mut self,
        context: &mut Context,
        node: Instance,
        series: Option<u64>,
        body: Bytes,
    ) {
        self.owner = Some(context.me);
        self.worker = Some(node);
        self.host = Some(node);
        invariant(
            "only first attempts with a deadline take a shortcut",
            || self.patient.is_none() && self.id.attempt == 0,
        );
        context.note(self.id, Step::Asked(context.me));
        context.note(self.id, Step::Given(node));

        let direct = Direct {
            id: self.id,
            caller: self.reply.caller(self.client),
            series,
            patience: Patience(self.until.saturating_sub(context.now)),
            service: self.service.clone(),
            body: body.into(),
            margin: self.margin,
        };
        context.send(node, Message::Direct(direct));
    }
}
