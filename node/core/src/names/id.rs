//! Ids of requests and tasks, such as `5be1c07a3f4d9e21-17-7353`: the id of a node's process, a
//! number that this process has assigned, and a checksum of both. Redeliveries and retries have
//! `.1`, `.2` … at the end.
//!
//! The checksum lets a node tell a malformed id from a valid id that it has forgotten, because the
//! node has restarted or the client has reconnected.

use crate::mesh::mix;

/// The greatest length of the id of a request or task as text, with two numbers behind it.
const MAX_BYTES: usize = 46 + 2 * 11;

/// The parts of the id of a request or task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fields {
    /// The id of a node's process.
    pub(crate) node: u64,
    /// A number that this process has assigned.
    pub(crate) number: u64,
    /// The suffix for a redelivery or retry, which is 0 in the first attempt.
    pub(crate) attempt: u8,
}

/// The id of a request or task as text. Each request needs one, and `format!` takes several times
/// as long.
pub(crate) struct Text {
    /// The text is at the end, because digits are computed from the last to the first.
    bytes: [u8; MAX_BYTES],
    start: usize,
}

impl Text {
    /// Formats an id as `node-number-checksum`, with `.attempt` unless the attempt is 0.
    pub(crate) fn of(fields: Fields) -> Self {
        let Fields {
            node,
            number,
            attempt,
        } = fields;
        let bytes = [0; MAX_BYTES];
        let start = MAX_BYTES;
        let mut text = Self { bytes, start };
        if attempt > 0 {
            text.prepend_number::<10>(attempt.into(), 1);
            text.prepend(b'.');
        }
        text.prepend_number::<16>(check(node, number).into(), 4);
        text.prepend(b'-');
        text.prepend_number::<10>(number, 1);
        text.prepend(b'-');
        text.prepend_number::<16>(node, 16);
        text
    }

    /// Appends two decimal numbers, each after a space.
    pub(crate) fn with_numbers(&self, numbers: [u32; 2]) -> Self {
        let bytes = [0; MAX_BYTES];
        let start = MAX_BYTES;
        let mut text = Self { bytes, start };
        for number in numbers.into_iter().rev() {
            text.prepend_number::<10>(number.into(), 1);
            text.prepend(b' ');
        }
        let id = self.as_bytes();
        text.start -= id.len();
        text.bytes[text.start..][..id.len()].copy_from_slice(id);
        text
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub(crate) fn as_str(&self) -> &str {
        str::from_utf8(self.as_bytes()).expect("an id is ASCII")
    }

    fn prepend_number<const BASE: u64>(&mut self, mut number: u64, min_digits: usize) {
        let padded = self.start - min_digits;
        while number > 0 || self.start > padded {
            self.prepend(b"0123456789abcdef"[(number % BASE) as usize]);
            number /= BASE;
        }
    }

    fn prepend(&mut self, byte: u8) {
        self.start -= 1;
        self.bytes[self.start] = byte;
    }
}

/// Formats the id of a request or task as text, such as `5be1c07a3f4d9e21-17-7353`.
pub(crate) fn show(fields: Fields) -> String {
    Text::of(fields).as_str().into()
}

/// Parses the id of a request or task, as [`show`] formats it. Returns `None` if the text is
/// malformed, or its checksum is wrong.
pub(crate) fn parse(text: &[u8]) -> Option<Fields> {
    let (node, rest) = text.split_at_checked(16)?;
    let (node, _) = split_number::<16>(node).filter(|(_, rest)| rest.is_empty())?;
    let (number, rest) = split_number::<10>(rest.strip_prefix(b"-")?)?;
    let (checksum, rest) = split_number::<16>(rest.strip_prefix(b"-")?)?;
    let (attempt, rest) = match rest.strip_prefix(b".") {
        Some(mark) => split_number::<10>(mark)?,
        None => (0, rest),
    };
    let intact = checksum == u64::from(check(node, number)) && rest.is_empty();
    let attempt = attempt.try_into().ok()?;
    intact.then_some(Fields {
        node,
        number,
        attempt,
    })
}

/// The number at the start of `text`, and the rest of the text.
fn split_number<const BASE: u32>(text: &[u8]) -> Option<(u64, &[u8])> {
    let mut number = 0_u64;
    let mut length = 0;
    for digit in text.iter().map_while(|it| char::from(*it).to_digit(BASE)) {
        number = number.checked_mul(BASE.into())?.checked_add(digit.into())?;
        length += 1;
    }
    (length > 0).then_some((number, &text[length..]))
}

/// Whether `text` begins like the id of a request or task: with 16 hex digits and a dash. A service
/// must not have such a name, because its requests would be taken for replies.
pub(crate) fn is_like(text: &[u8]) -> bool {
    text.get(16) == Some(&b'-') && is_hex(&text[..16])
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

    fn fields(node: u64, number: u64, attempt: u8) -> Fields {
        Fields {
            node,
            number,
            attempt,
        }
    }

    #[test]
    fn a_formatted_id_is_parsed_and_an_altered_one_is_not() {
        for parts in [
            fields(1, 1, 0),
            fields(u64::MAX, u64::MAX, 255),
            fields(0x5be1_c07a, 17, 2),
        ] {
            let text = show(parts);
            assert_eq!(parse(text.as_bytes()), Some(parts), "{text}");
            assert!(is_like(text.as_bytes()));
            let longer = format!("{text}-1");
            assert_eq!(parse(longer.as_bytes()), None);
        }
        let right = show(fields(0x5be1_c07a_3f4d_9e21, 17, 0));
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
    fn ids_have_the_text_that_earlier_releases_expect() {
        for number in (0..64).map(|it| u64::MAX >> it).chain(0..100) {
            let plain = format!("{number:016x}-{number}-{:04x}", check(number, number));
            assert_eq!(show(fields(number, number, 0)), plain);
            assert_eq!(show(fields(number, number, 10)), format!("{plain}.10"));
            for end in [".", ".256", ".1.1", ".18446744073709551617"] {
                assert_eq!(parse(format!("{plain}{end}").as_bytes()), None);
            }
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
