//! Tells a drain when a client has all that waited for it at the drain's beginning.

use super::arrivals::Arrivals;
use super::context::Context;
use super::receipts::Receipts;

/// Where the end of a client's backlog is. The backlog is what waited when the drain began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Backlog {
    /// No drain has begun since the client connected.
    #[default]
    Unmarked,
    /// The drain has just begun.
    Unknown,
    /// At this position of the client's queue in the core.
    Queued(u64),
    /// At this position of the driver's buffer.
    Unwritten(u64),
    /// At this position of the bytes that the system has taken.
    Sent(u64),
    Arrived,
}

impl Backlog {
    pub(super) fn mark(&mut self) {
        if !self.is_marked() {
            *self = Self::Unknown;
        }
    }

    /// The drain need not wait for this backlog.
    pub(super) fn skip(&mut self) {
        if self.is_open() {
            *self = Self::Arrived;
        }
    }

    /// Follows the client's backlog from its queue through the socket to its host, by as many
    /// stages as are complete. If the host is silent, a sent backlog counts as arrived.
    pub(super) fn review(
        &mut self,
        context: &mut Context,
        arrivals: &mut Arrivals,
        receipts: &Receipts,
    ) {
        let core = context.core;
        let id = context.client.id;
        if *self == Self::Unknown {
            *self = Self::Queued(core.backlog_end(id));
        }
        if matches!(*self, Self::Queued(end) if !core.router().has_backlog_before(id, end)) {
            *self = Self::Unwritten(context.socket.end());
        }
        if matches!(*self, Self::Unwritten(end) if end <= context.socket.written) {
            *self = Self::Sent(if context.client.is_subscriber() {
                arrivals.end()
            } else {
                context.socket.sent
            });
        }

        if let Self::Sent(end) = *self {
            arrivals.check(context, receipts);
            if end <= arrivals.arrived() || context.host().silence.is_some() {
                *self = Self::Arrived;
            }
        }
    }

    pub(super) fn is_marked(self) -> bool {
        self != Self::Unmarked
    }

    /// Whether the drain still waits for this backlog.
    pub(super) fn is_open(self) -> bool {
        !matches!(self, Self::Unmarked | Self::Arrived)
    }
}
