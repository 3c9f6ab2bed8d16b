//! Cuts large messages between nodes into parts. So small messages do not wait behind them, and a
//! broken link only repeats the unacked parts.

use std::collections::VecDeque;

use bytes::BytesMut;
use zmesh_zmtp::frames::{FrameLimits, Item, WIDEST, item_at};
use zmesh_zmtp::intake::freeze_tight;
use zmesh_zmtp::pool::Pool;

use crate::wire;
use crate::wire::pubsub::{Message, Part};
use crate::wire::{BadMessage, Carried, MARGIN_BYTES};

const PART_BYTES: usize = 1 << 20;

/// A batch of published messages with more bytes than this is sent in parts. Reassembling them
/// costs a copy. So the limit is above [`PART_BYTES`], and a payload of exactly that size still
/// travels whole with its headers.
pub(crate) const WHOLE_BYTES: usize = PART_BYTES + PART_BYTES / 4;

/// Limits of a reassembled message.
const LIMITS: FrameLimits = FrameLimits {
    message_bytes: WIDEST.message_bytes + MARGIN_BYTES,
    frames: 2,
};

bincode::impl_borrow_decode!(Part);

/// Encodes a message, and cuts it into parts of [`PART_BYTES`].
pub(crate) fn split_message(message: &Message) -> VecDeque<Part> {
    let mut parts = VecDeque::new();
    let mut body = Vec::new();
    let mut left = PART_BYTES;
    wire::encode(message, |mut bytes| {
        while bytes.len() > left {
            body.push(bytes.split_to(left));
            let body = std::mem::take(&mut body);
            parts.push_back(Part { last: false, body });
            left = PART_BYTES;
        }
        left -= bytes.len();
        body.push(bytes);
    });
    parts.push_back(Part { last: true, body });
    parts
}

/// Reassembles a message from its parts.
#[derive(Debug, Default)]
pub(crate) struct Reassembly(BytesMut);

impl Reassembly {
    /// Collects the parts of a large message, and returns that message when its last part arrives.
    /// A `message` that is not a part is returned unchanged.
    pub(crate) fn whole(
        &mut self,
        message: Message,
        pool: &mut Pool,
    ) -> Result<Option<Message>, BadMessage> {
        match message {
            Message::Part(part) => self.add(&part, pool),
            whole => Ok(Some(whole)),
        }
    }

    /// Adds the next part. Returns the message if it is complete.
    fn add(&mut self, part: &Part, pool: &mut Pool) -> Result<Option<Message>, BadMessage> {
        if self.0.is_empty()
            && let Some(start) = part.body.first()
            && let Ok(Item::Incomplete { need }) = item_at(start, 0, LIMITS)
            && let Some((buffer, _)) = pool.take(need)
        {
            self.0 = buffer;
        }

        for bytes in &part.body {
            self.0.extend_from_slice(bytes);
        }
        if self.0.len() > LIMITS.message_bytes {
            return Err(BadMessage::Records);
        }
        if !part.last {
            return Ok(None);
        }
        let whole = freeze_tight(std::mem::take(&mut self.0));
        let Ok(Item::Message(span)) = item_at(&whole, 0, LIMITS) else {
            return Err(BadMessage::Records);
        };

        match wire::decode(&whole, &span) {
            Ok(Carried::PubSub(message)) if !matches!(message, Message::Part(_)) => {
                Ok(Some(message))
            }
            _ => Err(BadMessage::Records),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Instance;
    use crate::wire::{Batch, Header, MessageSeq, StreamId};
    use bytes::Bytes;

    #[test]
    fn a_large_message_is_whole_again_on_the_other_side() {
        let pool = &mut Pool::new(16 * PART_BYTES);
        for length in [10, PART_BYTES, 3 * PART_BYTES + 5] {
            let header = Header {
                stream: StreamId::DIRECT,
                publisher: 4,
                first: MessageSeq::new(3),
                count: 1,
                messages: 1,
                length: length as u32,
            };
            let body = Bytes::from_iter((0..length).map(|it| it as u8));
            let message = Message::Deliver(
                Batch::received(Instance(5), vec![header], body),
                Default::default(),
            );
            let mut parts = split_message(&message);
            assert_eq!(parts.len(), length / PART_BYTES + 1);
            let (last, mut reassembly) = (parts.pop_back().unwrap(), Reassembly::default());
            for part in parts {
                assert_eq!(reassembly.add(&received(part), pool), Ok(None));
            }
            assert_eq!(reassembly.add(&received(last), pool), Ok(Some(message)));
        }
        assert!(pool.bytes() > 3 * PART_BYTES);
    }

    fn received(part: Part) -> Part {
        let body = vec![part.body.concat().into()];
        Part { body, ..part }
    }

    #[test]
    fn parts_that_form_no_valid_message_are_refused() {
        let part = |last, byte| Part {
            last,
            body: vec![Bytes::from(vec![byte; 9])],
        };
        let (mut reassembly, pool) = (Reassembly::default(), &mut Pool::default());
        assert_eq!(reassembly.add(&part(false, 0), pool), Ok(None));
        assert_eq!(
            reassembly.add(&part(true, 255), pool),
            Err(BadMessage::Records)
        );
    }
}
