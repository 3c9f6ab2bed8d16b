//! The record of one node, and the rule that merges two records.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use bincode::{Decode, Encode};

use crate::codec::{self, DecodeError};
use crate::id::NodeId;

/// The maximum number of accusers in a record: the first one, and the three confirmations that
/// count.
pub(crate) const MAX_ACCUSERS: usize = 4;
/// The maximum length of the name of a node, cluster or zone, in bytes.
pub(crate) const MAX_NAME: usize = 64;
/// The maximum length of a `host:port`: a DNS name has at most 253 bytes, and brackets and port
/// need 8.
pub(crate) const MAX_ADDRESS: usize = 261;
/// The maximum size of all optional fields together, and their maximum number.
pub(crate) const MAX_FIELD_BYTES: usize = 1024;
const MAX_FIELDS: usize = 32;
/// Higher incarnations and epochs are damaged: no clock and no number of refutations can reach
/// them.
pub(crate) const MAX_INCARNATION: u64 = 1 << 48;
pub(crate) const MAX_EPOCH: u64 = 1 << 56;

/// The state of a node, in the order in which one claim replaces another with the same incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum State {
    /// It answers.
    Alive,
    /// It did not answer another member. It keeps its partitions and can refute the suspicion.
    Suspect,
    /// It did not refute in time.
    Dead,
    /// It has left the cluster. Only the node itself can announce this.
    Left,
}

/// What is known of one node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Member {
    /// Its id, which stays the same after restarts.
    pub id: NodeId,
    /// The name that, with the cluster's, makes the id.
    pub name: String,
    /// Boot time in milliseconds since 1970, or one more than any epoch seen for this id.
    pub epoch: u64,
    /// The instance: random for each process.
    pub nonce: u64,
    /// Raised by the node itself whenever it refutes a claim or changes its data.
    pub incarnation: u64,
    /// Its state.
    pub state: State,
    /// `host:port` for clients and HTTP.
    pub client: String,
    /// `host:port` of its gossip socket.
    pub gossip: String,
    /// `host:port` for links from other nodes.
    pub link: String,
    /// A label for where it runs.
    pub zone: String,
    /// Its share of the topics relative to others, at least 1.
    pub weight: u8,
    /// Whether it can own partitions. Becomes false again when it is leaving and has handed all its
    /// messages over.
    pub ready: bool,
    /// Whether it hands its partitions over to leave the cluster.
    pub leaving: bool,
    /// The members that suspect it, smallest ids first; empty unless it is suspect.
    pub accusers: BTreeSet<NodeId>,
    /// How long it has been dead or has left; zero if it is alive or suspect.
    pub age: Duration,
    /// The oldest and the newest supported version of the link protocol.
    pub versions: Versions,
    /// Fields of later versions, by number. Nodes pass on fields that they do not know.
    pub fields: BTreeMap<u16, Vec<u8>>,
}

/// The oldest and the newest version of a range of versions of the link protocol.
pub type Versions = (u16, u16);

/// The claim of a record, with its fields in the order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    epoch: u64,
    nonce: u64,
    incarnation: u64,
    state: State,
}

/// An invalid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the field {0} of a member record is out of bounds")]
pub struct InvalidMember(pub &'static str);

impl Member {
    /// Whether the node may own partitions: it is alive, ready, and not leaving.
    pub fn in_view(&self) -> bool {
        self.is_live() && self.ready && !self.leaving
    }

    /// Whether it is leaving and has handed all its messages over.
    pub fn has_handed_off(&self) -> bool {
        self.leaving && !self.ready
    }

    /// Whether it is alive or suspect.
    pub fn is_live(&self) -> bool {
        self.state <= State::Suspect
    }

    /// Whether it supports a version of the link protocol from the oldest to the newest of these.
    pub fn supports_any(&self, versions: Versions) -> bool {
        let (oldest, newest) = versions;
        let (own_oldest, own_newest) = self.versions;
        own_oldest <= newest && oldest <= own_newest
    }

    /// Merges another record with the same id. Returns whether anything except the age has changed.
    ///
    /// The record with the higher (epoch, nonce, incarnation, state) replaces the other. If they
    /// are equal, the accusers are combined (smallest ids first), and the higher age stays. The
    /// nonce comes before the incarnation, because incarnations of different processes cannot be
    /// compared. Remaining differences are decided by comparing the data, so that the result never
    /// depends on the order of arrival.
    pub fn merge(&mut self, other: &Self) -> bool {
        debug_assert_eq!(
            self.id, other.id,
            "records of different nodes are never merged"
        );
        let order = self.precedence().cmp(&other.precedence());
        match order {
            Ordering::Less => {
                *self = other.clone();
                true
            }
            Ordering::Greater => false,
            Ordering::Equal => {
                self.age = self.age.max(other.age);
                self.unite_accusers(&other.accusers)
            }
        }
    }

    /// Encodes the record, so that other parts of a node can send it over their own connections.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode_member(self)
    }

    /// Decodes a record and checks its fields.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode_member(bytes)
    }

    /// The process that the record is about, in the order of age.
    pub(crate) fn instance(&self) -> (u64, u64) {
        (self.epoch, self.nonce)
    }

    /// The claim of the record, weaker claims first.
    pub(crate) fn claim(&self) -> Claim {
        Claim {
            epoch: self.epoch,
            nonce: self.nonce,
            incarnation: self.incarnation,
            state: self.state,
        }
    }

    /// An upper bound of the encoded size in bytes.
    pub(crate) fn size_bound(&self) -> usize {
        let text = [
            &self.name,
            &self.client,
            &self.gossip,
            &self.link,
            &self.zone,
        ];
        let lists = 16 * self.accusers.len() + 6 * self.fields.len() + self.field_bytes();
        90 + text.iter().map(|s| s.len()).sum::<usize>() + lists
    }

    fn field_bytes(&self) -> usize {
        self.fields.values().map(Vec::len).sum()
    }

    /// Checks that every field is within its bounds.
    pub fn check(&self) -> Result<(), InvalidMember> {
        let addresses = [
            ("client", &self.client),
            ("gossip", &self.gossip),
            ("link", &self.link),
        ];
        let wrong_address = addresses.iter().find(|(_, address)| !is_address(address));
        let (oldest, newest) = self.versions;
        let tests = [
            ("name", is_name(&self.name)),
            ("epoch", self.epoch <= MAX_EPOCH),
            ("incarnation", self.incarnation <= MAX_INCARNATION),
            ("zone", self.zone.is_empty() || is_name(&self.zone)),
            ("weight", self.weight > 0),
            ("accusers", self.accusers.len() <= MAX_ACCUSERS),
            (
                "accusers",
                self.accusers.is_empty() || self.state == State::Suspect,
            ),
            ("age", self.age.is_zero() || !self.is_live()),
            ("versions", oldest <= newest),
            ("fields", self.fields.len() <= MAX_FIELDS),
            ("fields", self.field_bytes() <= MAX_FIELD_BYTES),
        ];
        match (wrong_address, tests.iter().find(|(_, holds)| !holds)) {
            (Some((field, _)), _) | (None, Some((field, _))) => Err(InvalidMember(field)),
            (None, None) => Ok(()),
        }
    }

    /// Whether the records differ in nothing but accusers and age.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        self.precedence().cmp(&other.precedence()).is_eq()
    }

    fn precedence(&self) -> impl Ord {
        let text = (
            &self.name,
            &self.client,
            &self.gossip,
            &self.link,
            &self.zone,
        );
        let flags = (self.weight, self.ready, self.leaving);
        (self.claim(), text, flags, self.versions, &self.fields)
    }

    fn unite_accusers(&mut self, others: &BTreeSet<NodeId>) -> bool {
        let before = self.accusers.clone();
        self.accusers.extend(others);
        while self.accusers.len() > MAX_ACCUSERS {
            self.accusers.pop_last();
        }
        self.accusers != before
    }
}

/// Whether the text can name a node or a zone: 1 to 64 bytes that a terminal can show.
pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.len() <= MAX_NAME && !text.chars().any(char::is_control)
}

/// Whether the text is a `host:port` that can be handed to a socket: no spaces, no scheme, no path.
pub(crate) fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._%[]:".contains(c);
    text.len() <= MAX_ADDRESS
        && !host.is_empty()
        && host.chars().all(plain)
        && port.parse::<u16>().is_ok_and(|port| port > 0)
}
