//! Messages that expect answers: matches the answers, and resends after a lost connection.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use crate::error::ERROR;
use crate::link::{Batch, Link, Outbox, Protocol};
use crate::{Error, Frames, Result};

/// The unread answers at which a connection with a single reader is no longer read.
const STREAM_BYTES: usize = 1 << 20;

/// A message, and how its answers are recognized.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    message: Frames,
    /// The id in the message. Without one, it gets a proxy address, which its answers repeat.
    id: Option<u128>,
}

impl Question {
    /// A message that is deduplicated by the id after its command.
    pub(crate) fn with_id(command: &str, id: u128, rest: impl crate::Body) -> Self {
        let digit = |at| b"0123456789abcdef"[(id >> (124 - 4 * at)) as usize & 15];
        let text: [u8; 32] = std::array::from_fn(digit);
        Self {
            message: Frames::new((command, text, rest)),
            id: Some(id),
        }
    }

    /// The same with an id as the program has given it.
    pub(crate) fn with_plain_id(command: &str, id: &[u8], rest: impl crate::Body) -> Self {
        Self {
            message: Frames::new((command, id, rest)),
            id: Some(number_of(id)),
        }
    }

    /// A message that is sent at most once.
    pub(crate) fn once(message: impl crate::Body) -> Self {
        Self {
            message: Frames::new(message),
            id: None,
        }
    }
}

/// The id or address of an attempt, and its number. Callers can use one id at the same time.
type Key = (u128, u64);

struct Attempt {
    question: Question,
    answers: VecDeque<Result<Frames>>,
    waker: Waker,
}

impl Attempt {
    fn answer(&mut self, answer: Result<Frames>) {
        // Nothing is read after an error.
        if !matches!(self.answers.back(), Some(Err(_))) {
            self.answers.push_back(answer);
            self.waker.wake_by_ref();
        }
    }
}

/// Invariant: each attempt has an [`Answers`], and attempts are sent in the order of their numbers.
#[derive(Default)]
pub(crate) struct Requests {
    attempts: BTreeMap<Key, Attempt>,
    unsent: BTreeMap<u64, Key>,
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

    fn receive(&mut self, message: Frames) {
        if let &[0, a, b, c, d] = message.at(0) {
            return self.answer(u32::from_be_bytes([a, b, c, d]).into(), message.skip(1));
        }
        let id = message.at(if message.at(0) == ERROR { 3 } else { 1 });
        if !id.is_empty() {
            return self.answer(number_of(id), message);
        }
        // A node that does not know a command cannot know its id either.
        let error = Error::of(&message);
        for attempt in self.attempts.values_mut() {
            if error.unknown_command() == Some(attempt.question.message.at(0)) {
                attempt.answer(Err(error.clone()));
            }
        }
    }

    fn answer(&mut self, id: u128, message: Frames) {
        let message = match message.at(0) {
            b"" => message.skip(1),
            _ => message,
        };
        let answer = match message.at(0) == ERROR && message.len() == 4 {
            true => Err(Error::of(&message)),
            false => Ok(message),
        };
        for (_, attempt) in self.attempts.range_mut((id, 0)..=(id, u64::MAX)) {
            self.unread = self.unread.map(|it| it + size(&answer));
            attempt.answer(answer.clone());
        }
    }
}

/// The number by which the answers to an id are found.
fn number_of(id: &[u8]) -> u128 {
    let text = str::from_utf8(id).ok().filter(|it| it.len() == 32);
    let number = text.and_then(|it| u128::from_str_radix(it, 16).ok());
    number.unwrap_or_else(|| digest(&[id]))
}

pub(crate) fn digest(parts: &[&[u8]]) -> u128 {
    let (mut hasher, mut bytes) = (blake3::Hasher::new(), [0; 16]);
    for part in parts {
        hasher
            .update(&(part.len() as u64).to_le_bytes())
            .update(part);
    }
    hasher.finalize_xof().fill(&mut bytes);
    u128::from_le_bytes(bytes)
}

fn size(answer: &Result<Frames>) -> usize {
    answer.as_ref().map_or(0, Frames::bytes)
}

impl Protocol for Requests {
    fn handle_batch(&mut self, batch: Batch) {
        batch.detached().for_each(|it| self.receive(it));
    }

    fn handle_loss(&mut self, error: &Error) {
        for (key, attempt) in &mut self.attempts {
            if attempt.question.id.is_some() && attempt.answers.is_empty() {
                self.unsent.insert(key.1, *key);
            } else if !self.unsent.contains_key(&key.1) {
                attempt.answer(Err(error.clone()));
            }
        }
    }

    fn handle_failure(&mut self, error: &Error) {
        self.unsent.clear();
        for attempt in self.attempts.values_mut() {
            attempt.answer(Err(error.clone()));
        }
    }

    fn fill(&mut self, outbox: &mut Outbox) {
        while outbox.has_room()
            && let Some((number, key)) = self.unsent.pop_first()
            && let Some(attempt) = self.attempts.get_mut(&key)
        {
            let [.., a, b, c, d] = number.to_be_bytes();
            let address = attempt.question.id.is_none().then_some([0, a, b, c, d]);
            if let Err(error) = outbox.send(&(address, &attempt.question.message)) {
                attempt.answer(Err(error));
            }
        }
    }

    fn has_room(&self) -> bool {
        self.unread.is_none_or(|it| it < STREAM_BYTES)
    }
}

/// The answers to one attempt. Dropping it withdraws a message that is not sent yet.
#[derive(Debug)]
pub(crate) struct Answers {
    link: Arc<Link<Requests>>,
    key: Key,
}

impl Answers {
    pub(crate) fn to(question: Question, link: &Arc<Link<Requests>>) -> Result<Self> {
        let mut state = link.lock();
        state.check()?;
        let requests = &mut state.protocol;
        requests.count += 1;
        let address = u128::from(requests.count as u32);
        let key = (question.id.unwrap_or(address), requests.count);
        let attempt = Attempt {
            question,
            answers: VecDeque::new(),
            waker: Waker::noop().clone(),
        };
        requests.attempts.insert(key, attempt);
        requests.unsent.insert(key.1, key);
        state.fill();
        let link = Arc::clone(link);
        Ok(Self { link, key })
    }

    pub(crate) async fn next(&mut self) -> Result<Frames> {
        poll_fn(|context| {
            let mut state = self.link.lock();
            let had_room = state.protocol.has_room();
            let attempt = state.protocol.attempts.get_mut(&self.key);
            let attempt = attempt.expect("only `drop` removes it");
            let Some(answer) = attempt.answers.pop_front() else {
                attempt.waker.clone_from(context.waker());
                return Poll::Pending;
            };
            state.protocol.unread = state.protocol.unread.map(|it| it - size(&answer));
            if !had_room && state.protocol.has_room() {
                state.wake();
            }
            Poll::Ready(answer)
        })
        .await
    }

    pub(crate) async fn next_within(&mut self, time: Duration) -> Result<Frames> {
        let answer = tokio::time::timeout(time, self.next()).await;
        answer.unwrap_or_else(|_| Err(self.link.lock().timeout(time)))
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        let requests = &mut self.link.lock().protocol;
        requests.attempts.remove(&self.key);
        requests.unsent.remove(&self.key.1);
    }
}
