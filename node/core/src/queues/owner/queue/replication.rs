//! Keeps the replica of each queue up to date, and moves it to where the mesh wants it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::OwnedQueue;
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::replica::{FORGOTTEN, NO_REPLICA};
use crate::wire::queues::{Change, Message};

/// Begins and ends the replicas of this owner's queues.
#[derive(Debug, Default)]
pub(in crate::queues) struct Replication {
    /// Replicas that nodes must remove but have not acked. A stopping node waits for these acks,
    /// because another node would continue with a replica that is left.
    forgetting: BTreeSet<(Instance, Bytes)>,
}

impl Replication {
    pub(in crate::queues) fn handle_nodes(&mut self, context: &Context) {
        let mesh = &context.mesh;
        self.forgetting.retain(|(peer, _)| mesh.is_live(*peer));
    }

    pub(in crate::queues) fn is_idle(&self) -> bool {
        self.forgetting.is_empty()
    }

    /// Begins a new replica if it now belongs to another node.
    pub(in crate::queues) fn choose_replica(
        &mut self,
        context: &mut Context,
        owned: &mut OwnedQueue,
    ) {
        if owned.feeds.replica() != context.replica_of(&owned.name) {
            self.begin_replica(context, owned);
        }
    }

    /// Sends the whole queue to the node where its replica belongs. Former replicas stay until this
    /// one is complete.
    pub(super) fn begin_replica(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        owned.feeds.end();
        let Some(to) = context.replica_of(&owned.name) else {
            return self.release_former(context, owned);
        };
        // The node may have been told to remove an earlier replica. It now keeps this one.
        self.forgetting.remove(&(to, owned.name.clone()));
        let OwnedQueue {
            name, copy, feeds, ..
        } = owned;
        feeds.begin(context, to);
        feeds.send(context, name, Change::Reset);
        if !copy.is_empty() {
            for piece in copy.pieces(context.now) {
                feeds.send(context, name, Change::Merge(piece));
            }
        }
        // This comes last, because it marks the replica as complete and the link may end before.
        feeds.send(context, name, Change::Seen(Vec::new()));
        feeds.set_begun();
        let seq = feeds.last_change();
        owned.commits.wait_for(seq);
        owned.arrival.wait_for(seq);
    }

    /// A replica includes all changes up to this one. Returns whether that counts for the queue.
    pub(in crate::queues) fn handle_ack(
        &mut self,
        context: &mut Context,
        owned: &mut OwnedQueue,
        from: Instance,
        seq: u64,
    ) -> bool {
        if seq == NO_REPLICA && owned.feeds.replica() == Some(from) {
            // The node has continued with its replica, and may have delivered the tasks.
            owned.copy.store.mark_all();
            self.begin_replica(context, owned);
            return false;
        }
        let counts = owned.feeds.handle_ack(from, seq);
        if counts && owned.feeds.is_complete() {
            self.release_former(context, owned);
        }
        counts
    }

    /// Notes an ack if it says that the node has no replica of a queue.
    pub(in crate::queues) fn note_forgotten(&mut self, from: Instance, queue: &Bytes, seq: u64) {
        if seq == FORGOTTEN || seq == NO_REPLICA {
            self.forgetting.remove(&(from, queue.clone()));
        }
    }

    fn release_former(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        for node in owned.feeds.take_former() {
            self.forget(context, node, &owned.name);
        }
    }

    /// Removes all replicas of a queue. Their nodes would continue with them when this one stops.
    pub(in crate::queues) fn release_all(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        owned.feeds.end();
        self.release_former(context, owned);
    }

    /// Tells a node to remove a replica.
    fn forget(&mut self, context: &mut Context, to: Instance, queue: &Bytes) {
        if context.mesh.is_live(to) {
            self.forgetting.insert((to, queue.clone()));
        }
        context.ask_to_park(to, queue);
        let message = Message::Replicate {
            queue: queue.clone(),
            after: 0,
            seq: 0,
            change: Change::Forget,
        };
        context.send(to, message);
    }

    /// Tells a node again which replicas to remove.
    pub(in crate::queues) fn forget_again(&mut self, context: &mut Context, peer: Instance) {
        let forgetting = self.forgetting.iter().filter(|(to, _)| *to == peer);
        for (_, queue) in forgetting.cloned().collect::<Vec<_>>() {
            self.forget(context, peer, &queue);
        }
    }
}
