//! Starts the drain of a node, limits its time, and reports its result. The core runs the steps of
//! the drain.

mod account;
mod verdict;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
pub use zmesh_core::life::{Act, Facts, Steps};
use zmesh_core::pubsub::DropReason;

use self::account::{
    Circumstances, Remaining, Unread, failure_text, log_result, log_waiting, lost_disk_text,
};
use self::verdict::{Ending, Verdict};
use crate::driver::{DataHandle, Driver};
use crate::gossip::view::View;
use crate::report::current as report;

/// How often the log reports what a drain waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A follower (a program that polls the drain's progress) asks again within this time.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// When the drain began, and how many messages had been dropped by then.
    begun: Option<(Instant, [u64; DropReason::ALL.len()])>,
    /// The final report.
    outcome: Option<Arc<report::Drain>>,
    /// The node is about to exit, so nobody needs to wait for a report.
    is_over: bool,
    /// Number of requests that wait for the final report.
    waiters: usize,
    /// How many followers got an interim report and have not asked again, and when the last such
    /// report was sent.
    following: usize,
    reported_at: Option<Instant>,
}

impl Progress {
    /// Whether no follower needs the client port at the moment.
    fn may_close_port(&self) -> bool {
        let has_just_reported = self
            .reported_at
            .is_some_and(|at| at.elapsed() < FOLLOWER_TIMEOUT);
        let expects_follower = self.following > 0 && has_just_reported;
        self.outcome.is_none() && !expects_follower
    }
}

/// Drains the node, and answers programs that follow the drain.
pub(crate) struct Drain {
    name: String,
    timeout: Mutex<Duration>,
    stop: StopHandle,
    data: DataHandle,
    view: watch::Receiver<Arc<View>>,
    progress: watch::Sender<Progress>,
    status: watch::Sender<String>,
}

impl Drain {
    pub(crate) fn new(
        name: String,
        timeout: Duration,
        stop: StopHandle,
        data: DataHandle,
        view: watch::Receiver<Arc<View>>,
    ) -> Self {
        Self {
            name,
            timeout: Mutex::new(timeout),
            stop,
            data,
            view,
            progress: watch::Sender::default(),
            status: watch::Sender::default(),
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

    /// Called when the node is about to exit. Waits until the followers have asked once more, so
    /// that they get the final report.
    pub(crate) async fn end(&self) {
        let reported_at = self.progress.borrow().reported_at;
        let grace = reported_at.map(|at| FOLLOWER_TIMEOUT.saturating_sub(at.elapsed()));
        let all = self.wait_until(|progress| progress.following + progress.waiters == 0);
        // A follower that has not asked again by then will not do so.
        let _ = tokio::time::timeout(grace.unwrap_or_default(), all).await;
        self.progress
            .send_modify(|progress| progress.is_over = true);
    }

    /// Waits for [`Drain::end`].
    pub(crate) async fn ended(&self) {
        self.wait_until(|progress| progress.is_over).await;
    }

    async fn wait_until(&self, condition: impl FnMut(&Progress) -> bool) {
        let mut progress = self.progress.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = progress.wait_for(condition).await;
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
        let waiter = Waiter::count(&self.progress);
        if !wait.is_zero() && self.progress.borrow().may_close_port() {
            self.data.ask(|driver| driver.expect_follower(false)).await;
        }

        let outcome = self.wait_until(|progress| progress.outcome.is_some() || progress.is_over);
        let _ = tokio::time::timeout(wait, outcome).await;
        self.open_port().await;
        drop(waiter);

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

    /// Keeps the client port open for a follower's next request. After the final report, a follower
    /// treats the closing of that port as the node's exit.
    async fn open_port(&self) {
        if let Some(mut port) = self.data.ask(|driver| driver.expect_follower(true)).await {
            // The data thread logs why it cannot listen.
            let _ = tokio::time::timeout(FOLLOWER_TIMEOUT, port.wait_for(|is_open| *is_open)).await;
        }
    }

    /// Lets the client port close, if the followers have stopped asking.
    async fn release_port(&self) {
        if self.progress.borrow().may_close_port() && self.progress.borrow().waiters == 0 {
            self.data.ask(|driver| driver.expect_follower(false)).await;
        }
    }

    /// How long the drain has taken so far, and how long it may take.
    pub(crate) fn clock(&self) -> (Duration, Duration) {
        let begun = self.progress.borrow().begun.map(|(at, _)| at);
        let since = begun.map_or(Duration::ZERO, |at| at.elapsed());
        (since, self.timeout())
    }

    /// Drains the node. If the time runs out, returns an error that lists what was left.
    pub(crate) async fn run(&self) -> Result<(), String> {
        let timeout = self.timeout();
        self.release_port().await;
        let dropped = self
            .data
            .ask(move |driver| {
                driver.leave(timeout);
                driver.read(|core| core.router().stats()).dropped
            })
            .await;

        let begun = Some((Instant::now(), dropped.unwrap_or_default()));
        self.progress.send_modify(|progress| progress.begun = begun);
        tracing::info!(
            timeout_seconds = self.timeout().as_secs_f64(),
            "draining: handing data over, and disconnecting clients last"
        );
        let in_time = tokio::time::timeout(timeout, self.wait_until_drained()).await;
        self.conclude(in_time.is_ok()).await
    }

    /// Reports the result of a drain. `is_complete` means that the drain has finished all its
    /// steps.
    async fn conclude(&self, is_complete: bool) -> Result<(), String> {
        let unread = self.data.ask(Unread::of).await.unwrap_or_default();
        let is_disk_lost = self.data.ask(Driver::update_disk_loss).await == Some(true);
        let Some(mut report) = self.report("leaving").await else {
            return Ok(());
        };

        let ending = Ending {
            is_complete,
            is_disk_lost,
            has_backlog: unread.has_backlog,
            ..self.data.ask(Ending::of).await.unwrap_or_default()
        };

        let result = match ending.judge(&mut report) {
            Verdict::Drained => Ok(()),
            Verdict::NeededDisk => Err(lost_disk_text(&report)),
            Verdict::CutShort => {
                let circumstances = self.data.ask(Circumstances::of).await;
                Err(failure_text(&report, circumstances.unwrap_or_default()))
            }
        };
        report.state = if result.is_ok() {
            "drained".into()
        } else {
            "cut_short".into()
        };
        report.waits_for.clear();
        unread.count_as_dropped(&mut report);
        report.abandoned = self.data.ask(account::abandoned).await.unwrap_or_default();
        log_result(&report);

        let outcome = Some(Arc::new(report));
        self.progress
            .send_modify(|progress| progress.outcome = outcome);
        result
    }

    /// Waits until the node can stop.
    async fn wait_until_drained(&self) {
        let Some(drained) = self.data.ask(|driver| Arc::clone(&driver.drained)).await else {
            return;
        };

        let mut logged_at = Instant::now();
        while tokio::time::timeout(FOLLOWER_TIMEOUT, drained.notified())
            .await
            .is_err()
        {
            self.release_port().await;
            if logged_at.elapsed() >= LOG_INTERVAL {
                logged_at = Instant::now();
                self.log_progress().await;
            }
        }

        if let Some(verified) = self.data.ask(Driver::verify_last_disk).await.flatten() {
            let _ = verified.await;
        }
    }

    async fn log_progress(&self) {
        let Some(report) = self.report("leaving").await else {
            return;
        };

        tracing::info!(
            waits_for = report.waits_for,
            tasks = report.tasks,
            topics = report.topics,
            undone_messages = report.undone.messages,
            unacked_messages = report.unacked.messages,
            queued_messages = report.queued.messages,
            "still draining"
        );
        log_waiting(&report, false);
        self.status.send_replace(format!(
            "Draining for {:.0} s of {:.0}: waits for {}",
            report.seconds, report.timeout_seconds, report.waits_for
        ));
    }

    /// A line for the service manager, which changes whenever the log reports the progress.
    pub(crate) fn status(&self) -> watch::Receiver<String> {
        self.status.subscribe()
    }

    /// The drain's progress and remaining work. `None` if the data thread has ended.
    pub(crate) async fn report(&self, phase: &str) -> Option<report::Drain> {
        let read = |driver: &Driver| (Remaining::of(driver), account::waits_for(driver));
        let (remaining, waits_for) = self.data.ask(read).await?;
        let progress = self.progress.borrow().clone();
        let (since, before) = progress.begun.unzip();
        let view = Arc::clone(&self.view.borrow());
        Some(report::Drain {
            node: self.name.clone(),
            state: phase.into(),
            waits_for,
            seconds: since.map_or(0.0, |since| since.elapsed().as_secs_f64()),
            timeout_seconds: self.timeout().as_secs_f64(),
            ..remaining.report(before, &view)
        })
    }
}

/// Counts a request that waits for the final report, until it is answered or cancelled.
struct Waiter<'a>(&'a watch::Sender<Progress>);

impl<'a> Waiter<'a> {
    fn count(progress: &'a watch::Sender<Progress>) -> Self {
        progress.send_modify(|progress| progress.waiters += 1);
        Self(progress)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|progress| progress.waiters -= 1);
    }
}
