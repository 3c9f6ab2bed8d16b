//! One uplink session at the hub.

use std::rc::Rc;

use zmesh_zmtp::frames::WIDEST;

use super::handover::Handover;
use super::messages::{EdgeDemand, Messages};
use super::proxy::Proxy;
use super::published::Published;
use super::pushes::Pushes;
use super::requests::Requests;
use super::values::HubValues;
use crate::base::Base;
use crate::clients::ClientKind;
use crate::command::wrong_queue_name;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner};
use crate::edges::stream::Stream;
use crate::edges::terms::{HubRules, allowed};
use crate::edges::topics::{Filter, Topics};
use crate::edges::usage::Usage;
use crate::edges::waits::Lag;
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;

use crate::settings::Right;
use crate::wire::edges::waits::{Item, Reason, Wait};
use crate::wire::edges::{Kind, Packet, Step};

/// A frame of an edge's uplink session may exceed the hub's size limit for a message by this many
/// bytes, because a frame has headers and can contain several messages.
const MARGIN_BYTES: usize = 4 << 20;

/// The hub's end of one uplink session.
///
/// Invariant: all internal clients of the session have the client rule of the edge's connection,
/// and are closed when the session ends.
#[derive(Debug)]
pub(super) struct Session {
    owner: Owner,
    /// The connection that carries this uplink session, or `Err` with the time since which the
    /// session has had none.
    connection: Result<ClientId, Time>,
    /// The id of the edge, if this uplink session carries topics.
    edge_id: Option<u64>,
    stream: Stream,
    lag: Lag,
    part: Part,
}

#[derive(Debug)]
enum Part {
    /// Carries published messages that are no last values. The second field has the prefixes that
    /// the hub wants from the edge. The uplink session does nothing until they are set.
    Topics(Topics, Option<Rc<Prefixes>>, Handover),
    Values(HubValues),
    Requests(Requests),
    Pushes(Pushes),
    Proxy(Proxy),
    Messages(Messages),
}

impl Session {
    /// Opens the hub's end of an uplink session, with its internal clients. Fails for a puller if
    /// the queue's name is invalid or the edge may not work for it.
    pub(super) fn open(
        context: &mut Context<'_>,
        owner: Owner,
        kind: Kind,
        connection: ClientId,
    ) -> Result<Self, Broken> {
        let edge_id = match &kind {
            Kind::Topics(epoch) | Kind::NextTopics(epoch) => Some(epoch.edge),
            _ => None,
        };
        let part = match kind {
            Kind::Topics(_) => Part::Topics(Topics::open(context, &owner), None, Handover::Running),
            Kind::NextTopics(_) => {
                Part::Topics(Topics::open_next(context, &owner), None, Handover::Holding)
            }
            Kind::Values => Part::Values(HubValues::open(context, &owner)),
            Kind::Requests => Part::Requests(Requests::open(context, &owner)),
            Kind::Outboxes => Part::Pushes(Pushes::open(context, &owner)),
            Kind::Messages => Part::Messages(Messages::open(context, &owner)),
            Kind::Dealer => Part::Proxy(Proxy::open(context, &owner, ClientKind::Dealer)),
            Kind::Req => Part::Proxy(Proxy::open(context, &owner, ClientKind::Req)),
            Kind::Puller(queue) => {
                let is_allowed = owner
                    .rule
                    .as_ref()
                    .is_none_or(|it| it.allows(Right::Work, &queue));
                if !is_allowed || wrong_queue_name(&queue).is_some() {
                    return Err(Broken);
                }
                Part::Proxy(Proxy::open(context, &owner, ClientKind::Puller(queue)))
            }
        };
        Ok(Self {
            owner,
            connection: Ok(connection),
            edge_id,
            stream: Stream::default(),
            lag: Lag::default(),
            part,
        })
    }

    pub(super) fn owner(&self) -> &Owner {
        &self.owner
    }

    pub(super) fn connection(&self) -> Option<ClientId> {
        self.connection.ok()
    }

    pub(super) fn edge_id(&self) -> Option<u64> {
        self.edge_id
    }

    pub(super) fn detached_at(&self) -> Option<Time> {
        self.connection.err()
    }

    pub(super) fn round_trip(&self) -> Time {
        self.stream.round_trip()
    }

    pub(super) fn memory(&self) -> usize {
        match &self.part {
            Part::Values(values) => self.stream.memory() + values.memory(),
            Part::Requests(requests) => self.stream.memory() + requests.memory(),
            Part::Messages(messages) => self.stream.memory() + messages.memory(),
            _ => self.stream.memory(),
        }
    }

    /// Measures the data of this uplink session that waits to go to the edge, if there is any.
    pub(super) fn sample(&mut self, base: &Base, now: Time) -> Option<Wait> {
        let (item, subscriber, (count, oldest)) = match &self.part {
            Part::Topics(topics, ..) => (Item::Messages, Some(topics.client()), (0, None)),
            Part::Values(values) => (Item::Values, Some(values.subscriber()), (0, None)),
            Part::Requests(requests) => (Item::Requests, None, requests.waiting(now)),
            Part::Proxy(_) => (Item::Tasks, None, (0, None)),
            _ => return None,
        };

        let queued = subscriber.map_or(0..0, |it| base.router().client_positions(it));
        let age = self.lag.sample(queued, &self.stream, now).max(oldest)?;
        Some(Wait {
            is_to_edge: true,
            item,
            reason: Reason::Line,
            count: subscriber.map_or(count, |it| base.router().client_waiting(it).messages),
            age,
        })
    }

    /// Whether the uplink session must run on each tick, because it waits for something that causes
    /// no wake-up.
    pub(super) fn is_waiting(&self) -> bool {
        if self.stream.has_frame() || self.is_moving() {
            return true;
        }
        match &self.part {
            Part::Topics(topics, ..) => topics.has_gap(),
            Part::Values(values) => values.is_waiting(),
            Part::Requests(requests) => requests.memory() > 0,
            Part::Proxy(proxy) => proxy.is_retiring(),
            Part::Messages(messages) => messages.is_waiting(),
            _ => false,
        }
    }

    /// Whether the edge sends this uplink session's new work to another node of the hub.
    pub(super) fn is_moving(&self) -> bool {
        self.stream.is_moving()
    }

    /// Whether this uplink session has moved its new work to another node of the hub, so that this
    /// node's drain can go on. It is also `true` with version 1 of the uplink protocol, whose
    /// sessions cannot move.
    pub(super) fn needs_no_more(&self) -> bool {
        if !self.stream.speaks(2) {
            return true;
        }
        match &self.part {
            Part::Topics(.., handover) => handover.is_shut(),
            _ => self.is_moving(),
        }
    }

    /// Whether the hub can end this uplink session: the edge sends new work to another node, and
    /// all requests and tasks here are finished. It is never `true` for a session for topics, which
    /// the edge ends itself.
    pub(super) fn is_over(&self, base: &Base) -> bool {
        let is_quiet = self.stream.backlog() == 0 && !self.stream.has_frame();
        if !self.is_moving() || !is_quiet {
            return false;
        }
        match &self.part {
            Part::Requests(requests) => requests.clients().all(|it| base.is_idle(it)),
            Part::Proxy(proxy) => base.is_idle(proxy.client()),
            _ => false,
        }
    }

    /// The uplink session's internal client, if the session carries topics.
    pub(super) fn subscriber(&self) -> Option<ClientId> {
        match &self.part {
            Part::Topics(topics, ..) => Some(topics.client()),
            _ => None,
        }
    }

    /// Sets the topics that the edge must send. Returns whether they have changed.
    pub(super) fn set_wanted(&mut self, new: Rc<Prefixes>) -> bool {
        match &mut self.part {
            Part::Topics(_, wanted, _) if wanted.as_ref() != Some(&new) => *wanted = Some(new),
            _ => return false,
        }
        true
    }

    /// For an uplink session for topics: its internal client, and the prefixes whose messages the
    /// edge must send. `None` for other sessions, and while this one is still taking over from a
    /// draining node.
    pub(super) fn wanted(&self) -> Option<(ClientId, &Prefixes)> {
        match &self.part {
            // Return no prefixes while this node takes over from a draining node, so that the
            // messages from the edge's outbox are not published yet. The draining node still
            // subscribes for the edge, and would send them back to it.
            Part::Topics(.., Handover::Holding) => None,
            Part::Topics(topics, wanted, _) => Some((topics.client(), wanted.as_deref()?)),
            _ => None,
        }
    }

    /// Which aggregates the edge uses, if this uplink session carries published messages.
    pub(super) fn usage(&mut self) -> Option<&mut Usage> {
        match &mut self.part {
            Part::Topics(topics, ..) => Some(topics.usage()),
            Part::Messages(messages) => messages.usage(),
            _ => None,
        }
    }

    pub(super) fn carries_messages(&self) -> bool {
        matches!(self.part, Part::Messages(_))
    }

    /// Makes this uplink session warn of groups that the edge remembers but the hub lacks. It is
    /// called if the hub did not remember the edge, and so may have lost groups, too.
    pub(super) fn expect_lost_groups(&mut self) {
        if let Part::Messages(messages) = &mut self.part {
            messages.expect_lost_groups(allowed(self.owner.rule.as_deref(), Right::Publish));
        }
    }

    /// Passes on the hub's demand if this uplink session carries the edge's outbox of acked
    /// messages. Returns whether the session has work to do.
    pub(super) fn set_demand(&mut self, demand: Option<EdgeDemand>) -> bool {
        match &mut self.part {
            Part::Messages(messages) => messages.set_demand(demand),
            _ => false,
        }
    }

    pub(super) fn attach(&mut self, context: &mut Context<'_>, connection: ClientId) {
        if self.connection != Ok(connection) {
            self.write(context, Step::Moved);
            if let Part::Requests(requests) = &mut self.part {
                requests.note_resumed();
            }
        }
        self.connection = Ok(connection);
        self.stream.rewind();
        self.write(context, Step::Resume);
        self.set_online(context, true);
    }

    pub(super) fn detach(&mut self, context: &mut Context<'_>) {
        self.write(context, Step::Moved);
        self.connection = Err(context.now);
        self.set_online(context, false);
    }

    /// Stops or resumes giving new tasks and requests to the edge's workers in this uplink session.
    /// While the edge is offline, they keep the work that they have.
    fn set_online(&mut self, context: &mut Context<'_>, is_online: bool) {
        match &mut self.part {
            Part::Requests(requests) => requests.set_online(context, is_online),
            Part::Proxy(proxy) => proxy.set_online(context, is_online),
            _ => {}
        }
    }

    /// Gives the edge's services no more requests. Returns whether the session has work to do.
    pub(super) fn retire_services(&mut self) -> bool {
        match &mut self.part {
            Part::Requests(requests) => requests.retire(),
            _ => false,
        }
    }

    /// Records that the edge has just sent a ping. An uplink session for requests uses the length
    /// of the edge's silence to judge whether resent requests may have expired.
    pub(super) fn note_heard(&mut self, now: Time) {
        if let Part::Requests(requests) = &mut self.part {
            requests.note_heard(now);
        }
    }

    pub(super) fn handle(&mut self, step: Step, now: Time) -> Result<(), Broken> {
        self.stream.handle(step, now)
    }

    /// Lets the uplink session receive and send. Returns whether the subscriptions across the
    /// uplink have changed, so that the hub must recompute its demand.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        rules: &HubRules,
        published: &mut Published,
        is_reviewed: bool,
    ) -> Result<bool, Broken> {
        let stream = &mut self.stream;
        let limits = context.common.settings.limits;
        if self.connection.is_err() {
            if let Part::Messages(messages) = &mut self.part {
                messages.settle(context, published);
            }
            return Ok(false);
        }
        let max_length = limits.message_bytes + MARGIN_BYTES;
        if stream.next_length().is_some_and(|it| it > max_length) {
            return Err(Broken);
        }

        let mut has_changed = false;
        match &mut self.part {
            Part::Topics(_, None, _) => {}
            Part::Topics(topics, Some(wanted), handover) => {
                let filter = Filter {
                    rules,
                    local: &Prefixes::default(),
                    incoming: limits,
                    outgoing: WIDEST,
                };
                has_changed = handover.advance(context, stream, topics, wanted, filter)?;
            }
            Part::Values(values) => values.advance(context, stream, &self.owner, rules)?,
            Part::Requests(requests) => requests.advance(context, stream, &self.owner)?,
            Part::Pushes(pushes) => pushes.advance(context, stream, &self.owner)?,
            Part::Proxy(proxy) => proxy.advance(context, stream)?,
            Part::Messages(messages) => {
                messages.advance(context, stream, rules, published, is_reviewed)?;
                has_changed = messages.needs_review();
            }
        }

        while let Some(step) = self
            .stream
            .poll(context.common.settings.compresses, context.now)
        {
            self.write(context, step);
        }
        Ok(has_changed)
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        self.write(context, Step::Close);
        match self.part {
            Part::Topics(topics, ..) => context.close(topics.client()),
            Part::Values(values) => values.close(context),
            Part::Requests(requests) => requests.close(context),
            Part::Pushes(pushes) => pushes.close(context),
            Part::Proxy(proxy) => proxy.close(context),
            Part::Messages(messages) => messages.close(context),
        }
    }

    fn write(&self, context: &mut Context<'_>, step: Step) {
        if let Ok(connection) = self.connection {
            let (node, number) = self.owner.session;
            context.write(connection, &Packet::Session(node, number, step));
        }
    }
}
