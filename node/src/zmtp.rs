//! ZMTP 3.x, the wire protocol of ZeroMQ (RFC 23 and 37), on connections: the handshake, CURVE,
//! reading and writing. The framing is in the crate `zmesh-zmtp`.

mod close;
pub mod curve;
mod encryption;
pub mod greeting;
pub mod handshake;
pub(crate) mod host;
pub(crate) mod local;
pub(crate) mod pipe;
pub(crate) mod slices;
pub(crate) mod stream;
pub(crate) mod tls;
pub(crate) mod transport;
pub mod tunnel;
pub mod websocket;

pub use zmesh_zmtp::{address, excess, frames, heartbeat, intake, parts};

pub(crate) use self::close::CloseReason;
