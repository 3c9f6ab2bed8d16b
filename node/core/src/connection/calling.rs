//! Disconnects a plain requester together with a reply.
//!
//! ZeroMQ never resends a request, so one that crosses the end of its connection leaves a REQ
//! program waiting for ever. No request is on its way while the program waits for its reply.
//!
//! But a busy libzmq can write the next request before it reads the end. It takes no request from
//! its queue while a PONG is unwritten, though. So the node refuses all writes, and sends PINGs
//! that libzmq reads together with the end of the reply.

use super::context::{Context, plain_ping};
use super::timers::{ACK_CHECK_EVERY, LAST_BYTE_AFTER, MAX_CALL_PAUSE, NEXT_CALL_WITHIN};
use super::{DrainPhase, Output, Route};
use crate::mesh::Time;

/// libzmq reads a reply of up to this size together with the PINGs behind it.
const SHORT_REPLY_BYTES: usize = 4 << 10;

/// How often a drain waits for a further request of a program that pauses. Beside a busy worker,
/// all its requests can seem to be nested, so that no reply is the last.
const MAX_FURTHER_CALLS: u8 = 3;

/// The state of a plain requester.
#[derive(Debug, Default)]
pub(super) struct Caller {
    /// When the requester made its last request.
    asked_at: Option<Time>,
    /// When the requester got its last reply.
    answered_at: Option<Time>,
    /// The longest pause between a reply and the next request, counting only pauses that a drain
    /// would wait for.
    longest_pause: Time,
    /// Until when the drain waits for its next request.
    expected_until: Option<Time>,
    /// How often the drain has begun that wait again.
    further_calls: u8,
    /// Whether the requester is disconnected before the others, because the drain has no time for a
    /// further request.
    is_stopped: bool,
    last_reply: LastReply,
}

/// The reply with which the connection ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LastReply {
    #[default]
    Awaited,
    /// Its last byte is held back. At this time, the node checks whether the rest has arrived.
    Sending(Time),
    /// The client has until this time to read that rest.
    Arrived(Time),
    Queued,
}

impl Caller {
    pub(super) fn note_request(&mut self, now: Time) {
        let pause = self.active_at().map(|at| now.saturating_sub(at));
        if let Some(pause) = pause.filter(|it| *it < MAX_CALL_PAUSE) {
            self.longest_pause = self.longest_pause.max(pause);
        }
        self.asked_at = Some(now);
    }

    fn active_at(&self) -> Option<Time> {
        self.asked_at.max(self.answered_at)
    }

    /// Lets the drain wait for the next request, if the program is in the middle of its calls. The
    /// wait depends on the program's usual pauses, and is at most `max_wait`.
    pub(super) fn expect_request(&mut self, max_wait: Time, now: Time) {
        if let Some(until) = &mut self.expected_until {
            *until = (now + max_wait).min(*until);
            return;
        }

        let wait = (2 * self.longest_pause).clamp(NEXT_CALL_WITHIN, max_wait);
        let is_active = self.active_at().is_some_and(|at| now < at + wait);
        if is_active && !self.has_last_reply() {
            self.expected_until = Some(now + wait);
        }
    }

    /// Begins the wait again after a reply that could not be the last. Otherwise it would end in
    /// the middle of the program's pause, and the next request could cross the disconnect.
    fn expect_further_request(&mut self, now: Time) {
        let pauses = 2 * self.longest_pause > NEXT_CALL_WITHIN;
        if pauses && self.further_calls < MAX_FURTHER_CALLS {
            self.further_calls += 1;
            self.expected_until = None;
            self.expect_request(MAX_CALL_PAUSE, now);
        }
    }

    /// When the requester made its last request, unless it is already being disconnected.
    pub(super) fn asked_at(&self) -> Option<Time> {
        if self.is_stopped { None } else { self.asked_at }
    }

    /// Makes the requester's next reply its last one.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Replies are queued, and not written yet.
    pub(super) fn handle_replies(&mut self, context: &mut Context) {
        self.answered_at = Some(context.now);
        if self.has_last_reply() {
            return;
        }
        if !self.is_last(context) {
            if context.client.phase == DrainPhase::Callers {
                self.expect_further_request(context.now);
            }
            return;
        }
        self.last_reply = LastReply::Queued;
        self.expected_until = None;
        let entrance = context.client.profile.entrance.clone();
        context.output(Output::Dismissed(entrance));

        let profile = &context.client.profile;
        let is_short = context.socket.unwritten <= SHORT_REPLY_BYTES;
        if !may_refuse_writes(context) {
            context.output(Output::Cork);
        } else if !is_short && !profile.is_encrypted {
            self.last_reply = LastReply::Sending(context.now);
            context.output(Output::HoldLastByte);
        } else if is_short || profile.route == Route::Ipc {
            refuse_writes(context);
        } else {
            // A reset would cut off the unsent part of the reply.
            context.output(Output::Cork);
        }
    }

    fn is_last(&self, context: &Context) -> bool {
        let core = context.core;
        let phase = context.client.phase;
        // A worker of this node may have made the request, and need further ones to reply.
        let is_nested = || (core.services()).is_serving_since(self.asked_at.unwrap_or_default());
        (phase >= DrainPhase::Callers || self.is_stopped)
            && core.is_idle(context.client.id)
            && core.reply_stats(context.client.id).waiting.bytes == 0
            && (phase >= DrainPhase::Senders || !is_nested())
    }

    /// Handles the timers that are due. The last byte of the last reply is released a while after
    /// the host has acked the bytes before it.
    pub(super) fn review(&mut self, context: &mut Context) {
        let now = context.now;
        self.expected_until.take_if(|at| now >= *at);
        match self.last_reply {
            LastReply::Sending(at) if now >= at => {
                let host = context.host();
                let has_arrived = context.socket.unwritten == 0 && host.is_acked;
                self.last_reply = if has_arrived || host.has_ended {
                    LastReply::Arrived(now + LAST_BYTE_AFTER)
                } else {
                    LastReply::Sending(now + ACK_CHECK_EVERY)
                };
            }
            LastReply::Arrived(at) if now >= at => {
                self.last_reply = LastReply::Queued;
                context.output(Output::ReleaseLastByte);
                refuse_writes(context);
            }
            _ => {}
        }
    }

    /// Whether the drain waits for the requester's next request.
    pub(super) fn is_expected(&self) -> bool {
        self.expected_until.is_some()
    }

    pub(super) fn has_last_reply(&self) -> bool {
        self.last_reply != LastReply::Awaited
    }

    pub(super) fn holds_last_byte(&self) -> bool {
        matches!(
            self.last_reply,
            LastReply::Sending(_) | LastReply::Arrived(_)
        )
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.last_reply {
            LastReply::Sending(at) | LastReply::Arrived(at) => Some(at),
            _ => self.expected_until,
        }
    }
}

/// Only the queue of a REQ socket is sure to have room for a PING. And on a network, a heartbeat
/// could cause the reset before a lost packet of the reply is resent.
fn may_refuse_writes(context: &Context) -> bool {
    let profile = &context.client.profile;
    profile.can_refuse_writes
        && profile.answers_pings
        && profile.entrance.socket_type == "REQ"
        && (profile.is_local() || !context.client.sends_pings)
}

/// Over TCP, the first PONG causes a reset. The second one fails if that has arrived by then.
fn refuse_writes(context: &mut Context) {
    context.output(Output::Cork);
    context.output(Output::RefuseWrites);
    context.send(plain_ping());
    context.send(plain_ping());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_waits_for_a_request_that_the_usual_pauses_let_expect() {
        // The pause between two calls, the time since the second one, and the wait.
        let cases = [
            (10, 100, Some(300)),
            (10, 400, None),
            (700, 600, Some(1400)),
            (700, 1500, None),
            (1900, 1000, Some(2000)),
            (5000, 1000, None),
        ];
        for (pause, idle, wait) in cases {
            let mut caller = Caller::default();
            caller.note_request(Time::ZERO);
            caller.note_request(Time::from_millis(pause));
            let now = Time::from_millis(pause + idle);
            caller.expect_request(MAX_CALL_PAUSE, now);
            let expected = wait.map(|it| now + Time::from_millis(it));
            assert_eq!(caller.deadline(), expected, "{pause} {idle}");
        }
    }

    #[test]
    fn a_reply_that_is_not_the_last_begins_the_wait_again_a_few_times() {
        let (mut caller, pause) = (Caller::default(), Time::from_millis(700));
        caller.note_request(Time::ZERO);
        caller.note_request(pause);
        caller.expect_request(MAX_CALL_PAUSE, pause);
        for (call, end) in [(2, 4), (3, 5), (4, 6), (5, 6)] {
            caller.note_request(call * pause);
            caller.expect_further_request(call * pause);
            assert_eq!(caller.deadline(), Some(end * pause));
        }
    }

    #[test]
    fn a_drain_that_is_out_of_time_shortens_its_wait() {
        let (mut caller, now) = (Caller::default(), Time::from_secs(1));
        caller.note_request(Time::ZERO);
        caller.note_request(now);
        caller.expect_request(MAX_CALL_PAUSE, now);
        caller.expect_request(NEXT_CALL_WITHIN, now);
        assert_eq!(caller.deadline(), Some(now + NEXT_CALL_WITHIN));
    }
}
