//! Edges and hubs. An edge is a mesh of its own, with one connection to the client port of a hub.
//!
//! To the driver, this uplink is a client at both ends. It carries *sessions*, each between one
//! node of the edge and the hub's node, with its own order and back-pressure (`stream`). A session
//! survives a short break. Its end loses no task and no value, because these wait in queues.
//!
//! Both ends use the patterns through *internal clients* (`context`). At the hub, these have the
//! rule of the connection, so an edge can do what its key could do as a client.

mod carriers;
mod context;
mod edge;
mod hub;
mod inbox;
mod interest;
mod lanes;
mod members;
mod pings;
mod requests;
mod steady;
mod stream;
mod terms;
mod timers;
mod topics;
mod waits;

use zmesh_zmtp::frames::FrameLimits;

use self::context::{Common, Context};
pub(crate) use self::edge::Edge;
pub use self::edge::UplinkStatus;
pub(crate) use self::hub::Hub;
use self::pings::Pings;
use self::timers::{REVIEW_PAUSE, REVIEW_PAUSE_PER_PREFIX};
pub use self::timers::{UPLINK_PING, UPLINK_PINGS, UPLINK_RESUMABLE};
use crate::base::{Base, Input};
use crate::clients::{ClientKind, ClientMessages, Segment};
use crate::mesh::{ClientId, Instance, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::wire::edges::clocks::nanos;
use crate::wire::edges::{Notice, Packet, encode};
use crate::wire::{Body, Carried};

/// The limits of a ZMTP message on an uplink. The largest message has the hub's rules.
pub const UPLINK_LIMITS: FrameLimits = FrameLimits {
    message_bytes: 4 << 20,
    frames: 1,
};

/// The name under which the nodes of an edge elect the holder of the uplink. It shares the election
/// of endpoints, but no endpoint has this address.
pub const UPLINK_ELECTION: &str = "uplink";

/// An edge reports at most this many aliases: the other names that its nodes are configured with.
const MAX_ALIASES: usize = 16;

/// A hub stops reading from an uplink while this many bytes wait to be written to that uplink.
const MAX_UNWRITTEN: usize = 16 << 20;

/// The settings of a node as a part of a hub or an edge.
#[derive(Clone, Debug)]
pub struct EdgeSettings {
    /// At an edge, the prefixes of the topics, queues and services that never cross the uplink.
    /// `None` at a hub. It does not change while the node runs.
    pub local: Option<Prefixes>,
    /// The name under which the other end of an uplink shows this edge or this node of a hub.
    pub name: String,
    /// The version of the program.
    pub version: String,
    /// The limits of clients' messages.
    pub limits: FrameLimits,
    /// The memory for the data of all sessions at a hub.
    pub budget: usize,
    /// Whether to compress data on uplinks. If unset, only data on slow lines is compressed.
    pub compresses: Option<bool>,
    /// Whether an edge refuses acked messages while its outbox is full.
    pub refuses_overflow: bool,
}

/// The error that ends a session or an uplink: the other side has broken the protocol, or the
/// session cannot keep its guarantees.
#[derive(Clone, Copy, Debug)]
struct Broken;

/// This node's role in a hub or an edge. Until it is configured, it intercepts none of the core's
/// inputs and outputs.
#[derive(Debug, Default)]
pub(crate) struct Edges(Option<Box<State>>);

#[derive(Debug)]
struct State {
    common: Common,
    role: Role,
}

#[derive(Debug)]
enum Role {
    Hub(Box<Hub>),
    Edge(Box<Edge>),
}

impl Edges {
    pub(crate) fn configure(&mut self, base: &mut Base, settings: EdgeSettings) {
        if let Some(edges) = &mut self.0 {
            edges.common.settings.compresses = settings.compresses;
            return;
        }
        let role = match settings.local.clone() {
            Some(local) => {
                base.patterns.queues.watch_outboxes(local.clone());
                base.patterns.router.set_edge();
                Role::Edge(Box::new(Edge::new(local, settings.name.clone())))
            }
            None => Role::Hub(Box::default()),
        };
        self.0 = Some(Box::new(State {
            common: Common::new(settings),
            role,
        }));
    }

    pub(crate) fn is_configured(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn set_ping(&mut self, every: Time) {
        if let Some(edges) = &mut self.0 {
            edges.common.pings = Pings::new(every);
        }
    }

    pub(crate) fn stay_at_hub_node(&mut self, base: &mut Base) {
        self.with_role(base, |role, context| {
            if let Role::Edge(edge) = role {
                edge.stay(context);
            }
        });
    }

    /// Stops reporting the edges that may have lost data, and returns their names.
    pub(crate) fn accept_loss(&mut self, base: &mut Base) -> Vec<String> {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => hub.accept_loss(context.now),
            Role::Edge(_) => Vec::new(),
        })
    }

    pub(crate) fn forget_edge(&mut self, base: &mut Base, name: &str) -> usize {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => hub.forget(context, name),
            Role::Edge(_) => 0,
        })
    }

    pub(crate) fn fetch_values(&mut self, base: &mut Base, prefix: &[u8]) -> bool {
        !self.with_role(base, |role, context| match role {
            Role::Hub(_) => false,
            Role::Edge(edge) => !edge.fetch_values(prefix, context.now),
        })
    }

    /// Whether a worker that gets no more tasks of the hub still has some.
    pub(crate) fn has_jobs_of_hub(&self) -> bool {
        self.edge().is_some_and(|it| it.proxies().has_jobs())
    }

    pub(crate) fn reaches_hub(&self) -> bool {
        self.edge().is_some_and(Edge::has_terms)
    }

    pub(crate) fn is_edge(&self) -> bool {
        self.edge().is_some()
    }

    /// Whether this is an edge that lacks the rules of its hub.
    pub(crate) fn awaits_hub_rules(&self) -> bool {
        self.edge().is_some_and(|it| !it.knows_hub())
    }

    pub(crate) fn hub(&self) -> Option<&Hub> {
        match &self.0.as_ref()?.role {
            Role::Hub(hub) => Some(hub),
            Role::Edge(_) => None,
        }
    }

    pub(crate) fn edge(&self) -> Option<&Edge> {
        match &self.0.as_ref()?.role {
            Role::Edge(edge) => Some(edge),
            Role::Hub(_) => None,
        }
    }

    fn with_role<T: Default>(
        &mut self,
        base: &mut Base,
        call: impl FnOnce(&mut Role, &mut Context<'_>) -> T,
    ) -> T {
        let Some(State { common, role }) = self.0.as_deref_mut() else {
            return T::default();
        };
        let now = base.context.now;
        call(role, &mut Context { base, common, now })
    }

    /// Sees each input first. Returns `true` if the input is consumed, so the patterns must not get
    /// it.
    pub(crate) fn intercept(&mut self, base: &mut Base, input: &Input<'_>) -> bool {
        self.with_role(base, |role, context| role.intercept(context, input))
    }

    /// Sees each output. Returns it, unless it is for an internal client.
    pub(crate) fn divert(&mut self, base: &mut Base, mut output: Output) -> Option<Output> {
        match &mut output {
            Output::Client(client)
            | Output::CloseClient(client)
            | Output::Denied(client, ..)
            | Output::Dropped(client, _)
            | Output::Slow(client, _)
                if client.is_internal() =>
            {
                let client = *client;
                self.with_role(base, |role, context| match role {
                    Role::Hub(hub) => hub.handle_output(context, client, output),
                    Role::Edge(edge) => {
                        edge.wake();
                        None
                    }
                })
            }
            Output::Grouped(messages) => {
                self.with_role(base, |role, context| {
                    if let Role::Edge(edge) = role {
                        edge.redirect_writes(context, messages);
                    }
                });
                Some(output)
            }
            _ => Some(output),
        }
    }

    /// Does the pending work, once all outputs are drained. Returns whether there was any.
    pub(crate) fn advance(&mut self, base: &mut Base) -> bool {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => {
                context.common.steady.watch(context.base, context.now);
                hub.advance(context)
            }
            Role::Edge(edge) => edge.advance(context),
        })
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        match &self.0.as_ref()?.role {
            Role::Hub(hub) => hub.next_deadline(),
            Role::Edge(edge) => edge.next_deadline(),
        }
    }

    pub(crate) fn handle_tick(&mut self, base: &mut Base) {
        self.with_role(base, |role, context| {
            context.common.members.handle_tick(context.base);
            match role {
                Role::Hub(hub) => hub.handle_tick(context),
                Role::Edge(edge) => edge.handle_tick(context),
            }
        });
    }

    /// A client is about to subscribe.
    pub(crate) fn note_subscription(&mut self, base: &mut Base, client: ClientId, prefix: &[u8]) {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => hub.note_change(),
            Role::Edge(edge) => edge.note_subscription(context, client, prefix),
        });
    }

    /// A durable subscriber joins or leaves a group. Returns whether the group is at the hub.
    pub(crate) fn set_member_at_hub(
        &mut self,
        base: &mut Base,
        client: ClientId,
        name: &[u8],
        joins: bool,
    ) -> bool {
        self.with_role(base, |role, _| match role {
            Role::Hub(_) => false,
            Role::Edge(edge) => edge.set_member(client, name, joins),
        })
    }

    /// The next packet for an uplink, or the next messages for a client, also from the hub.
    pub(crate) fn take_segment(&mut self, base: &mut Base, client: ClientId) -> Option<Segment> {
        self.with_role(base, |role, context| {
            if let Some(packet) = context.common.take_packet(client) {
                return Some(Segment::Replies(packet));
            }
            let own = context.base.take_segment(client);
            match role {
                Role::Hub(_) => own,
                Role::Edge(edge) => edge.take_segment(context, client, own),
            }
        })
    }

    pub(crate) fn is_unread_edge(&self, client: ClientId) -> bool {
        let unwritten = self.0.as_ref().and_then(|it| it.common.unwritten(client));
        unwritten >= Some(MAX_UNWRITTEN) && self.edge().is_none()
    }

    /// Whether a client has unfinished work across an uplink, or is an uplink with unfinished work.
    pub(crate) fn is_busy_with(&self, client: ClientId) -> bool {
        self.0.as_ref().is_some_and(|it| match &it.role {
            Role::Hub(hub) => hub.is_finishing(client),
            Role::Edge(edge) => edge.is_busy_with(client),
        })
    }

    pub(crate) fn is_drained(&self, base: &Base) -> bool {
        self.0.as_ref().is_none_or(|it| match &it.role {
            Role::Hub(hub) => hub.have_edges_moved(base.context.now),
            Role::Edge(edge) => edge.is_drained(base),
        })
    }

    /// Resends this node's notices about edges to a member with which a new session begins. They
    /// may have been lost with the previous session.
    pub(crate) fn repeat_notices(&mut self, base: &mut Base, peer: Instance) {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => hub.repeat_notices(context, peer),
            Role::Edge(edge) => {
                edge.handle_notice(context, peer, Notice::Repeat);
                context
                    .common
                    .members
                    .send(context.base, peer, Notice::Repeat);
            }
        });
    }

    pub(crate) fn next_notice(&mut self, peer: Instance, now: Time) -> Option<Carried> {
        let mut notice = self.0.as_mut()?.common.members.take(peer)?;
        if let Notice::Clock(readings) = &mut notice {
            readings.uptime = nanos(now);
        }
        Some(Carried::Edge(Body(encode(&notice).into())))
    }

    pub(crate) fn take_notice(&mut self, base: &mut Base, peer: Instance, bytes: &[u8]) {
        match postcard::from_bytes(bytes) {
            Ok(Notice::Gap(topics)) => {
                base.patterns
                    .router
                    .report_gap(&topics, ClientId::INTERNAL, base.context.now)
            }
            Ok(notice) => self.with_role(base, |role, context| match role {
                Role::Hub(hub) => hub.handle_notice(context, peer, notice),
                Role::Edge(edge) => edge.handle_notice(context, peer, notice),
            }),
            // Ignore a notice that cannot be decoded, because later releases may add new kinds.
            Err(_) => {}
        }
    }
}

impl Role {
    fn intercept(&mut self, context: &mut Context<'_>, input: &Input<'_>) -> bool {
        context.common.is_leaving |= matches!(input, Input::Leaving);
        context.common.is_retiring |= matches!(input, Input::Retiring);
        match (input, &mut *self) {
            (Input::ClientSent(client, messages), _)
                if context.common.unwritten(*client).is_some() =>
            {
                if self.take_packets(context, *client, messages).is_err() {
                    context.output(Output::CloseClient(*client));
                }
                return true;
            }
            (Input::ClientOpened(client, ClientKind::Uplink), role) => {
                context.common.connect(*client);
                match role {
                    Self::Hub(hub) => hub.connect(context, *client),
                    Self::Edge(edge) => edge.connect(context, *client),
                }
            }
            (Input::ClientClosed(client), role) if context.common.disconnect(*client) => match role
            {
                Self::Hub(hub) => hub.disconnect(context, *client),
                Self::Edge(edge) => edge.disconnect(context, *client),
            },
            (_, Self::Hub(hub)) => hub.observe(context, input),
            (_, Self::Edge(edge)) => return edge.intercept(context, input),
        }
        false
    }

    fn take_packets(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        messages: &ClientMessages<'_>,
    ) -> Result<(), Broken> {
        messages.spans.iter().try_for_each(|span| {
            let packet = Packet::decode(&messages.chunk.slice_ref(span.topic(messages.chunk)))
                .map_err(|_| Broken)?;
            match self {
                Self::Hub(hub) => hub.handle_packet(context, client, packet),
                Self::Edge(edge) => edge.handle_packet(context, client, packet),
            }
        })
    }
}

/// Schedules the next comparison of this mesh's subscriptions with those across the uplinks.
///
/// Invariant: the pause after a review grows with its work, so reviews take a small part of the
/// time.
#[derive(Debug, Default)]
struct Review {
    is_needed: bool,
    not_before: Time,
}

impl Review {
    fn deadline(&self) -> Option<Time> {
        self.is_needed.then_some(self.not_before)
    }

    fn is_due(&self, now: Time) -> bool {
        self.is_needed && self.not_before <= now
    }

    fn finish(&mut self, prefixes: usize, now: Time) {
        self.is_needed = false;
        self.not_before = now + REVIEW_PAUSE + REVIEW_PAUSE_PER_PREFIX * prefixes as u32;
    }
}
