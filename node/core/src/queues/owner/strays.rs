//! Stray queues: those that have only got tasks of one frame, and never a worker.
//!
//! A PUSH socket that knows nothing of queue names creates a stray queue for each message, because
//! its payload counts as the name. Such queues take at most half the slots, so that real ones still
//! find room.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::admission::MAX_REFUSED;
use crate::mesh::Instance;
use crate::output::Output;
use crate::queues::context::Context;
use crate::wire::queues::Message;

/// From this many stray queues on, each further one is reported, because a client is probably
/// misconfigured.
const SUSPICIOUS: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Strays {
    names: BTreeSet<Bytes>,
    /// The stray queues that were refused for lack of room, and the nodes that have tasks for them.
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
        (context.limits.queues / 2).saturating_sub(self.names.len())
    }

    /// Whether there is room for another stray queue, which has no worker and only tasks without a
    /// body. If not, node `from` is later asked to resend.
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

    /// A queue has got a worker or a task with a body, so it is no longer stray.
    pub(super) fn remove(&mut self, context: &mut Context, queue: &Bytes) {
        self.names.remove(queue);
        ask_again(
            context,
            queue,
            self.refused.remove(queue).unwrap_or_default(),
        );
    }

    /// Forgets the stray queues that are gone. For as many refused queues as now fit, asks the
    /// pushers' nodes to resend their tasks.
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
