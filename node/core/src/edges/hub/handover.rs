//! The phases in which an uplink session for topics takes over from a draining node of the hub, or
//! hands over to the next node.

use std::rc::Rc;

use crate::edges::Broken;
use crate::edges::context::Context;
use crate::edges::stream::Stream;
use crate::edges::topics::{Filter, Topics, send_passed};
use crate::names::Prefixes;
use crate::pubsub::FlushProgress;
use crate::wire::edges::Passed;

/// The phase of an uplink session for topics while an edge moves between nodes of the hub.
///
/// Invariant: a session never returns to an earlier phase. If it cannot complete a phase, it ends,
/// and the edge's next session tells subscribers that messages are missing.
#[derive(Debug)]
pub(super) enum Handover {
    /// At the hub's node that takes over: messages for the edge are held back until this node
    /// learns which of them the draining node has already sent.
    Holding,
    Running,
    /// The hub's draining node waits until the edge's messages have reached the other nodes, and
    /// all nodes have answered the flush with this number. It then has all earlier messages for the
    /// edge.
    Flushing(u64),
    /// The hub's draining node sends the edge its remaining messages, and then this list with the
    /// last forwarded sequence number of each stream. The hub's next node continues from there.
    Sending(Vec<Passed>),
    Over,
}

impl Handover {
    /// Whether this draining node has stopped queuing new messages for the edge, so that the uplink
    /// session no longer needs its subscriptions here.
    pub(super) fn is_shut(&self) -> bool {
        matches!(self, Self::Sending(_) | Self::Over)
    }

    /// Exchanges published messages with the edge. If the edge is moving between nodes of the hub,
    /// also advances that move. Returns whether the subscriptions of the edge or the hub have
    /// changed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        topics: &mut Topics,
        wanted: &Rc<Prefixes>,
        filter: Filter<'_>,
    ) -> Result<bool, Broken> {
        let client = topics.client();
        let mut has_changed = false;
        if matches!(self, Self::Holding) {
            has_changed = topics.advance(context, stream, &Rc::default(), filter)?;
            let Some(passed) = topics.take_passed() else {
                return Ok(has_changed);
            };
            let router = &mut context.base.patterns.router;
            router
                .open_gate(client, passed, context.now)
                .ok_or(Broken)?;
            topics.ask(wanted, stream);
            *self = Self::Running;
            has_changed = true;
        }

        if matches!(self, Self::Over) {
            return Ok(false);
        }
        has_changed |= topics.advance(context, stream, wanted, filter)?;

        let router = &mut context.base.patterns.router;
        if topics.take_passed().is_some() || (stream.is_moving() && !router.gates().is_counting()) {
            return Err(Broken);
        }

        if matches!(self, Self::Running) && stream.is_moving() {
            *self = Self::Flushing(router.request_flush());
        }
        if let Self::Flushing(flush) = self {
            match router.flush_progress(*flush) {
                FlushProgress::Withdrawn => return Err(Broken),
                FlushProgress::Passed if router.has_published_all(client) => {
                    *self = Self::Sending(router.gates_mut().shut(client).ok_or(Broken)?);
                }
                FlushProgress::Passed | FlushProgress::Waiting => {}
            }
        }

        // Finish the move by telling the edge up to where this node has forwarded messages. That
        // must follow the last message. If the uplink session still has room, no message is left,
        // because it would have been sent above.
        if let Self::Sending(passed) = self
            && stream.has_room()
            && !topics.has_gap()
        {
            send_passed(stream, std::mem::take(passed));
            *self = Self::Over;
        }
        Ok(has_changed)
    }
}
