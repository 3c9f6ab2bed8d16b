//! The server's side of the CURVE handshake.

use salsabox::SecretBox;

use super::cipher::Cipher;
use super::{
    CurveError, HELLO, INITIATE, READY, counter_nonce, open_box, put_box, random_nonce, shared_key,
    take, take_count, take_name,
};
use crate::keys::{KeyPair, PublicKey};

const HELLO_BYTES: usize = 200;
const COOKIE_BYTES: usize = 96;

/// A client that got a WELCOME command, and has not proved its identity yet.
#[derive(Debug)]
pub struct Welcomed {
    /// The permanent key pair of this node whose public key the client uses.
    server: KeyPair,
    /// The transient key pair of this node, for this connection.
    own: KeyPair,
    /// The transient key of the client.
    client: PublicKey,
    cookie: [u8; COOKIE_BYTES],
    received: u64,
}

/// A client that has proved its identity.
#[derive(Debug)]
pub struct Authenticated {
    /// Its permanent key.
    pub client: PublicKey,
    /// The key of this node that it uses.
    pub server: PublicKey,
    /// The metadata of its socket.
    pub metadata: Vec<u8>,
    /// Encrypts the connection.
    pub cipher: Cipher,
}

/// Answers a HELLO command. Returns the body of the WELCOME command. The client may use any of
/// these keys of the node.
pub fn welcome(keys: &[KeyPair], hello: &[u8]) -> Result<(Welcomed, Vec<u8>), CurveError> {
    let mut rest = hello;
    take_name(&mut rest, b"\x05HELLO")?;
    let [major, _minor] = *take(&mut rest)?;
    if hello.len() != HELLO_BYTES || major != 1 {
        return Err(CurveError::Malformed);
    }

    take::<72>(&mut rest)?;
    let client = PublicKey(*take(&mut rest)?);
    let received = take_count(&mut rest)?;
    let nonce = counter_nonce(HELLO, received);
    // Only the right key opens the box.
    let opens = |key: &&KeyPair| {
        let content = shared_key(key, &client).and_then(|it| open_box(&it, &nonce, rest));
        content.is_some_and(|content| content == [0; 64])
    };
    let server = keys
        .iter()
        .find(opens)
        .ok_or(CurveError::ServerKey)?
        .clone();
    let own = KeyPair::generate();
    let cookie = make_cookie(&own, &client);
    let mut content = Vec::with_capacity(32 + COOKIE_BYTES);
    content.extend_from_slice(&own.public.0);
    content.extend_from_slice(&cookie);

    let tail: [u8; 16] = crate::random_bytes();
    let mut welcome = b"\x07WELCOME".to_vec();
    welcome.extend_from_slice(&tail);
    let key = shared_key(&server, &client).ok_or(CurveError::Malformed)?;
    put_box(
        &mut welcome,
        &key,
        &random_nonce(b"WELCOME-", &tail),
        &content,
    );

    let welcomed = Welcomed {
        server,
        own,
        client,
        cookie,
        received,
    };
    Ok((welcomed, welcome))
}

/// In RFC 26, a server without memory stores the state of the handshake in this cookie. This node
/// keeps the state itself, and only compares the returned cookie. So the key of the cookie is never
/// needed again.
fn make_cookie(own: &KeyPair, client: &PublicKey) -> [u8; COOKIE_BYTES] {
    let mut cookie = [0; COOKIE_BYTES];
    let tail: [u8; 16] = crate::random_bytes();
    cookie[..16].copy_from_slice(&tail);
    cookie[32..64].copy_from_slice(&client.0);
    cookie[64..].copy_from_slice(&own.public.0);
    let key = SecretBox::new(crate::random_bytes());
    let tag = key.encrypt_detached(&random_nonce(b"COOKIE--", &tail), &mut cookie[32..]);
    cookie[16..32].copy_from_slice(&tag);
    cookie
}

impl Welcomed {
    /// Checks an INITIATE command, which proves the client's identity.
    pub fn initiate(self, initiate: &[u8]) -> Result<Authenticated, CurveError> {
        let mut rest = initiate;
        take_name(&mut rest, b"\x08INITIATE")?;
        if *take::<COOKIE_BYTES>(&mut rest)? != self.cookie {
            return Err(CurveError::Malformed);
        }

        let count = take_count(&mut rest)?;
        let key = shared_key(&self.own, &self.client).ok_or(CurveError::Malformed)?;
        let content = open_box(&key, &counter_nonce(INITIATE, count), rest);
        let content = content.ok_or(CurveError::Malformed)?;
        let mut rest = &content[..];
        let client = PublicKey(*take(&mut rest)?);
        let tail = *take(&mut rest)?;
        let vouch: &[u8; 80] = take(&mut rest)?;
        // With its permanent key, the client vouches for its transient key. The vouch names the
        // server, so that the server cannot use it to impersonate the client elsewhere.
        let vouched = shared_key(&self.own, &client)
            .and_then(|key| open_box(&key, &random_nonce(b"VOUCH---", &tail), vouch));
        let expected = [self.client.0, self.server.public.0].concat();
        if vouched != Some(expected) {
            return Err(CurveError::Vouch);
        }

        let mut cipher = Cipher::of_server(key, self.received);
        cipher.note_count(count)?;
        Ok(Authenticated {
            client,
            server: self.server.public,
            metadata: rest.to_vec(),
            cipher,
        })
    }
}

/// The body of the READY command, which completes the handshake.
pub fn ready(cipher: &mut Cipher, metadata: &[u8]) -> Vec<u8> {
    let count = cipher.next_count();
    let mut ready = b"\x05READY".to_vec();
    ready.extend_from_slice(&count.to_be_bytes());
    put_box(
        &mut ready,
        cipher.key(),
        &counter_nonce(READY, count),
        metadata,
    );
    ready
}

#[cfg(test)]
mod tests {
    use salsabox::hsalsa20;

    use super::*;
    use crate::curve::client;

    /// Runs a handshake of a client with this key pair, and returns the key that it has proved.
    /// `change` modifies the state of the server before the proof arrives.
    fn proved(own: KeyPair, change: impl Fn(&mut Welcomed)) -> Result<PublicKey, CurveError> {
        let node = KeyPair::generate();
        let (greeted, hello) = client::hello(own, node.public)?;
        let (mut welcomed, welcome) = welcome(&[node], &hello)?;
        let (_, initiate) = greeted.initiate(&welcome, b"")?;
        change(&mut welcomed);
        welcomed.initiate(&initiate).map(|known| known.client)
    }

    #[test]
    fn a_client_proves_to_this_node_that_it_has_its_key() {
        let own = KeyPair::generate();
        assert_eq!(proved(own.clone(), |_| ()), Ok(own.public));
        let mut others = own.clone();
        others.public = KeyPair::generate().public;
        assert_eq!(proved(others, |_| ()), Err(CurveError::Vouch));
        // Otherwise, another server could use the client's vouch here.
        let of_another_node = |it: &mut Welcomed| it.server = KeyPair::generate();
        assert_eq!(proved(own, of_another_node), Err(CurveError::Vouch));
    }

    /// The HELLO command of a client with this public key.
    fn hello_with(client: PublicKey, shared_secret: [u8; 32]) -> Vec<u8> {
        let mut hello = b"\x05HELLO\x01\x00".to_vec();
        hello.extend_from_slice(&[0; 72]);
        hello.extend_from_slice(&client.0);
        hello.extend_from_slice(&1u64.to_be_bytes());
        let key = SecretBox::new(hsalsa20(&shared_secret, &[0; 16]));
        let mut content = [0; 64];
        hello.extend_from_slice(&key.encrypt_detached(&counter_nonce(HELLO, 1), &mut content));
        hello.extend_from_slice(&content);
        hello
    }

    #[test]
    fn a_client_key_with_a_guessable_shared_secret_is_refused() {
        let [node, own] = [KeyPair::generate(), KeyPair::generate()];
        let hello = hello_with(own.public, own.agree(&node.public));
        assert!(welcome(std::slice::from_ref(&node), &hello).is_ok());
        // With this public key, the secret is zero for every node.
        let guessable = PublicKey([0; 32]);
        assert_eq!(node.agree(&guessable), [0; 32]);
        let refused = welcome(&[node], &hello_with(guessable, [0; 32]));
        assert_eq!(refused.err(), Some(CurveError::ServerKey));
    }
}
