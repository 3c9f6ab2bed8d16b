//! The queue of all acks, errors, notices, requests and replies for one client.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use super::outbound::{Outbound, OutboundStats};

/// A shared handle to the queue of outgoing messages for one client.
///
/// The module `clients` creates the queue, adds the answers to commands, and takes messages out for
/// the socket. The module `services` adds requests and replies through a second handle.
///
/// Sharing the queue gives all these messages one size limit and one order. For example, the notice
/// that the node is `leaving` must arrive before the errors for requests that the node refuses for
/// that reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyQueue(Rc<RefCell<Outbound>>);

impl ReplyQueue {
    /// Queues one message for the client: `frames`, followed by the already encoded frames in
    /// `body`. Returns whether the queue was empty before.
    pub(crate) fn push(&self, frames: &[impl AsRef<[u8]>], body: &Bytes) -> bool {
        self.0.borrow_mut().push(frames, body)
    }

    /// Queues one message that consists of `frames`. They are copied, so they should be short.
    /// Returns whether the queue was empty before.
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
