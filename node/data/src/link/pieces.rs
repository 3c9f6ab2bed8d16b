//! The compressed form of a link's messages. Their bytes are cut into pieces, and each piece is
//! sent as an LZ4 block in a message of its own. So even a large message needs little memory and
//! time per step.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;

use bytes::{BufMut, Bytes, BytesMut};

use crate::zmtp::frames::{FrameError, FrameLimits, Span, put_header};
use crate::zmtp::intake::{Arena, Intake, Read, Scanned};
use crate::zmtp::slices::move_front;

/// The variant number in the head of a piece.
const COMPRESSED: [u8; 4] = 6u32.to_le_bytes();

/// The maximum bytes of a piece before compression.
pub(super) const PIECE_BYTES: usize = 128 << 10;

/// Cuts messages into pieces.
#[derive(Debug, Default)]
pub(super) struct Packer {
    waiting: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// Whether the last piece may have ended within a message.
    is_within: bool,
    /// The last packed piece as a message, and the piece's length before compression.
    pub(super) packed: Option<(Bytes, usize)>,
}

impl Packer {
    /// Adds a slice of a message. All its slices must be added before the next piece is packed.
    pub(super) fn add(&mut self, bytes: Bytes) {
        self.waiting_bytes += bytes.len();
        self.waiting.push_back(bytes);
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Packs the next piece. Whole messages that do not shrink stay as they are.
    pub(super) fn pack(&mut self) {
        let mut plain = BytesMut::with_capacity(self.waiting_bytes.min(PIECE_BYTES));
        let length = move_front(&mut self.waiting, PIECE_BYTES, &mut plain);
        self.waiting_bytes -= length;
        let was_within = std::mem::replace(&mut self.is_within, self.waiting_bytes > 0);
        let block = lz4_flex::block::compress_prepend_size(&plain);
        let mut message = BytesMut::with_capacity(block.len() + 16);
        put_header(&mut message, false, COMPRESSED.len() + block.len());
        message.put_slice(&COMPRESSED);
        message.put_slice(&block);
        let has_whole_messages = !was_within && !self.is_within;
        let bytes = if has_whole_messages && message.len() >= length {
            plain
        } else {
            message
        };
        self.packed = Some((bytes.freeze(), length));
    }
}

/// Finds the messages in pieces.
#[derive(Debug, Default)]
pub(super) struct Unpacker(Intake);

/// The LZ4 block in a message, if the message is a piece.
pub(super) fn block_of<'a>(chunk: &'a [u8], span: &Span) -> Option<&'a [u8]> {
    span.topic(chunk).strip_prefix(&COMPRESSED)
}

impl Unpacker {
    /// Returns the messages that a block completes.
    pub(super) fn unpack(
        &mut self,
        block: &[u8],
        arena: &mut Arena,
        limits: FrameLimits,
    ) -> io::Result<Vec<Scanned>> {
        let plain = decompress(block)?;
        let mut rest = &plain[..];
        let mut all = Vec::new();
        while !rest.is_empty() {
            let read = self.0.read(arena, |buffer| {
                let count = rest.len().min(buffer.capacity() - buffer.len());
                buffer.extend_from_slice(&rest[..count]);
                rest = &rest[count..];
                Ok(count)
            })?;
            if let Read::Data(data) = read {
                let mut scanned = Scanned::default();
                let no_command = |_: &[u8]| ControlFlow::Break(FrameError::BadFlags);
                let scan = self.0.scan(data, limits, &mut scanned, no_command);
                scan.map_err(invalid)?;
                all.push(scanned);
            }
        }

        Ok(all)
    }
}

fn decompress(block: &[u8]) -> io::Result<Vec<u8>> {
    let (length, block) = lz4_flex::block::uncompressed_size(block).map_err(invalid)?;
    if length > PIECE_BYTES {
        return Err(invalid(FrameError::TooLarge));
    }
    let plain = lz4_flex::block::decompress(block, length).map_err(invalid)?;
    if plain.len() != length {
        return Err(invalid("a compressed piece is shorter than it says"));
    }
    Ok(plain)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::zmtp::frames::{Item, WIDEST, item_at, message};

    /// The bytes of all messages that a receiver finds in a packed one.
    fn receive(unpacker: &mut Unpacker, packed: &[u8]) -> Vec<u8> {
        let Ok(Item::Message(span)) = item_at(packed, 0, WIDEST) else {
            panic!("only whole messages are sent")
        };
        let Some(block) = block_of(packed, &span) else {
            return packed.into();
        };
        unpacker
            .unpack(block, &mut Arena::default(), WIDEST)
            .unwrap()
            .into_iter()
            .flat_map(|it| it.chunk.to_vec())
            .collect()
    }

    #[test]
    fn a_piece_that_announces_too_much_is_refused() {
        let block = lz4_flex::block::compress_prepend_size(&vec![0; PIECE_BYTES + 1]);
        let unpacked = Unpacker::default().unpack(&block, &mut Arena::default(), WIDEST);
        assert_eq!(unpacked.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn messages_arrive_unchanged_and_in_order(
            messages in prop::collection::vec(
                (prop_oneof![0usize..300, 100_000usize..300_000], any::<(bool, bool)>()),
                1..6,
            ),
        ) {
            let (mut packer, mut unpacker) = (Packer::default(), Unpacker::default());
            let (mut sent, mut received) = (Vec::new(), Vec::new());
            let (mut rng, last) = (StdRng::seed_from_u64(1), messages.len() - 1);
            for (at, (length, (is_random, packs))) in messages.into_iter().enumerate() {
                let mut body = vec![7u8; length];
                if is_random {
                    rng.fill(&mut body[..]);
                }
                let message = message(&[&b"head"[..], &body]);
                sent.extend_from_slice(&message);
                packer.add(message.into());
                while packer.waiting_bytes() > 0 && (packs || at == last) {
                    packer.pack();
                    received.extend(receive(&mut unpacker, &packer.packed.take().unwrap().0));
                }
            }
            prop_assert!(received == sent);
        }

        #[test]
        fn no_block_panics(length in 0u32..300, rest in prop::collection::vec(any::<u8>(), 0..40)) {
            let block = [&length.to_le_bytes()[..], &rest].concat();
            let unpacked = Unpacker::default().unpack(&block, &mut Arena::default(), WIDEST);
            let bytes = unpacked.iter().flatten().map(|it| it.chunk.len());
            prop_assert!(bytes.sum::<usize>() <= length as usize);
        }
    }
}
