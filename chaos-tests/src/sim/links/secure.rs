//! The handshake of a link, with the node's own CURVE code. The messages after it are not
//! encrypted, because this would not change the simulation.

use bytes::Bytes;
use zmesh_node::auth::Guard;
use zmesh_node::keys::PublicKey;
use zmesh_node::zmtp::curve::cipher::Cipher;
use zmesh_node::zmtp::curve::client::{self, Greeted};
use zmesh_node::zmtp::curve::server::{self, Welcomed};
use zmesh_node::zmtp::frames::put_command_body;
use zmesh_node::zmtp::handshake::Keys;

/// The handshake of the dialing node, named by the command that it expects.
#[derive(Debug)]
pub(super) enum Dialing {
    Welcome(Greeted),
    Ready(Box<Cipher>),
    /// The handshake is complete.
    Done,
}

impl Dialing {
    /// The first command.
    pub(super) fn begin(keys: Keys) -> Option<(Self, Bytes)> {
        let (greeted, hello) = client::hello(keys.own, keys.server).ok()?;
        Some((Self::Welcome(greeted), command(&hello)))
    }

    /// Handles a command of the peer. Returns the next step and the response, or `None` if the
    /// connection has to be closed.
    pub(super) fn take(self, body: &[u8]) -> Option<(Self, Option<Bytes>)> {
        match self {
            Self::Welcome(greeted) => {
                let (cipher, initiate) = greeted.initiate(body, b"").ok()?;
                Some((Self::Ready(Box::new(cipher)), Some(command(&initiate))))
            }
            Self::Ready(mut cipher) => {
                client::ready(&mut cipher, body).ok()?;
                Some((Self::Done, None))
            }
            Self::Done => Some((Self::Done, None)),
        }
    }
}

/// The handshake of the accepting node, named by the last received command.
#[derive(Debug)]
pub(super) enum Accepting {
    Nothing,
    Hello(Box<Welcomed>),
    /// The peer is accepted, with this key of the mesh or without encryption.
    Done(Option<PublicKey>),
}

impl Accepting {
    /// Handles a command of the peer, like [`Dialing::take`].
    pub(super) fn take(self, body: &[u8], guard: &Guard) -> Option<(Self, Option<Bytes>)> {
        match self {
            Self::Nothing => {
                let keys = guard.for_nodes(&|_| true).keys;
                let (welcomed, welcome) = server::welcome(keys, body).ok()?;
                let hello = Self::Hello(Box::new(welcomed));
                Some((hello, Some(command(&welcome))))
            }
            Self::Hello(welcomed) => {
                let mut known = welcomed.initiate(body).ok()?;
                let ready = server::ready(&mut known.cipher, b"");
                let key = guard.accepts_node(&known.client).then_some(known.server)?;
                Some((Self::Done(Some(key)), Some(command(&ready))))
            }
            Self::Done(key) => Some((Self::Done(key), None)),
        }
    }
}

pub(super) fn command(body: &[u8]) -> Bytes {
    let mut out = Vec::new();
    put_command_body(&mut out, body);
    out.into()
}
