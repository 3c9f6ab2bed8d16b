//! Queues of byte slices that wait to be written.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

/// How many slices one write has at most. `IOV_MAX` is 1024, but more than some dozens gain
/// nothing.
pub(super) const WRITE_SLICES: usize = 64;

/// Calls `write` with the first slices, and removes the bytes that it has taken.
pub(super) fn write_front(
    slices: &mut VecDeque<Bytes>,
    write: impl FnOnce(&[IoSlice<'_>]) -> std::io::Result<usize>,
) -> std::io::Result<usize> {
    let mut first = [IoSlice::new(&[]); WRITE_SLICES];
    for (slice, bytes) in first.iter_mut().zip(&*slices) {
        *slice = IoSlice::new(bytes);
    }
    let written = write(&first[..slices.len().min(WRITE_SLICES)])?;
    Ok(take_front(slices, written, |_| {}))
}

/// Moves at most so many bytes to the end of a buffer. Returns their number.
pub(crate) fn move_front(slices: &mut VecDeque<Bytes>, most: usize, to: &mut BytesMut) -> usize {
    take_front(slices, most, |bytes| to.extend_from_slice(bytes))
}

fn take_front(slices: &mut VecDeque<Bytes>, most: usize, mut each: impl FnMut(&[u8])) -> usize {
    let mut left = most;
    while let Some(first) = slices.front_mut() {
        if left < first.len() {
            each(&first[..left]);
            first.advance(left);
            return most;
        }
        each(first);
        left -= first.len();
        slices.pop_front();
    }
    most - left
}
