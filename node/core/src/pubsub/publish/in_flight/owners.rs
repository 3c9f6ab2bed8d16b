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

    /// Begins a hand-off if the current ring differs from `before`.
    pub(crate) fn handle_ring(&mut self, context: &mut Context, before: &Ring) {
        if before.digest() != context.ring.digest() {
            self.hand_off.handle_ring(context, before, &self.outbox);
            self.revise_all(context);
        }
    }

    /// A member has switched to the new owners. If it was the last, releases the messages that were
    /// held back for the hand-off.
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
            self.revise(context, stream);
        }
        self.due.extend(self.outbox.late(context.now));
        self.hand_off.review_streams(context, &self.outbox);
        self.hand_off.wake_links(context);
    }

    pub(super) fn revise(&mut self, context: &mut Context, stream: StreamId) {
        let desired = desired(context, &self.hand_off, stream);
        let (me, now, peers, mesh) = (context.me, context.now, &context.peers, &context.mesh);
        // Switch to the new owner at once if the old one waits only for dead nodes. If those nodes
        // have returned, let the old owner finish, so that they get the messages in its order.
        let is_stuck = self.outbox.target(stream) != Some(desired.owner)
            && self.outbox.is_reached(stream)
            && mesh.current().any(|it| !mesh.is_awaited(it));
        let gone = |target| is_stuck || target != me && !peers.is_usable(target, mesh);
        let waited = &mut context.stats.move_times;
        let moved = self
            .outbox
            .revise(stream, desired, self.ring_version, gone, now, waited);
        if let Some((target, records)) = moved {
            self.due
                .extend(records.into_iter().map(|record| (target, record)));
        }
    }

    /// A session to `node` has begun. Resends the unfinished records that went to it, and has the
    /// owners looked up again, because `node` may now be preferred for some partitions.
    pub(crate) fn handle_session(&mut self, node: Instance) {
        self.give_again(node);
        self.ring_version += 1;
    }

    /// Sends an owner all records again that it has not reported as done, because they or its
    /// reports may be lost.
    pub(crate) fn give_again(&mut self, owner: Instance) {
        let waiting = self.outbox.assigned_to(owner).into_iter();
        self.due.extend(waiting.map(|record| (owner, record)));
    }

    /// The next record for an owner.
    pub(crate) fn next_due(&mut self) -> Option<(Instance, Undone)> {
        self.due.pop_front()
    }

    /// A node has refused the records of a stream, because another node owns it. The records go
    /// to the new owner at once, if it is known. The same node would only refuse them again.
    pub(crate) fn handle_elsewhere(&mut self, context: &mut Context, stream: StreamId) {
        self.outbox.refuse(stream, context.now);
        if self.outbox.target(stream) != Some(context.owner_of(stream.partition())) {
            self.revise(context, stream);
        }
    }
}

pub(super) fn desired(context: &Context, hand_off: &HandOff, stream: StreamId) -> Desired {
    Desired {
        owner: context.owner_of(stream.partition()),
        is_held: hand_off.holds(stream),
    }
}
