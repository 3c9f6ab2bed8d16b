//! Ends a client's connection in order, when the node stops or its endpoint is removed.

use std::time::Duration;

use tokio::time::Instant;
use zmesh_core::core::{ClientKind, Input};

use super::Session;
use super::calling::Caller;
use super::lifecycle::subscription;
use super::pulling::Pulling;
use crate::driver::DrainPhase;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::Span;

/// How long a publisher may continue to send after the node has half-closed the connection. ZeroMQ
/// closes its side at once.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping node waits for the rest of a message that takes ZeroMQ several writes.
const LAST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(3);
const BATCH_BYTES: usize = 8 << 10;

/// How long a stopping node waits for a publisher that gets notices over another connection. libzmq
/// drops the unwritten messages when the node closes first.
const MOVE_TIMEOUT: Duration = Duration::from_millis(500);

/// The subscription that tells such a publisher that this wait begins.
const CLOSING: &str = "$zmesh.closing";

/// Whether a publisher may leave a stopping node by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moving {
    Never,
    Possible,
    Until(Instant),
}

impl Session<'_> {
    /// If the node is stopping or the endpoint was removed, half-closes the connection once there
    /// are no more messages for this client. ZeroMQ then closes the other side after all its
    /// buffered data. So the node receives everything that a publisher has sent, and a subscriber
    /// reads everything. Call this only if no messages wait in the core, or the pipe is full.
    pub(super) fn half_close(&mut self, may_read: bool) -> Result<(), CloseReason> {
        let is_removed = self.endpoint.as_ref().is_some_and(|it| it.is_removed.get());
        let phase = if is_removed || self.is_finishing() {
            DrainPhase::Subscribers
        } else {
            self.driver.drain_phase()
        };
        let is_publisher = self.kind.only_sends();
        let stays = match phase {
            DrainPhase::Running => true,
            DrainPhase::Subscribers => false,
            DrainPhase::Withdrawn => self.kind == ClientKind::Subscriber,
            DrainPhase::Senders | DrainPhase::Workers if is_publisher => false,
            DrainPhase::Senders | DrainPhase::Workers if self.caller.is_some() => {
                self.handle.parting.is_calling.get() && !self.has_last_reply()
            }
            _ if is_publisher => !self.handle.parting.is_stopped.get(),
            _ => !self.has_last_reply() && !self.must_reconnect(),
        };
        let has_tasks = self.pulling.as_ref().is_some_and(Pulling::has_tasks);
        if stays || has_tasks || self.may_move() || !self.driver.read(|core| core.is_idle(self.id))
        {
            return Ok(());
        }
        if is_publisher && may_read && self.is_within_large_message() {
            return Ok(());
        }
        if self.pipe.unwritten() == 0 && !self.half_closed() {
            if is_removed && !is_publisher {
                // Unlike a node that drains, this one would give it more work.
                self.driver.handle(Input::ClientClosed(self.id));
            }
            self.pipe.end();
            self.handle.half_closed.set(Some(self.driver.now()));
        }
        if !is_publisher {
            return Ok(());
        }
        let now = Instant::now();
        match self.close_at {
            Some(until) if may_read && now >= until => Err(CloseReason::Leaving),
            Some(_) if may_read => Ok(()),
            // The time starts when the publisher is read.
            _ => {
                self.close_at = Some(now + HALF_CLOSE_TIMEOUT);
                Ok(())
            }
        }
    }

    /// Whether the large message is still arriving that a publisher had begun when the node began
    /// to stop. ZeroMQ would drop it at the end of the connection.
    fn is_within_large_message(&mut self) -> bool {
        let (received, now) = (self.handle.received_messages.get(), Instant::now());
        let is_large = self.pipe.incomplete().1 > BATCH_BYTES && !self.half_closed();
        let first = (received, Some(now + LAST_MESSAGE_TIMEOUT));
        let (before, until) = self.last_message.get_or_insert(first);
        until.take_if(|until| !is_large || received > *before || now >= *until);
        until.is_some()
    }

    /// Whether this side of the connection has ended.
    pub(super) fn half_closed(&self) -> bool {
        self.handle.half_closed.get().is_some()
    }

    /// Removes a publisher's first message if it says that the program gets notices.
    pub(super) fn take_notices(&mut self, chunk: &[u8], spans: &mut Vec<Span>) {
        let is_command = |it: &Span| it.frames == 1 && it.topic(chunk) == b"$zmesh.notices";
        let is_own = self.kind == ClientKind::Publisher && self.endpoint.is_none();
        if is_own && spans.first().is_some_and(is_command) {
            spans.remove(0);
            self.moving = Moving::Possible;
        }
    }

    /// When [`Session::half_close`] must be called again.
    pub(super) fn closing_deadline(&self) -> Option<Instant> {
        match self.moving {
            Moving::Until(at) => Some(at),
            _ => (self.close_at.or(self.last_message.and_then(|it| it.1)))
                .or(self.caller.as_ref().and_then(Caller::deadline))
                .or(self.tasks.deadline()),
        }
    }

    /// Whether a stopping node still waits for this publisher to close its connection itself.
    fn may_move(&mut self) -> bool {
        let now = Instant::now();
        self.moving = match self.moving {
            Moving::Possible => {
                // Every version of ZMTP knows a subscription in this form.
                self.pipe.queue(subscription(0, CLOSING));
                Moving::Until(now + MOVE_TIMEOUT)
            }
            Moving::Until(at) if now < at => Moving::Until(at),
            _ => Moving::Never,
        };
        self.moving != Moving::Never
    }
}
