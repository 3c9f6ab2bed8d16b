//! Real `zmesh` processes and ZeroMQ clients, controlled by tests.
//!
//! All functions wait for conditions with a deadline and use free ports. All processes end with the
//! test, even if it fails. A failing test prints the logs of its nodes, the faults that it did not
//! inject, and the command that repeats it.

pub mod alertmanager;
pub mod browser;
pub mod client;
mod diagnosis;
pub mod history;
pub mod http;
pub mod keys;
pub mod language;
pub mod load;
pub mod mesh;
pub mod named;
pub mod namespace;
pub mod network;
pub mod options;
pub mod patterns;
pub mod payloads;
pub mod port;
pub mod process;
pub mod prometheus;
pub mod proxy;
pub mod raw;
pub mod recorder;
pub mod relay;
pub mod running;
pub mod server;
pub mod service;
pub mod site;
pub mod socket;
pub mod sooner;
pub mod state;
pub mod stored;
#[cfg(target_os = "linux")]
pub mod terminal;
pub mod token;
pub mod traffic;
pub mod turn;
pub mod wait;
pub mod web;

pub use client::Client;
pub use language::Language;
pub use mesh::Mesh;
pub use options::Options;
pub use process::Node;
