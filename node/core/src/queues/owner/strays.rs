//! Limits stray queues, which were probably created by mistake: they have never had a worker, and
//! their tasks consist only of the queue's name.
//!
//! The first frame of a pushed message names the queue. So a PUSH socket that sends only a payload
//! creates a queue with each message. Stray queues may use at most half of the node's limit of
//! queues, so that real queues still find room. A node with little memory allows fewer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::admission::MAX_REFUSED;
use crate::mesh::Instance;
use crate::output::Output;
use crate::queues::context::Context;
use crate::wire::queues::Message;

/// Once a node has this many stray queues (with no worker, and only tasks without a body), it warns
/// of each new one. A client is then probably sending its payloads in place of a queue name.
const SUSPICIOUS: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Strays {
    names: BTreeSet<Bytes>,
    /// The queues that were not created because this node has too many stray queues (with no
    /// worker, and only tasks without a body). Each maps to the pushers' nodes, which are asked to
    /// resend when there is room.
    refused: BTreeMap<Bytes, BTreeSet<Instance>>,
}

impl Strays {
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) fn contains(&self, queue: &Bytes) -> bool {
        self.names.contains(queue)
    }

    fn free(&self, context: &Context) -> usize {
        let max_strays = context.limits.queues.min(context.limits.unused_queues) / 2;
        max_strays.saturating_sub(self.names.len())
    }

    /// Whether there is room for another stray queue: one with no worker, and only tasks without a
    /// body. If not, remembers to ask the pusher's node `from` to resend its tasks when there is
    /// room.
    pub(super) fn admit(&mut self, context: &mut Context, queue: &Bytes, from: Instance) -> bool {
        let has_room = self.free(context) > 0;
        if !has_room || self.names.len() >= SUSPICIOUS {
            context.outputs.push_back(Output::StrayQueue(queue.clone()));
        }
        if !has_room && (self.refused.len() < MAX_REFUSED || self.refused.contains_key(queue)) {
            self.refused.entry(queue.clone()).or_default().insert(from);
        }
        has_room
    }

    pub(super) fn insert(&mut self, queue: &Bytes) {
        self.names.insert(queue.clone());
    }

    /// Stops treating a queue as created by mistake, because it has got a worker or a task with a
    /// body. If its tasks were refused before, asks the pushers' nodes to resend them.
    pub(super) fn remove(&mut self, context: &mut Context, queue: &Bytes) {
        self.names.remove(queue);
        ask_again(
            context,
            queue,
            self.refused.remove(queue).unwrap_or_default(),
        );
    }

    /// Stops counting the stray queues (those probably created by mistake) that are no longer
    /// active. That makes room for stray queues that were refused, so their pushers' nodes are
    /// asked to resend the tasks.
    pub(super) fn review(&mut self, context: &mut Context, is_active: impl Fn(&Bytes) -> bool) {
        self.names.retain(is_active);
        for _ in 0..self.free(context) {
            let Some((queue, nodes)) = self.refused.pop_first() else {
                return;
            };
            ask_again(context, &queue, nodes);
        }
    }
}

fn ask_again(context: &mut Context, queue: &Bytes, nodes: BTreeSet<Instance>) {
    for node in nodes {
        let queue = queue.clone();
        context.send(node, Message::PushAgain { queue });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queues::Limits;

    #[test]
    fn a_node_with_little_memory_takes_fewer_stray_queues() {
        let free = |unused_queues| {
            let limits = Limits {
                unused_queues,
                ..Limits::default()
            };
            Strays::default().free(&Context::new(Instance(1), limits))
        };
        assert_eq!([usize::MAX, 2048].map(free), [5000, 1024]);
    }
}
