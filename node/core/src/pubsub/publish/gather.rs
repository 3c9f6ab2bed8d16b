//! Groups messages on topics with one order by stream, so that messages on many topics become
//! few records. Their order across streams does not matter.

use std::ops::Range;

use bytes::Bytes;
use zmesh_zmtp::intake::ARENA_BYTES;

use crate::wire::StreamId;

/// Whether the messages in the buffer range `next` may be appended to `record`. They must follow it
/// directly. Queues and links handle a record as a whole, so it also must not outgrow an ordinary
/// read buffer.
#[inline]
pub(crate) fn may_join(record: &Range<usize>, next: &Range<usize>) -> bool {
    record.end == next.start && record.len() + next.len() <= ARENA_BYTES
}

/// Neighbouring messages of one stream in a buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) stream: StreamId,
    pub(crate) range: Range<usize>,
    pub(crate) messages: u32,
}

/// Collects the messages on topics with one order from one read buffer, to group them by stream.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    runs: Vec<Run>,
    /// The number of records formed so far, from all read buffers.
    pub(crate) records: u64,
}

impl Gathered {
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(crate) fn add(&mut self, stream: StreamId, range: Range<usize>) {
        match self.runs.last_mut() {
            Some(run) if run.stream == stream && may_join(&run.range, &range) => {
                run.range.end = range.end;
                run.messages += 1;
            }
            _ => self.runs.push(Run {
                stream,
                range,
                messages: 1,
            }),
        }
    }

    /// Takes the messages collected from `chunk`, grouped by stream into ranges that each become a
    /// record. Also returns the buffer of these ranges: `chunk` if each stream has only one range
    /// in it, or else a sorted copy.
    pub(crate) fn take(&mut self, chunk: &Bytes) -> (Bytes, Vec<Run>) {
        let mut runs = std::mem::take(&mut self.runs);
        runs.sort_by_key(|run| run.stream);
        let is_grouped = runs.is_sorted_by(|one, next| one.stream < next.stream);
        if is_grouped {
            self.records += runs.len() as u64;
            return (chunk.clone(), runs);
        }
        let bytes = runs.iter().map(|run| run.range.len()).sum();
        let (buffer, runs) = join(chunk, runs.into_iter(), bytes);
        self.records += runs.len() as u64;
        (buffer, runs)
    }
}

/// Copies the message ranges `runs`, which have `bytes` in all, from `source` into a new buffer.
/// Merges consecutive ranges of one stream, up to the size limit of a record. Returns the buffer
/// and the ranges in it.
pub(crate) fn join(
    source: &[u8],
    runs: impl Iterator<Item = Run>,
    bytes: usize,
) -> (Bytes, Vec<Run>) {
    let mut buffer = Vec::with_capacity(bytes);
    let mut joined = Vec::<Run>::new();
    for run in runs {
        let start = buffer.len();
        buffer.extend_from_slice(&source[run.range]);
        let range = start..buffer.len();
        match joined.last_mut() {
            Some(last) if last.stream == run.stream && may_join(&last.range, &range) => {
                last.range.end = range.end;
                last.messages += run.messages;
            }
            _ => joined.push(Run { range, ..run }),
        }
    }
    (buffer.into(), joined)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gather(partitions: &[u16]) -> (Bytes, Vec<Run>) {
        let mut gathered = Gathered::default();
        for (at, stream) in partitions.iter().enumerate() {
            gathered.add(StreamId::new(*stream), at..at + 1);
        }
        gathered.take(&Bytes::from_static(b"012345"))
    }

    fn run(stream: StreamId, range: Range<usize>) -> Run {
        let messages = range.len() as u32;
        Run {
            stream,
            range,
            messages,
        }
    }

    #[test]
    fn messages_of_a_partition_become_neighbours_and_keep_their_order() {
        let (buffer, runs) = gather(&[7, 3, 7, 7, 3, 1]);
        assert_eq!(buffer, &b"514023"[..]);
        assert_eq!(
            runs,
            [
                run(StreamId::new(1), 0..1),
                run(StreamId::new(3), 1..3),
                run(StreamId::new(7), 3..6)
            ]
        );
    }

    #[test]
    fn a_large_buffer_gives_no_large_record() {
        let (mut gathered, step) = (Gathered::default(), ARENA_BYTES / 4 - 1);
        for at in 0..16 {
            gathered.add(StreamId::new(at as u16 % 2), at * step..(at + 1) * step);
        }
        let (_, runs) = gathered.take(&vec![0; 16 * step].into());
        let runs = runs.iter().map(|it| (it.stream.get(), it.messages));
        assert_eq!(Vec::from_iter(runs), [(0, 4), (0, 4), (1, 4), (1, 4)]);
        assert_eq!(gathered.records, 4);
    }

    #[test]
    fn messages_that_are_neighbours_already_are_not_copied() {
        let (buffer, runs) = gather(&[7, 7, 3, 3, 3]);
        assert_eq!(buffer, &b"012345"[..]);
        assert_eq!(
            runs,
            [run(StreamId::new(3), 2..5), run(StreamId::new(7), 0..2)]
        );
    }
}
