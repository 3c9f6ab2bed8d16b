//! Sends and resends the uncommitted tasks of this node to their owners.
//!
//! The messages of a group go in the order of their numbers, also across its queues. So the owner
//! has all earlier messages of this node when it delivers one.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Pushes;
use super::outgoing::Outgoing;
use crate::mesh::{Awake, Instance, Time};
use crate::names::groups;
use crate::queues::context::Context;

impl Pushes {
    /// Sends the unsent tasks of `queue` and of its group, up to the limits on tasks in flight.
    pub(super) fn send(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(stem) = groups::stem(queue) {
            self.send_group(context, &stem);
        } else if let Some(outgoing) = self.queues.get_mut(queue) {
            outgoing.send(context, queue, u64::MAX);
        }
    }

    /// Like [`Self::send`] for each of these sorted queues, but only once for each group.
    pub(super) fn send_sorted<'a>(
        &mut self,
        context: &mut Context,
        queues: impl IntoIterator<Item = &'a Bytes>,
    ) {
        let mut last = None;
        for queue in queues {
            let stem = groups::stem(queue);
            if stem.is_none() || stem != last {
                self.send(context, queue);
            }
            last = stem;
        }
    }

    /// For how long the tasks for each queue have waited without a commit.
    pub(in crate::queues) fn waits(&self, now: Awake) -> impl Iterator<Item = (&Bytes, Time)> {
        self.queues
            .iter()
            .map(move |(queue, it)| (queue, it.waited(now)))
    }

    /// Notes a commit in `queue` for all queues of its group.
    pub(super) fn share_progress(&mut self, context: &Context, queue: &Bytes) {
        if let Some(stem) = groups::stem(queue) {
            for (_, outgoing) in self.group_mut(&stem) {
                outgoing.note_progress(context.awake_time());
            }
        }
    }

    fn group_mut(&mut self, stem: &Bytes) -> impl Iterator<Item = (&Bytes, &mut Outgoing)> {
        let queues = self.queues.range_mut::<Bytes, _>(stem..);
        queues.take_while(move |(queue, _)| queue.starts_with(stem))
    }

    fn send_group(&mut self, context: &mut Context, stem: &Bytes) {
        let mut queues = Vec::from_iter(self.group_mut(stem));
        let mut unsent: BTreeSet<_> = queues
            .iter()
            .enumerate()
            .filter_map(|(index, (_, outgoing))| Some((outgoing.first_unsent()?, index)))
            .collect();

        while let Some((_, index)) = unsent.pop_first() {
            let (queue, outgoing) = &mut queues[index];
            let end = unsent.first().map_or(u64::MAX, |(number, _)| *number);
            outgoing.send(context, queue, end);
            match outgoing.first_unsent() {
                Some(number) if number > end => {
                    unsent.insert((number, index));
                }
                // Its window is used up. The others wait for it, unless the queue is full: it may
                // have no consumer.
                Some(_) if !outgoing.is_full() => return,
                _ => {}
            }
        }
    }

    /// Handles a new session to `peer`. Resends the uncommitted tasks of the queues that `peer`
    /// owns, because they may have been lost with the old session.
    pub(in crate::queues) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        self.resend(context, |_, _, it| it.rewind_for(peer));
    }

    /// Handles a new session from `peer` to this node, after which the peer's earlier acks may be
    /// lost. Resends the last sent task of each queue that `peer` owns, to get a new ack. The peer
    /// cannot always repeat its acks unasked, because it may have removed the queue since.
    pub(in crate::queues) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        self.resend(context, |_, _, it| it.rewind_last_for(peer));
    }

    /// Resends the uncommitted tasks of `queue`, because its owner `from` lacks some of them.
    pub(in crate::queues) fn handle_missing(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
    ) {
        if let Some(outgoing) = self.queues.get_mut(queue) {
            outgoing.rewind_for(from);
            self.send(context, queue);
        }
    }

    /// Resends the uncommitted tasks of each queue that has a new owner.
    pub(in crate::queues) fn handle_topology(&mut self, context: &mut Context) {
        self.resend(context, |context, queue, outgoing| {
            outgoing.follow_owner(context, queue)
        });
    }

    /// Lets `rewind` decide for each queue whether to start over, and then sends the unsent tasks.
    fn resend(&mut self, context: &mut Context, rewind: impl Fn(&Context, &Bytes, &mut Outgoing)) {
        let mut unsent = Vec::new();
        for (queue, outgoing) in &mut self.queues {
            rewind(context, queue, outgoing);
            if outgoing.first_unsent().is_some() {
                unsent.push(queue.clone());
            }
        }
        self.send_sorted(context, &unsent);
    }
}
