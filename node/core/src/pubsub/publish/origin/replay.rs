//! Keeps copies of the acked messages of a node that has just started, and gives them to the groups
//! that it learns of later.
//!
//! A node's disk lacks the groups that began while the node was down. If the other disks are away,
//! the node must still ack ordinary messages, and cannot tell that a group wants them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::Origin;
use super::acked::send_to_groups;
use crate::memory::compact;
use crate::mesh::{Acquaintance, Instance};
use crate::names::groups::{GROUP, is_nameless, parts};
use crate::peers::Slot;
use crate::pubsub::DropReason;
use crate::pubsub::context::Context;
use crate::pubsub::interest::absent::{Departure, has_credit};

/// The memory of an allocation, in addition to its content.
const ALLOCATION_BYTES: usize = 32;

/// The latest acked messages since this node's start, until it knows all groups.
///
/// Invariant: `bytes` is the cost of all `messages`, and stays within its budget.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    /// Whether this node has known all groups at some time since its start.
    is_over: bool,
    messages: VecDeque<MessageCopy>,
    bytes: usize,
    /// The peers of which some groups, or all, are known to be new. These get no earlier messages.
    peers: BTreeMap<Instance, Acquaintance>,
    /// The queues of all groups at the last search, and those of them that have got their copies.
    known: BTreeSet<Vec<u8>>,
    served: BTreeSet<Vec<u8>>,
    /// The messages without an ack, which get no copies: a burst would push out the others.
    unacked_messages: u64,
    /// The version of the index of all nodes' subscriptions at the last search for groups.
    version: u64,
}

#[derive(Debug)]
struct MessageCopy {
    topic: Box<[u8]>,
    body: Bytes,
    /// The queues that have got the message.
    queues: Vec<Bytes>,
    /// Whether `Unheard` would count the message as missed by a further group.
    is_counted: bool,
}

impl MessageCopy {
    fn cost(&self) -> usize {
        let queues = size_of_val(&self.queues[..]);
        size_of::<Self>() + 3 * ALLOCATION_BYTES + self.topic.len() + self.body.len() + queues
    }

    /// Whether the group of `queue` has got the message, under any of its prefixes.
    fn has_reached(&self, queue: &[u8]) -> bool {
        let group = parts(queue).map(|(group, _)| group);
        self.queues
            .iter()
            .filter_map(|it| parts(it))
            .any(|(reached, _)| Some(reached) == group)
    }
}

impl Replay {
    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Frees the copies for good, because this node knows all groups.
    pub(crate) fn end(&mut self) {
        *self = Self {
            is_over: true,
            ..Self::default()
        };
    }

    fn evict(&mut self, context: &Context) {
        while self.bytes > context.budgets.replay_bytes()
            && let Some(oldest) = self.messages.pop_front()
        {
            self.bytes -= oldest.cost();
        }
    }

    pub(super) fn note_unacked(&mut self, messages: usize) {
        self.unacked_messages += messages as u64;
    }

    pub(crate) fn set_peers(&mut self, peers: BTreeMap<Instance, Acquaintance>) {
        self.peers = peers;
    }

    fn has_met_peers(&self, context: &Context) -> bool {
        context
            .peers
            .iter()
            .all(|it| self.peers.get(&it.instance()) == Some(&Acquaintance::Met))
    }

    /// Whether the peer in `slot`, which announces the group `name`, has had it before they met.
    fn has_brought(&self, context: &Context, slot: Slot, name: &[u8]) -> bool {
        let Some(peer) = context.peers.get(slot) else {
            return false;
        };
        let is_absent = |how: Departure| context.nodes.ids_of(&how.mark(name)).contains(&slot);
        match self.peers.get(&peer.instance()) {
            Some(Acquaintance::Met) => false,
            // A disk restores its groups without their clients.
            Some(Acquaintance::Starting) => {
                is_absent(Departure::Disconnected) || is_absent(Departure::Unsubscribed)
            }
            None => true,
        }
    }

    /// The queues of the groups that peers have brought with them since the last call. Only groups
    /// whose clients ack get copies. If one of them was unknown, it may have missed the unacked
    /// messages, which are then counted.
    fn take_brought(&mut self, context: &mut Context) -> BTreeSet<Vec<u8>> {
        let nodes = &context.nodes;
        let all = BTreeSet::from_iter(nodes.beginning_with(GROUP));
        self.served.retain(|it| all.contains(it));

        let is_brought = |name: &[u8]| {
            nodes
                .ids_of(name)
                .iter()
                .any(|it| self.has_brought(context, *it, name))
        };
        let unserved = all.difference(&self.served);
        let brought: BTreeSet<_> = unserved
            .filter(|it| has_credit(nodes, it) && !is_nameless(it))
            .filter(|it| is_brought(it))
            .cloned()
            .collect();
        self.served.extend(brought.iter().cloned());

        if !brought.is_subset(&self.known) {
            let missed = std::mem::take(&mut self.unacked_messages);
            context.stats.drop(DropReason::InterestUnknown, missed, 0);
        }
        self.known = all;
        brought
    }
}

impl Origin {
    /// Notes that an acked message has gone to these `queues`, in case further groups want it.
    pub(super) fn note_acked(
        &mut self,
        context: &Context,
        topic: &[u8],
        body: &Bytes,
        queues: &[Bytes],
    ) {
        let is_counted = self.unheard.note(topic, body.len());
        if self.replay.is_over {
            return;
        }
        let message = MessageCopy {
            topic: topic.into(),
            body: compact(body),
            queues: queues.to_vec(),
            is_counted,
        };
        self.replay.bytes += message.cost();
        self.replay.messages.push_back(message);
        self.replay.evict(context);
    }

    /// Gives the copies to the groups that peers have brought. Call it after each change of the
    /// peers' subscriptions, so that no later message overtakes them.
    pub(crate) fn replay_to_groups(&mut self, context: &mut Context) {
        let replay = &mut self.replay;
        let version = context.nodes.changes();
        if replay.is_over || replay.version == version || replay.has_met_peers(context) {
            return;
        }
        replay.version = version;
        let brought = replay.take_brought(context);
        if brought.is_empty() {
            return;
        }

        // Each group gets its own copy. If not all of these fit, the oldest are left out.
        let mut room = context.budgets.replayed_bytes();
        let mut replayed = Vec::new();
        for message in replay.messages.iter_mut().rev() {
            let mut queues = self.groups.queues_of(&context.nodes, &message.topic);
            queues.retain(|it| brought.contains(&it[..]) && !message.has_reached(it));
            if queues.is_empty() {
                continue;
            }
            let Some(left) = room.checked_sub(queues.len() * message.cost()) else {
                break;
            };

            room = left;
            if std::mem::take(&mut message.is_counted) {
                self.unheard
                    .note_replayed(&message.topic, message.body.len());
            }

            message.queues.extend_from_slice(&queues);
            replay.bytes += size_of_val(&queues[..]);
            replayed.push((queues, message.body.clone()));
        }
        for (queues, body) in replayed.into_iter().rev() {
            send_to_groups(context, queues, &body, None);
        }
        replay.evict(context);
    }
}
