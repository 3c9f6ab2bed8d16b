//! The driver task of a link: it dials, reads, writes what callers have left, and counts ticks.
//!
//! A silent connection is closed only when a new one is open. Until then, its node may recover, so
//! that no message is lost.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use zmesh_handshake::dial::Target;

use super::dial::{Opened, pause};
use super::inbox::Inbox;
use super::open::Connection;
use super::outbox::SILENT_TICKS;
use super::reporter::Reporter;
use super::{
    Dialer, Loss, Notice, Outbox, Phase, Protocol, Shared, State, TICKS_PER_SECOND, unconfirmed,
};
use crate::{Error, ErrorKind, Event};

/// How long the last messages of a connection or a link may take.
const LINGER_TICKS: u32 = 10 * TICKS_PER_SECOND;

/// How long to wait for a TCP reset after the node has ended a connection. The wait is short,
/// because a leaving node waits for the close, and so do all programs of its host.
const RESET_TICKS: u32 = TICKS_PER_SECOND / 2;

/// The longest silence before another node is tried.
const MAX_SILENCE_TICKS: u32 = 8 * SILENT_TICKS;

/// Starts the task that drives a link, on the client's runtime.
pub(super) fn spawn<P: Protocol>(dialer: Dialer, shared: Arc<Shared<P>>) {
    let runtime = dialer.nodes.runtime.clone();
    let phase = dialer.nodes.phase.subscribe();
    let driver = Driver {
        reporter: Reporter::new(&dialer),
        dialer,
        shared,
        inboxes: Vec::new(),
        monitor: None,
        search: None,
        is_connected: Arc::default(),
        former: None,
        node: None,
        connections: 0,
        ticks: 0,
        silence_limit: SILENT_TICKS,
        lingered: None,
    };
    runtime.spawn(driver.run(phase));
}

/// How a connection ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// The node or the protocol has confirmed that no work is open.
    Closed,
    /// The node has ended its stream.
    Orderly,
    Broken,
}

/// A connection that its node has closed. A leaving node still reads from it, whereas the host of a
/// dead node resets it.
struct Former {
    outbox: Outbox,
    /// The ticks since the node has closed the connection.
    ticks: u32,
}

/// Invariant: there is an inbox for each outbox of the state, the oldest first.
struct Driver<P: Protocol> {
    dialer: Dialer,
    shared: Arc<Shared<P>>,
    reporter: Reporter,
    inboxes: Vec<Inbox>,
    /// Receives the node's notices, if the current connection's socket type gets none.
    monitor: Option<Connection>,
    search: Option<Pin<Box<dyn Future<Output = Opened> + Send>>>,
    /// Tells the search whether the current connection works.
    is_connected: Arc<AtomicBool>,
    former: Option<Former>,
    /// The node of the last connection.
    node: Option<Target>,
    connections: u64,
    /// The ticks since the last connect.
    ticks: u32,
    /// After this many silent ticks, the link tries another connection.
    silence_limit: u32,
    /// The ticks since the link was told to end.
    lingered: Option<u32>,
}

impl<P: Protocol> Driver<P> {
    async fn run(mut self, mut phase: watch::Receiver<Phase>) {
        let mut ticks = interval(Duration::from_secs(1) / TICKS_PER_SECOND);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let waker = poll_fn(|it| Poll::Ready(it.waker().clone())).await;
        self.shared.lock().driver = waker;

        loop {
            let is_closed = *phase.borrow_and_update() == Phase::Closed;
            let turns = poll_fn(|context| {
                while ticks.poll_tick(context).is_ready() {
                    self.tick();
                }
                self.poll_once(context, is_closed)
            });
            tokio::select! {
                biased;
                () = turns => return drop(self),
                _ = phase.changed() => {}
            }
        }
    }

    /// Does one round of the link's work. Returns `Ready` when the link has ended.
    fn poll_once(&mut self, context: &mut Context<'_>, is_closed: bool) -> Poll<()> {
        self.read(context);
        self.read_monitor(context);
        let mut state = self.shared.lock();
        state.outboxes().for_each(Outbox::write);
        state.fill();
        if is_closed || state.is_dropped {
            let lingered = *self.lingered.get_or_insert(0);
            if !P::LINGERS || state.confirm_all() || lingered >= LINGER_TICKS {
                return Poll::Ready(());
            }
        }

        let alive = state
            .outbox
            .as_ref()
            .filter(|it| it.quiet_ticks() < self.silence_limit);
        let notice = alive.map(Outbox::notice);
        if notice.is_some() {
            state.failure = None;
        }
        let events = Vec::from_iter(std::iter::from_fn(|| state.protocol.poll_event()));
        drop(state);
        for event in events {
            self.emit(event);
        }

        if notice == Some(Notice::Ready) {
            self.search = None;
        } else {
            let is_connected = notice.is_some();
            let may_dial = is_connected || self.finish_former();
            if may_dial {
                self.poll_dial(is_connected, context);
            }
        }

        let status = self.reporter.changed_status(&self.shared.lock());
        if let Some(status) = status {
            self.reporter.report(status);
        }
        self.shared.notify();
        Poll::Pending
    }

    fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        let former = self.former.as_mut().map(|it| &mut it.ticks);
        for ticks in self.lingered.iter_mut().chain(former) {
            *ticks = ticks.saturating_add(1);
        }
        let is_ping_due = self.ticks.is_multiple_of(TICKS_PER_SECOND);
        if let Some(monitor) = &mut self.monitor {
            monitor.outbox.tick(is_ping_due);
        }

        let mut state = self.shared.lock();
        let ended = tick(&mut state, is_ping_due);
        let failure = state.failure.clone();
        let is_blocked = !state.protocol.has_room();
        drop(state);

        self.reporter.tick(failure, is_blocked);
        for (connection, end) in ended {
            self.handle_connection_end(connection, end);
        }
    }

    /// Reads all connections. If a node sends without a pause, tokio's task budget ends the loop.
    fn read(&mut self, context: &mut Context<'_>) {
        let mut has_room = self.shared.lock().protocol.has_room();
        let mut index = 0;
        while has_room && let Some(inbox) = self.inboxes.get_mut(index) {
            let connection = inbox.number();
            let arrived = match inbox.poll_read(context) {
                Poll::Ready(Ok(Some(arrived))) => arrived,
                Poll::Ready(Ok(None)) => {
                    self.handle_connection_end(connection, End::Orderly);
                    continue;
                }
                Poll::Ready(Err(_)) => {
                    self.handle_connection_end(connection, End::Broken);
                    continue;
                }
                Poll::Pending => {
                    index += 1;
                    continue;
                }
            };

            let mut state = self.shared.lock();
            if let Some(outbox) = state.outboxes().find(|it| it.number() == connection) {
                outbox.handle_arrival(&arrived);
                let is_drain = |it| !matches!(it, Notice::Ready | Notice::Unreachable);
                if arrived.notice.is_some_and(is_drain) && connection == self.connections {
                    self.reporter.note_drain(outbox.node());
                }
            }

            if !arrived.batch.is_empty() {
                state.protocol.handle_batch(arrived.batch);
            }
            has_room = state.protocol.has_room();
            drop(state);
            match arrived.notice {
                Some(Notice::Closed) => self.handle_connection_end(connection, End::Closed),
                Some(Notice::Refusing) if connection == self.connections => {
                    self.retire_connection()
                }
                _ => {}
            }
        }
    }

    /// Passes the monitor's notices to the current connection. Drain notices are not passed on: a
    /// leaving node ends connections of other socket types itself, and loses nothing.
    fn read_monitor(&mut self, context: &mut Context<'_>) {
        while let Some(monitor) = &mut self.monitor
            && let Poll::Ready(notice) = monitor.poll_notice(context)
        {
            match (notice, &mut self.shared.lock().outbox) {
                (Some(it @ (Notice::Ready | Notice::Unreachable)), Some(outbox)) => outbox.note(it),
                _ => self.monitor = None,
            }
        }
    }

    fn retire_connection(&mut self) {
        let mut state = self.shared.lock();
        let Some(mut outbox) = state.outbox.take() else {
            return;
        };
        let event = Event::Lost(outbox.node().into());
        state.protocol.handle_retire(&mut outbox);
        if !P::LINGERS {
            outbox.mark();
        }
        state.retired.push(outbox);
        drop(state);
        self.emit(event);
    }

    /// Removes a current or retired connection that has ended, and tells the protocol. Messages
    /// without a receipt count as lost, or as in doubt if the current connection ended in order.
    fn handle_connection_end(&mut self, connection: u64, end: End) {
        self.inboxes.retain(|it| it.number() != connection);
        let mut state = self.shared.lock();
        let current = state.outbox.take_if(|it| it.number() == connection);
        let is_current = current.is_some();
        let position = state
            .retired
            .iter()
            .position(|it| it.number() == connection);
        let Some(outbox) = current.or_else(|| position.map(|it| state.retired.remove(it))) else {
            return;
        };

        let loss = Loss {
            connection,
            error: lost(&outbox),
            is_closed: end == End::Closed,
        };
        state.protocol.handle_loss(&loss);

        let is_unread = P::LINGERS && !loss.is_closed && outbox.confirmed() < outbox.sent();
        let is_in_doubt = is_unread && is_current && end == End::Orderly;
        if is_unread && !is_in_doubt {
            state.losses.add(loss.error);
        }
        if !is_current {
            return;
        }

        let event = Event::Lost(outbox.node().into());
        // On a slow line, a message may need more time. Double the limit on silence, so that the
        // message is not cut off on every attempt.
        let has_no_receipt = outbox.sent() > 0 && outbox.confirmed() == 0;
        self.silence_limit = if outbox.is_silent() && has_no_receipt {
            MAX_SILENCE_TICKS.min(2 * self.silence_limit)
        } else {
            SILENT_TICKS
        };
        state.is_in_doubt = is_in_doubt;
        self.former = is_in_doubt.then_some(Former { outbox, ticks: 0 });
        self.monitor = None;
        drop(state);
        self.emit(event);
    }

    /// Finishes writing to the former connection. Returns whether the next connection may open,
    /// whose messages should follow those of the former.
    fn finish_former(&mut self) -> bool {
        let Some(Former { outbox, ticks }) = &mut self.former else {
            return true;
        };
        outbox.write();
        let is_written = outbox.is_written();
        let is_over = is_written && (!P::REPORTS_LOSS || *ticks >= RESET_TICKS);
        if outbox.is_reset() || *ticks >= LINGER_TICKS || is_over {
            self.close_former();
        }
        is_written || self.former.is_none()
    }

    fn close_former(&mut self) {
        if let Some(Former { mut outbox, .. }) = self.former.take() {
            let mut state = self.shared.lock();
            state.is_in_doubt = false;
            if outbox.is_reset() || !outbox.is_written() {
                state.losses.add(lost(&outbox));
            }
        }
    }

    /// Starts or continues the search for a node. Once a node accepts, its connection replaces the
    /// current one.
    fn poll_dial(&mut self, is_connected: bool, context: &mut Context<'_>) {
        self.is_connected.store(is_connected, Ordering::Relaxed);
        let search = self.search.get_or_insert_with(|| {
            let flag = Arc::clone(&self.is_connected);
            let count_failure = self.reporter.round_counter();
            let dialer = self.dialer.clone();
            let shared = Arc::clone(&self.shared);
            let last = self.node;
            // A node can accept a client and close at once, again and again.
            let was_brief = self.connections > 1 && self.ticks < TICKS_PER_SECOND;
            Box::pin(async move {
                if was_brief {
                    pause().await;
                }
                let observer = dialer.nodes.observer.clone();
                let report = move |error: Error| {
                    if record_failure(&shared, &error) {
                        observer.emit(Event::Unreachable(error));
                    }
                };
                let is_connected = || flag.load(Ordering::Relaxed);
                dialer
                    .search(last, is_connected, report, count_failure)
                    .await
            })
        });

        if let Poll::Ready(opened) = search.as_mut().poll(context) {
            self.search = None;
            self.close_former();
            if is_connected {
                self.retire_connection();
            } else if self.shared.lock().outbox.is_some() {
                self.handle_connection_end(self.connections, End::Broken);
            }
            self.install_connection(opened);
        }
    }

    fn install_connection(&mut self, opened: Opened) {
        let mut inbox = opened.connection.inbox;
        let mut outbox = opened.connection.outbox;
        self.emit(Event::Connected(outbox.node().into()));
        self.node = Some(outbox.peer.target);
        self.ticks = 0;
        self.connections += 1;
        inbox.set_number(self.connections);
        self.inboxes.push(inbox);
        self.monitor = opened.monitor;

        let mut state = self.shared.lock();
        if let Some(monitor) = &mut self.monitor {
            monitor.outbox.attach(0, state.driver.clone());
        }
        outbox.attach(self.connections, state.driver.clone());

        // A node that has seen a PING sends PONGs while it throttles the client.
        outbox.ping();
        state.protocol.handle_connect(&mut outbox);
        state.outbox = Some(outbox);
        state.failure = None;
        state.fill();
        state.outboxes().for_each(Outbox::write);
        state.wake();
    }

    fn emit(&self, event: Event) {
        self.dialer.nodes.observer.emit(event);
    }
}

/// This also runs if the runtime shuts down, so that no caller waits forever.
impl<P: Protocol> Drop for Driver<P> {
    fn drop(&mut self) {
        self.close_former();
        let mut state = self.shared.lock();
        let is_unread = state.outboxes().any(|it| it.confirmed() < it.sent());
        state.is_in_doubt |= is_unread;
        state.outbox = None;
        state.retired = Vec::new();

        let is_cut_off = P::LINGERS && (state.is_in_doubt || state.protocol.has_unsent());
        if is_cut_off {
            state.losses.add(unconfirmed());
            state.is_in_doubt = !P::REPORTS_LOSS;
        }

        if (is_cut_off || P::REPORTS_LOSS)
            && let Some(loss) = state.losses.after(state.losses.reported())
        {
            self.dialer.nodes.loss.get_or_init(|| loss);
        }

        drop(state);
        record_failure(&self.shared, &Error::closed());
        self.shared.notify();
    }
}

/// Ticks the protocol and all connections. Returns the retired connections that should end.
fn tick<P: Protocol>(state: &mut State<P>, is_ping_due: bool) -> Vec<(u64, End)> {
    let mut ended = Vec::new();
    let has_node = state.node().is_some();
    if !state.protocol.has_room() {
        return ended;
    }

    if let Some(outbox) = &mut state.outbox {
        state.protocol.handle_tick(outbox);
        outbox.tick(is_ping_due);
    }

    for outbox in &mut state.retired {
        if state.protocol.tick_retired(outbox) && outbox.confirm(outbox.sent()) {
            ended.push((outbox.number(), End::Closed));
        } else if outbox.is_silent() && has_node {
            ended.push((outbox.number(), End::Broken));
        }
        outbox.tick(is_ping_due);
    }

    ended
}

/// Records why there is no connection. Returns whether the kind of failure has changed.
fn record_failure<P: Protocol>(shared: &Shared<P>, error: &Error) -> bool {
    let mut state = shared.lock();
    let before = state.failure.replace(error.clone());
    if state.check().is_err() {
        state.protocol.handle_failure(error);
    }
    before.is_none_or(|it| it.kind() != error.kind())
}

fn lost(outbox: &Outbox) -> Error {
    let node = outbox.node();
    ErrorKind::NodeLost.because(format!(
        "the connection to {node} has ended, and its last messages may or may not have arrived"
    ))
}
