//! Exchanges published messages with the hub, at the edge's node that holds the uplink.

use std::rc::Rc;

use zmesh_zmtp::frames::WIDEST;

use super::rules::EdgeRules;
use super::sessions::{Sessions, Slot};
use super::successor::Successor;
use crate::base::Base;
use crate::edges::carriers::Carriers;
use crate::edges::context::{Context, Owner};
use crate::edges::topics::{Filter, Topics};
use crate::edges::{Broken, UPLINK_ELECTION};
use crate::mesh::ClientId;
use crate::names::Prefixes;
use crate::wire::edges::{Carrier, Epoch, Kind};

/// The uplink session for published messages that are no last values. It runs only at the edge's
/// node that holds the uplink.
///
/// Invariant: each new session has a higher epoch (generation number) than any that this node
/// knows. When a session ends, the edge's subscribers are told that messages are missing, unless
/// the next session opens at once.
#[derive(Debug, Default)]
pub(super) struct HeldTopics {
    slot: Slot,
    epoch: Option<Epoch>,
    successor: Option<Successor>,
    topics: Option<Topics>,
    carriers: Carriers,
    wanted: Rc<Prefixes>,
    is_open: bool,
    /// Whether this node was paused, and does not know yet if it still holds the uplink. It
    /// forwards no messages meanwhile, because another node of the edge may already have forwarded
    /// them.
    is_in_doubt: bool,
}

impl HeldTopics {
    pub(super) fn set_wanted(&mut self, wanted: Rc<Prefixes>) {
        self.wanted = wanted;
    }

    pub(super) fn carriers(&mut self) -> &mut Carriers {
        &mut self.carriers
    }

    pub(super) fn handle_carriers(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        carriers: Vec<Carrier>,
    ) {
        let fenced = self.carriers.merge(context, carriers);
        if self
            .topics
            .as_ref()
            .is_some_and(|it| fenced.contains(&it.client()))
        {
            sessions.close(self.slot);
        }
    }

    pub(super) fn confirmed(&self) -> Prefixes {
        let topics = self.topics.as_ref().filter(|_| self.is_open);
        topics
            .map(|it| it.interest().confirmed().clone())
            .unwrap_or_default()
    }

    /// The internal subscriber that collects the edge's published messages for the hub, and the
    /// uplink session that sends them.
    pub(super) fn source(&self) -> Option<(ClientId, Slot)> {
        Some((self.topics.as_ref()?.client(), self.slot))
    }

    pub(super) fn is_drained(&self, base: &Base) -> bool {
        self.topics
            .as_ref()
            .is_none_or(|it| base.router().client_waiting(it.client()).messages == 0)
    }

    /// Exchanges published messages with the hub, if this node holds the uplink. Returns whether
    /// the subscriptions that the hub has confirmed may have changed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        rules: &EdgeRules,
    ) -> bool {
        let me = context.base.mesh().me();
        let holds = if sessions.holder().is_some_and(|it| it != me) {
            Some(false)
        } else if self.is_in_doubt || context.base.mesh().was_paused() {
            context.enter().endpoints().may_publish(UPLINK_ELECTION)
        } else {
            Some(true)
        };
        self.is_in_doubt = holds.is_none();
        let Some(holds) = holds else {
            return false;
        };
        if !holds {
            self.close(sessions);
            if let Some(topics) = self.topics.take() {
                if self.is_open {
                    context.report_gap(&self.wanted, topics.client());
                }
                context.close(topics.client());
            }
            return std::mem::take(&mut self.is_open);
        }

        let outgoing = sessions.terms().map_or(WIDEST, |it| it.limits());
        let filter = Filter {
            rules: rules.hub(),
            local: rules.local(),
            incoming: WIDEST,
            outgoing,
        };

        let mut has_changed = match self.move_on(context, sessions, filter) {
            Ok(has_changed) => has_changed,
            Err(Broken) => {
                self.close(sessions);
                false
            }
        };
        if !sessions.is_open(self.slot) {
            has_changed |= self.reopen(context, sessions);
        }
        if self.successor.is_some() {
            return has_changed;
        }
        let is_flowing = sessions.is_flowing(self.slot);
        let (Some(topics), Some(stream)) = (&mut self.topics, sessions.stream(self.slot)) else {
            return has_changed;
        };
        if !is_flowing {
            return has_changed;
        }
        match topics.advance(context, stream, &self.wanted, filter) {
            Ok(has_new_subscriptions) => has_new_subscriptions || has_changed,
            Err(Broken) => {
                sessions.close(self.slot);
                true
            }
        }
    }

    /// Replaces the uplink session for topics at a draining node of the hub with a session at the
    /// next node. Returns whether the subscriptions that the hub has confirmed may have changed.
    fn move_on(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        filter: Filter<'_>,
    ) -> Result<bool, Broken> {
        let mut has_changed = false;
        while let (Some(topics), Some(epoch)) = (&mut self.topics, self.epoch) {
            let successor = match &mut self.successor {
                Some(successor) => successor,
                None if !sessions.is_former(self.slot) => break,
                none => none.insert(Successor::open(sessions, topics, epoch, context.now)?),
            };
            let stream = sessions.stream(self.slot).ok_or(Broken)?;
            has_changed |= topics.advance(context, stream, successor.wanted(), filter)?;
            successor.advance(sessions, topics, self.slot)?;
            if !successor.try_take_over(sessions, topics, &mut self.slot) {
                break;
            }
            self.successor = None;
            has_changed = true;
        }
        Ok(has_changed)
    }

    fn close(&mut self, sessions: &mut Sessions) {
        sessions.close(self.slot);
        if let Some(successor) = self.successor.take() {
            successor.close(sessions);
        }
    }

    /// Tries to open a new uplink session for topics. If that fails, tells the subscribers that
    /// messages are missing. Returns whether a session has ended or begun.
    fn reopen(&mut self, context: &mut Context<'_>, sessions: &mut Sessions) -> bool {
        let epoch = self.carriers.next_epoch(context);
        let is_open = sessions.open(&mut self.slot, &Kind::Topics(epoch), context.now);
        let was_open = std::mem::replace(&mut self.is_open, is_open);
        if is_open {
            self.epoch = Some(epoch);
            let topics = Topics::open(context, &Owner::default());
            context
                .base
                .patterns
                .router
                .receiver_mut()
                .set_uplink(topics.client());
            self.carriers
                .announce(context, String::new(), epoch, topics.client());
            if let Some(former) = self.topics.replace(topics) {
                context.close(former.client());
            }
        } else if let Some(topics) = self.topics.take() {
            context.report_gap(&self.wanted, topics.client());
            context.close(topics.client());
        }

        was_open || is_open
    }
}
