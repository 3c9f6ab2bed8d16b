//! References to published messages that are still in the read buffer in which they arrived.

use std::ops::Range;

use bytes::Bytes;

use crate::mesh::Instance;
use crate::wire::{Header, Stamp};

/// A record in the buffer in which it arrived.
#[derive(Debug)]
pub(crate) struct Buffered<'a> {
    pub(crate) origin: Instance,
    pub(crate) header: Header,
    pub(crate) chunk: &'a Bytes,
    pub(crate) range: Range<usize>,
    /// The stamp that the partition's owner gave the record, if its messages are last values.
    pub(crate) stamp: Option<Stamp>,
}

impl<'a> Buffered<'a> {
    /// A record that fills its buffer.
    pub(crate) fn whole(origin: Instance, header: Header, chunk: &'a Bytes) -> Self {
        Self {
            origin,
            header,
            chunk,
            range: 0..chunk.len(),
            stamp: None,
        }
    }
}

/// Consecutive messages of one publisher, as a range of a buffer.
#[derive(Debug)]
pub(super) struct Messages<'a> {
    pub(super) chunk: &'a Bytes,
    pub(super) range: Range<usize>,
    pub(super) count: u32,
}

impl<'a> Messages<'a> {
    pub(super) fn one(chunk: &'a Bytes, range: Range<usize>) -> Self {
        Self {
            chunk,
            range,
            count: 1,
        }
    }
}
