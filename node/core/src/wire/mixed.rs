//! Encodes and decodes the link messages about sessions, the mesh and publish/subscribe.
//!
//! On the wire, these three enums form a single one (message kind 2), in which their variant
//! numbers are interleaved. So the encoding cannot be derived. A message is its variant number,
//! followed by its fields. Variant 22 is no longer used.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{AllowedEnumVariants, DecodeError, EncodeError};
use bincode::{Decode, Encode};

use super::{mesh, pubsub, sessions};

/// The variant numbers that the messages in [`Mixed`] use on the wire. A new type of message gets
/// the next higher number.
const VARIANTS: AllowedEnumVariants = AllowedEnumVariants::Range { min: 0, max: 30 };

/// A link message about sessions, the mesh or publish/subscribe. On the wire, all three begin with
/// the same tag (2), and share one range of variant numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mixed {
    /// A message that sets a session's next sequence number, or acks the session's messages.
    Session(sessions::Message),
    /// A message about topic rules, disks, barriers, or which nodes have copies of whose data.
    Mesh(mesh::Message),
    /// A message about subscriptions or published messages.
    PubSub(pubsub::Message),
}

impl Encode for Mixed {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Session(message) => message.encode(to),
            Self::Mesh(message) => message.encode(to),
            Self::PubSub(message) => message.encode(to),
        }
    }
}

impl<Context> Decode<Context> for Mixed {
    fn decode<D: Decoder<Context = Context>>(from: &mut D) -> Result<Self, DecodeError> {
        let variant = u32::decode(from)?;
        if let Some(message) = pubsub::Message::read(variant, from)? {
            return Ok(Self::PubSub(message));
        }
        if let Some(message) = sessions::Message::read(variant, from)? {
            return Ok(Self::Session(message));
        }
        let message = mesh::Message::read(variant, from)?;
        message
            .map(Self::Mesh)
            .ok_or(DecodeError::UnexpectedVariant {
                type_name: "Message",
                allowed: &VARIANTS,
                found: variant,
            })
    }
}

bincode::impl_borrow_decode!(Mixed);

impl Encode for sessions::Message {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Begin { epoch, next } => (0u32, epoch, next).encode(to),
            Self::Ack { epoch, number } => (1u32, epoch, number).encode(to),
        }
    }
}

impl sessions::Message {
    /// Decodes the message whose number on the wire is `variant`. Returns `None` if that is not a
    /// message about sessions.
    fn read<D: Decoder>(variant: u32, from: &mut D) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match variant {
            0 => Self::Begin {
                epoch: field(from)?,
                next: field(from)?,
            },
            1 => Self::Ack {
                epoch: field(from)?,
                number: field(from)?,
            },
            _ => return Ok(None),
        }))
    }
}

impl Encode for mesh::Message {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Rules(members, notes) => (12u32, members, notes).encode(to),
            Self::Disk(status) => (16u32, status).encode(to),
            Self::DiskNews(news) => (21u32, news).encode(to),
            Self::DiskWithPauses { status, paused_ms } => (24u32, status, paused_ms).encode(to),
            Self::CatchUp { number, ring } => (25u32, number, ring).encode(to),
            Self::CaughtUp { number, agrees } => (26u32, number, agrees).encode(to),
            Self::Partners(records, attestation, follows_loss) => {
                (27u32, records).encode(to)?;
                attestation.encode_before(follows_loss, to)
            }
        }
    }
}

impl mesh::Message {
    /// Decodes the message whose number on the wire is `variant`. Returns `None` if that is not a
    /// message about the mesh.
    fn read<D: Decoder>(variant: u32, from: &mut D) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match variant {
            12 => Self::Rules(field(from)?, field(from)?),
            16 => Self::Disk(field(from)?),
            21 => Self::DiskNews(field(from)?),
            24 => Self::DiskWithPauses {
                status: field(from)?,
                paused_ms: field(from)?,
            },
            25 => Self::CatchUp {
                number: field(from)?,
                ring: field(from)?,
            },
            26 => Self::CaughtUp {
                number: field(from)?,
                agrees: field(from)?,
            },
            27 => Self::Partners(field(from)?, field(from)?, field(from)?),
            _ => return Ok(None),
        }))
    }
}

impl Encode for pubsub::Message {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Greeting {
                record,
                version,
                knows,
                prefixes,
                digest,
            } => (2u32, record, version, knows, prefixes, digest).encode(to),
            Self::Answer {
                version,
                joined,
                members,
            } => (3u32, version, joined, members).encode(to),
            Self::Interest { version, changes } => (4u32, version, changes).encode(to),
            Self::Publish(batch, stamps) => (5u32, batch, stamps).encode(to),
            Self::Deliver(batch, stamps) => (6u32, batch, stamps).encode(to),
            Self::Part(part) => (7u32, part).encode(to),
            Self::Done { records } => (8u32, records).encode(to),
            Self::Pause {
                publishers,
                is_full,
            } => (9u32, publishers, is_full).encode(to),
            Self::Clients(states) => (10u32, states).encode(to),
            Self::Page(page) => (11u32, page).encode(to),
            Self::Merged(partitions) => (13u32, partitions).encode(to),
            Self::Pace { pace, policies } => (14u32, pace, policies).encode(to),
            Self::Gap(gap) => (15u32, gap).encode(to),
            Self::Reached { records } => (17u32, records).encode(to),
            Self::Missed { ago_ms } => (18u32, ago_ms).encode(to),
            Self::Flush { version } => (19u32, version).encode(to),
            Self::Flushed { version } => (20u32, version).encode(to),
            Self::Overfull => 23u32.encode(to),
            Self::AskSwitched { number, ring } => (28u32, number, ring).encode(to),
            Self::Switched { number } => (29u32, number).encode(to),
            Self::Restored(restored) => (30u32, restored).encode(to),
        }
    }
}

impl pubsub::Message {
    /// Decodes the message whose number on the wire is `variant`. Returns `None` if that is not a
    /// message of publish/subscribe.
    fn read<D: Decoder>(variant: u32, from: &mut D) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match variant {
            2 => Self::Greeting {
                record: field(from)?,
                version: field(from)?,
                knows: field(from)?,
                prefixes: field(from)?,
                digest: field(from)?,
            },
            3 => Self::Answer {
                version: field(from)?,
                joined: field(from)?,
                members: field(from)?,
            },
            4 => Self::Interest {
                version: field(from)?,
                changes: field(from)?,
            },
            5 => Self::Publish(field(from)?, field(from)?),
            6 => Self::Deliver(field(from)?, field(from)?),
            7 => Self::Part(field(from)?),
            8 => Self::Done {
                records: field(from)?,
            },
            9 => Self::Pause {
                publishers: field(from)?,
                is_full: field(from)?,
            },
            10 => Self::Clients(field(from)?),
            11 => Self::Page(field(from)?),
            13 => Self::Merged(field(from)?),
            14 => Self::Pace {
                pace: field(from)?,
                policies: field(from)?,
            },
            15 => Self::Gap(field(from)?),
            17 => Self::Reached {
                records: field(from)?,
            },
            18 => Self::Missed {
                ago_ms: field(from)?,
            },
            19 => Self::Flush {
                version: field(from)?,
            },
            20 => Self::Flushed {
                version: field(from)?,
            },
            23 => Self::Overfull,
            28 => Self::AskSwitched {
                number: field(from)?,
                ring: field(from)?,
            },
            29 => Self::Switched {
                number: field(from)?,
            },
            30 => Self::Restored(field(from)?),
            _ => return Ok(None),
        }))
    }
}

fn field<T: Decode<D::Context>, D: Decoder>(from: &mut D) -> Result<T, DecodeError> {
    T::decode(from)
}
