//! One end of a TCP connection between an application and a node.
//!
//! Messages and heartbeats travel as in ZMTP. The handshake, subscriptions and the signals of TCP
//! are messages, too, whose first frame begins with `%`.

use bytes::Bytes;
use zmesh_core::mesh::ClientId;
use zmesh_node::zmtp::frames::{WIDEST, command_parts, frames};
use zmesh_node::zmtp::heartbeat;

use crate::sim::Time;
use crate::sim::network::{End, Status};
use crate::sim::outside::Outside;
use crate::sim::patterns::message;
use crate::sim::process::ProcessId;
use crate::sim::stream::{Incoming, Stream};
use crate::sim::watch::ClientAt;

/// What ZMTP and TCP carry besides messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Command {
    /// The READY of a DEALER socket with this routing id.
    Dealer(Bytes),
    /// The READY of a SUB socket.
    Sub,
    /// The READY of a plain socket of this type, at its endpoint.
    Plain(Bytes),
    /// The READY of the node, with the name of the connection in the history.
    Welcome(ClientAt),
    Subscribe(Bytes),
    Cancel(Bytes),
    /// The node answers all further bytes with a reset.
    Refusing,
    /// The node has closed its side, and still reads.
    Fin,
}

pub(in crate::sim) enum Packet {
    Command(Command),
    Message(Vec<Bytes>),
    /// A PING with these data.
    Ping(Bytes),
    /// A PONG, with the number that it repeats.
    Pong(Option<u64>),
}

pub(in crate::sim) struct Pipe {
    stream: Stream,
    /// What the next flush writes at once.
    batch: Vec<u8>,
    heard_at: Time,
    last_read: usize,
}

impl Pipe {
    pub(in crate::sim) fn new(end: End, now: Time) -> Self {
        Self {
            stream: Stream::new(end, WIDEST),
            batch: Vec::new(),
            heard_at: now,
            last_read: 0,
        }
    }

    pub(in crate::sim) fn end(&self) -> End {
        self.stream.end
    }

    /// When the last packet has arrived, in the time of the world.
    pub(in crate::sim) fn heard_at(&self) -> Time {
        self.heard_at
    }

    /// The size of the read that has completed the last packet.
    pub(in crate::sim) fn last_read(&self) -> usize {
        self.last_read
    }

    pub(in crate::sim) fn has_ended(&self, outside: &Outside<'_>) -> bool {
        let status = outside.net.status(self.end());
        !matches!(status, Status::Open | Status::Connecting)
    }

    pub(in crate::sim) fn has_room(&self) -> bool {
        self.stream.has_room()
    }

    /// The bytes that the next flush will offer, and those that the last one has left.
    pub(in crate::sim) fn unwritten(&self) -> usize {
        self.batch.len() + self.stream.unwritten()
    }

    /// Returns all that has arrived.
    pub(in crate::sim) fn receive(&mut self, outside: &mut Outside<'_>) -> Vec<Packet> {
        let before = self.stream.taken;
        let arrived = self
            .stream
            .read(outside)
            .expect("both ends send valid frames");
        if !arrived.is_empty() {
            (self.heard_at, self.last_read) = (outside.now, self.stream.taken - before);
        }
        arrived.into_iter().map(Packet::of).collect()
    }

    pub(in crate::sim) fn command(&mut self, command: &Command) {
        self.queue(&command.encode());
    }

    /// Adds encoded messages to the next write.
    pub(in crate::sim) fn queue(&mut self, bytes: &[u8]) {
        self.batch.extend_from_slice(bytes);
    }

    pub(in crate::sim) fn flush(&mut self, outside: &mut Outside<'_>) {
        if !self.batch.is_empty() {
            self.stream.queue(std::mem::take(&mut self.batch));
        }
        self.stream.flush(outside);
    }
}

impl Packet {
    fn of(incoming: Incoming) -> Self {
        match incoming {
            Incoming::Command(body) => match command_parts(&body) {
                Some((b"PING", data)) => Self::Ping(body.slice_ref(data)),
                _ => Self::Pong(heartbeat::pong_number(&body)),
            },
            Incoming::Message(chunk, span) => {
                let parts = frames(&chunk, span.range()).map(|(_, body)| chunk.slice(body));
                let parts = Vec::from_iter(parts);
                Command::decode(&parts).map_or(Self::Message(parts), Self::Command)
            }
        }
    }
}

impl Command {
    pub(in crate::sim) fn encode(&self) -> Bytes {
        match self {
            Self::Dealer(identity) => message(&[b"%dealer", identity]),
            Self::Sub => message(&[b"%sub"]),
            Self::Welcome((process, client)) => {
                let both = u64::from(process.0) << 32 | u64::from(client.0);
                message(&[b"%welcome", &both.to_be_bytes()])
            }
            Self::Subscribe(prefix) => message(&[b"%subscribe", prefix]),
            Self::Cancel(prefix) => message(&[b"%cancel", prefix]),
            Self::Plain(socket_type) => message(&[b"%plain", socket_type]),
            Self::Refusing => message(&[b"%refusing"]),
            Self::Fin => message(&[b"%fin"]),
        }
    }

    fn decode(parts: &[Bytes]) -> Option<Self> {
        let text = || parts.get(1).cloned();
        let number = || Some(u64::from_be_bytes(*parts.get(1)?.first_chunk()?));
        Some(match &parts.first()?[..] {
            b"%dealer" => Self::Dealer(text()?),
            b"%sub" => Self::Sub,
            b"%welcome" => {
                let both = number()?;
                Self::Welcome((ProcessId((both >> 32) as u32), ClientId(both as u32)))
            }
            b"%subscribe" => Self::Subscribe(text()?),
            b"%cancel" => Self::Cancel(text()?),
            b"%plain" => Self::Plain(text()?),
            b"%refusing" => Self::Refusing,
            b"%fin" => Self::Fin,
            _ => return None,
        })
    }
}
