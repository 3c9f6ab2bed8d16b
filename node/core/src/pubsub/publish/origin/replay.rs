//! Keeps copies of the acked messages of a node that has just started, and gives them to the groups
//! that it learns of later.
//!
//! A node's disk lacks the groups that began while the node was down. If the other disks are away,
//! the node must still ack ordinary messages, and cannot tell that a group wants them.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::Origin;
use super::acked::send_to_groups;
use crate::memory::compact;
use crate::mesh::Instance;
use crate::names::groups::{GROUP, is_nameless, parts};
use crate::pubsub::context::Context;
use crate::pubsub::interest::absent::has_credit;

/// The memory of an allocation, in addition to its content.
const ALLOCATION_BYTES: usize = 32;

/// The latest acked messages since this node's start, until it knows all groups.
///
/// Invariant: `bytes` is the cost of all `messages`, and stays within its budget.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    /// Whether this node has known all groups at some time since its start.
    is_over: bool,
    messages: VecDeque<Copied>,
    bytes: usize,
    /// The live peers whose earlier groups this node knows. Any further group of theirs is new, and
    /// gets no earlier messages.
    met: BTreeSet<Instance>,
    /// The queues that have got their copies.
    served: BTreeSet<Vec<u8>>,
    /// The version of the index of all nodes' subscriptions at the last search for groups.
    version: u64,
}

#[derive(Debug)]
struct Copied {
    topic: Box<[u8]>,
    body: Bytes,
    /// The queues that have got the message.
    queues: Vec<Bytes>,
}

impl Copied {
    fn cost(&self) -> usize {
        let queues = size_of_val(&self.queues[..]);
        size_of::<Self>() + 3 * ALLOCATION_BYTES + self.topic.len() + self.body.len() + queues
    }

    /// Whether the group of `queue` has got the message, under any of its prefixes.
    fn has_reached(&self, queue: &[u8]) -> bool {
        let group = parts(queue).map(|it| it.0);
        let mut reached = self.queues.iter().filter_map(|it| parts(it));
        reached.any(|it| Some(it.0) == group)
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

    /// Keeps those of the `live` peers that were met before, and adds those that `is_met` accepts.
    pub(crate) fn review_peers(
        &mut self,
        live: impl Iterator<Item = Instance>,
        is_met: impl Fn(Instance) -> bool,
    ) {
        let met = live.filter(|it| self.met.contains(it) || is_met(*it));
        self.met = met.collect();
    }

    /// The queues of the groups that peers have brought with them since the last call. Only groups
    /// whose clients ack get copies.
    fn take_brought(&mut self, context: &Context) -> BTreeSet<Vec<u8>> {
        let nodes = &context.nodes;
        let is_brought = |name: &[u8]| {
            let slots = nodes.ids_of(name).iter();
            let mut peers = slots.filter_map(|it| context.peers.get(*it));
            peers.any(|it| !self.met.contains(&it.instance()))
        };
        let all = BTreeSet::from_iter(nodes.beginning_with(GROUP));
        self.served.retain(|it| all.contains(it));

        let unserved = all.difference(&self.served);
        let brought = unserved.filter(|it| has_credit(nodes, it) && !is_nameless(it));
        let brought = BTreeSet::from_iter(brought.filter(|it| is_brought(it)).cloned());
        self.served.extend(brought.iter().cloned());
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
        if self.replay.is_over {
            return self.unheard.note(topic, body.len());
        }
        self.unheard.note_copied(topic);
        let message = Copied {
            topic: topic.into(),
            body: compact(body),
            queues: queues.to_vec(),
        };
        self.replay.bytes += message.cost();
        self.replay.messages.push_back(message);
        self.evict_copies(context);
    }

    fn evict_copies(&mut self, context: &Context) {
        let replay = &mut self.replay;
        while replay.bytes > context.budgets.replay_bytes()
            && let Some(oldest) = replay.messages.pop_front()
        {
            replay.bytes -= oldest.cost();
            self.unheard.note_evicted(&oldest.topic, oldest.body.len());
        }
    }

    /// Gives the copies to the groups that peers have brought. Call it after each change of the
    /// peers' subscriptions, so that no later message overtakes them.
    pub(crate) fn replay_to_groups(&mut self, context: &mut Context) {
        let (replay, version) = (&mut self.replay, context.nodes.changes());
        if replay.messages.is_empty() || replay.version == version {
            return;
        }
        replay.version = version;
        let brought = replay.take_brought(context);
        if brought.is_empty() {
            return;
        }

        for message in &mut replay.messages {
            let mut queues = self.groups.queues_of(&context.nodes, &message.topic);
            queues.retain(|it| brought.contains(&it[..]) && !message.has_reached(it));
            message.queues.extend_from_slice(&queues);
            replay.bytes += size_of_val(&queues[..]);
            send_to_groups(context, queues, &message.body, None);
        }
        self.evict_copies(context);
    }
}
