//! Followers: the messages of one topic after a cursor.

mod page;
mod reading;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use self::page::Page;
pub(crate) use self::reading::MAX_WAITING_READS;
use crate::{Client, ErrorKind, Message, Result};

impl Client {
    /// Follows a topic with `keep`. `after` is a saved cursor, [`Follower::OLDEST`] or
    /// [`Follower::NOW`].
    ///
    /// With a saved cursor, this returns at once, and [`Follower::receive`] reports any error.
    pub async fn follow(
        &self,
        topic: impl AsRef<[u8]>,
        after: impl AsRef<str>,
    ) -> Result<Follower> {
        let topic = topic.as_ref();
        let after = after.as_ref();
        if topic.ends_with(b".") || topic.ends_with(b"*") {
            let topic = topic.escape_ascii();
            tracing::warn!(%topic, "this is followed as one topic, not as a prefix");
        }

        let page = match after {
            Follower::OLDEST | Follower::NOW => reading::read(self, topic, after).await?,
            _ => Page::empty(after),
        };
        let (sender, pages) = mpsc::channel(1);
        let reading = reading::run(self.clone(), topic.into(), page.end().into(), sender);
        Ok(Follower {
            cursor: after.into(),
            page,
            pages,
            reading: self.session.nodes.runtime.spawn(reading).abort_handle(),
        })
    }
}

/// An item of a [`Follower`]: a message or a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// `None` marks a gap: messages may be missing here. All stored messages follow a gap,
    /// including those that the follower has already received.
    pub message: Option<Message>,
    /// Pass this cursor to [`Client::follow`] to resume after this entry.
    pub cursor: String,
}

/// The messages of a topic in order, also as a `Stream`. A follower reads one page ahead until it
/// is dropped.
#[derive(Debug)]
#[must_use]
pub struct Follower {
    /// The cursor just before the unread entries of `page`.
    cursor: String,
    page: Page,
    pages: mpsc::Receiver<Result<Page>>,
    reading: AbortHandle,
}

impl Follower {
    /// Begins with the oldest stored message.
    pub const OLDEST: &str = "";
    /// Begins with the next new message.
    pub const NOW: &str = "now";

    /// The next entry, or `None` after [`Client::close`] or an error. Waits for a node as long as
    /// necessary. Cancelling the future loses no entry.
    pub async fn receive(&mut self) -> Result<Option<Entry>> {
        poll_fn(|context| self.poll_entry(context)).await
    }

    /// The position after the last received entry, or the start before the first entry.
    pub fn cursor(&self) -> &str {
        if self.page.is_empty() {
            self.page.end()
        } else {
            &self.cursor
        }
    }

    fn poll_entry(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Entry>>> {
        Poll::Ready(loop {
            if let Some(entry) = self.page.pop() {
                self.cursor.clone_from(&entry.cursor);
                break Ok(Some(entry));
            }
            match ready!(self.pages.poll_recv(context)) {
                Some(Ok(page)) => self.page = page,
                Some(Err(error)) if error.kind() != ErrorKind::Closed => break Err(error),
                _ => break Ok(None),
            }
        })
    }
}

impl futures_core::Stream for Follower {
    type Item = Result<Entry>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_entry(context).map(Result::transpose)
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.reading.abort();
    }
}
