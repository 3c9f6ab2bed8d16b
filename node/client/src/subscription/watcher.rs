//! Watchers: the last values of a prefix, a mark, and then each change.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::task::coop::poll_proceed;

use super::opening::resubscribe_messages;
use super::{CURRENT, Subscription};
use crate::sender::MESSAGES_PER_UNIT;
use crate::{ErrorKind, Frames, Message, Result};

/// An item of a [`Watcher`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A topic has this value.
    Value {
        /// The topic.
        topic: Vec<u8>,
        /// The frames after the topic, as [`Client::get`](crate::Client::get) returns them.
        value: Frames,
    },
    /// The value of a topic was deleted.
    Deleted {
        /// The topic.
        topic: Vec<u8>,
    },
    /// All values that existed at the start have arrived. This item comes exactly once, even if
    /// there were no values. It is delayed while values may be missing.
    CaughtUp,
}

/// The values of a prefix and their changes, also as a `Stream`. Dropping it unsubscribes.
#[derive(Debug)]
#[must_use]
pub struct Watcher(pub(super) Subscription);

impl Watcher {
    /// The next item, or `None` after [`Client::close`](crate::Client::close). Cancelling the
    /// future loses no item.
    pub async fn receive(&mut self) -> Result<Option<Change>> {
        poll_fn(|context| self.poll_change(context)).await
    }

    fn poll_change(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Change>>> {
        let inner = &mut self.0;
        Poll::Ready(loop {
            if inner.received.is_multiple_of(MESSAGES_PER_UNIT) {
                ready!(poll_proceed(context)).made_progress();
            }
            inner.received += 1;
            if let Some(change) = inner.reconciler.pop() {
                break Ok(Some(change));
            }
            match ready!(inner.terms.poll_next(context, inner.is_ready)) {
                Ok(frames) => inner.reconcile(frames)?,
                Err(error) if error.kind() == ErrorKind::Closed => break Ok(None),
                Err(error) => break Err(error),
            }
        })
    }
}

impl Subscription {
    /// Handles the next message or notice of a watcher.
    pub(super) fn reconcile(&mut self, frames: Frames) -> Result<()> {
        self.reconciler.handle_source(self.terms.source());
        let needs_snapshot = match frames.at(0) {
            CURRENT => self
                .reconciler
                .handle_mark(frames.at(1), self.name.is_some()),
            _ => !self.handle_notice(&frames)? && self.reconciler.handle_message(Message(frames)),
        };
        self.is_ready |= self.reconciler.is_caught_up();

        if needs_snapshot {
            let request = resubscribe_messages(CURRENT);
            self.terms.with_current(|link, _| match &mut link.outbox {
                Some(outbox) => request.iter().try_for_each(|it| outbox.send(it)),
                // The next connection begins with a snapshot.
                None => Ok(()),
            })?;
        }

        Ok(())
    }
}

impl futures_core::Stream for Watcher {
    type Item = Result<Change>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_change(context).map(Result::transpose)
    }
}
