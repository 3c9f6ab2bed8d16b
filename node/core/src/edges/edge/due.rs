//! The hub's messages that are to be published at the edge.

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, WIDEST};

use crate::edges::context::{Context, spans};
use crate::mesh::ClientId;
use crate::names::deletes;
use crate::pubsub::Guarded;
use crate::wire::edges::guard::Guard;

/// The most bytes of the hub's messages that the edge publishes in one compare-and-swap write of a
/// topic. Only a single larger message exceeds this.
const RECORD_BYTES: u32 = 8 << 10;

/// The hub's last values that wait to be published at the edge. A *guarded* message is a
/// compare-and-swap: it applies only if the topic still has an expected value.
///
/// Invariant: either all waiting messages of a topic are guarded or none, so they keep their order.
#[derive(Debug, Default)]
pub(super) struct Due {
    plain: Vec<u8>,
    guarded: Vec<Guarded>,
}

impl Due {
    /// Queues messages of one topic for publishing. With a `guard`, the write is conditional: it
    /// applies only if the topic still has a value that the guard expects.
    pub(super) fn add(&mut self, messages: &[u8], guard: Option<Guard>) {
        let Some(mut guard) = guard else {
            return self.plain.extend_from_slice(messages);
        };
        let are_close = |a: &Span, b: &Span| a.start / RECORD_BYTES == b.end / RECORD_BYTES;
        for run in spans(messages, WIDEST)
            .unwrap_or_default()
            .chunk_by(are_close)
        {
            let last = &run[run.len() - 1];
            let chunk = Bytes::copy_from_slice(&messages[run[0].range().start..last.range().end]);
            let spans = spans(&chunk, WIDEST).unwrap_or_default();
            self.guarded.push(Guarded {
                guard,
                chunk,
                spans,
            });
            if last.range().end < messages.len() {
                // The next write must replace the value that this one leaves.
                let value = if deletes(last, messages) {
                    None
                } else {
                    Some(&messages[last.range()])
                };
                guard = Guard::new([value; 2]);
            }
        }
    }

    pub(super) fn publish(self, context: &mut Context<'_>, publisher: ClientId) {
        let router = &mut context.base.patterns.router;
        let chunk = Bytes::from(self.plain);
        if !chunk.is_empty() {
            let all = spans(&chunk, WIDEST).unwrap_or_default();
            router.publish_for_hub(publisher, &chunk, &all, context.now);
        }
        for run in &self.guarded {
            router.publish_guarded(publisher, run, context.now);
        }
    }
}
