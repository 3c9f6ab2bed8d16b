//! A batch of published messages for one node, which is sent as one link message. Messages that are
//! adjacent in their read buffer are sent as one slice of it.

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

/// A batch of published messages is full at this many bytes. Larger writes to the socket gain
/// nothing, and more would have to be resent after a link breaks.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_RECORDS: usize = 4096;

/// The bit of [`Header::publisher`] that flags a record as resent. The other bits have the id of
/// the publisher's connection, which never uses this bit.
const RESENT: u32 = 1 << 31;

/// Describes a record: consecutive messages of one publisher in one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Header {
    /// The stream in which the origin has numbered the messages.
    pub stream: StreamId,
    /// The id of the publisher's connection at the origin. The highest bit flags the record as
    /// resent.
    pub publisher: u32,
    /// Sequence number of the first message: 1, 2, 3 … for each origin and stream.
    pub first: MessageSeq,
    /// How many sequence numbers the record covers, including those of messages that are left out
    /// for this receiver.
    pub count: u32,
    /// How many messages of the record are actually sent. It is below `count` if the receiver
    /// subscribes to only some of them.
    pub messages: u32,
    /// The total bytes of the record's messages in the batch's body.
    pub length: u32,
}

impl Header {
    /// The last sequence number that the record covers.
    pub fn last(&self) -> MessageSeq {
        self.first + u64::from(self.count) - 1
    }

    /// The number of the publisher's connection, without the bit that marks a resend.
    pub(crate) fn connection(&self) -> u32 {
        self.publisher & !RESENT
    }

    /// Whether the record has the resend flag, whose meaning depends on the record's way.
    ///
    /// - From an origin: this write asks for an ack, and has waited for an owner.
    /// - In a log: a publisher has repeated an earlier message, so the record changes no value.
    /// - To subscribers: a publisher has repeated the message that is the topic's current value.
    pub(crate) fn is_resent(&self) -> bool {
        self.publisher & RESENT != 0
    }

    pub(crate) fn set_resent(&mut self, is_resent: bool) {
        self.publisher = self.connection() | if is_resent { RESENT } else { 0 };
    }

    /// Whether the header's sequence numbers and message counts are consistent. They come from
    /// another node, so they cannot be trusted.
    fn is_sound(&self) -> bool {
        let is_numbered =
            self.first > MessageSeq::ZERO && self.count > 0 && self.messages <= self.count;
        is_numbered && self.first.checked_add(u64::from(self.count)).is_some()
    }
}

/// Published messages of one origin that travel in one link message: a header for each record, and
/// one body with all messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The node to which the publishers of these messages are connected.
    pub origin: Instance,
    /// The header of each record, in the order of the messages in `body`.
    pub headers: Vec<Header>,
    /// The messages of all records, in order.
    pub body: Vec<Bytes>,
    bytes: usize,
    /// Where the most recently added messages lie in their read buffer. They are not in `body` yet,
    /// so that adjacent messages of the next record can join the same slice.
    open: Option<Range<usize>>,
    compacted: bool,
}

/// Encodes only the origin and the records' headers. The messages are sent in a separate frame.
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

    /// Calls `each` for every record of a received batch, with its header, the batch's buffer, and
    /// the byte range of its messages. Fails if the headers do not match the messages.
    pub(crate) fn for_each_record(
        &self,
        mut each: impl FnMut(Header, &Bytes, Range<usize>) -> Result<(), FrameError>,
    ) -> Result<(), BadMessage> {
        let chunk = self.chunk();
        let mut at = 0;
        for header in &self.headers {
            let end = at + header.length as usize;
            if !header.is_sound() || each(*header, &chunk, at..end).is_err() {
                return Err(BadMessage::Records);
            }
            at = end;
        }
        if at == chunk.len() {
            Ok(())
        } else {
            Err(BadMessage::Records)
        }
    }

    pub(crate) fn with_origin(self, origin: Instance) -> Self {
        Self { origin, ..self }
    }

    /// Completes a batch whose headers were decoded from the first frame of a link message. `body`
    /// is the second frame, with the published messages.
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

    /// Concatenates the messages into one buffer, so that a locally built batch can be read like
    /// one that was received over a link.
    pub(crate) fn join(&mut self) {
        if self.body.len() > 1 {
            self.body = vec![self.body.concat().into()];
        }
    }

    /// The total size of the batch's messages in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of messages in the batch.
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

    /// Copies the messages out of their read buffers, so that a batch that waits for a slow link
    /// does not keep those large buffers alive.
    pub(crate) fn compact(&mut self) {
        if !self.compacted {
            self.compacted = true;
            for part in &mut self.body {
                *part = compact(part);
            }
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
