//! Access to the frames of a message.

use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::frames::{Span, frames};

/// How many frames can be accessed. The longest command needs this many: the number of a request,
/// the empty frame after it, the name of the command, at most four more frames, and the start of
/// the rest.
const MAX_PARTS: usize = 8;

/// A message, and the positions of its first frames.
#[derive(Clone, Debug)]
pub struct Parts<'a> {
    chunk: &'a Bytes,
    /// The start of each of the first frames, and the position of its body.
    offsets: SmallVec<(usize, Range<usize>), MAX_PARTS>,
    end: usize,
    count: u32,
}

impl<'a> Parts<'a> {
    /// Finds the frames of the message at this position.
    #[inline]
    pub fn of(chunk: &'a Bytes, span: &Span) -> Self {
        let mut parts = Self {
            chunk,
            end: span.range().end,
            offsets: SmallVec::new(),
            count: span.frames,
        };
        parts
            .offsets
            .extend(frames(chunk, span.range()).take(MAX_PARTS));
        parts
    }

    /// Number of frames.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The body of one of the first frames.
    pub fn get(&self, index: usize) -> Option<Bytes> {
        let (_, body) = self.offsets.get(index)?;
        Some(self.chunk.slice(body.clone()))
    }

    /// The first frame.
    pub fn first(&self) -> &'a [u8] {
        let first = self.offsets.first();
        first.map_or(&[], |(_, body)| &self.chunk[body.clone()])
    }

    /// All frames from this one on, with their headers.
    pub fn from(&self, index: usize) -> Bytes {
        let start = self
            .offsets
            .get(index)
            .map_or(self.end, |(start, _)| *start);
        self.chunk.slice(start..self.end)
    }

    /// Removes the first frame.
    pub fn skip(&mut self) {
        if !self.offsets.is_empty() {
            self.offsets.remove(0);
            self.count -= 1;
        }
    }

    /// Inserts these parts of the first frame as frames after it.
    pub fn unpack(&mut self, parts: &[Range<usize>]) {
        let Some((start, first)) = self.offsets.first().cloned() else {
            return;
        };
        self.count += parts.len() as u32;
        let parts = parts
            .iter()
            .map(|it| (start, first.start + it.start..first.start + it.end));
        self.offsets.splice(1..1, parts);
    }
}
