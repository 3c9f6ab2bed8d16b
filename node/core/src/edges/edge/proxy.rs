//! The edge's end of an uplink session for one client: it connects a worker to the hub's queues, or
//! sends one get to the hub.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::flushes::Flushed;
use super::formers::{Formers, ReportKind};
use super::sessions::{Sessions, Slot};
use crate::clients::Segment;
use crate::command::{MAX_CREDIT, without_serial};
use crate::edges::context::Context;
use crate::edges::terms::BEHIND;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::wire::edges::{Frame, HAS_NOTICES, Kind};

/// The highest total credit with which a worker can be expected to answer a ZMTP PING. More unread
/// tasks could fill its socket's receive queue, and so block the PING.
const MAX_UNREAD: u32 = 500;

/// The most queues that one worker can register for. A client of the hub has the same limit.
const MAX_QUEUES: usize = 1000;

/// The most bytes of a worker's task reports that wait for the hub. Beyond that, the oldest are
/// dropped, and their tasks are redelivered.
const MAX_REPORT_BYTES: usize = MAX_CREDIT as usize * 128;

pub(super) const OFFLINE: &str = "the uplink is down, and this edge may lack values with this \
    prefix: ask again later, and stay subscribed to keep them for the next outage";

/// Represents one worker or one get of this edge node at the hub.
///
/// Invariant: each new uplink session of a worker first repeats the task reports that the hub may
/// lack, and the worker's registrations for queues. A get is never repeated in a second session.
#[derive(Debug)]
pub(super) struct Proxy {
    kind: Kind,
    slot: Slot,
    formers: Formers,
    /// The worker's registration for each queue.
    registrations: BTreeMap<Bytes, Registration>,
    /// The worker's reports of done or failed tasks that the hub may lack. The hub has a report
    /// once it has acked the uplink session's bytes up to the given offset.
    reports: VecDeque<(Bytes, u64)>,
    report_bytes: usize,
    /// Set if this proxy is for a get.
    get: Option<Get>,
    phase: Phase,
    /// Whether the client has joined a group after sending `$zmesh.notices`. The hub must then tell
    /// it whether the group is new.
    has_notices: bool,
}

/// A client's get that the hub must answer.
#[derive(Clone, Debug)]
pub(super) struct Get {
    /// The client's command.
    pub(super) message: Bytes,
    /// The get fails at this time, unless the edge's earlier writes have reached the hub.
    pub(super) until: Time,
}

#[derive(Debug)]
struct Registration {
    /// The command with which the worker has registered.
    command: Bytes,
    /// The credit in that command.
    credit: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Working,
    /// The client gets no new tasks. The edge waits for the hub to confirm that the client has no
    /// unfinished work.
    Retiring,
    Idle,
    /// The client has disconnected. Its state stays until the hub has received its reports on
    /// tasks.
    Closed,
}

impl Proxy {
    pub(super) fn new(kind: Kind, get: Option<Get>) -> Self {
        Self {
            kind,
            slot: Slot::default(),
            formers: Formers::default(),
            registrations: BTreeMap::new(),
            reports: VecDeque::new(),
            report_bytes: 0,
            get,
            phase: Phase::Working,
            has_notices: false,
        }
    }

    pub(super) fn slot(&self) -> Slot {
        self.slot
    }

    /// The proxy's current uplink session, and its sessions at draining nodes of the hub.
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.formers.slots().chain([self.slot])
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = &Bytes> {
        self.registrations.keys().chain(match &self.kind {
            Kind::Puller(queue) => Some(queue),
            _ => None,
        })
    }

    pub(super) fn reports_tasks(&self) -> bool {
        let credit: Option<u32> = self.registrations.values().map(|it| it.credit).sum();
        credit.is_some_and(|it| (1..=MAX_UNREAD).contains(&it))
    }

    pub(super) fn is_busy(&self) -> bool {
        match self.phase {
            Phase::Working | Phase::Retiring => true,
            Phase::Idle => self.formers.slots().next().is_some(),
            Phase::Closed => false,
        }
    }

    /// Whether this proxy's worker acks its tasks, and may still have unfinished ones. Call it only
    /// while this node drains: at other times, an idle worker counts as busy, too.
    pub(super) fn has_jobs(&self) -> bool {
        self.is_busy() && self.acks()
    }

    fn acks(&self) -> bool {
        self.registrations.values().any(|it| it.credit.is_some())
    }

    pub(super) fn close(&mut self) {
        self.phase = Phase::Closed;
    }

    /// Sends a command of the client to the hub if its uplink session is open, and drops it
    /// otherwise. The command is not repeated in a later session.
    pub(super) fn send(&self, sessions: &mut Sessions, message: Bytes) {
        send(sessions, self.slot, message);
    }

    pub(super) fn note_notices(&mut self, sessions: &mut Sessions) {
        if !self.has_notices {
            self.has_notices = true;
            self.announce_notices(sessions);
        }
    }

    fn announce_notices(&self, sessions: &mut Sessions) {
        if let Some(stream) = sessions.stream(self.slot)
            && self.has_notices
        {
            stream.send(&Frame::Delivered(HAS_NOTICES));
        }
    }

    /// Sends a worker's registration for `queue` to the hub, and remembers it so that it can be
    /// resent. Does nothing once the worker is retiring.
    pub(super) fn register(
        &mut self,
        sessions: &mut Sessions,
        queue: Bytes,
        message: Bytes,
        credit: Option<u32>,
    ) {
        if self.phase == Phase::Working {
            if let Some(message) = self.formers.reduce_credit(&queue, &message, credit) {
                self.send_registration(sessions, message);
            }
            if self.registrations.len() < MAX_QUEUES || self.registrations.contains_key(&queue) {
                let registration = Registration {
                    command: message,
                    credit,
                };
                self.registrations.insert(queue, registration);
            }
        }
    }

    /// A hub before version 4 of the uplink protocol would refuse a serial consumer.
    fn send_registration(&self, sessions: &mut Sessions, command: Bytes) {
        let is_old = sessions.stream(self.slot).is_some_and(|it| !it.speaks(4));
        let command = if is_old {
            without_serial(command)
        } else {
            command
        };
        self.send(sessions, command);
    }

    pub(super) fn is_registered(&self, queue: &[u8], message: &[u8]) -> bool {
        self.registrations
            .get(queue)
            .is_some_and(|it| it.command == message)
    }

    pub(super) fn unregister(&mut self, sessions: &mut Sessions, queue: &[u8], message: Bytes) {
        self.registrations.remove(queue);
        for slot in self.slots() {
            send(sessions, slot, message.clone());
        }
    }

    /// Resends to the hub the worker's registrations for the queues that `is_due` selects, each
    /// with the credit that is available now.
    fn resend_registrations(&self, sessions: &mut Sessions, is_due: impl Fn(&Bytes) -> bool) {
        if self.phase != Phase::Working {
            return;
        }
        for (queue, Registration { command, credit }) in &self.registrations {
            if is_due(queue)
                && let Some(message) = self.formers.reduce_credit(queue, command, *credit)
            {
                self.send_registration(sessions, message);
            }
        }
    }

    /// Sends a worker's report to the hub's node that gave out the task. A report that ends the
    /// task is resent after a break of the uplink.
    pub(super) fn pass_report(
        &mut self,
        sessions: &mut Sessions,
        id: &[u8],
        message: Bytes,
        kind: ReportKind,
    ) {
        let is_final = kind == ReportKind::Final;
        match self
            .formers
            .find_task(id, is_final)
            .filter(|(slot, _)| sessions.is_open(*slot))
        {
            Some((slot, queue)) => {
                send(sessions, slot, message);
                self.resend_registrations(sessions, |it| is_final && *it == queue);
            }
            None if is_final => self.report(sessions, message),
            None => self.send(sessions, message),
        }
    }

    fn report(&mut self, sessions: &mut Sessions, message: Bytes) {
        invariant("a proxy without reports counts no bytes", || {
            !self.reports.is_empty() || self.report_bytes == 0
        });
        self.send(sessions, message.clone());
        self.report_bytes += message.len();
        let end = sessions.stream(self.slot).map_or(u64::MAX, |it| it.end());
        self.reports.push_back((message, end));
        while self.report_bytes > MAX_REPORT_BYTES {
            self.drop_report();
        }
    }

    fn drop_report(&mut self) {
        if let Some((message, _)) = self.reports.pop_front() {
            self.report_bytes -= message.len();
        }
    }

    /// Asks the hub to give the client no more tasks, and to answer when the client has no
    /// unfinished work.
    pub(super) fn retire(&mut self, sessions: &mut Sessions) {
        if self.phase != Phase::Working {
            return;
        }
        let queues: Vec<_> = self.queues().cloned().collect();
        self.phase = Phase::Retiring;
        if let Some(stream) = sessions.stream(self.slot) {
            stream.send(&Frame::Retire(queues));
        }
    }

    /// Opens the uplink session of this worker or get when possible. It also stops new tasks for a
    /// worker in a drain, and fails a get that cannot go to the hub. Returns whether the proxy is
    /// still needed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        client: ClientId,
        number: u64,
        flushed: Flushed,
    ) -> bool {
        let awaits_writes = number > flushed.up_to;
        let must_retire = context.common.is_retiring || (context.common.is_leaving && self.acks());
        let is_lost = self.phase == Phase::Retiring && !sessions.is_open(self.slot);
        match self.get.clone() {
            Some(_) if !self.is_busy() => return false,
            Some(Get { message, .. }) if is_lost || sessions.terms().is_none() => {
                context
                    .base
                    .patterns
                    .services
                    .fail_get(client, &message, OFFLINE);
                return false;
            }
            Some(Get { message, until }) if awaits_writes && until <= context.now => {
                let services = &mut context.base.patterns.services;
                services.fail_get(client, &message, BEHIND);
                return false;
            }
            Some(Get { message, .. }) => {
                if !awaits_writes && sessions.open(&mut self.slot, &self.kind, context.now) {
                    if let Some(stream) = sessions.stream(self.slot)
                        && number <= flushed.partial_up_to
                    {
                        stream.send(&Frame::Gap);
                    }
                    self.send(sessions, message);
                    self.retire(sessions);
                }
            }
            None if is_lost => self.phase = Phase::Idle,
            None if must_retire && self.phase == Phase::Working => self.retire(sessions),
            None => self.reopen(sessions, context.now),
        }

        let is_finishing = self.finish_formers(context, sessions, client);
        let Some(stream) = sessions.stream(self.slot) else {
            return self.phase != Phase::Closed || !self.reports.is_empty() || is_finishing;
        };

        while self
            .reports
            .front()
            .is_some_and(|(_, end)| *end <= stream.acked())
        {
            self.drop_report();
        }

        if stream.has_frame() {
            context.output(Output::Client(client));
        }
        self.phase != Phase::Closed || stream.backlog() > 0 || is_finishing
    }

    /// Advances the worker's uplink sessions at draining nodes of the hub, and frees the credit
    /// that ended sessions have occupied. Returns whether any such session has task reports that
    /// the hub has not acked yet.
    fn finish_formers(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        client: ClientId,
    ) -> bool {
        if self.get.is_none() && self.phase == Phase::Working {
            self.formers.request_task_list(sessions, self.slot);
        }
        if self.formers.forget_ended(sessions) {
            self.resend_registrations(sessions, |_| true);
        }

        let mut is_finishing = false;
        for slot in self.formers.slots() {
            if let Some(stream) = sessions.stream(slot) {
                is_finishing |= stream.backlog() > 0;
                if stream.has_frame() {
                    context.output(Output::Client(client));
                }
            }
        }

        is_finishing
    }

    fn reopen(&mut self, sessions: &mut Sessions, now: Time) {
        let is_working = self.phase == Phase::Working;
        if (is_working || !self.reports.is_empty())
            && sessions.open(&mut self.slot, &self.kind, now)
        {
            self.announce_notices(sessions);
            self.report_bytes = 0;
            for (message, _) in std::mem::take(&mut self.reports) {
                self.report(sessions, message);
            }
            self.resend_registrations(sessions, |_| true);
        }
    }

    /// Takes the next messages that the hub has sent for the client, with the uplink session that
    /// brought them.
    pub(super) fn take_messages(&mut self, sessions: &mut Sessions) -> Option<(Segment, Slot)> {
        loop {
            if let Some(found) = self.formers.take_messages(sessions) {
                return Some(found);
            }
            match sessions.stream(self.slot)?.take().transpose()? {
                Ok(Frame::Messages(bytes)) => return Some((Segment::Replies(bytes), self.slot)),
                Ok(Frame::Tasks(bytes)) => return Some((Segment::Tasks(bytes), self.slot)),
                Ok(Frame::Holding(tasks)) if self.formers.is_asking() => {
                    self.formers.add(std::mem::take(&mut self.slot), tasks);
                    self.reports = Default::default();
                    self.report_bytes = 0;
                }
                Ok(Frame::Idle) if self.phase == Phase::Retiring => self.phase = Phase::Idle,
                _ => sessions.close(self.slot),
            }
        }
    }
}

fn send(sessions: &mut Sessions, slot: Slot, message: Bytes) {
    let stream = sessions.stream(slot);
    if let Some(stream) = stream.filter(|it| it.backlog() < 2 * MAX_REPORT_BYTES) {
        stream.send(&Frame::Messages(message));
    }
}
