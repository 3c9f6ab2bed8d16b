//! What publish/subscribe keeps for each peer: its subscriptions, and the published messages that
//! wait for it.

mod barrier;
pub(super) mod batches;
mod due;
mod gap;
mod interest;
mod joining;
pub(super) mod members;
pub(super) mod outgoing;
mod pace;
pub(super) mod slow_links;
pub(super) mod unknown_interest;

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use self::barrier::Barrier;
use self::batches::Addition;
use self::due::Due;
use self::interest::{PeerInterest, Prefixes};
use self::joining::Answers;
use self::outgoing::{OnAck, Outgoing};
use self::pace::Told;
use self::slow_links::Speed;
use super::publish::flight::{Flight, Tally};
use super::publish::hand_off::Questions;
use super::{DropReason, PeerStats};
use crate::mesh::{ClientId, Standing, Time};
use crate::peers;
use crate::stats::Amount;
use crate::wire::Carried;
use crate::wire::pubsub::Message;

pub(crate) type Peers = peers::Peers<Traffic, OnAck>;
pub(crate) type Peer = peers::Peer<Traffic, OnAck>;

/// The parts of publish/subscribe for one peer.
///
/// Invariant: `parked_bytes` are those of the unacked batches that are parked and not droppable.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) interest: PeerInterest,
    pub(crate) answers: Answers,
    pub(crate) due: Due,
    pub(crate) outgoing: Outgoing,
    pub(crate) told: Told,
    pub(crate) barrier: Barrier,
    pub(crate) questions: Questions,
    /// Its last [`Message::Pause`], which has no effect while it is absent.
    pause: (BTreeSet<ClientId>, bool),
    /// What had been published here when it last added a subscription.
    published_before: Amount,
    parked_bytes: usize,
    speed: Speed,
}

impl Traffic {
    /// A forgotten process has returned. It does not repeat subscriptions that were acked.
    fn renew(self) -> Self {
        Self {
            interest: self.interest,
            ..Self::default()
        }
    }

    /// A new session begins with a greeting.
    fn begin(&mut self) {
        self.due = self.due.for_new_session();
        self.told.repeat();
        self.questions.repeat();
    }

    /// The bytes that publishers do not wait for, because the peer is stalled.
    pub(crate) fn parked_bytes(&self) -> usize {
        self.parked_bytes
    }

    /// Whether the link is too slow for its messages.
    fn is_slow(&self) -> bool {
        matches!(self.speed, Speed::Slow(_) | Speed::Certain)
    }

    /// The peer has acked a batch. Returns whether the backlog has more for the link.
    pub(crate) fn handle_acked(&mut self, tally: &Tally, now: Time) -> bool {
        if tally.parked && !tally.is_droppable {
            self.parked_bytes -= tally.bytes;
        }
        self.outgoing.handle_acked(tally, now)
    }
}

/// A published message waits first in the peer's traffic, and then in its session.
impl Peer {
    /// Ends the session. Returns the published messages that the peer's clients do not get.
    fn end(&mut self) -> Vec<(Vec<Bytes>, Tally)> {
        let mut lost = Vec::new();
        for unacked in self.end_session() {
            if let OnAck::Published(tally) = unacked.on_ack {
                let body = match &*unacked.message {
                    Carried::Core(Message::Deliver(batch, _)) => batch.body.clone(),
                    _ => Vec::new(),
                };
                lost.push((body, tally));
            }
        }
        let traffic = &mut self.traffic;
        (traffic.due, traffic.answers) = (Due::default(), Answers::default());
        (traffic.parked_bytes, traffic.speed) = (0, Speed::Fast);
        (traffic.barrier, traffic.pause) = Default::default();
        lost.extend(traffic.outgoing.end());
        lost
    }

    /// Whether it has this version of the subscriptions, and its messages for earlier ones have
    /// arrived and are acked.
    pub(crate) fn is_flushed(&self, version: u64) -> bool {
        self.traffic.barrier.is_confirmed(version) && self.owed_ack().is_none()
    }

    /// The reason for dropped messages when there is no session.
    pub(crate) fn loss(&self) -> DropReason {
        match self.state().standing() {
            Standing::Alive => DropReason::PassedOver,
            _ => DropReason::Unreachable,
        }
    }

    /// Queues messages for the link, in the same batch as neighbours from the same buffer.
    pub(crate) fn add(
        &mut self,
        mut addition: Addition<'_>,
        chunk: &Bytes,
        ranges: &[Range<usize>],
        may_park: bool,
    ) {
        let (header, is_droppable) = (addition.header, addition.policy.is_some());
        self.count_given(header.messages.into(), header.length.into());
        let parked = may_park && addition.flight.is_some() && !is_droppable;
        addition.tally = Tally {
            parked: parked || is_droppable,
            excused: !self.state().is_awaited(),
            is_droppable,
            ..Tally::default()
        };
        let traffic = &mut self.traffic;
        traffic.parked_bytes += if parked { header.length as usize } else { 0 };
        let keeps_order = || traffic.interest.has_named_clients();
        traffic.outgoing.add(addition, chunk, ranges, keeps_order);
    }

    /// Published messages that it has not acked.
    fn tallies(&self) -> impl Iterator<Item = &Tally> {
        let sent = self.on_acks().filter_map(|it| match it {
            OnAck::Published(tally) => Some(tally),
            _ => None,
        });
        sent.chain(self.traffic.outgoing.tallies())
    }

    /// Mutable access to the unacked published messages, oldest first.
    fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        let (traffic, on_acks) = self.stored_mut();
        let sent = on_acks.filter_map(|it| match it {
            OnAck::Published(tally) => Some(tally),
            _ => None,
        });
        sent.chain(traffic.outgoing.tallies_mut())
    }

    /// The peer is considered dead: answers to publishers no longer wait for it. Returns the
    /// flights for which this is new.
    fn excuse_batches(&mut self) -> Vec<Rc<Flight>> {
        let open = self.tallies_mut().filter(|tally| !tally.excused);
        let flights = open.flat_map(|tally| {
            tally.excused = true;
            tally.flights.clone()
        });
        flights.collect()
    }

    /// Parks the oldest batches, up to `room` bytes, and passes their flights to `each`. Returns
    /// whether there was room for all.
    pub(crate) fn park(&mut self, room: usize, mut each: impl FnMut(&Flight)) -> bool {
        let (mut parked, mut is_full) = (0, false);
        for tally in self.tallies_mut().filter(|tally| !tally.parked) {
            if tally.bytes > room - parked {
                is_full = true;
                break;
            }
            tally.parked = true;
            parked += tally.bytes;
            tally.flights.iter().for_each(|flight| each(flight));
        }
        self.traffic.parked_bytes += parked;
        !is_full
    }

    pub(crate) fn stats(&self) -> PeerStats {
        PeerStats {
            instance: self.instance(),
            up: self.state().is_up(),
            messages: self.given().messages,
            bytes: self.given().bytes,
            pending_bytes: self.traffic.outgoing.bytes(),
            prefixes: self.traffic.interest.prefixes().len(),
            sessions: self.times_up(),
        }
    }

    /// The sum of the published messages that it has not acked.
    pub(crate) fn unacked_amount(&self) -> Amount {
        let mut sum = Amount::default();
        self.tallies().for_each(|it| sum.add(it.messages, it.bytes));
        sum
    }
}
