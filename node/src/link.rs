//! The data connections between nodes: ZMTP, from a DEALER that dials to a ROUTER that accepts.

mod accept;
mod dial;
mod session;
pub mod timing;

pub use zmesh_core::wire;

pub(crate) use self::accept::listen;
pub(crate) use self::dial::{Target, dial};
