//! Types of the network: hosts, paths, connections and events.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::sim::Time;
use crate::sim::process::ProcessId;

/// A host with its own address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub u16);

/// A port that processes listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    /// The gossip port.
    Gossip,
    /// The port for links.
    Link,
    /// The client port. Only uplinks reach it over the network.
    Client,
    /// The same port, as applications use it.
    Library,
}

/// One end of a connection, like a file descriptor of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct End {
    pub(super) conn: u64,
    /// 0 for the connecting end, 1 for the accepting one.
    pub(super) side: u8,
}

/// State of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The connection is not established yet.
    Connecting,
    /// It is open.
    Open,
    /// The port was closed.
    Refused,
    /// The other host has reset the connection.
    Reset,
    /// The other process has closed the connection, and all bytes were read.
    Ended,
}

/// Events of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NetEvent {
    /// The first packet of a connection arrives. The second value counts the attempts.
    Syn(u64, u32),
    /// The response to it arrives. The flag says whether the port is open.
    SynAnswer(u64, bool),
    /// Bytes arrive at this end.
    Arrive(u64, u8),
    /// Unacked bytes are resent to this end.
    Retry(u64, u8),
    /// This end learns that its peer has read bytes.
    Credit(u64, u8),
    /// This end learns that the other host does not know the connection.
    Rst(u64, u8),
}

/// One direction between two hosts.
#[derive(Clone, Debug)]
pub struct Path {
    /// Whether packets can pass.
    pub open: bool,
    /// Whether it drops full packets, as with a wrong MTU. These stop their connection.
    pub is_narrow: bool,
    /// Share of lost packets, from 0 to 1.
    pub loss: f64,
    /// Minimum latency.
    pub latency: Duration,
    /// Maximum additional latency.
    pub jitter: Duration,
    /// Bytes per second.
    pub bandwidth: u64,
    /// When all bytes written so far have left the host.
    pub(super) busy_until: Time,
}

#[derive(Debug)]
pub(super) enum Item {
    Data(Bytes),
    Fin,
}

#[derive(Debug, Default)]
pub(super) struct EndState {
    pub(super) process: Option<ProcessId>,
    pub(super) connected: bool,
    pub(super) closed: Option<Status>,
    /// Whether the peer has closed its end.
    pub(super) finished: bool,
    pub(super) received: VecDeque<Bytes>,
    /// Data in flight from this end.
    pub(super) in_flight: VecDeque<(Time, Item)>,
    pub(super) last_due: Time,
    /// Bytes written here that the peer has not read yet.
    pub(super) outstanding: usize,
    /// Those of them that were read, while the notification is still in flight.
    pub(super) credit: usize,
    pub(super) backoff: u32,
    pub(super) retrying: bool,
    pub(super) wants_room: bool,
}

#[derive(Debug)]
pub(super) struct Conn {
    pub(super) hosts: [HostId; 2],
    pub(super) service: Service,
    /// One of its addresses belongs to no host any more.
    pub(super) is_misaddressed: bool,
    pub(super) ends: [EndState; 2],
}

impl Item {
    /// Whether it fills an Ethernet packet.
    pub(super) fn is_large(&self) -> bool {
        matches!(self, Self::Data(bytes) if bytes.len() >= 1400)
    }
}

impl Conn {
    /// The host of this end, and the host of the peer.
    pub(super) fn ways(&self, side: u8) -> (HostId, HostId) {
        let [dialer, acceptor] = self.hosts;
        if side == 0 {
            (dialer, acceptor)
        } else {
            (acceptor, dialer)
        }
    }
}

impl Path {
    /// A path without loss, and with the latency of one data centre.
    pub fn local() -> Self {
        Self {
            open: true,
            is_narrow: false,
            loss: 0.0,
            latency: Duration::from_micros(200),
            jitter: Duration::from_micros(300),
            bandwidth: 125_000_000,
            busy_until: Time::ZERO,
        }
    }
}

/// What a small write costs beside its content: the headers of IP and TCP, those of encryption, and
/// its share of the acks. Like the next constant, it is fitted to `chaos-tests growth`.
const WRITE_BYTES: u64 = 100;

/// What it costs to open and close a connection with a ZMTP handshake.
const CONNECTION_BYTES: u64 = 1100;

/// The traffic of a network since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// The bytes that processes have written to sockets.
    pub bytes: u64,
    /// The number of writes.
    pub writes: u64,
    /// The connections that processes have opened.
    pub connections: u64,
}

impl Traffic {
    pub(super) fn note_write(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.writes += 1;
    }

    /// An estimate of the bytes in all IP packets. It holds for small writes.
    pub fn ip_bytes(self) -> u64 {
        self.bytes + self.writes * WRITE_BYTES + self.connections * CONNECTION_BYTES
    }
}
