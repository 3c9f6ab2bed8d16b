//! The module `keys`.

use zmesh_node::keys::{KeyError, KeyPair, PublicKey, public_key};

use crate::any;

fn key_error() {
    match any() {
        KeyError::NotAKey | KeyError::Missing(_) | KeyError::Mismatch => {}
    }
}

fn key_pair() {
    let _: PublicKey = any::<KeyPair>().public;
    let _: fn() -> KeyPair = KeyPair::generate;
    let _: fn([u8; 32]) -> KeyPair = KeyPair::of_secret;
    let _: fn(&str) -> Result<KeyPair, KeyError> = KeyPair::parse;
    let _: fn(&KeyPair) -> String = KeyPair::public_file;
    let _: fn(&KeyPair) -> String = KeyPair::secret_file;
}

fn public_key_type() {
    let _ = PublicKey(any::<[u8; 32]>());
}

fn others() {
    let _: fn(&str) -> Result<PublicKey, KeyError> = public_key;
}
