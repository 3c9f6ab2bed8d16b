//! Makes text from other programs safe to show.

/// The text with control characters escaped, because they could move a terminal's cursor.
pub fn printable(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() {
            clean.extend(c.escape_default())
        } else {
            clean.push(c)
        }
    }
    clean
}
