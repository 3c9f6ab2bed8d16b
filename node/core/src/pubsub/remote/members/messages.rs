//! Builds and handles the messages in which members describe themselves and their subscriptions.

use bytes::Bytes;
use zmesh_gossip::Member;

use super::Members;
use crate::mesh::{Standing, TRANSIT, Time};
use crate::output::Output;
use crate::peers::{Sessions, Slot};
use crate::pubsub::context::Context;
use crate::pubsub::interest::subscriptions::Subscriptions;
use crate::pubsub::publish::in_flight::InFlight;
use crate::pubsub::remote::outgoing::OnAck;
use crate::pubsub::remote::unknown_interest::published;
use crate::pubsub::subscribers::blocked::Blocked;
use crate::wire::pubsub::{KnownMember, Message};
use crate::wire::{BadMessage, OLDEST, PROTOCOL, Trailing};

impl Members {
    /// Takes the next control message for a peer, such as a greeting, a change of subscriptions or
    /// a report of delivered records. These are sent before published messages.
    pub(crate) fn next_due(
        sessions: &Sessions,
        context: &mut Context,
        own: &mut Subscriptions,
        blocked: &Blocked,
        slot: Slot,
    ) -> Option<(Message, OnAck)> {
        let peer = context.peers.get_mut(slot);
        let instance = peer.instance();
        let due = &mut peer.traffic.due;
        let version = own.interest().version();
        if due.take_greeting() {
            let message = Message::Greeting {
                knows: peer.traffic.interest.is_known(),
                record: sessions.own_record().to_vec(),
                version,
                prefixes: own.snapshot(),
                digest: Trailing(vec![sessions.digest(context.me)]),
            };
            return Some((message, OnAck::Interest(version)));
        }
        if let Some((version, changes)) = due.take_changes(version) {
            let message = Message::Interest { version, changes };
            return Some((message, OnAck::Interest(version)));
        }

        let acked = peer.traffic.answers.acked();
        let message = if let Some((version, digest)) = due.take_answer() {
            Message::Answer {
                version,
                joined: context.has_joined,
                members: if digest == Some(sessions.digest(context.me)) {
                    Vec::new()
                } else {
                    sessions.list_for(instance, context.awake_time())
                },
            }
        } else if let Some(since) = context.unknown_interest.aware_again(instance, acked) {
            context.unknown_interest.note_reported(instance);
            let ago_ms = context.now.saturating_sub(since).as_millis() as u64;
            Message::Missed { ago_ms }
        } else if let Some(records) = due.take_reached() {
            Message::Reached { records }
        } else if let Some(records) = due.take_done() {
            Message::Done { records }
        } else if let Some(partitions) = due.take_merged() {
            Message::Merged(partitions)
        } else if let Some(restored) = due.take_restored() {
            Message::Restored(restored)
        } else if due.take_overfull() {
            Message::Overfull
        } else if due.take_pause() {
            blocked.pause_for(instance)
        } else if let Some(flushed) = peer.traffic.flush.take_confirmation(&peer.traffic.outgoing) {
            flushed
        } else {
            let rules = context.clients.matcher.rules();
            peer.traffic.reports.take_due(rules)?
        };
        Some((message, OnAck::Other))
    }

    /// Handles a control message from a peer, such as a greeting, a change of its subscriptions or
    /// a flush.
    pub(crate) fn handle_message(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,
        slot: Slot,
        message: Message,
    ) -> Result<(), BadMessage> {
        let peer = context.peers.get_mut(slot);
        let instance = peer.instance();
        let traffic = &mut peer.traffic;
        match message {
            Message::Greeting {
                record,
                version,
                knows,
                prefixes,
                digest,
            } => {
                traffic.due.note_digest(digest.first().copied());
                Self::take_greeting(sessions, context, slot, record, version, knows, &prefixes);
            }
            Message::Interest { changes, .. } => {
                if changes.iter().any(|(is_added, _)| *is_added) {
                    traffic.published_before = published(&context.stats);
                }
                traffic
                    .interest
                    .apply_changes(slot, changes, &mut context.nodes);
            }
            Message::Missed { ago_ms } => {
                let since = context
                    .now
                    .saturating_sub(Time::from_millis(ago_ms) + TRANSIT);
                let until = traffic.published_before;
                context
                    .unknown_interest
                    .count_missed(since, until, &mut context.stats);
            }
            Message::Flush { version } => {
                traffic.flush.handle_request(version, &traffic.outgoing);
                context.outputs.push_back(Output::Link(instance));
            }
            Message::Flushed { version } => traffic.flush.handle_confirmation(version),
            Message::AskSwitched { number, ring } => {
                traffic.questions.handle_question(number, ring);
                context.outputs.push_back(Output::Link(instance));
            }
            Message::Switched { number } => {
                traffic.questions.handle_answer(number);
                in_flight.handle_switched(context);
            }
            Message::Answer {
                version,
                joined,
                members,
            } => {
                traffic.answers.handle_answer(version, joined);
                self.meet_all(sessions, context, in_flight, members);
            }
            _ => return Err(BadMessage::Direction),
        }

        Ok(())
    }

    /// Begins sessions to the unknown members that a peer has listed in its answer to a greeting.
    fn meet_all(
        &mut self,
        sessions: &mut Sessions,
        context: &mut Context,
        in_flight: &mut InFlight,

        members: Vec<KnownMember>,
    ) {
        let now = context.awake_time();

        for member in members {
            let instance = member.instance;
            let has_left = context.mesh.state_of(instance).standing() == Standing::Left;
            let is_known = instance == context.me || context.peers.find(instance).is_some();
            // Skip members that share no protocol version with this node. A peer of the previous
            // release can list members that are older still.
            let is_refused = |it: Member| !it.supports_any((OLDEST, PROTOCOL));
            if has_left || is_known || Member::decode(&member.record).is_ok_and(is_refused) {
                continue;
            }

            let slot = self.get_or_add(sessions, context, in_flight, instance);
            let peer = sessions.get_mut(slot);
            let record = Bytes::from(member.record);
            peer.handle_record(record.clone());

            let silent = Time::from_millis(member.silent_ms.into());
            peer.note_progress(now.before(silent).unwrap_or_default());
            context.outputs.push_back(Output::Learned(record));
        }
        self.joining.check_answers(context);
    }

    /// Handles a peer's greeting: stores its subscriptions `prefixes`, and schedules the answer.
    /// Also greets back, unless the peer already `knows` this node's subscriptions.
    fn take_greeting(
        sessions: &mut Sessions,
        context: &mut Context,
        slot: Slot,
        record: Vec<u8>,
        version: u64,
        knows: bool,
        prefixes: &[Vec<u8>],
    ) {
        let peer = sessions.get_mut(slot);
        let instance = peer.instance();
        let standing = peer.state().standing();
        if standing == Standing::Unknown && peer.is_listed() && !record.is_empty() {
            let record = Bytes::from(record);
            peer.handle_record(record.clone());
            context.outputs.push_back(Output::Learned(record));
        }

        let traffic = &mut context.peers.get_mut(slot).traffic;
        let known = traffic.interest.prefixes();
        if prefixes.iter().any(|it| !known.contains(&it[..])) {
            traffic.published_before = published(&context.stats);
        }
        traffic.interest.replace(slot, prefixes, &mut context.nodes);
        traffic.answers.handle_greeting();
        traffic.due.queue_answer(version);
        if !knows {
            traffic.due.queue_greeting();
        }
        context.lacks_rules = false;
        context.refresh.handle_session(instance, &context.ring);
        context.catching_up.handle_session(instance);
        context.outputs.push_back(Output::Link(instance));
    }
}
