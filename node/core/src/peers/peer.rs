//! One other process: its state, its signs of life, and the session to it.

use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::pool::Pool;

use super::Status;
use super::acks::{Owed, Urgency};
use super::liveness::Liveness;
use super::parts::Joined;
use super::session::Session;
use super::timers::UNKNOWN_MEMBER_TIMEOUT;
use crate::invariants::invariant;
use crate::mesh::{Awake, Instance, PeerState, Standing, Time};
use crate::stats::Amount;
use crate::wire::pubsub::KnownMember;
use crate::wire::{BadMessage, Carried, SessionEpoch, SessionSeq};

/// One peer.
///
/// Invariant: only a member has unacked messages, and only a member with a link gets new ones.
#[derive(Debug)]
pub(crate) struct Peer {
    instance: Instance,
    /// The peer's gossip record, if that is known.
    record: Bytes,
    /// The peer's state, copied from the mesh so that messages need no lookup there.
    state: PeerState,
    /// Since when gossip has not known the peer.
    unknown_since: Option<Awake>,
    /// The peer has left the mesh, or gossip has not known it for too long.
    has_left: bool,
    /// The peer was unreachable before its reported death, so a refused connection does not prove
    /// that it has ended.
    was_unreachable: bool,
    /// The session began because gossip revoked the peer's death, and no link has come up since.
    is_revived: bool,
    owed: Owed,
    times_up: u64,
    given: Amount,
    liveness: Liveness,
    is_member: bool,
    session: Session,
    /// The received parts of a large message.
    parts: Joined,
}

impl Peer {
    pub(super) fn new(instance: Instance, now: Awake) -> Self {
        Self {
            instance,
            record: Bytes::new(),
            state: PeerState::default(),
            unknown_since: Some(now),
            has_left: false,
            was_unreachable: false,
            is_revived: false,
            owed: Owed::default(),
            times_up: 0,
            given: Amount::default(),
            liveness: Liveness::new(now),
            is_member: false,
            session: Session::new(SessionEpoch::ZERO),
            parts: Joined::default(),
        }
    }

    /// Resets the state of a forgotten peer that has returned. The received parts of a large
    /// message stay, because the peer may continue with the next part.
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

    /// How often the dialed link came up.
    pub(crate) fn times_up(&self) -> u64 {
        self.times_up
    }

    /// The total of the requests, replies and tasks that were given to the link to the peer.
    pub(crate) fn given(&self) -> Amount {
        self.given
    }

    pub(crate) fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    /// The epoch of the session to the peer.
    pub(crate) fn epoch(&self) -> SessionEpoch {
        self.session.epoch()
    }

    /// Whether there is a session to the peer.
    pub(crate) fn is_member(&self) -> bool {
        self.is_member
    }

    /// Whether there is a session, and a link for it.
    pub(crate) fn is_linked(&self) -> bool {
        self.state.is_up() && self.is_member
    }

    /// Whether to show the peer to users: it is alive, or may be.
    pub(crate) fn is_listed(&self) -> bool {
        !self.has_left && self.state.standing() != Standing::Dead
    }

    /// Whether the peer has a session or a link, or gossip reports that it runs.
    pub(crate) fn is_needed(&self) -> bool {
        let runs = matches!(
            self.state.standing(),
            Standing::Alive | Standing::Unreachable
        );
        self.is_member || self.state.is_any_up() || runs
    }

    /// Whether a sign of life begins a new session.
    pub(crate) fn may_return(&self) -> bool {
        !self.is_member && !self.has_left
    }

    /// Whether the peer's process has ended. A reported death may be wrong, so it only counts if
    /// the process's address refuses connections.
    pub(crate) fn has_certainly_ended(&self) -> bool {
        let may_run = self.was_unreachable || self.state.standing() == Standing::Alive;
        self.has_left || self.state.is_closed() && !may_run
    }

    /// Whether gossip has revived the peer and then reported it dead again, with no link in
    /// between. The last refutation of a crashed process can arrive long after its death.
    pub(crate) fn is_dead_again(&self) -> bool {
        self.is_revived && self.state.standing() == Standing::Dead
    }

    /// Gossip reports that the peer is alive, after its last session had ended.
    pub(crate) fn note_revived(&mut self) {
        self.is_revived = !self.state.is_any_up();
    }

    /// Stores the peer's gossip record, which comes from gossip, another member or the peer itself.
    pub(crate) fn handle_record(&mut self, record: Bytes) {
        self.record = record;
    }

    pub(super) fn set_state(&mut self, state: PeerState) {
        self.state = state.after(self.state);
        self.is_revived &= !state.is_any_up();
        if state.standing() != Standing::Dead {
            self.was_unreachable = state.standing() == Standing::Unreachable;
        }
        if state.standing() != Standing::Unknown {
            (self.unknown_since, self.has_left) = (None, state.standing() == Standing::Left);
        }
    }

    /// Describes the peer for another member. Returns `None` if its gossip record is unknown, or if
    /// a newer process has replaced it: the other member would wait for it in vain.
    pub(super) fn listing(&self, now: Awake) -> Option<KnownMember> {
        (!self.record.is_empty() && !self.state.is_replaced()).then(|| KnownMember {
            instance: self.instance,
            record: self.record.to_vec(),
            silent_ms: self.liveness.silence(now).as_millis() as u32,
        })
    }

    /// The link that this node dialed is up.
    pub(crate) fn handle_link_up(&mut self, now: Awake) {
        self.times_up += 1;
        self.liveness.restart(now);
        self.session.link_up();
    }

    /// The peer has accepted bytes at this time.
    pub(crate) fn note_progress(&mut self, at: Awake) {
        self.liveness.note_progress(at);
    }

    /// The peer has sent something. Returns whether it was silent before.
    pub(crate) fn note_received(&mut self, now: Awake) -> bool {
        self.liveness.note_received(now)
    }

    /// Checks whether the peer has gone or is stalled. `is_idle` says that no new message waits to
    /// be sent to the peer.
    pub(crate) fn check(&mut self, is_idle: bool, now: Awake) {
        if self.state.standing() == Standing::Unknown {
            let since = *self.unknown_since.get_or_insert(now);
            self.has_left |= now >= since + UNKNOWN_MEMBER_TIMEOUT;
        }
        if self.is_member {
            let (is_up, has_acked_all) = (self.state.is_up(), is_idle && self.session.is_empty());
            self.liveness.check_stall(is_up, has_acked_all, now);
        }
    }

    pub(super) fn begin_session(&mut self, epoch: SessionEpoch, now: Awake) {
        invariant(
            "a session begins only after the previous session has ended",
            || !self.is_member && self.session.is_empty(),
        );
        invariant("each session has a higher epoch", || epoch > self.epoch());
        (self.is_member, self.session) = (true, Session::new(epoch));
        self.liveness.restart(now);
    }

    /// Ends the session. Returns the lost messages.
    pub(crate) fn end_session(&mut self) -> Vec<(SessionSeq, Rc<Carried>)> {
        invariant("a session ends once", || self.is_member);
        self.is_member = false;
        self.liveness.end_stall();
        self.session.end()
    }

    /// The next message that the link has to carry before new ones.
    pub(crate) fn take_resend(&mut self, now: Time) -> Option<Rc<Carried>> {
        self.is_linked().then(|| self.session.take_resend(now))?
    }

    /// Adds a message to the session, to be sent now. With `is_awaited`, its ack is needed at
    /// once.
    pub(crate) fn number(
        &mut self,
        message: Carried,

        is_awaited: bool,
        now: Time,
    ) -> Option<Rc<Carried>> {
        self.is_linked()
            .then(|| self.session.push(message, is_awaited, now))
    }

    /// Asks for the ack of all sent messages. Returns whether the link must be woken.
    pub(crate) fn hurry(&mut self) -> bool {
        self.session.hurry()
    }

    /// Asks for an ack, unless this node has asked lately. This covers the last messages before an
    /// idle time. Returns whether the link must be woken.
    pub(crate) fn hurry_if_late(&mut self, now: Time) -> bool {
        self.session.hurry_if_late(now)
    }

    /// Removes the messages that the peer has acked, up to `number`. Returns the sequence number of
    /// the first, and for each message how long this node waited before it asked for the ack.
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

    /// Removes unacked messages about requests, tasks and copies of last values from the session,
    /// because other nodes take over that work.
    pub(crate) fn forget_others(&mut self) {
        self.session.forget_others();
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

    /// Counts clients' messages that were given to the peer's link.
    pub(crate) fn count_given(&mut self, messages: u64, bytes: u64) {
        self.given.add(messages, bytes as usize);
    }

    /// Notes that this node owes the peer an ack. Returns whether the link must be woken.
    pub(crate) fn schedule_ack(&mut self, urgency: Urgency, now: Time) -> bool {
        self.state.is_accepted() && self.owed.add(urgency, now)
    }

    /// How soon this node must send the peer an ack; `None` if there is nothing to ack.
    pub(crate) fn owed_ack(&self) -> Option<Urgency> {
        self.owed.urgency().filter(|_| self.state.is_accepted())
    }

    pub(super) fn take_owed_ack(&mut self, now: Time) -> bool {
        self.owed.take(now) && self.state.is_accepted()
    }

    pub(super) fn drop_owed_ack(&mut self) {
        self.owed.clear();
    }

    /// Returns a message once all its parts have arrived.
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
        self.parts = Joined::default();
    }
}
