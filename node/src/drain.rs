//! Drains a node before it stops: it hands its messages over to the other nodes and to its clients,
//! and reports the result.
//!
//! Nodes that stop at the same time must not wait for each other for ever, but must also receive
//! each other's messages. So each announces when it has handed everything over, keeps accepting
//! messages from the others, and stops when all stopping nodes have made this announcement.

mod account;
mod linger;
mod steps;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use zmesh_core::core::Core;
use zmesh_core::mesh::Time;
use zmesh_core::pubsub::DropReason;
use zmesh_core::stats::Amount;
use zmesh_gossip::NodeId;

use self::account::{Remaining, failure_text, log_result, log_waiting};
use self::linger::Linger;
pub use self::steps::{Act, Facts, Steps};
use crate::driver::{DataHandle, Handle, Hub};
use crate::gossip::GossipCommands;
use crate::gossip::view::View;
use crate::report::current as report;

/// How often the state of the current step is checked.
const POLL: Duration = Duration::from_millis(10);

/// How often the log reports what a drain waits for.
const LOG_EVERY: Duration = Duration::from_secs(5);

/// How long to wait for a client to close after it was sent everything. Its host must have all data
/// before this process ends: if the client sends anything later, the operating system drops what it
/// has not delivered.
const CLOSE_TIMEOUT: Time = Duration::from_secs(2);

/// A program that follows a drain asks again within this time.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// Asks a node to stop.
#[derive(Clone, Debug)]
pub struct StopHandle {
    sender: mpsc::Sender<()>,
}

impl StopHandle {
    /// Creates a handle, and the receiver of its signal.
    pub(crate) fn new() -> (Self, mpsc::Receiver<()>) {
        let (sender, receiver) = mpsc::channel(1);
        (Self { sender }, receiver)
    }

    /// Drains and stops the node. Further calls have no effect.
    pub fn stop(&self) {
        // If the channel is full or closed, the node is already stopping.
        let _ = self.sender.try_send(());
    }
}

/// The progress of a drain.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// When it began, and how many messages had been dropped by then.
    begun: Option<(Instant, [u64; DropReason::ALL.len()])>,
    steps: Option<Steps>,
    /// The final report.
    outcome: Option<Arc<report::Drain>>,
    /// The node is about to exit, so nobody needs to wait for a report.
    over: bool,
    /// Number of requests that wait for the final report.
    held: usize,
    /// How many followers got an interim report and have not asked again, and when the last one got
    /// it.
    following: usize,
    reported_at: Option<Instant>,
}

/// Drains the node, and answers programs that follow the drain.
pub(crate) struct Drain {
    name: String,
    me: NodeId,
    timeout: Mutex<Duration>,
    stop: StopHandle,
    data: DataHandle,
    view: watch::Receiver<Arc<View>>,
    progress: watch::Sender<Progress>,
}

/// The facts that determine the next step.
fn facts(hub: &Hub, view: &View, me: NodeId, awaited: &[u64]) -> Facts {
    let now = hub.now();
    let clients = hub.clients.borrow();
    let sent_away = |handle: &Handle| {
        let half_closed = handle.half_closed.get();
        handle.arrived.get() && half_closed.is_some_and(|at| now - at >= CLOSE_TIMEOUT)
    };
    Facts {
        is_in_view: view.counts_on(me),
        has_publishers: clients.values().any(|it| it.kind.only_sends()),
        is_drained: hub.read(Core::is_drained),
        others_have_handed_on: view.have_handed_on(me, awaited),
        is_interest_known: hub.read(|core| core.router().is_interest_known()),
        sent_away: clients.values().all(|it| sent_away(&it.handle)),
    }
}

impl Drain {
    pub(crate) fn new(
        name: String,
        me: NodeId,
        timeout: Duration,
        stop: StopHandle,
        data: DataHandle,
        view: watch::Receiver<Arc<View>>,
    ) -> Self {
        Self {
            name,
            me,
            timeout: Mutex::new(timeout),
            stop,
            data,
            view,
            progress: watch::Sender::default(),
        }
    }

    /// How long a drain may take.
    fn timeout(&self) -> Duration {
        *self.timeout.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the timeout, unless a drain has begun.
    pub(crate) fn set_timeout(&self, timeout: Duration) {
        if self.progress.borrow().begun.is_some() {
            return;
        }
        *self.timeout.lock().unwrap_or_else(PoisonError::into_inner) = timeout;
    }

    /// Starts the drain.
    pub(crate) fn begin(&self) {
        self.stop.stop();
    }

    /// The node is about to exit. Waits until programs that follow the drain have asked once more,
    /// so that they get the final report.
    pub(crate) async fn end(&self) {
        let reported_at = self.progress.borrow().reported_at;
        let patience = reported_at.map(|at| ASK_AGAIN.saturating_sub(at.elapsed()));
        let all = self.until(|progress| progress.following + progress.held == 0);
        // A follower that has not asked again by then will not do so.
        let _ = tokio::time::timeout(patience.unwrap_or_default(), all).await;
        self.progress.send_modify(|progress| progress.over = true);
    }

    /// Waits for [`Drain::end`].
    pub(crate) async fn ended(&self) {
        self.until(|progress| progress.over).await;
    }

    async fn until(&self, holds: impl FnMut(&Progress) -> bool) {
        let mut progress = self.progress.subscribe();
        // It cannot fail: the sender is this value's own.
        let _ = progress.wait_for(holds).await;
    }

    /// The progress of the drain. Waits up to `wait` for the final report. `None` if the data
    /// thread has ended.
    pub(crate) async fn follow(
        &self,
        phase: impl Fn() -> &'static str,
        wait: Duration,
    ) -> Option<report::Drain> {
        self.progress
            .send_modify(|progress| progress.following = progress.following.saturating_sub(1));
        let held = Held::count(&self.progress);
        let outcome = self.until(|progress| progress.outcome.is_some() || progress.over);
        let _ = tokio::time::timeout(wait, outcome).await;
        drop(held);
        let outcome = self.progress.borrow().outcome.clone();
        if let Some(outcome) = outcome {
            return Some(report::Drain::clone(&outcome));
        }
        self.progress.send_modify(|progress| {
            progress.following += 1;
            progress.reported_at = Some(Instant::now());
        });
        self.report(phase()).await
    }

    /// How long the drain has taken so far, and how long it may take.
    pub(crate) fn clock(&self) -> (Duration, Duration) {
        let begun = self.progress.borrow().begun.map(|(at, _)| at);
        let since = begun.map_or(Duration::ZERO, |at| at.elapsed());
        (since, self.timeout())
    }

    /// Drains the node. If the time runs out, returns an error that lists what was left.
    pub(crate) async fn run(&self, gossip: &GossipCommands) -> Result<(), String> {
        let dropped = self
            .data
            .ask(|hub| {
                hub.leave();
                hub.read(|core| core.router().stats()).dropped
            })
            .await;
        let begun = Some((Instant::now(), dropped.unwrap_or_default()));
        self.progress.send_modify(|progress| progress.begun = begun);
        tracing::info!(
            timeout_seconds = self.timeout().as_secs_f64(),
            "draining: disconnecting clients and handing messages over"
        );
        gossip.set_leaving();
        let in_time = tokio::time::timeout(self.timeout(), self.take_steps(gossip)).await;
        let is_alone = |hub: &Hub| hub.read(|core| core.mesh().live().is_empty());
        let is_alone = self.data.ask(is_alone).await == Some(true);
        let Some(mut report) = self.report("leaving").await else {
            return Ok(());
        };
        let left = [report.undone, report.unacked, report.queued];
        let nothing_left = left == [Amount::default(); 3]
            && report.requests == 0
            && report.topics == 0
            && !report.unsynced
            && report.clients.is_empty();
        // Without another node, nobody can take tasks and values, however long this one waits.
        let is_stranded = report.tasks > 0 || is_alone && report.topics > 0;
        let drained = (in_time.is_ok() || nothing_left) && !is_stranded;
        report.state = if drained { "drained" } else { "cut_short" }.into();
        report.waits_for.clear();
        log_result(&report);
        let result = if drained {
            Ok(())
        } else {
            Err(failure_text(&report))
        };
        let outcome = Some(Arc::new(report));
        self.progress
            .send_modify(|progress| progress.outcome = outcome);
        result
    }

    /// Takes all steps in order, until the node can stop.
    async fn take_steps(&self, gossip: &GossipCommands) {
        let mut logged_at = Instant::now();
        let (mut steps, mut awaited) = (None::<Steps>, Vec::new());
        let mut linger = Linger::default();
        loop {
            // The view must be read first: a node that has just left it may have received messages
            // before the data thread was read.
            let (view, me) = (Arc::clone(&self.view.borrow()), self.me);
            let others = awaited.clone();
            let ask = move |hub: &Hub| (facts(hub, &view, me, &others), hub.now());
            let asked = self.data.ask(ask);
            let Some((mut facts, now)) = asked.await else {
                return;
            };
            facts.is_interest_known = linger.is_over(facts.is_interest_known, now);
            let steps = steps.get_or_insert_with(|| Steps::begin(now));
            let act = steps.advance(&facts, now);
            self.progress
                .send_modify(|progress| progress.steps = Some(*steps));
            match act {
                Some(Act::AnnounceHandOff) => {
                    awaited = self.view.borrow().handing_on(me);
                    gossip.set_handed_off();
                }
                Some(Act::Withdraw) => {
                    self.data.ask(Hub::withdraw).await;
                    linger = Linger::default();
                }
                Some(Act::Leave) => return,
                None => {
                    if logged_at.elapsed() >= LOG_EVERY {
                        logged_at = Instant::now();
                        self.log_progress().await;
                    }
                    tokio::time::sleep(POLL).await;
                }
            }
        }
    }

    async fn log_progress(&self) {
        let Some(report) = self.report("leaving").await else {
            return;
        };
        tracing::info!(
            waits_for = report.waits_for,
            undone_messages = report.undone.messages,
            unacked_messages = report.unacked.messages,
            queued_messages = report.queued.messages,
            "still draining"
        );
        log_waiting(&report, false);
    }

    async fn report(&self, phase: &str) -> Option<report::Drain> {
        let remaining = self.data.ask(Remaining::of).await?;
        let progress = self.progress.borrow().clone();
        let (since, before) = progress.begun.unzip();
        let view = Arc::clone(&self.view.borrow());
        Some(report::Drain {
            node: self.name.clone(),
            state: phase.into(),
            waits_for: progress.steps.map_or("", |it| it.waits_for()).into(),
            seconds: since.map_or(0.0, |since| since.elapsed().as_secs_f64()),
            timeout_seconds: self.timeout().as_secs_f64(),
            ..remaining.report(before, &view)
        })
    }
}

/// Counts a request that waits for the final report, until it is answered or cancelled.
struct Held<'a>(&'a watch::Sender<Progress>);

impl<'a> Held<'a> {
    fn count(progress: &'a watch::Sender<Progress>) -> Self {
        progress.send_modify(|progress| progress.held += 1);
        Self(progress)
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|progress| progress.held -= 1);
    }
}
