//! Chooses, for each partition, the owner that gets this node's messages on topics with one order.

use super::InFlight;
use crate::mesh::{Instance, Ring};
use crate::pubsub::context::Context;
use crate::pubsub::publish::hand_off::HandOff;
use crate::pubsub::publish::outbox::{Desired, Undone};
use crate::wire::StreamId;

impl InFlight {
    pub(crate) fn hand_off(&self) -> &HandOff {
        &self.hand_off
    }

    pub(crate) fn handle_joined(&mut self, context: &mut Context) {
        self.hand_off.handle_joined(context);
        self.revise_all(context);
    }

    /// If the current ring differs from `before`, begins to redirect this node's messages to the
    /// new owners of their partitions.
    pub(crate) fn handle_ring(&mut self, context: &mut Context, before: &Ring) {
        if before.digest() != context.ring.digest() {
            self.hand_off.handle_ring(context, before, &self.outbox);
            self.revise_all(context);
        }
    }

    /// Handles a member's confirmation that it has switched to the owners of the current ring. If
    /// all members have, sends the messages that were held back for the moved partitions.
    pub(crate) fn handle_switched(&mut self, context: &mut Context) {
        if self.hand_off.end_if_due(context) {
            self.revise_all(context);
        }
    }

    /// Chooses the owner again for every partition with unfinished messages from this node.
    pub(crate) fn revise_all(&mut self, context: &mut Context) {
        self.ring_version += 1;
        self.hand_off.end_if_due(context);
        for stream in self.outbox.active() {
            self.review_owner(context, stream);
        }
        self.due.extend(self.outbox.poll_overdue(context.now));
        self.hand_off.review_streams(context, &self.outbox);
        self.hand_off.wake_links(context);
    }

    /// Moves a stream to the owner that it should have, if its former owner has finished or is
    /// gone. Schedules the records that must then be sent.
    pub(super) fn review_owner(&mut self, context: &mut Context, stream: StreamId) {
        let desired = desired(context, &self.hand_off, stream);
        let me = context.me;
        let now = context.now;
        let peers = &context.peers;
        let mesh = &context.mesh;
        // Switch to the new owner at once if the old owner waits only for acks from dead nodes. If
        // those nodes have returned, let the old owner finish, so that they get the messages in the
        // same order as all other nodes.
        let is_stuck = self.outbox.target(stream) != Some(desired.owner)
            && self.outbox.is_reached(stream)
            && mesh.current().any(|it| !mesh.is_awaited(it));
        let gone = |target| is_stuck || (target != me && !peers.is_usable(target, mesh));
        let waited = &mut context.stats.move_times;
        let moved = self
            .outbox
            .redirect(stream, desired, self.ring_version, gone, now, waited);
        if let Some((target, records)) = moved {
            self.due
                .extend(records.into_iter().map(|record| (target, record)));
        }
    }

    /// Handles a new session to `node`. Resends the records that `node`, as their owner, has not
    /// reported as done. Also invalidates the cached owners, because `node` may now own further
    /// partitions.
    pub(crate) fn handle_session(&mut self, node: Instance) {
        self.resend_to(node);
        self.ring_version += 1;
    }

    /// Schedules a resend of all records that `owner` has not reported as done, because the records
    /// or the reports may have been lost.
    pub(crate) fn resend_to(&mut self, owner: Instance) {
        let waiting = self.outbox.assigned_to(owner).into_iter();
        self.due.extend(waiting.map(|record| (owner, record)));
    }

    /// Takes the next record that must be sent now, with the owner to send it to.
    pub(crate) fn next_due(&mut self) -> Option<(Instance, Undone)> {
        self.due.pop_front()
    }

    /// Handles a node's refusal of the records of `stream`, whose partition it does not own. If
    /// this node already knows another owner, resends them there. If not, they wait, because the
    /// same node would refuse them again.
    pub(crate) fn handle_elsewhere(&mut self, context: &mut Context, stream: StreamId) {
        self.outbox.refuse(stream, context.now);
        if self.outbox.target(stream) != Some(context.owner_of(stream.partition())) {
            self.review_owner(context, stream);
        }
    }
}

pub(super) fn desired(context: &Context, hand_off: &HandOff, stream: StreamId) -> Desired {
    Desired {
        owner: context.owner_of(stream.partition()),
        is_held: hand_off.holds(stream),
    }
}
