//! The core of a node: a state machine without sockets and clocks. It combines publish/subscribe
//! ([`Router`]), work queues ([`Queues`]), requests ([`Services`]) and kept messages ([`Kept`]).
//!
//! A driver passes one [`Input`] at a time, drains [`Core::poll_output`], and returns at
//! [`Core::next_deadline`]. It takes messages for links and clients when there is room:
//! [`Core::take_message`], [`Core::take_segment`]. The driver is the simulation, or the
//! node's data thread: there, `link/session.rs` writes messages to other nodes, and
//! `clients/session.rs` to clients.

mod clients;
mod deleting;
mod disk;
mod endpoints;
mod input;
mod links;
mod mesh;
mod output;
mod pushing;
mod rights;
mod rules;

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

pub use self::clients::{ClientKind, Segment};
use self::deleting::Deletions;
pub use self::deleting::{DeletedTopic, Deletion};
pub use self::disk::{Added, Backup, BackupPage, Batch, Disk, START_WAIT};
use self::disk::{Horizon, Storage};
use self::endpoints::Candidacies;
pub use self::endpoints::Endpoints;
pub use self::input::{ClientMessages, Input, Rules};
pub use self::links::Turn;
use self::rights::Restricted;
use crate::mesh::{ClientId, Instance, Mesh, Time};
use crate::output::Output;
use crate::pubsub::{Queries, Router, SubscribeError};
use crate::queues::{Operated, Operation, Queues};
use crate::rules::MeshRules;
use crate::services::Services;
use crate::values::Kept;
use crate::wire::Carried;
use crate::{pubsub, queues, services};

/// The limits of a core.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Publish/subscribe.
    pub router: pubsub::Limits,
    /// Work queues.
    pub queues: queues::Limits,
    /// Requests.
    pub services: services::Limits,
}

/// The core of a node: takes every input and passes it to the right part.
#[derive(Debug)]
pub struct Core {
    mesh: Mesh,
    router: Router,
    services: Services,
    queues: Queues,
    kept: Kept,
    rules: MeshRules,
    clients: HashMap<ClientId, ClientKind, FixedState>,
    /// Clients with a permission rule.
    restricted: HashMap<ClientId, Restricted, FixedState>,
    candidacies: Candidacies,
    deletions: Deletions,
    /// Only a node with a disk has one.
    storage: Option<Box<Storage>>,
    horizon: Horizon,
    /// Outputs that are not polled yet.
    outputs: VecDeque<Output>,
    /// The time of the last input.
    now: Time,
}

impl Core {
    /// Creates a core that knows no other node.
    pub fn new(me: Instance, limits: Limits, now: Time) -> Self {
        let (mesh, mut router) = (Mesh::new(me), Router::new(me, limits.router, now));
        router.handle_mesh(&mesh);
        Self {
            mesh,
            router,
            services: Services::new(me, limits.services),
            queues: Queues::new(me, limits.queues),
            kept: Kept::new(me),
            rules: MeshRules::new(me),
            clients: HashMap::default(),
            restricted: HashMap::default(),
            candidacies: Candidacies::new(),
            deletions: Deletions::default(),
            storage: None,
            horizon: Horizon::default(),
            outputs: VecDeque::new(),
            now,
        }
    }

    /// The other nodes, as this one sees them.
    pub fn mesh(&self) -> &Mesh {
        &self.mesh
    }

    /// The publish/subscribe part, read-only.
    pub fn router(&self) -> Queries<'_> {
        self.router.queries()
    }

    /// The request/reply part, read-only.
    pub fn services(&self) -> &Services {
        &self.services
    }

    /// The work queues, read-only.
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// The kept messages, read-only.
    pub fn kept(&self) -> &Kept {
        &self.kept
    }

    /// The rules of all members, read-only.
    pub fn rules(&self) -> &MeshRules {
        &self.rules
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input<'_>, now: Time) {
        self.enter(now);
        if let Some((peer, event)) = input.link_event() {
            self.take_link_event(peer, event);
        }
        match input {
            Input::Clock(wall) => self.kept.handle_clock(wall, now),
            Input::Topology(topology) => {
                self.rules.handle_record(&topology.record);
                disk::handle_topology(self, &topology);
                self.take_topology(topology);
                self.review_rules();
            }
            Input::Joined => {
                self.kept.handle_joined(now);
                self.router.handle_joined(now);
            }
            Input::Rules(rules) => self.take_rules(&rules),
            Input::ClientRules(rules) => self.take_client_rules(rules),
            Input::Busy(is_busy) => self.router.slow_links().set_busy(is_busy),
            Input::Event { name, json } => self.router.handle_event(name, json, now),
            Input::Trace { id, topic } => self.router.handle_trace(id, topic, now),
            Input::Leaving => {
                disk::handle_leaving(self);
                self.services.handle_leaving(now);
                self.queues.handle_leaving(now);
            }
            Input::Withdrawal => {
                self.router.handle_withdrawal();
                self.services.handle_withdrawal();
                self.queues.handle_withdrawal();
            }
            Input::Timeout => self.take_timeout(),
            Input::LinkUp(peer) => {
                self.router.handle_link_up(peer, now);
                disk::handle_session(self, peer);
            }
            Input::LinkDown(peer) => self.router.handle_link_down(peer, now),
            Input::LinkRefused(peer) => self.router.handle_refused(peer, now),
            Input::LinkAccepted(peer) => self.router.handle_accepted(peer, now),
            Input::LinkClosed(peer) => self.router.handle_accepted_closed(peer),
            Input::LinkAlive(peer) => self.router.handle_link_alive(peer, now),
            Input::LinkHeard(_) | Input::LinkReceived(_) => {}
            Input::LinkWritten(peer) => self.router.handle_progress(peer, now),
            Input::LinkTook(peer, others) => self.router.handle_given(peer, others),
            Input::ClientOpened(client, kind) => self.open_client(client, kind),
            Input::ClientLossy(client) => self.router.slow_links().set_lossy(client, true),
            Input::ClientAcksLate(client) => self.router.handle_late_acks(client),
            Input::ClientClosed(client) => self.close_client(client),
            Input::ClientRetired(client) => self.retire_client(client),
            Input::ClientSent(client, messages) => self.take_messages(client, &messages),
            Input::ClientExceeded(client, excess, text) => self.take_excess(client, excess, text),
            Input::ClientAllowed(client, rule) => self.restrict(client, rule),
            Input::Unsubscribe(client, prefix) => self.unsubscribe(client, prefix),
            Input::TasksWritten(client, bytes) => self.queues.handle_written(client, bytes, now),
            Input::ClientAcked(client, number) => {
                self.router.handle_client_acked(client, number, now);
            }
            Input::ClientSilent(client) => self.router.handle_client_silent(client, now),
            Input::Unwritten { messages, bytes } => self.router.handle_unwritten(messages, bytes),
        }
    }

    /// A client subscribes to a prefix.
    pub fn subscribe(
        &mut self,
        client: ClientId,
        prefix: &[u8],
        now: Time,
    ) -> Result<(), SubscribeError> {
        self.enter(now);
        self.subscribe_allowed(client, prefix)
    }

    /// Gives the dead letters of a queue that this node owns to workers again. Returns their
    /// number.
    pub fn retry_dead(&mut self, queue: &Bytes, now: Time) -> usize {
        self.enter(now);
        self.queues.handle_retry(queue, now)
    }

    /// Applies an operator's change to this node's copy of a queue.
    pub fn operate(&mut self, queue: &Bytes, operation: Operation, now: Time) -> Operated {
        self.enter(now);
        self.queues.operate(queue, operation, now)
    }

    /// The kept messages of the topics with a prefix that this node owns, by name: those after a
    /// name, and at most `limit` or some MiB. If there are more, also returns the last name that
    /// was read.
    pub fn read_values(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        self.enter(now);
        self.kept.read(prefix, after, limit, now)
    }

    /// Whether some topics with this prefix can have kept messages.
    pub fn may_keep(&self, prefix: &[u8]) -> bool {
        self.router.queries().may_keep(prefix)
    }

    /// Explains who gets the messages of a topic.
    pub fn explain(&mut self, topic: &[u8], now: Time) -> pubsub::Explained {
        self.router.explain(topic, now)
    }

    /// When [`Input::Timeout`] is due.
    pub fn next_deadline(&self) -> Time {
        let services = self.services.next_deadline().unwrap_or(Time::MAX);
        let queues = self.queues.next_deadline().unwrap_or(Time::MAX);
        let kept = self.kept.next_deadline().unwrap_or(Time::MAX);
        let disk = disk::next_deadline(self).unwrap_or(Time::MAX);
        let others = services.min(queues).min(kept).min(disk);
        self.router.queries().next_deadline().min(others)
    }

    /// Whether this node has finished everything for clients and other nodes.
    pub fn is_drained(&self) -> bool {
        let requests = self.services.is_drained();
        let kept = self.kept.is_drained() && Disk::is_drained(self);
        self.router.queries().is_drained() && self.queues.is_drained() && kept && requests
    }

    fn take_timeout(&mut self) {
        let now = self.now;
        self.mesh.handle_timeout(now);
        self.share_mesh();
        let is_due = |deadline: Option<Time>| deadline.is_some_and(|at| at <= now);
        if self.router.queries().next_deadline() <= now {
            self.router.handle_timeout(now);
            self.review_rules();
        }
        if is_due(self.queues.next_deadline()) {
            let unacked = self.router.queries().in_transit();
            self.queues
                .note_in_transit(unacked.filter_map(|it| match it {
                    Carried::Queue(message) => Some(message),
                    _ => None,
                }));
            self.queues.handle_timeout(now);
        }
        if is_due(self.kept.next_deadline()) {
            self.kept.handle_timeout(now);
        }
        if is_due(self.services.next_deadline()) {
            self.services.handle_timeout(now);
        }
        disk::check(self);
    }
}

/// About the memory of all tasks, last values and waiting messages of a core.
pub fn held_bytes(core: &Core) -> usize {
    crate::queues::held_bytes(&core.queues) + core.kept.stats().bytes + core.router().held_bytes()
}
