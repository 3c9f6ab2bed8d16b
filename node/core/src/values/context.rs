//! The state that all parts of `LastValues` share: the mesh, and the messages for other nodes.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use super::timers::NODE_FORGOTTEN_AFTER;
use super::transfers::Transfers;
use crate::decisions::Decisions;
use crate::mesh::{Awake, Instance, Mesh, Time};
use crate::output::{Inner, Output};
use crate::wire::pubsub::RecordAck;
use crate::wire::values::{LastRecord, Message, Stamped};
use crate::wire::{PartitionId, PartitionSet, StreamId, Term};

/// The limits of one `Append` message to a replica: the number of records, and their bytes.
const MAX_RECORDS: usize = 4096;
const MAX_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Context {
    pub(super) me: Instance,
    /// The time of the current input.
    pub(super) now: Time,
    pub(super) mesh: Mesh,
    /// The nodes that have gone, each with the time when this node first noticed that.
    gone: HashMap<Instance, Time>,
    /// The partitions that the ring assigns to this node.
    pub(super) mine: PartitionSet,
    /// The partitions whose owner has gone. The next ring will have new owners for them.
    orphaned: PartitionSet,
    messages: BTreeMap<Instance, VecDeque<Message>>,
    /// For each peer that waits for the answer to a barrier: how many queued messages must still be
    /// sent to it before that answer.
    before_barrier: BTreeMap<Instance, usize>,
    /// For each peer, the short control messages that are sent before its queued records and
    /// copies.
    urgent: BTreeMap<Instance, VecDeque<Message>>,
    /// For each peer, the bytes in its last queued `Append`, to which further records can be added.
    append_bytes: BTreeMap<Instance, usize>,
    pub(super) transfers: Transfers,
    outputs: VecDeque<Output>,
    pub(super) decisions: Decisions,
}

impl Context {
    pub(super) fn new(me: Instance) -> Self {
        Self {
            me,
            now: Time::ZERO,
            mesh: Mesh::new(me),
            gone: HashMap::new(),
            mine: PartitionSet::default(),
            orphaned: PartitionSet::default(),
            messages: BTreeMap::new(),
            before_barrier: BTreeMap::new(),
            urgent: BTreeMap::new(),
            append_bytes: BTreeMap::new(),
            transfers: Transfers::default(),
            outputs: VecDeque::new(),
            decisions: Decisions::default(),
        }
    }

    pub(super) fn awake_time(&self) -> Awake {
        self.mesh.awake_time(self.now)
    }

    /// Updates this context's copy of the mesh's state. Returns whether the live nodes or the ring
    /// have changed.
    pub(super) fn set_mesh(&mut self, mesh: &Mesh) -> bool {
        let live = mesh.live();
        let is_same = self.mesh.live() == live && Arc::ptr_eq(self.mesh.ring(), mesh.ring());
        self.mesh = mesh.clone();
        if is_same {
            return false;
        }

        self.messages
            .retain(|node, _| self.mesh.live().contains(node));
        self.urgent
            .retain(|node, _| self.mesh.live().contains(node));
        self.transfers.retain(|node| live.contains(&node));

        let is_old = |since: &Time| self.now.saturating_sub(*since) >= 2 * NODE_FORGOTTEN_AFTER;
        self.gone
            .retain(|node, since| !self.mesh.live().contains(node) && !is_old(since));
        self.mine = PartitionSet::default();
        self.orphaned = PartitionSet::default();

        let members = mesh.ring().members();
        let gone: BTreeSet<_> = members
            .filter(|it| !self.mesh.live().contains(it))
            .collect();
        for partition in PartitionSet::all().iter() {
            match self.owner_of(partition) {
                Some(owner) if owner == self.me => self.mine.insert(partition),
                Some(owner) if gone.contains(&owner) => self.orphaned.insert(partition),
                _ => false,
            };
        }
        true
    }

    /// Whether this node may soon own any of these partitions: the ring assigns one to it, or the
    /// owner of one has gone.
    pub(super) fn may_get(&self, partitions: &PartitionSet) -> bool {
        !self.mine.and(partitions).is_empty() || !self.orphaned.and(partitions).is_empty()
    }

    /// Whether a node has been gone for so long that it will not send its messages again.
    pub(super) fn is_long_gone(&mut self, node: Instance) -> bool {
        if node == self.me || self.mesh.live().contains(&node) || self.mesh.is_answering(node) {
            return false;
        }
        let since = *self.gone.entry(node).or_insert(self.now);
        self.now.saturating_sub(since) >= NODE_FORGOTTEN_AFTER
    }

    /// The node to which the ring assigns a partition.
    pub(super) fn owner_of(&self, partition: PartitionId) -> Option<Instance> {
        self.mesh.owner_of(partition.checked()?)
    }

    /// The node to which this node must send its copy of a partition: the owner in the ring, if
    /// that is a live peer.
    pub(super) fn heir_of(&self, partition: PartitionId) -> Option<Instance> {
        let owner = self.owner_of(partition);
        owner.filter(|it| self.mesh.live().contains(it))
    }

    /// Whether a partition's owner has gone, so that the next ring will name another one.
    pub(super) fn is_orphaned(&self, partition: PartitionId) -> bool {
        self.orphaned.contains(partition)
    }

    /// The live peer that should store the replica of a partition that this node owns.
    pub(super) fn replica_of(&self, partition: PartitionId) -> Option<Instance> {
        let replica = self.mesh.replica_of(partition.checked()?);
        replica.filter(|it| self.mesh.live().contains(it))
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Notifies the driver that a message is ready to be sent to a peer.
    pub(super) fn wake(&mut self, to: Instance) {
        self.outputs.push_back(Output::Link(to));
    }

    /// Queues an output for another part of the core, such as the router.
    pub(super) fn output(&mut self, inner: Inner) {
        self.outputs.push_back(Output::Inner(inner));
    }

    /// Acks a record to its origin. The ack has the sequence number of the record's last message,
    /// and the number of nodes that have received the record.
    pub(super) fn report_done(&mut self, partition: PartitionId, done: LastRecord) {
        let record = RecordAck {
            stream: StreamId::values(partition),
            last: done.number,
            receivers: done.receivers,
        };
        self.output(Inner::AckToOrigin(done.origin, record));
    }

    /// Tells an origin that this node has refused its records for a partition, so that it resends
    /// them to the current owner.
    pub(super) fn send_elsewhere(&mut self, origin: Instance, partition: PartitionId) {
        if origin == self.me {
            self.output(Inner::Elsewhere(StreamId::values(partition)));
        } else {
            self.reply(origin, Message::Elsewhere(partition));
        }
    }

    /// Queues a message for a peer, or drops it if that peer is not live.
    pub(super) fn send(&mut self, to: Instance, message: Message) {
        if self.mesh.live().contains(&to) {
            self.reply(to, message);
        }
    }

    /// Queues a reply to a peer, even if this node considers that peer dead.
    pub(super) fn reply(&mut self, to: Instance, message: Message) {
        let all = if message.is_urgent() {
            &mut self.urgent
        } else {
            self.append_bytes.remove(&to);
            &mut self.messages
        };
        let waiting = all.entry(to).or_default();
        if waiting.is_empty() {
            self.outputs.push_back(Output::Link(to));
        }
        waiting.push_back(message);
    }

    /// Queues a record for a replica, in one message with the preceding records if there is room.
    pub(super) fn replicate(&mut self, to: Instance, record: Stamped) {
        let bytes = record.logged.record.body.len();
        if let Some(queued) = self.append_bytes.get_mut(&to)
            && *queued < MAX_BYTES
        {
            *queued += bytes;
            let last = self.messages.get_mut(&to).and_then(VecDeque::back_mut);
            if let Some(Message::Append(all)) = last
                && all.len() < MAX_RECORDS
            {
                return all.push(record);
            }
        }
        self.send(to, Message::Append(vec![record]));
        self.append_bytes.insert(to, bytes);
    }

    /// The next urgent message for a node. Urgent messages overtake records and copies.
    pub(super) fn take_urgent(&mut self, to: Instance) -> Option<Message> {
        self.urgent.get_mut(&to)?.pop_front()
    }

    /// Takes the next message from a peer's ordinary queue, which excludes urgent messages.
    pub(super) fn take_message(&mut self, to: Instance) -> Option<Message> {
        self.before_barrier
            .entry(to)
            .and_modify(|it| *it = it.saturating_sub(1));
        self.messages.get_mut(&to)?.pop_front()
    }

    pub(super) fn note_barrier(&mut self, to: Instance) {
        self.before_barrier
            .retain(|node, _| self.messages.contains_key(node));
        self.before_barrier
            .insert(to, self.messages.get(&to).map_or(0, VecDeque::len));
    }

    pub(super) fn may_answer_barrier(&self, to: Instance) -> bool {
        let has_urgent = self.urgent.get(&to).is_some_and(|it| !it.is_empty());
        let remaining = self.before_barrier.get(&to).copied().unwrap_or(0);
        !has_urgent && (remaining == 0 || !self.is_sending(to))
    }

    /// Whether messages are queued for a peer, not counting the urgent ones that overtake the
    /// queue.
    pub(super) fn is_sending(&self, to: Instance) -> bool {
        self.messages.get(&to).is_some_and(|it| !it.is_empty())
    }

    /// Whether a message that asks a peer to sync its disk is still queued for sending.
    pub(super) fn is_asking_to_sync(&self, to: Instance) -> bool {
        self.messages
            .get(&to)
            .into_iter()
            .flatten()
            .any(|it| matches!(it, Message::Sync(_)))
    }

    /// Whether this node's final answer to a peer's claim is still queued for sending.
    pub(super) fn has_queued_answer(&self, to: Instance, claim: Term) -> bool {
        self.messages
            .get(&to)
            .into_iter()
            .flatten()
            .any(|it| matches!(it, Message::Claimed { term, .. } if *term == claim))
    }

    /// Whether pieces of copies wait for the link to a node.
    pub(super) fn is_sending_copies(&self, to: Instance) -> bool {
        self.messages.get(&to).into_iter().flatten().any(|message| {
            matches!(
                message,
                Message::Merge(_) | Message::Delta(..) | Message::Overwritten(..)
            )
        })
    }

    /// The peers for which copies of partitions are queued for sending.
    pub(super) fn awaiting_copies(&self) -> BTreeSet<Instance> {
        self.messages
            .keys()
            .copied()
            .filter(|it| self.is_sending_copies(*it))
            .chain(self.transfers.receivers())
            .collect()
    }

    /// Drops all messages for a node, because a new session begins.
    pub(super) fn forget_messages(&mut self, to: Instance) {
        self.messages.remove(&to);
        self.urgent.remove(&to);
        self.transfers.retain(|node| node != to);
        self.append_bytes.remove(&to);
    }

    /// Whether messages or copies wait for a node that is alive.
    pub(super) fn has_messages(&self) -> bool {
        let mut waiting = self
            .messages
            .iter()
            .chain(&self.urgent)
            .filter(|(_, it)| !it.is_empty());
        !self.transfers.is_empty() || waiting.any(|(node, _)| self.mesh.live().contains(node))
    }
}
