//! The worker's node: passes requests to workers, and sends the replies directly to the requesters'
//! nodes.

mod all;
mod answers;
mod credit;
mod dialed;
mod direct;
mod expired;
mod gates;
mod leaving;
mod local;
mod registering;
mod relayed;
mod unanswered;
mod unchanged;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::answers::write_request;
use self::credit::{FreeCredit, Served};
use self::dialed::Dialed;
use self::direct::DirectLoad;
use self::gates::Gates;
use self::leaving::Leaving;
pub(crate) use self::leaving::Pause;
use self::local::LocalPools;
pub(super) use self::unchanged::Offer;
pub(crate) use self::unchanged::Socket;
use super::Step;
use super::context::Context;
use super::timers::ROUTER_CHECK_EVERY;
use crate::command::Refusal;
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::Body;
use crate::wire::services::{
    Caller, Code, Margin, Message, Patience, Registration, Relayed, RequestId,
};
use crate::workers::relay::Recent;

/// How many services one worker may offer. Registering for more is refused with an error.
const MAX_SERVICES: usize = 1000;

const WORKER_GONE: &str = "its worker has gone: it may have been executed";

/// The body of a worker's reply, or an error text if this node had to drop the reply.
pub(super) type Answer = Result<Bytes, String>;

/// A request that waits for its worker.
#[derive(Debug)]
pub(super) struct Queued {
    id: RequestId,
    caller: Option<Caller>,
    /// The request's deadline.
    until: Time,
    margin: Margin,
    body: Body,
    /// Whether no other worker may take the request, because it is part of a request to all
    /// workers.
    is_pinned: bool,
}

/// A request for which an owner has picked a worker.
#[derive(Debug)]
struct Work {
    owner: Instance,
    worker: ClientId,
    service: Bytes,
    request: Queued,
}

/// The credit and load of one local worker for one service that it offers.
#[derive(Debug)]
struct Service {
    credit: u32,
    in_flight: u32,
    /// Requests that wait for this worker's credit, such as those of an owner that thought it free.
    queue: VecDeque<Queued>,
    /// The number of requests that this node has failed because the worker had too many unread
    /// bytes. Each still uses one credit until the worker catches up with reading.
    refused: u32,
    /// The owner of the service, at which this worker is registered.
    owner: Instance,
    /// Whether [`LocalPools`] lists the worker as idle.
    is_listed: bool,
    direct: DirectLoad,
}

/// A request that a worker has not answered.
#[derive(Debug)]
struct InFlight {
    service: Bytes,
    /// The request's deadline.
    until: Time,
    /// When the worker got the request.
    since: Time,
    /// When the requester's node was last known to be alive.
    requester_seen: Time,
    /// Whether the worker, a ROUTER socket, has had the request for so long that it no longer
    /// counts against the worker's credit. A late reply still reaches the requester.
    is_overdue: bool,
}

#[derive(Debug, Default)]
struct Worker {
    services: BTreeMap<Bytes, Service>,
    in_flight: HashMap<RequestId, InFlight, FixedState>,
}

/// The clients of this node that are workers.
#[derive(Debug, Default)]
pub(super) struct Workers {
    workers: BTreeMap<ClientId, Worker>,
    pools: LocalPools,
    free: FreeCredit,
    gates: Gates,
    dialed: BTreeMap<ClientId, Dialed>,
    /// When this node next checks for requests that workers with ROUTER sockets leave unanswered.
    next_check: Option<Time>,
    /// When this node next tells services' owners about running requests that came over shortcuts.
    next_report: Option<Time>,
    /// Recent requests that a worker got from another node but answered through this one. They are
    /// reported again in each new session with a peer, so that the peer frees the worker's credit.
    answered: Recent<RequestId>,
    /// The node is about to stop, so its workers get no more requests.
    pub(super) is_retiring: bool,
    leaving: Leaving,
}

impl Queued {
    pub(super) fn new(
        id: RequestId,
        caller: Option<Caller>,
        until: Time,
        margin: Margin,
        body: Body,
    ) -> Self {
        Self {
            id,
            caller,
            until,
            margin,
            body,
            is_pinned: false,
        }
    }

    fn send_back(self, context: &mut Context, owner: Instance, service: &Bytes) {
        let patience = Patience(self.until.saturating_sub(context.now));
        let margin = context.withdrawn.margin_of(self.id, self.margin);
        let message = Message::passed_on(self.id, patience, margin, service.clone(), self.body);
        context.send(owner, message);
    }
}

impl Service {
    fn load(&self) -> u32 {
        self.in_flight + self.refused + self.queue.len() as u32
    }

    fn free_credit(&self) -> u32 {
        self.credit.saturating_sub(self.load())
    }

    /// Builds the message that tells the service's owner this worker's total and free credit. The
    /// caller must send it, because the worker's load now counts as known to the owner.
    fn registration(&mut self, worker: ClientId, service: &Bytes) -> Registration {
        self.direct.note_reported();
        registration(worker, service, self.credit, self.free_credit())
    }
}

fn registration(worker: ClientId, service: &Bytes, credit: u32, free: u32) -> Registration {
    Registration {
        service: service.clone(),
        worker,
        credit,
        room: free,
    }
}

/// Builds the message that tells a service's owner to remove a worker from its pool.
fn deregistration(worker: ClientId, service: &Bytes) -> Message {
    Message::Registration(registration(worker, service, 0, 0))
}

impl Workers {
    pub(super) fn len(&self) -> usize {
        self.workers.len()
    }

    pub(super) fn contains(&self, client: ClientId) -> bool {
        self.workers.contains_key(&client)
    }

    pub(super) fn services_of(&self, client: ClientId) -> impl Iterator<Item = &Bytes> {
        self.workers
            .get(&client)
            .into_iter()
            .flat_map(|it| it.services.keys())
    }

    /// Whether the worker `client` has an unanswered request whose deadline has not passed.
    pub(super) fn is_working(&self, client: ClientId, now: Time) -> bool {
        let worker = self.workers.get(&client);
        worker.is_some_and(|it| it.in_flight.values().any(|request| request.until > now))
    }

    /// The deadline of request `id`, if the worker `client` is working on it.
    pub(super) fn until(&self, client: ClientId, id: RequestId) -> Option<Time> {
        Some(self.workers.get(&client)?.in_flight.get(&id)?.until)
    }

    /// The number of requests that the worker `client` has received and not answered yet.
    pub(super) fn in_flight_of(&self, client: ClientId) -> usize {
        self.workers.get(&client).map_or(0, |it| it.in_flight.len())
    }

    /// Whether requests are queued at this node until the worker `client` has free credit.
    pub(super) fn has_queued(&self, client: ClientId) -> bool {
        let worker = self.workers.get(&client);
        worker.is_some_and(|worker| worker.services.values().any(|it| !it.queue.is_empty()))
    }

    /// The worker of this node that has received request `id` and not answered it yet.
    pub(super) fn holder(&self, id: RequestId) -> Option<ClientId> {
        let holder = self
            .workers
            .iter()
            .find(|(_, worker)| worker.in_flight.contains_key(&id));
        holder.map(|(client, _)| *client)
    }

    fn service(&mut self, client: ClientId, service: &Bytes) -> Option<&mut Service> {
        self.workers.get_mut(&client)?.services.get_mut(service)
    }

    /// Registers `client` as a worker of a service or changes its credit, and tells the owner.
    pub(super) fn serve(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: Bytes,
        credit: u32,
    ) {
        if self.leaving.holds_back(client, &service, credit) {
            return;
        }

        self.release_late(context, client, &service);
        let worker = self.workers.entry(client).or_default();
        let before = worker.services.get(&service).map(|it| it.credit);
        if before.is_none() && worker.services.len() >= MAX_SERVICES {
            let text = format!("a worker has at most {MAX_SERVICES} services");
            return context.refuse(client, &Refusal::plain(text));
        }

        let entry = worker.services.entry(service.clone());
        let served = entry.or_insert_with(|| {
            self.pools.insert(&service, client);
            // Count unanswered requests from an earlier registration, as they still use credit.
            let in_flight = worker.in_flight.values().filter(|it| it.service == service);
            Service {
                credit,
                in_flight: in_flight.filter(|it| !it.is_overdue).count() as u32,
                queue: VecDeque::new(),
                refused: 0,
                owner: context.owner_of(&service),
                is_listed: false,
                direct: DirectLoad::default(),
            }
        });
        served.credit = credit;

        if before != Some(credit) && !self.is_retiring {
            let registration = served.registration(client, &service);
            // Drop the unsent report of this worker's freed credit. The registration includes that
            // credit, so the service's owner would count it twice.
            self.free
                .remove(&Served::new(served.owner, service.clone(), client));
            context.send(served.owner, Message::Registration(registration));
        }
        self.hand_over(context, client, &service);
    }

    /// Deregisters a worker from a service, here and at the other nodes that its socket is
    /// connected to. The worker may still answer the requests that it has.
    pub(super) fn unserve(&mut self, context: &mut Context, client: ClientId, service: &Bytes) {
        let has_siblings = context.notify_siblings(client, |worker| Relayed::Unserve {
            worker,
            service: Bytes::copy_from_slice(service),
        });
        let was_registered = self.stop_serving(context, client, service);
        if !was_registered && !has_siblings && !self.leaving.has_begun() {
            context.refuse(client, &Refusal::plain("it does not serve this".into()));
        }
    }

    /// Deregisters the connection `client` from a service, and returns its queued requests to the
    /// service's owner. Returns whether it was registered.
    pub(super) fn stop_serving(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: &Bytes,
    ) -> bool {
        self.leaving.forget(client, Some(service));
        let worker = self.workers.get_mut(&client);
        let Some(served) = worker.and_then(|worker| worker.services.remove(service)) else {
            return false;
        };
        self.pools.remove(service, client);
        self.free
            .remove(&Served::new(served.owner, service.clone(), client));
        deregister(context, client, service, served);
        self.forget_idle(client);
        true
    }

    /// Handles a request that the service's owner `from` has assigned to a worker of this node.
    pub(super) fn handle_work(&mut self, context: &mut Context, from: Instance, message: Message) {
        let (message, caller) = message.split_caller();
        let Message::Work {
            id,
            worker,
            patience,
            service,
            body,
            margin,
        } = message
        else {
            return;
        };

        let request = Queued::new(id, caller, context.now + patience.0, margin, body);
        let work = Work {
            owner: from,
            worker,
            service,
            request,
        };
        if patience.is_endless() {
            self.pass_gate(context, work)
        } else {
            self.accept_unless_taken(context, work)
        }
    }

    fn accept(&mut self, context: &mut Context, work: Work) {
        let worker = work.worker;
        let service = work.service;
        let is_retiring = self.is_retiring;
        match self.service(worker, &service) {
            Some(served) if !is_retiring => {
                served.queue.push_back(work.request);
                if served.in_flight < served.credit {
                    self.hand_over(context, worker, &service)
                } else {
                    served.report_overbooked(context, worker, service)
                }
            }
            // Return the request to the owner, because the worker has gone or this node is about to
            // stop. The worker's deregistration arrives first, so the owner picks another worker.
            _ => work.request.send_back(context, work.owner, &service),
        }
    }

    /// Gives a worker as many waiting requests as its credit allows.
    fn hand_over(&mut self, context: &mut Context, client: ClientId, service: &Bytes) {
        let Some(worker) = self.workers.get_mut(&client) else {
            return;
        };
        let Some(served) = worker.services.get_mut(service) else {
            return;
        };

        while served.in_flight < served.credit
            && let Some(request) = served.queue.pop_front()
        {
            let Queued { id, until, .. } = request;
            if request.skip_if_expired(context) {
                self.free.add(context, served, service, client);
                continue;
            }
            if context.is_slow(client) {
                // Fail the request instead of writing it, because the worker is far behind with
                // reading. This node would disconnect the worker if its queue overflowed.
                served.refused += 1;
                let text = "its worker has too many unread bytes: ask later".into();
                context.fail(id, Code::Busy, text);
                continue;
            }
            let dialed = self.dialed.get_mut(&client);
            let Some(connection) = dialed.map_or(Some(client), |it| it.assign(&request)) else {
                served.queue.push_front(request);
                break;
            };

            if context
                .clients
                .get(&connection)
                .is_some_and(|it| it.is_router())
            {
                self.next_check
                    .get_or_insert(context.now + ROUTER_CHECK_EVERY);
            }

            served.in_flight += 1;
            let in_flight = InFlight {
                service: service.clone(),
                until,
                since: context.now,
                requester_seen: context.now,
                is_overdue: false,
            };
            worker.in_flight.insert(id, in_flight);
            context.note(id, Step::Handed(connection));
            write_request(context, connection, &request);
        }

        self.pools.note_load(service, client, served);
    }

    /// Handles that a worker has read from its queue. If it has caught up, frees the credit of the
    /// requests that this node failed while the worker was too far behind.
    pub(super) fn handle_read(&mut self, context: &mut Context, client: ClientId) {
        if context.is_slow(client) {
            return;
        }
        let worker = self.workers.get_mut(&client);
        for (service, served) in worker.into_iter().flat_map(|it| &mut it.services) {
            for _ in 0..std::mem::take(&mut served.refused) {
                self.free.add(context, served, service, client);
            }
            self.pools.note_load(service, client, served);
        }
    }

    /// Removes request `id` from the worker `client`, and frees the credit that it used. Returns
    /// whether the worker had the request.
    pub(super) fn release(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
    ) -> bool {
        let Some(worker) = self.workers.get_mut(&client) else {
            return false;
        };
        let Some(request) = worker.in_flight.remove(&id) else {
            return false;
        };
        if !request.is_overdue {
            self.free_credit(context, client, request.service);
        }
        self.forget_idle(client);
        true
    }

    /// Frees one credit of a worker. A queued request takes it, or the service's owner is told.
    fn free_credit(&mut self, context: &mut Context, client: ClientId, service: Bytes) {
        if let Some(served) = self.service(client, &service) {
            served.in_flight = served.in_flight.saturating_sub(1);
        }
        self.hand_over(context, client, &service);
        // Report free credit to the service's owner only if the worker has any now. It may have
        // none, for example because it has lowered its total credit.
        let worker = self.workers.get_mut(&client);
        if let Some(served) = worker.and_then(|it| it.services.get_mut(&service))
            && served.free_credit() > 0
        {
            self.free.add(context, served, &service, client);
        }
    }

    /// Forgets a worker without services and requests.
    fn forget_idle(&mut self, client: ClientId) {
        let worker = self.workers.get(&client);
        if worker.is_some_and(|it| it.services.is_empty() && it.in_flight.is_empty()) {
            self.workers.remove(&client);
        }
    }

    /// Removes a worker that has disconnected. The requests that it had fail with `worker_lost`.
    pub(super) fn handle_disconnect(&mut self, context: &mut Context, client: ClientId) {
        self.leaving.forget(client, None);
        let Some(worker) = self.workers.remove(&client) else {
            return;
        };
        self.free.retain(|it| it.worker != client);
        for (service, served) in worker.services {
            self.pools.remove(&service, client);
            deregister(context, client, &service, served);
        }
        let lost: BTreeSet<RequestId> = worker.in_flight.into_keys().collect();
        for id in lost {
            context.fail(id, Code::WorkerLost, WORKER_GONE.into());
        }
    }
}

/// Deregisters a worker at the service's owner, and returns the requests that were queued for the
/// worker, so that the owner reassigns them. Requests addressed to all workers fail instead.
fn deregister(context: &mut Context, client: ClientId, service: &Bytes, served: Service) {
    context.send(served.owner, deregistration(client, service));
    for queued in served.queue {
        if queued.is_pinned {
            all::fail_gone(context, queued.id)
        } else {
            queued.send_back(context, served.owner, service)
        }
    }
}
