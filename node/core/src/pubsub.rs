//! Publish/subscribe: carries messages from the publishers' nodes to the subscribers' nodes,
//! once and in order. A slow subscriber can lose messages: see `subscribers/slow.rs`.
//!
//! [`Router`] is a pure state machine: pass one input (`handle_*` with the time), drain
//! [`Router::poll_output`], then wait for the next input or [`Router::next_deadline`]. It uses
//! no socket and no clock, so that thousands of seeded runs can test it.
//!
//! Three roles handle a message, each with its own type:
//!
//! - `Origin`: the publisher's node. It keeps the message until all interested nodes have it.
//! - `Owner`: matches the message against the subscriptions of all nodes, and sends it to each
//!   interested node in a session (`peers`). The origin does this itself, unless the topic has
//!   one order for all publishers.
//! - `Receiver`: a subscriber's node. It puts the message into its clients' queues.
//!
//! `Members` knows the other nodes, and `Subscriptions` this node's subscriptions. All of them
//! share a `Context`. [`Router`] takes the inputs and passes them to the roles.
//!
//! A *record* is a series of consecutive messages of one publisher, and a *batch* carries records
//! over a link. A *page* carries last values from their owner to a reader. A *watcher* is a
//! subscriber that asks for snapshots of last values. `timers.rs` lists all timers.
//!
//! The folders:
//!
//! - `router/`: further inputs of the router, and its queries.
//! - `publish/`: the origin and the owner.
//! - `remote/`: the subscriptions of other nodes, and the published messages that wait for them.
//! - `subscribers/`: the receiver, and the queues of its clients.
//! - `interest/`: the subscriptions and groups of this node's clients.
//! - `named/`: clients with connections to several nodes, of which one delivers.
//! - `catch_up/`: brings subscribers of topics with `keep` to the current values.

mod catch_up;
mod context;
mod interest;
mod limits;
mod named;
mod publish;
mod remote;
mod router;
mod stats;
mod subscribers;
mod system;
mod timers;

pub(crate) use self::catch_up::reader::Reader;
pub(crate) use self::interest::absent::no_credit_mark;
pub use self::interest::known::GroupState;
pub(crate) use self::interest::prefixes::PrefixIndex;
pub use self::interest::subscriptions::SubscribeError;
pub use self::limits::Limits;
pub(crate) use self::publish::acked::MISSED;
pub use self::publish::acked::message_key;
pub(crate) use self::publish::orders::Orders;
pub use self::publish::origin::Unreceived;
pub(crate) use self::publish::origin::{Guarded, Storing};
pub(crate) use self::publish::owner::for_each_message;
pub use self::publish::topics::TopicStats;
pub(crate) use self::publish::trace::NOBODY;
pub(crate) use self::router::FlushProgress;
pub use self::router::{Explained, Left, Router, Subscribed};
pub use self::stats::{ClientStats, DropReason, DropStage, LaneStats, PeerStats, Stats};
pub(crate) use self::subscribers::gates::MAX_SOURCES;
pub use self::subscribers::matcher::LAST_CLIENT;
pub use self::subscribers::queue::Segment;
pub use self::system::plain;
pub(crate) use self::system::{Mark, marked, subject};
pub use self::timers::READ_TICK;

/// A message in two parts: its topic, and the frames after the topic with their ZMTP headers.
pub type MessageParts<'a> = (&'a [u8], &'a [u8]);
