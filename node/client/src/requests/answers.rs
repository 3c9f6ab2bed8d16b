//! The caller's end of a message that expects answers.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use super::timeouts::withdraw;
use super::{Question, Requests};
use crate::link::{Link, Protocol};
use crate::{Frames, Result};

/// The answers to one attempt. Dropping this withdraws a message that is not sent yet, or a request
/// that no worker has received.
#[derive(Debug)]
pub(crate) struct Answers {
    link: Arc<Link<Requests>>,
    number: u64,
}

impl Answers {
    pub(crate) fn submit(question: Question, link: &Arc<Link<Requests>>) -> Result<Self> {
        let mut state = link.lock();
        state.check()?;
        let number = state.protocol.add(question);
        state.fill();
        let link = Arc::clone(link);
        Ok(Self { link, number })
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Frames>> {
        let mut state = self.link.lock();
        let had_room = state.protocol.has_room();
        let answer = state.protocol.poll_answer(self.number, context);
        if !had_room && state.protocol.has_room() {
            state.wake();
        }
        answer
    }

    pub(crate) async fn next(&mut self) -> Result<Frames> {
        poll_fn(|context| self.poll_next(context)).await
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        let mut state = self.link.lock();
        let Some(attempt) = state.protocol.remove(self.number) else {
            return;
        };

        let used = state
            .outboxes()
            .find(|it| Some(it.number()) == attempt.connection);
        if let Some(outbox) = used
            && attempt.question.needs_withdrawal()
        {
            withdraw(self.number, outbox);
        }
        // Other attempts may have been waiting behind this attempt.
        if !state.protocol.schedule.unsent.is_empty() {
            state.wake();
        }
    }
}

/// A sequence of answers, each with its own timeout. An error ends the sequence.
#[derive(Debug)]
pub(crate) struct Series {
    answers: Option<Answers>,
    timeout: Duration,
    timer: AssertUnwindSafe<Option<Pin<Box<Sleep>>>>,
}

impl Series {
    pub(crate) fn new(answers: Answers, timeout: Duration) -> Self {
        Self {
            answers: Some(answers),
            timeout,
            timer: AssertUnwindSafe(None),
        }
    }

    /// Polls for the next answer. The timeout applies to each answer, and the first error ends the
    /// series.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frames>>> {
        let Some(answers) = &mut self.answers else {
            return Poll::Ready(None);
        };
        let answer = match answers.poll_next(context) {
            Poll::Ready(answer) => answer,
            Poll::Pending => {
                let timer = self
                    .timer
                    .get_or_insert_with(|| Box::pin(sleep(self.timeout)));
                ready!(timer.as_mut().poll(context));
                Err(answers.link.lock().timeout_error(self.timeout))
            }
        };
        self.restart_timer();
        if answer.is_err() {
            self.answers = None;
        }
        Poll::Ready(Some(answer))
    }

    pub(crate) fn restart_timer(&mut self) {
        *self.timer = None;
    }

    pub(crate) fn end(&mut self) {
        self.answers = None;
    }
}
