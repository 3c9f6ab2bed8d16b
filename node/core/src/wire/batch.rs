//! Records for one node, gathered into one link message. Neighbouring bytes stay one slice.

use std::ops::Range;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;
use zmesh_zmtp::frames::FrameError;

use super::BadMessage;
use crate::memory::compact;
use crate::mesh::Instance;
use crate::wire::{MessageSeq, StreamId};

/// A batch with this many bytes is full. Larger writes gain nothing, and a broken link would repeat
/// more.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_RECORDS: usize = 4096;

/// The bit of [`Header::publisher`] that marks a resent record. No client's number has this bit.
const RESENT: u32 = 1 << 31;

/// Describes a record: consecutive messages of one publisher, with the same `partition`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Header {
    /// The stream in which the origin has numbered the messages.
    pub stream: StreamId,
    /// The publisher's connection at the origin.
    pub publisher: u32,
    /// Sequence number of the first message: 1, 2, 3 … for each origin and stream.
    pub first: MessageSeq,
    /// How many sequence numbers the record uses.
    pub count: u32,
    /// Messages in the body: fewer than `count` if the receiver wants only some of them.
    pub messages: u32,
    /// Length of the messages in bytes.
    pub length: u32,
}

impl Header {
    /// Sequence number of the last message.
    pub fn last(&self) -> MessageSeq {
        self.first + u64::from(self.count) - 1
    }

    /// The number of the publisher's connection, without the bit that marks a resend.
    pub(crate) fn connection(&self) -> u32 {
        self.publisher & !RESENT
    }

    /// Whether the record has the resend flag, whose meaning depends on the sender. An owner sets
    /// it if a publisher has resent the message that is its topic's current value. An origin sets
    /// it if a write that needs an ack has had to wait for an owner.
    pub(crate) fn is_resent(&self) -> bool {
        self.publisher & RESENT != 0
    }

    pub(crate) fn set_resent(&mut self, is_resent: bool) {
        self.publisher = self.connection() | if is_resent { RESENT } else { 0 };
    }

    /// Whether the numbers are consistent. Another node sent them, so they can be anything.
    fn is_sound(&self) -> bool {
        let is_numbered =
            self.first > MessageSeq::ZERO && self.count > 0 && self.messages <= self.count;
        is_numbered && self.first.checked_add(u64::from(self.count)).is_some()
    }
}

/// Records of one origin, and their messages in one body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The node that took the messages from its clients.
    pub origin: Instance,
    /// The records, in order.
    pub headers: Vec<Header>,
    /// The messages of all records, in order.
    pub body: Vec<Bytes>,
    bytes: usize,
    /// The last range of the source buffer, which is not in `body` yet because the next record may
    /// extend it.
    open: Option<Range<usize>>,
    compacted: bool,
}

/// Encodes the headers only: the messages are a frame of their own.
impl Encode for Batch {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.origin.encode(encoder)?;
        self.headers.encode(encoder)
    }
}

impl<Context> Decode<Context> for Batch {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let origin = Instance::decode(decoder)?;
        let headers = Vec::decode(decoder)?;
        Ok(Self {
            headers,
            ..Self::new(origin)
        })
    }
}

bincode::impl_borrow_decode!(Batch);

impl Batch {
    pub(crate) fn new(origin: Instance) -> Self {
        Self {
            origin,
            headers: Vec::new(),
            body: Vec::new(),
            bytes: 0,
            open: None,
            compacted: false,
        }
    }

    /// A batch that was received over a link.
    pub fn received(origin: Instance, headers: Vec<Header>, body: Bytes) -> Self {
        Self {
            origin,
            headers,
            bytes: body.len(),
            body: vec![body],
            open: None,
            compacted: false,
        }
    }

    /// The buffer that holds the messages of a received batch.
    pub(crate) fn chunk(&self) -> Bytes {
        self.body.first().cloned().unwrap_or_default()
    }

    /// Calls `each` for every record of a received batch, with the range of its messages.
    pub(crate) fn for_each_record(
        &self,
        mut each: impl FnMut(Header, &Bytes, Range<usize>) -> Result<(), FrameError>,
    ) -> Result<(), BadMessage> {
        let (chunk, mut at) = (self.chunk(), 0);
        for header in &self.headers {
            let end = at + header.length as usize;
            if !header.is_sound() || each(*header, &chunk, at..end).is_err() {
                return Err(BadMessage::Records);
            }
            at = end;
        }
        match at == chunk.len() {
            true => Ok(()),
            false => Err(BadMessage::Records),
        }
    }

    pub(crate) fn with_origin(self, origin: Instance) -> Self {
        Self { origin, ..self }
    }

    /// Adds the messages, which arrive in the frame after the headers.
    pub(crate) fn with_body(self, body: Bytes) -> Self {
        Self::received(self.origin, self.headers, body)
    }

    /// A batch to be sent, whose messages are in several buffers.
    pub(crate) fn of_parts(origin: Instance, headers: Vec<Header>, body: Vec<Bytes>) -> Self {
        Self {
            headers,
            bytes: body.iter().map(Bytes::len).sum(),
            body,
            ..Self::new(origin)
        }
    }

    /// Puts the messages into one buffer, as a link would.
    pub(crate) fn join(&mut self) {
        if self.body.len() > 1 {
            self.body = vec![self.body.concat().into()];
        }
    }

    /// Bytes of all messages.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Messages of all records.
    pub fn messages(&self) -> u64 {
        self.headers
            .iter()
            .map(|header| u64::from(header.messages))
            .sum()
    }

    pub(crate) fn has_room(&self) -> bool {
        !self.compacted && self.bytes < BATCH_BYTES && self.headers.len() < BATCH_RECORDS
    }

    /// Adds a record, whose messages are ranges of `source`. Call [`Batch::close`] before adding
    /// anything from another buffer.
    pub(crate) fn add(&mut self, header: Header, source: &Bytes, ranges: &[Range<usize>]) {
        self.headers.push(header);
        for range in ranges {
            self.bytes += range.len();
            match &mut self.open {
                Some(open) if open.end == range.start => open.end = range.end,
                _ => {
                    self.close(source);
                    self.open = Some(range.clone());
                }
            }
        }
    }

    /// Copies the messages out of their buffers, because the batch waits for a slow link.
    pub(crate) fn compact(&mut self) {
        if !std::mem::replace(&mut self.compacted, true) {
            self.body.iter_mut().for_each(|part| *part = compact(part));
        }
    }

    pub(crate) fn close(&mut self, source: &Bytes) {
        if let Some(range) = self.open.take() {
            self.body.push(source.slice(range));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_in_a_buffer_become_one_slice() {
        let source = Bytes::from_static(b"0123456789");
        let header = Header {
            stream: StreamId::new(1),
            publisher: 1,
            first: MessageSeq::FIRST,
            count: 1,
            messages: 1,
            length: 2,
        };
        let mut batch = Batch::new(Instance(1));
        for range in [0..2, 2..4, 6..8, 8..10] {
            batch.add(header, &source, &[range]);
        }
        batch.close(&source);
        assert_eq!(batch.body, [&b"0123"[..], b"6789"]);
        assert_eq!(batch.bytes(), 8);
    }
}
