//! Decides when this node may join the mesh, and when it may read from publishers again after a
//! pause. Both wait until all living members have answered its greeting, by which the nodes
//! exchange their subscriptions.

use std::collections::BTreeSet;

use zmesh_gossip::Standby;

use super::Remote;
use crate::mesh::{ClientId, Mesh, Time};
use crate::output::Output;
use crate::pubsub::context::Context;
use crate::pubsub::interest::subscriptions::Subscriptions;
use crate::pubsub::timers::{GREETING_TIMEOUT, JOINT_START_WAIT};

/// Makes this node's join, and its publishers after a pause of the node, wait until the members
/// have answered its greeting.
///
/// Invariant: each such wait of the publishers ends exactly once, and [`Joining::take_resumed`]
/// reports the end.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// A member's answer counts only if it is to a greeting with at least this version of this
    /// node's subscriptions.
    version: u64,
    /// Since when all members have answered this node's greeting.
    answered_since: Option<Time>,
    /// When this node woke from its last pause, as long as its publishers wait for the members to
    /// answer its new greeting.
    paused_since: Option<Time>,
    /// Whether the publishers' wait after a pause of this node has ended, and
    /// [`Joining::take_resumed`] has yet to report that.
    is_resumed: bool,
    may_be_skipped: bool,
    /// The publishers that have sent a message that asks for an ack, and must wait until all
    /// members have answered a flush. By then, this node knows the members' current subscriptions.
    asking: BTreeSet<ClientId>,
    flush: Option<OpenFlush>,
}

/// A flush for which published messages are held back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenFlush {
    pub(crate) id: u64,
    /// How many entries the backlog had when the flush was requested. Later ones need another.
    pub(crate) covered: usize,
}

impl Joining {
    /// Whether all members have answered this node's greeting, so that this node may join.
    pub(crate) fn may_join(&self, context: &Context, now: Time) -> bool {
        let mut members = context.peers.awaited().peekable();
        if members.peek().is_none() {
            return true;
        }
        let Some(since) = self.answered_since else {
            return false;
        };
        members.any(|peer| peer.traffic.answers.has_joined)
            || now.saturating_sub(since) >= JOINT_START_WAIT
    }

    /// Whether this node knows the groups of the mesh, including those on its members' disks. That
    /// is so if it reaches a member, and all that it reaches have answered after they had joined.
    pub(crate) fn has_met_mesh(context: &Context) -> bool {
        let answers = || context.peers.awaited().map(|peer| &peer.traffic.answers);
        answers().any(|it| it.has_joined) && answers().all(|it| it.has_joined || it.is_missing)
    }

    /// Greets the members again that were still starting when they answered. They may since have
    /// restored groups from their disks, and only a new answer says that they have joined.
    pub(crate) fn greet_starting(context: &mut Context) {
        for peer in context.peers.members_mut() {
            let answers = &peer.traffic.answers;
            if answers.answered.is_some() && !answers.has_joined {
                peer.traffic.due.queue_greeting();
                context.outputs.push_back(Output::Link(peer.instance()));
            }
        }
    }

    /// Records that this node has joined. Notes the members whose subscriptions it still lacks, and
    /// warns about the living ones.
    pub(crate) fn handle_joined(&mut self, context: &mut Context) {
        context.has_joined = true;
        let is_greeted = context
            .peers
            .iter()
            .any(|it| it.traffic.interest.is_known());
        context.lacks_rules = !is_greeted && context.peers.awaited().next().is_some();
        for peer in context.peers.iter_mut() {
            if peer.is_member() && !peer.traffic.interest.is_known() {
                peer.traffic.answers.is_missing = true;
                if peer.state().is_awaited() {
                    context
                        .outputs
                        .push_back(Output::JoinedWithout(peer.instance()));
                }
            }
        }
        self.check_answers(context);
    }

    /// There is a new member, which has not answered this node's greeting yet.
    pub(crate) fn handle_member(&mut self) {
        self.answered_since = None;
    }

    /// Records whether all living members have answered this node's greeting. If so, resumes the
    /// publishers that have waited since a pause of this node.
    pub(crate) fn check_answers(&mut self, context: &Context) {
        let version = Some(self.version);
        let has_answered = |peer: &Remote| {
            let answers = &peer.traffic.answers;
            answers.answered >= version || answers.is_missing
        };
        if !context.peers.awaited().all(has_answered) {
            self.answered_since = None;
            return;
        }
        self.answered_since.get_or_insert(context.now);
        self.resume_if_due(context.now);
    }

    /// Greets all members again after a pause of this node, and makes its join and its publishers
    /// wait for the answers. The members may have declared this node dead, and changed their
    /// subscriptions meanwhile.
    pub(crate) fn greet_again(&mut self, context: &mut Context, own: &mut Subscriptions) {
        self.version = own.renew();
        self.answered_since = None;
        // Start the timeout for the members' answers anew, even if it was running: this node could
        // read no answer while it was paused.
        self.paused_since = Some(context.now);
        for peer in context.peers.members_mut() {
            peer.traffic.due.queue_greeting();
            context.outputs.push_back(Output::Link(peer.instance()));
        }
        self.check_answers(context);
    }

    /// Resumes reading publishers after a pause, if all members have answered the greeting or the
    /// wait has timed out.
    pub(crate) fn resume_if_due(&mut self, now: Time) {
        let has_waited = |since: Time| now.saturating_sub(since) >= GREETING_TIMEOUT;
        let is_over = self.answered_since.is_some() || self.paused_since.is_some_and(has_waited);
        if is_over && self.is_paused() {
            self.paused_since = None;
            self.is_resumed = true;
        }
    }

    /// Whether reading from publishers is suspended, because this node was paused and waits for the
    /// members to answer its new greeting.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }

    /// Whether a client's published messages must be held back until this node knows the current
    /// subscriptions of all members.
    pub(crate) fn holds(&self, client: ClientId) -> bool {
        self.is_paused() || self.is_asking(client)
    }

    /// Whether a client has messages that wait for a flush.
    pub(crate) fn is_asking(&self, client: ClientId) -> bool {
        self.asking.contains(&client)
    }

    /// Holds a client's messages back until all members have answered a flush. By then, this node
    /// knows their current subscriptions.
    pub(crate) fn await_flush(&mut self, client: ClientId) {
        self.asking.insert(client);
    }

    /// Notes a new flush, and the clients whose messages wait for it.
    pub(crate) fn begin_flush(&mut self, flush: OpenFlush, clients: BTreeSet<ClientId>) {
        self.flush = Some(flush);
        self.asking = clients;
    }

    pub(crate) fn flush(&self) -> Option<OpenFlush> {
        self.flush
    }

    /// Stops holding publishers' messages back, because the subscriptions of all members are known.
    pub(crate) fn end_flush(&mut self) {
        self.asking.clear();
        self.flush = None;
    }

    /// Whether other nodes may have told their clients that a subscription is in effect before this
    /// node knew of it. They skip a node that keeps failing and returning. This node then needs a
    /// flush with all members to learn such subscriptions, before it publishes a message that asks
    /// for an ack.
    pub(crate) fn may_be_skipped(&self) -> bool {
        self.may_be_skipped
    }

    /// Updates whether other nodes may confirm new subscriptions to their clients without waiting
    /// for this node's ack. They may while this node keeps failing and returning, and afterwards
    /// until all agree on a ring that includes it.
    pub(crate) fn handle_mesh(&mut self, mesh: &Mesh) {
        if mesh.own_standby() == Some(Standby::Flapping) {
            self.may_be_skipped = true;
        } else if self.may_be_skipped && mesh.is_in_ring() && mesh.is_agreed() {
            self.may_be_skipped = false;
        }
    }

    /// Whether the publishers' wait after a pause of this node has ended since the last call.
    pub(crate) fn take_resumed(&mut self) -> bool {
        std::mem::take(&mut self.is_resumed)
    }
}

/// Which versions of this node's subscriptions a peer has acked, and has answered a greeting for,
/// in the current session.
///
/// Invariant: these versions never decrease.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// The version of this node's subscriptions in the latest greeting that the peer has answered.
    answered: Option<u64>,
    acked: Option<u64>,
    has_joined: bool,
    is_missing: bool,
}

impl Answers {
    /// The version of this node's subscriptions that the peer last acked.
    pub(crate) fn acked(&self) -> Option<u64> {
        self.acked
    }

    /// Whether the peer had joined when it last answered a greeting.
    pub(crate) fn has_joined(&self) -> bool {
        self.has_joined
    }

    /// Whether this node has joined without the peer's subscriptions, and still lacks them.
    pub(crate) fn is_missing(&self) -> bool {
        self.is_missing
    }

    pub(crate) fn handle_acked(&mut self, version: u64) {
        self.acked = self.acked.max(Some(version));
    }

    pub(super) fn handle_answer(&mut self, version: u64, has_joined: bool) {
        self.answered = self.answered.max(Some(version));
        self.has_joined = has_joined;
    }

    pub(super) fn handle_greeting(&mut self) {
        self.is_missing = false;
    }
}
