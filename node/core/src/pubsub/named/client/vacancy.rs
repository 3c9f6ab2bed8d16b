//! Decides which node takes over a named client to which none delivers.
//!
//! The oldest connection goes first. A younger one lacks earlier messages, and the other nodes
//! would skip these as soon as it reports later ones.

use super::{NamedClient, OtherNode, is_reachable, is_ruled_out};
use crate::mesh::{Instance, Time};
use crate::pubsub::context::Context;
use crate::pubsub::timers::{SAME_CONNECT_TIME, TAKEOVER_ANSWER_TIMEOUT, TAKEOVER_PRECEDENCE};
use crate::wire::pubsub::Tenure;

/// A period in which no node delivers to the client, as far as this node knows.
#[derive(Debug)]
pub(super) struct Vacancy {
    since: Time,
    /// Since when this node has had all answers. Before that, the others were waiting, too.
    informed_since: Option<Time>,
}

/// How the client's connection to another node compares with the one to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    Older,
    Same,
    Younger,
}

impl Age {
    /// Compares durations, because the other connection can be older than this node's clock.
    pub(super) fn of(other: Time, own: Time) -> Self {
        if other.abs_diff(own) < SAME_CONNECT_TIME {
            Self::Same
        } else if other > own {
            Self::Older
        } else {
            Self::Younger
        }
    }
}

impl NamedClient {
    /// Whether this node takes over now. `is_known` says whether all members know that the client
    /// is connected here.
    pub(super) fn may_take_over(&mut self, context: &Context, is_known: bool) -> bool {
        let now = context.now;
        // Wait, for a limited time, until all nodes know of this connection. Until then, another
        // node may deliver in the belief that it is the client's only node.
        let is_known = is_known || now.saturating_sub(self.since) >= SAME_CONNECT_TIME;
        let is_informed = is_known && self.rivals(context).all(|(_, other)| other.has_answered);
        let is_first = self.rivals(context).all(|(node, other)| match other.age {
            Age::Older => false,
            Age::Same => context.me < *node,
            Age::Younger => true,
        });

        let vacancy = self.vacancy.get_or_insert(Vacancy {
            since: now,
            informed_since: None,
        });
        if is_informed {
            vacancy.informed_since.get_or_insert(now);
        } else {
            vacancy.informed_since = None;
        }
        let has_turn = vacancy
            .informed_since
            .is_some_and(|since| is_first || now >= since + TAKEOVER_PRECEDENCE);
        let is_overdue = now >= vacancy.since + TAKEOVER_ANSWER_TIMEOUT;

        let is_due = (has_turn && !self.is_silent) || is_overdue;
        is_due && !self.is_leaving && !self.is_too_new(context) && !context.has_stood_still()
    }

    /// Whether this node keeps delivering, although `from`, whose connection has this `age`,
    /// reports a higher `claim` to the same term. A node that starts alone makes such a claim,
    /// before the other nodes send it the client's messages.
    pub(super) fn wins_tie(&self, claim: Tenure, from: Instance, age: Age) -> bool {
        let is_younger = match claim.node {
            Some(node) if node == from => age == Age::Younger,
            Some(node) => self
                .others
                .get(&node)
                .is_some_and(|other| other.age == Age::Younger),
            None => false,
        };
        let is_tie = claim > self.tenure && claim.term == self.tenure.term;
        is_tie && is_younger && !self.is_leaving && !self.is_silent
    }

    fn rivals(&self, context: &Context) -> impl Iterator<Item = (&Instance, &OtherNode)> {
        self.others
            .iter()
            .filter(|(node, _)| is_reachable(context, **node))
    }

    /// Whether this connection is new, and must wait for another one that may be older. That
    /// includes connections at silent nodes: after a cut, the client can return before the links.
    fn is_too_new(&self, context: &Context) -> bool {
        context.now < self.since + TAKEOVER_ANSWER_TIMEOUT
            && self.others.iter().any(|(node, other)| {
                let may_be_older = !other.has_answered || other.age == Age::Older;
                let peer = context.peers.by_instance(*node);
                may_be_older && peer.is_some_and(|it| !is_ruled_out(it))
            })
    }
}
