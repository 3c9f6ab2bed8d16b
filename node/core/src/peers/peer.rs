//! One other process: its state, its signs of life, and the session to it.

use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::pool::Pool;

use super::Status;
use super::acks::{PendingAck, Urgency};
use super::liveness::Liveness;
use super::parts::Reassembly;
use super::session::Session;
use super::timers::UNKNOWN_MEMBER_TIMEOUT;
use crate::invariants::invariant;
use crate::mesh::{Awake, Instance, PeerState, Standing, Time, name_in};
use crate::stats::Amount;
use crate::wire::pubsub::KnownMember;
use crate::wire::{BadMessage, Carried, SessionEpoch, SessionSeq};

/// Another process, and this node's session to it.
///
/// Invariant: there are unacked messages for the peer only while the session lasts. New messages
/// are added only while the link to the peer is up, too.
#[derive(Debug)]
pub(crate) struct Peer {
    instance: Instance,
    /// The peer's gossip record, if that is known.
    record: Bytes,
    /// What gossip and the links say about the peer. It is copied from `Mesh`, to save a lookup for
    /// each message.
    state: PeerState,
    /// Since when the peer has been missing from gossip's list of nodes. `None` while it is listed.
    unknown_since: Option<Awake>,
    /// Whether the peer has left the mesh, or has been missing from gossip's list of nodes for too
    /// long.
    has_left: bool,
    /// Whether the peer was unreachable before gossip reported it dead. If so, a refused connection
    /// may be a network fault, and does not prove that the peer's process has ended.
    was_unreachable: bool,
    /// Whether the session to the peer began only because gossip reported the peer alive again, and
    /// no link has come up since.
    is_revived: bool,
    pending_ack: PendingAck,
    link_up_count: u64,
    given: Amount,
    liveness: Liveness,
    is_member: bool,
    session: Session,
    /// The parts that have arrived so far of a large message from the peer.
    parts: Reassembly,
}

impl Peer {
    /// Creates a peer that is not a member yet, and whose gossip record is unknown.
    pub(super) fn new(instance: Instance, now: Awake) -> Self {
        Self {
            instance,
            record: Bytes::new(),
            state: PeerState::default(),
            unknown_since: Some(now),
            has_left: false,
            was_unreachable: false,
            is_revived: false,
            pending_ack: PendingAck::default(),
            link_up_count: 0,
            given: Amount::default(),
            liveness: Liveness::new(now),
            is_member: false,
            session: Session::new(SessionEpoch::ZERO),
            parts: Reassembly::default(),
        }
    }

    /// Resets the state of a peer that returns after this node had given it up. The received parts
    /// of a large message stay, because the peer may continue with the next part.
    pub(super) fn renew(self, now: Awake) -> Self {
        Self {
            parts: self.parts,
            ..Self::new(self.instance, now)
        }
    }

    pub(crate) fn instance(&self) -> Instance {
        self.instance
    }

    pub(crate) fn state(&self) -> PeerState {
        self.state
    }

    pub(crate) fn status(&self) -> Status {
        Status {
            instance: self.instance,
            state: self.state,
            is_member: self.is_member,
            epoch: self.epoch(),
            is_stalled: self.liveness.is_stalled(),
            received_at: self.liveness.received_at(),
            returned_at: self.liveness.returned_at(),
            taken_at: self.liveness.taken_at(),
        }
    }

    /// How many times this node has established its outgoing link to the peer.
    pub(crate) fn link_up_count(&self) -> u64 {
        self.link_up_count
    }

    /// The number and bytes of the requests, replies and tasks that this node has sent to the peer
    /// so far.
    pub(crate) fn given(&self) -> Amount {
        self.given
    }

    pub(crate) fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    /// The number of this node's latest session to the peer. Each new session has a higher one.
    pub(crate) fn epoch(&self) -> SessionEpoch {
        self.session.epoch()
    }

    /// Whether there is a session to the peer.
    pub(crate) fn is_member(&self) -> bool {
        self.is_member
    }

    /// Whether this node has a session to the peer, and its link to the peer is up.
    pub(crate) fn is_linked(&self) -> bool {
        self.state.is_up() && self.is_member
    }

    /// Whether the peer is shown to users, which is the case unless it has left or is reported
    /// dead.
    pub(crate) fn is_listed(&self) -> bool {
        !self.has_left && self.state.standing() != Standing::Dead
    }

    /// Whether this node must keep its state for the peer: the peer has a session or a link, or
    /// gossip reports that it runs.
    pub(crate) fn is_needed(&self) -> bool {
        let runs = matches!(
            self.state.standing(),
            Standing::Alive | Standing::Unreachable
        );
        self.is_member || self.state.is_any_up() || runs
    }

    /// Whether the peer has no session, but has not left the mesh. A sign of life from such a peer
    /// begins a new session.
    pub(crate) fn may_return(&self) -> bool {
        !self.is_member && !self.has_left
    }

    /// Whether the peer's process has certainly ended. Gossip can report a death by mistake, so
    /// such a report counts only if the peer's address also refuses connections.
    pub(crate) fn has_certainly_ended(&self) -> bool {
        let may_run = self.was_unreachable || self.state.standing() == Standing::Alive;
        self.has_left || (self.state.is_closed() && !may_run)
    }

    /// Whether gossip has reported the dead peer as alive and then as dead again, while no link
    /// came up. This happens when the last refutation of a crashed process arrives long after the
    /// crash.
    pub(crate) fn is_dead_again(&self) -> bool {
        self.is_revived && self.state.standing() == Standing::Dead
    }

    /// Notes that gossip reports the peer as alive again after its session had ended. Until a link
    /// to or from the peer is up, that return counts as unconfirmed.
    pub(crate) fn note_revived(&mut self) {
        self.is_revived = !self.state.is_any_up();
    }

    /// Stores the peer's gossip record, which comes from gossip, another member or the peer itself.
    pub(crate) fn handle_record(&mut self, record: Bytes) {
        self.record = record;
    }

    pub(crate) fn name(&self) -> String {
        name_in(&self.record, self.instance)
    }

    pub(super) fn set_state(&mut self, state: PeerState) {
        self.state = state.after(self.state);
        self.is_revived &= !state.is_any_up();
        if state.standing() != Standing::Dead {
            self.was_unreachable = state.standing() == Standing::Unreachable;
        }
        if state.standing() != Standing::Unknown {
            self.unknown_since = None;
            self.has_left = state.standing() == Standing::Left;
        }
    }

    /// The peer's entry in the list of members that answers another node's greeting. `None` if the
    /// peer's gossip record is unknown or a newer process has replaced the peer, because the
    /// greeting node would wait for it in vain.
    pub(super) fn listing(&self, now: Awake) -> Option<KnownMember> {
        if self.record.is_empty() || self.state.is_replaced() {
            return None;
        }

        Some(KnownMember {
            instance: self.instance,
            record: self.record.to_vec(),
            silent_ms: self.liveness.silence(now).as_millis() as u32,
        })
    }

    /// Resumes the session over a new link that this node has dialed to the peer, and restarts the
    /// session's timeouts.
    pub(crate) fn handle_link_up(&mut self, now: Awake) {
        self.link_up_count += 1;
        self.liveness.restart(now);
        self.session.link_up();
    }

    /// Notes that the peer has accepted bytes from this node at the time `at`. The session's
    /// timeout counts from then.
    pub(crate) fn note_progress(&mut self, at: Awake) {
        self.liveness.note_progress(at);
    }

    /// Notes that something has arrived from the peer. Returns whether this ends a silence of at
    /// least `RETURN_AFTER_SILENCE`.
    pub(crate) fn note_received(&mut self, now: Awake) -> bool {
        self.liveness.note_received(now)
    }

    /// Updates whether the peer is stalled, and whether it counts as gone because gossip has not
    /// listed it for too long. `is_idle` says that no new message waits to be sent to the peer.
    pub(crate) fn check(&mut self, is_idle: bool, now: Awake) {
        if self.state.standing() == Standing::Unknown {
            let since = *self.unknown_since.get_or_insert(now);
            self.has_left |= now >= since + UNKNOWN_MEMBER_TIMEOUT;
        }
        if self.is_member {
            let is_up = self.state.is_up();
            let has_acked_all = is_idle && self.session.is_empty();
            self.liveness.check_stall(is_up, has_acked_all, now);
        }
    }

    pub(super) fn begin_session(&mut self, epoch: SessionEpoch, now: Awake) {
        invariant(
            "a session begins only after the previous session has ended",
            || !self.is_member && self.session.is_empty(),
        );
        invariant("each session has a higher epoch", || epoch > self.epoch());
        self.is_member = true;
        self.session = Session::new(epoch);
        self.liveness.restart(now);
    }

    /// Ends the session to the peer. Returns the unacked messages, which count as lost, with their
    /// sequence numbers.
    pub(crate) fn end_session(&mut self) -> Vec<(SessionSeq, Rc<Carried>)> {
        invariant("a session ends once", || self.is_member);
        self.is_member = false;
        self.liveness.end_stall();
        self.session.end()
    }

    /// Takes the next message that must go to the peer before any new one. That is the opening
    /// message of a new link, a resend of an unacked message, or a request for an ack.
    pub(crate) fn take_resend(&mut self, now: Time) -> Option<Rc<Carried>> {
        if !self.is_linked() {
            return None;
        }

        self.session.take_resend(now)
    }

    /// Adds a message to the session, and returns it for the link to send now. With `is_awaited`,
    /// the peer is asked to ack it at once. Returns `None` if the peer has no session or no link.
    pub(crate) fn number(
        &mut self,
        message: Carried,

        is_awaited: bool,
        now: Time,
    ) -> Option<Rc<Carried>> {
        if !self.is_linked() {
            return None;
        }

        Some(self.session.push(message, is_awaited, now))
    }

    /// Schedules a request that the peer ack all sent messages. Returns whether the caller must
    /// wake the link to send that request.
    pub(crate) fn request_ack(&mut self) -> bool {
        self.session.request_ack()
    }

    /// Schedules a request for an ack, unless this node has asked recently. So sent messages are
    /// acked even if no more follow. Returns whether the caller must wake the link to send the
    /// request.
    pub(crate) fn request_ack_if_late(&mut self, now: Time) -> bool {
        self.session.request_ack_if_late(now)
    }

    /// Removes the messages that the peer has acked, up to the sequence number `number`. Returns
    /// the sequence number of the first removed message. Also returns, for each one, the time
    /// between sending it and asking for its ack.
    pub(crate) fn take_acked(
        &mut self,
        epoch: SessionEpoch,
        number: SessionSeq,
        now: Awake,
    ) -> (SessionSeq, Vec<Time>) {
        self.liveness.restart(now);
        self.liveness.end_stall();
        self.session.take_acked(epoch, number)
    }

    /// Discards the unacked messages of services, queues and last values, because other nodes take
    /// over the work of this peer. Published messages stay in the session.
    pub(crate) fn discard_requests_and_copies(&mut self) {
        self.session.discard_requests_and_copies();
    }

    pub(crate) fn unacked(&self) -> impl Iterator<Item = &Carried> {
        self.session.messages()
    }

    /// The sequence number that the next new message gets.
    pub(crate) fn next_number(&self) -> SessionSeq {
        self.session.next_number()
    }

    /// Copies unacked messages out of their large read buffers, so that the buffers can be freed.
    pub(crate) fn compact(&mut self) {
        self.session.compact();
    }

    /// Adds requests, replies or tasks to the statistics of what this node has sent to the peer.
    pub(crate) fn count_given(&mut self, messages: u64, bytes: u64) {
        self.given.add(messages, bytes as usize);
    }

    /// Notes that this node must send the peer an ack. Returns `true` if the ack has become more
    /// urgent, so that the caller must notify the driver.
    pub(crate) fn schedule_ack(&mut self, urgency: Urgency, now: Time) -> bool {
        self.state.is_accepted() && self.pending_ack.add(urgency, now)
    }

    /// How soon this node must send the peer an ack; `None` if there is nothing to ack.
    pub(crate) fn pending_ack_urgency(&self) -> Option<Urgency> {
        self.pending_ack
            .urgency()
            .filter(|_| self.state.is_accepted())
    }

    pub(super) fn take_pending_ack(&mut self, now: Time) -> bool {
        let was_pending = self.pending_ack.take(now);
        was_pending && self.state.is_accepted()
    }

    pub(super) fn drop_pending_ack(&mut self) {
        self.pending_ack.clear();
    }

    /// Collects the parts of a large message from the peer, and returns that message when its last
    /// part arrives. A `message` that is not a part is returned unchanged.
    pub(super) fn join_parts(
        &mut self,
        message: Carried,
        pool: &mut Pool,
    ) -> Result<Option<Carried>, BadMessage> {
        match message {
            Carried::PubSub(message) => Ok(self.parts.whole(message, pool)?.map(Carried::PubSub)),
            Carried::Session(_) => Err(BadMessage::Direction),
            other => Ok(Some(other)),
        }
    }

    pub(super) fn drop_parts(&mut self) {
        self.parts = Reassembly::default();
    }
}
