//! The steps of a drain in order, and the condition for each next step.

use std::time::Duration;

use crate::mesh::Time;

/// How long to wait for other nodes to ack that this one's subscriptions are removed. After that,
/// such a node would only count unwanted messages as dropped.
const WITHDRAWAL_TIMEOUT: Time = Duration::from_secs(2);

/// The conditions that the steps depend on.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// Others may still consider this node as an owner of partitions.
    pub is_in_view: bool,
    /// Clients that can publish or push are still connected.
    pub has_publishers: bool,
    /// Nothing is undone or unacked.
    pub is_drained: bool,
    /// The nodes that were stopping when this one had handed its messages over have done so, too.
    pub others_have_handed_on: bool,
    /// Every linked node knows that this one has no subscriptions, and has sent its last messages.
    pub is_interest_known: bool,
    /// Every client has disconnected, or has been sent everything and had the time to close.
    pub sent_away: bool,
}

/// An action at the end of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Notify the other nodes that this one has handed its messages over.
    AnnounceHandOff,
    /// Remove the clients' subscriptions, and disconnect each client when it has read its messages.
    Withdraw,
    /// Announce that this node leaves, because nothing is left.
    Leave,
}

/// The steps in order, each named after what the node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    View,
    HandOn,
    Others,
    Withdrawal,
    Flush,
    Over,
}

/// The progress of a drain.
#[derive(Clone, Copy, Debug)]
pub struct Steps {
    step: Step,
    since: Time,
}

impl Steps {
    /// Begins with the first step.
    pub fn begin(now: Time) -> Self {
        Self {
            step: Step::View,
            since: now,
        }
    }

    /// Moves to the next steps as far as their conditions are met. Returns the next action. Must be
    /// called again with new facts until it returns `None`.
    pub fn advance(&mut self, facts: &Facts, now: Time) -> Option<Act> {
        loop {
            let waited = now.saturating_sub(self.since);
            let (is_through, next, act) = match self.step {
                Step::View => (!facts.is_in_view, Step::HandOn, None),
                Step::HandOn => (
                    !facts.has_publishers && facts.is_drained,
                    Step::Others,
                    Some(Act::AnnounceHandOff),
                ),
                Step::Others => (
                    facts.others_have_handed_on,
                    Step::Withdrawal,
                    Some(Act::Withdraw),
                ),
                Step::Withdrawal => (
                    facts.is_interest_known || waited >= WITHDRAWAL_TIMEOUT,
                    Step::Flush,
                    None,
                ),
                // A node that was alone may have met another one since the first step.
                Step::Flush => (
                    facts.sent_away && facts.is_drained && !facts.is_in_view,
                    Step::Over,
                    Some(Act::Leave),
                ),
                Step::Over => return None,
            };
            if !is_through {
                return None;
            }
            (self.step, self.since) = (next, now);
            if act.is_some() {
                return act;
            }
        }
    }

    /// A text that says what the node waits for.
    pub fn waits_for(&self) -> &'static str {
        match self.step {
            Step::View => "other nodes to choose new owners",
            Step::HandOn => "other nodes to take this node's messages",
            Step::Others => "messages of other nodes that are leaving",
            Step::Withdrawal => "other nodes to remove its subscriptions",
            Step::Flush => "its subscribers to read their messages",
            Step::Over => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTHING_YET: Facts = Facts {
        is_in_view: true,
        has_publishers: true,
        is_drained: false,
        others_have_handed_on: false,
        is_interest_known: false,
        sent_away: false,
    };

    #[test]
    fn each_step_waits_for_its_condition_and_then_acts_once() {
        let mut facts = NOTHING_YET;
        let mut steps = Steps::begin(Time::ZERO);
        assert_eq!(steps.advance(&facts, Time::ZERO), None);
        facts.is_in_view = false;
        facts.is_drained = true;
        assert_eq!(steps.advance(&facts, Time::ZERO), None);
        facts.has_publishers = false;
        assert_eq!(
            steps.advance(&facts, Time::ZERO),
            Some(Act::AnnounceHandOff)
        );
        assert_eq!(steps.advance(&facts, Time::ZERO), None);
        facts.others_have_handed_on = true;
        assert_eq!(steps.advance(&facts, Time::ZERO), Some(Act::Withdraw));
        assert_eq!(steps.advance(&facts, Time::ZERO), None);
        facts.sent_away = true;
        assert_eq!(steps.advance(&facts, Time::ZERO), None);
        let later = WITHDRAWAL_TIMEOUT;
        let has_met_another = Facts {
            is_in_view: true,
            ..facts
        };
        assert_eq!(steps.advance(&has_met_another, later), None);
        assert_eq!(steps.advance(&facts, later), Some(Act::Leave));
        assert_eq!(steps.advance(&facts, later), None);
        assert_eq!(steps.waits_for(), "");
    }
}
