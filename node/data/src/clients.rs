//! The client side of a node: one address for ZMTP and HTTP.

mod adapter;
mod http;
mod listener;
mod port;
pub mod request;
mod session;
pub mod sniff;
mod socket_types;
mod web;

pub(crate) use self::listener::{Established, UPLINK, denied_work, listen, serve_dialed};
pub(crate) use self::port::serve_port;
pub(crate) use self::socket_types::{admit, counterpart};
pub(crate) use self::web::serve_web;
