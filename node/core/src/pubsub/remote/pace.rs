//! The load and the queue policies that nodes tell each other so that they can handle [slow
//! links](super::slow_links).

use std::rc::Rc;

use crate::pubsub::subscribers::rules::Rules;
use crate::wire::pubsub::{Message, Pace, Policy};

/// The load and the queue policies that this node and a peer have told each other.
///
/// Invariant: the first message after [`Told::repeat`] includes the policies.
#[derive(Debug, Default)]
pub(crate) struct Told {
    /// The peer's last report of its load, if it has sent any.
    theirs: Option<Pace>,
    policies: Vec<Rc<Policy>>,
    /// The last report of this node's load that was sent to the peer.
    sent: Option<Pace>,
    due: Option<Pace>,
    has_policies: bool,
}

impl Told {
    /// Makes the next tick send this node's load and queue policies again.
    pub(crate) fn repeat(&mut self) {
        (self.sent, self.has_policies) = (None, false);
    }

    pub(crate) fn handle(&mut self, pace: Pace, policies: Option<Vec<Policy>>) {
        self.theirs = Some(pace);
        if let Some(policies) = policies {
            self.policies = policies.into_iter().map(Rc::new).collect();
        }
    }

    /// The peer's queue policy for a topic, and the policy's position in the peer's list.
    pub(crate) fn policy_of(&self, topic: &[u8]) -> Option<(usize, &Rc<Policy>)> {
        let matching = self.policies.iter().enumerate();
        let matching = matching.filter(|(_, it)| topic.starts_with(&it.prefix));
        matching.max_by_key(|(_, it)| it.prefix.len())
    }

    pub(crate) fn theirs(&self) -> Option<&Pace> {
        self.theirs.as_ref()
    }

    /// Whether the peer has reported a slow link.
    pub(crate) fn has_slow_link(&self) -> bool {
        self.theirs().is_some_and(|it| it.has_slow_link)
    }

    /// Schedules this node's state if it has changed. Returns whether it has.
    pub(super) fn schedule(&mut self, pace: Pace) -> bool {
        self.due = Some(pace).filter(|it| Some(it) != self.sent.as_ref());
        self.due.is_some()
    }

    /// The scheduled report of this node's load, with the queue policies if the peer lacks them.
    pub(super) fn take_due(&mut self, rules: &Rules) -> Option<Message> {
        let pace = self.due.take()?;
        self.sent = Some(pace.clone());
        let has_policies = std::mem::replace(&mut self.has_policies, true);
        let policies = (!has_policies).then(|| rules.policies());
        Some(Message::Pace { pace, policies })
    }
}
