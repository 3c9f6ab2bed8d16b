//! Stops and closes a client, and tracks the work that a close waits for.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::client::{Lane, Session};
use crate::link::Phase;
use crate::{Client, Error, ErrorKind, Result};

#[derive(Debug, Default)]
pub(crate) struct Ending {
    /// The time at which running jobs are aborted. Each running `work` and `serve` has a receiver.
    grace: watch::Sender<Option<Instant>>,
    /// The numbers of acked sends that are in progress, and that have failed during a close.
    open_sends: AtomicUsize,
    failed_sends: AtomicUsize,
}

/// Makes a close wait for a running `work` or `serve`.
pub(crate) struct Running(watch::Receiver<Option<Instant>>);

impl Running {
    /// Waits until the grace period of a stop has passed.
    pub(crate) async fn grace_over(&mut self) {
        loop {
            let end = *self.0.borrow_and_update();
            tokio::select! {
                () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => return,
                // This cannot fail, because the worker's client keeps the sender alive.
                _ = self.0.changed() => {}
            }
        }
    }
}

/// Makes a close wait for an acked send.
pub(crate) struct OpenSend<'a>(&'a Session);

impl OpenSend<'_> {
    pub(crate) fn note_failure(&self) {
        if self.0.nodes.phase() >= Phase::Closing {
            self.0.ending.failed_sends.fetch_add(1, SeqCst);
        }
    }
}

impl Drop for OpenSend<'_> {
    fn drop(&mut self) {
        self.0.ending.open_sends.fetch_sub(1, SeqCst);
    }
}

impl Session {
    pub(crate) fn begin_worker(&self) -> Running {
        Running(self.ending.grace.subscribe())
    }

    /// Registers an acked send. Fails during a close, because a busy sender could otherwise delay
    /// the close forever.
    pub(crate) fn begin_send(&self) -> Result<OpenSend<'_>> {
        self.ending.open_sends.fetch_add(1, SeqCst);
        let send = OpenSend(self);
        if self.nodes.phase() >= Phase::Closing {
            Err(Error::closed())
        } else {
            Ok(send)
        }
    }

    /// Waits for the open acked sends. An ack counts even if the program has not read it yet.
    async fn finish_sends(&self, time: Duration) -> Result<()> {
        let Some(link) = self.opened_lane(Lane::Acks) else {
            return Ok(());
        };
        let open = || self.ending.open_sends.load(SeqCst);
        let all_acked = link.wait_until(|it| it.protocol.has_only_acks(open()).then_some(()));
        let is_late = timeout(time, all_acked).await.is_err();

        let unacked = open().saturating_sub(link.lock().protocol.count_acks());
        let mut left = self.ending.failed_sends.swap(0, SeqCst);
        if is_late {
            left += unacked;
        }
        if left == 0 {
            return Ok(());
        }
        let sends = if left == 1 { "send" } else { "sends" };
        let status = self.nodes.health.status();
        let reason = if status.is_ready() {
            "`zmesh check` shows what holds them up"
        } else {
            status.reason()
        };
        Err(ErrorKind::Timeout.because(format!(
            "the client has closed with {left} acked {sends} left, which may be lost ({reason})"
        )))
    }
}

impl Client {
    /// Makes all workers finish the jobs that they have received, and then return. Workers that
    /// start later return at once.
    pub fn stop(&self) {
        self.session.nodes.advance(Phase::Stopped);
    }

    /// Like [`Self::stop`], but cancels the handlers that still run after the grace period. Their
    /// [`Self::work`] or [`Self::serve`] then fails, and the mesh counts a lost worker.
    pub fn stop_within(&self, grace: Duration) {
        self.stop();
        let end = Instant::now().checked_add(grace);
        let earliest = |it: &mut Option<Instant>| *it = it.iter().copied().chain(end).min();
        self.session.ending.grace.send_modify(earliest);
    }

    /// Stops the client, waits for [`Self::work`] and [`Self::serve`], and then for the acked sends
    /// in progress. Finally, it closes the connections of all clones.
    ///
    /// Fails if an acked send remains unfinished or fails during the close. Also fails if the
    /// messages of any sender or the last acks of a worker may not have arrived. The timeout starts
    /// when the handlers have ended.
    pub async fn close(&self) -> Result<()> {
        if self.is_in_handler() {
            let text = "a handler cannot wait for its own worker: call `stop` instead of `close`";
            return Err(ErrorKind::BadRequest.because(text));
        }
        let session = &self.session;
        self.stop();
        session.ending.grace.closed().await;

        let begin = Instant::now();
        let sent = match session.nodes.phase() {
            Phase::Closed => Ok(()),
            _ => {
                session.nodes.advance(Phase::Closing);
                session.finish_sends(self.timeout).await
            }
        };

        session.nodes.health.close();
        session.nodes.advance(Phase::Closed);
        let time = self.timeout.saturating_sub(begin.elapsed());
        let ended = timeout(time, session.nodes.ended()).await;
        let text = "no node has confirmed the last messages and acks in time: check the nodes";
        sent.and(ended.unwrap_or_else(|_| Err(ErrorKind::Timeout.because(text))))
    }
}
