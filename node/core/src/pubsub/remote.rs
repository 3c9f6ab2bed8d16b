//! The state of publish/subscribe for each peer: its subscriptions, and the published messages that
//! wait for it.

pub(super) mod batches;
mod due;
mod flush;
mod gap;
mod interest;
pub(super) mod joining;
pub(super) mod members;
pub(super) mod outgoing;
mod pace;
pub(super) mod slow_links;
mod table;
pub(super) mod unknown_interest;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use self::batches::Addition;
use self::due::Due;
use self::flush::Flush;
use self::interest::{PeerInterest, Prefixes};
use self::joining::Answers;
use self::outgoing::{OnAck, Outgoing};
use self::pace::PaceReports;
use self::slow_links::Speed;
pub(crate) use self::table::Remotes;
use super::publish::flight::{Flight, Tally};
use super::publish::hand_off::Questions;
use super::{DropReason, PeerStats};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, PeerState, Standing, Time};
use crate::peers::{Ack, Sessions, Status};
use crate::stats::Amount;
use crate::wire::pubsub::Message;
use crate::wire::{Carried, SessionSeq};

/// A peer as publish/subscribe sees it.
#[derive(Debug)]
pub(crate) struct Remote {
    status: Status,
    pub(crate) traffic: Traffic,
}

/// The publish/subscribe state for one peer: its subscriptions, and what waits to be sent to it or
/// acked by it.
///
/// Invariant: `exempt_bytes` is the size of the unacked batches that are exempt from publishers'
/// budgets, without those that a slow link may drop.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) interest: PeerInterest,
    pub(crate) answers: Answers,
    pub(crate) due: Due,
    pub(crate) outgoing: Outgoing,
    pub(crate) reports: PaceReports,
    pub(crate) flush: Flush,
    pub(crate) questions: Questions,
    /// The peer's last [`Message::Pause`]. It is ignored while the peer counts as dead and its
    /// links do not work.
    pause: Pause,
    /// How much this node's clients had published when the peer last added a subscription.
    published_before: Amount,
    exempt_bytes: usize,
    speed: Speed,
    /// What to update here when the peer acks a message, by the message's sequence number in the
    /// session.
    on_acks: VecDeque<(SessionSeq, OnAck)>,
    /// The count and bytes of all published messages that were ever queued for the peer.
    queued_total: Amount,
}

/// A peer's request to pause publishers.
#[derive(Clone, Debug, Default)]
struct Pause {
    /// The publishers at this node that must wait for the peer's subscribers.
    publishers: BTreeSet<ClientId>,
    /// Whether the peer's subscriber queues are far over their limits.
    is_full: bool,
}

impl Traffic {
    /// Resets the state for a peer that returns after this node had given up on it. Keeps the
    /// peer's subscriptions, because the peer does not resend those that this node has acked.
    fn renew(self) -> Self {
        Self {
            interest: self.interest,
            ..Self::default()
        }
    }

    /// Schedules the greeting and the other first messages of a new session.
    fn begin(&mut self) {
        self.due = self.due.for_new_session();
        self.reports.repeat();
        self.questions.repeat();
    }

    /// The bytes of unacked messages for the peer that do not count towards their publishers'
    /// budgets, because the peer was stalled or its link slow. Excludes messages that may be
    /// dropped.
    pub(crate) fn exempt_bytes(&self) -> usize {
        self.exempt_bytes
    }

    /// Whether the link to the peer is too slow for the published messages that it must carry.
    fn is_slow(&self) -> bool {
        matches!(self.speed, Speed::Slow(_) | Speed::Certain)
    }

    /// Remembers what to update when the peer acks the message with this sequence number.
    pub(crate) fn await_ack(&mut self, number: SessionSeq, on_ack: OnAck) {
        if !matches!(on_ack, OnAck::Other) {
            self.on_acks.push_back((number, on_ack));
        }
    }

    /// Takes the pending update for the oldest sent message that has one, if the peer's `ack`
    /// covers that message. Also returns how long this node waited after sending before it asked
    /// for the ack.
    pub(crate) fn take_acked(&mut self, ack: &Ack) -> Option<(OnAck, Time)> {
        let (number, _) = self.on_acks.front()?;
        let put_off = ack.put_off(*number)?;
        let (_, on_ack) = self.on_acks.pop_front()?;
        Some((on_ack, put_off))
    }

    /// The peer has acked a batch. Returns whether a slow link's backlog has further batches to
    /// send.
    pub(crate) fn handle_acked(&mut self, tally: &Tally, now: Time) -> bool {
        if tally.exempt && !tally.is_droppable {
            self.exempt_bytes -= tally.bytes;
        }
        self.outgoing.handle_acked(tally, now)
    }
}

impl Remote {
    pub(crate) fn status(&self) -> &Status {
        &self.status
    }

    pub(crate) fn instance(&self) -> Instance {
        self.status.instance
    }

    pub(crate) fn state(&self) -> PeerState {
        self.status.state
    }

    /// Whether this node has a session to the peer.
    pub(crate) fn is_member(&self) -> bool {
        self.status.is_member
    }

    /// Whether there is a session to the peer, and a link for that session.
    pub(crate) fn is_linked(&self) -> bool {
        self.state().is_up() && self.is_member()
    }

    /// Whether the peer's process has probably ended: it has no session, or it has no link and its
    /// address refuses connections.
    pub(crate) fn has_probably_ended(&self) -> bool {
        !self.is_member() || (self.state().is_closed() && !self.state().is_any_up())
    }

    /// Resets the peer's state after its session has ended with the messages `unacked`. Returns the
    /// body and the bookkeeping of each unacked or unsent batch for the peer's subscribers, so that
    /// it can be counted as lost.
    fn end(&mut self, unacked: Vec<(SessionSeq, Rc<Carried>)>) -> Vec<(Vec<Bytes>, Tally)> {
        let mut lost = Vec::new();
        let mut unacked = unacked.into_iter();
        for (number, on_ack) in std::mem::take(&mut self.traffic.on_acks) {
            if let OnAck::Published(tally) = on_ack {
                let message = unacked
                    .find(|(sent, _)| *sent == number)
                    .map(|(_, message)| message);
                invariant("a batch stays in its session until it is acked", || {
                    message.is_some()
                });
                let body = match message.as_deref() {
                    Some(Carried::PubSub(Message::Deliver(batch, _))) => batch.body.clone(),
                    _ => Vec::new(),
                };
                lost.push((body, tally));
            }
        }

        let traffic = &mut self.traffic;
        traffic.due = Due::default();
        traffic.answers = Answers::default();
        traffic.exempt_bytes = 0;
        traffic.speed = Speed::Fast;
        traffic.flush = Default::default();
        traffic.pause = Default::default();
        lost.extend(traffic.outgoing.end());
        lost
    }

    /// Whether the peer has confirmed that it has sent all messages that it matched before it knew
    /// `version` of this node's subscriptions, and this node has acked them all.
    pub(crate) fn is_flushed(&self, sessions: &Sessions, version: u64) -> bool {
        let peer = sessions.by_instance(self.instance());
        self.traffic.flush.is_confirmed(version)
            && peer.is_none_or(|it| it.pending_ack_urgency().is_none())
    }

    /// The reason under which messages for this peer are counted as dropped once its session has
    /// ended.
    pub(crate) fn loss(&self) -> DropReason {
        match self.state().standing() {
            Standing::Alive => DropReason::PassedOver,
            _ => DropReason::Unreachable,
        }
    }

    /// Queues the messages at `ranges` of `chunk` for the link to the peer. With `may_exempt`,
    /// messages for the peer's subscribers do not count towards their publisher's budget.
    pub(crate) fn add(
        &mut self,
        mut addition: Addition<'_>,
        chunk: &Bytes,
        ranges: &[Range<usize>],
        may_exempt: bool,
    ) {
        let header = addition.header;
        let is_droppable = addition.policy.is_some();
        self.traffic
            .queued_total
            .add(header.messages.into(), header.length as usize);

        let exempt = may_exempt && addition.flight.is_some() && !is_droppable;
        addition.tally = Tally {
            exempt: exempt || is_droppable,
            excused: !self.state().is_awaited(),
            is_droppable,
            ..Tally::default()
        };

        let traffic = &mut self.traffic;
        if exempt {
            traffic.exempt_bytes += header.length as usize;
        }
        let keeps_order = || traffic.interest.has_named_clients();
        traffic.outgoing.add(addition, chunk, ranges, keeps_order);
    }

    /// The bookkeeping of each batch of published messages that the peer has not acked, sent or
    /// not.
    fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.traffic
            .on_acks
            .iter()
            .filter_map(|(_, on_ack)| match on_ack {
                OnAck::Published(tally) => Some(tally),
                _ => None,
            })
            .chain(self.traffic.outgoing.tallies())
    }

    /// The mutable bookkeeping of each batch of published messages that the peer has not acked,
    /// sent batches first.
    fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        let traffic = &mut self.traffic;
        traffic
            .on_acks
            .iter_mut()
            .filter_map(|(_, on_ack)| match on_ack {
                OnAck::Published(tally) => Some(tally),
                _ => None,
            })
            .chain(traffic.outgoing.tallies_mut())
    }

    /// Notes that acks to publishers no longer wait for this peer, which is considered dead.
    /// Returns the messages in flight that were still waiting for it.
    fn excuse_batches(&mut self) -> Vec<Rc<Flight>> {
        let open = self.tallies_mut().filter(|tally| !tally.excused);
        open.flat_map(|tally| {
            tally.excused = true;
            tally.flights.clone()
        })
        .collect()
    }

    /// Exempts the oldest batches that the peer has not acked from their publishers' budgets, up to
    /// `room` bytes. Calls `each` for every record in them. Returns whether all batches are exempt
    /// now.
    pub(crate) fn exempt(&mut self, room: usize, mut each: impl FnMut(&Flight)) -> bool {
        let mut exempt = 0;
        let mut is_full = false;
        for tally in self.tallies_mut().filter(|tally| !tally.exempt) {
            if tally.bytes > room - exempt {
                is_full = true;
                break;
            }
            tally.exempt = true;
            exempt += tally.bytes;
            for flight in &tally.flights {
                each(flight);
            }
        }

        self.traffic.exempt_bytes += exempt;
        invariant(
            "a peer's exempt bytes are those of its exempt batches",
            || {
                let counted = self.tallies().filter(|it| it.exempt && !it.is_droppable);
                counted.map(|it| it.bytes).sum::<usize>() == self.traffic.exempt_bytes
            },
        );
        !is_full
    }

    pub(crate) fn stats(&self, sessions: &Sessions) -> Option<PeerStats> {
        let peer = sessions.by_instance(self.instance())?;
        peer.is_listed().then(|| PeerStats {
            instance: self.instance(),
            up: self.state().is_up(),
            messages: self.traffic.queued_total.messages + peer.given().messages,
            bytes: self.traffic.queued_total.bytes + peer.given().bytes,
            pending_bytes: self.traffic.outgoing.bytes(),
            prefixes: self.traffic.interest.prefixes().len(),
            sessions: peer.link_up_count(),
        })
    }

    /// The count and bytes of the published messages that the peer has not acked.
    pub(crate) fn unacked_amount(&self) -> Amount {
        let mut sum = Amount::default();
        for tally in self.tallies() {
            sum.add(tally.messages, tally.bytes);
        }
        sum
    }
}
