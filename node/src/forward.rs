//! The forwarding core: it carries messages from the publishers' nodes to the subscribers' nodes,
//! once and in order. A slow subscriber can lose messages: see `slow`.
//!
//! [`Router`] is a pure state machine: pass one input (`handle_*` with the time), drain
//! [`Router::poll_output`], then wait for the next input or [`Router::next_deadline`]. It uses no
//! socket and no clock, so that thousands of seeded runs can test it.
//!
//! Three roles handle a message, each with its own type:
//!
//! - `Origin`: the publisher's node. It keeps the message until all interested nodes have it.
//! - `Owner`: matches the message against the subscriptions of all nodes, and sends it to each
//!   interested node in a session (`session`). The origin does this itself, unless the topic has
//!   one order for all publishers.
//! - `Receiver`: a subscriber's node. It puts the message into its clients' queues.
//!
//! `Members` knows the other nodes, and `Subscriptions` this node's subscriptions. All of them
//! share a `Context`. [`Router`] takes the inputs and passes them to the roles.

mod acked;
mod batch;
mod batches;
mod blocked;
mod budgets;
mod catching_up;
mod client;
mod clients;
mod compact;
mod context;
mod delivered;
mod digest;
mod due;
mod explain;
mod flight;
mod followed;
mod gap;
mod gather;
pub mod groups;
mod held;
mod in_flight;
mod interest;
mod joining;
mod keeping;
mod lane;
mod latest;
mod left;
mod limits;
mod links;
mod liveness;
mod members;
mod message;
mod missed;
mod orders;
mod origin;
mod outbox;
mod outgoing;
mod owner;
mod pace;
mod partitions;
mod parts;
mod peers;
mod positions;
mod prefixes;
mod queries;
mod queue;
mod received;
mod receiver;
mod refresh;
mod room;
mod router;
mod rules;
mod session;
mod slow;
mod slow_links;
mod stalled;
mod standby;
mod stats;
mod subscriptions;
mod system;
mod times;
mod topics;
mod topology;
mod trace;
mod track;

pub(crate) use acked::MISSED;
pub use acked::{PublishError, Receipt, message_key};
pub(crate) use batch::RESENT;
pub use batch::{Batch, DIRECT, Header};
pub use catching_up::Page;
pub use clients::LAST_CLIENT;
pub(crate) use compact::compact;
pub(crate) use delivered::REMEMBERED;
pub(crate) use delivered::RESTRICTED_KEY;
pub use explain::Explained;
pub use gap::Gap;
pub use interest::MAX_PREFIX_BYTES;
pub use left::{Amount, Left};
pub use limits::Limits;
pub use links::BadMessage;
pub use message::{Message, Named};
pub(crate) use orders::Orders;
pub(crate) use owner::for_each_message;
pub use pace::{Pace, Policy};
pub use parts::Part;
pub(crate) use prefixes::PrefixIndex;
pub use queries::Queries;
pub use queue::Segment;
pub use router::Router;
pub use slow::Slow;
pub(crate) use standby::is_name;
pub use standby::{Claim, ClientState};
pub use stats::{ClientStats, DropReason, DropStage, LaneStats, PeerStats, Stats};
pub use subscriptions::SubscribeError;
pub(crate) use system::{DENIED_TOPIC, Mark, asks_for, marked, plain, subject};
pub use times::Times;
pub use topics::TopicStats;
pub use topology::{Peer, Ring, Topology};
pub use trace::Hop;
pub use track::Position;

pub use crate::output::Output;

use std::time::Duration;

/// One process of a node: its random `nonce`. A restarted node is another instance.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode,
)]
pub struct Instance(pub u64);

/// A client connection, unique among the open ones of the process: 1 to [`LAST_CLIENT`].
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode,
)]
pub struct ClientId(pub u32);

/// Time since an arbitrary start.
pub type Time = Duration;
