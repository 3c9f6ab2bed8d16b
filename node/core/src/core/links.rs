//! Chooses which message to send next on a link to another node, and passes received messages to
//! the parts of the core.

use std::rc::Rc;

use super::{Core, Turn};
use crate::mesh::{Coverage, Instance, LinkEvent, Side, Time};
use crate::patterns::TunnelOrder;
use crate::peers::{Arrival, Sessions};
use crate::wire::mesh::Message;
use crate::wire::{BadMessage, Carried, values};

impl Core {
    /// The sessions with other nodes, read-only.
    pub fn sessions(&self) -> &Sessions {
        &self.base.context.sessions
    }

    /// Whether both links to `peer` are up, and it has acked all messages of this node.
    pub(crate) fn is_idle_with(&self, peer: Instance) -> bool {
        let sessions = self.sessions();
        self.mesh().is_reachable(peer)
            && self.mesh().is_answering(peer)
            && sessions.is_linked(peer)
            && !sessions.has_unacked(peer)
    }

    /// Notes that a link between this node and `peer` begins to rest (`until` is `None`), or that
    /// its rest ends at `until`.
    pub(crate) fn handle_rest(
        &mut self,
        peer: Instance,
        side: Side,
        until: Option<Time>,
        now: Time,
    ) {
        self.enter(now);
        self.base.context.mesh.handle_rest(peer, side, until);
    }

    /// Notes that the resting link from `peer` delivers bytes, which were held up for `delay`.
    pub(crate) fn excuse_silence(&mut self, peer: Instance, delay: Time, now: Time) {
        self.enter(now);
        let mesh = &mut self.base.context.mesh;
        mesh.excuse_silence(peer, now.saturating_sub(delay));
    }

    /// Takes the next message to send on the link that this node has dialed to `peer`. After a
    /// reconnect, the unacked messages are resent first.
    pub fn take_message(&mut self, peer: Instance, turn: &mut Turn) -> Option<Rc<Carried>> {
        if !self.base.context.sessions.is_linked(peer) {
            return None;
        }
        if let Some(resend) = self
            .base
            .context
            .sessions
            .take_resend(peer, self.base.context.now)
        {
            return Some(resend);
        }

        // Send the topic rules first, because the peer must know them before it gets data that they
        // apply to.
        let rules = self.next_rules(peer).or_else(|| self.next_records(peer));
        let status = || {
            self.base.disk.take_status(
                &self.base.context,
                &self.base.patterns,
                &self.base.absences,
                peer,
            )
        };
        if let Some(first) = rules.or_else(status) {
            return self.base.context.number(peer, first);
        }
        if let Some(reading) = self
            .base
            .patterns
            .values
            .take_reading(peer, self.base.context.now)
        {
            return self.base.context.number(peer, Carried::Values(reading));
        }
        if let Some(next) = self
            .edges
            .next_notice(peer, self.base.context.now)
            .or_else(|| self.next_barrier(peer))
        {
            return self.base.context.number(peer, next);
        }

        if turn.tunnels == TunnelOrder::Undecided {
            turn.tunnels = if self.tunnels.begin_turn(peer) {
                TunnelOrder::First
            } else {
                TunnelOrder::Last
            };
        }

        let from_tunnels = if turn.tunnels == TunnelOrder::First {
            self.next_tunnel_message(peer)
        } else {
            None
        };
        let next = from_tunnels
            .or_else(|| {
                self.base
                    .patterns
                    .take_message(&mut self.base.context, peer, turn)
            })
            .or_else(|| self.next_tunnel_message(peer))?;

        let is_awaited = match &*next {
            // Ask for an ack at once, because a tunnel sizes its send window by the delay of acks.
            Carried::Tunnel(_) => true,
            Carried::Queue(it) => self.base.patterns.queues.awaits_ack(it),
            _ => false,
        };
        if is_awaited {
            self.base.context.sessions.ask_for_ack(peer);
        }
        Some(next)
    }

    fn next_tunnel_message(&mut self, peer: Instance) -> Option<Rc<Carried>> {
        let message = self.tunnels.take_message(&mut self.base.context, peer)?;
        self.base.context.number(peer, message)
    }

    /// Takes the next ack to send back on the link that `peer` has dialed to this node.
    /// [`Sessions::reply_urgency`] tells how soon to send it.
    pub fn take_reply(&mut self, peer: Instance) -> Option<Carried> {
        self.base
            .context
            .sessions
            .take_ack(peer, self.base.context.now)
            .map(Carried::Session)
    }

    /// A message has arrived over the link that the peer dialed.
    pub fn handle_message(
        &mut self,
        peer: Instance,
        message: Carried,
        now: Time,
    ) -> Result<(), BadMessage> {
        self.enter(now);
        self.handle_link_event(peer, LinkEvent::Accepted);
        let router = &mut self.base.patterns.router;
        let sessions = &mut self.base.context.sessions;
        let mesh = &self.base.context.mesh;
        let Some(slot) = router.handle_sign_of_life(sessions, peer, now) else {
            return Ok(());
        };
        match sessions.receive(slot, message, mesh, router.outputs_mut(), now)? {
            Arrival::Whole(message) if !matches!(message, Carried::PubSub(_)) => {
                self.dispatch(peer, message, now);
            }
            arrival => router.handle_arrival(sessions, peer, slot, arrival)?,
        }
        Ok(())
    }

    /// Passes a peer's message to the part of the core that handles its kind.
    fn dispatch(&mut self, peer: Instance, message: Carried, now: Time) {
        let is_data = matches!(message, Carried::Queue(_) | Carried::Values(_));
        let context = &mut self.base.context;
        let patterns = &mut self.base.patterns;
        match message {
            Carried::Request(message) => patterns.services.handle_message(peer, message, now),
            Carried::Queue(message) => patterns.queues.handle_message(peer, message, now),
            Carried::Values(message) => {
                let may_change_owner = matches!(
                    message,
                    values::Message::Claim { .. } | values::Message::Superseded(_)
                );
                patterns.values.handle_message(peer, message, now);
                if may_change_owner {
                    self.review_barriers();
                }
            }
            Carried::Edge(notice) => self.edges.take_notice(&mut self.base, peer, &notice),
            Carried::Tunnel(message) => self.tunnels(now).handle_message(peer, message),
            Carried::Mesh(Message::CatchUp { number, ring }) => {
                self.handle_barrier(peer, number, ring);
            }
            Carried::Mesh(Message::CaughtUp { number, agrees }) => {
                context.decisions.note(|| {
                    let name = context.mesh.name_of(peer);
                    let verb = if agrees { "agrees" } else { "does not agree" };
                    format!("barrier: {name} {verb} to number {number}")
                });
                context.mesh.handle_answer(peer, number, agrees, now);
                patterns.share_mesh(context);
                if context.mesh.strict_coverage() != Coverage::Complete {
                    self.review_absences();
                }
            }
            Carried::Mesh(Message::Partners(records, mut attestation, follows_loss)) => {
                if !follows_loss.is_empty() {
                    self.base.absences.note_emptied_predecessor();
                }
                self.handle_records(peer, records, attestation.pop());
            }
            Carried::Mesh(Message::Rules(members, notes)) => {
                self.handle_member_rules(peer, members, notes)
            }
            Carried::Mesh(Message::DiskNews(news)) => {
                self.base.absences.handle_news(peer, &news.history);
                self.base.disk.handle_news(context, patterns, peer, *news)
            }
            Carried::Mesh(Message::Disk(status)) => self
                .base
                .disk
                .handle_status(context, patterns, peer, status, 0),
            Carried::Mesh(Message::DiskWithPauses { status, paused_ms }) => self
                .base
                .disk
                .handle_status(context, patterns, peer, status, paused_ms),
            Carried::Session(_) | Carried::PubSub(_) => {}
        }

        // If this message has brought this node its first data, stop stating to the peers that it
        // has never had any. This precedes the first ack to a client, because an owner gets a
        // message from its replica before it acks.
        if is_data && self.is_newly_used() {
            self.review_absences();
        }
    }

    /// Handles an ack that `peer` has sent back on the link that this node dialed.
    pub fn handle_reply(
        &mut self,
        peer: Instance,
        message: Carried,
        now: Time,
    ) -> Result<(), BadMessage> {
        self.enter(now);
        let sessions = &mut self.base.context.sessions;
        let mesh = &self.base.context.mesh;
        if let Some(ack) = sessions.handle_ack(peer, &message, mesh, now)? {
            self.base.patterns.router.handle_ack(sessions, &ack, now);
        }
        self.tunnels(now).handle_ack(peer);
        Ok(())
    }

    /// Tells the parts of the core that a new session to `peer` begins, so that they resend what
    /// may have been lost with the previous one.
    pub(super) fn begin_session(&mut self, peer: Instance) {
        self.base
            .absences
            .handle_session(&self.base.context.mesh, peer);
        self.edges.repeat_notices(&mut self.base, peer);
        self.base
            .disk
            .handle_session(&mut self.base.context, &self.base.patterns, peer);
        if self.base.context.mesh.live().contains(&peer) {
            self.base
                .patterns
                .handle_session(peer, self.base.context.now);
        }
        self.repeat_barriers(peer);
    }
}
