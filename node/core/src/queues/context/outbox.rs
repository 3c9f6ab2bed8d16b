//! The messages and acks that wait for links, and for the other roles of this node.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use bytes::Bytes;

use crate::mesh::{Instance, Mesh};
use crate::queues::sequences::ChangeSeq;
use crate::wire::Trailing;
use crate::wire::queues::{Message, TaskId};

/// This many waiting messages show that a link is overloaded or down.
const LONG_BACKLOG: usize = 1000;

/// The highest number to ack, by node and queue.
pub(in crate::queues) type Acks<N> = BTreeMap<PeerQueue, N>;

/// A queue, and the node with which this node exchanges its tasks: for a replica, the owner.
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
    /// Messages for each node, including those of this node to itself.
    messages: BTreeMap<Instance, VecDeque<Message>>,
    /// For each node, how many waiting messages must be sent before the answer to its barrier.
    ahead: BTreeMap<Instance, usize>,
    /// Acks for owners: changes that this node has replicated.
    replicated: Acks<ChangeSeq>,
    /// Acks for pushers' nodes: tasks that this node has committed.
    committed: Acks<u64>,
    /// Tasks that the owner has sent to a worker, and that may not have reached their worker's node
    /// yet.
    in_transit: HashSet<TaskId>,
    /// Tasks whose deliveries wait behind more than [`LONG_BACKLOG`] messages, each with its
    /// worker's node. They are listed here, because the search for tasks in transit stops at that
    /// depth.
    far_back: HashMap<TaskId, Instance>,
}

impl Outbox {
    pub(super) fn push(&mut self, to: Instance, message: Message) {
        let waiting = self.messages.entry(to).or_default();
        if waiting.len() >= LONG_BACKLOG {
            self.far_back.extend(given(&message).map(|id| (id, to)));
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

    /// Drops everything for nodes that have gone.
    pub(super) fn keep_nodes(&mut self, mesh: &Mesh) {
        let live = mesh.live();
        self.messages.retain(|node, _| mesh.is_live(*node));
        self.ahead.retain(|node, _| mesh.is_live(*node));
        self.far_back.retain(|_, node| mesh.is_live(*node));
        self.replicated.retain(|key, _| live.contains(&key.node));
        self.committed.retain(|key, _| mesh.is_live(key.node));
    }

    /// The next message for a node. Acks come last, because a later ack replaces the earlier acks.
    pub(in crate::queues) fn take_message(&mut self, to: Instance) -> Option<Message> {
        if let Some(message) = self.messages.get_mut(&to).and_then(VecDeque::pop_front) {
            self.ahead
                .entry(to)
                .and_modify(|it| *it = it.saturating_sub(1));
            if !self.far_back.is_empty() {
                given(&message).for_each(|id| _ = self.far_back.remove(&id));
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

    /// Queues these messages for a node, and notes that they must precede the answer to its
    /// barrier.
    pub(in crate::queues) fn note_barrier(&mut self, to: Instance, messages: Vec<Message>) {
        self.ahead.insert(to, messages.len());
        messages.into_iter().for_each(|it| self.push(to, it));
    }

    pub(in crate::queues) fn may_answer_barrier(&self, to: Instance) -> bool {
        self.ahead.get(&to) <= Some(&0) || !self.is_sending(to)
    }

    /// Removes and returns all waiting messages for a node.
    pub(in crate::queues) fn take_messages(&mut self, to: Instance) -> VecDeque<Message> {
        self.far_back.retain(|_, node| *node != to);
        self.messages.remove(&to).unwrap_or_default()
    }

    /// Notes the tasks that wait for a link, or are in these unacked messages.
    pub(in crate::queues) fn note_in_transit<'a>(
        &mut self,
        mesh: &Mesh,
        unacked: impl Iterator<Item = &'a Message>,
    ) {
        let linked = self.messages.iter().filter(|it| mesh.is_linked(*it.0));
        let waiting = linked
            .flat_map(|it| it.1.iter().take(LONG_BACKLOG))
            .flat_map(given);
        let far_back = self.far_back.iter().filter(|it| mesh.is_linked(*it.1));
        let waiting = waiting.chain(far_back.map(|it| *it.0));
        self.in_transit = unacked.flat_map(given).chain(waiting).collect();
    }

    /// Whether messages wait for a node.
    pub(super) fn is_sending(&self, to: Instance) -> bool {
        self.messages.get(&to).is_some_and(|it| !it.is_empty())
    }

    /// Whether pieces of a hand-off may still wait for the link to a node. Repeating pieces would
    /// then only add to the link's backlog.
    pub(in crate::queues) fn is_handing_off(&self, to: Instance) -> bool {
        let waiting = self.messages.get(&to).into_iter().flatten();
        let is_piece = |it: &Message| matches!(it, Message::Handoff { .. });
        // Assume that a long backlog has such a piece. Searching all of it would take too long,
        // because each queue calls this several times a second.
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
    let key = (key.node == to).then(|| key.clone())?;
    let number = acks.remove(&key)?;
    Some((key.queue, number))
}
