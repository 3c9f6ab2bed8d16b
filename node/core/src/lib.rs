//! Every decision of a zmesh node, as state machines without sockets and clocks. Pass one input to
//! [`core::Core`], drain its outputs, and wait for its deadline or the next input.
//!
//! This crate is a part of `zmesh-node`, and follows the needs of that crate and of the simulation.
//! To run a node inside a program, use `zmesh-node`.
//!
//! The modules are layers. Each uses only those before it:
//!
//! 1. Basics: [`invariants`], [`text`], `decisions`, [`memory`], [`mesh`], [`stats`], [`names`]
//!    and [`settings`].
//! 2. What enters and leaves: [`wire`] for other nodes, [`disk`] and [`output`] for
//!    the driver, [`command`] and [`workers`] for clients.
//! 3. `peers`: the other processes, and the sessions that carry the messages of all patterns.
//!    `copies`: what the copies of queues and values share.
//! 4. The patterns: [`pubsub`], [`values`], [`queues`] and [`services`].
//! 5. [`rules`] merges the settings of all members, and `patterns` holds the four patterns.
//!    `clients`, `endpoints`, `tunnels` and `storage` build on them.
//! 6. `base` holds the parts that serve clients, and `edges` joins them to a hub or to edges.
//!    [`core`] owns both, and passes each input to its part.
//! 7. [`life`] joins and drains a core, and [`dialing`] chooses its links. [`connection`] decides
//!    what a client has received, and when it is disconnected.

mod base;
mod clients;
pub mod command;
pub mod connection;
mod copies;
pub mod core;
mod decisions;
pub mod dialing;
pub mod disk;
mod edges;
mod endpoints;
pub mod invariants;
pub mod life;
pub mod memory;
pub mod mesh;
pub mod names;
pub mod output;
mod patterns;
mod peers;
pub mod pubsub;
pub mod queues;
pub mod rules;
pub mod services;
pub mod settings;
pub mod stats;
mod storage;
pub mod text;
mod tunnels;
pub mod values;
pub mod wire;
pub mod workers;
