//! Holds messages after a pause, until this node has the current subscriptions.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{Acked, Batch, ClientId, Context, Origin, Owner, Receiver, TICK};
use crate::wire::Stamp;

/// A message that arrived while publishers must not be read.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// Plain messages from a publisher.
    Published(ClientId, Bytes, Vec<Span>),
    /// A message whose publisher asks for an ack.
    Acked(ClientId, Acked),
    /// A batch that another node has sent to this node as the owner, with the stamps of its
    /// records.
    Given(Batch, Vec<Stamp>),
}

impl Origin {
    /// Keeps messages that arrive while publishers must not be read.
    pub(crate) fn hold(&mut self, waiting: Waiting) {
        self.backlog.push_back(waiting);
    }

    /// Processes the messages of the backlog, before publishers are read again.
    pub(crate) fn take_backlog(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        was_paused: bool,
    ) {
        // For one tick after a pause, refuse last values that ask for an ack. Their publishers may
        // have resent them through another node, and the old copy here would replace later values.
        if was_paused && (!context.mesh.live().is_empty() || context.mesh.is_split()) {
            self.stale_until = context.now + TICK;
        }
        for waiting in std::mem::take(&mut self.backlog) {
            match waiting {
                Waiting::Published(client, chunk, spans) => {
                    self.handle_publish(context, owner, receiver, client, &chunk, &spans);
                }
                Waiting::Acked(client, acked) => {
                    self.handle_acked_publish(context, owner, receiver, client, acked);
                }
                Waiting::Given(batch, stamps) => {
                    // Ignore a malformed batch. That error normally closes the link, but this batch
                    // was received and acked earlier.
                    let _ =
                        owner.handle_batch(context, receiver, &mut self.in_flight, &batch, &stamps);
                }
            }
        }
    }
}
