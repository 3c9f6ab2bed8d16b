//! The sessions to and from each other process, which carry the messages of all patterns.
//!
//! There are two links between two nodes. Each node sends its messages over the link that it
//! dialed. It receives and acks the peer's messages over the other link.
//!
//! Every process whose session has not ended is a member, whatever gossip reports. Gossip can
//! report a death by mistake, and such a mistake must not lose messages.

mod acks;
mod incoming;
mod liveness;
mod parts;
mod peer;
mod session;
mod status;
mod timers;
mod transfer;

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::pool::{POOL_BYTES, Pool};

pub use self::acks::Urgency;
use self::incoming::Incoming;
pub(crate) use self::parts::{WHOLE_BYTES, split_message};
use self::peer::Peer;
pub(crate) use self::status::Status;
pub(crate) use self::timers::SESSION_TIMEOUT;
pub(crate) use self::timers::{
    CLEAN_UP_EVERY, GONE_PEER_REMEMBERED_FOR, RETURN_AFTER_SILENCE, STALLED_AFTER, TICK,
};
pub use self::transfer::Ack;
use crate::invariants::invariant;
use crate::mesh::{Awake, Instance, Mesh, Time, mix};
use crate::wire::pubsub::KnownMember;
use crate::wire::sessions::Message;
use crate::wire::{BadMessage, Carried, SessionEpoch, SessionSeq};

/// Index of a node in the peer table; 0 is this node itself.
pub(crate) type Slot = u32;

/// The epochs (session numbers) of the two sessions between this node and a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs {
    outgoing: SessionEpoch,
    incoming: SessionEpoch,
}

/// The table of all peers, with the sessions to and from each. The core owns it.
///
/// Invariant: a process has at most one entry. Each session that this node begins has a higher
/// epoch (session number) than all before.
#[derive(Debug)]
pub struct Sessions {
    /// The table of peers, indexed by [`Slot`]. A process that may still run keeps its entry for a
    /// while after [`Sessions::forget`].
    slots: Vec<Option<Peer>>,
    by_instance: HashMap<Instance, Slot, FixedState>,
    /// For each process, up to which sequence number this node has received its messages. This
    /// outlasts the process's entry in the peer table, so that duplicates are recognised if it
    /// returns.
    incoming: HashMap<Instance, Incoming, FixedState>,
    own_record: Bytes,
    /// The epoch (session number) of the last session that this node began, to any peer.
    epoch: SessionEpoch,
    /// Spare buffers for joining the parts of large messages.
    pool: Pool,
}

/// The result of receiving one message in a peer's session.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "a box would cost each message an allocation"
)]
pub enum Arrival {
    /// The peer has begun a new session. Messages of its previous session may be lost.
    Began,
    /// The peer has announced its next sequence number in the current session. It does so on a new
    /// link, and to ask for an ack.
    Resumed,
    /// The message was received before.
    Duplicate,
    /// A part of a large message has arrived, and more parts follow.
    Part,
    /// A new and complete message, which the caller must process.
    Whole(Carried),
}

impl Sessions {
    /// Creates a table without peers. A fraction of `node_budget`, in bytes, limits the spare
    /// buffers for reassembling large messages.
    pub fn new(node_budget: usize) -> Self {
        Self {
            slots: vec![None],
            by_instance: HashMap::default(),
            incoming: HashMap::default(),
            own_record: Bytes::new(),
            epoch: SessionEpoch::ZERO,
            pool: Pool::new(POOL_BYTES.min(node_budget / 8)),
        }
    }

    /// Adds a process to the peer table, and returns its index there. A returning process gets its
    /// former entry, if that still exists.
    pub(crate) fn add(&mut self, instance: Instance, mesh: &Mesh, now: Time) -> Slot {
        let mut others = self.slots[1..].iter();
        let now = mesh.awake_time(now);
        let free = others.clone().position(Option::is_none);
        let former = others.position(|entry| {
            entry
                .as_ref()
                .is_some_and(|peer| peer.instance() == instance)
        });
        let slot = match former.or(free) {
            // The search has skipped slot 0, which stands for this node.
            Some(position) => position + 1,
            None => self.slots.len(),
        };
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        self.slots[slot] = Some(match self.slots[slot].take() {
            Some(before) => before.renew(now),
            None => Peer::new(instance, now),
        });

        let slot = slot as Slot;
        self.get_mut(slot).set_state(mesh.state_of(instance));
        self.by_instance.insert(instance, slot);
        invariant("a process has one slot", || {
            self.iter().filter(|it| it.instance() == instance).count() == 1
        });
        slot
    }

    pub(crate) fn find(&self, instance: Instance) -> Option<Slot> {
        self.by_instance.get(&instance).copied()
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&Peer> {
        self.slots.get(slot as usize)?.as_ref()
    }

    /// The peer at this index of the peer table. Panics if there is none. An index stays valid at
    /// least until [`Sessions::forget`].
    pub(crate) fn get_mut(&mut self, slot: Slot) -> &mut Peer {
        self.slots[slot as usize]
            .as_mut()
            .expect("a slot is in use until its peer is removed")
    }

    pub(crate) fn by_instance(&self, instance: Instance) -> Option<&Peer> {
        self.get(self.find(instance)?)
    }

    pub(crate) fn by_instance_mut(&mut self, instance: Instance) -> Option<&mut Peer> {
        let slot = self.find(instance)?;
        self.slots[slot as usize].as_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.slots.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.slots.iter_mut().flatten()
    }

    /// Processes whose session has not ended.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Peer> {
        self.iter().filter(|peer| peer.is_member())
    }

    /// Removes a peer whose session has ended from the lookup by instance.
    ///
    /// If the peer may still run, its table entry stays until [`Sessions::expire`]. The peer could
    /// continue its own session to this node, and would not resend the subscriptions and message
    /// parts that this node has acked.
    pub(crate) fn forget(&mut self, slot: Slot) {
        let peer = &mut self.slots[slot as usize];
        if let Some(forgotten) = peer {
            invariant("a member is never forgotten", || !forgotten.is_member());
            self.by_instance.remove(&forgotten.instance());
            peer.take_if(|it| !it.may_return());
        }
    }

    /// Frees the remaining state of the peers that were passed to [`Sessions::forget`]. A peer's
    /// state stays if `can_continue` says that it may still resume its session to this node.
    pub(crate) fn expire(&mut self, can_continue: impl Fn(Instance) -> bool) {
        let is_known = |it: Instance| self.by_instance.contains_key(&it) || can_continue(it);
        self.incoming.retain(|it, _| is_known(*it));
        for slot in &mut self.slots {
            slot.take_if(|it| !is_known(it.instance()));
        }
    }

    /// Copies the state of each peer from the mesh.
    pub fn handle_mesh(&mut self, mesh: &Mesh) {
        for peer in self.iter_mut() {
            peer.set_state(mesh.state_of(peer.instance()));
        }
    }

    pub(crate) fn set_own_record(&mut self, record: Bytes) {
        self.own_record = record;
    }

    /// The gossip record of this node.
    pub(crate) fn own_record(&self) -> &[u8] {
        &self.own_record
    }

    /// A hash of the instances of all members, including this node. By comparing it, two nodes
    /// check that they know the same members without exchanging lists.
    pub(crate) fn digest(&self, me: Instance) -> u64 {
        self.members()
            .map(Peer::instance)
            .chain([me])
            .fold(0, |sum, it| sum.wrapping_add(mix(it.0)))
    }

    /// Lists all members except `requester`, for the answer to its greeting.
    pub(crate) fn list_for(&self, requester: Instance, now: Awake) -> Vec<KnownMember> {
        let others = self.members().filter(|it| it.instance() != requester);
        others.filter_map(|it| it.listing(now)).collect()
    }

    /// Begins a session to a peer, which makes it a member.
    pub(crate) fn begin_session(&mut self, slot: Slot, now: Awake) {
        self.epoch += 1;
        let epoch = self.epoch;
        self.get_mut(slot).begin_session(epoch, now);
    }

    /// Prepares to receive a peer's messages over a new link that the peer has dialed.
    pub(crate) fn handle_accepted(&mut self, slot: Slot) {
        let peer = self.get_mut(slot);
        // Forget the ack that was due on the old link. The driver is notified only when an ack
        // becomes more urgent, so a leftover ack would suppress that notification for the new link.
        peer.drop_pending_ack();
        let instance = peer.instance();
        self.incoming.entry(instance).or_default().link_up();
    }

    /// Processes a message in a peer's session to this node. Detects the start of a session and
    /// duplicates, and reassembles large messages from their parts.
    fn accept(&mut self, slot: Slot, message: Carried) -> Result<Arrival, BadMessage> {
        let instance = self.get_mut(slot).instance();
        let incoming = self.incoming.entry(instance).or_default();
        if let Carried::Session(Message::Begin { epoch, next }) = message {
            if !incoming.begin(epoch, next)? {
                return Ok(Arrival::Resumed);
            }
            self.get_mut(slot).drop_parts();
            return Ok(Arrival::Began);
        }
        if !incoming.is_new()? {
            return Ok(Arrival::Duplicate);
        }
        let peer = self.slots[slot as usize].as_mut().expect("it was found");
        let whole = peer.join_parts(message, &mut self.pool)?;
        Ok(whole.map_or(Arrival::Part, Arrival::Whole))
    }

    /// The epoch (session number) of a peer's session to this node, and the sequence number of the
    /// last message received in it.
    fn accepted_from(&self, instance: Instance) -> (SessionEpoch, SessionSeq) {
        self.incoming
            .get(&instance)
            .map_or((SessionEpoch::ZERO, SessionSeq::ZERO), Incoming::up_to)
    }

    pub(crate) fn pooled_bytes(&self) -> usize {
        self.pool.bytes()
    }

    /// Whether there is a session to a process.
    pub fn has_member(&self, instance: Instance) -> bool {
        self.by_instance(instance).is_some_and(Peer::is_member)
    }

    /// Whether there is a session to a peer, and a link for that session.
    pub fn is_linked(&self, peer: Instance) -> bool {
        self.by_instance(peer).is_some_and(Peer::is_linked)
    }

    /// The unacked messages to all peers whose link is up, or down only briefly. These peers will
    /// not treat the messages as old, as they would after a cut.
    pub(crate) fn in_transit(&self) -> impl Iterator<Item = &Carried> {
        self.iter()
            .filter(|it| it.state().is_up() || it.state().is_linked())
            .flat_map(Peer::unacked)
    }

    /// The peers to which this node has a session, including those that gossip reports as dead and
    /// that may return.
    pub(crate) fn member_instances(&self) -> impl Iterator<Item = Instance> {
        self.members().map(Peer::instance)
    }

    /// The epochs of the sessions to and from a peer. `None` if the peer is not a member.
    pub(crate) fn epochs_of(&self, instance: Instance) -> Option<Epochs> {
        let member = self.by_instance(instance).filter(|it| it.is_member())?;
        let (incoming, _) = self.accepted_from(instance);

        Some(Epochs {
            outgoing: member.epoch(),
            incoming,
        })
    }

    /// Whether a peer has yet to ack any message.
    pub fn has_unacked(&self, instance: Instance) -> bool {
        self.unacked_by(instance).next().is_some()
    }

    /// The messages that a peer has not acked.
    pub(crate) fn unacked_by(&self, instance: Instance) -> impl Iterator<Item = &Carried> {
        let peer = self.by_instance(instance);
        peer.into_iter().flat_map(Peer::unacked)
    }
}
