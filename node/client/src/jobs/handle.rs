//! The program's end of a worker's link: it takes jobs, and ends them.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::deadlines::has_passed;
use super::{Affinity, EXPIRED, Job, Jobs, strip_redelivery_mark};
use crate::link::{Link, Protocol, State, unconfirmed};
use crate::{ErrorKind, Frames, Result};

/// How long a closing worker tries to deliver its outcomes to a node.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

impl Link<Jobs> {
    /// The next job. After a stop, returns the jobs that the nodes have already sent, then `None`.
    pub(crate) async fn next_job(&self) -> Result<Option<(Job, Frames)>> {
        self.wait_until(take_job).await
    }

    /// The stream form of [`Self::next_job`]. The stream ends after an error.
    pub(crate) fn poll_job(&self, context: &Context<'_>) -> Poll<Option<Result<(Job, Frames)>>> {
        self.poll_until(context, |state| {
            let next = take_job(state)?.transpose();
            if let Some(Err(_)) = next {
                if state.protocol.is_error_streamed {
                    return Some(None);
                }
                state.protocol.is_error_streamed = true;
            }
            Some(next)
        })
    }

    /// Waits until a job has exceeded its time limit.
    pub(crate) async fn wait_for_expiry(&self, job: &Job) {
        let expiries = Arc::clone(&self.lock().protocol.expiries);
        loop {
            let expired = expiries.notified();
            if self.lock().protocol.is_expired(job) {
                return;
            }
            expired.await;
        }
    }

    pub(crate) fn stop(&self) {
        let mut state = self.lock();
        state.protocol.is_stopped = true;
        state.fill();
        state.wake();
    }

    /// Abandons all unfinished jobs without reporting outcomes. The link ends once the earlier
    /// outcomes are sent. Returns how many jobs were running.
    pub(crate) fn abandon(&self) -> usize {
        let mut state = self.lock();
        state.protocol.is_abandoned = true;
        state.end();
        state.protocol.running
    }

    /// Stops the worker, and waits until the nodes have read its outcomes. Fails if an outcome is
    /// lost meanwhile.
    pub(crate) async fn close(&self) -> Result<()> {
        let earlier_losses = {
            let mut state = self.lock();
            are_outcomes_at_risk(&mut state).then(|| state.losses.count())
        };
        self.stop();
        if let Err(error) = self.flush(FLUSH_TIMEOUT).await {
            return Err(match error.kind() {
                ErrorKind::Closed => unconfirmed(),
                _ => error,
            });
        }
        match earlier_losses {
            Some(known) => self.lock().losses.report(known),
            None => Ok(()),
        }
    }

    /// Ends a job. `outcome` builds the report from the job's latest id.
    pub(crate) fn finish(&self, job: Job, outcome: impl FnOnce(&[u8]) -> Frames) {
        let mut state = self.lock();
        let jobs = &mut state.protocol;
        if jobs.is_abandoned {
            return;
        }

        let held = if jobs.is_expired(&job) {
            None
        } else {
            jobs.held.remove(strip_redelivery_mark(&job.id))
        };
        let was_full = jobs.is_overbooked();
        jobs.running -= 1;
        jobs.decrement_open(&job);

        let frees_topic = jobs.topics.end(&job) && !jobs.waiting.is_empty();
        match held {
            Some(held) => {
                if has_passed(held.deadline) {
                    jobs.overruns.count += 1;
                }
                jobs.report(held.connection, outcome(&held.id));
            }
            None => jobs.report(job.connection, outcome(&job.id)),
        }

        state.fill();
        if was_full || frees_topic {
            state.wake();
        }
    }
}

impl Jobs {
    fn next_waiting(&mut self) -> Option<(Job, Frames)> {
        if self.is_overbooked() {
            return None;
        }
        let next = self
            .waiting
            .iter()
            .position(|(_, body)| self.topics.admits(body))?;
        let (job, body) = self.waiting.remove(next)?;
        self.waiting_bytes -= job.id.len() + body.bytes();
        Some((job, body))
    }

    fn begin_job(&mut self, mut job: Job, body: Frames) -> (Job, Frames) {
        self.running += 1;
        if let Some(held) = self.held.get_mut(strip_redelivery_mark(&job.id)) {
            held.has_begun = true;
        }
        if self.registration.affinity == Affinity::Serial {
            self.topics.begin(&mut job, &body);
        }
        (job, body)
    }

    /// Ends a request whose caller no longer waits.
    fn skip(&mut self, job: &Job) {
        self.held.remove(strip_redelivery_mark(&job.id));
        self.decrement_open(job);
        self.report(job.connection, Frames::new([EXPIRED, &job.id]));
    }
}

fn are_outcomes_at_risk(state: &mut State<Jobs>) -> bool {
    let confirmed: Vec<_> = state
        .outboxes()
        .map(|it| (it.number(), it.confirmed()))
        .collect();
    state.protocol.channels().any(|channel| {
        let own = confirmed
            .iter()
            .find(|(connection, _)| *connection == channel.connection);
        channel
            .outcomes
            .are_at_risk(own.map_or(0, |(_, count)| *count))
    })
}

/// Takes the next waiting job, and skips those whose deadline has passed. Returns `None` if the
/// caller must wait, and `Some(Ok(None))` if the worker has ended without an error.
fn take_job(state: &mut State<Jobs>) -> Option<Result<Option<(Job, Frames)>>> {
    if state.has_ended() {
        return Some(Ok(None));
    }
    if !state.protocol.has_room() {
        state.wake();
    }
    while let Some((job, body)) = state.protocol.next_waiting() {
        if !has_passed(job.deadline) {
            return Some(Ok(Some(state.protocol.begin_job(job, body))));
        }
        state.protocol.skip(&job);
        state.fill();
    }

    let jobs = &mut state.protocol;
    if !jobs.waiting.is_empty() || !jobs.is_stopping() {
        return None;
    }

    let mut outboxes = state.outbox.iter_mut().chain(&mut state.retired);
    let has_left = outboxes.all(|outbox| jobs.channel(outbox.number()).has_left(outbox));
    if !has_left {
        return None;
    }

    match &jobs.error {
        Some(error) => Some(Err(error.clone())),
        None => Some(Ok(None)),
    }
}
