//! Edges and hubs. An edge is a mesh of its own, with one connection to the client port of a hub:
//! the uplink.
//!
//! At both ends, the driver treats the uplink as a client. It carries *uplink sessions*, each
//! between one node of the edge and the hub's node, with its own order and back-pressure (see
//! `stream`). An uplink session survives a short break of the connection. Even its end loses no
//! task and no value, because these wait in queues.
//!
//! Both ends use the patterns through *internal clients* (see `context`). At the hub, these have
//! the permission rule of the uplink's connection. So an edge has the same rights as an ordinary
//! client with the same credentials.

mod carriers;
mod context;
mod edge;
mod hub;
mod inbox;
mod interest;
mod lanes;
mod members;
mod own_topics;
mod pings;
mod requests;
mod steady;
mod stream;
mod terms;
mod timers;
mod topics;
mod usage;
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
use crate::memory::Usage;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::wire::edges::clocks::nanos;
use crate::wire::edges::{Notice, Packet, encode};
use crate::wire::{Body, Carried};

/// The size limits of a ZMTP message on an uplink. They must fit the largest such message, in which
/// a hub sends its rules to an edge.
pub const UPLINK_LIMITS: FrameLimits = FrameLimits {
    message_bytes: 4 << 20,
    frames: 1,
};

/// The name under which the nodes of an edge elect the one that connects to the hub. The election
/// is the same as for endpoints with `failover`, and this name takes the place of an address. No
/// real endpoint has it.
pub const UPLINK_ELECTION: &str = "uplink";

/// If the nodes of an edge are configured with different names for that edge, it reports at most
/// this many of the extra names to its hub.
const MAX_ALIASES: usize = 16;

/// A hub stops reading from an uplink while this many bytes wait to be written to that uplink.
const MAX_UNWRITTEN: usize = 16 << 20;

/// The settings of a node as a part of a hub or an edge.
#[derive(Clone, Debug)]
pub struct EdgeSettings {
    /// At an edge, the prefixes of the topics, queues and services that never cross the uplink.
    /// `None` at a hub. It does not change while the node runs.
    pub local: Option<Prefixes>,
    /// The name of this edge, or of this hub node. The other end of an uplink shows it to
    /// operators.
    pub name: String,
    /// The version of zmesh that this node runs.
    pub version: String,
    /// The most bytes and frames that a client's message may have. A hub applies the same limits to
    /// messages from its edges.
    pub limits: FrameLimits,
    /// How many bytes a hub node may buffer for all its uplink sessions together.
    pub budget: usize,
    /// Whether to compress data on uplinks. With `None`, data is compressed only if the connection
    /// is slow.
    pub compresses: Option<bool>,
    /// Whether an edge refuses acked messages while its outbox is full.
    pub refuses_overflow: bool,
}

/// The error that ends an uplink session or a whole uplink. Either the other end has violated the
/// protocol, or the uplink session can no longer keep its delivery guarantees.
#[derive(Clone, Copy, Debug)]
struct Broken;

/// The state of this node as a part of a hub or of an edge. Until `Edges::configure` is called, it
/// is empty, and lets all inputs and outputs of the core pass unchanged.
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
    /// Makes this node part of a hub or of an edge, as `settings` say. A later call changes only
    /// whether uplinks are compressed.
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

    pub(crate) fn limit_moves(&mut self, base: &mut Base, until: Time) {
        self.with_role(base, |role, _| {
            if let Role::Hub(hub) = role {
                hub.limit_moves(until);
            }
        });
    }

    /// Clears this hub node's warnings about edges that may have lost data, because an operator has
    /// accepted the loss. Returns the names of these edges.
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
        let at_edge = self.with_role(base, |role, context| match role {
            Role::Hub(_) => None,
            Role::Edge(edge) => Some(edge.fetch_values(prefix, context.now)),
        });
        // Only an edge can lack values.
        at_edge.unwrap_or(true)
    }

    /// How many workers at this draining edge node may still have unfinished tasks from the hub.
    pub(crate) fn jobs_of_hub(&self) -> usize {
        self.edge().map_or(0, |it| it.proxies().with_jobs())
    }

    pub(crate) fn unmoved(&self) -> usize {
        self.hub().map_or(0, Hub::unmoved)
    }

    pub(crate) fn reaches_hub(&self) -> bool {
        self.edge().is_some_and(Edge::has_terms)
    }

    pub(crate) fn is_edge(&self) -> bool {
        self.edge().is_some()
    }

    /// Whether this node belongs to an edge, and does not know its hub's topic rules yet.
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

    /// Lets the hub or edge handle an input of the core before the patterns do. Returns `true` if
    /// the input is consumed, so that the patterns must not get it.
    pub(crate) fn intercept(&mut self, base: &mut Base, input: &Input<'_>) -> bool {
        self.with_role(base, |role, context| role.intercept(context, input))
    }

    /// Lets the hub or edge handle an output of the core before the driver does. Returns the output
    /// for the driver, or `None` if it only concerned an internal client.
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

    /// Lets the hub or edge move pending data between its uplink sessions and the patterns. Call it
    /// when the core has no outputs left. Returns whether it did anything, in which case there may
    /// be new outputs.
    pub(crate) fn advance(&mut self, base: &mut Base) -> bool {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => {
                context.common.steady.detect_jump(context.base, context.now);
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

    /// Schedules an update of the prefixes that this mesh requests across its uplinks. Call it just
    /// before `client` subscribes to `prefix`.
    pub(crate) fn note_subscription(&mut self, base: &mut Base, client: ClientId, prefix: &[u8]) {
        self.with_role(base, |role, context| match role {
            Role::Hub(hub) => hub.note_change(),
            Role::Edge(edge) => edge.note_subscription(context, client, prefix),
        });
    }

    /// At an edge, joins or leaves the hub's group `name` on behalf of a SUB socket. Returns
    /// `false` and does nothing if the group belongs to this mesh itself.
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

    /// Takes the next bytes to write to `client`. If the client is an uplink, that is its next
    /// packet. Any other client gets its next messages, which at an edge include those from the
    /// hub.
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
        unwritten.is_some_and(|bytes| bytes >= MAX_UNWRITTEN) && !self.is_edge()
    }

    /// The memory of the uplinks, if this node belongs to a hub.
    pub(crate) fn table(&self) -> Option<Usage> {
        let State { common, role } = self.0.as_deref()?;
        let Role::Hub(hub) = role else { return None };
        let budget = common.settings.budget;
        Some(Usage::new("uplinks", hub.memory(common), budget))
    }

    /// Whether a client still has unfinished work, such as requests or tasks, across an uplink. If
    /// `client` is itself an uplink, whether such work is still being finished on it.
    pub(crate) fn is_busy_with(&self, client: ClientId) -> bool {
        self.0.as_ref().is_some_and(|state| match &state.role {
            Role::Hub(hub) => hub.is_finishing(client),
            Role::Edge(edge) => edge.is_busy_with(client),
        })
    }

    pub(crate) fn is_drained(&self, base: &Base) -> bool {
        self.0.as_ref().is_none_or(|state| match &state.role {
            Role::Hub(hub) => hub.have_edges_moved(base),
            Role::Edge(edge) => edge.is_drained(base),
        })
    }

    /// Resends what this node has told `peer`, a member of its own mesh, about edges and uplinks.
    /// Call it when a new session to the peer begins, because these messages may have been lost
    /// with the previous one.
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

    /// Decodes a notice from another node of this mesh, and passes it to the hub or edge. A gap
    /// goes straight to the router.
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
    /// Sees each input before the patterns do. Returns `true` if the input is fully handled, so
    /// that the patterns must not get it.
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

/// Schedules the next review, in which a node updates the prefixes that it requests across its
/// uplinks to match its mesh's subscriptions.
///
/// Invariant: the pause after a review grows with the number of prefixes examined, so reviews take
/// only a small share of the node's time.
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
