//! Keeps the replica of each queue up to date, and moves it to where the mesh wants it.

use std::collections::BTreeSet;

use bincode::serde::Compat;
use bytes::Bytes;

use super::context::Context;
use super::owned::OwnedQueue;
use super::owner::QueueOwner;
use super::replicas::{FORGOTTEN, NO_REPLICA};
use crate::mesh::Instance;
use crate::wire::queues::{Change, Message};

/// The changes that a replica gets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Feed {
    pub(super) to: Instance,
    /// The first change, the last one, and the last one that was acked.
    first: u64,
    seq: u64,
    acked: u64,
    /// The change with which the replica is complete.
    begun: u64,
}

impl OwnedQueue {
    /// Applies a change, and sends it to the replica. Nothing else adds or removes tasks.
    pub(super) fn change(&mut self, context: &mut Context, change: Change) {
        self.copy.apply(&change, context.now);
        if let (Change::Merge(_), Some(handoff)) = (&change, &mut self.handoff) {
            handoff.is_outdated = true;
        }
        self.replicate(context, change);
    }

    fn replicate(&mut self, context: &mut Context, change: Change) {
        if let Some(feed) = &mut self.feed {
            let seq = context.next_seq();
            let message = Message::Replicate {
                queue: self.name.clone(),
                after: std::mem::replace(&mut feed.seq, seq),
                seq,
                change,
            };
            context.send(feed.to, message);
        }
    }

    /// The changes so far make the replica complete.
    pub(super) fn set_replica_begun(&mut self) {
        if let Some(feed) = &mut self.feed {
            feed.begun = feed.seq;
        }
    }

    pub(super) fn is_replicated(&self) -> bool {
        self.feed.is_some_and(|feed| feed.acked >= feed.begun)
    }

    /// The sequence number of the last change.
    pub(super) fn last_change(&self) -> u64 {
        self.feed.map_or(0, |feed| feed.seq)
    }

    /// The last change that the replica has acked. Without another node, no change needs an ack.
    pub(super) fn acked_change(&self) -> u64 {
        self.feed.map_or(u64::MAX, |feed| feed.acked)
    }
}

/// Begins and ends the replicas of this owner's queues.
#[derive(Debug, Default)]
pub(super) struct Replication {
    /// Replicas that nodes must remove but have not acked. A stopping node waits for these acks,
    /// because another node would continue with a replica that is left.
    forgetting: BTreeSet<(Instance, Bytes)>,
}

impl Replication {
    pub(super) fn handle_nodes(&mut self, context: &Context) {
        let mesh = &context.mesh;
        self.forgetting.retain(|(peer, _)| mesh.is_live(*peer));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.forgetting.is_empty()
    }

    /// Begins a new replica if it now belongs to another node.
    pub(super) fn choose_replica(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        if owned.feed.map(|feed| feed.to) != context.replica_of(&owned.name) {
            self.begin_replica(context, owned);
        }
    }

    /// Sends the whole queue to the node where its replica belongs. Former replicas stay until this
    /// one is complete.
    pub(super) fn begin_replica(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        let former = owned.feed.take().map(|feed| feed.to);
        owned.former_replicas.extend(former);
        let Some(to) = context.replica_of(&owned.name) else {
            return self.release_former(context, owned);
        };
        owned.former_replicas.remove(&to);
        // The node may have been told to remove an earlier replica. It now keeps this one.
        self.forgetting.remove(&(to, owned.name.clone()));
        owned.feed = Some(Feed {
            to,
            first: context.seq + 1,
            seq: 0,
            acked: 0,
            begun: 0,
        });
        owned.replicate(context, Change::Reset);
        if !owned.copy.is_empty() {
            for piece in owned.copy.pieces(context.now) {
                owned.replicate(context, Change::Merge(piece));
            }
        }
        // This comes last, because it marks the replica as complete and the link may end before.
        owned.replicate(context, Change::Seen(Vec::new()));
        owned.set_replica_begun();
        let seq = owned.last_change();
        owned.commits.wait_for(seq);
        owned.parts.iter_mut().for_each(|part| part.change = seq);
    }

    fn release_former(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        for node in std::mem::take(&mut owned.former_replicas) {
            self.forget(context, node, &owned.name);
        }
    }

    /// Removes all replicas of a queue. Their nodes would continue with them when this one stops.
    pub(super) fn release_all(&mut self, context: &mut Context, owned: &mut OwnedQueue) {
        let replica = owned.feed.take().map(|feed| feed.to);
        owned.former_replicas.extend(replica);
        self.release_former(context, owned);
    }

    /// Tells a node to remove a replica.
    fn forget(&mut self, context: &mut Context, to: Instance, queue: &Bytes) {
        if context.mesh.is_live(to) {
            self.forgetting.insert((to, queue.clone()));
        }
        let message = Message::Replicate {
            queue: queue.clone(),
            after: 0,
            seq: 0,
            change: Change::Forget,
        };
        context.send(to, message);
    }

    /// Tells a node again which replicas to remove.
    pub(super) fn forget_again(&mut self, context: &mut Context, peer: Instance) {
        let forgetting = self.forgetting.iter().filter(|(to, _)| *to == peer);
        for (_, queue) in forgetting.cloned().collect::<Vec<_>>() {
            self.forget(context, peer, &queue);
        }
    }
}

impl QueueOwner {
    /// A replica includes all changes up to this one.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
    ) {
        let replication = &mut self.replication;
        if seq == FORGOTTEN || seq == NO_REPLICA {
            replication.forgetting.remove(&(from, queue.clone()));
        }
        let Some(owned) = self.queues.get_mut(queue) else {
            return;
        };
        match &mut owned.feed {
            Some(feed) if feed.to == from && seq == NO_REPLICA => {
                // The node has continued with its replica, and may have delivered the tasks.
                owned.copy.store.mark_all();
                return replication.begin_replica(context, owned);
            }
            // An ack may belong to the replica before this one.
            Some(feed) if feed.to == from && (feed.first..=feed.seq).contains(&seq) => {
                feed.acked = feed.acked.max(seq);
            }
            _ => return,
        }
        if owned.is_replicated() {
            replication.release_former(context, owned);
        }
        self.advance(context, queue);
    }

    /// Sends a node the list of the replicas that belong there. One of the nodes may have
    /// considered the other dead by mistake. Then the other one has continued with its replicas, or
    /// has missed a request to remove one.
    pub(super) fn list_replicas(&self, context: &mut Context, to: Instance) {
        let queues = self.queues.values().filter(|it| {
            it.feed.is_some_and(|feed| feed.to == to) || it.former_replicas.contains(&to)
        });
        let queues = queues.map(|it| Compat(it.name.clone())).collect();
        context.send(to, Message::Replicas(queues));
    }
}
