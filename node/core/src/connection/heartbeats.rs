//! Sends PINGs: to workers, to check whether they still run, and to waiting clients, to keep
//! proxies open.

use zmesh_zmtp::heartbeat::Pulse;

use super::context::Context;
use super::delivery::Delivery;
use super::timers::{HOST_CHECK_EVERY, IDLE_AFTER, WORKER_PING_EVERY};
use super::{DrainPhase, Output, Reason};
use crate::core::ClientKind;
use crate::mesh::Time;

/// With up to this many requests and tasks, a worker's queue certainly has room for a PING.
const MAX_UNREAD: usize = 500;

#[derive(Debug)]
pub(super) struct Heartbeats {
    every: Time,
    check_at: Time,
    /// The number of written bytes at the last check.
    written_by_check: u64,
    /// When a check last found that more bytes had been written.
    idle_since: Time,
    pulse: Pulse,
    /// Bytes that had been written when the last PING was due.
    written_by_ping: u64,
    /// Whether the client is a REP or ROUTER socket that does not answer PINGs.
    is_stalled: bool,
}

impl Heartbeats {
    pub(super) fn new(kind: &ClientKind, now: Time) -> Self {
        let every = if kind.uses_requests() {
            WORKER_PING_EVERY
        } else {
            HOST_CHECK_EVERY
        };
        Self {
            every,
            check_at: now + every,
            written_by_check: 0,
            idle_since: now,
            pulse: Pulse::default(),
            written_by_ping: 0,
            is_stalled: false,
        }
    }

    pub(super) fn next_check(&self) -> Time {
        self.check_at
    }

    pub(super) fn take_due(&mut self, now: Time) -> bool {
        let is_due = now >= self.check_at;
        if is_due {
            self.check_at = now + self.every;
        }
        is_due
    }

    pub(super) fn note_heard(&mut self) {
        self.pulse.heard();
    }

    /// Runs the periodic check. If nothing was written since the last one, frees buffers and may
    /// ping the client. Also checks that an awaited worker still responds.
    pub(super) fn check(&mut self, context: &mut Context, delivery: &mut Delivery) {
        if self.written_by_check == context.socket.written {
            context.output(Output::Compact);
            self.ping_if_idle(context, delivery);
        } else {
            self.written_by_check = context.socket.written;
            self.idle_since = context.now;
        }

        let is_open = context.socket.is_read && !context.client.is_half_closed();
        if is_open && self.is_awaited(context) && !may_be_behind(context) {
            self.check_worker(context, delivery)
        } else {
            self.pulse.heard()
        }
    }

    /// Only clients that wait for the node get such PINGs. If a program has ended after sending, a
    /// PING would make its kernel drop the unsent data.
    fn ping_if_idle(&self, context: &mut Context, delivery: &mut Delivery) {
        let client = &context.client;
        let socket = context.socket;
        let is_idle = socket.is_drained
            && socket.unwritten == 0
            && context.now >= self.idle_since + IDLE_AFTER;
        let is_open = || !client.is_half_closed() && !context.host().has_ended;
        if client.profile.answers_pings && is_idle && waits_for_node(context) && is_open() {
            delivery.send_heartbeat(context);
        }
    }

    fn check_worker(&mut self, context: &mut Context, delivery: &mut Delivery) {
        let is_silent = context.is_silent_worker();
        if is_silent && context.host().silence.is_none() {
            // A silent worker may be too busy to read the PING. Its host acks it all the same.
            if context.socket.is_drained && context.socket.unwritten == 0 {
                self.ping(context, delivery);
            }
            self.pulse.heard();
        } else if self.pulse.has_stopped() {
            self.give_up_worker(context, is_silent);
        } else if context.socket.is_drained {
            // If unread data has arrived, the client is alive, and needs no PING.
            self.ping(context, delivery);
        }
    }

    fn ping(&mut self, context: &mut Context, delivery: &mut Delivery) {
        let written = context.socket.written;
        let has_progressed = written > self.written_by_ping;
        self.written_by_ping = written;
        if !context.socket.has_room {
            // The client does not even read the data before a PING.
            if has_progressed {
                self.pulse.heard()
            } else {
                self.pulse.asked()
            }
        } else if context.client.profile.answers_pings && !context.host().has_ended {
            delivery.send_heartbeat(context);
            self.pulse.asked();
        }
    }

    /// Whether others depend on the client, because it is a worker or the node is about to stop.
    fn is_awaited(&self, context: &Context) -> bool {
        let core = context.core;
        let id = context.client.id;
        let works = core.services().serves(id) || core.queues().works(id) || core.works_for_hub(id);
        context.client.kind().uses_requests()
            && (works || self.is_stalled || context.client.phase >= DrainPhase::Workers)
    }

    /// A worker has stopped: its tasks and requests go to others, and it gets no more until it
    /// registers again. Its connection stays, because its program may continue.
    fn give_up_worker(&mut self, context: &mut Context, is_silent: bool) {
        self.pulse.heard();
        if context.client.phase >= DrainPhase::Workers {
            context.output(Output::Close(Reason::HeartbeatTimeout));
        } else if context.client.kind().only_replies() {
            // Only a PONG is sure to show that it has continued.
            self.set_stalled(context, context.client.profile.answers_pings);
        } else if context.socket.unwritten == 0 {
            context.output(Output::Renumber);
        } else if !is_silent {
            // These messages would reach it after others have done the work. A silent worker keeps
            // them, because the end of its connection would lose the written ones.
            context.output(Output::Close(Reason::HeartbeatTimeout));
        }
    }

    /// A REP or ROUTER socket has stopped, or has sent something.
    pub(super) fn set_stalled(&mut self, context: &mut Context, is_stalled: bool) {
        if self.is_stalled != is_stalled {
            self.is_stalled = is_stalled;
            context.output(Output::Stalled(is_stalled));
        }
    }
}

fn waits_for_node(context: &Context) -> bool {
    let core = context.core;
    let id = context.client.id;
    match context.client.kind() {
        ClientKind::Subscriber | ClientKind::Puller(_) | ClientKind::Member(_) => true,
        ClientKind::Publisher | ClientKind::Pusher => false,
        _ => {
            let works = core.services().serves(id) || core.queues().works(id);
            works || core.services().asks(id) || !core.router().has_published_all(id)
        }
    }
}

/// Whether a client may have more to read than its queue can take (1000 messages in libzmq), so
/// that it would not reach a PING. The node cannot know which replies a client has read, but it
/// knows which requests and tasks a worker has finished.
fn may_be_behind(context: &Context) -> bool {
    let core = context.core;
    let id = context.client.id;
    let work = core.services().in_flight_of(id) + core.queues().in_flight_of(id);
    core.services().asks(id) || !core.router().has_published_all(id) || work > MAX_UNREAD
}
