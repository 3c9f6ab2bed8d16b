//! Watchers: the last values of a prefix, a mark, and then each change.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::{READY, Subscription};
use crate::values::topic_and_value;
use crate::{Frames, Message, Result};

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
    /// All values have arrived that existed at the start. It comes once, also if there were none.
    CaughtUp,
}

impl Change {
    /// Copies the frames, because programs keep values.
    fn of(message: Message) -> Self {
        let (topic, value) = topic_and_value(message);
        if topic == READY {
            Self::CaughtUp
        } else if value.iter().all(<[u8]>::is_empty) {
            Self::Deleted { topic }
        } else {
            let value = Frames::new(value);
            Self::Value { topic, value }
        }
    }
}

/// The values of a prefix and their changes, also as a `Stream`. Dropping it unsubscribes.
#[derive(Debug)]
#[must_use]
pub struct Watcher(pub(super) Subscription);

impl Watcher {
    /// The next item, or `None` after [`Client::close`](crate::Client::close). Cancelling it loses
    /// none.
    pub async fn receive(&mut self) -> Result<Option<Change>> {
        poll_fn(|context| self.poll_change(context)).await
    }

    fn poll_change(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Change>>> {
        self.0.poll_message(context).map_ok(|it| it.map(Change::of))
    }
}

impl futures_core::Stream for Watcher {
    type Item = Result<Change>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_change(context).map(Result::transpose)
    }
}
