//! The client's side of the CURVE handshake.

use super::cipher::Cipher;
use super::{
    CurveError, HELLO, INITIATE, READY, counter_nonce, open_box, put_box, random_nonce, shared_key,
    take, take_count, take_name,
};
use crate::keys::{KeyPair, PublicKey};

/// A client that has sent its HELLO command.
#[derive(Debug)]
pub struct Greeted {
    client: KeyPair,
    server: PublicKey,
    /// The transient key pair of the client, for this connection.
    own: KeyPair,
}

/// Starts a handshake with the server that has this public key. Returns the body of the HELLO
/// command.
pub fn hello(client: KeyPair, server: PublicKey) -> Result<(Greeted, Vec<u8>), CurveError> {
    let own = KeyPair::generate();
    let mut hello = b"\x05HELLO\x01\x00".to_vec();
    hello.extend_from_slice(&[0; 72]);
    hello.extend_from_slice(&own.public.0);
    hello.extend_from_slice(&1u64.to_be_bytes());
    let key = shared_key(&own, &server).ok_or(CurveError::ServerKey)?;
    put_box(&mut hello, &key, &counter_nonce(HELLO, 1), &[0; 64]);
    let greeted = Greeted {
        client,
        server,
        own,
    };
    Ok((greeted, hello))
}

impl Greeted {
    /// Answers a WELCOME command. Returns the body of the INITIATE command, which contains the
    /// metadata of the client's socket.
    pub fn initiate(
        self,
        welcome: &[u8],
        metadata: &[u8],
    ) -> Result<(Cipher, Vec<u8>), CurveError> {
        let mut rest = welcome;
        take_name(&mut rest, b"\x07WELCOME")?;
        let tail = *take(&mut rest)?;
        let key = shared_key(&self.own, &self.server).ok_or(CurveError::ServerKey)?;
        let content = open_box(&key, &random_nonce(b"WELCOME-", &tail), rest);
        let content = content.ok_or(CurveError::ServerKey)?;
        let mut rest = &content[..];
        let transient = PublicKey(*take(&mut rest)?);
        let cookie: &[u8; 96] = take(&mut rest)?;

        let mut content = self.client.public.0.to_vec();
        let tail: [u8; 16] = crate::random_bytes();
        content.extend_from_slice(&tail);
        let vouched = [self.own.public.0, self.server.0].concat();
        let key = shared_key(&self.client, &transient).ok_or(CurveError::Malformed)?;
        put_box(
            &mut content,
            &key,
            &random_nonce(b"VOUCH---", &tail),
            &vouched,
        );
        content.extend_from_slice(metadata);

        let mut initiate = b"\x08INITIATE".to_vec();
        initiate.extend_from_slice(cookie);
        initiate.extend_from_slice(&2u64.to_be_bytes());
        let key = shared_key(&self.own, &transient).ok_or(CurveError::Malformed)?;
        put_box(&mut initiate, &key, &counter_nonce(INITIATE, 2), &content);
        Ok((Cipher::of_client(key, 2), initiate))
    }
}

/// Reads the READY command, which completes the handshake. Returns the metadata of the server's
/// socket.
pub fn ready(cipher: &mut Cipher, ready: &[u8]) -> Result<Vec<u8>, CurveError> {
    let mut rest = ready;
    take_name(&mut rest, b"\x05READY")?;
    let count = take_count(&mut rest)?;
    let metadata = open_box(cipher.key(), &counter_nonce(READY, count), rest);
    let metadata = metadata.ok_or(CurveError::Malformed)?;
    cipher.note_count(count)?;
    Ok(metadata)
}
