//! The answer to one read.

use super::Entry;
use crate::{Frames, Message};

/// The entries of an answer that the program has not received yet.
#[derive(Debug)]
pub(super) struct Page {
    has_gap: bool,
    /// For each message: its cursor, the number of its frames, and these frames.
    messages: Frames,
    end: String,
}

impl Page {
    pub(super) fn empty(cursor: &str) -> Self {
        Self {
            has_gap: false,
            messages: Frames::default(),
            end: cursor.into(),
        }
    }

    /// Parses a `$zmesh.messages` answer.
    pub(super) fn of(answer: Frames) -> Self {
        Self {
            has_gap: answer.at(2) != b"ok",
            end: answer.text(3).into(),
            messages: answer.skip(4),
        }
    }

    /// The cursor for the next read.
    pub(super) fn end(&self) -> &str {
        &self.end
    }

    pub(super) fn is_gap(&self) -> bool {
        self.has_gap
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_gap && self.messages.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Entry> {
        if std::mem::take(&mut self.has_gap) {
            let message = None;
            let cursor = self.end.clone();
            return Some(Entry { message, cursor });
        }
        let cursor = str::from_utf8(self.messages.get(0)?)
            .unwrap_or_default()
            .into();
        let count = self.messages.number(1) as usize;
        let message = Some(Message(self.messages.take(count.saturating_add(2)).skip(2)));
        Some(Entry { message, cursor })
    }
}
