//! What nodes tell each other to handle [slow links](super::slow_links): whether they are busy or
//! have a slow link, and the limits and drop policies of their subscribers' queues.

use std::rc::Rc;

use crate::pubsub::subscribers::rules::Rules;
use crate::wire::pubsub::{Message, Pace, Policy};

/// What this node and a peer have told each other to handle slow links: their load, and the limits
/// and drop policies of their subscribers' queues.
///
/// Invariant: the first report to the peer after [`PaceReports::repeat`] includes the policies.
#[derive(Debug, Default)]
pub(crate) struct PaceReports {
    /// The peer's last report of its load, if it has sent any.
    remote: Option<Pace>,
    policies: Vec<Rc<Policy>>,
    /// The last report of this node's load that was sent to the peer.
    sent: Option<Pace>,
    due: Option<Pace>,
    has_policies: bool,
}

impl PaceReports {
    /// Makes the next tick send the peer this node's load and its policies for subscriber queues
    /// again, even if they have not changed.
    pub(crate) fn repeat(&mut self) {
        self.sent = None;
        self.has_policies = false;
    }

    pub(crate) fn handle(&mut self, pace: Pace, policies: Option<Vec<Policy>>) {
        self.remote = Some(pace);
        if let Some(policies) = policies {
            self.policies = policies.into_iter().map(Rc::new).collect();
        }
    }

    /// The limit and drop policy of the peer's subscriber queues for `topic`, with its index among
    /// the policies that the peer has sent.
    pub(crate) fn policy_of(&self, topic: &[u8]) -> Option<(usize, &Rc<Policy>)> {
        self.policies
            .iter()
            .enumerate()
            .filter(|(_, it)| topic.starts_with(&it.prefix))
            .max_by_key(|(_, it)| it.prefix.len())
    }

    pub(crate) fn remote(&self) -> Option<&Pace> {
        self.remote.as_ref()
    }

    /// Whether the peer has reported that one of its links, to any node, is slow.
    pub(crate) fn has_slow_link(&self) -> bool {
        self.remote().is_some_and(|it| it.has_slow_link)
    }

    /// Schedules a report of this node's load, `pace`, if it differs from the last one sent to the
    /// peer. Returns whether a report is now due.
    pub(super) fn schedule(&mut self, pace: Pace) -> bool {
        let has_changed = self.sent.as_ref() != Some(&pace);
        self.due = has_changed.then_some(pace);
        has_changed
    }

    /// Takes the scheduled report of this node's load. Adds this node's policies for subscriber
    /// queues if the peer lacks them.
    pub(super) fn take_due(&mut self, rules: &Rules) -> Option<Message> {
        let pace = self.due.take()?;
        self.sent = Some(pace.clone());
        let has_policies = std::mem::replace(&mut self.has_policies, true);
        let policies = (!has_policies).then(|| rules.policies());
        Some(Message::Pace { pace, policies })
    }
}
