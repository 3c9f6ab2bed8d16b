//! CurveZMQ (RFC 26), the security mechanism of ZeroMQ: both sides prove their identity, and all
//! frames are encrypted.
//!
//! `client` and `server` are the two sides of the handshake, without IO. `cipher` encrypts frames
//! after the handshake, and `opener` applies it to received bytes.

pub mod cipher;
pub mod client;
pub mod opener;
pub mod server;

use salsabox::BoxKey;

use crate::keys::{KeyPair, PublicKey};

/// Name of the mechanism in a greeting.
pub const MECHANISM: &str = "CURVE";

/// An error of the peer, in the handshake or in an encrypted frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CurveError {
    /// A command has an unexpected name or length.
    #[error("the CURVE handshake is malformed")]
    Malformed,
    /// Decryption fails, because the client uses the public key of another server.
    #[error("the client uses another server key than this node's")]
    ServerKey,
    /// The client does not have the secret key for its public key.
    #[error("the client cannot prove that it has the secret key for its public key")]
    Vouch,
    /// A frame was modified or replayed.
    #[error("an encrypted frame was modified or replayed")]
    Frame,
}

/// The first part of a nonce. It differs for each command, so that nonces are unique.
type Prefix = [u8; 16];

const HELLO: &Prefix = b"CurveZMQHELLO---";
const INITIATE: &Prefix = b"CurveZMQINITIATE";
const READY: &Prefix = b"CurveZMQREADY---";

/// Length of the authentication tag, by which a box is longer than its content.
const TAG_BYTES: usize = 16;

/// The key for boxes between a key pair and the other side's public key. Returns `None` for weak
/// public keys, with which everybody knows the shared secret.
fn shared_key(own: &KeyPair, other: &PublicKey) -> Option<BoxKey> {
    BoxKey::from_shared_secret(&own.agree(other))
}

/// A nonce that ends with a counter.
fn counter_nonce(prefix: &Prefix, count: u64) -> [u8; 24] {
    let mut nonce = [0; 24];
    nonce[..16].copy_from_slice(prefix);
    nonce[16..].copy_from_slice(&count.to_be_bytes());
    nonce
}

/// A nonce that ends with random bytes.
fn random_nonce(prefix: &[u8; 8], tail: &[u8; 16]) -> [u8; 24] {
    let mut nonce = [0; 24];
    nonce[..8].copy_from_slice(prefix);
    nonce[8..].copy_from_slice(tail);
    nonce
}

/// Encrypts the content, and appends its tag and then the ciphertext.
fn put_box(out: &mut Vec<u8>, key: &BoxKey, nonce: &[u8; 24], content: &[u8]) {
    let start = out.len();
    out.extend_from_slice(&[0; TAG_BYTES]);
    out.extend_from_slice(content);
    let (tag, content) = out[start..].split_at_mut(TAG_BYTES);
    tag.copy_from_slice(&key.encrypt_detached(nonce, content));
}

/// Decrypts a box. Returns `None` if it has another key or nonce, or was modified.
fn open_box(key: &BoxKey, nonce: &[u8; 24], sealed: &[u8]) -> Option<Vec<u8>> {
    let (tag, content) = sealed.split_first_chunk::<TAG_BYTES>()?;
    let mut content = content.to_vec();
    key.decrypt_detached(nonce, &mut content, tag).ok()?;
    Some(content)
}

/// Splits off the first bytes.
fn take<'a, const LENGTH: usize>(rest: &mut &'a [u8]) -> Result<&'a [u8; LENGTH], CurveError> {
    let (taken, left) = rest.split_first_chunk().ok_or(CurveError::Malformed)?;
    *rest = left;
    Ok(taken)
}

/// Splits off the name of a command, with its length.
fn take_name(rest: &mut &[u8], name: &[u8]) -> Result<(), CurveError> {
    *rest = rest.strip_prefix(name).ok_or(CurveError::Malformed)?;
    Ok(())
}

/// Splits off the counter of a nonce.
fn take_count(rest: &mut &[u8]) -> Result<u64, CurveError> {
    take::<8>(rest).map(|bytes| u64::from_be_bytes(*bytes))
}
