//! Describes what the core decides and what it waits for, as lines for a debug log.
//!
//! The core cannot log, so its parts collect these lines, and the driver takes them like outputs.
//! A line begins with its subject, such as `drain:`. It may name nodes, queues, and groups with
//! their prefixes, but never a message's topic, body or key. A single message causes no line.

use std::collections::VecDeque;

use crate::text;

/// A part collects at most this many lines until the driver takes them. One change of the ring can
/// move thousands of queues.
const MAX_LINES: usize = 4096;

/// The lines of one part of the core that the driver has not taken yet.
///
/// Invariant: no decision of the core depends on this state.
#[derive(Debug, Default)]
pub(crate) struct Decisions {
    is_enabled: bool,
    lines: VecDeque<String>,
    omitted: usize,
}

/// Something that a part of the core is waiting for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wait {
    /// The line for the log. It has no changing counts, because a new text is a new wait.
    pub(crate) text: String,
    /// A number that changes with any progress, such as the last ack. It tells a busy queue, which
    /// always waits for some ack, from one that has stalled.
    position: u64,
}

impl Wait {
    pub(crate) fn new(text: String) -> Self {
        Self::at(0, text)
    }

    /// A wait that counts as a new one whenever `position` changes.
    pub(crate) fn at(position: u64, text: String) -> Self {
        Self { text, position }
    }

    /// Puts the name of the queue that waits before the text.
    pub(crate) fn of_queue(self, queue: &[u8]) -> Self {
        Self::at(self.position, about_queue(queue, &self.text))
    }
}

impl Decisions {
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn set_enabled(&mut self, is_enabled: bool) {
        *self = Self {
            is_enabled,
            ..Self::default()
        };
    }

    /// Adds a line. While nobody wants the lines, `line` is not called.
    #[inline]
    pub(crate) fn note(&mut self, line: impl FnOnce() -> String) {
        if !self.is_enabled {
            return;
        }
        if self.lines.len() < MAX_LINES {
            self.lines.push_back(line())
        } else {
            self.omitted += 1
        }
    }

    /// Adds a line about a queue.
    #[inline]
    pub(crate) fn note_queue(&mut self, queue: &[u8], line: impl FnOnce() -> String) {
        self.note(|| about_queue(queue, &line()));
    }

    /// Takes the oldest line.
    pub(crate) fn take(&mut self) -> Option<String> {
        if let Some(line) = self.lines.pop_front() {
            return Some(line);
        }

        let omitted = std::mem::take(&mut self.omitted);
        (omitted > 0).then(|| format!("log: {omitted} more decisions are left out"))
    }
}

fn about_queue(queue: &[u8], line: &str) -> String {
    format!("queue \"{}\": {line}", text::of(queue))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_built_unless_it_is_wanted() {
        let mut decisions = Decisions::default();
        decisions.note(|| panic!("nobody wants this line"));
        assert_eq!(decisions.take(), None);
    }

    #[test]
    fn lines_beyond_the_limit_are_counted() {
        let mut decisions = Decisions::default();
        decisions.set_enabled(true);
        for _ in 0..MAX_LINES + 7 {
            decisions.note_queue(b"a\nb", || "moves".into());
        }

        let lines = Vec::from_iter(std::iter::from_fn(|| decisions.take()));
        assert_eq!(lines[0], r#"queue "a\x0ab": moves"#);
        assert_eq!(lines[MAX_LINES..], ["log: 7 more decisions are left out"]);
    }
}
