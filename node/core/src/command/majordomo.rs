//! Reads and writes the headers of Majordomo messages. In the RFCs, the protocol name, the command
//! and the service each have a frame. The reference implementation of MDP/0.2
//! (github.com/zeromq/majordomo) packs all three into one frame, with its codec zproto. The node
//! answers each client and worker in the format that it has received from them.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use super::timers::{HEARTBEAT_EVERY, PACKED_HEARTBEAT_EVERY};
use crate::mesh::Time;

/// The first bytes of a Majordomo header that the codec zproto has packed into one frame: 0xAAA,
/// followed by 4, which is zproto's number for Majordomo.
const SIGNATURE: [u8; 2] = [0xAA, 0xA4];

/// The version of the Majordomo protocol (MDP).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// Version 0.1 of the Majordomo protocol.
    V1,
    /// Version 0.2 of the Majordomo protocol.
    V2,
}

impl Version {
    fn name(self, side: Side) -> &'static [u8] {
        match (self, side) {
            (Self::V1, Side::Client) => b"MDPC01",
            (Self::V2, Side::Client) => b"MDPC02",
            (Self::V1, Side::Worker) => b"MDPW01",
            (Self::V2, Side::Worker) => b"MDPW02",
        }
    }

    pub(crate) fn heartbeat(self) -> u8 {
        match self {
            Self::V1 => 4,
            Self::V2 => 5,
        }
    }

    pub(crate) fn disconnect(self) -> u8 {
        match self {
            Self::V1 => 5,
            Self::V2 => 6,
        }
    }
}

/// Whether a Majordomo message is exchanged with a requesting client or with a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client,
    Worker,
}

/// The parsed first frame of a Majordomo message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) version: Version,
    pub(crate) side: Side,
    /// The byte ranges of the Majordomo command and the service name within the message's first
    /// frame. Empty if these two have frames of their own.
    pub(crate) packed: Vec<Range<usize>>,
}

impl Header {
    /// Parses the first frame of a message. Returns `None` if it is not a Majordomo header.
    pub(crate) fn read(frame: &[u8]) -> Option<Self> {
        let (name, packed) = match frame.strip_prefix(&SIGNATURE) {
            Some(packed) => unpack(packed)?,
            None => (frame, Vec::new()),
        };
        let (version, side) = [Side::Client, Side::Worker]
            .into_iter()
            .flat_map(|side| [(Version::V1, side), (Version::V2, side)])
            .find(|(version, side)| version.name(*side) == name)?;
        Some(Self {
            version,
            side,
            packed,
        })
    }
}

/// Parses a Majordomo header that is packed into one frame, given without its leading `SIGNATURE`.
/// The fields are a message type, the protocol name with its length, the command, and an optional
/// service name with its length.
///
/// Returns the protocol name, and the byte ranges of command and service in the whole frame.
fn unpack(packed: &[u8]) -> Option<(&[u8], Vec<Range<usize>>)> {
    let (&[number, length], rest) = packed.split_first_chunk::<2>()?;
    let (name, rest) = rest.split_at_checked(length.into())?;
    let (command, service) = rest.split_first()?;
    let side = match name {
        b"MDPC02" => Side::Client,
        b"MDPW02" => Side::Worker,
        _ => return None,
    };
    let at = SIGNATURE.len() + 2 + name.len();
    let service = match service {
        [] => None,
        [length, name @ ..] if usize::from(*length) == name.len() => {
            Some(at + 2..at + 2 + name.len())
        }
        _ => return None,
    };
    let fields = std::iter::once(at..at + 1).chain(service).collect();
    (number == number_of(side, *command)).then_some((name, fields))
}

/// The message type that the codec zproto writes for a Majordomo command. Types 1 to 3 are the
/// commands of clients, and the commands of workers follow.
fn number_of(side: Side, command: u8) -> u8 {
    match side {
        Side::Client => command,
        Side::Worker => command.saturating_add(3),
    }
}

/// Builds the header frames of a Majordomo message that this node sends. With `is_packed`, all
/// fields share one frame.
fn header_frames<'a>(
    version: Version,
    side: Side,
    is_packed: bool,
    command: u8,
    service: Option<&'a [u8]>,
) -> Vec<Cow<'a, [u8]>> {
    let name = version.name(side);
    if !is_packed {
        let head = [Cow::Borrowed(name), Cow::Owned(vec![command])];
        return head.into_iter().chain(service.map(Cow::Borrowed)).collect();
    }
    let mut frame = SIGNATURE.to_vec();
    frame.extend([number_of(side, command), name.len() as u8]);
    frame.extend_from_slice(name);
    frame.push(command);
    if let Some(service) = service {
        frame.push(service.len() as u8);
        frame.extend_from_slice(service);
    }
    vec![frame.into()]
}

/// The Majordomo dialect of a worker. The node writes to a worker in the dialect that the worker
/// uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WorkerFormat {
    pub(crate) version: Version,
    /// The worker's messages begin with an empty frame.
    pub(crate) delimiter: bool,
    /// Whether the worker puts the protocol name, the command and the service into one frame,
    /// instead of one frame each.
    pub(crate) is_packed: bool,
}

impl WorkerFormat {
    /// Builds the header frames of a Majordomo message to the worker, in the worker's dialect.
    pub(crate) fn begin(self, command: u8) -> Vec<Cow<'static, [u8]>> {
        let delimiter = self.delimiter.then_some(Cow::Borrowed(&b""[..]));
        let head = header_frames(self.version, Side::Worker, self.is_packed, command, None);
        delimiter.into_iter().chain(head).collect()
    }

    /// The time between two heartbeats to a worker with this format.
    pub(crate) fn interval(self) -> Time {
        if self.is_packed {
            PACKED_HEARTBEAT_EVERY
        } else {
            HEARTBEAT_EVERY
        }
    }
}

/// The Majordomo dialect of a client's request. The node replies in the same dialect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientFormat {
    pub(crate) version: Version,
    /// Whether the client puts the protocol name, the command and the service into one frame,
    /// instead of one frame each.
    pub(crate) is_packed: bool,
    /// The requested service.
    pub(crate) service: Bytes,
}

impl ClientFormat {
    /// The frames before the body of a final reply, or of a partial reply if `last` is false.
    pub(crate) fn header_frames(&self, last: bool) -> Vec<Cow<'_, [u8]>> {
        if self.version == Version::V1 {
            let head = [self.version.name(Side::Client), &self.service];
            return head.map(Cow::Borrowed).into();
        }
        let command = if last { 3 } else { 2 };
        header_frames(
            self.version,
            Side::Client,
            self.is_packed,
            command,
            Some(&self.service),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_header_has_its_command_and_service_in_the_first_frame() {
        let ready = b"\xAA\xA4\x04\x06MDPW02\x01\x04echo";
        let header = Header::read(ready).expect("a header");
        assert_eq!((header.version, header.side), (Version::V2, Side::Worker));
        let fields = header.packed.into_iter().map(|it| &ready[it]);
        assert_eq!(fields.collect::<Vec<_>>(), [&b"\x01"[..], b"echo"]);
    }

    #[test]
    fn a_malformed_header_is_not_read_as_a_header() {
        for wrong in [
            &b"\xAA\xA4\x03\x06MDPW02\x01\x04echo"[..],
            b"\xAA\xA4\x04\x06MDPW02\x01\x05echo",
            b"\xAA\xA4\x04\x06MDPW01\x01\x04echo",
            b"\xAA\xA4\x04\x06MDPX02\x01",
            b"\xAA\xA4\x04\x06MDPW02",
            b"\xAA\xA4\x04\xFFMDPW02\x01",
            b"\xAA\xA4",
            b"MDPW03",
            b"",
        ] {
            assert_eq!(Header::read(wrong), None, "{wrong:?}");
        }
    }
}
