//! Converts names and other bytes that clients have chosen into text for answers, metrics and logs.
//!
//! Printable UTF-8 stays unchanged. Control characters and invalid bytes become hex escapes such as
//! `\xff`. A backslash is escaped, too, if it would look like the start of such an escape. So
//! different bytes always give different texts.

/// The length of a hex escape such as `\xff`.
const ESCAPE_BYTES: usize = 4;

/// Converts bytes to printable text. Control characters and invalid UTF-8 become hex escapes such
/// as `\xff`.
pub fn of(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let valid = chunk.valid();
        for (at, c) in valid.char_indices() {
            if c.is_control() || parse_hex_escape(&valid.as_bytes()[at..]).is_some() {
                escape(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                text.push(c);
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

/// A position at or just before `near` at which `bytes` can be split without cutting through a
/// UTF-8 character or a sequence like `\xff`. Converting the two halves to text then gives the same
/// result as converting the whole.
pub fn boundary(bytes: &[u8], near: usize) -> usize {
    if near >= bytes.len() {
        return bytes.len();
    }
    // Look for the start of a UTF-8 character or of an escape like `\xff`, to split before it. The
    // four bytes up to `near` suffice, because neither is longer than that or contains the start of
    // another.
    let mut last = near.saturating_sub(ESCAPE_BYTES - 1)..=near;
    let start = last.rfind(|at| matches!(bytes[*at], b'\\' | 0xc0..));
    start.unwrap_or(near)
}

/// Reverses [`of`]: converts a text to bytes, and decodes its hex escapes such as `\xff`.
pub fn bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        let escaped = parse_hex_escape(rest);
        bytes.push(escaped.unwrap_or(*first));
        rest = match escaped {
            Some(_) => &rest[ESCAPE_BYTES..],
            None => after,
        };
    }
    bytes
}

fn escape(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        let digit = |it: u8| char::from(b"0123456789abcdef"[usize::from(it)]);
        text.extend(['\\', 'x', digit(byte >> 4), digit(byte & 15)]);
    }
}

/// If `text` begins with a hex escape such as `\xff`, returns the byte that it stands for.
fn parse_hex_escape(text: &[u8]) -> Option<u8> {
    let digits = text.strip_prefix(b"\\x")?.first_chunk::<2>()?;
    let is_digit = |digit: &u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f');
    if !digits.iter().all(is_digit) {
        return None;
    }
    u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// If `prefix` ends with a wildcard of NATS or MQTT (`*`, `>` or `#`), returns a hint for the user
/// that zmesh has no wildcards and matches by prefix.
pub fn wildcard_hint(prefix: &[u8]) -> Option<String> {
    let start = &prefix[..first_wildcard(prefix)?];
    let shown = |bytes: &[u8]| of(&bytes[..bytes.len().min(100)]);
    Some(format!(
        "there are no wildcards, so \"{}\" matches only names that begin with exactly these \
         characters. The prefix \"{}\" matches all that continue it",
        shown(prefix),
        shown(start)
    ))
}

/// The position of a wildcard that is a whole level, as in `A.*.b` or `a/+/b`, or ends the prefix.
fn first_wildcard(prefix: &[u8]) -> Option<usize> {
    let is_level = |it: &[u8]| matches!(it, b".*." | b"/*/" | b"/+/");
    if let Some(at) = prefix.windows(3).position(is_level) {
        return Some(at + 1);
    }

    match prefix.last() {
        Some(b'*' | b'>' | b'#') => Some(prefix.len() - 1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    #[test]
    fn a_wildcard_is_a_whole_level_or_the_end() {
        let prefixes = ["A.*", "A.*.b", "a/+/b/#", "a*b", "1+1", ""];
        let found = prefixes.map(|it| first_wildcard(it.as_bytes()));
        assert_eq!(found, [Some(2), Some(2), Some(2), None, None, None]);
    }

    #[test]
    fn text_stays_as_it_is_and_other_bytes_can_be_read() {
        for same in ["größe", "a\\b", "C:\\x", "\\xFF", "say \"a\"", ""] {
            assert_eq!(of(same.as_bytes()), same);
        }
        assert_eq!(of(b"a\0\x1b[\xff\xc3"), r"a\x00\x1b[\xff\xc3");
        assert_eq!(of("b\n\u{85}".as_bytes()), r"b\x0a\xc2\x85");
        assert_eq!(of(br"\xff"), r"\x5cxff");
    }

    proptest! {
        #[test]
        fn different_bytes_have_different_texts(
            // Draw the input from these few bytes, because they often form the hard cases: text
            // that looks like a hex escape, and invalid UTF-8.
            raw in collection::vec(select(b"\\x0f5c\0\xff\xc3\xa4".to_vec()), 0..12)
        ) {
            let text = of(&raw);
            prop_assert!(!text.contains(char::is_control));
            for near in 0..12 {
                let (start, end) = raw.split_at(boundary(&raw, near));
                prop_assert_eq!(&(of(start) + &of(end)), &text);
            }
            prop_assert_eq!(bytes(&text), raw);
        }
    }
}
