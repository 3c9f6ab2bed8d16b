//! Holds back the acks of a node that may not know the groups of its mesh, as after the loss of its
//! disk while its seeds are down or starting.
//!
//! Such a node cannot tell whether a group wants a message. With `min-copies = 2`, it therefore
//! acks none until the members have told it their groups. Its own subscribers get the messages
//! until the publisher's budget is used up.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Origin;
use super::acked::send_to_groups;
use crate::mesh::ClientId;
use crate::output::{PublishError, Receipt};
use crate::pubsub::context::Context;

/// The messages whose groups are not known yet.
///
/// Invariant: each held message counts towards the budget of its publisher.
#[derive(Debug, Default)]
pub(crate) struct Newcomer {
    /// Whether this node has joined without trusted memory of the mesh, and has not met its running
    /// members yet.
    is_new: bool,
    held: VecDeque<Held>,
}

/// An acked message that has not been offered to any group.
#[derive(Debug)]
pub(super) struct Held {
    client: ClientId,
    receipt: Receipt,
    topic: Bytes,
    body: Bytes,
    /// Whether the message is gone if no subscriber or group gets it.
    needs_receiver: bool,
}

impl Newcomer {
    pub(crate) fn begin(&mut self) {
        self.is_new = true;
    }

    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Whether a new message must be held. It also waits behind earlier ones, to keep the order.
    pub(super) fn holds(&self, context: &Context) -> bool {
        (self.is_new && context.mesh.needs_replica()) || !self.held.is_empty()
    }

    pub(super) fn hold(&mut self, context: &mut Context, message: Held) {
        context.publishers.charge(message.client, message.cost());
        self.held.push_back(message);
    }
}

impl Held {
    pub(super) fn new(
        client: ClientId,
        receipt: Receipt,
        topic: &[u8],
        body: Bytes,
        needs_receiver: bool,
    ) -> Self {
        Self {
            client,
            receipt,
            // A slice would keep the whole read buffer alive.
            topic: Bytes::copy_from_slice(topic),
            body,
            needs_receiver,
        }
    }

    fn cost(&self) -> usize {
        self.topic.len() + self.body.len()
    }
}

impl Origin {
    /// Sends the held messages to their groups, once this node `has_met_mesh` or may ack alone.
    /// Until then, forgets those whose publishers no longer wait. During a drain, the held
    /// messages fail at once.
    pub(crate) fn release_held(&mut self, context: &mut Context, has_met_mesh: bool) {
        if has_met_mesh {
            self.newcomer.is_new = false;
        }
        let may_ack = !self.newcomer.is_new || !context.mesh.needs_replica();
        let mut resumed = Vec::new();
        for message in std::mem::take(&mut self.newcomer.held) {
            let acked = &mut self.in_flight.acked;
            if acked.is_awaited(message.receipt) {
                if may_ack {
                    self.release(context, &message);
                } else if context.mesh.is_draining() {
                    acked.handle_group_has(context, message.receipt, Some(PublishError::Late));
                } else {
                    self.newcomer.held.push_back(message);
                    continue;
                }
            }
            let publishers = &mut context.publishers;
            publishers.discharge(message.client, message.cost(), &mut resumed);
        }

        context.wake(resumed);
    }

    fn release(&mut self, context: &mut Context, message: &Held) {
        let groups = self.groups.queues_of(&context.nodes, &message.topic);
        self.note_acked(context, &message.topic, &message.body, &groups);
        if message.needs_receiver && groups.is_empty() {
            self.check_receivers(context, &message.topic);
        }

        let acked = &mut self.in_flight.acked;
        acked.add_groups(message.receipt, groups.len() as u32);
        acked.handle_group_has(context, message.receipt, None);
        send_to_groups(context, groups, &message.body, Some(message.receipt));
    }
}
