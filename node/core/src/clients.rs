//! The clients of a node. Passes messages between each client and the patterns that its socket type
//! uses.

pub(crate) mod answers;
pub(crate) mod cancelling;
mod commands;
mod members;
mod notices;
mod pacing;
pub(crate) mod pushing;
mod reading;
mod replies;
mod rights;
mod timers;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::excess::Excess;
use zmesh_zmtp::frames::Span;
use zmesh_zmtp::parts::Parts;

use self::answers::refuse;
use self::members::Members;
use self::notices::Notices;
use self::pacing::Pacing;
use self::pushing::Enveloped;
use self::replies::Replies;
use self::rights::Rights;
use crate::command::Command;
use crate::mesh::{ClientId, Mesh, Time};
use crate::output::Output;
use crate::patterns::Patterns;
use crate::patterns::context::Context;
use crate::services::Socket;
use crate::settings::Right;
use crate::values::protection::REFUSAL;
use crate::{command, pubsub};

/// The kind of a client. The node's `clients/socket_types.rs` assigns one to each socket type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientKind {
    /// A PUB or XPUB socket.
    Publisher,
    /// A SUB or XSUB socket.
    Subscriber,
    /// A SUB or XSUB socket at an endpoint with `group`. It subscribes as a member of the named
    /// group.
    Member(Bytes),
    /// A PUSH socket, which sends tasks.
    Pusher,
    /// A PULL socket that gets the tasks of this queue. The client chooses the queue by the port
    /// that it connects to, or by `ZMQ_PLAIN_USERNAME`.
    Puller(Bytes),
    /// A DEALER socket. It sends commands, so it can use every pattern.
    Dealer,
    /// A REQ socket, which sends one request at a time.
    Req,
    /// A REP socket that answers the requests of this service. The client chooses the service by
    /// the port that it connects to, or by `ZMQ_PLAIN_USERNAME`.
    Rep(Bytes),
    /// A REP socket that has connected to this node, and may send a late reply over its next
    /// connection.
    ReconnectingRep {
        /// The name of the service.
        service: Bytes,
        /// Whether the envelope of each request has its id. libzmq and its ports return any
        /// envelope, but chumak accepts only an empty one.
        has_ids: bool,
    },
    /// A REQ or DEALER socket at an endpoint. All its messages are requests to one service.
    Requester {
        /// The name of the service.
        service: Bytes,
        /// Whether the client's requests have a deadline, and get an error reply if they fail.
        errors: bool,
    },
    /// A ROUTER socket that works for a service, at an endpoint that this node binds. With a credit
    /// above 1, each request begins with its request id.
    Router {
        /// The name of the service.
        service: Bytes,
        /// How many unanswered requests the ROUTER socket may have at a time.
        credit: u32,
    },
    /// One of the connections that an endpoint dials to a worker's ROUTER socket. Each serves one
    /// requester, so the driver must open another when this one gets its first request.
    DialedRouter {
        /// The name of the service.
        service: Bytes,
        /// The limit on unanswered requests, summed over all connections to the ROUTER socket.
        credit: u32,
        /// The id under which all connections to the ROUTER socket count as one worker. It differs
        /// from the ids of all real clients.
        worker: ClientId,
    },
    /// The connection between an edge and its hub, at either end.
    Uplink,
}

impl ClientKind {
    /// Whether a client of this kind sends messages but gets none.
    pub fn only_sends(&self) -> bool {
        matches!(self, Self::Publisher | Self::Pusher)
    }

    /// Whether a client of this kind gets only tasks, and cannot report them as done or failed.
    pub fn pulls(&self) -> bool {
        matches!(self, Self::Puller(_) | Self::Member(_))
    }

    /// Whether the client is a SUB or XSUB socket.
    pub fn subscribes(&self) -> bool {
        matches!(self, Self::Subscriber | Self::Member(_))
    }

    /// Whether a client of this kind sends or answers requests.
    pub fn uses_requests(&self) -> bool {
        matches!(self, Self::Dealer | Self::Req | Self::Requester { .. }) || self.only_replies()
    }

    /// Whether the client is a REP or ROUTER socket.
    pub fn only_replies(&self) -> bool {
        matches!(
            self,
            Self::Rep(_)
                | Self::ReconnectingRep { .. }
                | Self::Router { .. }
                | Self::DialedRouter { .. }
        )
    }
}

/// Messages that a client has sent.
#[derive(Clone, Copy, Debug)]
pub struct ClientMessages<'a> {
    /// The routing id of the client's socket, or a unique id if the socket has none.
    pub identity: &'a [u8],
    /// The bytes that were read from the client's connection, which contain the messages.
    pub chunk: &'a Bytes,
    /// The positions of the messages in `chunk`.
    pub spans: &'a [Span],
}

/// Whole messages for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    /// Messages that match the client's subscriptions.
    Published(pubsub::Segment),
    /// Messages from the client's reply queue: requests, replies, acks and errors.
    Replies(Bytes),
    /// Tasks for a worker. If the worker sends no reports, they count as done once they are written
    /// to its socket: see [`Input::TasksWritten`](crate::core::Input::TasksWritten).
    Tasks(Bytes),
}

impl Segment {
    /// The encoded messages, ready to be written to the client's socket.
    pub fn bytes(&self) -> &Bytes {
        match self {
            Self::Published(segment) => &segment.bytes,
            Self::Replies(bytes) | Self::Tasks(bytes) => bytes,
        }
    }
}

/// The connected clients of a node, with their kinds, rights and reply queues.
///
/// Invariant: each client in this table is also registered with the router, and with the patterns
/// that its kind uses. Its messages and tasks reach a pattern only if its rights allow that.
#[derive(Debug)]
pub(crate) struct Clients {
    kinds: HashMap<ClientId, ClientKind, FixedState>,
    rights: Rights,
    members: Members,
    /// At an edge, the clients that have sent `$zmesh.notices`. At a hub, the internal clients that
    /// act for such clients of an edge.
    notified_at_edge: BTreeSet<ClientId>,
    notices: Notices,
    replies: Replies,
    pub(crate) pacing: Pacing,
}

impl Clients {
    /// Creates an empty table of clients. A client is disconnected when its reply queue reaches
    /// `reply_bytes`.
    pub(crate) fn new(reply_bytes: usize) -> Self {
        Self {
            kinds: HashMap::default(),
            rights: Rights::default(),
            members: Members::default(),
            notified_at_edge: BTreeSet::new(),
            notices: Notices::default(),
            replies: Replies::new(reply_bytes),
            pacing: Pacing::default(),
        }
    }

    pub(crate) fn replies(&self) -> &Replies {
        &self.replies
    }

    pub(crate) fn replies_mut(&mut self) -> &mut Replies {
        &mut self.replies
    }

    /// Checks whether this node can ack tasks and messages. If that has changed, tells the clients
    /// that have asked for notices.
    pub(crate) fn announce_state(&mut self, mesh: &Mesh) {
        self.notices.handle_mesh(&mut self.replies, mesh);
    }

    /// Tells the clients that have asked for notices that this node is about to stop.
    pub(crate) fn announce_leaving(&mut self) {
        self.notices.handle_leaving(&mut self.replies);
    }

    pub(crate) fn kind_of(&self, client: ClientId) -> Option<&ClientKind> {
        self.kinds.get(&client)
    }

    pub(crate) fn rights_mut(&mut self) -> &mut Rights {
        &mut self.rights
    }

    pub(crate) fn members_mut(&mut self) -> &mut Members {
        &mut self.members
    }

    pub(crate) fn note_notices_at_edge(&mut self, client: ClientId) {
        self.notified_at_edge.insert(client);
    }

    /// Whether the answer to this client's joining of a group should say if the group is `new` or
    /// `continued`. That applies only to clients that have asked for notices.
    pub(crate) fn wants_continuity(&self, client: ClientId) -> bool {
        self.notices.has_asked(client) || self.notified_at_edge.contains(&client)
    }

    pub(crate) fn notices(&self) -> &Notices {
        &self.notices
    }

    pub(crate) fn notices_mut(&mut self) -> &mut Notices {
        &mut self.notices
    }

    pub(crate) fn is_idle(&self, patterns: &Patterns, client: ClientId) -> bool {
        let is_publisher = self.kinds.get(&client) == Some(&ClientKind::Publisher);
        let published = is_publisher || patterns.router.has_published_all(client);
        let is_free = patterns.router.is_free(client) && !patterns.queues.is_awaited_by(client);
        is_free && published && patterns.services.is_idle(client) && patterns.queues.is_idle(client)
    }

    /// Takes the next segment to write to a client. For a client that can get both, replies come
    /// before tasks.
    pub(crate) fn take_segment(
        &self,
        patterns: &mut Patterns,
        client: ClientId,
        now: Time,
    ) -> Option<Segment> {
        match self.kinds.get(&client)? {
            ClientKind::Publisher | ClientKind::Subscriber | ClientKind::Pusher => {
                let segment = patterns.router.take_segment(client, now)?;
                return Some(Segment::Published(segment));
            }
            _ => {}
        }
        if let Some(replies) = self.replies.take_segment(client) {
            patterns.services.handle_read(client, now);
            return Some(Segment::Replies(replies));
        }
        patterns.queues.take_segment(client).map(Segment::Tasks)
    }

    /// Registers a client with the router, and with the messaging pattern that its kind uses.
    pub(crate) fn open(
        &mut self,
        patterns: &mut Patterns,
        client: ClientId,
        kind: ClientKind,
        now: Time,
    ) {
        let services = &mut patterns.services;
        let queues = &mut patterns.queues;
        if self.kinds.insert(client, kind.clone()).is_none() {
            patterns.router.handle_client_opened(client);
        }

        let mut open_replies = || self.replies.open(client);
        match kind {
            ClientKind::Publisher | ClientKind::Subscriber | ClientKind::Uplink => {}
            ClientKind::Member(group) => self.members.open(client, group),
            ClientKind::Pusher => queues.handle_pusher_opened(client),
            ClientKind::Puller(queue) => {
                queues.handle_puller_opened(client, queue, now);
            }
            ClientKind::Dealer => services.open_dealer(client, open_replies()),
            ClientKind::Req => services.open_req(client, open_replies()),
            ClientKind::Rep(service) => {
                services.open_worker(client, open_replies(), Socket::Rep, service, 1, now);
            }
            ClientKind::ReconnectingRep { service, has_ids } => {
                let socket = Socket::ReconnectingRep { has_ids };
                services.open_worker(client, open_replies(), socket, service, 1, now);
            }
            ClientKind::Requester { service, errors } => {
                services.open_requester(client, open_replies(), service, errors);
            }
            ClientKind::DialedRouter {
                service,
                credit,
                worker,
            } => services.open_worker(
                client,
                open_replies(),
                Socket::Dialed(worker),
                service,
                credit,
                now,
            ),
            ClientKind::Router { service, credit } => {
                services.open_worker(client, open_replies(), Socket::Router, service, credit, now);
            }
        }

        let rule = self.rights.rule_of(client).cloned();
        let name = rule.as_ref().map(|it| it.name.as_str());
        patterns.router.handle_share(client, name);
        services.handle_client_rule(client, rule);
    }

    pub(crate) fn retire(&self, patterns: &mut Patterns, client: ClientId, now: Time) {
        match self.kinds.get(&client) {
            Some(kind) if kind.only_replies() => patterns.services.handle_retired(client, now),
            Some(ClientKind::Puller(queue)) => patterns.queues.handle_retired(client, queue, now),
            Some(ClientKind::Member(_)) => {
                for queue in self.members.queues_of(client) {
                    patterns.queues.handle_retired(client, queue, now);
                }
            }
            _ => {}
        }
    }

    /// Forgets a client, and tells the messaging patterns that it has used. Ignores an unknown
    /// client.
    pub(crate) fn close(&mut self, patterns: &mut Patterns, client: ClientId, now: Time) {
        let Some(kind) = self.kinds.remove(&client) else {
            return;
        };

        patterns.router.handle_client_closed(client, now);
        self.rights.handle_closed(client);
        patterns.queues.pushes_mut().set_name(client, None);
        self.members.close(client);
        self.replies.close(client);
        self.pacing.forget(client);
        self.notified_at_edge.remove(&client);
        self.notices.handle_closed(client);

        match kind {
            ClientKind::Publisher | ClientKind::Subscriber | ClientKind::Uplink => {}
            ClientKind::Pusher => patterns.queues.handle_pusher_closed(client),
            ClientKind::Puller(_) | ClientKind::Member(_) => {
                patterns.queues.handle_client_closed(client, now);
            }
            ClientKind::Dealer
            | ClientKind::Req
            | ClientKind::Rep(_)
            | ClientKind::ReconnectingRep { .. }
            | ClientKind::Requester { .. }
            | ClientKind::Router { .. }
            | ClientKind::DialedRouter { .. } => {
                patterns.services.handle_client_closed(client, now);
                patterns.queues.handle_pusher_closed(client);
                patterns.queues.handle_client_closed(client, now);
            }
        }
    }

    /// Passes a client's messages to the messaging pattern that its kind uses. Publications and
    /// pushes that the client has no right to send are left out.
    pub(crate) fn handle_messages(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        client: ClientId,
        messages: &ClientMessages<'_>,
    ) {
        let ClientMessages { chunk, spans, .. } = *messages;
        let rights = &self.rights;
        let now = context.now;
        match self.kinds.get(&client) {
            Some(ClientKind::Publisher) => {
                let mut spans = rights.permitted(context, client, Right::Publish, chunk, spans);
                let has_refused = context
                    .protection
                    .filter(&patterns.router, chunk, &mut spans);
                if has_refused {
                    context
                        .outputs
                        .push_back(Output::Dropped(client, REFUSAL.into()));
                }
                patterns
                    .router
                    .handle_publish(&mut context.sessions, client, chunk, &spans, now);
            }
            Some(ClientKind::Pusher) => {
                let spans = rights.permitted(context, client, Right::Push, chunk, spans);
                let wrong = patterns.queues.handle_pushes(client, chunk, &spans, now);
                let dropped = wrong.map(|text| Output::Dropped(client, text));
                context.outputs.extend(dropped);
            }
            Some(kind @ (ClientKind::Dealer | ClientKind::Req)) => {
                let is_req = *kind == ClientKind::Req;
                self.handle_commands(context, patterns, client, is_req, messages);
            }
            // Pass these messages straight to `services`. Such clients send only requests or
            // replies, even if a payload looks like a command.
            Some(
                ClientKind::Rep(_)
                | ClientKind::ReconnectingRep { .. }
                | ClientKind::Requester { .. }
                | ClientKind::Router { .. }
                | ClientKind::DialedRouter { .. },
            ) => {
                for span in spans {
                    patterns
                        .services
                        .handle_client_message(client, chunk, span, now);
                }
            }
            Some(
                ClientKind::Subscriber
                | ClientKind::Puller(_)
                | ClientKind::Member(_)
                | ClientKind::Uplink,
            )
            | None => {}
        }
    }

    /// Handles a client's message that was dropped for having too many bytes or frames. A REQ or
    /// DEALER socket gets the error `text`, in the format of the answer that it expects.
    pub(crate) fn handle_excess(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        client: ClientId,
        excess: &Excess,
        text: String,
    ) {
        let services = &mut patterns.services;
        let queues = &mut patterns.queues;
        let head = &excess.head;
        let now = context.now;
        match self.kinds.get(&client) {
            Some(kind) if kind.only_replies() => {
                return services.handle_excess(client, excess, text, now);
            }
            Some(ClientKind::Requester { .. }) => {
                services.handle_excess(client, excess, text.clone(), now);
            }
            Some(kind @ (ClientKind::Dealer | ClientKind::Req)) => {
                let is_req = *kind == ClientKind::Req;
                if let Some(push) = Enveloped::parse(head, &excess.span, is_req) {
                    return push.refuse_excess(&mut self.replies, client, &text);
                }
                let (address, content) = Address::take(head, &excess.span);
                if command::is_about_requests(content.topic(head)) {
                    return services.handle_excess(client, excess, text, now);
                }
                let id = match Command::parse(&Parts::of(head, &content)) {
                    Ok(Command::Publish { id, .. }) => id,
                    Ok(_) => Bytes::new(),
                    Err(wrong) => wrong.id,
                };
                return refuse(&mut self.replies, client, &address, &text, &id);
            }
            Some(ClientKind::Publisher) => patterns.router.handle_excess(),
            Some(ClientKind::Pusher) => queues.handle_excess(),
            _ => {}
        }

        context.outputs.push_back(Output::Dropped(client, text));
    }
}
