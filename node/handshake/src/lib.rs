//! The start of a ZMTP connection: addresses, greeting, keys, handshake, and the cipher.
//!
//! It is a part of `zmesh-node` and `zmesh-client`, and follows their needs. It is separate from
//! `zmesh-zmtp`, because the core must not depend on a runtime or on random numbers.

pub mod curve;
pub mod dial;
pub mod greeting;
pub mod handshake;
pub mod keys;
pub mod program;

use rand::TryRng;
use rand::rngs::SysRng;

/// Bytes from the system. A generator in the process would repeat them in each forked child.
pub fn random_bytes<const LENGTH: usize>() -> [u8; LENGTH] {
    let mut bytes = [0; LENGTH];
    SysRng
        .try_fill_bytes(&mut bytes)
        .expect("the system has random numbers");
    bytes
}

/// Converts a peer's bytes to text. Escapes the characters that could control a terminal, forge a
/// line of a log, or reverse the text that follows.
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                _ if c.is_control() => text += &format!("\\x{:02x}", u32::from(c)),
                '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    text.extend(c.escape_unicode())
                }
                _ => text.push(c),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}
