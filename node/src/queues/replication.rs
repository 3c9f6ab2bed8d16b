//! Chooses the node with the replica of each queue: the next owner in the ring that can be reached.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bincode::serde::Compat;
use bytes::Bytes;

use super::deduplication::Deduplication;
use super::message::{Change, batches};
use super::owned::{Feed, OwnedQueue};
use super::replicas::{FORGOTTEN, NO_REPLICA};
use super::{Context, Message, QueueOwner};
use crate::forward::{Instance, Time};

/// How long a node must be unreachable before another one gets its replicas.
const TIMEOUT: Time = Time::from_secs(5);

/// How often this time is doubled for silent nodes.
const MAX_DOUBLINGS: u32 = 4;

/// How long it stays doubled after the last mistake.
const MISTAKES_COUNT_FOR: Time = Time::from_secs(600);

/// Tracks which nodes can have replicas of this owner's queues.
#[derive(Debug, Default)]
pub(super) struct Replication {
    linked: HashSet<Instance>,
    /// Nodes without a link, and since when.
    unlinked: BTreeMap<Instance, Time>,
    /// When the last message from each node came.
    received_at: BTreeMap<Instance, Time>,
    /// Nodes that do not ack changes or send anything else, although there is a link to them. Their
    /// own links may be down.
    silent: HashSet<Instance>,
    /// How often a silent node answered again. Its link may be too slow for [`TIMEOUT`].
    mistakes: u32,
    /// When that happened last.
    mistaken_at: Time,
    /// Silent nodes, and those without a link for [`TIMEOUT`].
    unreachable: HashSet<Instance>,
    /// Replicas that nodes must remove but have not acked. A stopping node waits for these acks,
    /// because another node would continue with a replica that is left.
    forgetting: BTreeSet<(Instance, Bytes)>,
}

impl Replication {
    pub(super) fn handle_linked(&mut self, peer: Instance) {
        self.linked.insert(peer);
        self.unlinked.remove(&peer);
        self.unreachable.remove(&peer);
    }

    pub(super) fn handle_link_down(&mut self, peer: Instance, now: Time) {
        self.linked.remove(&peer);
        self.unlinked.entry(peer).or_insert(now);
    }

    /// Any message shows that a node's link is up.
    pub(super) fn note_message(&mut self, from: Instance, now: Time) {
        self.received_at.insert(from, now);
        // If this node itself was cut off, several nodes answer again.
        if self.silent.remove(&from) && now >= self.mistaken_at + TIMEOUT {
            self.mistakes = self.recent_mistakes(now) + 1;
            self.mistaken_at = now;
        }
    }

    fn recent_mistakes(&self, now: Time) -> u32 {
        match now < self.mistaken_at + MISTAKES_COUNT_FOR {
            true => self.mistakes,
            false => 0,
        }
    }

    pub(super) fn handle_nodes(&mut self, context: &Context) {
        let live = &context.live;
        self.received_at.retain(|peer, _| live.contains(peer));
        self.silent.retain(|peer| live.contains(peer));
        self.unlinked.retain(|peer, _| live.contains(peer));
        self.unreachable.retain(|peer| live.contains(peer));
        self.forgetting.retain(|(peer, _)| live.contains(peer));
        for peer in live.difference(&self.linked) {
            self.unlinked.entry(*peer).or_insert(context.now);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.forgetting.is_empty()
    }

    fn replica_of(&self, context: &Context, queue: &[u8]) -> Option<Instance> {
        let owners = context.owners_of(queue);
        let mut others = owners.filter(|node| context.live.contains(node) && *node != context.me);
        let first = others.next()?;
        let is_reachable = |node: &Instance| !self.unreachable.contains(node);
        let reachable = std::iter::once(first).chain(others).find(is_reachable);
        // Tasks are not committed without a replica, so the queue waits for the link.
        reachable.or(Some(first))
    }

    /// Begins a new replica if it now belongs to another node.
    pub(super) fn choose_replica(
        &mut self,
        context: &mut Context,
        deduplication: &Deduplication,
        owned: &mut OwnedQueue,
    ) {
        let former = owned.feed.map(|feed| feed.to);
        let next = self.replica_of(context, &owned.name);
        if former == next {
            return;
        }
        owned.feed = None;
        let older = std::mem::replace(&mut owned.former_replica, former);
        // A node that gets the new replica keeps its old one until then.
        if let Some(older) = older.filter(|older| Some(*older) != next) {
            self.forget(context, older, &owned.name);
        }
        self.begin_replica(context, deduplication, owned);
    }

    /// Sends the whole queue to the node with the replica.
    pub(super) fn begin_replica(
        &mut self,
        context: &mut Context,
        deduplication: &Deduplication,
        owned: &mut OwnedQueue,
    ) {
        owned.feed = None;
        let Some(to) = self.replica_of(context, &owned.name) else {
            return;
        };
        // The node may have been told to remove an earlier replica. It now keeps this one.
        self.forgetting.remove(&(to, owned.name.clone()));
        let tasks = owned.store.iter().map(|(id, task)| task.carried(id));
        let tasks = batches(tasks);
        owned.replica_progress = None;
        owned.feed = Some(Feed::new(to, context.seq));
        deduplication.send(context, to, &owned.name, false);
        owned.replicate(context, Change::Reset);
        for tasks in tasks {
            owned.replicate(context, Change::Add(tasks));
        }
        // This comes last, because it marks the replica as complete and the link may end before.
        let seq = owned.replicate(context, Change::Seen(owned.seen()));
        owned.set_replica_begun();
        for uncommitted in owned.uncommitted.iter_mut().chain(&mut owned.moved) {
            uncommitted.seq = seq;
        }
    }

    /// Tells a node to remove a replica.
    pub(super) fn forget(&mut self, context: &mut Context, to: Instance, queue: &Bytes) {
        if context.live.contains(&to) {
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
                return replication.begin_replica(context, &self.deduplication, owned);
            }
            // An ack may belong to the replica before this one.
            Some(feed) if feed.to == from && (feed.first..=feed.seq).contains(&seq) => {
                feed.acked = feed.acked.max(seq);
            }
            _ => return,
        }
        if owned.is_replicated()
            && let Some(former) = owned.former_replica.take()
        {
            replication.forget(context, former, queue);
        }
        self.advance(context, queue);
    }

    /// Sends a node the list of the replicas that belong there. One of the nodes may have
    /// considered the other dead by mistake. Then the other one has continued with its replicas, or
    /// has missed a request to remove one.
    pub(super) fn list_replicas(&self, context: &mut Context, to: Instance) {
        let queues = self.queues.values().filter(|it| {
            it.feed.is_some_and(|feed| feed.to == to) || it.former_replica == Some(to)
        });
        let queues = queues.map(|it| Compat(it.name.clone())).collect();
        context.send(to, Message::Replicas(queues));
    }

    /// Finds unreachable nodes, and gives their replicas to others.
    pub(super) fn replace_unreachable(&mut self, context: &mut Context) {
        let (now, replication) = (context.now, &mut self.replication);
        // Otherwise, a replica would move for ever if a task takes longer to arrive.
        let patience = TIMEOUT * 2u32.pow(replication.recent_mistakes(now).min(MAX_DOUBLINGS));
        for owned in self.queues.values_mut() {
            let waits = owned.feed.filter(|feed| feed.acked < feed.seq);
            owned.replica_progress = match (waits, owned.replica_progress) {
                (Some(feed), Some((acked, since))) if acked == feed.acked => {
                    // An ack may have to wait until the node has received larger replicas.
                    let received_at = replication.received_at.get(&feed.to).copied();
                    if now >= since.max(received_at.unwrap_or_default()) + patience {
                        replication.silent.insert(feed.to);
                    }
                    Some((acked, since))
                }
                (waits, _) => waits.map(|feed| (feed.acked, now)),
            };
        }
        let unlinked = replication.unlinked.iter();
        let unlinked = unlinked.filter(|(_, since)| now >= **since + TIMEOUT);
        let silent = replication.silent.iter();
        let unreachable = unlinked.map(|(peer, _)| peer).chain(silent).copied();
        let unreachable: HashSet<Instance> = unreachable.collect();
        if unreachable != replication.unreachable {
            replication.unreachable = unreachable;
            for owned in self.queues.values_mut() {
                replication.choose_replica(context, &self.deduplication, owned);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_cut_of_the_network_counts_as_one_slow_link_for_ten_minutes() {
        let mut replication = Replication::default();
        let back_at = Time::from_secs(20);
        for node in [1, 2, 3].map(Instance) {
            replication.silent.insert(node);
            replication.note_message(node, back_at);
        }
        assert_eq!(replication.recent_mistakes(back_at), 1);
        let later = back_at + MISTAKES_COUNT_FOR;
        assert_eq!(replication.recent_mistakes(later), 0);
    }
}
