//! Keeps one order while partitions change their owners in a join or a drain.
//!
//! Nodes get a new ring at different times, and two owners would each form their own order. So an
//! origin holds the records of moved partitions until every member has *switched*: that member has
//! the same ring, and the former owners have finished its records. Last values have claims instead.

use zmesh_partition::Partition;

use super::outbox::Outbox;
use crate::mesh::{Awake, Instance, Ring};
use crate::output::Output;
use crate::peers::Slot;
use crate::pubsub::context::Context;
use crate::pubsub::timers::HAND_OFF_TIMEOUT;
use crate::wire::pubsub::Message;
use crate::wire::{PartitionId, PartitionSet, StreamId, StreamKind};

/// Holds back this origin's messages for partitions whose owner has changed, until all members
/// confirm that they have finished with the former owners.
///
/// Invariant: only confirmations for the current ring end the wait before its timeout.
#[derive(Debug, Default)]
pub(crate) struct HandOff {
    wait: Option<Wait>,
    /// The number that this node puts into [`Message::AskSwitched`]. It rises with each change of
    /// the ring, so an answer about an earlier ring does not count, even if that ring had the same
    /// members.
    number: u64,
    /// The partitions whose former owner may still have unfinished messages from this node.
    finishing: Vec<StreamId>,
}

#[derive(Debug)]
struct Wait {
    partitions: PartitionSet,
    until: Awake,
}

/// Tracks the questions in which this node and a peer ask each other whether they have switched to
/// the owners of a new ring ([`Message::AskSwitched`]).
#[derive(Debug, Default)]
pub(crate) struct Questions {
    asked: u64,
    answered: u64,
    /// The peer's [`Message::AskSwitched`] that this node has yet to answer.
    incoming: Option<Question>,
}

#[derive(Debug)]
struct Question {
    number: u64,
    /// The digest of the asking node's ring.
    ring: u64,
}

impl HandOff {
    /// This node has joined. Holds back its messages on topics with one order until all members
    /// have switched to the current owners. That applies to all partitions, because other origins
    /// may still use a ring that this node has never seen.
    pub(super) fn handle_joined(&mut self, context: &Context) {
        self.hold(context, |_, _| true);
        self.number += 1;
    }

    pub(super) fn handle_ring(&mut self, context: &Context, before: &Ring, outbox: &Outbox) {
        // Hold back the messages of moved partitions only if no member has died. A death can break
        // the order anyway, so waiting would only delay the messages further.
        if before.members().all(|it| context.mesh.is_awaited(it)) {
            self.hold(context, |ring, it| ring.owner(it) != before.owner(it));
        }
        self.finishing = outbox.active();
        self.finishing.retain(|it| !it.is_values());
        self.number += 1;
    }

    fn hold(&mut self, context: &Context, has_moved: impl Fn(&Ring, Partition) -> bool) {
        if context.has_joined && context.orders.orders_any_without_keep() {
            let wait = self.wait.get_or_insert_with(|| Wait {
                partitions: PartitionSet::default(),
                until: context.awake_time() + HAND_OFF_TIMEOUT,
            });
            let moved = Partition::all().filter(|it| has_moved(&context.ring, *it));
            wait.partitions.extend(moved.map(PartitionId::from));
        }
    }

    /// Whether this node holds back messages until all members have switched to the owners of the
    /// current ring.
    pub(crate) fn is_waiting(&self) -> bool {
        self.wait.is_some()
    }

    /// Whether new messages of a partition must wait until all members have switched to its new
    /// owner.
    pub(super) fn holds(&self, stream: StreamId) -> bool {
        match (&self.wait, stream.kind()) {
            (Some(wait), StreamKind::Ordered(partition)) => wait.partitions.contains(partition),
            _ => false,
        }
    }

    /// Stops holding back the messages of moved partitions, if all members have switched to the new
    /// owners or the wait has timed out. Returns whether this call has ended the wait.
    pub(super) fn end_if_due(&mut self, context: &Context) -> bool {
        let members = context.peers.members();
        let mut pending = members.filter(|it| it.traffic.questions.answered != self.number);
        let is_over = |wait: &mut Wait| {
            context.awake_time() >= wait.until
                || !pending.any(|it| can_answer(context, it.instance()))
        };
        self.wait.take_if(is_over).is_some()
    }

    /// Checks whether the former owners of moved partitions have delivered all messages that this
    /// node sent them. If so, wakes the links, to tell the asking peers that this node has switched
    /// to the new owners.
    pub(super) fn review_streams(&mut self, context: &mut Context, outbox: &Outbox) {
        let is_finished = |it: &mut StreamId| !outbox.awaits_former_owner(*it);
        while self.finishing.pop_if(is_finished).is_some() {
            if self.finishing.is_empty() {
                self.wake_links(context);
            }
        }
    }

    /// Wakes the links that may have to carry [`Message::AskSwitched`] or its answer.
    pub(super) fn wake_links(&self, context: &mut Context) {
        for peer in context.peers.members() {
            let questions = &peer.traffic.questions;
            let must_ask = self.is_waiting() && questions.asked != self.number;
            if questions.incoming.is_some() || must_ask {
                context.outputs.push_back(Output::Link(peer.instance()));
            }
        }
    }

    /// The next [`Message::AskSwitched`] or [`Message::Switched`] for a peer.
    pub(crate) fn next_due(&self, context: &mut Context, slot: Slot) -> Option<Message> {
        let asks = self.is_waiting() && can_answer(context, context.peers.get(slot)?.instance());
        let questions = &mut context.peers.get_mut(slot).traffic.questions;
        if asks && questions.asked != self.number {
            questions.asked = self.number;
            let number = self.number;
            let ring = context.ring.digest();
            return Some(Message::AskSwitched { number, ring });
        }
        // Confirm the switch to the new owners once this node has the peer's ring and has finished
        // with the former owners. A joining node confirms at once: it has sent nothing to any owner
        // yet, and asks the other members before it does.
        let has_switched = |question: &mut Question| {
            !context.has_joined
                || (self.finishing.is_empty() && question.ring == context.ring.digest())
        };
        let Question { number, .. } = questions.incoming.take_if(has_switched)?;
        Some(Message::Switched { number })
    }
}

impl Questions {
    /// Makes this node ask the peer again whether it has switched to the new owners, because the
    /// question or its answer may have been lost when a session ended.
    pub(crate) fn repeat(&mut self) {
        self.asked = 0;
    }

    pub(crate) fn handle_question(&mut self, number: u64, ring: u64) {
        self.incoming = Some(Question { number, ring });
    }

    pub(crate) fn handle_answer(&mut self, number: u64) {
        self.answered = number;
    }
}

fn can_answer(context: &Context, node: Instance) -> bool {
    let mesh = &context.mesh;
    mesh.is_live(node) && mesh.is_linked(node) && !mesh.is_cut_off_from(node)
}
