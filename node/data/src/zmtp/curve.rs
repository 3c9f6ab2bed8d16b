//! CURVE on a connection of the node: `stream` applies the cipher of a handshake, through `opener`
//! and `sealer`.

pub(crate) mod budget;
mod sealer;
pub(crate) mod stream;

use zmesh_handshake::curve::opener;
pub use zmesh_handshake::curve::{CurveError, MECHANISM, cipher, client, server};
