//! Holds the four patterns: publish/subscribe, services, queues and last values. Decides in which
//! order they get inputs, and in which order their messages go onto a link.

pub(crate) mod context;

use std::rc::Rc;

use crate::disk::WriteUrgency;
use crate::mesh::{Instance, Time};
use crate::output::Output;
use crate::patterns::context::Context;
use crate::peers::Sessions;
use crate::pubsub::Router;
use crate::queues::Queues;
use crate::services::Services;
use crate::settings::{ClientRule, Right, Shares};
use crate::values::LastValues;
use crate::wire::Carried;
use crate::{pubsub, queues, services};

/// In each write to a link, services, queues and last values may each send this many messages
/// before publish/subscribe gets its turn.
const AHEAD: usize = 16;

/// The limits on memory and counts that a node's core enforces, by pattern.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The limits of publish/subscribe.
    pub router: pubsub::Limits,
    /// The limits of work queues.
    pub queues: queues::Limits,
    /// The limits of services (request/reply).
    pub services: services::Limits,
}

/// Counts each pattern's messages in one write to a link, so that a few requests, tasks and last
/// values can go first. Published messages could otherwise fill every write, and make requests miss
/// their deadlines.
#[derive(Debug, Default)]
pub struct Turn {
    requests: usize,
    tasks: usize,
    values: usize,
    pub(crate) tunnels: TunnelOrder,
}

/// Whether the messages of tunnels go before those of the patterns in one write to a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TunnelOrder {
    #[default]
    Undecided,
    First,
    Last,
}

/// Publish/subscribe, services, queues and last values. Each of these patterns is a state machine
/// with private state, and calls no other pattern.
#[derive(Debug)]
pub(crate) struct Patterns {
    pub(crate) router: Router,
    pub(crate) services: Services,
    pub(crate) queues: Queues,
    pub(crate) values: LastValues,
}

impl Patterns {
    pub(crate) fn new(me: Instance, limits: Limits, now: Time) -> Self {
        Self {
            router: Router::new(me, limits.router, now),
            services: Services::new(me, limits.services),
            queues: Queues::new(me, limits.queues),
            values: LastValues::new(me),
        }
    }

    /// Passes the state of the mesh to the sessions and all patterns, if that state has changed
    /// since the last call.
    pub(crate) fn share_mesh(&mut self, context: &mut Context) {
        if !context.mesh.take_changed() {
            return;
        }
        let mesh = &context.mesh;
        let now = context.now;
        context
            .outputs
            .extend(mesh.due_barriers().map(Output::Link));
        self.services.handle_mesh(mesh, now);
        self.queues.handle_mesh(mesh, now);
        self.values.handle_mesh(mesh, now);
        self.share_links(context);
    }

    /// Passes the state of the mesh only to the sessions and to publish/subscribe. Unlike the other
    /// patterns, these must know even when a link is down only briefly.
    pub(crate) fn share_links(&mut self, context: &mut Context) {
        context.sessions.handle_mesh(&context.mesh);
        self.router
            .handle_mesh(&mut context.sessions, &context.mesh);
    }

    /// Tells services, queues and last values that a new session to a live peer has begun. The
    /// messages that they sent to this peer before may be lost.
    pub(crate) fn handle_session(&mut self, peer: Instance, now: Time) {
        self.services.handle_link_up(peer, now);
        self.queues.handle_link_up(peer, now);
        self.values.handle_session(peer, now);
    }

    /// Limits the memory that the queues and last values of restricted clients may take here.
    pub(crate) fn handle_client_rules(&mut self, rules: &[ClientRule]) {
        let rights = [Right::Push, Right::Work, Right::Subscribe];
        self.queues.handle_shares(Shares::of(rules, &rights));
        self.values
            .handle_shares(Shares::of(rules, &[Right::Publish]));
    }

    pub(crate) fn handle_leaving(&mut self, now: Time) {
        self.services.handle_leaving(now);
        self.queues.handle_leaving(now);
    }

    pub(crate) fn handle_retiring(&mut self, now: Time) {
        self.services.handle_retiring(now);
        self.queues.handle_retiring(now);
    }

    pub(crate) fn handle_withdrawal(&mut self) {
        self.router.handle_withdrawal();
        self.services.handle_withdrawal();
        self.queues.handle_withdrawal();
    }

    /// Runs the due timers of queues, last values and services. The timers of publish/subscribe are
    /// run separately.
    pub(crate) fn handle_timeout(&mut self, sessions: &Sessions, now: Time) {
        let is_due = |deadline: Option<Time>| deadline.is_some_and(|at| at <= now);
        if is_due(self.queues.next_deadline()) {
            let unacked = sessions.in_transit();
            self.queues
                .note_in_transit(unacked.filter_map(|carried| match carried {
                    Carried::Queue(message) => Some(message),
                    _ => None,
                }));
            self.queues.handle_timeout(now);
        }

        if is_due(self.values.next_deadline()) {
            self.values.handle_timeout(now);
        }
        if is_due(self.services.next_deadline()) {
            self.services.handle_timeout(now);
        }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        let services = self.services.next_deadline().unwrap_or(Time::MAX);
        let queues = self.queues.next_deadline().unwrap_or(Time::MAX);
        let values = self.values.next_deadline().unwrap_or(Time::MAX);
        let others = services.min(queues).min(values);
        self.router.next_deadline().min(others)
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        let output = self
            .router
            .poll_output()
            .or_else(|| self.queues.poll_output())
            .or_else(|| self.values.poll_output());
        output.or_else(|| self.services.poll_output())
    }

    /// Takes the next message for a peer from the pattern whose turn it is, and adds it to the
    /// session to that peer. The link must send the returned message next.
    pub(crate) fn take_message(
        &mut self,
        context: &mut Context,
        peer: Instance,
        turn: &mut Turn,
    ) -> Option<Rc<Carried>> {
        let Self {
            router,
            services,
            queues,
            values,
        } = self;

        let mut request = || services.take_message(peer).map(Carried::Request);
        let mut task = || queues.take_message(peer).map(Carried::Queue);
        let mut value = || values.take_message(peer).map(Carried::Values);
        let first = take_ahead(&mut turn.requests, &mut request);
        if let Some(first) = first.or_else(|| take_ahead(&mut turn.tasks, &mut task)) {
            return context.number(peer, first);
        }
        if let Some(value) = take_ahead(&mut turn.values, &mut value) {
            return context.number(peer, value);
        }
        if let Some(published) = router.take_message(&mut context.sessions, peer) {
            return Some(published);
        }
        context.number(peer, task().or_else(request).or_else(value)?)
    }

    /// Notes which messages are queued for a peer now. This node answers the peer's barrier only
    /// after it has sent them.
    pub(crate) fn note_barrier(&mut self, peer: Instance) {
        self.router.note_barrier(peer);
        self.queues.note_barrier(peer);
        self.values.note_barrier(peer);
    }

    /// Whether the link to a peer has taken all messages that were queued at the last call of
    /// `note_barrier`.
    pub(crate) fn may_answer_barrier(&self, peer: Instance) -> bool {
        self.router.may_answer_barrier(peer)
            && self.queues.may_answer_barrier(peer)
            && self.values.may_answer_barrier(peer)
    }

    /// How urgently queues or last values must write changes to the disk.
    pub(crate) fn unsynced(&self) -> WriteUrgency {
        self.queues.unsynced().max(self.values.unsynced())
    }

    pub(crate) fn is_drained(&self) -> bool {
        let has_handed_off = self.queues.is_drained() && self.values.is_drained();
        self.router.is_drained() && self.services.is_drained() && has_handed_off
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.queues.held_bytes() + self.values.stats().bytes + self.router.held_bytes()
    }
}

/// Takes a pattern's next message, unless the pattern has had its turn in this write: it has sent
/// [`AHEAD`] messages, or has run out of them.
fn take_ahead(sent: &mut usize, next: &mut impl FnMut() -> Option<Carried>) -> Option<Carried> {
    if *sent >= AHEAD {
        return None;
    }
    let message = next();
    *sent = if message.is_some() { *sent + 1 } else { AHEAD };
    message
}
