//! Queues of byte slices that wait to be written.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

/// The most slices in one write. `IOV_MAX` is 1024, but more than a few dozen gain nothing.
pub(super) const WRITE_SLICES: usize = 64;

/// Copying a slice of up to this length costs less than its share of a system call.
const JOINED_BYTES: usize = 2 << 10;

/// Joins the short slices at the end of the queue, if there are at least half of [`WRITE_SLICES`].
pub(super) fn join_short(slices: &mut VecDeque<Bytes>) {
    let short = slices
        .iter()
        .rev()
        .map(Bytes::len)
        .take_while(|it| *it <= JOINED_BYTES);
    let count = short.clone().count();
    if count >= WRITE_SLICES / 2 {
        let mut joined = Vec::with_capacity(short.sum());
        for slice in slices.drain(slices.len() - count..) {
            joined.extend_from_slice(&slice);
        }
        slices.push_back(joined.into());
    }
}

/// Calls `write` with the first slices, and removes the bytes that were written.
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

/// Moves up to `max_bytes` from the front to the end of a buffer. Returns the number of bytes.
pub(crate) fn move_front(
    slices: &mut VecDeque<Bytes>,
    max_bytes: usize,
    to: &mut BytesMut,
) -> usize {
    take_front(slices, max_bytes, |bytes| to.extend_from_slice(bytes))
}

/// Takes up to `max_bytes` from the front, without copying them.
pub(super) fn split_front(slices: &mut VecDeque<Bytes>, mut max_bytes: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while max_bytes > 0
        && let Some(first) = slices.front_mut()
    {
        let count = max_bytes.min(first.len());
        taken.push(first.split_to(count));
        max_bytes -= count;
        if first.is_empty() {
            slices.pop_front();
        }
    }
    taken
}

fn take_front(
    slices: &mut VecDeque<Bytes>,
    max_bytes: usize,
    mut each: impl FnMut(&[u8]),
) -> usize {
    let mut left = max_bytes;
    while let Some(first) = slices.front_mut() {
        if left < first.len() {
            each(&first[..left]);
            first.advance(left);
            return max_bytes;
        }
        each(first);
        left -= first.len();
        slices.pop_front();
    }
    max_bytes - left
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_short_slices_become_one_and_long_ones_are_not_copied() {
        let long = Bytes::from(vec![7; JOINED_BYTES + 1]);
        let mut slices = VecDeque::from([Bytes::from("first"), long.clone()]);
        slices.extend((0..40).map(|it| Bytes::from(vec![it])));
        join_short(&mut slices);
        assert_eq!(
            slices,
            [Bytes::from("first"), long.clone(), (0..40).collect()]
        );
        assert_eq!(slices[1].as_ptr(), long.as_ptr());
    }
}
