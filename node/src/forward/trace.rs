//! Traces one message: each node on its way reports it.
//!
//! A trace message is numbered, matched and acked like any other message on its topic, but is not
//! put into the clients' queues.

use super::outbox::Undone;
use super::system::{Mark, marked};
use super::{ClientId, Instance};
use crate::zmtp::frames::{FrameLimits, Item, item_at};

/// The publisher of a trace message: a number that no client has.
pub(super) const NOBODY: ClientId = ClientId(0);

/// What a node did with a trace message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hop {
    /// The origin took it. The node that matches it: this one or the topic's owner; none while the
    /// stream waits to move.
    Taken(Option<Instance>),
    /// It was matched and sent to these nodes. This includes the node itself if it has subscribers.
    Served(Vec<Instance>),
    /// It reached a subscriber's node, where this many clients subscribe to the topic.
    Delivered(u32),
    /// The origin knows that all interested nodes have it.
    Done,
}

/// The id of a trace, if a record is a trace message.
pub(super) fn trace_of(record: &Undone, limits: FrameLimits) -> Option<u64> {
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
