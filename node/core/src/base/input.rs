//! The inputs of a node's core.

use std::sync::Arc;
use std::time::Duration;

use zmesh_zmtp::excess::Excess;

use crate::clients::{ClientKind, ClientMessages};
use crate::mesh::{ClientId, Instance, LinkEvent, Topology};
use crate::settings::{ClientRule, QueueConfig, QueueRule, ServiceRule, TopicRule, WorkQueueRule};
use crate::stats::Amount;

/// An input of the core. Inputs that can be refused or return something are methods of
/// `Core` instead.
#[derive(Debug)]
pub enum Input<'a> {
    /// The members or the ring have changed.
    Topology(Topology),
    /// This node has joined the mesh, even if some members have not answered its greeting.
    Joined,
    /// Some settings have changed.
    Rules(Rules<'a>),
    /// An event, for clients that subscribe to it.
    Event {
        /// The name of the event.
        name: &'a str,
        /// The whole event, as JSON.
        json: &'a [u8],
    },
    /// Sends a trace message, which every node on its way reports.
    Trace {
        /// The id by which the nodes report this trace.
        id: u64,
        /// The trace takes the same route as a message with this topic.
        topic: &'a [u8],
    },
    /// The node begins to drain.
    Leaving,
    /// The draining node stops giving tasks and requests to its workers, and no longer waits for
    /// running jobs.
    Retiring,
    /// The node is drained: its clients are disconnected once nothing waits for them.
    Withdrawal,
    /// The time of `Core::next_deadline` has come.
    Timeout,

    /// A link that this node dialed is up.
    LinkUp(Instance),
    /// The link that this node dialed is down.
    LinkDown(Instance),
    /// The peer's address refuses connections, or belongs to another process now.
    LinkRefused(Instance),
    /// A link that the peer dialed is up.
    LinkAccepted(Instance),
    /// The link that the peer dialed is down, and no newer one has replaced it.
    LinkClosed(Instance),
    /// The peer has answered a ping.
    LinkAlive(Instance),
    /// Something was written to the peer.
    LinkWritten(Instance),
    /// The link to this peer has taken this amount of requests, replies and tasks for sending.
    LinkTook(Instance, Amount),

    /// A client has connected, or its kind has changed.
    ClientOpened(ClientId, ClientKind),
    /// The client's permission rule, or `None` if everything is allowed.
    ClientAllowed(ClientId, Option<Arc<ClientRule>>),
    /// The client has disconnected.
    ClientClosed(ClientId),
    /// A REP, ROUTER or PULL socket gets no more work. It finishes what it has.
    ClientRetired(ClientId),
    /// The client has sent messages.
    ClientSent(ClientId, ClientMessages<'a>),
    /// The client has sent a message over the limits. The text explains the limit and the remedy.
    ClientExceeded(ClientId, &'a Excess, String),
    /// The client unsubscribes from a prefix.
    Unsubscribe(ClientId, &'a [u8]),
    /// This many bytes of tasks were written to the client.
    TasksWritten(ClientId, usize),
    /// The client's host has acked the segments of published messages up to this number: 1 is the
    /// first one that was taken from the core. Only named clients need this.
    ClientAcked(ClientId, u64),
    /// The client's host has stopped answering, although data waits for its TCP acks.
    ClientSilent(ClientId),
    /// These messages were taken from the core, but not written before their client disconnected.
    Unwritten {
        /// The number of unwritten messages.
        messages: u64,
        /// The size of the unwritten messages.
        bytes: usize,
    },

    /// The wall clock, as the time since 1970. Pass it at the start, and with each timeout.
    Clock(Duration),
    /// Bytes have arrived on the link that this node dialed, if only a ping.
    LinkHeard(Instance),
    /// Bytes have arrived on the link that the peer dialed, if only a ping.
    LinkReceived(Instance),
    /// Whether the data thread is almost never idle. Until the core gets this input, it treats no
    /// link as slow.
    Busy(bool),
    /// The memory limit of the process, if it has one.
    Memory(Option<usize>),
    /// The rules of all restricted clients.
    ClientRules(&'a [ClientRule]),
    /// The publisher drops messages when it is not read, as a PUB socket does.
    ClientLossy(ClientId),
    /// This client's TCP acks ([`Input::ClientAcked`]) are only estimated and come late, so they
    /// must not limit how much is written to it.
    ClientAcksLate(ClientId),
    /// How many nodes must have a task or value before its ack: 1, the default, or 2.
    MinCopies(u8),
}

impl Input<'_> {
    /// The peer and the event, if this input is about a link.
    pub(crate) fn link_event(&self) -> Option<(Instance, LinkEvent)> {
        match *self {
            Self::LinkUp(peer) => Some((peer, LinkEvent::Up)),
            Self::LinkDown(peer) => Some((peer, LinkEvent::Down)),
            Self::LinkRefused(peer) => Some((peer, LinkEvent::Refused)),
            Self::LinkAccepted(peer) => Some((peer, LinkEvent::Accepted)),
            Self::LinkClosed(peer) => Some((peer, LinkEvent::Closed)),
            Self::LinkHeard(peer) => Some((peer, LinkEvent::Heard)),
            Self::LinkReceived(peer) => Some((peer, LinkEvent::Received)),
            _ => None,
        }
    }
}

/// Settings that can change while a node runs.
#[derive(Clone, Copy, Debug)]
pub struct Rules<'a> {
    /// The default queue of a subscriber.
    pub queue: QueueConfig,
    /// The memory budget of all subscribers' queues, in bytes.
    pub queue_budget: usize,
    /// Queue rules, for some topics.
    pub queue_rules: &'a [QueueRule],
    /// Rules for topics.
    pub topics: &'a [TopicRule],
    /// The memory that last values may take, in bytes.
    pub kept_size: usize,
    /// Rules for services.
    pub services: &'a [ServiceRule],
    /// Rules for work queues.
    pub queues: &'a [WorkQueueRule],
}
