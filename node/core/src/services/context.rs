//! State that the roles share: the other nodes, this node's clients, and the messages for both.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_gossip::Standby;
use zmesh_partition::Partition;
use zmesh_zmtp::address::Address;

use super::client::Client;
use super::links::Links;
use super::workers::Socket;
use super::{Forwarding, Step};
use crate::mesh::{ClientId, Instance, Mesh, Time, WorkerId};
use crate::output::Output;
use crate::settings::{RuleSet, ServiceRule};
use crate::wire::services::{Code, Direct, Message, Relayed, RequestId, Waiting};

/// How many recent events of requests (`Step`s) a node remembers, so that a request can be traced
/// by its id.
const REMEMBERED: usize = 16_384;

/// The limits of request/reply at a node. [`ServiceRule`] has the limits of each service.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most open requests of one client. The node stops reading from a client at this limit.
    pub client_in_flight: usize,
    /// Requests without a reply of one socket behind a proxy. It gets the error `busy` if it has
    /// more, because the proxy must still be read for the other sockets. This is half of a
    /// service's default limit, so that no socket can use up that limit alone.
    pub proxied_in_flight: usize,
    /// The most open requests of all clients of a node together.
    pub node_in_flight: usize,
    /// The most bytes that may wait for workers. The same limit applies to each link and each
    /// client.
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

/// Facts that every role reads, and outgoing messages. It makes no decisions about requests.
#[derive(Debug)]
pub(super) struct Context {
    /// This node.
    pub(super) me: Instance,
    /// The time of the current input.
    pub(super) now: Time,
    pub(super) limits: Limits,
    rules: RuleSet<ServiceRule>,
    pub(super) mesh: Mesh,
    /// The last service that was looked up, and its owner. Many requests in a row are for one
    /// service.
    last_owner: Option<(Bytes, Instance)>,
    /// When owners of services last changed.
    pub(super) owners_since: Time,
    pub(super) clients: HashMap<ClientId, Client, FixedState>,
    pub(super) links: Links,
    /// At an edge: decides which requests go to the hub.
    pub(super) forwarding: Option<Forwarding>,
    pub(super) forwarded: VecDeque<super::forwarding::Forwarded>,
    /// Messages from this node to itself.
    pub(super) inbox: VecDeque<Message>,
    pub(super) outputs: VecDeque<Output>,
    /// Recent steps of requests, to trace a request by its id.
    pub(super) steps: VecDeque<(Time, RequestId, Step)>,
    /// Number of errors sent to clients, by [`Code`].
    pub(super) failed: [u64; Code::ALL.len()],
}

impl Context {
    pub(super) fn new(me: Instance, limits: Limits) -> Self {
        Self {
            me,
            now: Time::ZERO,
            limits,
            rules: RuleSet::new([], ServiceRule::named("")),
            mesh: Mesh::new(me),
            last_owner: None,
            owners_since: Time::ZERO,
            clients: HashMap::default(),
            links: Links::default(),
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

    /// Replaces the mesh. Returns the nodes that have gone, or `None` if the live nodes and the
    /// ring are the same.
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

    /// Whether a node is likely to get a message now, and to be able to answer.
    pub(super) fn reaches(&self, node: Instance) -> bool {
        let mesh = &self.mesh;
        let is_heard =
            !mesh.is_cut_off_from(node) && mesh.own_standby() != Some(Standby::Unreachable);
        is_heard && mesh.is_linked(node) && mesh.is_reachable(node)
    }

    /// Whether a service sets `in-flight`, which only its owner can count.
    pub(super) fn needs_owner(&self, service: &[u8]) -> bool {
        self.rule(service).has_limit()
    }

    /// Sends a message to a node, which may be this one. Messages to dead nodes are dropped: each
    /// request has a deadline.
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
            match self.is_full(to) {
                true => self.send_to_full(to, message),
                false => self.enqueue(to, message),
            }
        }
    }

    /// Sends a message about requests that have no deadline or remain unanswered.
    pub(super) fn tell(&mut self, to: Instance, waiting: Waiting) {
        self.send(to, Message::Waiting(waiting));
    }

    fn enqueue(&mut self, to: Instance, message: Message) {
        self.wake_link(to);
        self.links.push(to, message, self.now);
    }

    /// Notifies the driver that messages wait for a link, unless some already do.
    pub(super) fn wake_link(&mut self, to: Instance) {
        if self.links.is_empty(to) {
            self.outputs.push_back(Output::Link(to));
        }
    }

    /// Whether too many bytes wait for a node, because it is alive but does not read.
    pub(super) fn is_full(&self, node: Instance) -> bool {
        self.links.bytes(node) >= self.limits.bytes
    }

    fn send_to_full(&mut self, to: Instance, message: Message) {
        match message {
            Message::Ask { id, .. }
            | Message::AskBy { id, .. }
            | Message::WorkFor { id, .. }
            | Message::Direct(Direct { id, .. })
            | Message::Declined { id, .. } => self.fail_busy(id),
            Message::Registration(_) => self.links.schedule_registrations(to),
            // These messages may exceed the limit, because at most one of each kind waits.
            Message::Registrations(_) | Message::TellRegistrations => self.enqueue(to, message),
            // These small messages may fill the link to twice its limit, so that requesters learn
            // of failures.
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
        if self.steps.len() >= REMEMBERED {
            self.steps.pop_front();
        }
        self.steps.push_back((self.now, id, step));
    }

    /// Notifies the requester's node that an attempt has failed.
    pub(super) fn fail(&mut self, id: RequestId, code: Code, text: String) {
        let message = Message::Fail {
            number: id.number,
            attempt: id.attempt,
            code,
            text,
        };
        self.send(Instance(id.requester), message);
    }

    /// Fails an attempt with `busy`, because too many bytes wait for the next node.
    pub(super) fn fail_busy(&mut self, id: RequestId) {
        let text = "too many bytes wait for the next node: ask later".into();
        self.fail(id, Code::Busy, text);
    }

    /// A client, or the socket behind it with this address, has one open request less.
    pub(super) fn end_request(&mut self, id: ClientId, address: &Address) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        let was_full = client.in_flight >= self.limits.client_in_flight;
        client.end(address);
        if was_full {
            self.outputs.push_back(Output::Client(id));
        }
    }

    /// Whether too many bytes wait for a client.
    pub(super) fn is_slow(&self, client: ClientId) -> bool {
        let client = self.clients.get(&client);
        client.is_some_and(|it| it.out.bytes() >= self.limits.bytes)
    }

    /// If `client` is a connection to a ROUTER socket that this node dials: the worker id that all
    /// connections to that socket share.
    pub(super) fn dialed_worker(&self, client: ClientId) -> Option<ClientId> {
        match self.clients.get(&client)?.offer.as_ref()?.socket {
            Socket::Dialed(worker) => Some(worker),
            Socket::Rep | Socket::Router => None,
        }
    }

    /// The other connections of a client's socket.
    pub(super) fn siblings(&self, client: ClientId) -> Vec<WorkerId> {
        let client = self.clients.get(&client);
        client.map(|it| it.siblings.all()).unwrap_or_default()
    }

    /// Sends a message to the nodes where a client's socket has other connections. Returns whether
    /// there are any.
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
