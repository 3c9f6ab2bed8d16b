//! Published messages in flight, and who waits for them.

use std::cell::Cell;
use std::rc::Rc;

use super::acked::MISSED;
use super::budgets::Publishers;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::DropReason;
use crate::wire::{Header, MessageSeq, PartitionId, StreamId};

/// Tracks the acks for one record that this node has sent to the interested nodes. Each batch that
/// carries some of its messages holds a reference, until the receiving node has acked that batch.
#[derive(Debug)]
pub(crate) struct Flight {
    pub(crate) source: Source,
    /// The sequence number of the record's last message, in its origin's stream.
    pub(crate) number: MessageSeq,
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
    pub(crate) taken_at: Time,
    /// When the latest ack from a receiving node arrived, minus the time for which this node had
    /// put off asking for that ack. Used for the latency statistics.
    pub(crate) done_at: Cell<Time>,
    /// Whether the receiving nodes' acks are urgent: a client waits for them, or the publisher will
    /// soon run out of budget without them.
    pub(crate) is_awaited: Cell<bool>,
    /// The number of interested nodes. It is only counted if the publisher has asked for an ack.
    receivers: u32,
    /// How many nodes must still ack before the messages stop counting towards their publisher's
    /// budget. Stalled nodes are left out.
    pub(crate) budget_acks: Cell<u32>,
    /// Whether the messages count towards their publisher's budget.
    pub(crate) charged: Cell<bool>,
    /// How many living nodes must still ack the messages before this node confirms them to their
    /// publisher or their origin.
    pending_acks: Cell<u32>,
    /// How many nodes that are considered dead have yet to ack the messages.
    dead: Cell<u32>,
    stage: Cell<Stage>,
    /// The number of interested nodes that died or left without acking the messages.
    lost: Cell<u32>,
    /// Whether an interested node misses the messages although it is alive, because this node has
    /// ended the session to it.
    missed: Cell<bool>,
    /// Whether the messages may be dropped for a node behind a slow link, instead of making their
    /// publisher wait.
    pub(crate) is_droppable: bool,
}

/// How far the delivery of a record to the interested nodes has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Sent,
    /// Only nodes that are considered dead lack the messages.
    Reached,
    /// Each interested node has acked the messages, or never will.
    Done,
}

/// Where a record in flight came from, and so who is told when all interested nodes have it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// A client of this node.
    Client {
        client: ClientId,
        /// The partition of the topic, if the publisher has asked for an ack.
        acked_on: Option<PartitionId>,
        /// The id of the trace, if this is a trace message: a probe that each node on its way
        /// reports.
        trace: Option<u64>,
    },
    /// An origin that has sent the messages here because this node owns their topic.
    Stream { origin: Instance, stream: StreamId },
}

/// The bookkeeping for one batch of published messages to a peer: which records wait for the peer's
/// ack, and how the batch counts towards budgets.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) flights: Vec<Rc<Flight>>,
    /// The number of messages in the batch.
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
    /// Whether the batch does not count towards its publishers' budgets, because the receiving node
    /// is stalled or behind a slow link.
    pub(crate) exempt: bool,
    /// The receiving node is considered dead, so acks to publishers do not wait for this batch.
    pub(crate) excused: bool,
    /// Whether the batch may be dropped because its link is slow. It then counts towards the limit
    /// that the peer has for subscriber queues, and not towards publishers' budgets.
    pub(crate) is_droppable: bool,
    /// When the batch was sent, if it was in the backlog of a slow link.
    pub(crate) sent_at: Option<Time>,
    /// How long this node waited after sending the batch before it asked for the ack.
    pub(crate) put_off: Time,
}

impl Flight {
    pub(crate) fn new(source: Source, header: &Header, receivers: u32, taken_at: Time) -> Self {
        Self {
            source,
            number: header.last(),
            messages: header.messages.into(),
            bytes: header.length as usize,
            taken_at,
            done_at: Cell::new(taken_at),
            is_awaited: Cell::new(false),
            receivers,
            budget_acks: Cell::new(0),
            charged: Cell::new(false),
            pending_acks: Cell::new(0),
            dead: Cell::new(0),
            stage: Cell::new(Stage::Sent),
            lost: Cell::new(0),
            missed: Cell::new(false),
            is_droppable: false,
        }
    }

    /// Notes that an interested node does not get the messages.
    pub(crate) fn lose(&self, reason: DropReason) {
        match reason {
            DropReason::PassedOver => self.missed.set(true),
            _ => self.lost.set(self.lost.get() + 1),
        }
    }

    /// Lets the answer to the publisher go ahead without the ack of one node, which is considered
    /// dead. That node still gets the messages if it is alive.
    pub(crate) fn excuse(&self) {
        invariant("only a node that has yet to ack is excused", || {
            self.pending_acks.get() > 0
        });
        self.pending_acks.set(self.pending_acks.get() - 1);
        self.dead.set(self.dead.get() + 1);
    }

    /// Stops counting one node as outstanding, because it has acked the messages or never will.
    /// `excused` says that the node was counted among the dead ones.
    pub(crate) fn close(&self, excused: bool) {
        let count = if excused {
            &self.dead
        } else {
            &self.pending_acks
        };
        count.set(count.get() - 1);
    }

    /// Updates the delivery stage: `Reached` if only dead nodes have yet to ack, and `Done` if no
    /// node has. Returns the previous and the new stage, if they differ.
    pub(crate) fn advance(&self) -> Option<(Stage, Stage)> {
        let stage = match (self.pending_acks.get(), self.dead.get()) {
            (0, 0) => Stage::Done,
            (0, _) => Stage::Reached,
            _ => return None,
        };
        let last = self.stage.replace(stage);
        (last != stage).then_some((last, stage))
    }

    /// The number of nodes that have the messages, or [`MISSED`] if a living node may have missed
    /// them.
    pub(crate) fn receivers(&self) -> u32 {
        if self.missed.get() || self.receivers == MISSED {
            MISSED
        } else {
            let missing = self.dead.get() + self.lost.get();
            self.receivers.saturating_sub(missing)
        }
    }

    /// Counts down the nodes that must ack before the messages leave their publisher's budget. At
    /// zero, frees that budget, and adds the clients that may be read again to `resumed`.
    pub(crate) fn count_budget_ack(
        &self,
        publishers: &mut Publishers,
        resumed: &mut Vec<ClientId>,
    ) {
        self.budget_acks.set(self.budget_acks.get() - 1);
        if self.budget_acks.get() == 0
            && self.charged.replace(false)
            && let Source::Client { client, .. } = self.source
        {
            publishers.discharge(client, self.bytes, resumed);
        }
    }

    /// Whether a publisher at this node has asked for an ack of this message.
    pub(crate) fn is_acked_publish(&self) -> bool {
        matches!(
            self.source,
            Source::Client {
                acked_on: Some(_),
                ..
            }
        )
    }
}

impl Tally {
    /// Counts `messages` of the record `flight` as part of this batch, and makes that record wait
    /// for the batch's ack.
    pub(crate) fn add(&mut self, flight: &Rc<Flight>, messages: u32, bytes: u32) {
        self.messages += u64::from(messages);
        self.bytes += bytes as usize;
        if !self.exempt {
            flight.budget_acks.set(flight.budget_acks.get() + 1);
        }
        if self.excused {
            flight.dead.set(flight.dead.get() + 1)
        } else {
            flight.pending_acks.set(flight.pending_acks.get() + 1)
        }
        self.flights.push(Rc::clone(flight));
    }
}
