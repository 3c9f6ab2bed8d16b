//! A link is a connection to one node at a time. Its driver task moves it to the next node when the
//! current node is lost, leaves or is unreachable. In the last two cases, the old connection is
//! *retired*: it gets no new work, but stays open for the work in progress.
//!
//! Callers and the driver share a [`State`]. A caller writes to the socket itself, so an idle
//! connection wakes no other thread. A [`Protocol`] decides what the messages mean.

mod address;
mod dial;
mod driver;
mod inbox;
mod nodes;
mod notice;
mod open;
mod outbox;
mod pace;
mod reporter;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::Notify;

pub(crate) use self::dial::Dialer;
pub(crate) use self::inbox::Batch;
pub(crate) use self::nodes::{Nodes, Phase};
pub(crate) use self::notice::Notice;
pub(crate) use self::outbox::Outbox;
use crate::{Error, ErrorKind, Event, Result};

/// How often a protocol gets a tick. Durations are counted in ticks, so that a pause of this
/// process does not look like a silent node.
pub(crate) const TICKS_PER_SECOND: u32 = 4;

/// What a link sends, and how it handles what arrives. The methods run under the state's lock.
pub(crate) trait Protocol: Send + 'static {
    /// Whether a node must have read all messages before the link ends.
    const LINGERS: bool = false;

    /// Whether the program is told when a connection has lost messages.
    const REPORTS_LOSS: bool = false;

    fn handle_connect(&mut self, _outbox: &mut Outbox) {}

    fn handle_batch(&mut self, _batch: Batch) {}

    fn handle_tick(&mut self, _outbox: &mut Outbox) {}

    /// Called when a connection stops getting new work. If another connection is open,
    /// `handle_connect` follows.
    fn handle_retire(&mut self, _outbox: &mut Outbox) {}

    /// Sends the messages that belong to the open work of a retired connection.
    fn fill_retired(&mut self, _outbox: &mut Outbox) {}

    /// Returns whether a retired connection has no open work.
    fn tick_retired(&mut self, _outbox: &mut Outbox) -> bool {
        true
    }

    /// Called when a current or retired connection has ended.
    fn handle_loss(&mut self, _loss: &Loss) {}

    /// Called when the link has ended, or the nodes refuse it.
    fn handle_failure(&mut self, _error: &Error) {}

    /// Sends the messages that have waited for a connection, or for room in it.
    fn fill(&mut self, _outbox: &mut Outbox) {}

    fn has_unsent(&self) -> bool {
        false
    }

    /// Whether messages are waiting to be resent. If no node is reachable, a flush or close does
    /// not wait for them.
    fn has_repeats(&self) -> bool {
        false
    }

    /// Whether the connection may be read. Call [`State::wake`] when this becomes true.
    fn has_room(&self) -> bool {
        true
    }

    fn poll_event(&mut self) -> Option<Event> {
        None
    }

    /// Why `fill` has dropped a message that the program believes was sent.
    fn take_loss(&mut self) -> Option<Error> {
        None
    }
}

/// The end of a connection.
pub(crate) struct Loss {
    pub(crate) connection: u64,
    pub(crate) error: Error,
    /// Whether the node has answered all that it has executed.
    pub(crate) is_closed: bool,
}

/// Invariant: each open connection has its outbox here.
pub(crate) struct State<P> {
    pub(crate) protocol: P,
    /// The connection for new work.
    pub(crate) outbox: Option<Outbox>,
    pub(crate) retired: Vec<Outbox>,
    /// Why no node was reached, or why the link has ended.
    failure: Option<Error>,
    /// Whether it is still unknown if the last connection has lost messages.
    is_in_doubt: bool,
    pub(crate) losses: Losses,
    is_dropped: bool,
    driver: Waker,
    /// The caller of [`Link::poll_until`].
    poller: Option<Waker>,
}

impl<P: Protocol> State<P> {
    pub(crate) fn wake(&self) {
        self.driver.wake_by_ref();
    }

    /// Lets the protocol send, if there is a connection.
    pub(crate) fn fill(&mut self) {
        if let Some(outbox) = &mut self.outbox {
            self.protocol.fill(outbox);
        }
        for outbox in &mut self.retired {
            self.protocol.fill_retired(outbox);
        }
        if let Some(error) = self.protocol.take_loss() {
            self.losses.add(error);
        }
    }

    pub(crate) fn outboxes(&mut self) -> impl Iterator<Item = &mut Outbox> {
        self.outbox.iter_mut().chain(&mut self.retired)
    }

    /// The address of the node, while it answers.
    pub(crate) fn node(&self) -> Option<&str> {
        let outbox = self.outbox.as_ref().filter(|it| !it.is_silent());
        outbox.map(Outbox::node)
    }

    /// Moves the link to the next ready node. The current connection stays in use until then.
    pub(crate) fn prefer_another_node(&mut self) {
        if let Some(outbox) = &mut self.outbox {
            outbox.is_unsuitable = true;
            self.wake();
        }
    }

    /// Ends the link as if its handle were dropped.
    pub(crate) fn end(&mut self) {
        self.is_dropped = true;
        self.wake();
    }

    /// Why the node can ack nothing, if it has said so.
    pub(crate) fn unreachable_reason(&self) -> Option<String> {
        let outbox = self.outbox.as_ref().filter(|it| it.is_unreachable())?;
        let status = reporter::status_at(outbox.node(), crate::State::Unreachable);
        Some(status.reason().into())
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Fails if waiting for a connection would not help.
    pub(crate) fn check(&self) -> Result<()> {
        match &self.failure {
            Some(error) if error.kind() != ErrorKind::Timeout => Err(error.clone()),
            _ => Ok(()),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.failure
            .as_ref()
            .is_some_and(|it| it.kind() == ErrorKind::Closed)
    }

    fn has_unsent(&self) -> bool {
        self.protocol.has_unsent() || (self.protocol.has_repeats() && !self.has_failed())
    }

    /// Whether no message is on its way to a node. Otherwise, asks for a receipt.
    pub(crate) fn confirm_all(&mut self) -> bool {
        // Do not stop at the first unconfirmed connection, because `confirm` asks for the receipt.
        let mut is_read = true;
        for outbox in self.outboxes() {
            is_read &= outbox.confirm(outbox.sent());
        }

        is_read && !self.is_in_doubt && !self.has_unsent()
    }

    /// The error for an operation that has timed out after `time`. Its text names the likely cause.
    pub(crate) fn timeout_error(&self, time: Duration) -> Error {
        if let Some(reason) = self.unreachable_reason() {
            return ErrorKind::Timeout.because(format!("no answer within {time:?}: {reason}"));
        }
        ErrorKind::Timeout.because(match (&self.failure, &self.outbox) {
            (Some(failure), _) => format!("after {time:?}, {}", failure.text()),
            (_, Some(outbox)) if outbox.is_throttled() => format!(
                "{} has held this connection back for {time:?}: is a queue full, a subscriber \
                 blocking, or the line slow? Give such traffic a client of its own",
                outbox.node()
            ),
            (_, Some(outbox)) if outbox.is_silent() => {
                format!("{} has not answered within {time:?}", outbox.node())
            }
            (_, Some(outbox)) => format!("no answer through {} within {time:?}", outbox.node()),
            _ => format!("no node has accepted the client within {time:?}: check the nodes"),
        })
    }
}

/// The error of a link that has ended before its node has read everything.
pub(crate) fn unconfirmed() -> Error {
    ErrorKind::NodeLost.because("no node has confirmed the last messages or acks: they may be lost")
}

/// Counts the connections that have lost messages. Invariant: `reported <= count`.
#[derive(Default)]
pub(crate) struct Losses {
    count: u64,
    reported: u64,
    last: Option<Error>,
}

impl Losses {
    fn add(&mut self, error: Error) {
        self.count += 1;
        self.last = Some(error);
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn reported(&self) -> u64 {
        self.reported
    }

    /// Marks all losses as reported. Fails if there were more than `known`.
    pub(crate) fn report(&mut self, known: u64) -> Result<()> {
        self.reported = self.count;
        self.after(known).map_or(Ok(()), Err)
    }

    fn after(&self, known: u64) -> Option<Error> {
        if self.count > known {
            self.last.clone()
        } else {
            None
        }
    }
}

struct Shared<P> {
    state: Mutex<State<P>>,
    /// Notified after each turn of the driver.
    changed: Notify,
}

impl<P> Shared<P> {
    fn lock(&self) -> MutexGuard<'_, State<P>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self) {
        let poller = self.lock().poller.take();
        if let Some(poller) = poller {
            poller.wake();
        }
        self.changed.notify_waiters();
    }
}

/// The handle of a link. When the handle is dropped, the driver writes what is left, and ends.
pub(crate) struct Link<P: Protocol>(Arc<Shared<P>>);

impl<P: Protocol> Link<P> {
    /// Spawns the link's driver, which connects in the background.
    pub(crate) fn open(dialer: Dialer, protocol: P) -> Self {
        let state = Mutex::new(State {
            protocol,
            outbox: None,
            retired: Vec::new(),
            failure: None,
            is_in_doubt: false,
            losses: Losses::default(),
            is_dropped: false,
            driver: Waker::noop().clone(),
            poller: None,
        });
        let changed = Notify::new();
        let shared = Arc::new(Shared { state, changed });
        driver::spawn(dialer, Arc::clone(&shared));
        Self(shared)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State<P>> {
        self.0.lock()
    }

    /// Waits until `attempt` returns something.
    pub(crate) async fn wait_until<T>(
        &self,
        mut attempt: impl FnMut(&mut State<P>) -> Option<T>,
    ) -> T {
        loop {
            let changed = self.0.changed.notified();
            if let Some(result) = attempt(&mut self.lock()) {
                return result;
            }
            changed.await;
        }
    }

    /// Like [`Self::wait_until`], for one caller at a time.
    pub(crate) fn poll_until<T>(
        &self,
        context: &Context<'_>,
        attempt: impl FnOnce(&mut State<P>) -> Option<T>,
    ) -> Poll<T> {
        let mut state = self.lock();
        let result = attempt(&mut state);
        state.poller = result.is_none().then(|| context.waker().clone());
        result.map_or(Poll::Pending, Poll::Ready)
    }

    /// Like [`Self::wait_until`], but fails after `time`, or as soon as waiting cannot help.
    pub(crate) async fn wait_with_timeout<T>(
        &self,
        time: Duration,
        mut attempt: impl FnMut(&mut State<P>) -> Option<Result<T>>,
    ) -> Result<T> {
        let until = pin!(self.wait_until(|state| match attempt(state) {
            Some(result) => Some(result),
            None => state.check().err().map(Err),
        }));
        let result = tokio::time::timeout(time, until).await;
        result.unwrap_or_else(|_| Err(self.lock().timeout_error(time)))
    }

    pub(crate) async fn connected(&self, time: Duration) -> Result<()> {
        self.wait_with_timeout(time, |it| it.node().map(|_| Ok(())))
            .await
    }

    /// Waits until the messages sent so far are read by a node, or lost. Later messages do not
    /// extend the wait.
    pub(crate) async fn flush(&self, time: Duration) -> Result<()> {
        let mut goals = BTreeMap::new();
        self.wait_with_timeout(time, |state| {
            if state.is_in_doubt || state.has_unsent() {
                return None;
            }
            let mut is_read = true;
            for outbox in state.outboxes() {
                let goal = *goals.entry(outbox.number()).or_insert(outbox.sent());
                is_read &= outbox.confirm(goal);
            }
            is_read.then_some(Ok(()))
        })
        .await
    }
}

impl<P: Protocol> Drop for Link<P> {
    fn drop(&mut self) {
        self.lock().end();
    }
}

impl<P: Protocol> std::fmt::Debug for Link<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Link").field(&self.lock().node()).finish()
    }
}
