//! Published messages in flight, and who waits for them.

use std::cell::Cell;
use std::rc::Rc;

use super::acked::MISSED;
use super::budgets::Publishers;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::DropReason;
use crate::wire::{Header, MessageSeq, PartitionId, StreamId};

/// Messages that were read together. Each batch that carries some of them holds a reference, until
/// its receiver has acked it.
#[derive(Debug)]
pub(crate) struct Flight {
    pub(crate) source: Source,
    /// Sequence number of the last message.
    pub(crate) number: MessageSeq,
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
    pub(crate) taken_at: Time,
    /// When the last ack so far would have arrived, if this node had asked for it at once.
    pub(crate) done_at: Cell<Time>,
    /// Whether a client waits for the acks, or soon will because of its budget.
    pub(crate) is_awaited: Cell<bool>,
    /// The number of interested nodes. It is only counted if the publisher has asked for an ack.
    receivers: u32,
    /// How many nodes must still ack before the messages stop counting towards their publisher's
    /// budget. Stalled nodes are left out.
    pub(crate) awaited: Cell<u32>,
    /// Whether the messages count towards their publisher's budget.
    pub(crate) charged: Cell<bool>,
    /// How many living nodes must still ack before the publisher or its node gets an answer.
    open: Cell<u32>,
    dead: Cell<u32>,
    answered: Cell<Stage>,
    /// Number of nodes that went away without the messages.
    lost: Cell<u32>,
    /// An interested node is alive but does not get the messages.
    missed: Cell<bool>,
    /// The publisher must not wait for slow links.
    pub(crate) is_droppable: bool,
}

/// How far messages have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Sent,
    /// Only nodes that are considered dead lack the messages.
    Reached,
    /// All nodes have the messages, or never will.
    Done,
}

/// Who gets the answer when all nodes have the messages.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// A client of this node.
    Client {
        client: ClientId,
        /// The partition of the topic, if the publisher has asked for an ack.
        acked_on: Option<PartitionId>,
        /// The id of a trace, if this is its message.
        trace: Option<u64>,
    },
    /// The origin that gave the messages to this node, as the owner of their topic.
    Stream { origin: Instance, stream: StreamId },
}

/// The flights and counts to update when a node acks a batch.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) flights: Vec<Rc<Flight>>,
    /// Messages in the batch, and their bytes.
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
    /// The node is stalled: the batch does not count towards publishers' budgets.
    pub(crate) exempt: bool,
    /// The receiving node is considered dead, so acks to publishers do not wait for this batch.
    pub(crate) excused: bool,
    /// The link is slow, so the batch counts towards the limit of its queue policy, and not towards
    /// publishers' budgets.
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
            awaited: Cell::new(0),
            charged: Cell::new(false),
            open: Cell::new(0),
            dead: Cell::new(0),
            answered: Cell::new(Stage::Sent),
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
            self.open.get() > 0
        });
        self.open.set(self.open.get() - 1);
        self.dead.set(self.dead.get() + 1);
    }

    /// A node has acked the messages, or never will.
    pub(crate) fn close(&self, excused: bool) {
        let count = match excused {
            true => &self.dead,
            false => &self.open,
        };
        count.set(count.get() - 1);
    }

    /// Advances the stage once all living nodes have acked. Returns the previous and the new stage,
    /// if they differ.
    pub(crate) fn advance(&self) -> Option<(Stage, Stage)> {
        let stage = match (self.open.get(), self.dead.get()) {
            (0, 0) => Stage::Done,
            (0, _) => Stage::Reached,
            _ => return None,
        };
        let last = self.answered.replace(stage);
        (last != stage).then_some((last, stage))
    }

    /// The number of nodes that have the messages, or [`MISSED`].
    pub(crate) fn receivers(&self) -> u32 {
        match self.missed.get() || self.receivers == MISSED {
            true => MISSED,
            false => {
                let without = self.dead.get() + self.lost.get();
                self.receivers.saturating_sub(without)
            }
        }
    }

    /// Stops waiting for one node. After the last node, the messages leave their publisher's
    /// budget, and clients that may be read again are added to `resumed`.
    pub(crate) fn await_less(&self, publishers: &mut Publishers, resumed: &mut Vec<ClientId>) {
        self.awaited.set(self.awaited.get() - 1);
        if self.awaited.get() == 0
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
    /// Adds messages of a flight to the batch.
    pub(crate) fn add(&mut self, flight: &Rc<Flight>, messages: u32, bytes: u32) {
        self.messages += u64::from(messages);
        self.bytes += bytes as usize;
        if !self.exempt {
            flight.awaited.set(flight.awaited.get() + 1);
        }
        match self.excused {
            true => flight.dead.set(flight.dead.get() + 1),
            false => flight.open.set(flight.open.get() + 1),
        }
        self.flights.push(Rc::clone(flight));
    }
}
