//! The session in which the hub stands in for a worker of this node, or answers one get.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::flushes::Flushed;
use super::sessions::{Sessions, Slot};
use crate::command::MAX_CREDIT;
use crate::core::Segment;
use crate::core::edges::context::Context;
use crate::core::edges::terms::BEHIND;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::wire::edges::{Frame, Kind};

/// With up to so many tasks, a worker's queue has room for a PING.
const MAX_UNREAD: u32 = 500;

/// As many as a client of the hub can have.
const MAX_QUEUES: usize = 1000;

/// Beyond so many bytes of reports, the oldest are dropped. Their tasks are then done again.
const MAX_REPORT_BYTES: usize = MAX_CREDIT as usize * 128;

pub(super) const OFFLINE: &str = "the uplink is down, and this edge may lack values with this \
    prefix: ask again later, and stay subscribed to keep them for the next outage";

/// Invariant: each session begins with the registrations, and with the reports that the hub may
/// lack. A get has only one session.
#[derive(Debug)]
pub(super) struct Proxy {
    kind: Kind,
    slot: Slot,
    /// The command for each queue, and its credit.
    registrations: BTreeMap<Bytes, (Bytes, Option<u32>)>,
    /// Each with its end in the stream.
    reports: VecDeque<(Bytes, u64)>,
    report_bytes: usize,
    /// The command, and until when it waits for earlier writes.
    get: Option<(Bytes, Time)>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Working,
    /// It waits until the hub finds it idle.
    Retiring,
    Idle,
    /// Its client has gone. It stays until the hub has its reports.
    Closed,
}

impl Proxy {
    pub(super) fn new(kind: Kind, get: Option<(Bytes, Time)>) -> Self {
        Self {
            kind,
            slot: Slot::default(),
            registrations: BTreeMap::new(),
            reports: VecDeque::new(),
            report_bytes: 0,
            get,
            phase: Phase::Working,
        }
    }

    pub(super) fn slot(&self) -> Slot {
        self.slot
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = &Bytes> {
        self.registrations.keys().chain(match &self.kind {
            Kind::Puller(queue) => Some(queue),
            _ => None,
        })
    }

    pub(super) fn reports_tasks(&self) -> bool {
        let credit: Option<u32> = self.registrations.values().map(|it| it.1).sum();
        credit.is_some_and(|it| (1..=MAX_UNREAD).contains(&it))
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self.phase, Phase::Working | Phase::Retiring)
    }

    pub(super) fn close(&mut self) {
        self.phase = Phase::Closed;
    }

    /// Sends a command that is worthless later.
    pub(super) fn send(&self, sessions: &mut Sessions, message: Bytes) {
        if let Some(stream) = sessions
            .stream(self.slot)
            .filter(|it| it.backlog() < 2 * MAX_REPORT_BYTES)
        {
            stream.send(&Frame::Messages(message));
        }
    }

    pub(super) fn register(
        &mut self,
        sessions: &mut Sessions,
        queue: Bytes,
        message: Bytes,
        credit: Option<u32>,
    ) {
        if self.phase == Phase::Working {
            if self.registrations.len() < MAX_QUEUES || self.registrations.contains_key(&queue) {
                self.registrations.insert(queue, (message.clone(), credit));
            }
            self.send(sessions, message);
        }
    }

    pub(super) fn is_registered(&self, queue: &[u8], message: &[u8]) -> bool {
        self.registrations
            .get(queue)
            .is_some_and(|it| it.0 == message)
    }

    pub(super) fn unregister(&mut self, sessions: &mut Sessions, queue: &[u8], message: Bytes) {
        self.registrations.remove(queue);
        self.send(sessions, message);
    }

    pub(super) fn report(&mut self, sessions: &mut Sessions, message: Bytes) {
        self.send(sessions, message.clone());
        self.report_bytes += message.len();
        self.reports.push_back((
            message,
            sessions.stream(self.slot).map_or(u64::MAX, |it| it.end()),
        ));
        while self.report_bytes > MAX_REPORT_BYTES {
            self.drop_report();
        }
    }

    fn drop_report(&mut self) {
        self.report_bytes -= self.reports.pop_front().map_or(0, |it| it.0.len());
    }

    /// The client gets no more tasks.
    pub(super) fn retire(&mut self, sessions: &mut Sessions) {
        if self.phase != Phase::Working {
            return;
        }
        let queues = Vec::from_iter(self.queues().cloned());
        self.phase = Phase::Retiring;
        sessions
            .stream(self.slot)
            .into_iter()
            .for_each(|it| it.send(&Frame::Retire(queues.clone())));
    }

    /// Returns whether it is still needed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        (client, number): (ClientId, u64),
        flushed: Flushed,
    ) -> bool {
        let has_writes = number > flushed.up_to;
        let is_lost = self.phase == Phase::Retiring && !sessions.is_open(self.slot);
        match self.get.clone() {
            Some(_) if !self.is_busy() => return false,
            Some((message, _)) if is_lost || sessions.terms().is_none() => {
                context
                    .core
                    .patterns
                    .services
                    .fail_get(client, &message, OFFLINE);
                return false;
            }
            Some((message, until)) if has_writes && until <= context.now => {
                let services = &mut context.core.patterns.services;
                services.fail_get(client, &message, BEHIND);
                return false;
            }
            Some((message, _)) => {
                if !has_writes && sessions.open(&mut self.slot, &self.kind, context.now) {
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
            None if context.common.is_leaving && self.phase == Phase::Working => {
                self.retire(sessions)
            }
            None => self.reopen(sessions, context.now),
        }
        let Some(stream) = sessions.stream(self.slot) else {
            return self.phase != Phase::Closed || !self.reports.is_empty();
        };
        while self
            .reports
            .front()
            .is_some_and(|it| it.1 <= stream.acked())
        {
            self.drop_report();
        }
        if stream.has_frame() {
            context.output(Output::Client(client));
        }
        self.phase != Phase::Closed || stream.backlog() > 0
    }

    fn reopen(&mut self, sessions: &mut Sessions, now: Time) {
        let is_working = self.phase == Phase::Working;
        if (is_working || !self.reports.is_empty())
            && sessions.open(&mut self.slot, &self.kind, now)
        {
            self.report_bytes = 0;
            std::mem::take(&mut self.reports)
                .into_iter()
                .for_each(|it| self.report(sessions, it.0));
            for (message, _) in self.registrations.values().filter(|_| is_working) {
                self.send(sessions, message.clone());
            }
        }
    }

    /// The next messages for the client.
    pub(super) fn take(&mut self, sessions: &mut Sessions) -> Option<Segment> {
        loop {
            match sessions.stream(self.slot)?.take().transpose()? {
                Ok(Frame::Messages(bytes)) => return Some(Segment::Replies(bytes)),
                Ok(Frame::Tasks(bytes)) => return Some(Segment::Tasks(bytes)),
                Ok(Frame::Idle) if self.phase == Phase::Retiring => self.phase = Phase::Idle,
                _ => sessions.close(self.slot),
            }
        }
    }
}
