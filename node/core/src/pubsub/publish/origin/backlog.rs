//! Holds back published messages after a pause of this node, until it knows the current
//! subscriptions of its peers.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{Acked, Batch, ClientId, Context, Origin, Owner, Receiver, TICK};
use crate::wire::Stamp;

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
    Given(Batch, Vec<Stamp>),
}

impl Origin {
    /// Holds back published messages until this node knows the current subscriptions of its peers.
    pub(crate) fn hold(&mut self, waiting: Waiting) {
        self.backlog.push_back(waiting);
    }

    /// Publishes the messages that were held back while this node waited for the current
    /// subscriptions of its peers. Call this before reading from publishers again.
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
