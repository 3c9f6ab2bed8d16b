//! Encodes packets and member records: a version byte, then bincode. Any bytes either decode or
//! give an error.

use alloc::string::String;
use alloc::vec::Vec;

use crate::member::{InvalidMember, MAX_ADDRESS, MAX_NAME, Member, is_address};
use crate::packet::{Body, Header, PROTOCOL_VERSION, Packet, Refusal, Verdict};
use crate::table::BUCKETS;

/// The maximum size of a packet that a node sends, in bytes.
pub const MAX_PACKET_OUT: usize = 64 << 10;
/// The maximum size of a packet that a node reads, in bytes. It is larger, because later versions
/// may add data.
pub const MAX_PACKET_IN: usize = 256 << 10;
/// How much memory decoding one packet may allocate. A record takes up to ten times the memory of
/// its shortest encoding.
const DECODE_LIMIT: usize = 4 << 20;

/// How many packets a seed's member table may have.
const MAX_JOIN_PARTS: u16 = 1024;

/// Why a packet is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// There are no bytes.
    #[error("the packet is empty")]
    Empty,
    /// More bytes than any node sends.
    #[error("the packet has {0} bytes, more than {MAX_PACKET_IN}")]
    TooLong(usize),
    /// Another protocol version.
    #[error("the packet has protocol version {0}, this node speaks {PROTOCOL_VERSION}")]
    Version(u8),
    /// The packet does not have the format of its version.
    #[error("the packet is malformed")]
    Malformed,
    /// A text or list exceeds its limit.
    #[error("the field {0} of a packet is out of bounds")]
    Field(&'static str),
    /// An invalid record.
    #[error(transparent)]
    Member(#[from] InvalidMember),
}

/// Writes a packet.
pub fn encode(packet: &Packet) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    bytes.push(packet.version);
    append(&mut bytes, &packet.header);
    append(&mut bytes, &packet.body);
    append(&mut bytes, &packet.records);
    bytes
}

/// Decodes a packet and checks its fields.
pub fn decode(bytes: &[u8]) -> Result<Packet, DecodeError> {
    let (version, mut rest) = split_version(bytes)?;
    let header: Header = take(&mut rest)?;
    let body: Body = take(&mut rest)?;
    check_header(&header)?;
    check_body(&body)?;
    if version != PROTOCOL_VERSION {
        return match body {
            Body::Join { .. } | Body::JoinAck { .. } => Ok(Packet {
                version,
                header,
                body,
                records: Vec::new(),
            }),
            _ => Err(DecodeError::Version(version)),
        };
    }
    let records: Vec<Member> = take(&mut rest)?;
    if !rest.is_empty() {
        return Err(DecodeError::Malformed);
    }

    records.iter().try_for_each(Member::check)?;
    Ok(Packet {
        version,
        header,
        body,
        records,
    })
}

pub(crate) fn encode_member(member: &Member) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(member.size_bound());
    bytes.push(PROTOCOL_VERSION);
    append(&mut bytes, member);
    bytes
}

pub(crate) fn decode_member(bytes: &[u8]) -> Result<Member, DecodeError> {
    let (version, mut rest) = split_version(bytes)?;
    if version != PROTOCOL_VERSION {
        return Err(DecodeError::Version(version));
    }
    let member: Member = take(&mut rest)?;
    if !rest.is_empty() {
        return Err(DecodeError::Malformed);
    }
    member.check()?;
    Ok(member)
}

/// Splits a packet into its protocol version and the rest. Fails if it is empty or too long.
fn split_version(bytes: &[u8]) -> Result<(u8, &[u8]), DecodeError> {
    if bytes.len() > MAX_PACKET_IN {
        return Err(DecodeError::TooLong(bytes.len()));
    }
    bytes
        .split_first()
        .map(|(version, rest)| (*version, rest))
        .ok_or(DecodeError::Empty)
}

pub(crate) fn append(bytes: &mut Vec<u8>, value: &impl bincode::Encode) {
    bincode::encode_into_writer(value, VecWriter(bytes), bincode::config::standard())
        .expect("plain fields always encode into memory");
}

/// Appends to a vector.
struct VecWriter<'a>(&'a mut Vec<u8>);

impl bincode::enc::write::Writer for VecWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

pub(crate) fn take<T: bincode::Decode<()>>(rest: &mut &[u8]) -> Result<T, DecodeError> {
    let config = bincode::config::standard().with_limit::<DECODE_LIMIT>();
    let (value, used) =
        bincode::decode_from_slice(rest, config).map_err(|_| DecodeError::Malformed)?;
    *rest = rest.get(used..).ok_or(DecodeError::Malformed)?;
    Ok(value)
}

fn check_header(header: &Header) -> Result<(), DecodeError> {
    if is_address(&header.address) {
        Ok(())
    } else {
        Err(DecodeError::Field("address"))
    }
}

/// Checks the lengths and ranges of a decoded body's fields. The error names the invalid part.
fn check_body(body: &Body) -> Result<(), DecodeError> {
    let is_short = |text: &String| text.len() <= MAX_NAME;
    let (field, is_valid) = match body {
        Body::Join {
            via, name, cluster, ..
        } => (
            "join",
            via.len() <= MAX_ADDRESS && is_short(name) && is_short(cluster),
        ),
        Body::JoinAck { via, verdict } => {
            let is_verdict_valid = match verdict {
                Verdict::Refuse(Refusal::Cluster { joiner, seed }) => {
                    is_short(joiner) && is_short(seed)
                }
                Verdict::Accept { part, parts } => part < parts && *parts <= MAX_JOIN_PARTS,
                Verdict::Refuse(_) => true,
            };
            ("join answer", via.len() <= MAX_ADDRESS && is_verdict_valid)
        }
        Body::PingReq { address, .. } => ("address", is_address(address)),
        Body::Stop { client, .. } | Body::Twin { client, .. } => ("client", is_address(client)),
        Body::SyncReq { buckets } => ("buckets", buckets.len() == BUCKETS),
        Body::SyncRes { buckets } => (
            "buckets",
            buckets.iter().all(|&bucket| usize::from(bucket) < BUCKETS),
        ),
        _ => ("", true),
    };
    if is_valid {
        Ok(())
    } else {
        Err(DecodeError::Field(field))
    }
}
