//! Traces one message: each node on its way reports it.
//!
//! A trace message is numbered, matched and acked like any other message on its topic, but is not
//! put into the clients' queues.

use zmesh_zmtp::frames::{FrameLimits, Item, item_at};

use super::outbox::Undone;
use crate::mesh::ClientId;
use crate::output::{Hop, Output};
use crate::pubsub::context::Context;
use crate::pubsub::interest::prefixes::SetId;
use crate::pubsub::system::{Mark, marked};

/// The publisher id of messages that the node creates itself, such as traces. No client has this
/// id.
pub(crate) const NOBODY: ClientId = ClientId(0);

/// The trace id in `record`, if it is a trace message: a probe that each node on its way reports.
pub(crate) fn trace_of(record: &Undone, limits: FrameLimits) -> Option<u64> {
    if ClientId(record.header.publisher) != NOBODY {
        return None;
    }
    match item_at(&record.body, 0, limits) {
        Ok(Item::Message(span)) => match marked(span.topic(&record.body)) {
            Some((Mark::Trace(id), _)) => Some(id),
            _ => None,
        },
        _ => None,
    }
}

/// Reports that a trace message has reached a subscriber's node.
pub(crate) fn trace_delivered(context: &mut Context, id: u64, set: SetId) {
    let (clients, _) = context.clients.matcher.wanted_by(set);
    let hop = Hop::Delivered(clients.len() as u32);
    context.outputs.push_back(Output::Hop(id, hop));
}
