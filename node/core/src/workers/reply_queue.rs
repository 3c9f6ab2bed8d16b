//! The queue of all acks, errors, notices, requests and replies for one client.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use super::outbound::{COPIED_BYTES, Outbound, OutboundStats};
use super::reply_memory::{Account, ReplyMemory};

/// A shared handle to the queue of outgoing messages for one client.
///
/// The module `clients` creates the queue, adds the answers to commands, and takes messages out for
/// the socket. The module `services` adds requests and replies through a second handle.
///
/// Sharing the queue gives all these messages one size limit and one order. For example, the notice
/// that the node is `leaving` must arrive before the errors for requests that the node refuses for
/// that reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyQueue(Rc<Shared>);

/// Invariant: `account` includes the bytes that `outbound` has copied.
#[derive(Debug, Default)]
struct Shared {
    outbound: RefCell<Outbound>,
    account: Arc<Account>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.account
            .subtract(self.outbound.get_mut().copied_bytes());
    }
}

impl ReplyQueue {
    /// Creates an empty queue, whose messages count towards `memory`.
    pub(crate) fn new(memory: &ReplyMemory) -> Self {
        Self(Rc::new(Shared {
            outbound: RefCell::default(),
            account: Arc::new(Account::new(memory)),
        }))
    }

    /// Queues one message for the client: `frames`, followed by the already encoded frames in
    /// `body`. Returns whether the queue was empty before.
    pub(crate) fn push(&self, frames: &[impl AsRef<[u8]>], body: &Bytes) -> bool {
        if body.len() > COPIED_BYTES {
            self.push_page(frames, &self.0.account.count(body))
        } else {
            self.push_page(frames, body)
        }
    }

    /// Like [`Self::push`], but a large body is not counted. Followers share their pages, which
    /// have a budget of their own.
    pub(crate) fn push_page(&self, frames: &[impl AsRef<[u8]>], body: &Bytes) -> bool {
        self.grow(|it| it.push(frames, body))
    }

    /// Queues one message that consists of `frames`. They are copied, so they should be short.
    /// Returns whether the queue was empty before.
    pub(crate) fn push_frames<'a>(&self, frames: impl Iterator<Item = &'a [u8]>) -> bool {
        self.grow(|it| it.push_frames(frames))
    }

    fn grow(&self, push: impl FnOnce(&mut Outbound) -> bool) -> bool {
        let mut outbound = self.0.outbound.borrow_mut();
        let before = outbound.copied_bytes();
        let was_empty = push(&mut outbound);
        self.0.account.add(outbound.copied_bytes() - before);
        was_empty
    }

    /// Removes the next bytes to write to the client.
    pub(crate) fn pop(&self) -> Option<Bytes> {
        let mut outbound = self.0.outbound.borrow_mut();
        let before = outbound.copied_bytes();
        let slice = outbound.pop()?;
        self.0.account.subtract(before - outbound.copied_bytes());
        Some(slice)
    }

    /// The size of the queued messages.
    pub(crate) fn bytes(&self) -> usize {
        self.0.outbound.borrow().bytes()
    }

    /// The memory that this client's replies take, including those that are being written.
    pub(crate) fn memory(&self) -> usize {
        self.0.account.own_bytes()
    }

    /// The memory that the replies of all clients take.
    pub(crate) fn memory_of_all(&self) -> usize {
        self.0.account.all_bytes()
    }

    pub(crate) fn stats(&self) -> OutboundStats {
        self.0.outbound.borrow().stats()
    }
}
