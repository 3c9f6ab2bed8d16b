//! The streams of changes from an owner to its replicas. The owner publishes a message only when
//! the replica has acked it.

use std::collections::{BTreeMap, VecDeque};

use super::context::Context;
use super::copies::Copies;
use super::replicas::Replicas;
use super::timers::REPLICA_ACK_TIMEOUT;
use crate::mesh::{Instance, Time};
use crate::wire::values::Message;
use crate::wire::{LogSeq, PartitionId, PartitionSet, ReplicationSeq};

/// A record or a copy that was sent to a replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) partition: PartitionId,
    /// The last number of the log after the change.
    pub(super) last: LogSeq,
    /// The value of [`Replica::copy`] when this change was sent, to recognise outdated acks.
    pub(super) copy: ReplicationSeq,
}

/// The replica of a partition, as its owner sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replica {
    pub(super) node: Instance,
    /// The number of the last copy that was queued for the replica. Acks of changes before that
    /// copy are ignored. They may cover refused changes, because each refusal leads to a new copy.
    pub(super) copy: ReplicationSeq,
    /// Whether the replica has acked the last queued copy.
    pub(super) is_complete: bool,
}

/// The streams of changes from this node, as an owner, to its replicas.
///
/// Invariant: a stream lists its unacked changes in the order in which they were sent, because an
/// ack only counts them. No two streams or copies have the same number.
#[derive(Debug, Default)]
pub(super) struct Replication {
    /// The number of the last stream or copy.
    last: ReplicationSeq,
    sending: BTreeMap<Instance, Sending>,
    /// For each peer, the partitions whose replica it no longer has, until it is told so.
    dismissed: BTreeMap<Instance, PartitionSet>,
}

#[derive(Debug)]
struct Sending {
    stream: ReplicationSeq,
    /// How many changes were acked.
    acked: u64,
    unacked: VecDeque<Change>,
    /// The start of the ack timeout. It restarts with each ack, with the first unacked change, and
    /// whenever the link takes a message.
    progress_at: Time,
}

impl Replication {
    /// Begins a new stream of changes to a peer, because earlier messages may be lost. For the same
    /// reason, repeats the ack and the refusals that this node has sent as that peer's replica.
    pub(super) fn begin(&mut self, context: &mut Context, replicas: &mut Replicas, to: Instance) {
        self.last += 1;
        let stream = self.last;
        let sending = Sending {
            stream,
            acked: 0,
            unacked: VecDeque::new(),
            progress_at: context.now,
        };
        self.sending.insert(to, sending);
        context.send(to, Message::Begin { stream });
        replicas.repeat_answers(context, to);
    }

    /// Numbers a copy that is about to be sent to a replica.
    pub(super) fn begin_copy(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        node: Instance,
    ) -> Replica {
        if !self.sending.contains_key(&node) {
            self.begin(context, replicas, node);
        }
        self.last += 1;
        Replica {
            node,
            copy: self.last,
            is_complete: false,
        }
    }

    pub(super) fn retain_live(&mut self, context: &Context) {
        self.sending
            .retain(|node, _| context.mesh.live().contains(node));
    }

    /// The replicas whose acks are overdue although all changes were sent. A message was probably
    /// lost with a session.
    pub(super) fn stalled(&self, context: &Context) -> Vec<Instance> {
        let is_stalled = |(node, it): &(&Instance, &Sending)| {
            let is_late = context.now.saturating_sub(it.progress_at) >= REPLICA_ACK_TIMEOUT;
            is_late && !it.unacked.is_empty() && !context.is_sending(**node)
        };
        let stalled = self.sending.iter().filter(is_stalled);
        stalled.map(|(node, _)| *node).collect()
    }

    /// Restarts the timeout for a replica's ack, because the link to it has taken a message.
    pub(super) fn note_taken(&mut self, to: Instance, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            sending.progress_at = now;
        }
    }

    /// A change was sent to a replica.
    pub(super) fn note_sent(&mut self, to: Instance, change: Change, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            if sending.unacked.is_empty() {
                sending.progress_at = now;
            }
            sending.unacked.push_back(change);
        }
    }

    /// A replica has acked `count` changes of a stream in total. Returns the newly acked changes.
    pub(super) fn handle_ack(
        &mut self,
        from: Instance,
        stream: ReplicationSeq,
        count: u64,
        now: Time,
    ) -> Vec<Change> {
        let Some(sending) = self.sending.get_mut(&from).filter(|it| it.stream == stream) else {
            return Vec::new();
        };
        let new = count.saturating_sub(sending.acked) as usize;
        let new = new.min(sending.unacked.len());
        sending.acked += new as u64;
        sending.progress_at = now;
        sending.unacked.drain(..new).collect()
    }

    /// The replica of a partition has moved away from a node.
    pub(super) fn dismiss(&mut self, node: Instance, partition: PartitionId) {
        self.dismissed.entry(node).or_default().insert(partition);
    }

    /// Tells former replicas which partitions are replicated elsewhere now. Leaves out those whose
    /// replica has moved back meanwhile.
    pub(super) fn send_dismissals(&mut self, context: &mut Context, copies: &Copies) {
        while let Some((node, mut partitions)) = self.dismissed.pop_first() {
            let is_back = |it: &PartitionId| copies.replica(*it).is_some_and(|it| it.node == node);
            partitions.subtract(&partitions.iter().filter(is_back).collect());
            context.send(node, Message::Dismissed(partitions));
        }
    }

    /// The partitions with changes that a replica does not have yet.
    pub(super) fn unacked(&self) -> PartitionSet {
        let unacked = self.sending.values().flat_map(|it| &it.unacked);
        unacked.map(|it| it.partition).collect()
    }

    /// Whether replicas have everything.
    pub(super) fn is_complete(&self) -> bool {
        self.sending.values().all(|it| it.unacked.is_empty())
    }
}
