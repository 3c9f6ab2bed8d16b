//! Messages between nodes from a script, and their checks.

use bytes::Bytes;
use zmesh_core::wire::pubsub::{KnownMember, Message, Part, RecordAck};
use zmesh_core::wire::{
    self, Batch, Carried, Header, MessageSeq, SessionEpoch, SessionSeq, Stamp, StreamId, Trailing,
    sessions,
};
use zmesh_node::zmtp::frames::{Item, Span, item_at};

use super::PEERS;
use crate::fuzz::link_message::message;
use crate::fuzz::router::FRAMES;
use crate::fuzz::script::Script;
use crate::fuzz::topics::{PREFIXES, put_message};

/// Checks that a message is equal after encoding and decoding.
pub(super) fn survives(message: &Carried) {
    let mut written = Vec::new();
    wire::encode_carried(message, |part| written.extend_from_slice(&part));
    let written = Bytes::from(written);
    let span = self::message(&written).expect("a whole message");
    assert_eq!(span.end as usize, written.len());
    let read = wire::decode(&written, &span).expect("it was just written");
    if let Carried::Session(_) = message {
        return assert_eq!(*message, read);
    }
    let (Carried::PubSub(message), Carried::PubSub(read)) = (message, read) else {
        panic!("there are no requests and tasks here");
    };
    match (message, read) {
        (Message::Publish(sent, _) | Message::Deliver(sent, _), Message::Publish(read, _))
        | (Message::Publish(sent, _) | Message::Deliver(sent, _), Message::Deliver(read, _)) => {
            assert_eq!((sent.origin, &sent.headers), (read.origin, &read.headers));
            assert_eq!(sent.body.concat(), read.body.concat());
            fits(&read);
        }
        (sent, read) => assert_eq!(sent, &read),
    }
}

/// Checks that the records of a batch match its messages.
fn fits(batch: &Batch) {
    let body = batch.body.concat();
    let mut at = 0;
    for header in &batch.headers {
        let end = at + header.length as usize;
        let _ = spans(&body[at..end]);
        at = end;
    }
    assert_eq!(at, body.len());
}

/// The positions of all messages in a buffer, which must contain nothing else.
pub(super) fn spans(chunk: &[u8]) -> Vec<Span> {
    let (mut spans, mut at) = (Vec::new(), 0);
    while at < chunk.len() {
        let Ok(Item::Message(span)) = item_at(chunk, at, FRAMES) else {
            panic!("not whole messages: {:?}", &chunk[at..]);
        };
        at = span.end as usize;
        spans.push(span);
    }
    spans
}

pub(super) fn changes(script: &mut Script) -> Vec<(bool, Vec<u8>)> {
    let count = usize::from(script.byte() & 3);
    let change = |_| (script.byte() < 192, script.pick(&PREFIXES).to_vec());
    (0..count).map(change).collect()
}

/// An ack from a script, which may be wrong.
pub(super) fn acceptor_message(
    (epoch, sent): (u64, u64),
    script: &mut Script,
) -> sessions::Message {
    match script.below(8) {
        0..=4 => sessions::Message::Ack {
            epoch: SessionEpoch::new(epoch),
            number: SessionSeq::new(sent),
        },
        5 => sessions::Message::Ack {
            epoch: SessionEpoch::new(epoch),
            number: SessionSeq::new(sent.saturating_sub(script.byte().into())),
        },
        6 => sessions::Message::Ack {
            epoch: SessionEpoch::new(script.number()),
            number: SessionSeq::new(script.number()),
        },
        _ => sessions::Message::Begin {
            epoch: SessionEpoch::new(epoch),
            next: SessionSeq::new(sent),
        },
    }
}

/// All types of messages.
pub(crate) fn messages() -> Vec<Carried> {
    let mut body = Vec::new();
    put_message(&mut body, b"STOCK.AAPL", 1, 5);
    let length = body.len() as u32;
    put_message(&mut body, b"a", 0, 0);
    let header = |first, length| Header {
        stream: StreamId::new(7),
        publisher: 4,
        first,
        count: 2,
        messages: 1,
        length,
    };
    let headers = vec![
        header(MessageSeq::FIRST, length),
        header(MessageSeq::new(3), body.len() as u32 - length),
    ];
    let batch = |origin| Batch::received(origin, headers.clone(), body.clone().into());
    let session = [
        sessions::Message::Begin {
            epoch: SessionEpoch::new(3),
            next: SessionSeq::new(9),
        },
        sessions::Message::Ack {
            epoch: SessionEpoch::new(3),
            number: SessionSeq::new(8),
        },
    ];
    let pubsub = [
        Message::Greeting {
            record: b"card".to_vec(),
            version: 3,
            knows: true,
            prefixes: vec![b"STOCK.".to_vec()].into(),
            digest: Default::default(),
        },
        Message::Answer {
            version: 3,
            joined: true,
            members: vec![KnownMember {
                instance: PEERS[2],
                record: b"card".to_vec(),
                silent_ms: 0,
            }],
        },
        Message::Interest {
            version: 4,
            changes: vec![(true, b"STOCK.".to_vec()), (false, b"a".to_vec())],
        },
        Message::Publish(batch(PEERS[0]), Trailing(vec![Stamp::new(1)])),
        Message::Deliver(batch(PEERS[1]), Trailing(vec![Stamp::new(7)])),
        Message::Part(Part {
            last: true,
            body: vec![Bytes::from_static(b"part")],
        }),
        Message::Done {
            records: vec![RecordAck {
                stream: StreamId::new(1),
                last: MessageSeq::new(2),
                receivers: 3,
            }],
        },
        Message::Pause {
            publishers: vec![4],
            is_full: false,
        },
    ];
    let session = session.into_iter().map(Carried::Session);
    session.chain(pubsub.map(Carried::PubSub)).collect()
}
