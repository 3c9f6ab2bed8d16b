//! The client side of a node: one address for ZMTP and HTTP.

mod http;
mod listener;
pub mod request;
mod session;
pub mod sniff;
mod socket_types;

pub(crate) use self::listener::{listen, listen_for_workers};
pub(crate) use self::socket_types::Port;
