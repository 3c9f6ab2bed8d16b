//! A zmesh node: it accepts messages from its clients, and carries them to the clients of all nodes
//! that are interested.
//!
//! # A node inside a Rust program
//!
//! [`start`] runs a node on threads of its own. The program then connects ZeroMQ sockets to it,
//! like any other client.
//!
//! ```
//! let mut config = zmesh_node::Config::named("embedded");
//! // To join a mesh, also set `bind` and `seeds`.
//! config.port = 0;
//! let node = zmesh_node::start(config, || 0)?;
//! node.wait_ready()?;
//! let address = format!("tcp://{}", node.client());
//!
//! let context = zmq::Context::new();
//! let subscriber = context.socket(zmq::SUB)?;
//! subscriber.set_subscribe(b"$zmesh.ready")?;
//! subscriber.set_subscribe(b"news")?;
//! subscriber.connect(&address)?;
//! while subscriber.recv_multipart(0)?[1] != b"news" {}
//!
//! let publisher = context.socket(zmq::DEALER)?;
//! publisher.connect(&address)?;
//! publisher.send_multipart(["$zmesh.publish", "1", "news", "hello"], 0)?;
//! assert_eq!(subscriber.recv_multipart(0)?, [&b"news"[..], b"hello"]);
//!
//! drop((subscriber, publisher));
//! node.stop_handle().stop();
//! node.wait()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Later versions
//!
//! A program that uses only documented items keeps compiling. Structs and enums get new fields and
//! variants only if they are `non_exhaustive`. New settings therefore appear in [`NodeConfig`],
//! which [`Node::start`] and [`ReloadHandle::apply`] take.
//!
//! # Reading the code
//!
//! This crate starts the threads, and serves HTTP. The crate `zmesh-node-data` has the sockets that
//! carry messages, and all decisions are in `zmesh-core`. Begin at [`Node::start`]. ARCHITECTURE.md
//! shows the threads, and which of them communicate.

// Printing to a pipe that nobody reads would block. The log drops lines instead.
#![warn(clippy::print_stderr, clippy::print_stdout)]

pub mod config;
pub mod report;

// These are public only for the program `zmesh` and for the simulation.
#[doc(hidden)]
pub mod drain;
#[doc(hidden)]
pub mod findings;
#[doc(hidden)]
pub mod settings;

mod compat;
mod control;
mod node;

#[doc(hidden)]
pub use zmesh_data::{auth, clients, disk, gossip, link, metrics, zmtp};
use zmesh_data::{clock, driver, endpoints, events, listen};
#[doc(inline)]
pub use zmesh_handshake::keys;

pub use self::compat::*;
pub use self::config::{Config, NodeConfig};
pub use self::drain::StopHandle;
pub use self::node::{Fatal, Node, Reload, ReloadHandle, StartError, start};
