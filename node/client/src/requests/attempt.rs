//! One attempt to get the answers to a question.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use super::Question;
use crate::{Frames, Result};

/// Invariant: `later` is empty while there is no `next` answer.
pub(super) struct Attempt {
    pub(super) question: Question,
    /// The connection on which the question was sent.
    pub(super) connection: Option<u64>,
    pub(super) is_answered: bool,
    /// The oldest unread answer. Most attempts get only one, which needs no allocation here.
    next: Option<Result<Frames>>,
    later: VecDeque<Result<Frames>>,
    waker: Option<Waker>,
}

impl Attempt {
    pub(super) fn new(question: Question) -> Self {
        Self {
            question,
            connection: None,
            is_answered: false,
            next: None,
            later: VecDeque::new(),
            waker: None,
        }
    }

    pub(super) fn push_answer(&mut self, answer: Result<Frames>) {
        self.is_answered = true;
        match self.later.back().or(self.next.as_ref()) {
            None => self.next = Some(answer),
            Some(Ok(_)) => self.later.push_back(answer),
            // Nothing is read after an error.
            Some(Err(_)) => {}
        }
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Whether the next unread answer is a success.
    pub(super) fn has_succeeded(&self) -> bool {
        matches!(self.next, Some(Ok(_)))
    }

    pub(super) fn poll_answer(&mut self, context: &Context<'_>) -> Poll<Result<Frames>> {
        let Some(answer) = self.next.take() else {
            self.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        self.next = self.later.pop_front();
        Poll::Ready(answer)
    }
}
