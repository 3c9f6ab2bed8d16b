//! Lets the frames of one uplink session overtake each other. Frames stay in order only within
//! their *lane*, such as the tasks of one queue. Lanes take turns to send a limited number of
//! bytes, and a longer frame is sent in parts.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, Bytes, BytesMut};

use super::Broken;
use crate::invariants::invariant;
use crate::wire::edges::{Frame, MAX_ITEMS, encode, encode_into, encoded_bytes};

/// The most bytes that wait to be sent in all lanes of an uplink session, not counting the longest
/// frame. This also limits the receiver's memory for incomplete frames.
const MAX_BYTES: usize = 16 << 20;

/// The estimated memory overhead of a partly received frame, in addition to its content.
const FRAME_BYTES: usize = 64;

/// The unsent frames of an uplink session, in lanes that take turns.
///
/// Invariant: each lane has at least one frame, and appears once in `turns`. `bytes` includes a
/// frame's whole length until its last part is sent.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    all: BTreeMap<Bytes, Lane>,
    turns: VecDeque<Bytes>,
    bytes: usize,
    last: u64,
}

#[derive(Debug, Default)]
struct Lane {
    number: u64,
    frames: VecDeque<Bytes>,
    bytes: usize,
    /// How many bytes of the lane's first frame have already been sent.
    offset: usize,
}

impl Lanes {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn bytes_in(&self, lane: &[u8]) -> usize {
        self.all.get(lane).map_or(0, |it| it.bytes)
    }

    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        let first = self.all.values().map(|it| it.frames[0].len());
        let total = self.bytes + bytes;
        total <= MAX_BYTES || total - first.fold(bytes, usize::max) <= MAX_BYTES
    }

    /// Appends a frame to the lane `name`. A new lane gets the last turn.
    pub(super) fn add(&mut self, name: &[u8], frame: &Frame) {
        let lane = match self.all.entry(Bytes::copy_from_slice(name)) {
            Entry::Occupied(lane) => lane.into_mut(),
            Entry::Vacant(place) => {
                self.turns.push_back(place.key().clone());
                self.last += 1;
                place.insert(Lane {
                    number: self.last,
                    ..Lane::default()
                })
            }
        };
        let encoded = encode(frame);
        self.bytes += encoded.len();
        lane.bytes += encoded.len();
        lane.frames.push_back(encoded.into());
    }

    /// Moves waiting frames into the send buffer `stream`, until it has at least `turn` bytes. The
    /// lanes take turns, and each adds about `turn` bytes at most.
    pub(super) fn fill(&mut self, stream: &mut BytesMut, turn: usize) {
        while stream.len() < turn
            && let Some(name) = self.turns.pop_front()
        {
            let lane = self.all.get_mut(&name).expect("it has a turn");
            let before = lane.bytes;
            let end = stream.len() + turn;
            while stream.len() < end && !lane.frames.is_empty() {
                lane.write(stream, turn);
            }
            self.bytes -= before - lane.bytes;
            if lane.frames.is_empty() {
                self.all.remove(&name);
            } else {
                self.turns.push_back(name);
            }
        }
        invariant("each lane has one turn", || {
            self.all.len() == self.turns.len()
        });
        if self.all.is_empty() {
            invariant("empty lanes count no bytes", || self.bytes == 0);
            *self = Self::default();
        }
    }
}

impl Lane {
    /// Appends the lane's first frame to the send buffer `stream`. Of a frame that is longer than
    /// `most` bytes, it appends only the next part.
    fn write(&mut self, stream: &mut BytesMut, most: usize) {
        let frame = &self.frames[0];
        let end = frame.len().min(self.offset + most);
        if end - self.offset == frame.len() {
            stream.put_u32_le(frame.len() as u32);
            stream.put_slice(frame);
        } else {
            let part = Frame::Part {
                lane: self.number,
                missing: (frame.len() - end) as u32,
                bytes: frame.slice(self.offset..end),
            };
            append(stream, &part);
        }

        self.offset = end;
        if end == frame.len() {
            self.bytes -= end;
            self.offset = 0;
            self.frames.pop_front();
        }
    }
}

/// Appends an encoded frame with its length prefix to the send buffer `stream`.
pub(super) fn append(stream: &mut BytesMut, frame: &Frame) {
    let length = encoded_bytes(frame);
    stream.reserve(4 + length);
    stream.put_u32_le(length as u32);
    encode_into(stream, frame);
}

/// Reassembles the long frames that an uplink session receives in parts, one frame per lane.
///
/// Invariant: `memory` is the memory of all incomplete frames. It grows only as bytes arrive,
/// whatever length the sender has announced.
#[derive(Debug, Default)]
pub(super) struct Parts {
    /// The bytes so far of each lane's incomplete frame, and the frame's full length.
    frames: BTreeMap<u64, (Vec<u8>, usize)>,
    memory: usize,
}

impl Parts {
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn longest(&self) -> Option<usize> {
        self.frames.values().map(|(_, length)| *length).max()
    }

    /// Adds a received `part` to the incomplete frame of `lane`. `missing` is the number of bytes
    /// still to come. Returns the frame once it is complete.
    pub(super) fn add(
        &mut self,
        lane: u64,
        missing: u32,
        part: &[u8],
    ) -> Result<Option<Frame>, Broken> {
        let rest = part.len().saturating_add(missing as usize);
        let known = self.frames.remove(&lane);
        self.memory -= known
            .as_ref()
            .map_or(0, |(frame, _)| FRAME_BYTES + frame.capacity());

        let (mut frame, length) = known.unwrap_or((Vec::new(), rest));
        if length - frame.len() != rest || self.frames.len() >= MAX_ITEMS {
            return Err(Broken);
        }

        if frame.spare_capacity_mut().len() < part.len() {
            frame.reserve_exact(rest.min(frame.len().max(part.len())));
        }
        frame.extend_from_slice(part);
        if missing == 0 {
            return Frame::decode(&frame.into()).map(Some).map_err(|_| Broken);
        }

        self.memory += FRAME_BYTES + frame.capacity();
        self.frames.insert(lane, (frame, length));
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: usize) -> Frame {
        Frame::Messages(vec![7; bytes].into())
    }

    #[test]
    fn a_second_huge_frame_waits_but_a_small_one_does_not() {
        let mut lanes = Lanes::default();
        assert!(lanes.has_room_for(2 * MAX_BYTES));
        lanes.add(b"a", &frame(MAX_BYTES + 1));
        let fits = [100, MAX_BYTES + 1].map(|it| lanes.has_room_for(it));
        assert_eq!(fits, [true, false]);
    }

    #[test]
    fn a_part_must_continue_its_frame() {
        let (mut parts, encoded) = (Parts::default(), encode(&frame(8)));
        for lane in [1, 2] {
            assert_eq!(parts.add(lane, 6, &encoded[..4]).unwrap(), None);
        }
        assert_eq!(parts.add(1, 0, &encoded[4..]).unwrap(), Some(frame(8)));
        assert!(parts.add(2, 1, &encoded[4..]).is_err());
        assert_eq!(parts.memory(), 0);
    }
}
