//! The owner of a service: knows its workers, and picks one for each request.

mod shortcuts;
mod topology;
mod worker_pool;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use foldhash::HashMap;

use self::shortcuts::Granted;
use self::worker_pool::WorkerPool;
use super::context::Context;
use super::timers::{NO_WORKER_MARGIN, OWNER_TICK, REGISTRATION_GRACE};
use super::{ServiceStats, Step, WorkerStats, management};
use crate::command;
use crate::memory::compact;
use crate::mesh::{Instance, Time, WorkerId};
use crate::wire::Body;
use crate::wire::services::{
    Caller, Code, Margin, Message, OVERHEAD_BYTES, Patience, Registration, RequestId,
};

/// A request that waits for a worker.
#[derive(Debug)]
struct Queued {
    id: RequestId,
    caller: Option<Caller>,
    until: Time,
    margin: Margin,
    body: Body,
}

impl Queued {
    fn cost(&self) -> usize {
        OVERHEAD_BYTES + self.body.len()
    }
}

/// The workers of a service and the requests that wait for them.
#[derive(Debug, Default)]
struct Pool {
    workers: WorkerPool,
    queue: VecDeque<Queued>,
    /// When the service's last worker was removed.
    workerless_since: Option<Time>,
    granted: Granted,
}

impl Pool {
    /// Whether the service lost its last worker less than `REGISTRATION_GRACE` ago. That worker may
    /// still return, or may have registered at a new owner that this node does not know yet.
    fn expects_worker(&self, now: Time) -> bool {
        self.workerless_since
            .is_some_and(|since| now < since + REGISTRATION_GRACE)
    }

    fn is_empty(&self) -> bool {
        self.workers.is_empty() && self.queue.is_empty()
    }

    fn in_flight(&self) -> usize {
        self.workers.outstanding() + self.queue.len()
    }

    fn describe(&self, name: &Bytes) -> ServiceStats {
        let workers = self.workers.iter();
        ServiceStats {
            name: name.clone(),
            waiting: self.queue.len(),
            workers: workers
                .map(|((node, client), worker)| WorkerStats {
                    node: *node,
                    client: *client,
                    credit: worker.credit,
                    outstanding: worker.outstanding(),
                })
                .collect(),
        }
    }
}

/// This node's state as the owner of services: the registered workers and the waiting requests of
/// each service.
#[derive(Debug, Default)]
pub(super) struct Pools {
    pools: HashMap<Bytes, Pool>,
    /// The number of requests that wait here for a free worker, summed over all services.
    waiting: usize,
    /// The total size of the requests that wait at this owner, including those in `questions`.
    pub(super) bytes: usize,
    /// Unanswered `mmi.service` requests, each with the service that it asks about. They ask
    /// whether that service has a worker, and wait because one may still register here.
    pub(super) questions: Vec<(RequestId, Bytes)>,
    /// When this owner next checks whether waiting requests must fail, or can move to a free
    /// worker. `None` if there is nothing to check.
    pub(super) next_tick: Option<Time>,
}

impl Pools {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.next_tick
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting + self.questions.len()
    }

    /// Whether a service has a worker.
    pub(super) fn is_served(&self, service: &[u8]) -> bool {
        let pool = self.pools.get(service);
        pool.is_some_and(|pool| !pool.workers.is_empty())
    }

    pub(super) fn has_waiting(&self, service: &Bytes) -> bool {
        self.requests_of(service).next().is_some()
    }

    /// The requests that wait for a worker of a service.
    pub(super) fn requests_of(&self, service: &Bytes) -> impl Iterator<Item = RequestId> {
        self.pools
            .get(service)
            .into_iter()
            .flat_map(|it| &it.queue)
            .map(|it| it.id)
    }

    fn in_use(&self) -> impl Iterator<Item = (&Bytes, &Pool)> {
        self.pools.iter().filter(|(_, pool)| !pool.is_empty())
    }

    /// The number of services with workers or waiting requests.
    pub(super) fn len(&self) -> usize {
        self.in_use().count()
    }

    /// The statistics of up to `max` services that this node owns, sorted by name.
    pub(super) fn list(&self, max: usize) -> Vec<ServiceStats> {
        let all: BTreeMap<&Bytes, &Pool> = self.in_use().collect();
        let first = all.into_iter().take(max);
        first.map(|(name, pool)| pool.describe(name)).collect()
    }

    /// The services with the most requests in flight.
    pub(super) fn busiest(&self, max: usize) -> Vec<ServiceStats> {
        let mut all: Vec<(&Bytes, &Pool)> = self.in_use().collect();
        all.sort_unstable_by_key(|(name, pool)| (Reverse(pool.in_flight()), *name));
        let first = all.into_iter().take(max);
        first.map(|(name, pool)| pool.describe(name)).collect()
    }

    /// Handles a request that was sent to this node as the owner of its service. Assigns it to a
    /// worker, queues it, fails it, or forwards it to the current owner.
    pub(super) fn handle_ask(&mut self, context: &mut Context, message: Message) {
        let (message, caller) = message.split_caller();
        let Message::Ask {
            id,
            passed_on,
            patience,
            service,
            body,
            margin,
        } = message
        else {
            return;
        };

        let owner = context.cached_owner_of(management::subject(&service, &body));
        let pool = self.pools.get_mut(&service);
        // If another node owns the service, forward the request there, but never a second time.
        // Skip that if a free worker is registered here anyway, which happens while the worker's
        // node has another ring than this node.
        let has_room = pool.as_ref().is_some_and(|pool| pool.workers.has_room());
        if owner != context.me && !passed_on && !has_room {
            let message = Message::passed_on(id, patience, margin, service, body);
            return context.send(owner, message);
        }
        if command::is_management(&service) {
            return self.answer_management(context, id, &service, &body);
        }

        let until = context.now + patience.0;
        let request = Queued {
            id,
            caller,
            until,
            margin,
            body,
        };
        let Some(pool) = pool else {
            return self.wait_for_worker(context, service, request);
        };
        let max = context.rule(&service).in_flight;
        if pool.in_flight() >= max as usize {
            let text = format!("{max} requests of this service are in flight: ask later");
            return context.fail(id, Code::Busy, text);
        }

        let has_link_room = |node| !context.is_full(node);
        let picked = pool.workers.pick(Instance(id.requester), has_link_room);
        let allows_shortcuts = !passed_on && pool.queue.is_empty();
        match picked.filter(|_| allows_shortcuts) {
            Some(worker) if owner == context.me && !patience.is_endless() => {
                pool.grant_shortcut(context, &service, Instance(id.requester), worker);
            }
            Some(_) => {}
            // Revoke the service's shortcuts, because requests wait here or this one was forwarded.
            // Requests that skip the owner would take the free workers away from waiting requests.
            None => pool.granted.revoke(context, &service),
        }

        match picked {
            Some(worker) => self.send_to_worker(context, worker, service, request),
            None => self.wait_for_worker(context, service, request),
        }
    }

    /// Whether the ring has changed or a node has gone so recently that workers may not have
    /// registered at their service's new owner yet.
    pub(super) fn may_miss_registrations(context: &Context) -> bool {
        context.now < context.owners_since + REGISTRATION_GRACE
    }

    /// Returns whether this owner's byte limit for waiting requests has room for one more. If not,
    /// fails request `id` with the error `busy`.
    pub(super) fn admit(&self, context: &mut Context, id: RequestId) -> bool {
        let has_room = self.bytes < context.limits.bytes;
        if !has_room {
            let text = "the owner holds too many requests that wait: ask later".into();
            context.fail(id, Code::Busy, text);
        }
        has_room
    }

    /// Queues a request until a worker is free. Fails the request instead if too many bytes wait
    /// here, or if its service has no worker and none is expected to register.
    fn wait_for_worker(&mut self, context: &mut Context, service: Bytes, request: Queued) {
        let now = context.now;
        let known = self.pools.get(&service);
        // Fail the request with `no_worker` only if this node knows that it owns the service. The
        // previous owner can learn of a new ring first, and forward requests before the workers
        // have registered here.
        let is_owner = context.cached_owner_of(&service) == context.me;
        if is_owner
            && !Self::may_miss_registrations(context)
            && known.is_none_or(|it| it.workers.is_empty() && !it.expects_worker(now))
        {
            return fail_without_worker(context, request.id, &service);
        }
        if !self.admit(context, request.id) {
            return;
        }

        context.note(request.id, Step::Waits);
        self.waiting += 1;
        self.next_tick.get_or_insert(now + OWNER_TICK);
        let body = compact(&request.body).into();
        let request = Queued { body, ..request };
        self.bytes += request.cost();

        let pool = self.pools.entry(service).or_default();
        if !is_owner && pool.workers.is_empty() {
            pool.workerless_since.get_or_insert(now);
        }
        pool.queue.push_back(request);
    }

    /// Sends a request to the picked worker's node, and tells the requester's node where it is.
    /// Fails the request as `busy` if the link to the worker's node is full.
    fn send_to_worker(
        &mut self,
        context: &mut Context,
        worker: WorkerId,
        service: Bytes,
        request: Queued,
    ) {
        let Queued {
            id,
            caller,
            until,
            margin,
            body,
        } = request;

        let (node, client) = worker;
        context.note(id, Step::Given(node));
        let placed = Message::Placed {
            number: id.number,
            attempt: id.attempt,
            node: node.0,
        };
        context.send(Instance(id.requester), placed);
        if context.is_full(node) {
            // Fail the request as `busy` and free the worker's credit, because the link to the
            // worker's node is full. It had room when the worker was picked, but the `Placed`
            // message above has filled it.
            if let Some(pool) = self.pools.get_mut(&service) {
                pool.workers.free_credit(worker, 1);
            }
            return context.fail_busy(id);
        }

        let worker = client;
        let patience = Patience(until.saturating_sub(context.now));
        let margin = context.withdrawn.margin_of(id, margin);
        let work = match caller {
            Some(caller) => Message::WorkBy {
                id,
                caller,
                worker,
                patience,
                service,
                body,
                margin,
            },
            None => Message::Work {
                id,
                worker,
                patience,
                service,
                body,
                margin,
            },
        };
        context.send(node, work);
    }

    /// Replaces all registrations of the workers at `node` by the complete list that it has sent.
    pub(super) fn replace_registrations(
        &mut self,
        context: &mut Context,
        node: Instance,
        registrations: Vec<Registration>,
    ) {
        self.keep_nodes(context, |other| other != node);
        for registration in registrations {
            self.register(context, node, registration);
        }
    }

    /// Adds a worker of `node` to its service's pool, or updates its credit. A registration with a
    /// credit of 0 removes the worker.
    pub(super) fn register(
        &mut self,
        context: &mut Context,
        node: Instance,
        registration: Registration,
    ) {
        let Registration {
            service,
            worker,
            credit,
            room,
        } = registration;
        // Add the worker only if its node does not count as dead, since such a node can still send
        // messages. Nothing is lost: that node registers its workers again when it returns.
        if credit > 0 && context.mesh.is_awaited(node) {
            let pool = self.pools.entry(service.clone()).or_default();
            if pool.workers.insert((node, worker), credit, room) {
                pool.granted.revoke(context, &service);
            }
            return self.serve_waiting(context, &service);
        }

        if let Some(pool) = self.pools.get_mut(&service)
            && pool.workers.remove((node, worker))
        {
            pool.granted.revoke(context, &service);
            if pool.workers.is_empty() {
                pool.workerless_since = Some(context.now);
                self.next_tick.get_or_insert(context.now + OWNER_TICK);
            }
        }

        self.expire_waiting(context, &service);
    }

    /// Records that a worker can take `count` more requests, and assigns waiting requests.
    pub(super) fn free_credit(
        &mut self,
        context: &mut Context,
        worker: WorkerId,
        service: &Bytes,
        count: u32,
    ) {
        if let Some(pool) = self.pools.get_mut(service) {
            pool.workers.free_credit(worker, count);
            self.serve_waiting(context, service);
        }
    }

    /// Handles the report that requests which this owner assigned to `worker` wait at the worker's
    /// node, because requests that skipped the owner have used its credit. Revokes the service's
    /// shortcuts, and schedules moving the waiting requests to a free worker.
    pub(super) fn handle_overbooked(
        &mut self,
        context: &mut Context,
        worker: WorkerId,
        service: &Bytes,
    ) {
        if let Some(pool) = self.pools.get_mut(service) {
            pool.granted.revoke(context, service);
            pool.workers.note_overbooked(worker);
            self.next_tick.get_or_insert(context.now + OWNER_TICK);
        }
    }

    /// If the service has a free worker, asks the nodes of its busy workers to return the requests
    /// that wait there. Call it only on a tick. Right after a reply, a request from the free
    /// worker's own node would probably get there first, and the returned requests could move back
    /// and forth for ever.
    fn recall(&mut self, context: &mut Context, service: &Bytes) {
        let pool = self.pools.get_mut(service);
        for (node, worker) in pool.into_iter().flat_map(|it| it.workers.take_overbooked()) {
            let service = service.clone();
            context.send(node, Message::Recall { service, worker });
        }
    }

    fn serve_waiting(&mut self, context: &mut Context, service: &Bytes) {
        while let Some(pool) = self.pools.get_mut(service)
            && let Some(first) = pool.queue.front()
            && let Some(worker) = pool
                .workers
                .pick(Instance(first.id.requester), |node| !context.is_full(node))
            && let Some(request) = pool.queue.pop_front()
        {
            self.release(&request);
            self.send_to_worker(context, worker, service.clone(), request);
        }
    }

    /// Subtracts a request that has left its queue from the number and bytes of waiting requests.
    fn release(&mut self, request: &Queued) {
        self.waiting -= 1;
        self.bytes -= request.cost();
    }

    /// On a tick, ends the waiting requests that have expired or whose service has no worker. Also
    /// asks for requests back that wait at a busy worker's node while another worker is free.
    pub(super) fn handle_timeout(&mut self, context: &mut Context) {
        if self.next_tick.is_none_or(|at| context.now < at) {
            return;
        }
        let mut services: Vec<Bytes> = self.pools.keys().cloned().collect();
        services.sort_unstable();
        for service in services {
            self.recall(context, &service);
            self.expire_waiting(context, &service);
        }
        self.pass_on_questions(context);
        self.answer_questions(context);
        let needs_tick = |it: &Pool| it.workerless_since.is_some() || it.workers.is_overbooked();
        let waits = self.pools.values().any(needs_tick) || self.waiting() > 0;
        self.next_tick = waits.then(|| context.now + OWNER_TICK);
    }

    /// Removes the requests at the front of a service's queue that have expired, or cannot wait for
    /// a worker any longer. Those with time left fail, or go to the service's new owner.
    fn expire_waiting(&mut self, context: &mut Context, service: &Bytes) {
        let now = context.now;
        let owner = context.owner_of(service);
        let may_register = Self::may_miss_registrations(context);
        while let Some(pool) = self.pools.get_mut(service)
            && let Some(first) = pool.queue.front()
        {
            let is_expired = first.until <= now;
            let is_worker_expected = may_register || pool.expects_worker(now);
            let can_wait = is_worker_expected && first.until > now + NO_WORKER_MARGIN;
            if !is_expired && (!pool.workers.is_empty() || can_wait) {
                break;
            }

            let request = pool
                .queue
                .pop_front()
                .expect("the queue has a first request");
            self.release(&request);
            if owner != context.me && request.until > now + NO_WORKER_MARGIN {
                pass_on(context, owner, service, request);
            } else if request.until > now {
                fail_without_worker(context, request.id, service);
            }
        }

        if let Some(pool) = self.pools.get_mut(service)
            && !pool.expects_worker(now)
        {
            pool.workerless_since = None;
            if pool.is_empty() {
                self.pools.remove(service);
            }
        }
    }
}

fn pass_on(context: &mut Context, owner: Instance, service: &Bytes, request: Queued) {
    let Queued {
        id,
        until,
        margin,
        body,
        ..
    } = request;
    let patience = Patience(until.saturating_sub(context.now));
    let message = Message::passed_on(id, patience, margin, service.clone(), body);
    context.send(owner, message);
}

fn fail_without_worker(context: &mut Context, id: RequestId, service: &[u8]) {
    let hint = match &context.forwarding {
        Some(forwarding) if forwarding.misses_hub(service) => "the uplink of this edge is down",
        _ => "workers register with [$zmesh.serve, service, credit]",
    };
    let text = format!(
        "no worker serves {:?}: {hint}",
        String::from_utf8_lossy(service)
    );
    context.fail(id, Code::NoWorker, text);
}
