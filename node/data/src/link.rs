//! The data connections between nodes: ZMTP, from a DEALER that dials to a ROUTER that accepts.

mod accept;
mod attempt;
mod bottleneck;
mod compressor;
mod dial;
mod error;
mod pieces;
mod pings;
pub mod relay;
mod session;
mod socket;
pub mod timing;

pub use zmesh_core::wire;

pub(crate) use self::accept::listen;
pub(crate) use self::dial::dial;
