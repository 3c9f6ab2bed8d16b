//! Messages that expect answers: matches the answers, and resends what a node has not executed.

mod answers;
mod attempt;
mod question;
mod timeouts;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll, ready};

use foldhash::HashMap;

pub(crate) use self::answers::{Answers, Series};
use self::attempt::Attempt;
use self::question::{Kind, number_of};
pub(crate) use self::question::{Question, digest};
use self::timeouts::Timeout;
use self::window::Window;
use crate::error::ERROR;
use crate::link::{Batch, Loss, Notice, Outbox, Protocol};
use crate::{Error, ErrorKind, Frames, Result};

/// A streaming connection is no longer read once its unread answers reach this size.
const STREAM_BYTES: usize = 1 << 20;

/// How long acked messages wait behind the unanswered messages at a leaving node. After that, the
/// unanswered messages are resent ahead of them.
const HANDOVER_TICKS: u32 = 3;

/// Decides when each attempt is sent.
#[derive(Default)]
struct Schedule {
    unsent: BTreeSet<u64>,
    /// The push window of each queue, for the current connection.
    windows: BTreeMap<Vec<u8>, Window>,
    /// The unanswered acked messages of retired connections. Later messages must not overtake them.
    handover: BTreeSet<u64>,
    handover_ticks: u32,
}

/// How an attempt has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Succeeded,
    /// The attempt has got an error, or its caller has given up.
    Failed,
}

impl Schedule {
    fn resend(&mut self, number: u64, attempt: &mut Attempt) {
        attempt.connection = None;
        self.handover.remove(&number);
        self.unsent.insert(number);
    }

    /// Called when an attempt is finished. Releases a push that was waiting behind it.
    fn finish_attempt(&mut self, number: u64, question: &Question, outcome: Outcome) {
        self.handover.remove(&number);
        if let Some(window) = question.queue().and_then(|it| self.windows.get_mut(it)) {
            window.remove(number);
            if outcome == Outcome::Succeeded {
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
    attempts: HashMap<u64, Attempt>,
    /// The ids of acked attempts, with the attempts' numbers. Several callers can use the same id
    /// at once.
    ids: BTreeSet<(u128, u64)>,
    schedule: Schedule,
    /// The connection for new messages.
    current: Option<u64>,
    timeout: Timeout,
    count: u64,
    /// The bytes of unread answers, if they are limited.
    unread: Option<usize>,
}

impl Requests {
    /// A protocol for a single question, whose answers arrive only as fast as the caller reads
    /// them.
    pub(crate) fn streaming() -> Self {
        Self {
            unread: Some(0),
            ..Self::default()
        }
    }

    /// Returns the number of the new attempt.
    fn add(&mut self, question: Question) -> u64 {
        self.count += 1;
        if let Some(id) = question.id() {
            self.ids.insert((id, self.count));
        }
        self.attempts.insert(self.count, Attempt::new(question));
        self.schedule.unsent.insert(self.count);
        self.count
    }

    fn poll_answer(&mut self, number: u64, context: &Context<'_>) -> Poll<Result<Frames>> {
        let attempt = self
            .attempts
            .get_mut(&number)
            .expect("only the end of its `Answers` removes it");
        let answer = ready!(attempt.poll_answer(context));
        self.unread = self.unread.map(|it| it - size(&answer));
        Poll::Ready(answer)
    }

    /// Whether there are exactly `count` attempts, and each has its ack.
    pub(crate) fn has_only_acks(&self, count: usize) -> bool {
        self.attempts.len() == count && self.attempts.values().all(Attempt::has_succeeded)
    }

    pub(crate) fn count_acks(&self) -> usize {
        self.attempts
            .values()
            .filter(|it| it.has_succeeded())
            .count()
    }

    /// Removes an attempt. Returns it if it was still open, which means that the caller has given
    /// up.
    fn remove(&mut self, number: u64) -> Option<Attempt> {
        let attempt = self.attempts.remove(&number)?;
        if let Some(id) = attempt.question.id() {
            self.ids.remove(&(id, number));
        }
        if attempt.is_answered && !attempt.question.has_several_answers {
            return None;
        }
        self.schedule.unsent.remove(&number);
        self.schedule
            .finish_attempt(number, &attempt.question, Outcome::Failed);
        Some(attempt)
    }

    fn handle_message(&mut self, message: Frames, connection: u64) {
        if let &[0, a, b, c, d] = message.at(0) {
            // A proxy address holds only the low 32 bits of the attempt's number.
            let age = (self.count as u32).wrapping_sub(u32::from_be_bytes([a, b, c, d]));
            let number = self.count.wrapping_sub(age.into());
            return self.handle_answer(number, message.skip(1), connection);
        }

        let id = message.at(if message.at(0) == ERROR { 3 } else { 1 });
        if !id.is_empty() {
            return self.answer_id(number_of(id), &message, connection);
        }

        // The error for an unknown command has no id, so match it by the command's name.
        let error = Error::of(&message);
        for (number, attempt) in &mut self.attempts {
            let is_unknown = error.unknown_command() == Some(attempt.question.message.at(0));
            if is_unknown && attempt.connection == Some(connection) {
                attempt.push_answer(Err(error.clone()));
                self.schedule
                    .finish_attempt(*number, &attempt.question, Outcome::Failed);
            }
        }
    }

    fn answer_id(&mut self, id: u128, message: &Frames, connection: u64) {
        let mut first = 0;
        while let Some(&(found, number)) = self.ids.range((id, first)..).next()
            && found == id
        {
            self.handle_answer(number, message.clone(), connection);
            first = number + 1;
        }
    }

    /// Passes an answer to attempt `number`, unless the attempt has moved to another connection.
    /// After some `busy` errors, the attempt is scheduled again instead.
    fn handle_answer(&mut self, number: u64, message: Frames, connection: u64) {
        let attempt = self.attempts.get_mut(&number);
        let Some(attempt) = attempt.filter(|it| it.connection == Some(connection)) else {
            return;
        };

        let message = match message.at(0) {
            b"" => message.skip(1),
            _ => message,
        };
        // A reply can start with any frame, so only one with four frames counts as an error. An ack
        // has no such ambiguity.
        let is_error =
            message.at(0) == ERROR && (message.len() == 4 || attempt.question.id().is_some());
        if is_error && message.at(1) == b"busy" && !attempt.is_answered {
            if self.current != Some(connection) {
                return self.schedule.resend(number, attempt);
            } else if let (Some(queue), b"full") = (attempt.question.queue(), message.at(4)) {
                let window = self.schedule.window(queue);
                window.note_refusal(number);
                let next = window.release();
                self.schedule.unsent.extend(next);
                attempt.connection = None;
                return;
            }
        }

        let (answer, outcome) = if is_error {
            (Err(Error::of(&message)), Outcome::Failed)
        } else {
            (Ok(message), Outcome::Succeeded)
        };
        self.unread = self.unread.map(|it| it + size(&answer));
        attempt.push_answer(answer);
        self.schedule
            .finish_attempt(number, &attempt.question, outcome);
    }

    /// Resends the unanswered messages of retired connections, except requests.
    fn resend_retired(&mut self) {
        for (number, attempt) in &mut self.attempts {
            let is_retired = attempt.connection.is_some() && attempt.connection != self.current;
            if is_retired && !attempt.is_answered && attempt.question.kind != Kind::Request {
                self.schedule.resend(*number, attempt);
            }
        }
    }
}

fn size(answer: &Result<Frames>) -> usize {
    answer.as_ref().map_or(0, Frames::bytes)
}

fn send(question: &Question, number: u64, outbox: &mut Outbox) -> Result<()> {
    if let Some(feature) = question.feature
        && !outbox.has_notices()
    {
        let node = outbox.node();
        let text = format!("{feature} needs a newer zmesh than {node} has: upgrade the node");
        return Err(ErrorKind::BadRequest.because(text));
    }
    let address = question.id().is_none().then_some(address_of(number));
    outbox.send(&(address, &question.message))
}

fn address_of(number: u64) -> [u8; 5] {
    let [.., a, b, c, d] = number.to_be_bytes();
    [0, a, b, c, d]
}

impl Protocol for Requests {
    fn handle_connect(&mut self, outbox: &mut Outbox) {
        self.current = Some(outbox.number());
        self.timeout = Timeout::default();
        self.schedule.handover_ticks = 0;
    }

    fn handle_batch(&mut self, batch: Batch) {
        let connection = batch.connection();
        for message in batch.detached() {
            self.handle_message(message, connection);
        }
    }

    fn handle_tick(&mut self, outbox: &mut Outbox) {
        self.attempts.shrink_to(4 * self.attempts.len());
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
            self.resend_retired();
        }
    }

    fn handle_retire(&mut self, outbox: &mut Outbox) {
        self.current = None;
        self.schedule.close_windows();
        if outbox.notice() == Notice::Unreachable {
            return self.resend_retired();
        }
        let is_open = |it: &Attempt| it.connection == Some(outbox.number()) && !it.is_answered;
        let acked = self
            .attempts
            .iter()
            .filter(|(_, attempt)| is_open(attempt) && attempt.question.id().is_some());
        self.schedule
            .handover
            .extend(acked.map(|(number, _)| *number));
    }

    fn tick_retired(&mut self, outbox: &mut Outbox) -> bool {
        self.attempts
            .values()
            .all(|it| it.connection != Some(outbox.number()))
    }

    fn handle_loss(&mut self, loss: &Loss) {
        if self.current == Some(loss.connection) {
            self.current = None;
            self.schedule.close_windows();
        }
        let attempts = self.attempts.iter_mut();
        for (number, attempt) in attempts.filter(|(_, it)| it.connection == Some(loss.connection)) {
            if !attempt.is_answered && (loss.is_closed || attempt.question.id().is_some()) {
                self.schedule.resend(*number, attempt)
            } else {
                attempt.push_answer(Err(loss.error.clone()))
            }
        }
    }

    fn handle_failure(&mut self, error: &Error) {
        self.schedule = Schedule::default();
        for attempt in self.attempts.values_mut() {
            attempt.push_answer(Err(error.clone()));
        }
    }

    fn fill(&mut self, outbox: &mut Outbox) {
        let schedule = &mut self.schedule;
        while outbox.has_room()
            && schedule.handover.is_empty()
            && let Some(number) = schedule.unsent.pop_first()
            && let Some(attempt) = self.attempts.get_mut(&number)
        {
            let question = &attempt.question;
            if question.kind == Kind::Request && !self.timeout.announce(question.deadline, outbox) {
                continue;
            }

            let mut window = None;
            if let Some(queue) = attempt.question.queue() {
                let window = window.insert(schedule.window(queue));
                if !window.admit(number) {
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
                Err(error) => attempt.push_answer(Err(error)),
            }
        }
        outbox.write_half_of(self.attempts.len());
    }

    fn has_room(&self) -> bool {
        self.unread.is_none_or(|it| it < STREAM_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn answers_reach_their_attempts_when_addresses_wrap_around_or_ids_are_shared() {
        let count = u64::from(u32::MAX) - 1;
        let mut requests = Requests {
            count,
            ..Requests::default()
        };
        let (call, push) = (
            || Question::request("s"),
            |id| Question::with_plain_id("push", id, ()),
        );
        let numbers =
            [call(), call(), push(b"a"), push(b"b"), push(b"a")].map(|it| requests.add(it));
        for attempt in requests.attempts.values_mut() {
            attempt.connection = Some(1);
        }
        requests.handle_message(Frames::new((b"\0\0\0\0\0", "second")), 1);
        requests.handle_message(Frames::new((b"\0\xff\xff\xff\xff", "first")), 1);
        requests.handle_message(Frames::new(("ack", "a")), 1);
        let answers = numbers.map(|number| {
            let answer = requests.poll_answer(number, &Context::from_waker(Waker::noop()));
            requests.remove(number);
            match answer {
                Poll::Ready(answer) => answer.unwrap().text(0).into_owned(),
                Poll::Pending => String::new(),
            }
        });
        assert_eq!(answers, ["first", "second", "ack", "", "ack"]);
        assert!(requests.ids.is_empty());
    }
}
