//! Ids of requests and tasks, such as `5be1c07a3f4d9e21-17-7353`: the instance of a node, a number
//! there, and a check value of both. Redeliveries and retries are marked with `.1`, `.2` … at the
//! end.
//!
//! With the check value, a node can distinguish an invalid id from one that it no longer knows,
//! because it was restarted or the client has reconnected.

use std::fmt::Write;

use crate::mesh::mix;

/// The length of the longest id.
const MAX_BYTES: usize = 46;

/// The parts of an id: the instance of a node, the number there, and the redelivery mark or number
/// of earlier attempts.
pub(crate) type Fields = (u64, u64, u8);

/// Writes an id.
pub(crate) fn show((node, number, attempt): Fields) -> String {
    let check = check(node, number);
    // `format!` would grow the string twice for each request and task.
    let mut text = String::with_capacity(MAX_BYTES);
    _ = write!(text, "{node:016x}-{number}-{check:04x}");
    if attempt > 0 {
        _ = write!(text, ".{attempt}");
    }
    text
}

/// Parses an id. Accepts only what [`show`] writes.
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

/// Whether a text looks like an id, valid or not. Names must not look like this.
pub(crate) fn is_like(text: &[u8]) -> bool {
    let node = text.split(|byte| *byte == b'-').next();
    node.is_some_and(|it| it.len() == 16 && it.len() < text.len() && it.is_ascii() && is_hex(it))
}

fn is_hex(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_hexdigit)
}

/// A check value of 16 bits for the node and the number in an id.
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
