//! Ends a client's connection in order, when the node stops or its endpoint is removed.
//!
//! The node half-closes the connection once it has no more messages for the client. ZeroMQ then
//! closes the other side after all its buffered data. So the node receives everything that a
//! publisher has sent, and a subscriber reads everything.

use super::calling::Caller;
use super::context::Context;
use super::delivery::Delivery;
use super::sending::Sender;
use super::{DrainPhase, Opening, Output};
use crate::core::Input;
use crate::mesh::Time;

#[derive(Debug, Default)]
pub(super) struct Closing {
    sender: Sender,
    /// The client is a sender that is disconnected before the others.
    is_stopped: bool,
}

impl Closing {
    /// Half-closes the connection if its turn has come, and the client waits for nothing.
    pub(super) fn review(
        &mut self,
        context: &mut Context,
        delivery: &Delivery,
        caller: Option<&Caller>,
    ) {
        if !self.is_due(context, delivery, caller)
            || caller.is_some_and(Caller::holds_last_byte)
            || delivery.has_unconfirmed_tasks()
            || self.sender.may_move(context)
            || !context.core.is_idle(context.client.id)
        {
            return;
        }

        if !context.client.kind().only_sends() {
            half_close(context);
        } else if !self.sender.is_within_large_message(context) {
            half_close(context);
            self.sender.limit_wait(context);
        }
    }

    fn is_due(&self, context: &Context, delivery: &Delivery, caller: Option<&Caller>) -> bool {
        let client = &context.client;
        if context.socket.is_removed || context.socket.is_finishing {
            return true;
        }
        match (client.phase, caller) {
            (DrainPhase::Running, _) => false,
            (DrainPhase::Subscribers, _) => true,
            (DrainPhase::Withdrawn, _) => !client.is_subscriber(),
            (phase, _) if client.kind().only_sends() => {
                phase >= DrainPhase::Senders || self.is_stopped
            }
            (DrainPhase::Senders | DrainPhase::Workers, Some(caller)) => !caller.is_expected(),
            (_, Some(caller)) if caller.has_last_reply() => true,
            // Some workers look for another node only once this one has disconnected them. A
            // dialed program looks for none, and one that returns has found none.
            _ => {
                client.profile.opening == Opening::Accepted
                    && delivery.is_marked()
                    && context.core.must_reconnect(client.id)
            }
        }
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    pub(super) fn expect_move(&mut self) {
        self.sender.expect_move();
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.sender.deadline()
    }
}

fn half_close(context: &mut Context) {
    if context.socket.unwritten > 0 || context.client.is_half_closed() {
        return;
    }
    if context.socket.is_removed && !context.client.kind().only_sends() {
        // Close the client in the core. Unlike a draining node, this one would give it more work.
        context.tell_core(Input::ClientClosed(context.client.id));
    }
    context.client.half_closed_at = Some(context.now);
    context.output(Output::HalfClose);
}
