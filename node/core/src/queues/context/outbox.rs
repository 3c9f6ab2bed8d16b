//! Buffers the outgoing messages and acks of the work queues. They go to other nodes, or from one
//! role of this node to another, such as from pusher to owner.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use bytes::Bytes;

use crate::mesh::{Instance, Mesh};
use crate::queues::sequences::ChangeSeq;
use crate::wire::Trailing;
use crate::wire::queues::{Message, TaskId};

/// If this many messages wait to be sent to one node, the link to it counts as overloaded or down.
const LONG_BACKLOG: usize = 1000;

/// Cumulative acks that wait to be sent. For each receiving node and queue, the value is the number
/// of the last task or replicated change to ack.
pub(in crate::queues) type Acks<N> = BTreeMap<PeerQueue, N>;

/// A queue's name, and a node with which this node exchanges messages about that queue. For
/// example, a replica pairs the name with the queue's owner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) struct PeerQueue {
    pub(in crate::queues) node: Instance,
    pub(in crate::queues) queue: Bytes,
}

impl PeerQueue {
    pub(in crate::queues) fn new(node: Instance, queue: Bytes) -> Self {
        Self { node, queue }
    }
}

/// The messages and acks that wait to be sent.
///
/// **Invariant:** the messages for a node keep their order.
/// At most one ack of each kind waits for each node and queue.
#[derive(Debug, Default)]
pub(in crate::queues) struct Outbox {
    /// The messages that wait to be sent, by receiving node. That can also be this node itself.
    messages: BTreeMap<Instance, VecDeque<Message>>,
    /// For each peer, how many of the messages that wait for it must be sent before this node
    /// answers the peer's barrier.
    ahead: BTreeMap<Instance, usize>,
    /// Unsent acks to the owners of queues. Each has the number of the last change that this node
    /// has stored in its replica of the queue.
    replicated: Acks<ChangeSeq>,
    /// The unsent acks, for each pusher's node and queue. An ack has the sequence number of the
    /// last committed task.
    committed: Acks<u64>,
    /// Tasks that the owner has sent to a worker, and that may not have reached their worker's node
    /// yet.
    in_transit: HashSet<TaskId>,
    /// Tasks whose deliveries were queued behind at least [`LONG_BACKLOG`] unsent messages, each
    /// with its worker's node. They are listed here, because the search for unsent deliveries reads
    /// only that many messages for each node.
    deep_deliveries: HashMap<TaskId, Instance>,
}

impl Outbox {
    pub(super) fn push(&mut self, to: Instance, message: Message) {
        let waiting = self.messages.entry(to).or_default();
        if waiting.len() >= LONG_BACKLOG {
            self.deep_deliveries
                .extend(given(&message).map(|id| (id, to)));
        }
        waiting.push_back(message);
    }

    pub(super) fn ack_committed(&mut self, key: PeerQueue, number: u64) {
        let last = self.committed.entry(key).or_default();
        *last = number.max(*last);
    }

    pub(super) fn ack_replicated(&mut self, key: PeerQueue, seq: ChangeSeq) {
        self.replicated.insert(key, seq);
    }

    /// Drops the unsent messages and acks for nodes that are no longer live.
    pub(super) fn keep_nodes(&mut self, mesh: &Mesh) {
        let live = mesh.live();
        self.messages.retain(|node, _| mesh.is_live(*node));
        self.ahead.retain(|node, _| mesh.is_live(*node));
        self.deep_deliveries.retain(|_, node| mesh.is_live(*node));
        self.replicated.retain(|key, _| live.contains(&key.node));
        self.committed.retain(|key, _| mesh.is_live(key.node));
    }

    /// Takes the next message to send to a node. Acks are taken only when no other message waits,
    /// so that one cumulative ack can replace several.
    pub(in crate::queues) fn take_message(&mut self, to: Instance) -> Option<Message> {
        if let Some(message) = self.messages.get_mut(&to).and_then(VecDeque::pop_front) {
            self.ahead
                .entry(to)
                .and_modify(|it| *it = it.saturating_sub(1));
            if !self.deep_deliveries.is_empty() {
                for id in given(&message) {
                    self.deep_deliveries.remove(&id);
                }
            }
            return Some(message);
        }
        if let Some((queue, ChangeSeq(seq))) = take_ack(&mut self.replicated, to) {
            return Some(Message::Replicated { queue, seq });
        }

        let (queue, number) = take_ack(&mut self.committed, to)?;
        let full = Trailing::default();
        Some(Message::Committed {
            queue,
            number,
            full,
        })
    }

    /// Queues these messages for peer `to`, and notes that they must be sent before this node
    /// answers the peer's barrier.
    pub(in crate::queues) fn note_barrier(&mut self, to: Instance, messages: Vec<Message>) {
        self.ahead.insert(to, messages.len());
        for message in messages {
            self.push(to, message);
        }
    }

    pub(in crate::queues) fn may_answer_barrier(&self, to: Instance) -> bool {
        let ahead = self.ahead.get(&to).copied().unwrap_or(0);
        ahead == 0 || !self.is_sending(to)
    }

    /// Removes and returns all waiting messages for a node.
    pub(in crate::queues) fn take_messages(&mut self, to: Instance) -> VecDeque<Message> {
        self.deep_deliveries.retain(|_, node| *node != to);
        self.messages.remove(&to).unwrap_or_default()
    }

    /// Recomputes which tasks are still in transit to their workers' nodes. These are the tasks
    /// whose deliveries wait to be sent to a linked node, or are among the sent but `unacked`
    /// messages.
    pub(in crate::queues) fn note_in_transit<'a>(
        &mut self,
        mesh: &Mesh,
        unacked: impl Iterator<Item = &'a Message>,
    ) {
        let waiting = self
            .messages
            .iter()
            .filter(|(node, _)| mesh.is_linked(**node))
            .flat_map(|(_, messages)| messages.iter().take(LONG_BACKLOG))
            .flat_map(given);
        let deep_deliveries = self
            .deep_deliveries
            .iter()
            .filter(|(_, node)| mesh.is_linked(**node));
        let waiting = waiting.chain(deep_deliveries.map(|(id, _)| *id));
        self.in_transit = unacked.flat_map(given).chain(waiting).collect();
    }

    /// Whether any messages wait to be sent to node `to`.
    pub(super) fn is_sending(&self, to: Instance) -> bool {
        self.messages.get(&to).is_some_and(|it| !it.is_empty())
    }

    /// Whether pieces of a hand-off may still be waiting to be sent to node `to`. Resending unacked
    /// pieces would then only lengthen the link's backlog.
    pub(in crate::queues) fn is_handing_off(&self, to: Instance) -> bool {
        let waiting = self.messages.get(&to).into_iter().flatten();
        let is_piece = |it: &Message| matches!(it, Message::Handoff { .. });
        // Search only the first unsent messages, and assume that a longer backlog contains a piece
        // of a hand-off. A full search would take too long, because each queue calls this several
        // times a second.
        (0..)
            .zip(waiting)
            .any(|(at, it)| at >= LONG_BACKLOG || is_piece(it))
    }

    pub(in crate::queues) fn has_messages(&self) -> bool {
        !self.messages.values().all(VecDeque::is_empty)
    }

    /// Whether a task that was sent to a worker may not have reached the worker's node yet.
    pub(in crate::queues) fn is_in_transit(&self, id: TaskId) -> bool {
        self.in_transit.contains(&id)
    }
}

/// The tasks that a message gives to a worker.
fn given(message: &Message) -> impl Iterator<Item = TaskId> {
    let tasks = match message {
        Message::Give { tasks, .. } => &tasks[..],
        _ => &[],
    };
    tasks.iter().map(|it| it.id)
}

fn take_ack<N>(acks: &mut Acks<N>, to: Instance) -> Option<(Bytes, N)> {
    let (key, _) = acks.range(PeerQueue::new(to, Bytes::new())..).next()?;
    if key.node != to {
        return None;
    }

    let key = key.clone();
    let number = acks.remove(&key)?;
    Some((key.queue, number))
}
