//! Finds out what a client will still get if this process ends. A drain waits for that, and counts
//! the other messages as dropped.
//!
//! libzmq discards what it has not read when a Unix socket closes, or when it sends something and
//! gets a reset. So the acks of TCP count only for a client that sends no PINGs, and only up to the
//! first PING that it has yet to answer. Otherwise, a PONG shows how far it has read.

use std::collections::VecDeque;

use super::Route;
use super::context::{Context, plain_ping, spaced};
use super::receipts::Receipts;
use super::timers::ARRIVAL_CHECK_EVERY;
use crate::mesh::Time;

/// Messages are counted together until they have this many bytes.
const SPAN_BYTES: u64 = 4 << 10;

/// Older spans have arrived, because no socket holds so much.
const MAX_SPANS: usize = 4096;

/// A PING takes 8 KiB, so a subscriber on another host gets one only after so many spans.
const REMOTE_SPANS: usize = 64;

/// The most that the system counts for a handshake, beyond the bytes of the pipe.
const HANDSHAKE_BYTES: u64 = 1 << 10;

/// All positions count the bytes that the system has taken.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The published messages beyond `arrived`.
    spans: VecDeque<Span>,
    /// Where the last span began.
    span_start: u64,
    arrived: u64,
    /// The number of PINGs without a PONG.
    unanswered_pings: usize,
    /// The position of the first of these PINGs.
    first_ping_at: u64,
    checked_at: Time,
    /// The messages in `spans` at the last check.
    unconfirmed: u64,
    /// The connection is half-closed, and the host has acked everything or is gone.
    has_end_arrived: bool,
}

/// Consecutive published messages that are counted together.
#[derive(Debug)]
struct Span {
    end: u64,
    messages: u64,
}

impl Arrivals {
    /// Published messages were written. Returns whether they begin a span.
    pub(super) fn push(&mut self, sent: u64, messages: u64) -> bool {
        if let Some(last) = self.spans.back_mut()
            && sent < self.span_start + SPAN_BYTES
        {
            last.end = sent;
            last.messages += messages;
            return false;
        }
        if self.spans.len() >= MAX_SPANS {
            self.spans.pop_front();
        }
        self.spans.push_back(Span {
            end: sent,
            messages,
        });
        self.span_start = sent;
        true
    }

    fn note_ping(&mut self, sent: u64) {
        if self.unanswered_pings == 0 {
            self.first_ping_at = sent;
        }
        self.unanswered_pings += 1;
    }

    pub(super) fn awaits_pong(&self) -> bool {
        self.unanswered_pings > 0
    }

    pub(super) fn note_pongs(&mut self, count: usize) {
        self.unanswered_pings = self.unanswered_pings.saturating_sub(count);
        self.confirm(self.first_ping_at);
    }

    fn confirm(&mut self, position: u64) {
        self.arrived = self.arrived.max(position);
        let count = self.spans.partition_point(|span| span.end <= position);
        self.spans.drain(..count);
    }

    pub(super) fn arrived(&self) -> u64 {
        self.arrived
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.spans.is_empty()
    }

    /// The end position of the last message that has not arrived.
    pub(super) fn end(&self) -> u64 {
        self.spans.back().map_or(0, |span| span.end)
    }

    pub(super) fn unconfirmed(&self) -> u64 {
        self.unconfirmed
    }

    pub(super) fn has_end_arrived(&self) -> bool {
        self.has_end_arrived
    }

    /// Sends a heartbeat whose answer shows how far the client has read.
    pub(super) fn ping(&mut self, context: &mut Context) {
        // Over TCP, only the answer to an earlier PING gets a stopped node's reset.
        let is_ipc = context.client.profile.route == Route::Ipc;
        if is_ipc || (self.awaits_pong() && self.is_waiting()) {
            context.send(spaced(&plain_ping()))
        } else {
            context.send(plain_ping())
        }
        self.note_ping(context.socket.sent);
    }

    /// Calls [`Self::check`] at most once per [`ARRIVAL_CHECK_EVERY`], so it may follow each write.
    pub(super) fn check_if_due(&mut self, context: &mut Context, receipts: &Receipts) {
        if context.now >= self.checked_at + ARRIVAL_CHECK_EVERY {
            self.checked_at = context.now;
            self.check(context, receipts);
        }
    }

    /// Notes which messages have arrived. Sends the client a PING if only a PONG can show that.
    pub(super) fn check(&mut self, context: &mut Context, receipts: &Receipts) {
        let client = &*context.client;
        let sent = context.socket.sent;
        let acks = context.host().acks;
        let acked = match acks {
            Some(acks) if !acks.is_all => acks.bytes.saturating_sub(HANDSHAKE_BYTES),
            _ => sent,
        };

        if receipts.is_wanted() {
            self.confirm(receipts.acked_bytes().unwrap_or(sent));
        } else if !client.is_subscriber() || !client.profile.gives_receipts() {
            self.confirm(acked);
        } else if !self.awaits_pong() {
            if acks.is_some() && !client.sends_pings {
                self.confirm(acked)
            } else {
                self.ping_if_waiting(context)
            }
        }
        self.unconfirmed = self.spans.iter().map(|span| span.messages).sum();
    }

    fn ping_if_waiting(&mut self, context: &mut Context) {
        let client = &context.client;
        let is_cheap = client.profile.is_local() || self.spans.len() >= REMOTE_SPANS;
        if (is_cheap || client.is_draining()) && self.is_waiting() && !client.is_half_closed() {
            self.note_ping(context.socket.sent);
            context.send(spaced(&plain_ping()));
        }
    }

    /// Checks whether all bytes before the half-close have arrived, or the host does not answer.
    pub(super) fn check_end(&mut self, context: &Context) {
        let is_over = context.host().is_acked || context.host().silence.is_some();
        self.has_end_arrived = is_over && context.client.is_half_closed();
    }
}
