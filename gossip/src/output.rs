//! The outputs of the state machine.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use crate::id::NodeId;
use crate::packet::Refusal;

/// One output; see [`crate::Gossip::poll_output`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this packet, or drop it if it cannot be sent soon.
    Send {
        /// `host:port` of a gossip socket.
        to: String,
        /// The bytes.
        packet: Vec<u8>,
    },
    /// Look this seed's name up and hand the result to `handle_resolved`.
    Resolve {
        /// The seed as it was given, `name:port`.
        seed: String,
    },
    /// Something in `members()` has changed since it was read last.
    MembersChanged,
    /// The set of members that share the partitions has changed and is stable.
    View {
        /// Equal sets of instances have equal hashes.
        hash: u64,
        /// Sorted.
        ids: Vec<NodeId>,
    },
    /// The node knows the members of the cluster, or has found that it is alone. Occurs once.
    Joined {
        /// No other member is known.
        alone: bool,
    },
    /// A seed has refused this node.
    Refused {
        /// Address of the seed.
        by: String,
        /// The values of both sides.
        reason: Refusal,
    },
    /// This node has refused another one.
    RefusedOther {
        /// The other's name.
        name: String,
        /// The other's gossip address.
        address: String,
        /// The values of both sides.
        reason: Refusal,
    },
    /// An older process has this node's name: this one must stop.
    NameConflict {
        /// The other's gossip address.
        gossip: String,
        /// The other's client address.
        client: String,
    },
    /// Other members have confirmed that this node leaves, or were notified often enough.
    Departed,
    /// An event for the log.
    Event(Event),
}

/// A change of state, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new member was discovered.
    Discovered {
        /// Its name.
        name: String,
        /// Its gossip address.
        address: String,
    },
    /// A new process has replaced an older one with the same name.
    Restarted {
        /// Its name.
        name: String,
        /// Its gossip address.
        address: String,
    },
    /// A member has become suspect, because it did not answer.
    Suspected {
        /// Its name.
        name: String,
    },
    /// A member that was suspect or dead is alive.
    Recovered {
        /// Its name.
        name: String,
    },
    /// A member is dead.
    Died {
        /// Its name.
        name: String,
    },
    /// A member has left.
    Left {
        /// Its name.
        name: String,
    },
    /// This node was considered suspect or dead, and has refuted this.
    Refuted {
        /// Its new incarnation.
        incarnation: u64,
    },
    /// Another process has this node's name. This node keeps the name.
    NameContested {
        /// The other's gossip address.
        address: String,
    },
    /// This process was paused. All deadlines were extended.
    Stalled {
        /// For how long.
        gap: Duration,
    },
    /// The data thread of a member has a high lag.
    Lagging {
        /// Its name.
        name: String,
        /// How far.
        lag: Duration,
    },
    /// The member table is full.
    TableFull,
}
