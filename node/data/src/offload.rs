//! Threads that take encryption and compression off the data thread.
//!
//! A connection lends its state to one of these threads for one batch, and then gets it back. So
//! batches stay in order, and each connection has at most one waiting batch per direction.

use std::sync::mpsc::{Receiver, SendError, Sender, channel};
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Context, Poll};
use std::thread;

use tokio::sync::oneshot;

/// The smallest batch worth offloading. A smaller one takes less time than waking another thread.
pub(crate) const WORTHWHILE_BYTES: usize = 8 << 10;

/// More threads than this would be idle, because the data thread could not supply enough work.
const MAX_THREADS: usize = 8;

type Job = Box<dyn FnOnce() + Send>;

/// The job queue that all threads share. The threads start when the first batch arrives.
static JOBS: LazyLock<Sender<Job>> = LazyLock::new(|| {
    let (sender, receiver) = channel();
    let receiver = Arc::new(Mutex::new(receiver));
    let processors = thread::available_parallelism().map_or(1, usize::from);
    for _ in 0..processors.min(MAX_THREADS) {
        let receiver = Arc::clone(&receiver);
        let builder = thread::Builder::new().name("offload".into());
        if let Err(error) = builder.spawn(move || work(&receiver)) {
            tracing::warn!(%error, "a thread for encryption and compression could not start");
        }
    }
    sender
});

fn work(jobs: &Mutex<Receiver<Job>>) {
    let next = || jobs.lock().ok()?.recv().ok();
    while let Some(job) = next() {
        job();
    }
}

/// State that can be lent to another thread.
#[derive(Debug)]
pub(crate) enum Lendable<T> {
    Here(Box<T>),
    Lent(oneshot::Receiver<Box<T>>),
}

impl<T: Send + 'static> Lendable<T> {
    pub(crate) fn new(state: T) -> Self {
        Self::Here(Box::new(state))
    }

    /// The state, unless it is lent. Unlike [`Self::get`], this does not check whether it has come
    /// back.
    pub(crate) fn peek(&self) -> Option<&T> {
        match self {
            Self::Here(state) => Some(state),
            Self::Lent(_) => None,
        }
    }

    /// The state, unless another thread still has it.
    pub(crate) fn get(&mut self) -> Option<&mut T> {
        if let Self::Lent(receiver) = self {
            *self = Self::Here(receiver.try_recv().ok()?);
        }
        match self {
            Self::Here(state) => Some(state),
            Self::Lent(_) => None,
        }
    }

    /// Changes the state, on another thread if `offloads` is set, and otherwise at once. The state
    /// must not be lent.
    pub(crate) fn run(&mut self, offloads: bool, change: impl FnOnce(&mut T) + Send + 'static) {
        if !offloads {
            return change(self.get().expect("the state is not lent"));
        }
        let (sender, receiver) = oneshot::channel();
        let Self::Here(mut state) = std::mem::replace(self, Self::Lent(receiver)) else {
            panic!("the state is not lent twice");
        };
        let job = move || {
            change(&mut state);
            // The send fails if the connection has ended meanwhile.
            let _ = sender.send(state);
        };
        if let Err(SendError(job)) = JOBS.send(Box::new(job)) {
            // No thread could start, so the job runs here.
            job();
        }
    }

    /// Ready when the lent state has come back. Never ready if the state is not lent.
    pub(crate) fn poll_return(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Self::Lent(receiver) = self else {
            return Poll::Pending;
        };
        let state = std::task::ready!(std::pin::Pin::new(receiver).poll(context));
        *self = Self::Here(state.expect("a job always returns its state"));
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lent_state_is_changed_by_another_thread_and_comes_back() {
        let mut name = Lendable::new(None);
        let (release, released) = channel();
        name.run(true, move |it| {
            released.recv().unwrap();
            *it = thread::current().name().map(String::from);
        });
        assert!(name.get().is_none());
        release.send(()).unwrap();
        std::future::poll_fn(|context| name.poll_return(context)).await;
        assert_eq!(name.peek().unwrap().as_deref(), Some("offload"));
    }
}
