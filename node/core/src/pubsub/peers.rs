//! The other nodes: the subscriptions of each, the session to it, and the messages that wait for
//! its link.
//!
//! There are two connections between two nodes. Each node sends its session over the one that it
//! dialed, and acks the peer's session over the other.

pub(super) mod batches;
pub(super) mod due;
pub(super) mod gap;
pub(super) mod joining;
pub(super) mod links;
pub(super) mod liveness;
pub(super) mod members;
pub(super) mod outgoing;
pub(super) mod pace;
pub(super) mod slow_links;

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound::{Included, Unbounded};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::batches::Addition;
use self::due::Due;
use self::outgoing::{OnAck, Outgoing};
use self::pace::Told;
use self::slow_links::Speed;
use super::interest::prefixes::{Prefix, PrefixIndex};
use super::publish::flight::{Flight, Tally};
use super::{DropReason, PeerStats};
use crate::mesh::{Instance, Mesh, Time};
use crate::names::CLIENT;
use crate::names::groups::GROUP;
use crate::session::{Joined, Session};
use crate::stats::Amount;
use crate::wire::Carried;
use crate::wire::pubsub::{Change, Message};

/// Index of a node in the peer table; 0 is this node itself.
pub(crate) type Slot = u32;

/// The subscriptions of a node. In this order, the index takes them several times as fast.
pub(crate) type Prefixes = BTreeSet<Prefix>;

/// The state of a process according to gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Unknown to gossip: another node has listed it, or it has dialed this node.
    Unknown(Time),
    Alive,
    /// It does not answer. The report may be wrong.
    Dead,
    /// It has left, or a newer process has replaced it.
    Gone,
}

/// All peers, by slot and by instance.
#[derive(Debug)]
pub(crate) struct Peers {
    /// Includes forgotten processes, see [`Peers::forget`].
    slots: Vec<Option<PeerState>>,
    by_instance: HashMap<Instance, Slot, FixedState>,
    /// The groups of processes that have gone, until this node has inherited them.
    pub(crate) orphaned_groups: Vec<Vec<u8>>,
}

/// One peer.
#[derive(Debug)]
pub(crate) struct PeerState {
    pub(crate) instance: Instance,
    pub(crate) record: Bytes,
    pub(crate) standing: Standing,
    /// Its address refused the last connection.
    pub(crate) refused: bool,
    /// The session to it has ended, so it is not a member.
    pub(crate) ended: bool,

    pub(crate) prefixes: Prefixes,
    /// The version of `prefixes`, while they are known.
    pub(crate) interest: Option<u64>,
    indexed: bool,
    /// This node has joined without knowing the peer's subscriptions.
    pub(crate) unknown_at_join: bool,
    /// The peer has joined the mesh.
    pub(crate) joined: bool,
    /// The version of this node's greeting that it last answered.
    pub(crate) answered: Option<u64>,
    /// The version of this node's subscriptions that it last acked.
    pub(crate) acked_interest: Option<u64>,

    pub(crate) up: bool,
    pub(crate) session: Session<OnAck>,
    pub(crate) due: Due,
    pub(crate) outgoing: Outgoing,
    /// When it last accepted anything.
    pub(crate) progress_at: Time,
    /// When it last sent anything, and when it did so after a silence.
    pub(crate) received_at: Time,
    pub(crate) returned_at: Time,
    /// When it last acked a message, or had no unacked ones.
    pub(crate) taken_at: Time,
    /// It has accepted nothing for a while. Publishers do not wait for it while there is room.
    pub(crate) stalled: bool,
    pub(crate) parked_bytes: usize,
    pub(crate) speed: Speed,
    pub(crate) told: Told,

    pub(crate) accepted: bool,
    /// Whether it has sent something since the last ack.
    pub(crate) ack_due: bool,
    /// The received parts of a large message.
    pub(crate) joined_parts: Joined,

    messages: u64,
    bytes: u64,
    sessions: u64,
}

impl Peers {
    /// Creates an empty table, whose slot 0 stays unused, because it stands for this node.
    pub(crate) fn new() -> Self {
        Self {
            slots: vec![None],
            by_instance: HashMap::default(),
            orphaned_groups: Vec::new(),
        }
    }

    /// Makes a slot for an unknown or forgotten instance.
    pub(crate) fn add(&mut self, instance: Instance, now: Time) -> Slot {
        let mut others = self.slots[1..].iter();
        let free = others.clone().position(Option::is_none);
        let before = others.position(|it| it.as_ref().is_some_and(|it| it.instance == instance));
        let slot = before.or(free).map_or(self.slots.len(), |it| it + 1);
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        let mut peer = PeerState::new(instance, now);
        if let Some(before) = self.slots[slot].take() {
            (peer.interest, peer.prefixes) = (before.interest, before.prefixes);
            peer.joined_parts = before.joined_parts;
        }
        self.slots[slot] = Some(peer);
        let slot = slot as Slot;
        self.by_instance.insert(instance, slot);
        slot
    }

    pub(crate) fn find(&self, instance: Instance) -> Option<Slot> {
        self.by_instance.get(&instance).copied()
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&PeerState> {
        self.slots.get(slot as usize)?.as_ref()
    }

    /// A peer whose slot was just found: slots stay valid until [`Peers::forget`].
    pub(crate) fn get_mut(&mut self, slot: Slot) -> &mut PeerState {
        self.slots[slot as usize]
            .as_mut()
            .expect("a slot is in use until its peer is removed")
    }

    pub(crate) fn by_instance(&mut self, instance: Instance) -> Option<&mut PeerState> {
        let slot = self.find(instance)?;
        self.slots[slot as usize].as_mut()
    }

    pub(crate) fn slots(&self) -> Vec<Slot> {
        let slots = self.slots.iter().enumerate();
        let used = slots.filter(|(_, peer)| peer.is_some());
        used.map(|(slot, _)| slot as Slot).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &PeerState> {
        self.slots.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut PeerState> {
        self.slots.iter_mut().flatten()
    }

    /// Processes whose session has not ended.
    pub(crate) fn members(&self) -> impl Iterator<Item = &PeerState> {
        self.iter().filter(|peer| !peer.ended)
    }

    /// Forgets a peer. If its process may still run, its own session can continue, and does not
    /// repeat what this node has acked: its subscriptions, and parts of a message. They stay
    /// until [`Peers::expire`].
    pub(crate) fn forget(&mut self, slot: Slot) {
        let peer = &mut self.slots[slot as usize];
        if let Some(forgotten) = peer {
            self.by_instance.remove(&forgotten.instance);
            peer.take_if(|it| it.standing == Standing::Gone);
        }
    }

    /// Removes forgotten processes whose sessions can no longer continue.
    pub(crate) fn expire(&mut self, can_continue: impl Fn(Instance) -> bool) {
        for slot in &mut self.slots {
            let is_known = |it: Instance| self.by_instance.contains_key(&it) || can_continue(it);
            slot.take_if(|it| !is_known(it.instance));
        }
    }

    /// Whether an owner can get messages: it is linked, and has a session. If the decision was
    /// wrong, receivers skip the duplicates from the next owner.
    pub(crate) fn is_usable(&self, instance: Instance, mesh: &Mesh) -> bool {
        let peer = self.find(instance).and_then(|slot| self.get(slot));
        mesh.is_linked(instance) && peer.is_some_and(|it| !it.ended)
    }

    /// Adds a peer's prefixes to the index that messages are matched against.
    pub(crate) fn index_interest(&mut self, slot: Slot, index: &mut PrefixIndex) {
        let peer = self.get_mut(slot);
        if !std::mem::replace(&mut peer.indexed, true) {
            for prefix in &peer.prefixes {
                index.insert(prefix, slot);
            }
        }
    }

    /// Removes a peer's prefixes from this index.
    pub(crate) fn unindex_interest(&mut self, slot: Slot, index: &mut PrefixIndex) {
        let peer = self.get_mut(slot);
        if std::mem::replace(&mut peer.indexed, false) {
            for prefix in &peer.prefixes {
                index.remove(prefix, slot);
            }
            let groups = peer.prefixes.iter().filter(|it| it.starts_with(GROUP));
            let groups: Vec<Vec<u8>> = groups.map(|it| it.to_vec()).collect();
            self.orphaned_groups.extend(groups);
        }
    }

    /// Replaces a peer's prefixes.
    pub(crate) fn replace_interest(
        &mut self,
        slot: Slot,
        prefixes: Prefixes,
        index: &mut PrefixIndex,
    ) {
        let peer = self.get_mut(slot);
        if peer.indexed {
            for prefix in peer.prefixes.difference(&prefixes) {
                index.remove(prefix, slot);
            }
            for prefix in prefixes.difference(&peer.prefixes) {
                index.insert(prefix, slot);
            }
        }
        peer.prefixes = prefixes;
    }

    /// Applies changes to a peer's prefixes.
    pub(crate) fn change_interest(
        &mut self,
        slot: Slot,
        changes: impl Iterator<Item = Change>,
        index: &mut PrefixIndex,
    ) {
        let peer = self.get_mut(slot);
        for (add, prefix) in changes {
            if peer.indexed && add {
                index.insert(&prefix, slot);
            } else if peer.indexed {
                index.remove(&prefix, slot);
            }
            if add {
                peer.prefixes.insert(prefix[..].into());
            } else {
                peer.prefixes.remove(&prefix[..]);
            }
        }
    }
}

impl PeerState {
    fn new(instance: Instance, now: Time) -> Self {
        Self {
            instance,
            record: Bytes::new(),
            standing: Standing::Unknown(now),
            refused: false,
            ended: true,
            prefixes: Prefixes::default(),
            interest: None,
            indexed: false,
            unknown_at_join: false,
            joined: false,
            answered: None,
            acked_interest: None,
            up: false,
            session: Session::new(0),
            due: Due::default(),
            outgoing: Outgoing::default(),
            progress_at: now,
            received_at: now,
            returned_at: now,
            taken_at: now,
            stalled: false,
            parked_bytes: 0,
            speed: Speed::Fast,
            told: Told::default(),
            accepted: false,
            ack_due: false,
            joined_parts: Joined::default(),
            messages: 0,
            bytes: 0,
            sessions: 0,
        }
    }

    /// Begins a new session with a greeting.
    pub(crate) fn begin(&mut self, epoch: u64, now: Time) {
        self.ended = false;
        self.session = Session::new(epoch);
        self.due = Due {
            greeting: true,
            pause: true,
            ..Due::default()
        };
        (self.progress_at, self.taken_at) = (now, now);
        self.stalled = false;
        self.told.repeat();
    }

    /// Ends the session. Returns the published messages that the peer's clients do not get.
    pub(crate) fn end(&mut self) -> Vec<(Vec<Bytes>, Tally)> {
        self.ended = true;
        self.due = Due::default();
        (self.answered, self.acked_interest) = (None, None);
        (self.unknown_at_join, self.joined, self.stalled) = (false, false, false);
        (self.parked_bytes, self.speed) = (0, Speed::Fast);
        let mut lost = Vec::new();
        for unacked in self.session.end() {
            if let OnAck::Published(tally) = unacked.on_ack {
                let body = match &*unacked.message {
                    Carried::Core(Message::Deliver(batch)) => batch.body.clone(),
                    _ => Vec::new(),
                };
                lost.push((body, tally));
            }
        }
        lost.extend(self.outgoing.end());
        lost
    }

    pub(crate) fn link_up(&mut self, now: Time) {
        self.up = true;
        self.refused = false;
        self.sessions += 1;
        (self.progress_at, self.taken_at) = (now, now);
        self.session.link_up();
    }

    /// Whether it has acked everything.
    pub(crate) fn has_taken_all(&self) -> bool {
        self.session.is_empty() && self.outgoing.is_empty()
    }

    /// The reason for dropped messages when there is no session.
    pub(crate) fn loss(&self) -> DropReason {
        match self.standing {
            Standing::Alive => DropReason::PassedOver,
            _ => DropReason::Unreachable,
        }
    }

    /// Whether to show it to users: it is alive, or may be.
    pub(crate) fn is_listed(&self) -> bool {
        matches!(self.standing, Standing::Alive | Standing::Unknown(_))
    }

    /// Whether the link to it is too slow for its messages.
    pub(crate) fn is_slow(&self) -> bool {
        matches!(self.speed, Speed::Slow(_) | Speed::Certain)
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
        self.messages += u64::from(header.messages);
        self.bytes += u64::from(header.length);
        let parked = may_park && addition.flight.is_some() && !is_droppable;
        addition.tally = Tally {
            parked: parked || is_droppable,
            excused: parked && self.standing == Standing::Dead,
            is_droppable,
            ..Tally::default()
        };
        self.parked_bytes += if parked { header.length as usize } else { 0 };
        let keeps_order = || has_named_clients(&self.prefixes);
        self.outgoing.add(addition, chunk, ranges, keeps_order);
    }

    /// Ends the open range of the last batch.
    pub(crate) fn close_batch(&mut self, chunk: &Bytes) {
        self.outgoing.close_batch(chunk);
    }

    /// Published messages that it has not acked.
    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        let sent = self.session.on_acks().filter_map(|it| match it {
            OnAck::Published(tally) => Some(tally),
            _ => None,
        });
        sent.chain(self.outgoing.tallies())
    }

    /// Mutable access to the unacked published messages, oldest first.
    pub(crate) fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        let sent = self.session.on_acks_mut().filter_map(|it| match it {
            OnAck::Published(tally) => Some(tally),
            _ => None,
        });
        sent.chain(self.outgoing.tallies_mut())
    }

    /// The peer is considered dead: answers to publishers no longer wait for it. Returns the
    /// flights for which this is new.
    pub(crate) fn excuse_batches(&mut self) -> Vec<Rc<Flight>> {
        let open = self.tallies_mut().filter(|tally| !tally.excused);
        let flights = open.flat_map(|tally| {
            tally.excused = true;
            tally.flights.clone()
        });
        flights.collect()
    }

    /// Copies waiting messages out of their buffers.
    pub(crate) fn compact(&mut self) {
        self.session.compact();
        self.outgoing.compact();
    }

    /// Counts requests, replies and tasks that were sent over its link.
    pub(crate) fn count_others(&mut self, given: Amount) {
        self.messages += given.messages;
        self.bytes += given.bytes;
    }

    pub(crate) fn stats(&self) -> PeerStats {
        PeerStats {
            instance: self.instance,
            up: self.up,
            messages: self.messages,
            bytes: self.bytes,
            pending_bytes: self.outgoing.bytes(),
            prefixes: self.prefixes.len(),
            sessions: self.sessions,
        }
    }
}

/// The nodes of a named client compare positions in the order of all publishers, so no message may
/// overtake another on its way to such a node.
pub(super) fn has_named_clients(prefixes: &Prefixes) -> bool {
    let mut later = prefixes.range::<[u8], _>((Included(CLIENT), Unbounded));
    later.next().is_some_and(|it| it.starts_with(CLIENT))
}
