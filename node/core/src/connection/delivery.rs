//! Takes messages and tasks from the core, and follows them until the client has them.

use zmesh_zmtp::heartbeat;

use super::arrivals::Arrivals;
use super::backlog::Backlog;
use super::context::{Client, Context, plain_ping};
use super::pulling::Pulling;
use super::receipts::Receipts;
use super::start::Start;
use super::stuck::Standstill;
use super::tasks::Tasks;
use super::timers::{ACK_CHECK_EVERY, ARRIVAL_CHECK_EVERY, LAST_TASKS_TIMEOUT};
use super::unwritten::Unwritten;
use super::{DrainPhase, Filter, Output, Profile, Reason, Socket, Write};
use crate::core::{ClientKind, Core, Input, Segment};
use crate::mesh::Time;
use crate::names::TERM_TOPIC;
use crate::stats::Amount;

/// All that is on its way to a client.
///
/// Invariant: after `start`, a task is in `pulling` if that is set, and otherwise in `tasks`.
#[derive(Debug)]
pub(super) struct Delivery {
    unwritten: Unwritten,
    receipts: Receipts,
    arrivals: Arrivals,
    backlog: Backlog,
    standstill: Standstill,
    start: Start,
    tasks: Tasks,
    /// Set if the client gets only tasks, and gives receipts.
    pulling: Option<Pulling>,
    /// When the drain gives back the tasks of a silent worker.
    return_at: Option<Time>,
    check_acks_at: Time,
    check_arrival_at: Time,
}

impl Delivery {
    pub(super) fn new(profile: &Profile, now: Time) -> Self {
        let mut start = Start::default();
        if matches!(profile.kind, ClientKind::Puller(_)) {
            start.begin(now);
        }

        let has_window = profile.gives_receipts() && profile.kind.pulls();
        Self {
            unwritten: Unwritten::default(),
            receipts: Receipts::default(),
            arrivals: Arrivals::default(),
            backlog: Backlog::default(),
            standstill: Standstill::default(),
            start,
            tasks: Tasks::default(),
            pulling: has_window.then(|| Pulling::new(profile.kind.subscribes())),
            return_at: None,
            check_acks_at: now + ACK_CHECK_EVERY,
            check_arrival_at: now + ARRIVAL_CHECK_EVERY,
        }
    }

    /// Returns what to write to the client next, or why nothing can be written. Remembers where
    /// messages and tasks end in the stream, for [`Self::handle_written`].
    pub(super) fn poll_write(
        &mut self,
        core: &mut Core,
        client: &Client,
        socket: Socket,
        filter: Filter,
        now: Time,
    ) -> Write {
        if let Some(pulling) = &mut self.pulling {
            let is_late = self
                .return_at
                .is_some_and(|at| now + LAST_TASKS_TIMEOUT >= at);
            return match pulling.poll_ping(client, now) {
                Some(ping) => Write::Commands(ping),
                None if is_late || client.is_half_closed() || !socket.has_room => Write::Blocked,
                None => pulling.poll_tasks(socket.end(), || {
                    self.start.take_segment(core, client, filter, now)
                }),
            };
        }

        // Queued tasks cannot be recalled from a silent worker.
        if !socket.has_room || (self.tasks.has_unwritten() && core.queues().is_silent(client.id)) {
            return Write::Blocked;
        }
        let segment = match self.start.take_segment(core, client, filter, now) {
            Ok(segment) => segment,
            Err(why) => return why,
        };
        let bytes = segment.bytes().len() as u64;
        let end = socket.end() + bytes;
        match &segment {
            Segment::Published(segment) => {
                let messages = segment.messages.into();
                self.unwritten.push(end, Amount { messages, bytes });
            }
            Segment::Tasks(tasks) => self.tasks.push(end, tasks.len()),
            Segment::Replies(_) => {}
        }
        Write::Messages(segment.bytes().clone())
    }

    pub(super) fn note_queued(&mut self, end: u64) {
        self.unwritten.limit_position(end);
        match &mut self.pulling {
            Some(pulling) => pulling.limit_positions(end),
            None => self.tasks.limit_position(end),
        }
    }

    /// Accounts for the messages and tasks that the socket has taken since the last call.
    pub(super) fn handle_written(&mut self, context: &mut Context) {
        let Socket { written, sent, .. } = context.socket;
        let mut has_new_span = false;
        while let Some(messages) = self.unwritten.pop_written(written) {
            self.receipts.push(sent, context.now);
            has_new_span |= self.arrivals.push(sent, messages);
        }
        if has_new_span {
            self.arrivals.check_if_due(context, &self.receipts);
        }

        self.tasks.handle_written(context);
        self.receipts.ask_after_write(context);
        self.review_backlog(context);
    }

    fn review_backlog(&mut self, context: &mut Context) {
        match self.pulling {
            // The client's tasks return to their queue unless it confirms them.
            Some(_) => self.backlog.skip(),
            None => self
                .backlog
                .review(context, &mut self.arrivals, &self.receipts),
        }
    }

    /// Ends the connection of a silent worker that is too slow for the last step of a drain.
    pub(super) fn review_drain(&mut self, context: &mut Context) {
        if context.client.phase < DrainPhase::Workers {
            return;
        }
        let id = context.client.id;
        let now = context.now;
        let has_tasks = self.has_unconfirmed_tasks()
            || self.tasks.awaits_ack()
            || context.core.queues().in_flight_of(id) > 0;
        if !has_tasks || !context.is_silent_worker() {
            self.return_at = None;
            return;
        }
        let return_at = *self.return_at.get_or_insert(now + 2 * LAST_TASKS_TIMEOUT);
        if now < return_at {
            return;
        }

        self.return_at = None;
        if self.is_behind() {
            // The worker's host lacks tasks that count as done, so the drain's report must name it.
            context.tell_core(Input::ClientClosed(id));
        } else {
            context.output(Output::Close(Reason::Leaving));
        }
    }

    pub(super) fn handle_pongs(
        &mut self,
        context: &mut Context,
        count: usize,
        number: Option<u64>,
    ) {
        self.arrivals.note_pongs(count);
        match (number, &mut self.pulling) {
            (Some(number), Some(pulling)) => pulling.handle_receipt(context, number),
            (Some(number), None) => self.receipts.handle_pong(context, number),
            (None, _) => {}
        }
    }

    pub(super) fn handle_subscribed(&mut self, context: &mut Context, is_name: bool) {
        if context.client.kind().pulls() {
            self.start.begin(context.now);
        } else if is_name {
            self.receipts.begin(context);
        }
    }

    /// Unwritten messages no longer count as delivered. If the client has closed the connection,
    /// tasks that its program may have taken count as done. Otherwise, a program that exits after
    /// one task would get that task again and again.
    pub(super) fn handle_closed(&mut self, context: &mut Context, is_by_client: bool) {
        let Amount { messages, bytes } = std::mem::take(&mut self.unwritten).total();
        let bytes = bytes as usize;
        context.tell_core(Input::Unwritten { messages, bytes });
        self.start.handle_closed(context);
        if !is_by_client {
            return;
        }

        self.tasks.report(context);
        // Heartbeats also close the connection of a program that is only slow.
        if let Some(pulling) = &mut self.pulling
            && !context.client.sends_pings
        {
            pulling.handle_receipt(context, pulling.last_reachable(context.socket.written));
        }
    }

    pub(super) fn handle_timeout(&mut self, context: &mut Context) {
        let now = context.now;
        if self.awaits_acks() && now >= self.check_acks_at {
            self.check_acks_at = now + ACK_CHECK_EVERY;
            self.tasks.handle_written(context);
            self.receipts.check(context);
        }
        if self.is_arriving(context.client) && now >= self.check_arrival_at {
            self.check_arrival_at = now + ARRIVAL_CHECK_EVERY;
            self.arrivals.check(context, &self.receipts);
            self.arrivals.check_end(context);
        }
    }

    /// Notes how far a subscriber has read, and whether it has stopped.
    pub(super) fn check_progress(&mut self, context: &mut Context) {
        if self.arrivals.is_waiting() {
            self.arrivals.check(context, &self.receipts);
        }
        self.standstill
            .check(context, &self.arrivals, &self.receipts);
    }

    /// libzmq answers a PING when it reads it, which a busy program can delay until the node has
    /// stopped. The reset then makes libzmq discard the messages behind it. So subscribers and
    /// silent members get a PONG instead, if they show that they are not of an earlier release.
    pub(super) fn send_heartbeat(&mut self, context: &mut Context) {
        let core = context.core;
        let id = context.client.id;
        let is_member = core.queues().is_silent(id) && core.has_notices(id);
        let needs_no_answer = is_member || core.router().subscribes(id, TERM_TOPIC);
        match &self.pulling {
            Some(pulling) if !pulling.awaits_receipt() => context.send(plain_ping()),
            None if !needs_no_answer || context.client.sends_pings => self.arrivals.ping(context),
            _ => context.send(heartbeat::pong(&[])),
        }
    }

    /// When the operating system must be asked for acks again.
    pub(super) fn next_check(&self, client: &Client) -> Time {
        let acks = self.awaits_acks().then_some(self.check_acks_at);
        let arrival = self.is_arriving(client).then_some(self.check_arrival_at);
        acks.into_iter().chain(arrival).min().unwrap_or(Time::MAX)
    }

    pub(super) fn deadlines(&self) -> [Option<Time>; 2] {
        [self.return_at, self.start.deadline()]
    }

    fn awaits_acks(&self) -> bool {
        self.receipts.is_waiting()
            || self.tasks.awaits_ack()
            || self.pulling.as_ref().is_some_and(Pulling::must_ask)
    }

    /// Whether data of a stopping node are on their way to the client.
    fn is_arriving(&self, client: &Client) -> bool {
        let is_unconfirmed = self.arrivals.is_waiting() || self.unconfirmed() > 0;
        let awaits_end = client.is_half_closed() && !self.arrivals.has_end_arrived();
        awaits_end || self.is_behind() || (is_unconfirmed && client.is_draining())
    }

    /// The drain has begun, and waits for all that is queued for the client now.
    pub(super) fn mark_backlog(&mut self) {
        self.backlog.mark();
    }

    /// Whether the client was connected when the drain began.
    pub(super) fn is_marked(&self) -> bool {
        self.backlog.is_marked()
    }

    pub(super) fn is_renewing(&self, now: Time) -> bool {
        self.start.is_renewing(now)
    }

    pub(super) fn is_behind(&self) -> bool {
        self.backlog.is_open()
    }

    /// Whether the client has all that was written before the half-close.
    pub(super) fn has_arrived(&self) -> bool {
        self.arrivals.has_end_arrived() && self.unconfirmed() == 0
    }

    pub(super) fn has_unconfirmed_tasks(&self) -> bool {
        self.start.has_tasks() || self.pulling.as_ref().is_some_and(Pulling::has_tasks)
    }

    pub(super) fn unwritten(&self) -> Amount {
        self.unwritten.total()
    }

    pub(super) fn unconfirmed(&self) -> u64 {
        self.arrivals.unconfirmed()
    }

    pub(super) fn stuck_since(&self) -> Option<Time> {
        self.standstill.stuck_since()
    }
}
