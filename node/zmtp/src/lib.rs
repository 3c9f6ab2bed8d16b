//! The framing of ZMTP 3.x, the wire protocol of ZeroMQ (RFC 23 and 37). This crate uses no socket:
//! it finds messages in the caller's buffers, and writes them there.
//!
//! It is a part of `zmesh-node`, and follows the needs of that crate.

pub mod address;
pub mod excess;
pub mod frames;
pub mod heartbeat;
pub mod intake;
pub mod parts;
pub mod pool;
