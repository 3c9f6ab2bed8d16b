//! The worker's node: passes requests to workers, and sends the replies directly to the requesters'
//! nodes.

mod all;
mod answers;
mod credit;
mod local;
mod relayed;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::credit::FreeCredit;
use self::local::LocalPools;
use super::Step;
use super::context::Context;
use super::links::Links;
use super::verbs::{Sender, Wrong};
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::Body;
use crate::wire::services::{Code, Message, Patience, Registration, Relayed, RequestId};
use crate::workers::relay::Recent;

/// How many services a client may offer. Further ones are refused.
const MAX_SERVICES: usize = 1000;

/// A worker's reply, or why it was dropped.
pub(super) type Answer = Result<Bytes, String>;

/// A request that waits for its worker.
#[derive(Debug)]
struct Queued {
    id: RequestId,
    /// Its deadline.
    until: Time,
    body: Body,
    /// Whether it is for this worker only.
    is_pinned: bool,
}

/// A service that a worker offers.
#[derive(Debug)]
struct Service {
    credit: u32,
    in_flight: u32,
    /// Requests beyond its credit, which an owner with outdated information may send.
    queue: VecDeque<Queued>,
    /// Number of requests that failed because too many bytes wait for the worker. Their credit is
    /// free again when it has read them.
    refused: u32,
    /// The owner that has the registration.
    owner: Instance,
    /// Whether [`LocalPools`] lists the worker as idle.
    is_listed: bool,
}

/// A request that a worker has not answered.
#[derive(Debug)]
struct InFlight {
    service: Bytes,
    /// Its deadline.
    until: Time,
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
    /// The last requests whose replies were reported to other nodes.
    answered: Recent<RequestId>,
    /// The node is about to stop, so its workers get no more requests.
    pub(super) is_leaving: bool,
}

impl Queued {
    fn send_back(self, context: &mut Context, owner: Instance, service: &Bytes) {
        let patience = Patience(self.until.saturating_sub(context.now));
        let message = Message::passed_on(self.id, patience, service.clone(), self.body);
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

    fn registration(&self, worker: ClientId, service: &Bytes) -> Registration {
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

/// The message that a worker takes no more requests of a service.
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

    /// Whether a client has a request whose deadline has not passed.
    pub(super) fn is_working(&self, client: ClientId, now: Time) -> bool {
        let worker = self.workers.get(&client);
        worker.is_some_and(|it| it.in_flight.values().any(|request| request.until > now))
    }

    /// Number of requests that a client has not answered.
    pub(super) fn in_flight_of(&self, client: ClientId) -> usize {
        self.workers.get(&client).map_or(0, |it| it.in_flight.len())
    }

    /// Number of requests that the clients of this node have not answered.
    pub(super) fn in_flight(&self) -> usize {
        self.workers.values().map(|it| it.in_flight.len()).sum()
    }

    /// The client that has this request.
    pub(super) fn holder(&self, id: RequestId) -> Option<ClientId> {
        let mut workers = self.workers.iter();
        let holder = workers.find(|(_, worker)| worker.in_flight.contains_key(&id));
        holder.map(|(client, _)| *client)
    }

    fn service(&mut self, client: ClientId, service: &Bytes) -> Option<&mut Service> {
        self.workers.get_mut(&client)?.services.get_mut(service)
    }

    /// A client offers a service, or changes its credit.
    pub(super) fn serve(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: Bytes,
        credit: u32,
    ) {
        self.release_late(context, client, &service);
        let worker = self.workers.entry(client).or_default();
        let before = worker.services.get(&service).map(|it| it.credit);
        if before.is_none() && worker.services.len() >= MAX_SERVICES {
            let text = format!("a worker has at most {MAX_SERVICES} services");
            return context.refuse(client, &Wrong::plain(text));
        }
        let entry = worker.services.entry(service.clone());
        let served = entry.or_insert_with(|| {
            self.pools.insert(&service, client);
            // It may still have requests from an earlier registration.
            let in_flight = worker.in_flight.values().filter(|it| it.service == service);
            Service {
                credit,
                in_flight: in_flight.count() as u32,
                queue: VecDeque::new(),
                refused: 0,
                owner: context.owner_of(&service),
                is_listed: false,
            }
        });
        served.credit = credit;
        if before != Some(credit) && !self.is_leaving {
            let registration = served.registration(client, &service);
            // The registration includes the free credit.
            self.free.remove(&(served.owner, service.clone(), client));
            context.send(served.owner, Message::Registration(registration));
        }
        self.hand_over(context, client, &service);
    }

    /// A client no longer offers a service, over any of its connections. It may still answer the
    /// requests that it has.
    pub(super) fn unserve(&mut self, context: &mut Context, client: ClientId, service: &Bytes) {
        let is_known = context.notify_siblings(client, |worker| Relayed::Unserve {
            worker,
            service: Bytes::copy_from_slice(service),
        });
        if !self.stop_serving(context, client, service) && !is_known {
            context.refuse(client, &Wrong::plain("it does not serve this".into()));
        }
    }

    /// A client gets no more requests of a service over this connection. Returns whether it offered
    /// the service.
    pub(super) fn stop_serving(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: &Bytes,
    ) -> bool {
        let worker = self.workers.get_mut(&client);
        let Some(served) = worker.and_then(|worker| worker.services.remove(service)) else {
            return false;
        };
        self.pools.remove(service, client);
        self.free.remove(&(served.owner, service.clone(), client));
        give_up(context, client, service, served);
        self.forget_idle(client);
        true
    }

    /// The owner of a service has picked a worker of this node.
    pub(super) fn handle_work(&mut self, context: &mut Context, from: Instance, message: Message) {
        let Message::Work {
            id,
            worker,
            patience,
            service,
            body,
        } = message
        else {
            return;
        };
        match self.service(worker, &service) {
            Some(served) => {
                served.queue.push_back(Queued {
                    id,
                    until: context.now + patience.0,
                    body,
                    is_pinned: false,
                });
                match served.in_flight < served.credit {
                    true => self.hand_over(context, worker, &service),
                    false => served.report_overbooked(context, worker, service),
                }
            }
            // The worker has gone. The owner learns this before it gets the request back.
            None => context.send(from, Message::passed_on(id, patience, service, body)),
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
            && let Some(Queued {
                id, until, body, ..
            }) = served.queue.pop_front()
        {
            if until <= context.now {
                // Its client got an error while the request waited here or for a link.
                let free = (served.owner, service.clone(), client);
                self.free.add(context, free);
                continue;
            }
            if context.is_slow(client) {
                // With more unread bytes, the worker would be disconnected.
                served.refused += 1;
                let text = "its worker has too many unread bytes: ask later".into();
                context.fail(id, Code::Busy, text);
                continue;
            }
            served.in_flight += 1;
            let in_flight = InFlight {
                service: service.clone(),
                until,
            };
            worker.in_flight.insert(id, in_flight);
            context.note(id, Step::Handed(client));
            write_request(context, client, id, &body);
        }
        self.pools.note_load(service, client, served);
    }

    /// A client has read some of its waiting messages.
    pub(super) fn handle_read(&mut self, context: &mut Context, client: ClientId) {
        if context.is_slow(client) {
            return;
        }
        let worker = self.workers.get_mut(&client);
        for (service, served) in worker.into_iter().flat_map(|it| &mut it.services) {
            for _ in 0..std::mem::take(&mut served.refused) {
                let free = (served.owner, service.clone(), client);
                self.free.add(context, free);
            }
            self.pools.note_load(service, client, served);
        }
    }

    /// A client no longer has a request, and may get another. Returns whether it had the request.
    pub(super) fn release(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
    ) -> bool {
        let Some(worker) = self.workers.get_mut(&client) else {
            return false;
        };
        let Some(InFlight { service, .. }) = worker.in_flight.remove(&id) else {
            return false;
        };
        if let Some(served) = worker.services.get_mut(&service) {
            served.in_flight = served.in_flight.saturating_sub(1);
        }
        self.hand_over(context, client, &service);
        // If the worker's credit was reduced, it may still have too many requests.
        if let Some(served) = self.service(client, &service)
            && served.free_credit() > 0
        {
            let free = (served.owner, service, client);
            self.free.add(context, free);
        }
        self.forget_idle(client);
        true
    }

    /// Forgets a worker without services and requests.
    fn forget_idle(&mut self, client: ClientId) {
        let worker = self.workers.get(&client);
        if worker.is_some_and(|it| it.services.is_empty() && it.in_flight.is_empty()) {
            self.workers.remove(&client);
        }
    }

    /// A client has disconnected. Its requests are lost.
    pub(super) fn lose(&mut self, context: &mut Context, client: ClientId) {
        let Some(worker) = self.workers.remove(&client) else {
            return;
        };
        self.free.retain(|(.., worker)| *worker != client);
        for (service, served) in worker.services {
            self.pools.remove(&service, client);
            give_up(context, client, &service, served);
        }
        let lost: BTreeSet<RequestId> = worker.in_flight.into_keys().collect();
        for id in lost {
            let text = "its worker has gone: it may have been executed".into();
            context.fail(id, Code::WorkerLost, text);
        }
    }

    /// Nodes have gone, or services have other owners. Registers the workers with the new owners.
    pub(super) fn handle_topology(&mut self, context: &mut Context) {
        let live = context.mesh.live();
        self.free.retain(|(owner, ..)| live.contains(owner));
        for (client, worker) in &mut self.workers {
            for (service, served) in &mut worker.services {
                let owner = context.owner_of(service);
                if owner == served.owner {
                    continue;
                }
                let before = std::mem::replace(&mut served.owner, owner);
                self.free.remove(&(before, service.clone(), *client));
                context.send(before, deregistration(*client, service));
                if !self.is_leaving {
                    let registration = served.registration(*client, service);
                    context.send(owner, Message::Registration(registration));
                }
            }
        }
    }

    /// The node is about to stop. Removes the registrations of its workers at all owners.
    pub(super) fn handle_leaving(&mut self, context: &mut Context) {
        self.is_leaving = true;
        self.free = FreeCredit::default();
        for (client, worker) in &self.workers {
            for (service, served) in &worker.services {
                context.send(served.owner, deregistration(*client, service));
            }
        }
    }

    /// Sends an owner the registrations of all workers here, which replace the previous ones.
    pub(super) fn send_registrations(&mut self, context: &mut Context, owner: Instance) {
        context.links.take_due_registrations(owner);
        context.links.remove(owner, |message| {
            matches!(
                message,
                Message::Registrations(_) | Message::Registration(_)
            )
        });
        let registrations = self.registrations(owner);
        context.send(owner, registrations);
    }

    /// The registrations of all workers for services of this owner. There are none if the node is
    /// about to stop.
    fn registrations(&mut self, owner: Instance) -> Message {
        // The registrations include the free credit.
        self.free.retain(|(of, ..)| *of != owner);
        let mut registrations = Vec::new();
        for (client, worker) in self.workers.iter().filter(|_| !self.is_leaving) {
            let served = worker.services.iter().filter(|(_, it)| it.owner == owner);
            registrations.extend(served.map(|(service, it)| it.registration(*client, service)));
        }
        Message::Registrations(registrations)
    }

    /// The next message for an owner, if nothing else waits for the link.
    pub(super) fn take_message(&mut self, links: &mut Links, owner: Instance) -> Option<Message> {
        match links.take_due_registrations(owner) {
            true => Some(self.registrations(owner)),
            false => self.free.take(owner).or_else(|| {
                let (_, service, client) = self.free.take_used(owner)?;
                let served = self.service(client, &service)?;
                Some(Message::Registration(served.registration(client, &service)))
            }),
        }
    }
}

/// Removes a worker's registration, and sends its waiting requests back to the owner for other
/// workers.
fn give_up(context: &mut Context, client: ClientId, service: &Bytes, served: Service) {
    context.send(served.owner, deregistration(client, service));
    for queued in served.queue {
        match queued.is_pinned {
            true => all::fail_gone(context, queued.id),
            false => queued.send_back(context, served.owner, service),
        }
    }
}

/// Writes a request in the format that its worker expects.
fn write_request(context: &mut Context, worker: ClientId, id: RequestId, body: &Bytes) {
    let Some(client) = context.clients.get_mut(&worker) else {
        return;
    };
    if client.sender == Sender::Rep {
        return context.write(worker, &[b""], body);
    }
    let id = id.to_string();
    if client.sender == Sender::Router {
        return context.write(worker, &[id.as_bytes(), b""], body);
    }
    match &mut client.majordomo {
        Some(ready) => {
            let frames = ready.request(&id, context.now);
            context.write(worker, &frames, body);
        }
        None => context.write(worker, &[id.as_bytes()], body),
    }
}
