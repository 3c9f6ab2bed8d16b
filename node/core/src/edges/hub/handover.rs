//! The phases in which an uplink session for topics takes over from a draining node of the hub, or
//! hands over to the next node.

use std::rc::Rc;

use crate::edges::Broken;
use crate::edges::context::Context;
use crate::edges::stream::Stream;
use crate::edges::topics::{Filter, Topics, send_passed};
use crate::names::Prefixes;
use crate::wire::edges::Passed;

/// The phase of an uplink session for topics while an edge moves between nodes of the hub.
///
/// Invariant: the phases only advance. A session that cannot complete a phase ends, and the next
/// session reports the gap.
#[derive(Debug)]
pub(super) enum Handover {
    /// The new uplink session holds its messages back until it learns which messages the draining
    /// node has delivered.
    Holding,
    Running,
    /// The draining node waits until the edge's messages have reached all members, and all members
    /// have confirmed that they have sent their pending messages. The number identifies the request
    /// for that confirmation.
    Flushing(u64),
    /// The draining node sends its last queued messages, and then this list of what it has
    /// delivered.
    Sending(Vec<Passed>),
    Over,
}

impl Handover {
    /// Whether the uplink session needs the subscriptions of this node no longer.
    pub(super) fn is_shut(&self) -> bool {
        matches!(self, Self::Sending(_) | Self::Over)
    }

    /// Exchanges published messages with the edge, and enters the next phases of the handover when
    /// possible. Returns whether the subscriptions of either side have changed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        topics: &mut Topics,
        wanted: &Rc<Prefixes>,
        filter: Filter<'_>,
    ) -> Result<bool, Broken> {
        let (client, mut has_changed) = (topics.client(), false);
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
            (*self, has_changed) = (Self::Running, true);
        }
        if matches!(self, Self::Over) {
            return Ok(false);
        }
        has_changed |= topics.advance(context, stream, wanted, filter)?;
        let router = &mut context.base.patterns.router;
        if topics.take_passed().is_some() || stream.is_moving() && !context.common.is_leaving {
            return Err(Broken);
        }
        if matches!(self, Self::Running) && stream.is_moving() {
            *self = Self::Flushing(router.request_flush());
        }
        if let Self::Flushing(flush) = self
            && router.has_passed(*flush).ok_or(Broken)?
            && router.has_published_all(client)
        {
            *self = Self::Sending(router.shut_gate(client).ok_or(Broken)?);
        }
        // Finish by sending the list of delivered messages. If the stream still has room, all
        // queued messages must have been sent before.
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
