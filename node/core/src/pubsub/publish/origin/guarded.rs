//! At an edge, sends last values from the hub to the edge's node that owns their topic. Each write
//! has a guard: as in compare-and-swap, it names the values that the write may replace.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{Buffered, New, Origin, Owner, Receiver};
use crate::mesh::ClientId;
use crate::pubsub::context::Context;
use crate::pubsub::system;
use crate::wire::edges::guard::Guard;

/// Last values of one topic that an edge has received from its hub. The topic's owner at the edge
/// stores them only if its current value is one that `guard` expects. They fill `chunk`, and become
/// one record.
#[derive(Debug)]
pub(crate) struct Guarded {
    pub(crate) guard: Guard,
    pub(crate) chunk: Bytes,
    pub(crate) spans: Vec<Span>,
}

impl Origin {
    /// At an edge, sends last values from the hub to their topic's owner, with a compare-and-swap
    /// condition. Returns `false` without sending if the topic has no `keep`, because no owner
    /// would check the condition.
    pub(crate) fn publish_guarded(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        run: &Guarded,
    ) -> bool {
        let chunk = &run.chunk;
        let first = run.spans[0];
        let count = run.spans.len() as u32;
        let stream = Self::stream_of(context, first.topic(chunk));
        if !stream.is_values() {
            return false;
        }

        let (message, others) = chunk.split_at(first.end as usize);
        let rest = &message[first.topic_end as usize..];
        let marked = system::acked(run.guard.key(), first.topic(chunk), rest).bytes;
        let body = Bytes::from([&marked, others].concat());
        owner.count_topics(context.limits.frames, count, chunk, 0..chunk.len());

        let new = New {
            stream,
            client,
            count,
            body: body.clone(),
            taken_at: context.now,
            acked_on: None,
        };

        let assigned = self.in_flight.assign(context, new);
        if let Some(target) = assigned.to {
            let record = Buffered::whole(context.me, assigned.header, &body);
            self.send_to_owner(context, owner, receiver, target, record, assigned.stamp);
        }
        self.end_buffer(context, owner, receiver, &body);
        true
    }
}
