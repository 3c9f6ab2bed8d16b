//! The messages between nodes about members, subscriptions and published messages.

use std::rc::Rc;

use bincode::{Decode, Encode};

use super::Instance;
use super::batch::Batch;
use super::catching_up::Page;
use super::gap::Gap;
use super::interest::Change;
use super::pace::{Pace, Policy};
use super::parts::Part;
use super::standby::ClientState;
use crate::kept::PartitionSet;
use crate::rules::MemberRules;

/// A message between two nodes. All except [`Message::Begin`] and [`Message::Ack`] have sequence
/// numbers.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    /// Begins a link: the sequence number of its next message.
    Begin {
        /// Sessions between two processes have rising epochs.
        epoch: u64,
        /// The number.
        next: u64,
    },
    /// Acks the peer's session up to a sequence number. It is sent back over the peer's link.
    Ack {
        /// The session's epoch.
        epoch: u64,
        /// The number.
        number: u64,
    },
    /// All subscriptions of the sender, which expects an answer.
    Greeting {
        /// The sender's membership record.
        record: Vec<u8>,
        /// The version of the subscriptions.
        version: u64,
        /// Whether the sender knows the receiver's subscriptions.
        knows: bool,
        /// The subscriptions. The greetings of all peers share one list.
        prefixes: Rc<Vec<Vec<u8>>>,
    },
    /// The answer to a greeting.
    Answer {
        /// The version that the greeting had.
        version: u64,
        /// Whether the sender has joined the mesh itself.
        joined: bool,
        /// Other members that it knows.
        members: Vec<Named>,
    },
    /// Changes of the subscriptions since the last greeting or interest.
    Interest {
        /// The version after the changes.
        version: u64,
        /// Prefixes added (`true`) or removed, in order.
        changes: Vec<Change>,
    },
    /// Messages on topics with one order, for the receiver to match as their owner.
    Publish(Batch),
    /// Messages for the receiver's clients.
    Deliver(Batch),
    /// A part of a batch that is large.
    Part(Part),
    /// Reports to an origin that messages are done: all interested nodes have them.
    Done {
        /// The partition of each record, its last sequence number, and how many nodes got it.
        records: Vec<(u16, u64, u32)>,
    },
    /// These publishers have to wait, because queues with the policy `block` are full. The list
    /// replaces the previous one.
    Pause {
        /// Numbers of the publishers' connections at the receiver.
        publishers: Vec<u32>,
        /// The queues are so far over their limits that new publishers have to wait, too.
        is_full: bool,
    },
    /// About clients that are connected to both nodes.
    Clients(Vec<ClientState>),
    /// Kept messages for a new subscriber.
    Page(Page),
    /// The rules of the sender, or of other members.
    Rules(Vec<MemberRules>),
    /// The values of these partitions of the sender have changed by a merge. Subscribers may lack
    /// them.
    Merged(PartitionSet),
    /// The state of the sender.
    Pace {
        /// The state.
        pace: Pace,
        /// The policies of its subscribers' queues, if they are new.
        policies: Option<Vec<Policy>>,
    },
    /// Takes the place of messages that were dropped, because the link is slow.
    Gap(Gap),
}

/// A member, as another one knows it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Named {
    /// Which process.
    pub instance: Instance,
    /// Its membership record.
    pub record: Vec<u8>,
    /// For how many milliseconds it has accepted nothing. Without this, nodes that join one after
    /// the other would keep naming a dead member to each other.
    pub silent_ms: u32,
}
