//! Moves the subscriptions of a client to another node: see `subscribers/gates.rs`.

use zmesh_zmtp::frames::WIDEST;

use super::Router;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::pubsub::publish::owner::message_at;
use crate::pubsub::subscribers::gates::Gates;
use crate::pubsub::subscribers::receiver::push;
use crate::wire::edges::Passed;
use crate::wire::pubsub::FIRST_FLUSH;

/// How far a flush has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushProgress {
    Waiting,
    /// All living peers have answered.
    Passed,
    /// This node is stopping, and has already removed its subscriptions.
    Withdrawn,
}

impl Router {
    /// The gates, which let the subscriptions of a client move to another node without a gap.
    pub(crate) fn gates(&self) -> &Gates {
        &self.context.gates
    }

    pub(crate) fn gates_mut(&mut self) -> &mut Gates {
        &mut self.context.gates
    }

    /// Sends a flush to all peers. Each answers behind the published messages that it has already
    /// queued for this node. Returns the id of the flush, for [`Router::flush_progress`].
    pub(crate) fn request_flush(&mut self) -> u64 {
        let context = &mut self.context;
        let links = context
            .peers
            .members()
            .map(|it| Output::Link(it.instance()));
        context.outputs.extend(links);
        let id = context.flush.map_or(FIRST_FLUSH, |last| last + 1);
        context.flush = Some(id);
        id
    }

    /// The progress of the flush with this id, which [`Router::request_flush`] has returned.
    pub(crate) fn flush_progress(&self, flush: u64) -> FlushProgress {
        let mut peers = self.context.peers.awaited();
        let has_passed = peers.all(|it| it.traffic.flush.has_passed(flush));
        if self.context.clients.is_withdrawn() {
            FlushProgress::Withdrawn
        } else if has_passed {
            FlushProgress::Passed
        } else {
            FlushProgress::Waiting
        }
    }

    /// Queues the messages that were held back for a client while it moved here from another node.
    /// Skips those up to the sequence numbers in `passed`, which the former node has delivered.
    /// Returns `None` if messages were lost, because there were too many to hold back.
    pub(crate) fn open_gate(
        &mut self,
        client: ClientId,
        passed: Vec<Passed>,
        now: Time,
    ) -> Option<()> {
        let context = self.context.at(now);
        for segment in context.gates.open(client, passed, now)? {
            let first = message_at(&segment.bytes, 0, WIDEST).ok()?;
            let set = context.clients.matcher.find(first.topic(&segment.bytes));
            let (_, lane) = context.clients.matcher.wanted_by(set);
            // Queue the segment, and ignore the list of full queues that `push` returns. The client
            // belongs to an uplink, and publishers never wait for an uplink's queue.
            push(context, &[client.0], lane, None, segment);
        }
        Some(())
    }
}
