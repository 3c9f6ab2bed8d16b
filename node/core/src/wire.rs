//! The wire format of links (docs/design/protocol.md, "Links"). Each link message is one ZMTP
//! message. The first frame begins with the kind. An optional second frame has the clients'
//! messages, unchanged.

mod batch;
mod body;
pub mod edges;
pub(crate) mod keys;
pub mod mesh;
mod mixed;
mod partitions;
pub mod pubsub;
pub mod queues;
pub mod rules;
mod sequences;
pub mod services;
pub mod sessions;
mod stamp;
mod streams;
mod trailing;
pub mod tunnels;
pub mod values;

use std::collections::BTreeMap;

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::enc::write::SizeWriter;
use bincode::{Decode, Encode};
use bytes::Bytes;
use zmesh_zmtp::frames::{Span, header_bytes, put_header};

pub use self::batch::{Batch, Header};
pub use self::body::{Body, Frame};
pub use self::mixed::Mixed;
pub use self::partitions::PartitionSet;
use self::pubsub::{Message, Part};
pub use self::sequences::{
    LogSeq, MessageSeq, OfferSeq, ReplicationSeq, RequestSeq, Seq, SessionEpoch, SessionSeq,
    SyncSeq, Term,
};
pub use self::stamp::Stamp;
pub(crate) use self::streams::StreamKind;
pub use self::streams::{PartitionId, StreamId};
pub use self::trailing::{Flag, Trailing};
use crate::mesh::Instance;

/// The newest version of the link protocol. Two nodes use the newest that both support.
pub const PROTOCOL: u16 = 15;

/// The oldest link protocol version that this node supports: that of the previous release.
pub const OLDEST: u16 = 15;

/// The advice in the error message for two nodes without a common link protocol version.
pub const UPGRADE_REMEDY: &str =
    "these releases cannot share a mesh: upgrade all nodes through 0.2.2 first";

/// The maximum size of a link message's first frame. Clients' messages travel in the second frame,
/// which can be larger.
const MAX_HEAD_BYTES: usize = 128 << 20;

/// If a link message's first frame has at most this size, [`decode_head`] decodes it with the
/// smallest memory limit.
const SMALL_HEAD_BYTES: usize = 4 << 10;
const LARGE_HEAD_BYTES: usize = 256 << 10;

/// By how many bytes a link message may exceed the size limit for a client's message. This leaves
/// room for headers, and for other messages in the same batch.
pub const MARGIN_BYTES: usize = MAX_HEAD_BYTES;

/// The kinds of link messages, which are the variant numbers of [`Head`].
const MIXED: u32 = 2;
const REQUEST: u32 = 3;
const QUEUE: u32 = 4;
const VALUES: u32 = 5;
const TUNNEL: u32 = 7;
const EDGE: u32 = 8;

/// The first message that each node sends on a link, to identify itself. Nodes of all versions can
/// read it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Hello {
    /// The newest version of the link protocol that the node supports.
    pub protocol: u16,
    /// The number of partitions that the node uses. It must be equal at both ends of a link.
    pub partitions: u16,
    /// The name of the node's cluster. It must be equal at both ends of a link.
    pub cluster: String,
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: [u8; 16],
    /// The id of the node's process, which changes with each start.
    pub instance: u64,
    /// The oldest link version that the node supports, and optional fields.
    pub more: More,
}

/// The last fields of a [`Hello`]: the oldest supported version, and optional extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct More {
    /// The oldest version of the link protocol that the node supports.
    pub oldest: u16,
    /// Optional fields that later protocol versions may add to the hello, by field number. Nodes
    /// ignore those that they do not know.
    pub fields: BTreeMap<u16, Vec<u8>>,
}

impl Hello {
    /// Builds the message with which this process identifies itself on a new link.
    pub fn new(cluster: String, name: String, id: [u8; 16], instance: Instance) -> Self {
        Self {
            protocol: PROTOCOL,
            partitions: zmesh_partition::PARTITIONS,
            cluster,
            name,
            id,
            instance: instance.0,
            more: More {
                oldest: OLDEST,
                fields: BTreeMap::new(),
            },
        }
    }

    /// Whether this node and the sender of this hello share a version of the link protocol.
    pub fn is_understood(&self) -> bool {
        self.protocol >= OLDEST && self.more.oldest <= PROTOCOL
    }
}

/// The payload of a message variant that is no longer sent. It cannot be decoded. The variant stays
/// only so that later variants keep their numbers on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Retired {}

/// The first frame of a link message.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Head {
    /// Identifies the sender. It is the first message that each node sends on a link.
    Hello(Hello),
    /// Refuses a link because of the peer's `Hello`, for example if it names another cluster.
    Refused {
        /// A text that says why the link is refused, such as the cluster names of both nodes.
        reason: String,
    },
    /// A message about sessions, the mesh or publish/subscribe. If it carries published messages,
    /// they follow in a second frame.
    Mixed(Mixed),
    /// A message about request/reply. Any request or reply in it follows in a second frame.
    Request(services::Message),
    /// A message about work queues. Any bodies of tasks follow in a second frame.
    Queue(queues::Message),
    /// A message about last values. Any values in it follow in a second frame.
    Values(values::Message),
    /// Other link messages, compressed into one LZ4 block. The driver unpacks them.
    Compressed,
    /// A message about a tunnel. Any tunnelled bytes follow in a second frame.
    Tunnel(tunnels::Message),
    /// A message about uplinks between two nodes of one mesh. The second frame has its content.
    Edge(Body),
}

/// A message on an established link. Its variant tells which part of the core handles it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Carried {
    /// A message that sets a session's next sequence number, or acks the session's messages.
    Session(sessions::Message),
    /// A message about topic rules, disks, barriers, or which nodes have copies of whose data.
    Mesh(mesh::Message),
    /// A message about subscriptions or published messages.
    PubSub(Message),
    /// A message about request/reply.
    Request(services::Message),
    /// A message about work queues.
    Queue(queues::Message),
    /// A message about last values.
    Values(values::Message),
    /// A message about a tunnel.
    Tunnel(tunnels::Message),
    /// A message about uplinks between two nodes of one mesh: an encoded `edges::Notice`.
    Edge(Body),
}

/// Why received bytes could not be decoded as a link message.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The first frame of the link message cannot be decoded.
    #[error("malformed link message; a --seed names the gossip port, not this one")]
    Malformed(#[from] bincode::error::DecodeError),
    /// The number or length of the frames is wrong for this kind of link message.
    #[error("a link message has one frame, or two if it carries records")]
    Frames,
}

/// A peer's violation of the link protocol, after which this node closes the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadMessage {
    /// The headers of a batch do not match its messages.
    #[error("the headers of a batch do not match its messages")]
    Records,
    /// The first message of a link was not [`sessions::Message::Begin`].
    #[error("the link did not begin with a sequence number")]
    Unnumbered,
    /// Messages of the session are missing: the peer's next sequence number is too high.
    #[error("messages are missing: the next sequence number is too high")]
    Missing,
    /// The message came from the wrong end of the link: the dialing node sends the session's
    /// messages, and the accepting node sends only acks.
    #[error("a message that is only allowed in the other direction")]
    Direction,
}

/// Encodes the first frame of a link message. `more` says whether a second frame follows.
pub fn encode_head(head: &impl Encode, more: bool) -> Vec<u8> {
    encode_with_spare(head, more, 0)
}

/// Encodes the first frame of a link message, and reserves exactly `spare` bytes for the caller to
/// append. A `Vec` without unused capacity becomes `Bytes` without another allocation.
fn encode_with_spare(head: &impl Encode, more: bool, spare: usize) -> Vec<u8> {
    const FITS: &str =
        "encoding into memory fails only above a limit that the core stays far below";
    let config = config::<MAX_HEAD_BYTES>();
    let mut size = SizeWriter::default();
    bincode::encode_into_writer(head, &mut size, config).expect(FITS);
    let length = size.bytes_written;
    let mut out = Vec::with_capacity(header_bytes(length) + length + spare);
    put_header(&mut out, more, length);
    bincode::encode_into_std_write(head, &mut out, config).expect(FITS);
    out
}

/// Encodes a link message, and passes the bytes to `put` in one or more slices. Returns how many
/// requests, replies, tasks or bodies of last values it carries, and 0 for other kinds.
pub fn encode_carried(carried: &Carried, mut put: impl FnMut(Bytes)) -> usize {
    match carried {
        Carried::Session(it) => put(encode_head(&(MIXED, it), false).into()),
        Carried::Mesh(it) => put(encode_head(&(MIXED, it), false).into()),
        Carried::PubSub(message) => encode(message, put),
        Carried::Request(it) => return body::encode(&(REQUEST, it), it.body().into_iter(), put),
        Carried::Queue(it) => return body::encode(&(QUEUE, it), it.bodies(), put),
        Carried::Values(it) => return body::encode(&(VALUES, it), it.bodies(), put),
        Carried::Edge(it) => {
            body::encode(&(EDGE, it), [it].into_iter(), put);
        }
        Carried::Tunnel(it) => {
            body::encode(&(TUNNEL, it), it.body().into_iter(), put);
        }
    }
    0
}

/// Encodes a link message of publish/subscribe, and passes the bytes to `put` slice by slice.
pub fn encode(message: &Message, mut put: impl FnMut(Bytes)) {
    let body = match message {
        Message::Publish(batch, _) | Message::Deliver(batch, _) => Some(&batch.body),
        Message::Page(page) => Some(&page.batch.body),
        Message::Part(part) => Some(&part.body),
        _ => None,
    };
    // Encode a tuple, which gives the same bytes as `Head::Mixed` without owning the message.
    let mut start = encode_head(&(MIXED, message), body.is_some());
    if let Some(body) = body {
        put_header(&mut start, false, body.iter().map(Bytes::len).sum());
    }
    put(Bytes::from(start));
    for bytes in body.into_iter().flatten() {
        put(bytes.clone());
    }
}

/// Decodes the first frame of the link message at `span` in `chunk`.
///
/// The decoder allocates a list as soon as it reads its length, so a short frame from an unknown
/// sender could demand much memory. The decoder's memory limit therefore depends on the frame's
/// length. A valid list takes at most four times its encoded size.
pub fn decode_head(chunk: &Bytes, span: &Span) -> Result<Head, WireError> {
    let bytes = span.topic(chunk);
    let second = second_frame(chunk, span);
    if bytes.len() <= SMALL_HEAD_BYTES {
        decode_within::<{ 4 * SMALL_HEAD_BYTES }>(bytes, second)
    } else if bytes.len() <= LARGE_HEAD_BYTES {
        decode_within::<{ 4 * LARGE_HEAD_BYTES }>(bytes, second)
    } else {
        decode_within::<MAX_HEAD_BYTES>(bytes, second)
    }
}

fn decode_within<const LIMIT: usize>(bytes: &[u8], second: Frame) -> Result<Head, WireError> {
    // Decode the frame, and ignore any bytes that are left over. A later release may append fields
    // to its `Hello`, and this node must still be able to read the protocol version in it.
    let read = bincode::decode_from_slice_with_context(bytes, config::<LIMIT>(), second);
    let (head, _) = read.map_err(body::error)?;
    Ok(head)
}

/// Decodes a message that arrived from a node.
pub fn decode(chunk: &Bytes, span: &Span) -> Result<Carried, WireError> {
    if span.frames > 2 {
        return Err(WireError::Frames);
    }
    match (decode_head(chunk, span)?, second_frame(chunk, span)) {
        (Head::Request(message), second) if body::fill(message.body().into_iter(), &second) => {
            Ok(Carried::Request(message))
        }
        (Head::Queue(message), second) if body::fill(message.bodies(), &second) => {
            Ok(Carried::Queue(message))
        }
        (Head::Values(message), second) if body::fill(message.bodies(), &second) => {
            Ok(Carried::Values(message))
        }
        (Head::Edge(notice), second) if body::fill([&notice].into_iter(), &second) => {
            Ok(Carried::Edge(notice))
        }
        (Head::Tunnel(message), second) if body::fill(message.body().into_iter(), &second) => {
            Ok(Carried::Tunnel(message))
        }
        (Head::Mixed(Mixed::PubSub(message)), second) => {
            attach(message, second).map(Carried::PubSub)
        }
        (Head::Mixed(Mixed::Session(message)), None) => Ok(Carried::Session(message)),
        (Head::Mixed(Mixed::Mesh(message)), None) => Ok(Carried::Mesh(message)),
        _ => Err(WireError::Frames),
    }
}

/// Puts the payload from the `second` frame into a message that was decoded from the first frame.
/// Fails if the message needs a payload and has none, or the reverse.
fn attach(message: Message, second: Frame) -> Result<Message, WireError> {
    Ok(match (message, second) {
        (Message::Publish(batch, stamps), Some(body)) => {
            Message::Publish(batch.with_body(body), stamps)
        }
        (Message::Deliver(batch, stamps), Some(body)) => {
            Message::Deliver(batch.with_body(body), stamps)
        }
        (Message::Page(mut page), Some(body)) => {
            page.batch = page.batch.with_body(body);
            Message::Page(page)
        }
        (Message::Part(part), Some(body)) => {
            let body = vec![body];
            Message::Part(Part { body, ..part })
        }
        (Message::Publish(..) | Message::Deliver(..) | Message::Part(_) | Message::Page(_), _)
        | (_, Some(_)) => return Err(WireError::Frames),
        (message, None) => message,
    })
}

/// The content of a link message's second frame, if it has one. The ZMTP frame header is skipped:
/// it has 2 or 9 bytes, depending on its flags.
fn second_frame(chunk: &Bytes, span: &Span) -> Frame {
    if span.frames != 2 {
        return None;
    }
    let header = span.topic_end as usize;
    let is_long = chunk[header] & 2 != 0;
    let start = header + if is_long { 9 } else { 2 };
    Some(chunk.slice(start..span.end as usize))
}

/// The bincode configuration of links. It has fixed-width numbers, which are fast for records, the
/// most common messages. `LIMIT` is the memory that a decoded message may take.
fn config<const LIMIT: usize>() -> Configuration<LittleEndian, Fixint, Limit<LIMIT>> {
    bincode::config::standard()
        .with_fixed_int_encoding()
        .with_limit::<LIMIT>()
}

#[cfg(test)]
mod tests {
    use super::batch::{Batch, Header};
    use super::values::Page;
    use super::*;
    use crate::wire::values::FetchId;
    use proptest::prelude::*;
    use zmesh_zmtp::frames::{FrameLimits, Item, item_at};

    const LIMITS: FrameLimits = FrameLimits {
        message_bytes: 1 << 20,
        frames: 2,
    };

    fn through(message: &Message) -> Message {
        let mut bytes = Vec::new();
        encode(message, |part| bytes.extend_from_slice(&part));
        let chunk = Bytes::from(bytes);
        let Item::Message(span) = item_at(&chunk, 0, LIMITS).unwrap() else {
            panic!("no message")
        };
        assert_eq!(span.end as usize, chunk.len());
        match decode(&chunk, &span).unwrap() {
            Carried::PubSub(message) => message,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_batch_arrives_as_it_was() {
        let header = Header {
            stream: StreamId::new(7),
            publisher: 4,
            first: MessageSeq::new(3),
            count: 2,
            messages: 2,
            length: 300,
        };
        let body = Bytes::from(vec![9; 300]);
        let batch = Batch::received(Instance(5), vec![header], body);
        for message in [
            Message::Deliver(batch.clone(), Trailing(vec![Stamp::new(8)])),
            Message::Publish(batch, Trailing(vec![Stamp::new(9)])),
        ] {
            assert_eq!(through(&message), message);
        }
    }

    #[test]
    fn each_trailing_list_of_a_page_can_be_empty() {
        let lengths = [(0, 0), (0, 2), (1, 0), (1, 2)].into_iter();
        for ((pruned, stamps), is_complete) in lengths.flat_map(|it| [(it, false), (it, true)]) {
            let page = Message::Page(Box::new(Page {
                is_complete: Flag(is_complete),
                pruned: Trailing(vec![PartitionId::new(7); pruned]),
                stamps: Trailing(vec![Stamp::new(9); stamps]),
                ..Page::warning(Instance(5), FetchId::new(1))
            }));
            assert_eq!(through(&page), page);
        }
    }

    fn read(head: &[u8]) -> Result<Head, WireError> {
        let mut bytes = Vec::new();
        put_header(&mut bytes, false, head.len());
        bytes.extend_from_slice(head);
        let Item::Message(span) = item_at(&bytes, 0, LIMITS).unwrap() else {
            panic!("no message")
        };
        decode_head(&bytes.into(), &span)
    }

    #[test]
    fn a_short_message_that_announces_a_long_list_gets_no_memory_for_it() {
        let refused = |bytes: u64| [&1u32.to_le_bytes()[..], &bytes.to_le_bytes()].concat();
        let error = read(&refused(64 << 20)).unwrap_err();
        assert!(
            matches!(
                error,
                WireError::Malformed(bincode::error::DecodeError::LimitExceeded)
            ),
            "{error:?}"
        );
    }

    #[test]
    fn nodes_detect_that_they_have_no_common_version() {
        let hello = Hello::new("c".into(), "n".into(), [1; 16], Instance(7));
        let spoken = |protocol, oldest| {
            let mut later = hello.clone();
            (later.protocol, later.more.oldest) = (protocol, oldest);
            later.more.fields.insert(1, vec![1]);
            later.is_understood()
        };
        assert!(hello.is_understood() && spoken(15, 14) && !spoken(14, 13) && !spoken(9, 8));
        assert!(spoken(PROTOCOL + 1, PROTOCOL) && !spoken(PROTOCOL + 2, PROTOCOL + 1));
    }

    #[test]
    fn a_long_list_is_read_whole() {
        for prefixes in [400, 30_000] {
            let head = Head::Mixed(Mixed::PubSub(Message::Interest {
                version: 1,
                changes: vec![(true, Vec::new()); prefixes],
            }));
            let body = bincode::encode_to_vec(&head, config::<MAX_HEAD_BYTES>()).unwrap();
            assert_eq!(read(&body).unwrap(), head);
        }
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let chunk = Bytes::from(bytes);
            if let Ok(Item::Message(span)) = item_at(&chunk, 0, LIMITS) {
                let _ = decode(&chunk, &span);
            }
        }
    }
}
