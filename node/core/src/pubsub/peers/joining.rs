//! Decides when this node may join the mesh and when it reads publishers: once all members have
//! answered its greeting, which contains its subscriptions.

use super::PeerState;
use crate::mesh::Time;
use crate::output::Output;
use crate::pubsub::context::Context;
use crate::pubsub::interest::Interest;

/// Nodes that start at the same time wait this long for a member that had joined before them.
const TOGETHER: Time = Time::from_secs(2);

/// After a pause, publishers are not read until all members have answered, but for no longer than
/// this.
const GREETING_TIMEOUT: Time = Time::from_secs(10);

/// Tracks which members have answered this node's greeting.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// Members have to answer this version of the subscriptions, or a later one.
    version: u64,
    /// Since when all members have answered.
    answered_since: Option<Time>,
    /// Since when publishers are not read.
    paused_since: Option<Time>,
    /// The current input has allowed reading publishers again.
    is_resumed: bool,
}

impl Joining {
    /// Whether all members have answered, so that this node may join.
    pub(crate) fn may_join(&self, context: &Context, now: Time) -> bool {
        let mut members = context.peers.members().peekable();
        let is_alone = members.peek().is_none();
        is_alone
            || self.answered_since.is_some_and(|since| {
                members.any(|peer| peer.joined) || now.saturating_sub(since) >= TOGETHER
            })
    }

    /// The node has joined. Some members may not have answered.
    pub(crate) fn handle_joined(&mut self, context: &mut Context) {
        context.has_joined = true;
        for peer in context.peers.iter_mut() {
            if !peer.ended && peer.interest.is_none() {
                peer.unknown_at_join = true;
                context
                    .outputs
                    .push_back(Output::JoinedWithout(peer.instance));
            }
        }
        self.check_answers(context);
    }

    /// There is a new member, which has not answered yet.
    pub(crate) fn handle_member(&mut self) {
        self.answered_since = None;
    }

    /// Checks whether all members have answered.
    pub(crate) fn check_answers(&mut self, context: &Context) {
        let version = Some(self.version);
        let has_answered = |peer: &PeerState| peer.answered >= version || peer.unknown_at_join;
        if !context.peers.members().all(has_answered) {
            self.answered_since = None;
            return;
        }
        self.answered_since.get_or_insert(context.now);
        self.resume_if_due(context.now);
    }

    /// The node did not run for a while. Other nodes may have declared it dead, and their
    /// subscriptions may have changed. So it greets all of them before it reads publishers again.
    pub(crate) fn greet_again(&mut self, context: &mut Context, interest: &mut Interest) {
        if !context.has_joined {
            return;
        }
        self.version = interest.renew();
        self.answered_since = None;
        self.paused_since.get_or_insert(context.now);
        for peer in context.peers.iter_mut().filter(|peer| !peer.ended) {
            peer.due.greeting = true;
            context.outputs.push_back(Output::Link(peer.instance));
        }
        self.check_answers(context);
    }

    /// Reads publishers again if all members have answered, or one has not done so for long.
    pub(crate) fn resume_if_due(&mut self, now: Time) {
        let has_waited = |since: Time| now.saturating_sub(since) >= GREETING_TIMEOUT;
        let is_over = self.answered_since.is_some() || self.paused_since.is_some_and(has_waited);
        if is_over && self.paused_since.take().is_some() {
            self.is_resumed = true;
        }
    }

    /// Whether publishers must not be read.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }

    /// Whether reading publishers was allowed again since the last call.
    pub(crate) fn take_resumed(&mut self) -> bool {
        std::mem::take(&mut self.is_resumed)
    }
}
