//! The topics of an edge, at the node that holds the uplink.

use std::rc::Rc;

use zmesh_zmtp::frames::WIDEST;

use super::rules::EdgeRules;
use super::sessions::{Sessions, Slot};
use crate::core::Core;
use crate::core::edges::UPLINK_ELECTION;
use crate::core::edges::context::{Context, Owner};
use crate::core::edges::topics::{Filter, Topics};
use crate::names::Prefixes;
use crate::wire::edges::{Frame, Kind};

/// Invariant: the subscribers at the edge learn of each end and each start of a session. Those at
/// the hub learn of a start if they may have missed a message.
#[derive(Debug, Default)]
pub(super) struct HeldTopics {
    slot: Slot,
    /// It outlasts its session, to notice what the hub misses.
    topics: Option<Topics>,
    wanted: Rc<Prefixes>,
    is_open: bool,
    /// Whether the hub lacks messages, should the session end now.
    has_unsent: bool,
    /// After a pause, another node may have carried the messages that wait here.
    is_in_doubt: bool,
}

impl HeldTopics {
    pub(super) fn set_wanted(&mut self, wanted: Rc<Prefixes>) {
        self.wanted = wanted;
    }

    pub(super) fn confirmed(&self) -> Prefixes {
        let topics = self.topics.as_ref().filter(|_| self.is_open);
        topics
            .map(|it| it.interest().confirmed().clone())
            .unwrap_or_default()
    }

    pub(super) fn is_drained(&self, core: &Core) -> bool {
        self.topics
            .as_ref()
            .is_none_or(|it| core.router().client_waiting(it.client()).messages == 0)
    }

    /// Returns whether the confirmed topics may have changed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &EdgeRules,
    ) -> bool {
        let me = context.core.mesh().me();
        let holds = match self.is_in_doubt || context.core.mesh().was_paused(context.now) {
            _ if sessions.holder().is_some_and(|it| it != me) => Some(false),
            true => context
                .core
                .endpoints(context.now)
                .may_publish(UPLINK_ELECTION),
            false => Some(true),
        };
        self.is_in_doubt = holds.is_none();
        let Some(holds) = holds else {
            return false;
        };
        if !holds {
            sessions.close(self.slot);
            if let Some(topics) = self.topics.take() {
                if self.is_open {
                    context.report_gap(&self.wanted, topics.client());
                }
                context.close(topics.client());
            }
            self.has_unsent = true;
            return std::mem::take(&mut self.is_open);
        }
        // Before its first session, a process does not know what the hub wants. If it has the
        // hub's rules, an earlier one may have lost messages, too.
        if self.topics.is_none() && !self.has_unsent {
            self.has_unsent = rules.knows_hub() && sessions.terms().is_none()
                || context.core.router().stats().taken_messages > 0;
        }
        let outgoing = sessions.terms().map_or(WIDEST, |it| it.limits());
        let filter = Filter {
            rules: rules.hub(),
            local: rules.local(),
            incoming: WIDEST,
            outgoing,
        };
        let has_changed = !sessions.is_open(self.slot) && self.reopen(context, sessions, filter);
        let (Some(topics), true, Some(stream)) = (
            &mut self.topics,
            sessions.is_flowing(self.slot),
            sessions.stream(self.slot),
        ) else {
            return has_changed;
        };
        let result = topics.advance(context, stream, &self.wanted, filter);
        self.has_unsent = stream.backlog() > 0;
        result
            .inspect_err(|_| sessions.close(self.slot))
            .unwrap_or(true)
            || has_changed
    }

    /// Returns whether a session has ended or begun.
    fn reopen(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        filter: Filter<'_>,
    ) -> bool {
        self.has_unsent |= self
            .topics
            .as_mut()
            .is_some_and(|it| it.discard(context, filter));
        let is_open = sessions.open(&mut self.slot, &Kind::Topics, context.now);
        if let Some(stream) = sessions.stream(self.slot) {
            let topics = Topics::open(context, &Owner::default());
            context.core.patterns.router.set_uplink(topics.client());
            let former = self.topics.replace(topics);
            former.into_iter().for_each(|it| context.close(it.client()));
            if self.has_unsent {
                stream.send(&Frame::Gap);
            }
        }
        let has_changed = std::mem::replace(&mut self.is_open, is_open) || is_open;
        if let Some(topics) = self.topics.as_ref().filter(|_| has_changed) {
            context.report_gap(&self.wanted, topics.client());
        }
        has_changed
    }
}
