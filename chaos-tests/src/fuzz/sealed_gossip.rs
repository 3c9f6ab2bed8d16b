//! Encrypted gossip. A node must accept only unchanged packets that have been encrypted with a key
//! of the mesh.

use zmesh_node::auth::{Guard, Sealing};
use zmesh_node::config::Security;
use zmesh_node::keys::KeyPair;

use super::script::Script;

/// Runs a script. Its first byte selects whether the rest is a packet, or the changes to a valid
/// one.
pub fn run(bytes: &[u8]) {
    let mut script = Script::new(bytes);
    if script.flag() {
        // The fuzzer copies valid packets from the comparisons below, so these keys are others.
        assert!(
            guard_with([5, 6]).open(script.rest()).is_err(),
            "it was not encrypted with this key"
        );
        return;
    }

    let guard = guard_with([7, 8]);
    let length = script.below(64);
    let packet = script.bytes(length).to_vec();
    let mut sealed = Sealing::default().seal(&guard, "", packet.clone());
    let is_changed = script.damage(&mut sealed);
    let opened = guard.open(&sealed);
    assert_eq!(opened.is_err(), is_changed);
    if let Ok(opened) = opened {
        assert_eq!(opened, (packet.into(), true));
    }
}

fn guard_with(secrets: [u8; 2]) -> Guard {
    Guard::new(Security {
        keys: secrets.map(|byte| KeyPair::of_secret([byte; 32])).into(),
        ..Security::default()
    })
}

/// Initial inputs, including packets that are too short or changed.
pub fn examples() -> Vec<Vec<u8>> {
    vec![
        vec![1],
        vec![1, 0xFF],
        [&[1, 0xFF][..], &[0; 39]].concat(),
        [&[1, 0xFF][..], &[0; 60]].concat(),
        vec![1, 2, 3],
        vec![0, 3, 1, 2, 3],
        // Changes in the nonce, the tag and the content, a shorter and a longer packet.
        vec![0, 3, 1, 2, 3, 5, 4],
        vec![0, 3, 1, 2, 3, 30, 4],
        vec![0, 3, 1, 2, 3, 42, 4],
        vec![0, 3, 1, 2, 3, 41, 0],
        vec![0, 3, 1, 2, 3, 0, 1, 9],
    ]
}
