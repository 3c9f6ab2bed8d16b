//! The members of the mesh, and what they report to each other about themselves and their
//! subscriptions.
//!
//! Every process whose session has not ended is a member, whatever gossip reports: it can report a
//! death by mistake, and then no message may be lost. A starting node greets every member that it
//! learns about. Each answers with its subscriptions and the members that it knows. When all have
//! answered, every member knows the new node's subscriptions, and it knows theirs.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use super::joining::Joining;
use super::outgoing::OnAck;
use super::{Slot, Standing, pace};
use crate::mesh::{Instance, Time, Topology};
use crate::names::MAX_PREFIX_BYTES;
use crate::output::{Inner, Output};
use crate::pubsub::DropReason;
use crate::pubsub::context::Context;
use crate::pubsub::interest::Interest;
use crate::pubsub::publish::in_flight::InFlight;
use crate::pubsub::subscribers::blocked::Blocked;
use crate::wire::BadMessage;
use crate::wire::pubsub::{Change, KnownMember, Message};

/// A session ends when its peer has accepted nothing for this long. A silent link is closed after 4
/// s, and dialing again takes up to 3 s. On a bad network there must be time for several attempts.
const SILENCE: Time = Time::from_secs(20);

/// A node that has accepted nothing for this long is stalled: publishers no longer wait for it, as
/// long as there is memory for its messages.
const STALL: Time = Time::from_millis(500);

/// If another member names a node that gossip does not know, gossip is notified at once and
/// publishes a view every second. If no view contains the node by then, a newer process has
/// replaced it. Until then it counts as a member, and no subscription becomes ready.
const UNKNOWN_MEMBER_TIMEOUT: Time = Time::from_secs(6);

/// How many finished records one message reports at most.
const MOST_DONE: usize = 4096;

/// Starts and ends the sessions to other nodes, and exchanges subscriptions with them.
#[derive(Debug)]
pub(crate) struct Members {
    topology: Topology,
    pub(crate) joining: Joining,
    /// The epoch of the last session that began.
    epoch: u64,
    /// Processes whose session has ended since [`Members::take_ended`].
    ended: Vec<Instance>,
}

impl Members {
    pub(crate) fn new(topology: Topology) -> Self {
        Self {
            topology,
            joining: Joining::default(),
            epoch: 0,
            ended: Vec::new(),
        }
    }

    /// Membership has changed.
    pub(crate) fn handle_topology(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        topology: Topology,
    ) {
        for peer in &topology.peers {
            let slot = self.meet(context, in_flight, peer.instance);
            let known = context.peers.get_mut(slot);
            known.record = peer.record.clone();
            known.standing = Standing::Alive;
        }
        context.ring = Arc::clone(&topology.ring);
        self.topology = topology;
        for slot in context.peers.slots() {
            let peer = context.peers.get_mut(slot);
            let now = context.now;
            peer.standing = self.topology.standing_of(peer.instance, peer.standing, now);
            self.review(context, in_flight, slot);
        }
        in_flight.revise_all(context);
    }

    /// The slot of a process. A new process becomes a member and is greeted.
    pub(crate) fn meet(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        instance: Instance,
    ) -> Slot {
        context.peers.find(instance).unwrap_or_else(|| {
            let slot = context.peers.add(instance, context.now);
            self.begin_session(context, in_flight, slot);
            slot
        })
    }

    /// A peer is alive. If it has no session, a new one begins.
    pub(crate) fn revive(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        if peer.ended && peer.standing != Standing::Gone {
            self.begin_session(context, in_flight, slot);
        }
    }

    fn begin_session(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        self.epoch += 1;
        self.joining.handle_member();
        let peer = context.peers.get_mut(slot);
        peer.begin(self.epoch, context.now);
        let instance = peer.instance;
        context.peers.index_interest(slot, &mut context.nodes);
        context
            .outputs
            .push_back(Output::Inner(Inner::Began(instance)));
        context.outputs.push_back(Output::Link(instance));
        in_flight.handle_session(instance);
        context.refresh.handle_session(instance, &context.ring);
    }

    /// Ends the session to a process that is gone. A reported death may be wrong, so it only counts
    /// if the process's address refuses connections.
    pub(crate) fn review(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        if peer.is_gone() && !peer.ended {
            self.end_session(context, in_flight, slot);
        }
        context.forget_if_unused(slot);
    }

    /// Ends a session. Messages that the process has not acked are dropped and counted.
    fn end_session(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let peer = context.peers.get_mut(slot);
        let (instance, is_gone, reason) = (peer.instance, peer.is_gone(), peer.loss());
        let lost = peer.end();
        if is_gone {
            context.peers.unindex_interest(slot, &mut context.nodes);
        } else {
            // Its clients may be alive and miss messages, so this is reported.
            context.outputs.push_back(Output::PassedOver(instance));
        }
        for (body, tally) in lost {
            context.count_lost(&body, &tally, reason);
            for flight in &tally.flights {
                match reason {
                    DropReason::PassedOver => flight.miss(),
                    _ => flight.lose(),
                }
            }
            in_flight.release_batch(context, tally);
        }
        context.hold_publishers(slot, BTreeSet::new(), false);
        in_flight.revise_all(context);
        self.joining.check_answers(context);
        self.ended.push(instance);
    }

    /// Processes whose session has ended since the last call.
    pub(crate) fn take_ended(&mut self) -> Vec<Instance> {
        std::mem::take(&mut self.ended)
    }

    /// Ends sessions to peers that are gone or silent. Before that, lets publishers continue
    /// without stalled peers.
    pub(crate) fn check_sessions(&mut self, context: &mut Context, in_flight: &mut InFlight) {
        for slot in context.peers.slots() {
            self.check_session(context, in_flight, slot);
            self.review(context, in_flight, slot);
        }
        if context.peers.iter().any(|peer| peer.stalled && !peer.ended) {
            in_flight.park(context, context.now.saturating_sub(STALL), |_, _| true);
        }
    }

    fn check_session(&mut self, context: &mut Context, in_flight: &mut InFlight, slot: Slot) {
        let now = context.now;
        let peer = context.peers.get_mut(slot);
        if let Standing::Unknown(since) = peer.standing
            && now.saturating_sub(since) >= UNKNOWN_MEMBER_TIMEOUT
        {
            peer.standing = Standing::Gone;
        }
        if peer.ended {
            return;
        }
        if peer.has_taken_all() {
            peer.taken_at = now;
        }
        peer.stalled = !peer.up || now.saturating_sub(peer.taken_at) >= STALL;
        let is_silent = now.saturating_sub(peer.progress_at) >= SILENCE;
        let is_dead = peer.standing == Standing::Dead;
        let is_parked = !peer.stalled || park(context, slot);
        // A node that is probably dead must not slow publishers down.
        if is_silent || is_dead && !is_parked {
            self.end_session(context, in_flight, slot);
        } else if is_dead {
            let flights = context.peers.get_mut(slot).excuse_batches();
            in_flight.excuse(context, flights);
        }
    }

    /// The next message about members and subscriptions for a peer. These go before published
    /// messages.
    pub(crate) fn next_due(
        &self,
        context: &mut Context,
        interest: &mut Interest,
        blocked: &Blocked,
        slot: Slot,
    ) -> Option<(Message, OnAck)> {
        let peer = context.peers.get_mut(slot);
        let (instance, due) = (peer.instance, &mut peer.due);
        if due.take_greeting() {
            return Some(self.greeting_for(context, interest, slot));
        }
        if let Some((version, changes)) = due.take_changes(interest.version()) {
            let message = Message::Interest { version, changes };
            return Some((message, OnAck::Interest(version)));
        }
        if let Some(version) = due.answer.take() {
            return Some((answer_for(context, slot, version), OnAck::Other));
        }
        if !due.done.is_empty() {
            let count = due.done.len().min(MOST_DONE);
            let records = due.done.drain(..count).collect();
            return Some((Message::Done { records }, OnAck::Other));
        }
        if !due.merged.is_empty() && context.mesh.speaks_12(instance) {
            let partitions = std::mem::take(&mut due.merged);
            return Some((Message::Merged(partitions), OnAck::Other));
        }
        let is_due = std::mem::take(&mut due.pause);
        let pause = is_due.then(|| blocked.pause_for(instance));
        Some((
            pause.or_else(|| pace::next_due(context, slot))?,
            OnAck::Other,
        ))
    }

    /// A greeting with all subscriptions of this node, which the peer has to answer.
    fn greeting_for(
        &self,
        context: &mut Context,
        interest: &mut Interest,
        slot: Slot,
    ) -> (Message, OnAck) {
        let version = interest.version();
        let message = Message::Greeting {
            record: self.topology.record.to_vec(),
            version,
            knows: context.peers.get_mut(slot).interest.is_some(),
            prefixes: interest.snapshot(),
        };
        (message, OnAck::Interest(version))
    }

    /// A message about a peer itself, its subscriptions or the members that it knows.
    pub(crate) fn handle_message(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        message: Message,
    ) -> Result<(), BadMessage> {
        match message {
            Message::Greeting {
                record,
                version,
                knows,
                prefixes,
            } => take_greeting(context, slot, record, version, knows, prefixes),
            Message::Interest { version, changes } => take_changes(context, slot, version, changes),
            Message::Answer {
                version,
                joined,
                members,
            } => self.take_answer(context, in_flight, slot, version, joined, members),
            _ => return Err(BadMessage::Direction),
        }
        Ok(())
    }

    fn take_answer(
        &mut self,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        version: u64,
        joined: bool,
        members: Vec<KnownMember>,
    ) {
        let now = context.now;
        let peer = context.peers.get_mut(slot);
        peer.answered = peer.answered.max(Some(version));
        peer.joined = joined;
        for member in members {
            let instance = member.instance;
            let unknown = Standing::Unknown(now);
            let standing = self.topology.standing_of(instance, unknown, now);
            let is_known = instance == context.me || context.peers.find(instance).is_some();
            if is_known || standing == Standing::Gone {
                continue;
            }
            let slot = self.meet(context, in_flight, instance);
            let peer = context.peers.get_mut(slot);
            peer.record = Bytes::from(member.record);
            peer.standing = standing;
            let silent = Time::from_millis(member.silent_ms.into());
            peer.progress_at = now.saturating_sub(silent);
            let record = peer.record.clone();
            context.outputs.push_back(Output::Learned(record));
        }
        self.joining.check_answers(context);
    }
}

/// The answer to a peer's greeting, with the members that this node knows.
fn answer_for(context: &mut Context, slot: Slot, version: u64) -> Message {
    let requester = context.peers.get_mut(slot).instance;
    let now = context.next_tick;
    let others = context
        .peers
        .members()
        .filter(|it| it.instance != requester);
    let known = others.filter(|it| !it.record.is_empty());
    let members = known.map(|it| KnownMember {
        instance: it.instance,
        record: it.record.to_vec(),
        silent_ms: now.saturating_sub(it.progress_at).as_millis() as u32,
    });
    Message::Answer {
        version,
        joined: context.has_joined,
        members: members.collect(),
    }
}

/// A peer sends all its subscriptions.
fn take_greeting(
    context: &mut Context,
    slot: Slot,
    record: Vec<u8>,
    version: u64,
    knows: bool,
    prefixes: Rc<Vec<Vec<u8>>>,
) {
    let (peers, nodes) = (&mut context.peers, &mut context.nodes);
    let prefixes = prefixes.iter().filter(|it| it.len() <= MAX_PREFIX_BYTES);
    peers.replace_interest(slot, prefixes.map(|it| it[..].into()).collect(), nodes);
    peers.index_interest(slot, nodes);
    let peer = peers.get_mut(slot);
    if matches!(peer.standing, Standing::Unknown(_)) && !record.is_empty() {
        peer.record = record.into();
        let record = peer.record.clone();
        context.outputs.push_back(Output::Learned(record));
    }
    peer.interest = Some(version);
    peer.unknown_at_join = false;
    peer.due.answer = Some(version);
    // It does not know this node's subscriptions.
    peer.due.greeting |= !knows;
    context.refresh.handle_session(peer.instance, &context.ring);
    context.outputs.push_back(Output::Link(peer.instance));
}

/// A peer sends changes of its subscriptions.
fn take_changes(context: &mut Context, slot: Slot, version: u64, changes: Vec<Change>) {
    let peer = context.peers.get_mut(slot);
    if peer.interest.is_none() {
        // The next greeting will contain all of them.
        return;
    }
    peer.interest = Some(version);
    let fits = |change: &Change| change.1.len() <= MAX_PREFIX_BYTES;
    let changes = changes.into_iter().filter(fits);
    let nodes = &mut context.nodes;
    context.peers.change_interest(slot, changes, nodes);
}

/// Marks a stalled node's messages as parked, so that publishers do not wait for them. Returns
/// whether there was room for all of them.
pub(crate) fn park(context: &mut Context, slot: Slot) -> bool {
    let mut resumed = Vec::new();
    let mut parkable = context.parkable_bytes(slot);
    let (peer, clients) = (context.peers.get_mut(slot), &mut context.clients);
    let mut parked = 0;
    let mut is_full = false;
    for tally in peer.tallies_mut().filter(|tally| !tally.parked) {
        if tally.bytes > parkable {
            is_full = true;
            break;
        }
        tally.parked = true;
        parkable -= tally.bytes;
        parked += tally.bytes;
        let flights = tally.flights.iter();
        flights.for_each(|flight| flight.await_less(clients, &mut resumed));
    }
    peer.parked_bytes += parked;
    context.wake(resumed);
    !is_full
}
