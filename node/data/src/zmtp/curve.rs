//! CURVE on a connection of the node. `stream` applies the cipher from the handshake: it encrypts
//! with `sealer`, and decrypts with the `Opener` of `zmesh-handshake`.

pub(crate) mod budget;
mod sealer;
pub(crate) mod stream;

use zmesh_handshake::curve::opener;
pub use zmesh_handshake::curve::{CurveError, MECHANISM, cipher, client, server};
