//! An async client of zmesh, on tokio and without libzmq. It sends the same frames as any ZeroMQ
//! program, and handles keys, failover, resends and progress reports.
//!
//! ```no_run
#![doc = include_str!("../examples/worker.rs")]
//! ```
//!
//! Start with [`Options`] and [`Client`]. The connections are tasks of the runtime, so do not block
//! it: use `spawn_blocking` for long computations.

mod acked;
mod calls;
mod cancel;
mod client;
mod ending;
mod error;
mod events;
mod follower;
mod frames;
mod handlers;
mod jobs;
mod link;
mod options;
mod repeat;
mod requests;
mod sender;
mod server;
mod status;
mod subscription;
pub mod testing;
mod values;
mod worker;

#[doc(inline)]
pub use zmesh_handshake::keys::{KeyError, KeyPair, PublicKey};

pub use self::acked::{PublishOptions, PushOptions};
pub use self::calls::{CallOptions, Replies};
pub use self::cancel::Cancellation;
pub use self::client::Client;
pub use self::error::{Error, ErrorKind, Result};
pub use self::events::Event;
pub use self::follower::{Entry, Follower};
pub use self::frames::{Body, FrameIter, Frames, Message};
pub use self::handlers::deadline;
pub use self::options::Options;
pub use self::sender::Sender;
pub use self::server::{Reply, Server};
pub use self::status::{State, Status};
pub use self::subscription::{Change, Subscription, Watcher};
pub use self::values::{Kept, Values};
pub use self::worker::{Ack, Failure, Source, Task, Worker};
