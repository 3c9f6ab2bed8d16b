//! The CURVE handshake and encrypted messages. Any change of the bytes must be detected.

use bytes::BytesMut;
use zmesh_node::keys::{KeyPair, public_key};
use zmesh_node::zmtp::curve::{client, server};

use super::script::Script;

/// Size of the header of a short frame.
const HEADER_BYTES: usize = 2;

/// Runs a script. Its first byte selects the step of the connection that is changed.
pub fn run(bytes: &[u8]) {
    let mut script = Script::new(bytes);
    let mesh = KeyPair::of_secret([7; 32]);
    match script.below(7) {
        0 => drop(server::welcome(&[mesh], script.rest())),
        1 => text(script.rest()),
        step => connect(mesh, step, script),
    }
}

/// Reads a key file.
fn text(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let public = public_key(&text);
    if let (Ok(pair), Ok(public)) = (KeyPair::parse(&text), public) {
        assert_eq!(pair.public, public, "one file, one pair");
    }
}

/// Creates a connection, and changes the bytes of this step.
fn connect(mesh: KeyPair, step: usize, mut script: Script<'_>) {
    let own = KeyPair::of_secret([8; 32]);
    let (greeted, mut hello) = client::hello(own.clone(), mesh.public).expect("a good key");
    if step == 2 && script.damage(&mut hello) {
        // RFC 26 permits any minor version and any padding, so changes there have no effect.
        let _ = server::welcome(&[mesh], &hello);
        return;
    }
    let (welcomed, mut welcome) = server::welcome(&[mesh], &hello).expect("a good hello");
    if step == 5 && script.damage(&mut welcome) {
        assert!(greeted.initiate(&welcome, b"").is_err(), "it was changed");
        return;
    }
    let initiated = greeted.initiate(&welcome, b"metadata");
    let (mut cipher, mut initiate) = initiated.expect("a good welcome");
    if step == 3 && script.damage(&mut initiate) {
        assert!(welcomed.initiate(&initiate).is_err(), "it was changed");
        return;
    }
    let mut known = welcomed.initiate(&initiate).expect("a good initiate");
    assert_eq!(
        (known.client, &known.metadata[..]),
        (own.public, &b"metadata"[..])
    );
    let mut ready = server::ready(&mut known.cipher, b"answer");
    if step == 6 && script.damage(&mut ready) {
        assert!(
            client::ready(&mut cipher, &ready).is_err(),
            "it was changed"
        );
        return;
    }
    let answer = client::ready(&mut cipher, &ready);
    assert_eq!(answer.expect("a good ready"), b"answer");
    let mut frame = BytesMut::new();
    cipher.seal(0, 7, &mut frame, |out| out.extend_from_slice(b"message"));
    let mut body = frame[HEADER_BYTES..].to_vec();
    let is_changed = script.damage(&mut body);
    let opened = known.cipher.open(&mut body);
    assert_eq!(opened.is_err(), is_changed);
    if let Ok(start) = opened {
        assert_eq!(&body[start..], b"\x00\x07message");
    }
}

/// A valid HELLO, key files, and scripts for the later steps of a connection.
pub fn examples() -> Vec<Vec<u8>> {
    let mesh = KeyPair::of_secret([7; 32]);
    let (_, hello) = client::hello(mesh.clone(), mesh.public).expect("a good key");
    vec![
        [&[0], &hello[..]].concat(),
        [&[1], mesh.secret_file().as_bytes()].concat(),
        [&[1], mesh.public_file().as_bytes()].concat(),
        vec![2, 90, 4],
        vec![3, 20, 4],
        vec![3, 0, 0],
        vec![4, 10, 4],
        vec![4],
        vec![5, 30, 4],
        vec![5, 0, 0],
        vec![6, 10, 4],
        vec![6, 0, 1, 7],
    ]
}
