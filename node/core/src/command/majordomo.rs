//! The beginning of Majordomo messages. In the RFCs, protocol, command and service are a frame
//! each. The reference implementation of MDP/0.2 (github.com/zeromq/majordomo) packs all three into
//! one frame, with its codec zproto. Each client and worker gets messages in the format that it
//! uses itself.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use super::timers::{HEARTBEAT_EVERY, PACKED_HEARTBEAT_EVERY};
use crate::mesh::Time;

/// The first bytes of a zproto frame of this protocol: 0xAAA and the protocol's number.
const SIGNATURE: [u8; 2] = [0xAA, 0xA4];

/// The version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// MDP/0.1
    V1,
    /// MDP/0.2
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

/// The kind of client that a message comes from or goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client,
    Worker,
}

/// The first frame of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) version: Version,
    pub(crate) side: Side,
    /// The positions of the command and the service in the first frame. Empty if they have frames
    /// of their own.
    pub(crate) packed: Vec<Range<usize>>,
}

impl Header {
    /// Reads a first frame; `None` if it does not belong to a Majordomo message.
    pub(crate) fn read(frame: &[u8]) -> Option<Self> {
        let (name, packed) = match frame.strip_prefix(&SIGNATURE) {
            Some(packed) => unpack(packed)?,
            None => (frame, Vec::new()),
        };
        let sides = [Side::Client, Side::Worker].into_iter();
        let mut all = sides.flat_map(|side| [(Version::V1, side), (Version::V2, side)]);
        let (version, side) = all.find(|(version, side)| version.name(*side) == name)?;
        Some(Self {
            version,
            side,
            packed,
        })
    }
}

/// Reads the part after the signature: the message's number, the protocol's name with its length,
/// the command, and an optional service with its length. Returns the name, and the positions of
/// command and service in the frame.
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

/// The number that zproto gives a message: those of workers follow those of clients.
fn number_of(side: Side, command: u8) -> u8 {
    match side {
        Side::Client => command,
        Side::Worker => command.saturating_add(3),
    }
}

/// The first frames of a message from the broker.
fn begin<'a>(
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
    /// The worker packs its header into one frame.
    pub(crate) is_packed: bool,
}

impl WorkerFormat {
    /// The first frames of a message to the worker.
    pub(crate) fn begin(self, command: u8) -> Vec<Cow<'static, [u8]>> {
        let delimiter = self.delimiter.then_some(Cow::Borrowed(&b""[..]));
        let head = begin(self.version, Side::Worker, self.is_packed, command, None);
        delimiter.into_iter().chain(head).collect()
    }

    /// The time between two heartbeats to a worker with this format.
    pub(crate) fn interval(self) -> Time {
        match self.is_packed {
            true => PACKED_HEARTBEAT_EVERY,
            false => HEARTBEAT_EVERY,
        }
    }
}

/// The format of replies to a client, which is that of its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientFormat {
    pub(crate) version: Version,
    /// The client packs its header into one frame.
    pub(crate) is_packed: bool,
    /// The requested service.
    pub(crate) service: Bytes,
}

impl ClientFormat {
    /// The frames before the body of a final reply, or of a partial reply if `last` is false.
    pub(crate) fn begin(&self, last: bool) -> Vec<Cow<'_, [u8]>> {
        if self.version == Version::V1 {
            let head = [self.version.name(Side::Client), &self.service];
            return head.map(Cow::Borrowed).into();
        }
        let command = if last { 3 } else { 2 };
        begin(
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
