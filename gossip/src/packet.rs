//! The packets of the membership protocol.

use alloc::string::String;
use alloc::vec::Vec;

use bincode::{Decode, Encode};

use crate::id::NodeId;
use crate::member::Member;

/// The version of the packets, and the first byte of each. Nodes with different versions refuse
/// each other. Later releases can keep this version: they add data in [`crate::Member::fields`],
/// and send new packets only to members that support them.
pub const PROTOCOL_VERSION: u8 = 2;

/// One datagram between two gossip sockets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// The first byte. If the version differs, only [`Body::Join`] and [`Body::JoinAck`] can be
    /// read, without their records.
    pub version: u8,
    /// The sender, and digests of its state.
    pub header: Header,
    /// The purpose and its data.
    pub body: Body,
    /// Records that are piggybacked on it.
    pub records: Vec<Member>,
}

/// The header of every packet.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Header {
    /// Hash of the cluster's name.
    pub cluster: u64,
    /// The sender.
    pub from: NodeId,
    /// The sender's epoch.
    pub epoch: u64,
    /// The sender's instance.
    pub nonce: u64,
    /// The sender's incarnation.
    pub incarnation: u64,
    /// The address for answers, `host:port`.
    pub address: String,
    /// Hash of everything the sender knows; equal tables have equal digests.
    pub digest: u64,
    /// The sender's view hash.
    pub view: u64,
}

/// The purpose of a packet. The first two variants and the header keep their layout in every
/// version, so that nodes of different versions can refuse each other with a reason.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Body {
    /// Asks a seed to let the sender join.
    Join {
        /// The seed's address in the joiner's settings, which the answer repeats.
        via: String,
        /// The joiner's name.
        name: String,
        /// The joiner's cluster.
        cluster: String,
        /// The joiner's number of partitions.
        partitions: u32,
    },
    /// The answer to a join.
    JoinAck {
        /// Echo of [`Body::Join::via`].
        via: String,
        /// The decision.
        verdict: Verdict,
    },
    /// Probes a member.
    Ping {
        /// Echoed in the answer.
        seq: u32,
        /// The target; another process at this address answers [`Body::WrongTarget`].
        target: NodeId,
        /// The instance of the target.
        nonce: u64,
    },
    /// Answers a ping.
    Ack {
        /// The number of the ping.
        seq: u32,
        /// How far the sender's data thread is behind, in milliseconds.
        lag_ms: u32,
    },
    /// Asks a helper to ping a member.
    PingReq {
        /// Echoed in the answer.
        seq: u32,
        /// The member to ping.
        target: NodeId,
        /// Its instance.
        nonce: u64,
        /// Its gossip address.
        address: String,
    },
    /// Reports the result of a helper.
    PingRes {
        /// The number of the request.
        seq: u32,
        /// The result.
        outcome: Outcome,
    },
    /// Answers a ping that was meant for another process.
    WrongTarget {
        /// The number of the ping.
        seq: u32,
    },
    /// Only carries records.
    Gossip,
    /// Asks for an anti-entropy sync, because the tables differ.
    SyncReq {
        /// One digest per bucket of the id space.
        buckets: Vec<u64>,
    },
    /// Carries the records of the buckets that differ.
    SyncRes {
        /// Buckets whose records are all in this packet.
        buckets: Vec<u8>,
    },
    /// Notifies a member that it is considered suspect or dead, with the record that says so.
    Accuse,
    /// Announces that the sender leaves, with its record.
    Leave,
    /// Confirms that the sender spreads a leave.
    LeaveAck,
    /// Asks another process with the same name which of the two is younger.
    Twin {
        /// How long the sender has been running, in milliseconds.
        uptime_ms: u64,
        /// Whether the sender has announced itself to the cluster.
        established: bool,
        /// The sender's client address.
        client: String,
    },
    /// Tells the younger of two processes with the same name to stop.
    Stop {
        /// The instance that must stop.
        nonce: u64,
        /// The sender's client address.
        client: String,
    },
}

/// Answer to a join.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Verdict {
    /// The node may join. The seed's table comes in several of these packets.
    Accept {
        /// Number of this packet, from 0.
        part: u16,
        /// How many there are.
        parts: u16,
    },
    /// The node may not join.
    Refuse(Refusal),
}

/// Why a node is refused, with the values of both sides.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Refusal {
    /// The cluster names differ.
    Cluster {
        /// Cluster of the joining node.
        joiner: String,
        /// Cluster of the seed.
        seed: String,
    },
    /// The versions of the packets differ. Or the nodes have no common version of the link
    /// protocol, and these are their newest ones.
    Version {
        /// Version of the joining node.
        joiner: u8,
        /// Version of the seed.
        seed: u8,
    },
    /// The numbers of partitions differ.
    Partitions {
        /// Partitions of the joining node.
        joiner: u32,
        /// Partitions of the seed.
        seed: u32,
    },
}

/// The result of a helper's ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Outcome {
    /// It answered.
    Ack,
    /// There was no answer within the helper's time-out.
    Nack {
        /// Whether the helper's local health is good. Only then is this a confirmation.
        healthy: bool,
    },
    /// Its address refuses connections.
    Refused,
    /// Another process answered.
    WrongTarget,
}

/// The kind of a packet, for counting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(
    missing_docs,
    reason = "each is the variant of Body with the same name"
)]
pub enum Kind {
    Join,
    JoinAck,
    Ping,
    Ack,
    PingReq,
    PingRes,
    WrongTarget,
    Gossip,
    SyncReq,
    SyncRes,
    Accuse,
    Leave,
    LeaveAck,
    Twin,
    Stop,
}

impl Kind {
    /// How many kinds there are.
    pub const COUNT: usize = 15;

    /// Every kind with the name it has in metrics, in the order of [`Kind`] as a number.
    pub const ALL: [(Self, &'static str); Self::COUNT] = [
        (Self::Join, "join"),
        (Self::JoinAck, "join_ack"),
        (Self::Ping, "ping"),
        (Self::Ack, "ack"),
        (Self::PingReq, "ping_req"),
        (Self::PingRes, "ping_res"),
        (Self::WrongTarget, "wrong_target"),
        (Self::Gossip, "gossip"),
        (Self::SyncReq, "sync_req"),
        (Self::SyncRes, "sync_res"),
        (Self::Accuse, "accuse"),
        (Self::Leave, "leave"),
        (Self::LeaveAck, "leave_ack"),
        (Self::Twin, "twin"),
        (Self::Stop, "stop"),
    ];
}

impl Body {
    /// What kind of packet this body makes.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Join { .. } => Kind::Join,
            Self::JoinAck { .. } => Kind::JoinAck,
            Self::Ping { .. } => Kind::Ping,
            Self::Ack { .. } => Kind::Ack,
            Self::PingReq { .. } => Kind::PingReq,
            Self::PingRes { .. } => Kind::PingRes,
            Self::WrongTarget { .. } => Kind::WrongTarget,
            Self::Gossip => Kind::Gossip,
            Self::SyncReq { .. } => Kind::SyncReq,
            Self::SyncRes { .. } => Kind::SyncRes,
            Self::Accuse => Kind::Accuse,
            Self::Leave => Kind::Leave,
            Self::LeaveAck => Kind::LeaveAck,
            Self::Twin { .. } => Kind::Twin,
            Self::Stop { .. } => Kind::Stop,
        }
    }
}
