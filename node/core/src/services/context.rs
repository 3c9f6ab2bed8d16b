//! The state that all parts of request/reply share: the other nodes, this node's clients, and the
//! outgoing messages for both.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_gossip::Standby;
use zmesh_partition::Partition;
use zmesh_zmtp::address::Address;

use super::client::Client;
use super::links::Links;
use super::withdrawn::Withdrawn;
use super::workers::Socket;
use super::{Forwarding, Step, TracedStep};
use crate::memory::Budgets;
use crate::mesh::{ClientId, Instance, Mesh, Time, WorkerId};
use crate::output::Output;
use crate::settings::{RuleSet, ServiceRule};
use crate::wire::services::{Code, Direct, Message, Relayed, RequestId, Waiting};

/// How many recent events of requests (`Step`s) a node remembers, so that a request can be traced
/// by its id.
const MAX_TRACED_STEPS: usize = 16_384;

/// The limits of request/reply at a node. [`ServiceRule`] has the limits of each service.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most open requests of one client. The node stops reading from a client at this limit.
    pub client_in_flight: usize,
    /// The most open requests of one socket behind a proxy. Requests beyond it get the error
    /// `busy`, because the node must keep reading from the proxy for the other sockets. The default
    /// is half of a service's default `in-flight`, so that one socket cannot fill a service alone.
    pub proxied_in_flight: usize,
    /// The most open requests of all clients of a node together.
    pub node_in_flight: usize,
    /// The most bytes of requests that may wait at this node for workers. The same limit applies
    /// separately to the outgoing messages for each peer, and for each client.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            client_in_flight: 1000,
            proxied_in_flight: 5000,
            node_in_flight: 1_000_000,
            bytes: 64 << 20,
        }
    }
}

/// The state that all parts of request/reply share: the time, the mesh, the clients and the
/// outgoing messages. It makes no decisions about requests.
#[derive(Debug)]
pub(super) struct Context {
    /// This node.
    pub(super) me: Instance,
    /// The time of the current input.
    pub(super) now: Time,
    pub(super) limits: Limits,
    pub(super) budgets: Budgets,
    rules: RuleSet<ServiceRule>,
    pub(super) mesh: Mesh,
    /// Caches the last service whose owner was looked up, and that owner, because consecutive
    /// requests are often for the same service.
    last_owner: Option<(Bytes, Instance)>,
    /// When owners of services last changed.
    pub(super) owners_since: Time,
    pub(super) clients: HashMap<ClientId, Client, FixedState>,
    pub(super) links: Links,
    pub(super) withdrawn: Withdrawn,
    /// At an edge: decides which requests go to the hub.
    pub(super) forwarding: Option<Forwarding>,
    pub(super) forwarded: VecDeque<super::forwarding::Forwarded>,
    /// Messages from this node to itself.
    pub(super) inbox: VecDeque<Message>,
    pub(super) outputs: VecDeque<Output>,
    /// The recent events in the life of requests, so that an operator can trace a request by its
    /// id.
    pub(super) steps: VecDeque<TracedStep>,
    /// Number of errors sent to clients, by [`Code`].
    pub(super) failed: [u64; Code::ALL.len()],
}

impl Context {
    pub(super) fn new(me: Instance, limits: Limits) -> Self {
        Self {
            me,
            now: Time::ZERO,
            limits,
            budgets: Budgets::default(),
            rules: RuleSet::new([], ServiceRule::named("")),
            mesh: Mesh::new(me),
            last_owner: None,
            owners_since: Time::ZERO,
            clients: HashMap::default(),
            links: Links::default(),
            withdrawn: Withdrawn::default(),
            forwarding: None,
            forwarded: VecDeque::new(),
            inbox: VecDeque::new(),
            outputs: VecDeque::new(),
            steps: VecDeque::new(),
            failed: [0; Code::ALL.len()],
        }
    }

    pub(super) fn set_rules(&mut self, rules: &[ServiceRule]) {
        let named = rules.iter().map(|it| (&it.name[..], it.clone()));
        self.rules = RuleSet::new(named, ServiceRule::named(""));
    }

    pub(super) fn rule(&self, service: &[u8]) -> &ServiceRule {
        self.rules.get(service)
    }

    /// Updates this copy of the mesh's state. Returns the nodes that have gone since the last
    /// update, or `None` if neither the live nodes nor the ring have changed.
    pub(super) fn set_mesh(&mut self, mesh: &Mesh) -> Option<BTreeSet<Instance>> {
        let before = std::mem::replace(&mut self.mesh, mesh.clone());
        let is_same_ring = Arc::ptr_eq(before.ring(), mesh.ring());
        if is_same_ring && before.live() == mesh.live() {
            return None;
        }
        let gone: BTreeSet<Instance> = before.live().difference(mesh.live()).copied().collect();
        if !is_same_ring || !gone.is_empty() {
            self.owners_since = self.now;
        }
        self.last_owner = None;
        Some(gone)
    }

    /// The owner of a service, which knows its workers.
    pub(super) fn owner_of(&self, service: &[u8]) -> Instance {
        self.mesh.live_owner_of(Partition::of_topic(service))
    }

    /// Like [`Context::owner_of`], but remembers the last result.
    pub(super) fn cached_owner_of(&mut self, service: &[u8]) -> Instance {
        match &self.last_owner {
            Some((last, owner)) if last == service => *owner,
            _ => {
                let owner = self.owner_of(service);
                self.last_owner = Some((Bytes::copy_from_slice(service), owner));
                owner
            }
        }
    }

    /// Copies the name of a service out of a read buffer. Consecutive requests share one copy.
    pub(super) fn compact_name(&self, service: &[u8]) -> Bytes {
        match &self.last_owner {
            Some((last, _)) if last == service => last.clone(),
            _ => Bytes::copy_from_slice(service),
        }
    }

    /// Whether a node is likely to get a message now, and to be able to answer.
    pub(super) fn reaches(&self, node: Instance) -> bool {
        let mesh = &self.mesh;
        let is_heard =
            !mesh.is_cut_off_from(node) && mesh.own_standby() != Some(Standby::Unreachable);
        is_heard && mesh.is_linked(node) && mesh.is_reachable(node)
    }

    /// Whether all requests to a service must go through its owner. That is so if the service's
    /// rule limits its open requests (`in-flight`), because only the owner can count them all.
    pub(super) fn needs_owner(&self, service: &[u8]) -> bool {
        self.rule(service).has_limit()
    }

    /// Sends a message to a node, which may be this one. A message to a dead node is dropped,
    /// because the requester's node times out or searches for a request that gets no reply.
    pub(super) fn send(&mut self, to: Instance, message: Message) {
        if let Message::Ask {
            id,
            passed_on: true,
            patience,
            ..
        } = message
            && patience.is_endless()
        {
            self.tell(Instance(id.requester), Waiting::PassedOn { id, to });
        }
        if to == self.me {
            self.inbox.push_back(message);
        } else if self.mesh.live().contains(&to) {
            if self.is_full(to) {
                self.send_to_full(to, message)
            } else {
                self.enqueue(to, message)
            }
        }
    }

    /// Sends a node a [`Waiting`] message. Nodes use these to find lost requests that have no
    /// deadline, and requests whose requester no longer waits.
    pub(super) fn tell(&mut self, to: Instance, waiting: Waiting) {
        self.send(to, Message::Waiting(waiting));
    }

    fn enqueue(&mut self, to: Instance, message: Message) {
        self.wake_link(to);
        self.links.push(to, message, self.now);
    }

    /// Tells the driver that there is something to send to node `to`. Does nothing if messages are
    /// already queued for that node, because the driver then knows.
    pub(super) fn wake_link(&mut self, to: Instance) {
        if self.links.is_empty(to) {
            self.outputs.push_back(Output::Link(to));
        }
    }

    /// Whether the messages that are queued for peer `node` have reached the byte limit, as happens
    /// if it is alive but does not read.
    pub(super) fn is_full(&self, node: Instance) -> bool {
        self.links.bytes(node) >= self.limits.bytes
    }

    /// Handles a message for a peer whose link is full. A request fails as `busy`, small control
    /// messages are still queued, and the rest is dropped.
    fn send_to_full(&mut self, to: Instance, message: Message) {
        match message {
            Message::Ask { id, .. }
            | Message::AskBy { id, .. }
            | Message::WorkFor { id, .. }
            | Message::Direct(Direct { id, .. })
            | Message::Declined { id, .. } => self.fail_busy(id),
            Message::Registration(_) => self.links.schedule_registrations(to),
            // Queue these messages although the link is full. They cannot pile up, because at most
            // one of each kind waits.
            Message::Registrations(_) | Message::TellRegistrations => self.enqueue(to, message),
            // Queue these small messages until the link has twice its byte limit, so that
            // requesters still learn of failures.
            Message::Placed { .. }
            | Message::Fail { .. }
            | Message::Failed { .. }
            | Message::Relayed(_)
            | Message::Shortcut(_)
            | Message::Fence(_)
            | Message::Waiting(_)
                if self.links.bytes(to) < 2 * self.limits.bytes =>
            {
                self.enqueue(to, message);
            }
            // Drop other messages for a full link. Their requests then end at their deadlines.
            _ => {}
        }
    }

    /// Records a step of a request, so that an operator can trace the request by its id.
    pub(super) fn note(&mut self, id: RequestId, step: Step) {
        if self.steps.len() >= MAX_TRACED_STEPS {
            self.steps.pop_front();
        }
        self.steps.push_back((self.now, id, step));
    }

    /// Tells the requester's node that the attempt `id` of a request has failed.
    pub(super) fn fail(&mut self, id: RequestId, code: Code, text: String) {
        let message = Message::Fail {
            number: id.number,
            attempt: id.attempt,
            code,
            text,
        };
        self.send(Instance(id.requester), message);
    }

    /// Fails an attempt of a request with `busy`, because the link over which this node would
    /// forward it is full.
    pub(super) fn fail_busy(&mut self, id: RequestId) {
        let text = "too many bytes wait for the next node: ask later".into();
        self.fail(id, Code::Busy, text);
    }

    /// Subtracts a finished request from a client's open requests, and lets the driver read from
    /// the client again if it was at its limit. If the client is a proxy, `address` names the
    /// requesting socket behind it.
    pub(super) fn end_request(&mut self, id: ClientId, address: &Address) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        let was_full = client.in_flight >= self.limits.client_in_flight;
        client.end_request(address);
        if was_full {
            self.outputs.push_back(Output::Client(id));
        }
    }

    /// Whether the messages that wait to be written to a client have reached the byte limit.
    pub(super) fn is_slow(&self, client: ClientId) -> bool {
        let client = self.clients.get(&client);
        client.is_some_and(|it| it.out.bytes() >= self.limits.bytes)
    }

    /// If `client` is a connection to a ROUTER socket that this node dials: the worker id that all
    /// connections to that socket share.
    pub(super) fn dialed_worker(&self, client: ClientId) -> Option<ClientId> {
        match self.clients.get(&client)?.offer.as_ref()?.socket {
            Socket::Dialed(worker) => Some(worker),
            _ => None,
        }
    }

    /// The known other connections of a client's socket, which may connect to several nodes.
    pub(super) fn siblings(&self, client: ClientId) -> Vec<WorkerId> {
        let client = self.clients.get(&client);
        client.map(|it| it.siblings.all()).unwrap_or_default()
    }

    /// Sends a message to each node where a client's socket has another connection. `message`
    /// builds it from that connection's id. Returns whether the socket has other connections.
    pub(super) fn notify_siblings(
        &mut self,
        client: ClientId,
        message: impl Fn(ClientId) -> Relayed,
    ) -> bool {
        let siblings = self.siblings(client);
        for (node, worker) in &siblings {
            self.send(*node, Message::Relayed(message(*worker)));
        }
        !siblings.is_empty()
    }
}
