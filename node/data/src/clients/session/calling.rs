//! Disconnects a plain requester together with a reply.
//!
//! ZeroMQ never resends a request, so one that crosses the end of its connection leaves a REQ
//! program waiting for ever. No request is on its way while the program waits for its reply.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use zmesh_core::mesh::Time;

use super::Session;
use crate::driver::DrainPhase;
use crate::zmtp::heartbeat;

/// A program that has made a request within this time gets as long for its last one. Others are
/// disconnected while they are idle, because a request of theirs is unlikely in that instant.
const NEXT_CALL: Duration = Duration::from_millis(300);

/// The state of a plain requester.
#[derive(Debug, Default)]
pub(super) struct Caller {
    /// It answers PINGs, and is a REQ socket, whose queue is never full.
    takes_ping: bool,
    /// When it made its last request.
    asked_at: Option<Time>,
    /// Until when the drain waits for its next one.
    expected_until: Option<Instant>,
    /// Its last reply is in the pipe.
    is_answered: bool,
}

impl Caller {
    pub(super) fn new(takes_ping: bool) -> Self {
        Self {
            takes_ping,
            ..Self::default()
        }
    }

    pub(super) fn note_request(&mut self, now: Time) {
        self.asked_at = Some(now);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.expected_until
    }
}

impl Session<'_> {
    /// Whether its connection ends with the reply that it has got last.
    pub(super) fn has_last_reply(&self) -> bool {
        self.caller.as_ref().is_some_and(|it| it.is_answered)
    }

    /// Replies have entered the pipe, and are not written yet.
    pub(super) fn note_replies(&mut self, are_whole: bool) {
        let phase = self.driver.drain_phase();
        let Some(caller) = self
            .caller
            .as_mut()
            .filter(|_| phase >= DrainPhase::Callers)
        else {
            return;
        };
        let is_last = self.driver.read(|core| {
            // A worker of this node may have made the request, and need further ones to reply.
            let is_nested = core
                .services()
                .is_serving_since(caller.asked_at.unwrap_or_default());
            core.is_idle(self.id) && (!is_nested || phase >= DrainPhase::Senders)
        });
        if is_last && !std::mem::replace(&mut caller.is_answered, true) {
            self.pipe.cork();
            // libzmq takes no request from its queue until it has written the PONG, which fails.
            if are_whole && caller.takes_ping && self.pipe.refuse_writes() {
                self.pipe
                    .queue(Bytes::from(heartbeat::ping(Duration::ZERO)));
            }
        }
    }

    /// Tells the drain when no last request is expected any more.
    pub(super) fn review_calling(&mut self) {
        let is_calling = &self.handle.parting.is_calling;
        let Some(caller) = self.caller.as_mut().filter(|_| is_calling.get()) else {
            return;
        };
        let now = Instant::now();
        let is_active = caller
            .asked_at
            .is_some_and(|at| self.driver.now() < at + NEXT_CALL);
        let until = caller.expected_until.or(is_active.then(|| now + NEXT_CALL));
        caller.expected_until = until.filter(|at| now < *at && !caller.is_answered);
        is_calling.set(caller.expected_until.is_some());
    }
}
