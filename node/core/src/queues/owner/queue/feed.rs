//! What an owner knows about the replicas of one queue, and the changes that it sends them.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::wire::queues::{Change, Message};

/// The replica of a queue, and the former ones.
///
/// **Invariant:** the node of the current replica is not among the former ones.
#[derive(Debug, Default)]
pub(in crate::queues::owner) struct Feeds {
    current: Option<Feed>,
    /// The nodes that had the replica before. They keep it until the new one is complete.
    former: BTreeSet<Instance>,
    /// Since when there is no complete replica, although there is another node.
    missing_since: Option<Time>,
    /// The sequence number of the last change.
    last: u64,
}

/// The changes that a replica gets.
#[derive(Clone, Copy, Debug)]
struct Feed {
    to: Instance,
    /// The first change, the last one, and the last one that was acked.
    first: u64,
    seq: u64,
    acked: u64,
    /// The change with which the replica is complete.
    begun: u64,
}

impl Feeds {
    /// The node with the current replica.
    pub(super) fn replica(&self) -> Option<Instance> {
        self.current.map(|feed| feed.to)
    }

    /// The nodes with the current replica or a former one.
    pub(in crate::queues::owner) fn nodes(&self) -> impl Iterator<Item = Instance> {
        let former = self.former.iter().copied();
        self.replica().into_iter().chain(former)
    }

    /// Begins a replica with the next change.
    pub(super) fn begin(&mut self, context: &Context, to: Instance) {
        self.former.remove(&to);
        self.current = Some(Feed {
            to,
            first: context.last_seq() + 1,
            seq: 0,
            acked: 0,
            begun: 0,
        });
    }

    /// The current replica becomes a former one.
    pub(super) fn end(&mut self) {
        self.former.extend(self.current.take().map(|feed| feed.to));
    }

    pub(super) fn take_former(&mut self) -> BTreeSet<Instance> {
        std::mem::take(&mut self.former)
    }

    /// Sends a change to the current replica.
    pub(super) fn send(&mut self, context: &mut Context, queue: &Bytes, change: Change) {
        let seq = context.next_seq();
        self.last = seq;
        if let Some(feed) = &mut self.current {
            let message = Message::Replicate {
                queue: queue.clone(),
                after: std::mem::replace(&mut feed.seq, seq),
                seq,
                change,
            };
            context.send(feed.to, message);
        }
    }

    /// Notes an ack. Returns `false` if it belongs to a replica before the current one.
    pub(super) fn handle_ack(&mut self, from: Instance, seq: u64) -> bool {
        match &mut self.current {
            Some(feed) if feed.to == from && (feed.first..=feed.seq).contains(&seq) => {
                feed.acked = feed.acked.max(seq);
                true
            }
            _ => false,
        }
    }

    /// The changes so far make the replica complete.
    pub(super) fn set_begun(&mut self) {
        if let Some(feed) = &mut self.current {
            feed.begun = feed.seq;
        }
    }

    pub(in crate::queues::owner) fn is_complete(&self) -> bool {
        self.current.is_some_and(|feed| feed.acked >= feed.begun)
    }

    /// Notes whether a complete replica is missing now.
    pub(super) fn observe(&mut self, context: &Context) {
        let since = self.missing_since.unwrap_or(context.now);
        let is_missing = !context.mesh.live().is_empty() && !self.is_complete();
        self.missing_since = is_missing.then_some(since);
    }

    pub(super) fn missing_since(&self) -> Option<Time> {
        self.missing_since
    }

    /// The change with which the current replica has begun.
    pub(super) fn first_change(&self) -> Option<u64> {
        self.current.map(|feed| feed.first)
    }

    /// The sequence number of the last change.
    pub(in crate::queues::owner) fn last_change(&self) -> u64 {
        self.last
    }

    /// Whether the replica is complete and has this change, and the disks of both nodes have it.
    pub(in crate::queues::owner) fn is_replicated(&self, context: &Context, change: u64) -> bool {
        (self.current.is_none() || self.is_complete()) && self.acked_change(context) >= change
    }

    /// The last change that the replica has acked and this node's disk has, if there are these.
    pub(super) fn acked_change(&self, context: &Context) -> u64 {
        let acked = self.current.map_or(u64::MAX, |feed| feed.acked);
        acked.min(context.synced())
    }
}
