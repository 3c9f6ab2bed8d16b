//! The queue of all acks, errors, notices, requests and replies for one client.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use super::outbound::{Outbound, OutboundStats};

/// A handle to a client's reply queue.
///
/// `clients` creates the queue, adds the answers to commands, and empties it. `services` gets a
/// second handle, to add requests and replies. The two share a queue so that their messages have
/// one order and one limit: the notice `leaving` must precede the refusals that it explains.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyQueue(Rc<RefCell<Outbound>>);

impl ReplyQueue {
    /// Adds a message: these frames and then a body. Returns whether the queue was empty.
    pub(crate) fn push(&self, frames: &[impl AsRef<[u8]>], body: &Bytes) -> bool {
        self.0.borrow_mut().push(frames, body)
    }

    /// Adds a message of short frames. Returns whether the queue was empty.
    pub(crate) fn push_frames<'a>(&self, frames: impl Iterator<Item = &'a [u8]>) -> bool {
        self.0.borrow_mut().push_frames(frames)
    }

    /// Removes the next bytes to write to the client.
    pub(crate) fn pop(&self) -> Option<Bytes> {
        self.0.borrow_mut().pop()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.borrow().bytes()
    }

    pub(crate) fn stats(&self) -> OutboundStats {
        self.0.borrow().stats()
    }
}
