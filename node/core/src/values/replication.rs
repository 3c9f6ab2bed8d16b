//! Tracks the records and copies that an owner sends to its replicas, until they are acked. The
//! owner publishes a message only when the replica has acked it.

use std::collections::{BTreeMap, VecDeque};

use super::context::Context;
use super::copies::Copies;
use super::replicas::Replicas;
use super::timers::REPLICA_ACK_TIMEOUT;
use crate::decisions::Wait;
use crate::mesh::{Instance, Time};
use crate::wire::values::Message;
use crate::wire::{LogSeq, PartitionId, PartitionSet, ReplicationSeq};

/// A record or a copy that was sent to a replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) partition: PartitionId,
    /// The position of the last message in the partition's log, once the replica has applied this
    /// change.
    pub(super) last: LogSeq,
    /// The number of the partition's latest copy for the replica when this change was sent. The
    /// change's ack is ignored if a newer copy has been queued since.
    pub(super) copy: ReplicationSeq,
}

/// The replica of a partition, as its owner sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replica {
    pub(super) node: Instance,
    /// The number of the partition's last copy that was queued for the replica. Acks of anything
    /// sent before that copy are ignored. A replica also acks changes that it has refused, and only
    /// the new copy makes up for those.
    pub(super) copy: ReplicationSeq,
    /// Whether the replica has acked the latest copy of the partition that the owner has queued for
    /// it.
    pub(super) is_complete: bool,
}

/// The changes (records and copies) that this owner has sent to its replicas. The changes for one
/// peer form a *replication stream*.
///
/// Invariant: a stream lists its unacked changes in the order of sending, because an ack has only
/// their count. No two streams or copies have the same id.
#[derive(Debug, Default)]
pub(super) struct Replication {
    /// The last id given out. Each restart of the replication to a peer takes a new id, and so does
    /// each copy for a replica.
    last: ReplicationSeq,
    sending: BTreeMap<Instance, Sending>,
    /// For each peer, the partitions for which it has yet to be told that it is no longer the
    /// replica.
    dismissed: BTreeMap<Instance, PartitionSet>,
}

#[derive(Debug)]
struct Sending {
    stream: ReplicationSeq,
    /// How many records and copies the replica has acked since the replication to it last
    /// restarted.
    acked: u64,
    unacked: VecDeque<Change>,
    /// The start of the timeout for the replica's ack. It restarts with each ack, when a change is
    /// queued while none is unacked, and whenever a queued message is sent to the replica.
    progress_at: Time,
}

impl Replication {
    /// Restarts the replication to a peer under a new id, because earlier messages to it may be
    /// lost. This node may also be that peer's replica, so it repeats its own ack and refusals of
    /// the peer's changes.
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

    /// Gives an id to a partition's copy that is about to be sent to the replica `node`. Returns
    /// the state of a replica that has yet to ack that copy.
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
        let is_stalled = |(node, sending): &(&Instance, &Sending)| {
            let is_late = context.now.saturating_sub(sending.progress_at) >= REPLICA_ACK_TIMEOUT;
            is_late && !sending.unacked.is_empty() && !context.is_sending(**node)
        };
        self.sending
            .iter()
            .filter(is_stalled)
            .map(|(node, _)| *node)
            .collect()
    }

    /// Adds a wait for each replica that has not acked all changes.
    pub(super) fn list_waits(&self, context: &Context, waits: &mut Vec<Wait>) {
        for (node, sending) in &self.sending {
            if sending.unacked.is_empty() {
                continue;
            }
            let name = context.mesh.describe(*node);
            let text = format!("values: writes wait for the ack of the replica at {name}");
            waits.push(Wait::at(sending.acked, text));
        }
    }

    /// Restarts the timeout for a replica's ack. Call it when a queued message is sent to that
    /// node.
    pub(super) fn note_taken(&mut self, to: Instance, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            sending.progress_at = now;
        }
    }

    /// Remembers a record or copy that was sent to a replica, until the replica acks it.
    pub(super) fn note_sent(&mut self, to: Instance, change: Change, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            if sending.unacked.is_empty() {
                sending.progress_at = now;
            }
            sending.unacked.push_back(change);
        }
    }

    /// Handles a replica's cumulative ack, and returns the newly acked changes. `count` is the
    /// number of records and copies that it has received since the replication with the id `stream`
    /// began.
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

    /// Schedules a message that tells `node` that it is no longer the partition's replica.
    pub(super) fn dismiss(&mut self, node: Instance, partition: PartitionId) {
        self.dismissed.entry(node).or_default().insert(partition);
    }

    /// Tells former replicas which partitions are replicated elsewhere now. Leaves out those whose
    /// replica has moved back meanwhile.
    pub(super) fn send_dismissals(&mut self, context: &mut Context, copies: &Copies) {
        while let Some((node, mut partitions)) = self.dismissed.pop_first() {
            let is_back = |partition: &PartitionId| {
                copies.replica(*partition).is_some_and(|it| it.node == node)
            };
            partitions.subtract(&partitions.iter().filter(is_back).collect());
            context.send(node, Message::Dismissed(partitions));
        }
    }

    /// The partitions with changes that a replica does not have yet.
    pub(super) fn unacked(&self) -> PartitionSet {
        self.sending
            .values()
            .flat_map(|it| &it.unacked)
            .map(|it| it.partition)
            .collect()
    }

    /// Whether the replicas have acked all records and copies that this node has sent them.
    pub(super) fn is_complete(&self) -> bool {
        self.sending.values().all(|it| it.unacked.is_empty())
    }
}
