//! Makes text from other programs safe to show.

/// Escapes the characters that could move a terminal's cursor, or reverse the text that follows.
pub fn printable(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    for c in text.chars() {
        let sets_direction = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if c.is_control() || sets_direction {
            clean.extend(c.escape_default())
        } else {
            clean.push(c)
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_forge_or_reverse_a_line_of_the_log() {
        assert_eq!(printable("Köln\n\u{202e}"), r"Köln\n\u{202e}");
    }
}
