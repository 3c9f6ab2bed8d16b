//! Encrypts gossip for the members that need it.

use std::collections::BTreeMap;

use super::Guard;

/// The most addresses that [`Sealing`] remembers. This is more than any mesh has.
const MAX_ADDRESSES: usize = 10_000;

/// Which members encrypt their packets. This matters while a mesh is being secured: some nodes then
/// insist on encryption, and others do not have the key yet.
#[derive(Debug, Default)]
pub struct Sealing {
    /// For each address, whether its last packet was encrypted.
    encrypting: BTreeMap<String, bool>,
    /// Whether the next packet to an unknown address is encrypted.
    tries_encrypted: bool,
}

impl Sealing {
    /// Records whether the sender of a packet encrypts, so that packets to that sender do the same.
    pub fn note(&mut self, guard: &Guard, packet: &[u8], encrypted: bool) {
        if !guard.is_closed() || !guard.takes_plain_nodes() {
            return;
        }
        let Ok(decoded) = zmesh_gossip::decode(packet) else {
            return;
        };
        if self.encrypting.len() >= MAX_ADDRESSES {
            self.encrypting.clear();
        }
        let address = decoded.header.address;
        self.encrypting.insert(address, encrypted);
    }

    /// Encrypts a packet if the node at `to` needs that. Packets to an unknown address alternate
    /// between encrypted and plain, because its node may either insist on encryption or lack the
    /// key.
    pub fn seal(&mut self, guard: &Guard, to: &str, packet: Vec<u8>) -> Vec<u8> {
        let encrypts = if guard.takes_plain_nodes() {
            guard.is_closed() && self.encrypts(to)
        } else {
            true
        };
        if encrypts { guard.seal(packet) } else { packet }
    }

    fn encrypts(&mut self, to: &str) -> bool {
        self.tries_encrypted = !self.tries_encrypted;
        let known = self.encrypting.get(to);
        known.copied().unwrap_or(self.tries_encrypted)
    }
}
