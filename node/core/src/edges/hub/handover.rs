//! How a session for topics begins as the successor of another one, or ends for its own.

use std::rc::Rc;

use crate::edges::Broken;
use crate::edges::context::Context;
use crate::edges::stream::Stream;
use crate::edges::topics::{Filter, Topics, send_passed};
use crate::names::Prefixes;
use crate::wire::edges::Passed;

/// Invariant: the phases only advance. A session that cannot keep them ends, and the next one
/// reports the gap.
#[derive(Debug)]
pub(super) enum Handover {
    /// It waits for what the former node has passed.
    Holding,
    Running,
    /// It waits for the edge's messages to reach all members, and for theirs up to this barrier.
    Flushing(u64),
    /// It sends the messages that wait.
    Sending(Vec<Passed>),
    Over,
}

impl Handover {
    /// Whether the session needs the subscriptions of this node no longer.
    pub(super) fn is_shut(&self) -> bool {
        matches!(self, Self::Sending(_) | Self::Over)
    }

    /// Returns whether the subscriptions of either side have changed.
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
            *self = Self::Flushing(router.begin_barrier());
        }
        if let Self::Flushing(barrier) = self
            && router.has_passed(*barrier).ok_or(Broken)?
            && router.has_published_all(client)
        {
            *self = Self::Sending(router.shut_gate(client).ok_or(Broken)?);
        }
        // While the stream has room, the queue is empty.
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
