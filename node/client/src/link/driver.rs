//! The task of a link: it dials, reads, writes what callers have left, and counts the time.
//!
//! A silent connection is given up only for a new one. Until then, its node may recover with its
//! messages.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::dial::{Opened, pause};
use super::inbox::Inbox;
use super::outbox::SILENT_TICKS;
use super::{Dialer, Outbox, Phase, Protocol, Shared, TICKS_PER_SECOND};
use crate::{Error, ErrorKind, Event};

/// How long the last messages of a connection or a link may take.
const LINGER_TICKS: u32 = 10 * TICKS_PER_SECOND;

/// The longest silence before another node is tried.
const MAX_PATIENCE: u32 = 8 * SILENT_TICKS;

pub(super) fn spawn<P: Protocol>(dialer: Dialer, shared: Arc<Shared<P>>) {
    let (runtime, phase) = (dialer.nodes.runtime.clone(), dialer.nodes.phase.subscribe());
    let driver = Driver {
        dialer,
        shared,
        inbox: None,
        search: None,
        former: None,
        node: None,
        connections: 0,
        ticks: 0,
        patience: SILENT_TICKS,
        lingered: None,
    };
    runtime.spawn(driver.run(phase));
}

/// Invariant: there is an inbox exactly while the state has an outbox.
struct Driver<P: Protocol> {
    dialer: Dialer,
    shared: Arc<Shared<P>>,
    inbox: Option<Inbox>,
    search: Option<Pin<Box<dyn Future<Output = Opened> + Send>>>,
    /// A connection that its node has closed, with the ticks since then. A leaving node still
    /// reads it, and the host of a dead one resets it.
    former: Option<(Outbox, u32)>,
    /// The index of the last node.
    node: Option<usize>,
    connections: u64,
    /// The ticks since the last connect.
    ticks: u32,
    /// The silent ticks after which another connection is tried.
    patience: u32,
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
                self.turn(context, is_closed)
            });
            tokio::select! {
                biased;
                () = turns => return drop(self),
                _ = phase.changed() => {}
            }
        }
    }

    /// Is ready when the link has ended.
    fn turn(&mut self, context: &mut Context<'_>, is_closed: bool) -> Poll<()> {
        self.read(context);
        let mut state = self.shared.lock();
        if let Some(outbox) = &mut state.outbox {
            outbox.write();
        }
        state.fill();
        if is_closed || state.is_dropped {
            let lingered = *self.lingered.get_or_insert(0);
            if !P::LINGERS || state.settle() || lingered >= LINGER_TICKS {
                return Poll::Ready(());
            }
        }
        let is_alive = (state.outbox.as_ref()).is_some_and(|it| it.quiet_ticks() < self.patience);
        if is_alive {
            state.failure = None;
        }
        let events = Vec::from_iter(std::iter::from_fn(|| state.protocol.poll_event()));
        drop(state);
        events.into_iter().for_each(|it| self.tell(it));
        if is_alive {
            self.search = None;
        } else if self.finish_former() {
            self.dial(context);
        }
        self.shared.changed.notify_waiters();
        Poll::Pending
    }

    fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        let former = self.former.as_mut().map(|it| &mut it.1);
        for ticks in self.lingered.iter_mut().chain(former) {
            *ticks = ticks.saturating_add(1);
        }
        let state = &mut *self.shared.lock();
        if let Some(outbox) = state.outbox.as_mut().filter(|_| state.protocol.has_room()) {
            state.protocol.handle_tick(outbox);
            outbox.tick(self.ticks.is_multiple_of(TICKS_PER_SECOND));
        }
    }

    /// The budget of tokio ends the loop if the node sends without a pause.
    fn read(&mut self, context: &mut Context<'_>) {
        let mut has_room = self.shared.lock().protocol.has_room();
        while has_room
            && let Some(inbox) = &mut self.inbox
            && let Poll::Ready(read) = inbox.poll_read(context)
        {
            let Ok(Some(arrived)) = read else {
                return self.lose(read.is_ok());
            };
            let mut state = self.shared.lock();
            if let Some(outbox) = &mut state.outbox {
                outbox.heard();
                arrived
                    .commands
                    .iter()
                    .for_each(|it| outbox.handle_command(it));
            }
            if !arrived.batch.is_empty() {
                state.protocol.handle_batch(arrived.batch);
            }
            has_room = state.protocol.has_room();
        }
    }

    fn lose(&mut self, is_orderly: bool) {
        self.inbox = None;
        let mut state = self.shared.lock();
        let Some(outbox) = state.outbox.take() else {
            return;
        };
        let (event, error) = (Event::Lost(outbox.node().into()), lost(&outbox));
        // A message may need longer on a slow line, and must not be cut off for ever.
        self.patience = match outbox.is_silent() && outbox.sent() > 0 && outbox.confirmed() == 0 {
            true => MAX_PATIENCE.min(2 * self.patience),
            false => SILENT_TICKS,
        };
        state.protocol.handle_loss(&error);
        if P::LINGERS && outbox.confirmed() < outbox.sent() {
            state.is_in_doubt = is_orderly;
            match is_orderly {
                true => self.former = Some((outbox, 0)),
                false => state.losses.add(error),
            }
        }
        drop(state);
        self.tell(event);
    }

    /// Returns whether the next connection may begin. Its messages should follow those of the last.
    fn finish_former(&mut self) -> bool {
        let Some((outbox, ticks)) = &mut self.former else {
            return true;
        };
        outbox.write();
        let is_written = outbox.is_written();
        if outbox.is_reset() || *ticks >= LINGER_TICKS || is_written && !P::REPORTS_LOSS {
            self.judge_former();
        }
        is_written || self.former.is_none()
    }

    fn judge_former(&mut self) {
        if let Some((mut outbox, _)) = self.former.take() {
            let mut state = self.shared.lock();
            state.is_in_doubt = false;
            if outbox.is_reset() || !outbox.is_written() {
                state.losses.add(lost(&outbox));
            }
        }
    }

    fn dial(&mut self, context: &mut Context<'_>) {
        let search = self.search.get_or_insert_with(|| {
            let (dialer, shared, lost) = (self.dialer.clone(), Arc::clone(&self.shared), self.node);
            // A node can accept a client and close at once, again and again.
            let was_brief = self.connections > 1 && self.ticks < TICKS_PER_SECOND;
            Box::pin(async move {
                if was_brief {
                    pause().await;
                }
                let observer = dialer.nodes.observer.clone();
                let report = move |error: Error| {
                    if fail(&shared, &error) {
                        observer.tell(Event::Unreachable(error));
                    }
                };
                dialer.search(lost, report).await
            })
        });
        if let Poll::Ready(opened) = search.as_mut().poll(context) {
            self.search = None;
            self.judge_former();
            self.lose(false);
            self.begin(opened);
        }
    }

    fn begin(&mut self, opened: Opened) {
        let (sealing, opening) = opened.cipher.map(|it| it.split()).unzip();
        self.tell(Event::Connected(opened.peer.address.clone()));
        self.inbox = Some(Inbox::new(opened.reader, opening));
        (self.node, self.ticks) = (Some(opened.peer.index), 0);
        self.connections += 1;
        let mut state = self.shared.lock();
        let (number, waker) = (self.connections, state.driver.clone());
        let mut outbox = Outbox::new(opened.writer, sealing, opened.peer, number, waker);
        // A node that has seen a PING sends PONGs while it throttles the client.
        outbox.ping();
        state.protocol.handle_connect(&mut outbox);
        state.protocol.fill(&mut outbox);
        outbox.write();
        (state.outbox, state.failure) = (Some(outbox), None);
        state.wake();
    }

    fn tell(&self, event: Event) {
        self.dialer.nodes.observer.tell(event);
    }
}

/// Also runs if the runtime ends, so that no caller waits for ever.
impl<P: Protocol> Drop for Driver<P> {
    fn drop(&mut self) {
        self.judge_former();
        let mut state = self.shared.lock();
        let outbox = state.outbox.take();
        state.is_in_doubt |= outbox.is_some_and(|it| it.confirmed() < it.sent());
        let is_cut_off = P::LINGERS && (state.is_in_doubt || state.protocol.has_unsent());
        if is_cut_off {
            let text = "no node has confirmed the last messages or acks: they may be lost";
            state.losses.add(ErrorKind::NodeLost.because(text));
            state.is_in_doubt = !P::REPORTS_LOSS;
        }
        if (is_cut_off || P::REPORTS_LOSS)
            && let Some(loss) = state.losses.after(state.losses.reported())
        {
            self.dialer.nodes.loss.get_or_init(|| loss);
        }
        drop(state);
        fail(&self.shared, &Error::closed());
        self.shared.changed.notify_waiters();
    }
}

/// Notes why there is no connection. Returns whether this kind of failure is news.
fn fail<P: Protocol>(shared: &Shared<P>, error: &Error) -> bool {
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
