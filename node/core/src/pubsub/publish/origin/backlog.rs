//! Holds back published messages until this node knows the current subscriptions of its peers:
//! after a pause, and while it is on standby for flapping.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{Acked, Batch, ClientId, Context, Origin, Owner, Receiver, TICK};
use crate::wire::Stamp;

/// A flapping node reads ahead until it holds back this many bytes. That covers thousands of
/// values a second, for the time that it takes to declare a silent member dead.
const READ_AHEAD_BYTES: usize = 4 << 20;

/// Published messages that are held back until this node knows the current subscriptions of its
/// peers, as after a pause.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// Messages from a publisher that do not ask for an ack.
    Published(ClientId, Bytes, Vec<Span>),
    /// A message whose publisher asks for an ack.
    Acked(ClientId, Acked),
    /// A batch that an origin has sent here because this node owns its topics, with the stamps of
    /// its records.
    Forwarded(Batch, Vec<Stamp>),
}

impl Waiting {
    /// The memory that counts towards [`READ_AHEAD_BYTES`].
    fn bytes(&self) -> usize {
        let content = match self {
            Self::Published(_, chunk, _) => chunk.len(),
            Self::Acked(_, acked) => acked.id.len() + acked.topic.len() + acked.rest.len(),
            Self::Forwarded(..) => 0,
        };
        size_of::<Self>() + content
    }
}

/// The messages that are held back, in the order in which they were read.
///
/// Invariant: `bytes` is the sum of their sizes.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    queue: VecDeque<Waiting>,
    bytes: usize,
}

impl Backlog {
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.bytes < READ_AHEAD_BYTES
    }

    pub(crate) fn clients(&self) -> BTreeSet<ClientId> {
        self.queue
            .iter()
            .filter_map(|waiting| match waiting {
                Waiting::Published(client, ..) | Waiting::Acked(client, _) => Some(*client),
                Waiting::Forwarded(..) => None,
            })
            .collect()
    }

    fn take(&mut self, count: usize) -> VecDeque<Waiting> {
        let rest = self.queue.split_off(count);
        self.bytes = rest.iter().map(Waiting::bytes).sum();
        std::mem::replace(&mut self.queue, rest)
    }
}

impl Origin {
    /// Holds back published messages until this node knows the current subscriptions of its peers.
    pub(crate) fn hold(&mut self, waiting: Waiting) {
        self.backlog.bytes += waiting.bytes();
        self.backlog.queue.push_back(waiting);
    }

    /// Publishes the first `count` entries of the backlog. Call this before reading from paused
    /// publishers again.
    pub(crate) fn take_backlog(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        count: usize,
        was_paused: bool,
    ) {
        // For one tick after a pause, refuse last values that ask for an ack. Their publishers may
        // have resent them through another node, and the old copy here would replace later values.
        if was_paused && (!context.mesh.live().is_empty() || context.mesh.is_split()) {
            self.stale_until = context.now + TICK;
        }
        for waiting in self.backlog.take(count) {
            match waiting {
                Waiting::Published(client, chunk, spans) => {
                    self.handle_publish(context, owner, receiver, client, &chunk, &spans);
                }
                Waiting::Acked(client, acked) => {
                    self.handle_acked_publish(context, owner, receiver, client, acked);
                }
                Waiting::Forwarded(batch, stamps) => {
                    // Ignore the error of a malformed batch. It normally closes the link that
                    // brought the batch, but this batch was held back here, and has already been
                    // acked.
                    let _ =
                        owner.handle_batch(context, receiver, &mut self.in_flight, &batch, &stamps);
                }
            }
        }
    }
}
