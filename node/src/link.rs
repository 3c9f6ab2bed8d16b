//! The data connections between nodes: ZMTP, from a DEALER that dials to a ROUTER that accepts.

mod accept;
mod attempt;
mod bottleneck;
mod compressor;
mod dial;
mod error;
mod pieces;
pub(crate) mod relay;
mod session;
mod socket;
pub mod timing;

pub use zmesh_core::wire;

pub(crate) use self::accept::listen;
pub(crate) use self::dial::dial;

/// The first version of the link protocol with TLS and compression.
const WITH_TLS: u16 = 12;
