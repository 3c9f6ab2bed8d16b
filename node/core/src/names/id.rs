//! Ids of requests and tasks, such as `5be1c07a3f4d9e21-17-7353`: the id of a node's process, a
//! number that this process has assigned, and a checksum of both. Redeliveries and retries have
//! `.1`, `.2` … at the end.
//!
//! The checksum lets a node tell a malformed id from a valid id that it has forgotten, because the
//! node has restarted or the client has reconnected.

use std::fmt::Write;

use crate::mesh::mix;

/// The greatest length of the id of a request or task, as text.
const MAX_BYTES: usize = 46;

/// The parts of the id of a request or task: the id of a node's process, a number that this process
/// has assigned, and the suffix for a redelivery or retry, which is 0 in the first attempt.
pub(crate) type Fields = (u64, u64, u8);

/// Formats the id of a request or task as text, such as `5be1c07a3f4d9e21-17-7353`.
pub(crate) fn show((node, number, attempt): Fields) -> String {
    let check = check(node, number);
    // Allocate the full length at once. `format!` would reallocate twice for each id.
    let mut text = String::with_capacity(MAX_BYTES);
    _ = write!(text, "{node:016x}-{number}-{check:04x}");
    if attempt > 0 {
        _ = write!(text, ".{attempt}");
    }
    text
}

/// Parses the id of a request or task, as [`show`] formats it. Returns `None` if the text is
/// malformed, or its checksum is wrong.
pub(crate) fn parse(text: &[u8]) -> Option<Fields> {
    let text = std::str::from_utf8(text).ok()?;
    let (id, attempt) = match text.split_once('.') {
        Some((id, attempt)) => (id, attempt.parse().ok()?),
        None => (text, 0),
    };
    let mut parts = id.split('-');
    let node = parts.next().filter(|it| it.len() == 16)?;
    let node = u64::from_str_radix(node, 16).ok()?;
    let number = parts.next()?.parse().ok()?;
    let checksum = u16::from_str_radix(parts.next()?, 16).ok()?;
    let intact = checksum == check(node, number) && parts.next().is_none();
    intact.then_some((node, number, attempt))
}

/// Whether `text` begins like the id of a request or task: with 16 hex digits and a dash. A service
/// must not have such a name, because its requests would be taken for replies.
pub(crate) fn is_like(text: &[u8]) -> bool {
    let node = text.split(|byte| *byte == b'-').next();
    node.is_some_and(|it| it.len() == 16 && it.len() < text.len() && it.is_ascii() && is_hex(it))
}

fn is_hex(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_hexdigit)
}

/// The checksum in the id of a request or task, computed from the id's first two parts.
fn check(node: u64, number: u64) -> u16 {
    (mix(node ^ number.rotate_left(32)) >> 48) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formatted_id_is_parsed_and_an_altered_one_is_not() {
        for parts in [(1, 1, 0), (u64::MAX, u64::MAX, 255), (0x5be1_c07a, 17, 2)] {
            let text = show(parts);
            assert_eq!(parse(text.as_bytes()), Some(parts), "{text}");
            assert!(is_like(text.as_bytes()));
            let longer = format!("{text}-1");
            assert_eq!(parse(longer.as_bytes()), None);
        }
        let right = show((0x5be1_c07a_3f4d_9e21, 17, 0));
        let others = (0..100_u64).filter(|number| {
            let text = right.replacen("-17-", &format!("-{number}-"), 1);
            parse(text.as_bytes()).is_some()
        });
        assert_eq!(others.collect::<Vec<_>>(), [17]);
        for text in ["", "-", "nonsense", "0000000000000001-1", "$zmesh.error"] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn names_do_not_look_like_ids() {
        assert!(is_like(b"0000000000000001-1"));
        for name in [
            "orders",
            "orders-1",
            "abcdefabcdefabcd",
            "0123456789abcdeg-1",
        ] {
            assert!(!is_like(name.as_bytes()), "{name}");
        }
    }
}
