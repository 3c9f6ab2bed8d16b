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
    /// Sets this node's rules and memory budgets, at the start or after its settings have changed.
    Rules(Rules<'a>),
    /// Publishes an event of this node to the clients that subscribe to the event's system topic.
    Event {
        /// The name of the event.
        name: &'a str,
        /// The whole event, as JSON.
        json: &'a [u8],
    },
    /// Sends a trace: a test message that shows the route of a topic, because every node on its way
    /// reports it.
    Trace {
        /// The id by which the nodes report this trace.
        id: u64,
        /// The trace takes the same route as a message with this topic.
        topic: &'a [u8],
    },
    /// The node begins to drain.
    Leaving,
    /// The drain nears its end. The node stops giving tasks and requests to its workers, and no
    /// longer waits for them to finish their tasks.
    Retiring,
    /// The last step of a drain: the node refuses new work from its clients, and each client is
    /// disconnected once it has got its pending messages.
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
    /// The driver has written bytes on the link to this peer, which counts as progress of the
    /// session.
    LinkWritten(Instance),
    /// The driver has passed this amount of requests, replies and tasks to the link to this peer.
    /// The core adds it to the peer's traffic counters.
    LinkTook(Instance, Amount),

    /// A client has connected, or a connected client now has another `ClientKind`.
    ClientOpened(ClientId, ClientKind),
    /// Sets the client's permission rule. `None` allows everything.
    ClientAllowed(ClientId, Option<Arc<ClientRule>>),
    /// The client has disconnected.
    ClientClosed(ClientId),
    /// Stops giving requests or tasks to this REP, ROUTER or PULL socket. It may finish those that
    /// it already has.
    ClientRetired(ClientId),
    /// The client has sent messages.
    ClientSent(ClientId, ClientMessages<'a>),
    /// The client has sent a message with too many bytes or frames. The `String` is an error text
    /// that explains the limit and the remedy.
    ClientExceeded(ClientId, &'a Excess, String),
    /// The client unsubscribes from a prefix.
    Unsubscribe(ClientId, &'a [u8]),
    /// The driver has written this many bytes of tasks to the client's socket.
    TasksWritten(ClientId, usize),
    /// How many segments of published messages the client's host has confirmed with TCP acks,
    /// counted from the first one that the driver took for this client. Only named clients need
    /// this input.
    ClientAcked(ClientId, u64),
    /// The client's host has stopped sending TCP acks, although data that was sent to it is still
    /// unacked.
    ClientSilent(ClientId),
    /// Counts messages that the driver took from the core for a client, but could not write to the
    /// socket before the client disconnected.
    Unwritten {
        /// The number of messages that were not written to the client's socket.
        messages: u64,
        /// The total size of the messages that were not written to the client's socket.
        bytes: usize,
    },

    /// Sets the wall clock, as the time since 1970. Pass it when the node starts, and with each
    /// `Input::Timeout`.
    Clock(Duration),
    /// Bytes have arrived on the link that this node dialed, if only a ping.
    LinkHeard(Instance),
    /// Bytes have arrived on the link that the peer dialed, if only a ping.
    LinkReceived(Instance),
    /// Whether the data thread is almost never idle. If so, a backlog for a peer may be this node's
    /// own fault, and does not prove that the link is slow. Before the first such input, no link
    /// counts as slow.
    Busy(bool),
    /// The memory limit of the process, if it has one.
    Memory(Option<usize>),
    /// Sets all `[[client]]` rules. The core uses them to limit the memory that restricted clients
    /// may fill with tasks and last values.
    ClientRules(&'a [ClientRule]),
    /// This publisher's socket drops messages while the node does not read from it, as a PUB socket
    /// does.
    ClientLossy(ClientId),
    /// The driver can only estimate this client's TCP acks ([`Input::ClientAcked`]), and reports
    /// them late. So the core must not wait for them before it delivers more messages to the
    /// client.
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
    /// The size limit and the overflow policy of a subscriber's queue, for topics without a queue
    /// rule.
    pub queue: QueueConfig,
    /// The memory budget of all subscribers' queues, in bytes.
    pub queue_budget: usize,
    /// The rules that give some topics their own size limit and overflow policy in a subscriber's
    /// queue.
    pub queue_rules: &'a [QueueRule],
    /// This node's rules for topics, which say for example which topics have last values.
    pub topics: &'a [TopicRule],
    /// The memory that last values may take, in bytes.
    pub kept_size: usize,
    /// Rules for services.
    pub services: &'a [ServiceRule],
    /// Rules for work queues.
    pub queues: &'a [WorkQueueRule],
}
