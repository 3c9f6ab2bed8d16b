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
    /// The published messages beyond `arrived`: where they end, and their number.
    spans: VecDeque<(u64, u64)>,
    /// Where the last span began.
    span_start: u64,
    arrived: u64,
    /// The number of PINGs without a PONG, and the position of the first one.
    pings: (usize, u64),
    asked_at: Time,
    /// The messages in `spans` at the last check.
    unconfirmed: u64,
    /// The connection is half-closed, and the host has acked everything or is gone.
    has_end_arrived: bool,
}

impl Arrivals {
    /// Published messages were written. Returns whether they begin a span.
    pub(super) fn push(&mut self, sent: u64, messages: u64) -> bool {
        if let Some(last) = self.spans.back_mut()
            && sent < self.span_start + SPAN_BYTES
        {
            *last = (sent, last.1 + messages);
            return false;
        }
        if self.spans.len() >= MAX_SPANS {
            self.spans.pop_front();
        }
        self.spans.push_back((sent, messages));
        self.span_start = sent;
        true
    }

    fn note_ping(&mut self, sent: u64) {
        self.pings = match self.pings {
            (0, _) => (1, sent),
            (count, first) => (count + 1, first),
        };
    }

    pub(super) fn awaits_pong(&self) -> bool {
        self.pings.0 > 0
    }

    pub(super) fn note_pongs(&mut self, count: usize) {
        self.pings.0 = self.pings.0.saturating_sub(count);
        self.confirm(self.pings.1);
    }

    fn confirm(&mut self, position: u64) {
        self.arrived = self.arrived.max(position);
        let count = self.spans.partition_point(|it| it.0 <= position);
        self.spans.drain(..count);
    }

    pub(super) fn arrived(&self) -> u64 {
        self.arrived
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.spans.is_empty()
    }

    /// Where the last message ends that has not arrived.
    pub(super) fn end(&self) -> u64 {
        self.spans.back().map_or(0, |it| it.0)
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
        if is_ipc || self.awaits_pong() && self.is_waiting() {
            context.send(spaced(&plain_ping()))
        } else {
            context.send(plain_ping())
        }
        self.note_ping(context.socket.sent);
    }

    /// Like [`Self::check`], but rare enough for each write.
    pub(super) fn check_if_due(&mut self, context: &mut Context, receipts: &Receipts) {
        if context.now >= self.asked_at + ARRIVAL_CHECK_EVERY {
            self.asked_at = context.now;
            self.check(context, receipts);
        }
    }

    /// Notes what has arrived, and asks the client if only that can tell.
    pub(super) fn check(&mut self, context: &mut Context, receipts: &Receipts) {
        let client = &*context.client;
        let sent = context.socket.sent;
        let acks = context.host().acks;
        let acked = acks
            .filter(|it| !it.is_all)
            .map_or(sent, |it| it.bytes.saturating_sub(HANDSHAKE_BYTES));

        if receipts.is_wanted() {
            self.confirm(receipts.acked_bytes().unwrap_or(sent));
        } else if !client.is_subscriber() || !client.profile.gives_receipts() {
            self.confirm(acked);
        } else if !self.awaits_pong() {
            if acks.is_some() && !client.sends_pings {
                self.confirm(acked)
            } else {
                self.ask(context)
            }
        }
        self.unconfirmed = self.spans.iter().map(|it| it.1).sum();
    }

    fn ask(&mut self, context: &mut Context) {
        let client = &context.client;
        let is_cheap = client.profile.is_local() || self.spans.len() >= REMOTE_SPANS;
        if (is_cheap || client.is_draining()) && self.is_waiting() && !client.is_half_closed() {
            self.note_ping(context.socket.sent);
            context.send(spaced(&plain_ping()));
        }
    }

    /// Checks whether all before the half-close has arrived, or the host does not answer.
    pub(super) fn check_end(&mut self, context: &Context) {
        let is_over = context.host().is_acked || context.host().silence.is_some();
        self.has_end_arrived = is_over && context.client.is_half_closed();
    }
}
