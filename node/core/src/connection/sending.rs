//! What a stopping node waits for when it disconnects a publisher or pusher.

use zmesh_zmtp::frames::message;

use super::context::Context;
use super::timers::{HALF_CLOSE_TIMEOUT, LAST_MESSAGE_TIMEOUT, MOVE_TIMEOUT};
use super::{Output, Reason};
use crate::mesh::Time;

/// A larger message takes ZeroMQ several writes.
const BATCH_BYTES: usize = 8 << 10;

/// The subscription that asks a publisher to move. Every version of ZMTP knows it in this form.
const CLOSING: &[u8] = b"\x01$zmesh.closing";

#[derive(Debug, Default)]
pub(super) struct Sender {
    moving: Moving,
    last_message: Option<LastMessage>,
    /// When the node closes the connection, unless the client has done so.
    close_at: Option<Time>,
}

/// The wait for the rest of a message that the client has begun to send.
#[derive(Clone, Copy, Debug)]
struct LastMessage {
    /// How many whole messages the client had sent when the wait began.
    received: u64,
    /// When the wait ends. `None` if it has ended.
    until: Option<Time>,
}

/// Whether a publisher may leave a stopping node by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Moving {
    #[default]
    Never,
    Possible,
    Until(Time),
}

impl Sender {
    pub(super) fn expect_move(&mut self) {
        self.moving = Moving::Possible;
    }

    /// Whether the node still waits for this publisher to close its connection itself.
    pub(super) fn may_move(&mut self, context: &mut Context) -> bool {
        self.moving = match self.moving {
            Moving::Possible => {
                context.send(message(&[CLOSING]));
                Moving::Until(context.now + MOVE_TIMEOUT)
            }
            Moving::Until(at) if context.now < at => Moving::Until(at),
            _ => Moving::Never,
        };
        self.moving != Moving::Never
    }

    /// Whether a large message, which the client had begun before the node began to stop, is still
    /// arriving. ZeroMQ would drop that message at the end of the connection.
    pub(super) fn is_within_large_message(&mut self, context: &Context) -> bool {
        let socket = context.socket;
        let now = context.now;
        if !socket.is_read {
            return false;
        }
        let is_large = socket.incomplete > BATCH_BYTES && !context.client.is_half_closed();
        let wait = self.last_message.get_or_insert(LastMessage {
            received: socket.received,
            until: Some(now + LAST_MESSAGE_TIMEOUT),
        });
        let has_arrived = socket.received > wait.received;
        let has_timed_out = wait.until.is_some_and(|until| now >= until);
        if !is_large || has_arrived || has_timed_out {
            wait.until = None;
        }
        wait.until.is_some()
    }

    /// Closes the connection if the client goes on sending. The time starts when it is read.
    pub(super) fn limit_wait(&mut self, context: &mut Context) {
        if context.socket.is_read
            && let Some(close_at) = self.close_at
        {
            if context.now >= close_at {
                context.output(Output::Close(Reason::Leaving));
            }
        } else {
            self.close_at = Some(context.now + HALF_CLOSE_TIMEOUT);
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.moving {
            Moving::Until(at) => Some(at),
            _ => self.close_at.or(self.last_message.and_then(|it| it.until)),
        }
    }
}
