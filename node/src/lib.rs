//! A zmesh node: it accepts messages from its clients, and carries them to the clients of all nodes
//! that are interested.
//!
//! Begin to read at [`start`]. The central module is [`core`]: it combines [`forward`]
//! (publish/subscribe), [`queues`] (work queues), [`services`] (requests) and [`kept`] (last
//! values). [`edge`] serves the connections of clients, and [`link`] those between nodes.
//! ARCHITECTURE.md shows the threads of a node, and which of them communicate.

// Writing to a pipe that nobody reads would block. The log drops lines instead.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod clock;
mod close;
pub mod config;
mod control;
pub mod core;
mod data;
mod differing;
pub mod drain;
pub mod edge;
mod events;
pub mod forward;
mod gossip;
pub mod guard;
mod hub;
mod id;
pub mod kept;
pub mod keys;
pub mod link;
mod listen;
pub mod mesh;
pub mod metrics;
mod mix;
mod node;
mod outbound;
pub mod output;
mod pending;
pub mod queues;
mod reload;
pub mod report;
pub mod rules;
pub mod scope;
pub mod services;
mod shortage;
mod shrink;
mod siblings;
pub mod text;
pub mod view;
pub mod zmtp;

pub use config::Config;
pub use drain::StopHandle;
pub use node::{Fatal, Node, StartError, start};
pub use reload::{Reload, ReloadHandle};
