//! What nodes tell each other so that they can handle [slow links](super::slow_links).

use std::rc::Rc;

use super::Slot;
use crate::output::Output;
use crate::pubsub::context::Context;
use crate::wire::pubsub::{Message, Pace, Policy};

/// What this node and a peer have told each other.
#[derive(Debug, Default)]
pub(crate) struct Told {
    /// `None` if the peer is older, or has not sent it yet.
    pub(crate) theirs: Option<Pace>,
    policies: Vec<Rc<Policy>>,
    /// The last state that was sent, and the pending one.
    sent: Option<Pace>,
    due: Option<Pace>,
    has_policies: bool,
}

impl Told {
    /// The peer has to get everything again.
    pub(crate) fn repeat(&mut self) {
        (self.sent, self.has_policies) = (None, false);
    }

    pub(crate) fn handle(&mut self, pace: Pace, policies: Option<Vec<Policy>>) {
        self.theirs = Some(pace);
        if let Some(policies) = policies {
            self.policies = policies.into_iter().map(Rc::new).collect();
        }
    }

    /// The peer's policy for a topic, and its number.
    pub(crate) fn policy_of(&self, topic: &[u8]) -> Option<(usize, &Rc<Policy>)> {
        let matching = self.policies.iter().enumerate();
        let matching = matching.filter(|(_, it)| topic.starts_with(&it.prefix));
        matching.max_by_key(|(_, it)| it.prefix.len())
    }
}

/// Schedules a message for a peer if this node's state has changed.
pub(crate) fn review(context: &mut Context, slot: Slot) {
    let (own, peer) = (&context.slow_links, context.peers.get_mut(slot));
    let Some(is_busy) = own
        .is_busy
        .filter(|_| context.mesh.speaks_12(peer.instance))
    else {
        return;
    };
    let is_asked = peer.told.theirs.as_ref().is_some_and(|it| it.has_slow_link);
    let pace = Some(Pace {
        is_busy,
        has_slow_link: own.is_any(),
        lossy: match is_asked {
            true => Rc::clone(&own.lossy),
            false => Rc::default(),
        },
    });
    peer.told.due = pace.filter(|it| Some(it) != peer.told.sent.as_ref());
    if peer.told.due.is_some() && !peer.ended {
        context.outputs.push_back(Output::Link(peer.instance));
    }
}

/// The message that [`review`] has scheduled.
pub(crate) fn next_due(context: &mut Context, slot: Slot) -> Option<Message> {
    let told = &mut context.peers.get_mut(slot).told;
    let pace = told.due.take()?;
    told.sent = Some(pace.clone());
    let has_policies = std::mem::replace(&mut told.has_policies, true);
    let policies = (!has_policies).then(|| context.clients.rules.policies());
    Some(Message::Pace { pace, policies })
}
