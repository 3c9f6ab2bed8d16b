//! ZMTP 3.x, the wire protocol of ZeroMQ (RFC 23 and 37), on connections: reading and writing.
//! The framing is in the crate `zmesh-zmtp`, and the handshake in `zmesh-handshake`.

mod close;
pub mod curve;
mod encryption;
pub(crate) mod host;
pub mod local;
pub(crate) mod pipe;
pub(crate) mod slices;
pub(crate) mod stream;
pub(crate) mod tls;
pub(crate) mod transport;
pub mod tunnel;
pub mod websocket;

pub use zmesh_handshake::{greeting, handshake};
pub use zmesh_zmtp::{address, excess, frames, heartbeat, intake, parts};

pub use self::close::CloseReason;
pub use self::transport::Io;
