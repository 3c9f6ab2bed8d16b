//! Tells nodes to remove replicas that the owner no longer needs.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::mesh::Instance;
use crate::queues::context::{Context, PeerQueue};
use crate::queues::replica::{FORGOTTEN, NO_REPLICA};
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Change, Message};

/// This owner's unacked requests to other nodes to remove a replica. The owner waits for the acks
/// before it stops, because a node with a leftover replica would then revive the tasks in that
/// replica.
///
/// **Invariant:** each asked node is alive, and is not the node to which that queue is replicated
/// now.
#[derive(Debug, Default)]
pub(super) struct Releases {
    unacked: BTreeSet<PeerQueue>,
}

impl Releases {
    pub(super) fn is_idle(&self) -> bool {
        self.unacked.is_empty()
    }

    pub(super) fn unacked(&self) -> impl Iterator<Item = &PeerQueue> {
        self.unacked.iter()
    }

    /// Tells a node to remove a replica.
    pub(super) fn release(&mut self, context: &mut Context, to: Instance, queue: &Bytes) {
        if context.mesh.is_live(to) {
            self.unacked.insert(PeerQueue::new(to, queue.clone()));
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

    /// Resends the requests to remove a replica that `peer` has not acked.
    pub(super) fn repeat(&mut self, context: &mut Context, peer: Instance) {
        let unacked = self.unacked.iter().filter(|it| it.node == peer);
        for PeerQueue { queue, .. } in unacked.cloned().collect::<Vec<_>>() {
            self.release(context, peer, &queue);
        }
    }

    /// Stops waiting for node `from` to remove its replica of `queue`, if `seq` is one of the two
    /// special acks that say that the replica is gone.
    pub(super) fn handle_ack(&mut self, from: Instance, queue: &Bytes, seq: ChangeSeq) {
        if seq == FORGOTTEN || seq == NO_REPLICA {
            self.unacked.remove(&PeerQueue::new(from, queue.clone()));
        }
    }

    pub(super) fn handle_nodes(&mut self, context: &Context) {
        let mesh = &context.mesh;
        self.unacked.retain(|it| mesh.is_live(it.node));
    }

    /// Forgets the unacked request that `node` remove its replica of `queue`, because that node is
    /// getting a new replica of the queue.
    pub(super) fn cancel(&mut self, node: Instance, queue: &Bytes) {
        self.unacked.remove(&PeerQueue::new(node, queue.clone()));
    }
}
