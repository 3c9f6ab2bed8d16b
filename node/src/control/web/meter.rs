//! Limits the memory of incomplete WebSocket messages. The library collects each message whole, so
//! a connection needs a permit to read more than [`STEP`] bytes of one.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::holding;

/// How many large messages arrive at a time.
const LARGE_AT_A_TIME: usize = 4;

const STEP: usize = 256 << 10;

/// How long each further step of a large message may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// What the large messages of all connections share.
#[derive(Debug)]
pub(super) struct Budget {
    arriving: Arc<Semaphore>,
    /// Those that wait for a throttled session, in steps.
    waiting: Arc<Semaphore>,
}

/// Counts the bytes of the current step.
#[derive(Debug, Default)]
pub(super) struct Count {
    read: AtomicUsize,
    paused: Notify,
}

/// A connection that pauses after each step.
pub(super) struct Metered<T>(pub(super) T, pub(super) Arc<Count>);

/// Lets one connection continue.
pub(super) struct Meter {
    pub(super) count: Arc<Count>,
    budget: Arc<Budget>,
    /// The permit of the current message, and the end of its step.
    large: Option<(OwnedSemaphorePermit, Instant)>,
}

impl Budget {
    pub(super) fn new(max_message: usize) -> Self {
        Self {
            arriving: Arc::new(Semaphore::new(LARGE_AT_A_TIME)),
            waiting: Arc::new(Semaphore::new(2 * max_message.div_ceil(STEP))),
        }
    }
}

impl Meter {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        Self {
            count: Arc::default(),
            budget,
            large: None,
        }
    }

    /// Lets `next` read a message or a control frame. Returns `None` if it has stalled.
    pub(super) async fn admit<F: Future + Unpin>(&mut self, mut next: F) -> Option<F::Output> {
        loop {
            let deadline = self.large.as_ref().map(|it| it.1);
            tokio::select! {
                biased;
                message = &mut next => return Some(message),
                () = self.count.pause() => {}
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    self.large = None;
                    return None;
                }
            }
            let permit = match self.large.take() {
                Some((permit, _)) => permit,
                None => Arc::clone(&self.budget.arriving)
                    .acquire_owned()
                    .await
                    .ok()?,
            };
            self.large = Some((permit, Instant::now() + STEP_TIMEOUT));
            self.count.read.store(0, Relaxed);
        }
    }

    /// A control frame has arrived, maybe between the fragments of a message. It does not count.
    pub(super) fn skip(&self, payload: usize) {
        const HEADER: usize = 6;
        let read = &self.count.read;
        read.store(read.load(Relaxed).saturating_sub(HEADER + payload), Relaxed);
    }

    /// A message is complete. A large one counts against the budget until it is dropped.
    pub(super) async fn finish(&mut self, message: Bytes) -> Bytes {
        self.count.read.store(0, Relaxed);
        let Some(_arriving) = self.large.take() else {
            return message;
        };
        let steps = message.len().div_ceil(STEP) as u32;
        let permit = Arc::clone(&self.budget.waiting).acquire_many_owned(steps);
        holding(message, permit.await.ok())
    }
}

impl Count {
    async fn pause(&self) {
        while self.read.load(Relaxed) < STEP {
            self.paused.notified().await;
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Metered<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.1.read.load(Relaxed) >= STEP {
            // `Meter::admit` polls again.
            self.1.paused.notify_one();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(context, buffer))?;
        self.1
            .read
            .fetch_add(buffer.filled().len() - before, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Metered<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
