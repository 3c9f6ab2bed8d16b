//! Finds the members of an earlier process again, because its seeds may be gone by now.
//!
//! The driver stores what this node knows. A copy of that must not lead another host into the mesh,
//! so it counts only with the same address and seeds. A remembered address can belong to another
//! mesh by now, so it gets no join, but a ping that only the remembered node can recognize.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bincode::{Decode, Encode};

use super::Gossip;
use super::context::Context;
use crate::codec::{append, take};
use crate::id::NodeId;
use crate::member::{State, is_address};
use crate::packet::{Body, Header};
use crate::timers::JOIN_RETRY;

/// How many of this node's latest processes are stored, because a peer may remember any of them. A
/// process that has met no other node is not stored.
const MAX_PROCESSES: usize = 16;

/// What the driver stores.
#[derive(Debug, Encode, Decode)]
struct Stored {
    node: Identity,
    /// The nonces of this node, the latest one first.
    processes: Vec<u64>,
    members: Vec<(NodeId, Remembered)>,
}

#[derive(Debug, PartialEq, Eq, Encode, Decode)]
struct Identity {
    id: NodeId,
    address: String,
    /// A hash of the node's seeds.
    ticket: Option<NodeId>,
}

#[derive(Clone, Debug, Encode, Decode)]
struct Remembered {
    nonce: u64,
    address: String,
}

/// Invariant: a member is sought until this node has any record of it, and for a day at most.
#[derive(Debug, Default)]
pub(super) struct Recall {
    /// The nonces of this node's earlier processes.
    earlier: Vec<u64>,
    sought: BTreeMap<NodeId, Remembered>,
    next: Duration,
}

impl Recall {
    pub(super) fn deadline(&self) -> Duration {
        if self.sought.is_empty() {
            Duration::MAX
        } else {
            self.next
        }
    }

    /// Pings the remembered members that are not in the member table yet. Gives up on them
    /// `tombstone_keep` after this node's start.
    pub(super) fn due(&mut self, context: &mut Context) {
        if context.now < self.deadline() {
            return;
        }

        let is_over = context.now >= context.started_at + context.config.tombstone_keep;
        self.sought
            .retain(|id, _| !is_over && context.table.get(*id).is_none());
        self.next = if context.announced {
            context.now + context.config.seed_retry
        } else {
            context.now + JOIN_RETRY
        };

        for (id, member) in &self.sought {
            // The nonce is the proof, so a stranger must not learn it.
            let seq = context.next_seq();
            let target = proof(*id, member.nonce);
            let nonce = 0;
            context.emit(
                &member.address,
                Body::Ping { seq, target, nonce },
                Vec::new(),
            );
        }
    }

    pub(super) fn forget(&mut self, id: NodeId) {
        self.sought.remove(&id);
    }

    /// Whether the sender of a ping with this target has been in a mesh with this node.
    pub(super) fn is_valid_proof(&self, context: &Context, target: NodeId) -> bool {
        self.earlier
            .iter()
            .chain([&context.nonce])
            .any(|it| proof(context.id, *it) == target)
    }

    /// Whether a packet comes from a sought member, at its address.
    pub(super) fn is_sought(&self, header: &Header) -> bool {
        let sought = self.sought.get(&header.from);
        sought.is_some_and(|it| it.address == header.address)
    }

    /// Live members come first, and among them those after this node on the ring of ids. So the
    /// nodes of a large mesh remember different ones.
    fn members_to_remember(&self, context: &Context) -> Vec<(NodeId, Remembered)> {
        let mut known: Vec<_> = context
            .table
            .entries()
            .map(|entry| &entry.member)
            .filter(|it| it.id != context.id && it.state != State::Left)
            .filter(|it| !it.is_forgotten())
            .collect();
        known.sort_by_key(|it| (!it.is_live(), it.id < context.id));
        let known = known.into_iter().map(|member| {
            let nonce = member.nonce;
            let address = member.gossip.clone();
            (member.id, Remembered { nonce, address })
        });
        let unmet = self
            .sought
            .iter()
            .map(|(id, it)| (*id, it.clone()))
            .filter(|(id, _)| context.table.get(*id).is_none());
        known.chain(unmet).take(context.config.max_seeds).collect()
    }
}

impl Gossip {
    /// What the next process of this node needs to find the members without its seeds. `None`
    /// says that this process knows nothing that should replace the stored bytes.
    pub fn to_stored(&self) -> Option<Vec<u8>> {
        let context = &self.context;
        let recall = &self.recall;
        let has_met = context.table.entries().any(|it| it.member.id != context.id);
        let processes = has_met
            .then_some(&context.nonce)
            .into_iter()
            .chain(&recall.earlier)
            .take(MAX_PROCESSES);
        let stored = Stored {
            node: self.identity(),
            processes: processes.copied().collect(),
            members: recall.members_to_remember(context),
        };
        let mut bytes = Vec::new();
        append(&mut bytes, &stored);
        (!stored.processes.is_empty()).then_some(bytes)
    }

    /// Takes the result of [`Gossip::to_stored`] from an earlier process, before any other input.
    /// It is ignored if it is damaged, or if the address or the seeds have changed.
    pub fn restore(&mut self, mut bytes: &[u8], now: Duration) {
        self.advance_clock(now);
        let stored = take::<Stored>(&mut bytes).ok();
        let Some(mut stored) = stored.filter(|it| it.node == self.identity()) else {
            return;
        };

        stored.processes.truncate(MAX_PROCESSES);
        // A node without seeds may be meant to run alone.
        let has_seeds = self.join.has_seeds();
        let members = stored
            .members
            .into_iter()
            .filter(|(_, member)| has_seeds && is_address(&member.address));
        self.recall = Recall {
            earlier: stored.processes,
            sought: members.take(self.context.config.max_seeds).collect(),
            // Usually a seed has answered by then.
            next: self.context.now + JOIN_RETRY,
        };
    }

    fn identity(&self) -> Identity {
        Identity {
            id: self.context.id,
            address: self.me().gossip.clone(),
            ticket: self.join.ticket(&self.context),
        }
    }
}

/// A value that only a node which knows the process `nonce` can compute. A ping carries it instead
/// of the target's id.
fn proof(id: NodeId, nonce: u64) -> NodeId {
    let mut hasher = blake3::Hasher::new_derive_key("zmesh v1 recall");
    hasher.update(&id.0).update(&nonce.to_le_bytes());
    let mut bytes = [0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    NodeId(bytes)
}
