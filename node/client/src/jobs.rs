//! The connections of a worker: its registration, its tasks or requests, and their outcomes.

mod channel;
mod deadlines;
mod handle;
mod outcomes;
mod topics;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;
use tokio::sync::Notify;
use tokio::time::Instant;
use zmesh_handshake::greeting::{DEADLINES, SERIAL};

use self::channel::{Channel, Membership};
use self::deadlines::{Overruns, take_deadline};
use self::outcomes::is_repeatable;
pub(crate) use self::outcomes::{DONE, EXPIRED, FAIL_REQUEST, FAILED, REJECT, RETRY};
use self::topics::BusyTopics;
use crate::error::ERROR;
use crate::link::{Batch, Link, Loss, Nodes, Notice, Outbox, Phase, Protocol, TICKS_PER_SECOND};
use crate::subscription::SUBSCRIBED;
use crate::{Client, Error, ErrorKind, Event, Frames, Result};

const SYNC: &[u8] = b"$zmesh.sync";
const SYNCED: &[u8] = b"$zmesh.synced";

/// The highest credit that a node accepts.
const MAX_CREDIT: usize = 10_000;

/// A worker that has more waiting jobs than credit stops reading once they reach this size.
const WAITING_BYTES: usize = 16 << 20;

/// How the messages of a topic reach the members of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    None,
    /// All messages of a topic go to one member, in order.
    Sticky,
    /// Like `Sticky`, and the member runs only one message of a topic at a time.
    Serial,
}

/// What a worker tells its node.
pub(crate) struct Registration {
    /// One entry per registration message: the frames that precede the credit.
    pub(crate) joining: Vec<Frames>,
    pub(crate) affinity: Affinity,
    pub(crate) is_service: bool,
    pub(crate) is_group: bool,
    pub(crate) leaving: Vec<Frames>,
    pub(crate) credit: usize,
    pub(crate) reports_progress: bool,
}

impl Registration {
    /// The optional frame that follows the credit in a registration message.
    fn option_frame(&self, outbox: &Outbox) -> Option<&'static str> {
        let features = outbox.features();
        match self.affinity {
            Affinity::None => (self.is_service && features.has_deadlines).then_some(DEADLINES),
            Affinity::Serial if features.has_serial => Some(SERIAL),
            Affinity::Serial | Affinity::Sticky => Some("sticky"),
        }
    }
}

/// A task or request that the program has taken.
#[derive(Debug)]
pub(crate) struct Job {
    /// The id as it arrived, including any redelivery mark.
    pub(crate) id: Bytes,
    /// When the caller of a request stops waiting.
    pub(crate) deadline: Option<Instant>,
    /// The job's topic, if later messages of that topic must wait for this job.
    topic: Option<Vec<u8>>,
    /// Distinguishes this job from a later run of the same task.
    number: u64,
    connection: u64,
}

/// A waiting or running job that has not exceeded its time limit.
struct HeldJob {
    /// The job's id, with the latest redelivery mark.
    id: Bytes,
    /// The connection on which this id arrived.
    connection: u64,
    number: u64,
    has_begun: bool,
    /// The deadline of a request, until its overrun is counted.
    deadline: Option<Instant>,
}

/// The state of a worker's link.
///
/// Invariant: each waiting job is in `held`, and `running` counts the [`Job`]s that the program
/// has.
pub(crate) struct Jobs {
    registration: Registration,
    nodes: Arc<Nodes>,
    current: Channel,
    retired: Vec<Channel>,
    is_stopped: bool,
    /// If set, the running jobs report no outcome, so that the mesh counts a lost worker.
    is_abandoned: bool,
    waiting: VecDeque<(Job, Frames)>,
    /// Keyed by the id without its redelivery mark.
    held: HashMap<Bytes, HeldJob>,
    /// Notified when a job exceeds its time limit.
    expiries: Arc<Notify>,
    topics: BusyTopics,
    overruns: Overruns,
    waiting_bytes: usize,
    running: usize,
    received: u64,
    ticks: u32,
    /// How many prefixes of the group the current node has confirmed.
    subscribed: usize,
    /// Why the worker cannot go on.
    error: Option<Error>,
    is_error_streamed: bool,
    /// The last refusal, remembered so that a repetition is not reported.
    refusal: Option<Error>,
    events: VecDeque<Event>,
}

impl Jobs {
    /// Opens a worker's link, which connects in the background. Fails if the credit is out of
    /// range.
    pub(crate) fn open(client: &Client, registration: Registration) -> Result<Arc<Link<Self>>> {
        let credit = registration.credit;
        if !(1..=MAX_CREDIT).contains(&credit) {
            let text = format!("a worker takes 1 to {MAX_CREDIT} jobs at a time, not {credit}");
            return Err(ErrorKind::BadRequest.because(text));
        }

        let jobs = Self {
            registration,
            nodes: Arc::clone(&client.session.nodes),
            current: Channel::new(credit),
            retired: Vec::new(),
            is_stopped: false,
            is_abandoned: false,
            waiting: VecDeque::new(),
            held: HashMap::default(),
            expiries: Arc::default(),
            topics: BusyTopics::default(),
            overruns: Overruns::default(),
            waiting_bytes: 0,
            running: 0,
            received: 0,
            ticks: 0,
            subscribed: 0,
            error: None,
            is_error_streamed: false,
            refusal: None,
            events: VecDeque::new(),
        };
        Ok(Arc::new(Link::open(client.dialer("DEALER"), jobs)))
    }

    pub(crate) fn set_progress_reports(&mut self, is_on: bool) {
        self.registration.reports_progress = is_on;
    }

    fn is_expired(&self, job: &Job) -> bool {
        match self.held.get(strip_redelivery_mark(&job.id)) {
            // The entry may belong to a later run of the same task.
            Some(held) => held.number != job.number,
            None => true,
        }
    }

    fn is_stopping(&self) -> bool {
        self.is_stopped || self.nodes.phase() != Phase::Running
    }

    fn channels(&self) -> impl Iterator<Item = &Channel> {
        std::iter::once(&self.current).chain(&self.retired)
    }

    /// The channel of a connection. Falls back to the current channel if the connection has ended.
    fn channel(&mut self, connection: u64) -> &mut Channel {
        self.retired
            .iter_mut()
            .find(|it| it.connection == connection)
            .unwrap_or(&mut self.current)
    }

    fn decrement_open(&mut self, job: &Job) {
        let channel = self.channel(job.connection);
        if channel.connection == job.connection {
            channel.open -= 1;
        }
    }

    /// How many jobs use up credit without the current node knowing. Tasks from a lost connection
    /// do not count, because the worker claims them at the current node.
    fn foreign_jobs(&self) -> usize {
        if self.registration.is_service {
            self.waiting.len() + self.running - self.current.open
        } else {
            self.retired.iter().map(|it| it.open).sum()
        }
    }

    /// Whether a move to another node has left the worker with more jobs than it may run.
    fn is_overbooked(&self) -> bool {
        self.running >= self.registration.credit && self.foreign_jobs() > 0
    }

    fn report(&mut self, connection: u64, outcome: Frames) {
        if self.channel(connection).is_cut_off && is_repeatable(&outcome) {
            self.current.outcomes.push(outcome.clone());
        }
        self.channel(connection).outcomes.push(outcome);
    }

    fn handle_message(&mut self, mut message: Frames, connection: u64) {
        match message.at(0) {
            ERROR if message.at(1) == b"time_limit" => self.expire(message.at(3)),
            ERROR => self.handle_error(Error::of(&message), connection),
            SYNCED => self.channel(connection).note_synced(),
            SUBSCRIBED => self.note_joined(&message, connection),
            _ => self.accept(message.take_first(), message, connection),
        }
    }

    fn note_joined(&mut self, message: &Frames, connection: u64) {
        if connection == self.current.connection {
            self.subscribed += 1;
            if self.subscribed == self.registration.joining.len() {
                self.events.push_back(Event::Joined);
            }
        }
        if !message.at(3).is_empty() {
            self.events.push_back(Event::Group {
                group: message.at(2).into(),
                prefix: message.at(1).into(),
                is_new: message.at(3) == b"new",
            });
        }
    }

    /// Queues a delivered job. If the worker already holds the job, only updates its id and its
    /// connection.
    fn accept(&mut self, mut id: Bytes, body: Frames, connection: u64) {
        let deadline = if self.registration.is_service {
            take_deadline(&mut id)
        } else {
            None
        };
        let key = id.slice_ref(strip_redelivery_mark(&id));
        if let Some(held) = self.held.get_mut(&key) {
            held.id = id;
            held.connection = connection;
            return;
        }

        for channel in self.retired.iter_mut().chain([&mut self.current]) {
            channel.outcomes.forget_rejection(&key);
        }
        self.channel(connection).open += 1;
        self.received += 1;
        self.waiting_bytes += id.len() + body.bytes();

        let number = self.received;
        let held = HeldJob {
            id: id.clone(),
            connection,
            number,
            has_begun: false,
            deadline,
        };

        let job = Job {
            id,
            deadline,
            topic: None,
            number,
            connection,
        };
        self.held.insert(key, held);
        self.waiting.push_back((job, body));
    }

    fn expire(&mut self, id: &[u8]) {
        let held = self.held.get(strip_redelivery_mark(id));
        if held.is_some_and(|it| it.has_begun && it.id == id) {
            self.held.remove(strip_redelivery_mark(id));
            self.expiries.notify_waiters();
        }
    }

    fn handle_error(&mut self, error: Error, connection: u64) {
        // The hub of an edge can be older than the edge.
        if error.unknown_command() == Some(SYNC) {
            return self.channel(connection).note_synced();
        }

        let has_fallen_back = self.channel(connection).outcomes.fall_back(&error);
        if has_fallen_back {
            return;
        }
        // Once a job has arrived, the registration is valid, so the error concerns another message.
        if self.received == 0 && matches!(error.kind(), ErrorKind::BadRequest | ErrorKind::Denied) {
            self.is_stopped = true;
            self.error.get_or_insert(error);
        } else if self.refusal.as_ref() != Some(&error) {
            self.refusal = Some(error.clone());
            self.events.push_back(Event::Refused(error));
        }
    }

    /// The credit to offer to the current node. A service offers at least 1, because its requests
    /// would fail without a worker.
    fn free_credit(&self) -> usize {
        let free = self.registration.credit.saturating_sub(self.foreign_jobs());
        if self.registration.is_service {
            free.max(1)
        } else {
            free
        }
    }

    /// Registers the worker. For tasks, a registration also signals room, so a full worker sends
    /// none.
    fn send_registration(&mut self, outbox: &mut Outbox) {
        let registration = &self.registration;
        let credit = self.free_credit();
        let has_room = self.waiting.len() + self.running < registration.credit;
        // A group ends without members, so even a full worker joins once its former node is gone.
        let is_missing = self.current.membership == Membership::Unknown && self.retired.is_empty();
        let is_needed = registration.is_service || (registration.is_group && is_missing);
        if (has_room || is_needed) && !self.is_stopping() {
            let is_first = self.current.membership == Membership::Unknown;
            self.current.membership = Membership::Joined { credit };
            let terms = (credit.to_string(), registration.option_frame(outbox));
            let mut joining = registration.joining.iter();
            if let Some(error) = joining.find_map(|it| outbox.send(&(it, &terms)).err()) {
                self.handle_error(error, outbox.number());
            } else if is_first {
                self.current.registration = Some(outbox.sent());
            }
        }
    }

    /// Emits `Registered` once the node has read the registration. A refusal would have arrived
    /// before that receipt, and stopped the worker.
    fn report_registration(&mut self, outbox: &mut Outbox) {
        let Some(number) = self.current.registration else {
            return;
        };
        if !outbox.confirm(number) {
            return;
        }

        self.current.registration = None;
        if !self.is_stopping() {
            let name = self.registration.joining[0].at(1).into();
            self.events.push_back(Event::Registered { name });
        }
    }

    /// Reports progress on the running tasks. At a new node, a report also claims the task. The
    /// time limit runs from the first report.
    fn report_progress(&self, outbox: &mut Outbox) {
        if !self.registration.reports_progress {
            return;
        }

        let own = outbox.number();
        let has_working_connection = |connection| {
            self.retired
                .iter()
                .any(|it| it.connection == connection && !it.is_cut_off)
        };
        for held in self.held.values().filter(|it| it.has_begun) {
            let is_claim =
                own == self.current.connection && !has_working_connection(held.connection);
            if held.connection == own || is_claim {
                // This message is too short to exceed any node's limits.
                let _ = outbox.send(&("$zmesh.working", &held.id));
            }
        }
    }

    fn send_outcomes(&mut self, outbox: &mut Outbox) {
        while let Err(error) = self.channel(outbox.number()).outcomes.send(outbox) {
            self.handle_error(error, outbox.number());
        }
    }

    fn take_current(&mut self) -> Channel {
        self.subscribed = 0;
        std::mem::replace(&mut self.current, Channel::new(self.registration.credit))
    }
}

impl Protocol for Jobs {
    const LINGERS: bool = true;

    fn handle_connect(&mut self, outbox: &mut Outbox) {
        self.current.connection = outbox.number();
        self.report_progress(outbox);
    }

    fn handle_batch(&mut self, batch: Batch) {
        let connection = batch.connection();
        for message in batch.detached() {
            self.handle_message(message, connection);
        }
    }

    fn handle_tick(&mut self, outbox: &mut Outbox) {
        self.ticks = (self.ticks + 1) % TICKS_PER_SECOND;
        self.current.tick(outbox);
        self.report_overruns();
        if outbox.has_room() {
            self.report_progress(outbox);
            // Register again every second, because a node forgets a worker that was paused.
            if self.ticks == 0 {
                self.send_registration(outbox);
            }
        }
    }

    fn handle_retire(&mut self, outbox: &mut Outbox) {
        let mut channel = self.take_current();
        channel.is_cut_off = outbox.notice() == Notice::Unreachable;
        if channel.is_cut_off {
            self.current
                .outcomes
                .resend_recent_acks(&mut channel.outcomes);
        }
        self.retired.push(channel);
    }

    fn fill_retired(&mut self, outbox: &mut Outbox) {
        let mut retired = self.retired.iter_mut();
        if let Some(channel) = retired.find(|it| it.connection == outbox.number()) {
            channel.leave(&self.registration, outbox);
        }
        self.send_outcomes(outbox);
    }

    fn tick_retired(&mut self, outbox: &mut Outbox) -> bool {
        if outbox.has_room() {
            self.report_progress(outbox);
        }
        let channel = self.channel(outbox.number());
        channel.tick(outbox);
        channel.open == 0 && !channel.outcomes.has_unsent() && channel.has_left(outbox)
    }

    fn handle_loss(&mut self, loss: &Loss) {
        let mut retired = self.retired.iter();
        let channel = match retired.position(|it| it.connection == loss.connection) {
            Some(index) => self.retired.remove(index),
            None => self.take_current(),
        };
        self.current.outcomes.inherit(channel.outcomes);

        // The mesh redelivers this connection's unstarted jobs to other workers.
        self.held
            .retain(|_, it| it.has_begun || it.connection != loss.connection);
        for (job, body) in std::mem::take(&mut self.waiting) {
            if self.is_expired(&job) {
                self.waiting_bytes -= job.id.len() + body.bytes();
                self.decrement_open(&job);
            } else {
                self.waiting.push_back((job, body));
            }
        }
    }

    fn fill(&mut self, outbox: &mut Outbox) {
        // Leave before sending outcomes, because each outcome would bring another job.
        if self.is_stopping() {
            self.current.leave(&self.registration, outbox);
        }
        self.send_outcomes(outbox);
        match self.current.membership {
            Membership::Unknown if !self.current.outcomes.has_unsent() => {
                self.send_registration(outbox)
            }
            Membership::Joined { credit } if credit < self.free_credit() => {
                self.send_registration(outbox)
            }
            _ => {}
        }
        self.report_registration(outbox);
    }

    fn has_unsent(&self) -> bool {
        self.channels().any(|it| it.outcomes.has_unsent())
    }

    fn has_repeats(&self) -> bool {
        self.current.outcomes.has_repeats()
    }

    /// Credits limit what arrives, except for requests to all workers.
    fn has_room(&self) -> bool {
        let credit = self.registration.credit * self.registration.joining.len();
        self.waiting.len() <= credit || self.waiting_bytes < WAITING_BYTES
    }

    fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }
}

/// An id without its redelivery mark.
pub(crate) fn strip_redelivery_mark(id: &[u8]) -> &[u8] {
    // Most ids have no mark, and `contains` searches much faster than `split`.
    if id.contains(&b'.') {
        id.split(|it| *it == b'.').next().unwrap_or(id)
    } else {
        id
    }
}
