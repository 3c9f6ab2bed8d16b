//! Messages that expect answers: matches the answers, and resends what a node has not executed.

mod answers;
mod question;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::{Context, Poll, Waker};

pub(crate) use self::answers::{Answers, Series};
use self::question::{Kind, number_of};
pub(crate) use self::question::{Question, digest};
use self::window::Window;
use crate::error::ERROR;
use crate::link::{Batch, Loss, Notice, Outbox, Protocol};
use crate::{Error, ErrorKind, Frames, Result};

/// The unread answers at which a connection with a single reader is no longer read.
const STREAM_BYTES: usize = 1 << 20;

/// How long acked messages wait behind those at a leaving node. Then these are resent before them.
const HANDOVER_TICKS: u32 = 3;

/// The id or address of an attempt, and its number. Callers can use one id at the same time.
type Key = (u128, u64);

struct Attempt {
    question: Question,
    /// The connection that has got it.
    connection: Option<u64>,
    is_answered: bool,
    answers: VecDeque<Result<Frames>>,
    waker: Waker,
}

impl Attempt {
    fn answer(&mut self, answer: Result<Frames>) {
        self.is_answered = true;
        // Nothing is read after an error.
        if !matches!(self.answers.back(), Some(Err(_))) {
            self.answers.push_back(answer);
            self.waker.wake_by_ref();
        }
    }
}

/// What decides when an attempt is sent.
#[derive(Default)]
struct Schedule {
    unsent: BTreeMap<u64, Key>,
    /// By queue, for the current connection.
    windows: BTreeMap<Vec<u8>, Window>,
    /// The unanswered acked messages of retired connections. Later ones must not overtake them.
    handover: BTreeSet<u64>,
    handover_ticks: u32,
}

impl Schedule {
    fn resend(&mut self, key: Key, attempt: &mut Attempt) {
        attempt.connection = None;
        self.handover.remove(&key.1);
        self.unsent.insert(key.1, key);
    }

    /// An attempt waits for nothing more.
    fn end(&mut self, key: Key, question: &Question, is_acked: bool) {
        self.handover.remove(&key.1);
        if let Some(window) = question.queue().and_then(|it| self.windows.get_mut(it)) {
            window.remove(key.1);
            if is_acked {
                window.note_ack();
            }
            self.unsent.extend(window.release());
        }
    }

    fn window(&mut self, queue: &[u8]) -> &mut Window {
        if !self.windows.contains_key(queue) {
            self.windows.insert(queue.to_vec(), Window::default());
        }
        self.windows.get_mut(queue).expect("it was inserted")
    }

    fn close_windows(&mut self) {
        let windows = std::mem::take(&mut self.windows).into_values();
        self.unsent.extend(windows.flat_map(Window::into_held));
    }
}

/// Invariant: each attempt has an [`Answers`]. Attempts are sent in the order of their numbers,
/// except that a push can wait for its queue.
#[derive(Default)]
pub(crate) struct Requests {
    attempts: BTreeMap<Key, Attempt>,
    schedule: Schedule,
    /// The connection for new messages.
    current: Option<u64>,
    count: u64,
    /// The bytes of unread answers, if they are limited.
    unread: Option<usize>,
}

impl Requests {
    /// For one question, whose answers arrive only as fast as they are read.
    pub(crate) fn streaming() -> Self {
        Self {
            unread: Some(0),
            ..Self::default()
        }
    }

    fn add(&mut self, question: Question) -> Key {
        self.count += 1;
        let address = u128::from(self.count as u32);
        let key = (question.id().unwrap_or(address), self.count);
        let attempt = Attempt {
            question,
            connection: None,
            is_answered: false,
            answers: VecDeque::new(),
            waker: Waker::noop().clone(),
        };
        self.attempts.insert(key, attempt);
        self.schedule.unsent.insert(key.1, key);
        key
    }

    fn poll_answer(&mut self, key: Key, context: &Context<'_>) -> Poll<Result<Frames>> {
        let attempt = self.attempts.get_mut(&key);
        let attempt = attempt.expect("only the end of its `Answers` removes it");
        let Some(answer) = attempt.answers.pop_front() else {
            attempt.waker.clone_from(context.waker());
            return Poll::Pending;
        };
        self.unread = self.unread.map(|it| it - size(&answer));
        Poll::Ready(answer)
    }

    /// Returns whether it was given up, while others are unsent.
    fn remove(&mut self, key: Key) -> bool {
        let Some(attempt) = self.attempts.remove(&key).filter(|it| !it.is_answered) else {
            return false;
        };
        self.schedule.unsent.remove(&key.1);
        self.schedule.end(key, &attempt.question, false);
        !self.schedule.unsent.is_empty()
    }

    fn receive(&mut self, message: Frames, connection: u64) {
        if let &[0, a, b, c, d] = message.at(0) {
            let address = u32::from_be_bytes([a, b, c, d]);
            return self.answer(address.into(), message.skip(1), connection);
        }
        let id = message.at(if message.at(0) == ERROR { 3 } else { 1 });
        if !id.is_empty() {
            return self.answer(number_of(id), message, connection);
        }
        // A node that does not know a command cannot know its id either.
        let error = Error::of(&message);
        for (key, attempt) in &mut self.attempts {
            let is_unknown = error.unknown_command() == Some(attempt.question.message.at(0));
            if is_unknown && attempt.connection == Some(connection) {
                attempt.answer(Err(error.clone()));
                self.schedule.end(*key, &attempt.question, false);
            }
        }
    }

    fn answer(&mut self, id: u128, message: Frames, connection: u64) {
        let message = match message.at(0) {
            b"" => message.skip(1),
            _ => message,
        };
        let is_error = message.at(0) == ERROR;
        let is_busy = is_error && message.at(1) == b"busy";
        let attempts = self.attempts.range_mut((id, 0)..=(id, u64::MAX));
        for (key, attempt) in attempts.filter(|it| it.1.connection == Some(connection)) {
            // A reply can have any frames, but an ack cannot.
            let is_error = is_error && (message.len() == 4 || attempt.question.id().is_some());
            if is_error && is_busy && !attempt.is_answered {
                if self.current != Some(connection) {
                    self.schedule.resend(*key, attempt);
                    continue;
                } else if let (Some(queue), b"full") = (attempt.question.queue(), message.at(4)) {
                    let window = self.schedule.window(queue);
                    window.note_refusal(*key);
                    let next = window.release();
                    self.schedule.unsent.extend(next);
                    attempt.connection = None;
                    continue;
                }
            }
            let answer = match is_error {
                true => Err(Error::of(&message)),
                false => Ok(message.clone()),
            };
            self.unread = self.unread.map(|it| it + size(&answer));
            attempt.answer(answer);
            self.schedule.end(*key, &attempt.question, !is_error);
        }
    }

    /// Resends the unanswered messages of retired connections, except requests.
    fn recall(&mut self) {
        for (key, attempt) in &mut self.attempts {
            let is_retired = attempt.connection.is_some() && attempt.connection != self.current;
            if is_retired && !attempt.is_answered && attempt.question.kind != Kind::Request {
                self.schedule.resend(*key, attempt);
            }
        }
    }
}

fn size(answer: &Result<Frames>) -> usize {
    answer.as_ref().map_or(0, Frames::bytes)
}

fn send(question: &Question, number: u64, outbox: &mut Outbox) -> Result<()> {
    if let Some(feature) = question.feature.filter(|_| !outbox.has_notices()) {
        let node = outbox.node();
        let text = format!("{feature} needs a newer zmesh than {node} has: upgrade the node");
        return Err(ErrorKind::BadRequest.because(text));
    }
    let [.., a, b, c, d] = number.to_be_bytes();
    let address = question.id().is_none().then_some([0, a, b, c, d]);
    outbox.send(&(address, &question.message))
}

impl Protocol for Requests {
    fn handle_connect(&mut self, outbox: &mut Outbox) {
        self.current = Some(outbox.number());
        self.schedule.handover_ticks = 0;
    }

    fn handle_batch(&mut self, batch: Batch) {
        let connection = batch.connection();
        (batch.detached()).for_each(|it| self.receive(it, connection));
    }

    fn handle_tick(&mut self, outbox: &mut Outbox) {
        let schedule = &mut self.schedule;
        schedule.windows.retain(|queue, window| {
            if window.is_idle() {
                window.resume(queue, outbox);
                return false;
            }
            window.tick();
            schedule.unsent.extend(window.release());
            true
        });
        schedule.handover_ticks = schedule.handover_ticks.saturating_add(1);
        if !schedule.handover.is_empty() && schedule.handover_ticks >= HANDOVER_TICKS {
            self.recall();
        }
    }

    fn handle_retire(&mut self, outbox: &mut Outbox) {
        self.current = None;
        self.schedule.close_windows();
        if outbox.notice() == Notice::Unreachable {
            return self.recall();
        }
        let is_open = |it: &Attempt| it.connection == Some(outbox.number()) && !it.is_answered;
        let open = self.attempts.iter().filter(|it| is_open(it.1));
        let acked = open.filter(|it| it.1.question.id().is_some());
        self.schedule.handover.extend(acked.map(|(key, _)| key.1));
    }

    fn tick_retired(&mut self, outbox: &mut Outbox) -> bool {
        (self.attempts.values()).all(|it| it.connection != Some(outbox.number()))
    }

    fn handle_loss(&mut self, loss: &Loss) {
        if self.current.take_if(|it| *it == loss.connection).is_some() {
            self.schedule.close_windows();
        }
        let attempts = self.attempts.iter_mut();
        for (key, attempt) in attempts.filter(|it| it.1.connection == Some(loss.connection)) {
            match !attempt.is_answered && (loss.is_closed || attempt.question.id().is_some()) {
                true => self.schedule.resend(*key, attempt),
                false => attempt.answer(Err(loss.error.clone())),
            }
        }
    }

    fn handle_failure(&mut self, error: &Error) {
        self.schedule = Schedule::default();
        for attempt in self.attempts.values_mut() {
            attempt.answer(Err(error.clone()));
        }
    }

    fn fill(&mut self, outbox: &mut Outbox) {
        let schedule = &mut self.schedule;
        while outbox.has_room()
            && schedule.handover.is_empty()
            && let Some((number, key)) = schedule.unsent.pop_first()
            && let Some(attempt) = self.attempts.get_mut(&key)
        {
            let mut window = None;
            if let Some(queue) = attempt.question.queue() {
                let window = window.insert(schedule.window(queue));
                if !window.admit(key) {
                    continue;
                }
                window.resume(queue, outbox);
            }
            let sent = send(&attempt.question, number, outbox);
            if let Some(window) = window {
                if sent.is_ok() {
                    window.note_sent(number, attempt.question.message.bytes());
                }
                let next = window.release();
                schedule.unsent.extend(next);
            }
            match sent {
                Ok(()) => attempt.connection = Some(outbox.number()),
                Err(error) => attempt.answer(Err(error)),
            }
        }
    }

    fn has_room(&self) -> bool {
        self.unread.is_none_or(|it| it < STREAM_BYTES)
    }
}
