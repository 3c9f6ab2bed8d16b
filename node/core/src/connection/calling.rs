//! Disconnects a plain requester together with a reply.
//!
//! ZeroMQ never resends a request, so one that crosses the end of its connection leaves a REQ
//! program waiting for ever. No request is on its way while the program waits for its reply.

use super::context::{Context, plain_ping};
use super::timers::NEXT_CALL_WITHIN;
use super::{DrainPhase, Output, Route};
use crate::mesh::Time;

/// The state of a plain requester.
#[derive(Debug, Default)]
pub(super) struct Caller {
    /// When it made its last request.
    asked_at: Option<Time>,
    /// Until when the drain waits for its next one.
    expected_until: Option<Time>,
    /// Its connection ends with the reply that was queued last.
    has_last_reply: bool,
}

impl Caller {
    pub(super) fn note_request(&mut self, now: Time) {
        self.asked_at = Some(now);
    }

    /// Lets the drain wait for the next request, if the program has just made one.
    pub(super) fn expect_request(&mut self, now: Time) {
        let is_active = self.asked_at.is_some_and(|at| now < at + NEXT_CALL_WITHIN);
        if is_active && !self.has_last_reply {
            self.expected_until.get_or_insert(now + NEXT_CALL_WITHIN);
        }
    }

    /// Replies are queued, and not written yet.
    pub(super) fn handle_replies(&mut self, context: &mut Context, are_whole: bool) {
        if self.has_last_reply || !self.is_last(context) {
            return;
        }
        (self.has_last_reply, self.expected_until) = (true, None);
        context.output(Output::Cork);

        // libzmq takes no request from its queue until it has written the PONG, which fails. Only
        // the queue of a REQ socket is sure to have room for a PING.
        let profile = &context.client.profile;
        let takes_ping = profile.answers_pings && profile.entrance.socket_type == "REQ";
        if are_whole && takes_ping && profile.route == Route::Ipc {
            context.output(Output::RefuseWrites);
            context.send(plain_ping());
        }
    }

    fn is_last(&self, context: &Context) -> bool {
        let (core, phase) = (context.core, context.client.phase);
        // A worker of this node may have made the request, and need further ones to reply.
        let is_nested = || (core.services()).is_serving_since(self.asked_at.unwrap_or_default());
        phase >= DrainPhase::Callers
            && core.is_idle(context.client.id)
            && (phase >= DrainPhase::Senders || !is_nested())
    }

    pub(super) fn review(&mut self, now: Time) {
        self.expected_until.take_if(|at| now >= *at);
    }

    /// Whether the drain waits for its next request.
    pub(super) fn is_expected(&self) -> bool {
        self.expected_until.is_some()
    }

    pub(super) fn has_last_reply(&self) -> bool {
        self.has_last_reply
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.expected_until
    }
}
