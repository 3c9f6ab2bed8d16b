//! The client side of a node: one address for ZMTP and HTTP.

pub mod command;
mod http;
mod incomplete;
mod listener;
pub mod request;
mod session;
pub mod sniff;
mod socket_types;

pub(crate) use incomplete::Incomplete;
pub(crate) use listener::{listen, listen_for_workers};
pub(crate) use socket_types::Port;
