//! The connection of a worker: its registration, its tasks or requests, and their outcomes.

mod outcomes;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use self::outcomes::Outcomes;
pub(crate) use self::outcomes::{DONE, FAIL_REQUEST, FAILED, REJECT, RETRY};
use crate::error::ERROR;
use crate::link::{Batch, Link, Nodes, Outbox, Phase, Protocol, State, TICKS_PER_SECOND};
use crate::subscription::SUBSCRIBED;
use crate::{Client, Error, ErrorKind, Event, Frames, Result};

/// The highest credit that a node accepts.
const MAX_CREDIT: usize = 10_000;

/// How long a worker that ends looks for a node that takes its outcomes.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// The waiting jobs at which a worker that has more than its credit stops reading.
const WAITING_BYTES: usize = 16 << 20;

/// What a worker tells its node.
pub(crate) struct Registration {
    pub(crate) joining: Vec<Frames>,
    pub(crate) leaving: Vec<Frames>,
    pub(crate) credit: usize,
    pub(crate) reports_progress: bool,
}

/// A task or request that the program has taken.
#[derive(Debug)]
pub(crate) struct Job {
    /// As it has arrived, with any redelivery mark.
    pub(crate) id: Bytes,
    /// Tells it from a later run of the same task.
    number: u64,
}

/// A job within its time limit.
struct Held {
    /// With the latest redelivery mark.
    id: Bytes,
    number: u64,
    has_begun: bool,
}

/// What the current node knows of the worker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Unknown,
    Joined,
    /// It has left with the message of this number.
    Left(u64),
}

/// Invariant: each waiting job is held, and `running` counts the [`Job`]s of the program.
pub(crate) struct Jobs {
    registration: Registration,
    nodes: Arc<Nodes>,
    standing: Standing,
    is_stopped: bool,
    waiting: VecDeque<(Job, Frames)>,
    /// By the ids without a mark.
    held: HashMap<Bytes, Held>,
    /// Notified when a job exceeds its time limit.
    expiries: Arc<Notify>,
    waiting_bytes: usize,
    running: usize,
    received: u64,
    ticks: u32,
    /// The prefixes of a group that this node has confirmed.
    subscribed: usize,
    outcomes: Outcomes,
    /// Why the worker cannot go on.
    error: Option<Error>,
    /// The last refusal, which is not reported again.
    refusal: Option<Error>,
    events: VecDeque<Event>,
}

impl Jobs {
    pub(crate) fn open(client: &Client, registration: Registration) -> Result<Arc<Link<Self>>> {
        let credit = registration.credit;
        if !(1..=MAX_CREDIT).contains(&credit) {
            let text = format!("a worker takes 1 to {MAX_CREDIT} jobs at a time, not {credit}");
            return Err(ErrorKind::BadRequest.because(text));
        }
        let jobs = Self {
            registration,
            nodes: Arc::clone(&client.session.nodes),
            standing: Standing::Unknown,
            is_stopped: false,
            waiting: VecDeque::new(),
            held: HashMap::new(),
            expiries: Arc::default(),
            waiting_bytes: 0,
            running: 0,
            received: 0,
            ticks: 0,
            subscribed: 0,
            outcomes: Outcomes::new(credit),
            error: None,
            refusal: None,
            events: VecDeque::new(),
        };
        Ok(Arc::new(Link::open(client.dialer("DEALER"), jobs)))
    }

    pub(crate) fn set_progress_reports(&mut self, is_on: bool) {
        self.registration.reports_progress = is_on;
    }

    fn is_expired(&self, job: &Job) -> bool {
        let held = self.held.get(unmarked(&job.id));
        held.is_none_or(|it| it.number != job.number)
    }

    fn is_stopping(&self) -> bool {
        self.is_stopped || self.nodes.phase() != Phase::Running
    }

    fn receive(&mut self, mut message: Frames) {
        match message.at(0) {
            ERROR if message.at(1) == b"time_limit" => self.expire(message.at(3)),
            ERROR => self.handle_error(Error::of(&message)),
            SUBSCRIBED => {
                self.subscribed += 1;
                if self.subscribed == self.registration.joining.len() {
                    self.events.push_back(Event::Joined);
                }
            }
            _ => self.accept(message.take_first(), message),
        }
    }

    fn accept(&mut self, id: Bytes, body: Frames) {
        let key = id.slice_ref(unmarked(&id));
        if let Some(held) = self.held.get_mut(&key) {
            held.id = id;
            return;
        }
        self.outcomes.forget_rejection(&key);
        self.received += 1;
        self.waiting_bytes += id.len() + body.bytes();
        let (number, has_begun) = (self.received, false);
        self.waiting.push_back((
            Job {
                id: id.clone(),
                number,
            },
            body,
        ));
        self.held.insert(
            key,
            Held {
                id,
                number,
                has_begun,
            },
        );
    }

    fn expire(&mut self, id: &[u8]) {
        let held = self.held.get(unmarked(id));
        if held.is_some_and(|it| it.has_begun && it.id == id) {
            self.held.remove(unmarked(id));
            self.expiries.notify_waiters();
        }
    }

    fn handle_error(&mut self, error: Error) {
        if self.outcomes.fall_back(&error) {
            return;
        }
        // A job shows that the registration is valid, so the error is about another message.
        if self.received == 0 && matches!(error.kind(), ErrorKind::BadRequest | ErrorKind::Denied) {
            self.is_stopped = true;
            self.error.get_or_insert(error);
        } else if self.refusal.as_ref() != Some(&error) {
            self.refusal = Some(error.clone());
            self.events.push_back(Event::Refused(error));
        }
    }

    /// A registration also says that the worker has room, so a full worker sends none.
    fn join(&mut self, outbox: &mut Outbox) {
        if self.waiting.len() + self.running < self.registration.credit && !self.is_stopping() {
            self.standing = Standing::Joined;
            let mut joining = self.registration.joining.iter();
            if let Some(error) = joining.find_map(|it| outbox.send(it).err()) {
                self.handle_error(error);
            }
        }
    }

    /// At a new node, a report claims the task. The time limit runs from the first one.
    fn report_progress(&self, outbox: &mut Outbox) {
        let is_on = self.registration.reports_progress;
        for held in self.held.values().filter(|it| is_on && it.has_begun) {
            // No limit of a node is so low.
            let _ = outbox.send(&("$zmesh.working", &held.id));
        }
    }
}

impl Protocol for Jobs {
    const LINGERS: bool = true;

    fn handle_connect(&mut self, outbox: &mut Outbox) {
        self.report_progress(outbox);
    }

    fn handle_batch(&mut self, batch: Batch) {
        batch.detached().for_each(|it| self.receive(it));
    }

    fn handle_tick(&mut self, outbox: &mut Outbox) {
        self.ticks = (self.ticks + 1) % TICKS_PER_SECOND;
        if outbox.has_room() {
            self.report_progress(outbox);
            // A node forgets a worker that was paused.
            if self.ticks == 0 {
                self.join(outbox);
            }
        }
    }

    fn handle_loss(&mut self, _: &Error) {
        (self.standing, self.subscribed) = (Standing::Unknown, 0);
        // The mesh gives these to other workers.
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.held.retain(|_, it| it.has_begun);
        self.outcomes.handle_loss();
    }

    fn fill(&mut self, outbox: &mut Outbox) {
        // It leaves first, because an outcome would bring the next job.
        if self.standing == Standing::Joined && self.is_stopping() {
            for message in &self.registration.leaving {
                // It is shorter than the registration.
                let _ = outbox.send(message);
            }
            self.standing = Standing::Left(outbox.sent());
        }
        while let Err(error) = self.outcomes.send(outbox) {
            self.handle_error(error);
        }
        if self.standing == Standing::Unknown && !self.has_unsent() {
            self.join(outbox);
        }
    }

    fn has_unsent(&self) -> bool {
        self.outcomes.has_unsent()
    }

    fn has_repeats(&self) -> bool {
        self.outcomes.has_repeats()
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

impl Link<Jobs> {
    /// The next job. After a stop, `None` follows the last one that the node has sent.
    pub(crate) async fn next_job(&self) -> Result<Option<(Job, Frames)>> {
        self.until(take_job).await
    }

    /// Waits until a job has exceeded its time limit.
    pub(crate) async fn expiry(&self, job: &Job) {
        let expiries = Arc::clone(&self.lock().protocol.expiries);
        loop {
            let expired = expiries.notified();
            if self.lock().protocol.is_expired(job) {
                return;
            }
            expired.await;
        }
    }

    pub(crate) fn stop(&self) {
        let mut state = self.lock();
        state.protocol.is_stopped = true;
        state.fill();
        state.wake();
    }

    /// Stops, and waits until a node has read the outcomes. Fails if one is lost meanwhile.
    pub(crate) async fn close(&self) -> Result<()> {
        let earlier_losses = {
            let state = self.lock();
            let confirmed = state.outbox.as_ref().map_or(0, Outbox::confirmed);
            (state.protocol.outcomes.are_at_risk(confirmed)).then(|| state.losses.count())
        };
        self.stop();
        self.flush(FLUSH_TIMEOUT).await?;
        earlier_losses.map_or(Ok(()), |it| self.lock().losses.report(it))
    }

    /// Ends a job. `outcome` gets its latest id.
    pub(crate) fn finish(&self, job: Job, outcome: impl FnOnce(&[u8]) -> Frames) {
        let mut state = self.lock();
        let jobs = &mut state.protocol;
        let held = (!jobs.is_expired(&job)).then(|| jobs.held.remove(unmarked(&job.id)));
        jobs.running -= 1;
        jobs.outcomes
            .push(outcome(&held.flatten().map_or(job.id, |it| it.id)));
        state.fill();
    }
}

fn take_job(state: &mut State<Jobs>) -> Option<Result<Option<(Job, Frames)>>> {
    if state.has_ended() {
        return Some(Ok(None));
    }
    if !state.protocol.has_room() {
        state.wake();
    }
    let (is_connected, jobs) = (state.node().is_some(), &mut state.protocol);
    if let Some((job, body)) = jobs.waiting.pop_front() {
        jobs.running += 1;
        jobs.waiting_bytes -= job.id.len() + body.bytes();
        if let Some(held) = jobs.held.get_mut(unmarked(&job.id)) {
            held.has_begun = true;
        }
        return Some(Ok(Some((job, body))));
    }
    let has_left = match (jobs.standing, &mut state.outbox) {
        (Standing::Joined, _) => false,
        (Standing::Left(count), Some(outbox)) if is_connected => outbox.confirm(count),
        _ => jobs.is_stopping(),
    };
    has_left.then(|| jobs.error.clone().map_or(Ok(None), Err))
}

/// An id without its redelivery mark.
pub(crate) fn unmarked(id: &[u8]) -> &[u8] {
    id.split(|it| *it == b'.').next().unwrap_or(id)
}
