//! The program's end of a worker's link: it takes jobs, and ends them.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::{Job, Jobs, unmarked};
use crate::link::{Link, Protocol, State};
use crate::{Frames, Result};

/// How long a worker that ends looks for a node that takes its outcomes.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

impl Link<Jobs> {
    /// The next job. After a stop, `None` follows the last one that the nodes have sent.
    pub(crate) async fn next_job(&self) -> Result<Option<(Job, Frames)>> {
        self.until(take_job).await
    }

    /// The same as a stream, which ends after an error.
    pub(crate) fn poll_job(&self, context: &Context<'_>) -> Poll<Option<Result<(Job, Frames)>>> {
        self.poll_until(context, |state| {
            let next = take_job(state)?.transpose();
            if let Some(Err(_)) = next
                && std::mem::replace(&mut state.protocol.is_error_streamed, true)
            {
                return Some(None);
            }
            Some(next)
        })
    }

    /// Waits until a job has exceeded its time limit.
    pub(crate) async fn expiry(&self, job: &Job) {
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

    /// Stops, and waits until the nodes have read the outcomes. Fails if one is lost meanwhile.
    pub(crate) async fn close(&self) -> Result<()> {
        let earlier_losses = {
            let mut state = self.lock();
            are_outcomes_at_risk(&mut state).then(|| state.losses.count())
        };
        self.stop();
        self.flush(FLUSH_TIMEOUT).await?;
        earlier_losses.map_or(Ok(()), |it| self.lock().losses.report(it))
    }

    /// Ends a job. `outcome` gets its latest id.
    pub(crate) fn finish(&self, job: Job, outcome: impl FnOnce(&[u8]) -> Frames) {
        let mut state = self.lock();
        let jobs = &mut state.protocol;
        let held = (!jobs.is_expired(&job)).then(|| jobs.held.remove(unmarked(&job.id)));
        let was_full = jobs.is_overbooked();
        jobs.running -= 1;
        jobs.uncount(&job);
        match held.flatten() {
            Some(held) => jobs.report(held.connection, outcome(&held.id)),
            None => jobs.report(job.connection, outcome(&job.id)),
        }
        state.fill();
        if was_full {
            state.wake();
        }
    }
}

fn are_outcomes_at_risk(state: &mut State<Jobs>) -> bool {
    let confirmed = Vec::from_iter(state.outboxes().map(|it| (it.number(), it.confirmed())));
    state.protocol.channels().any(|channel| {
        let own = confirmed.iter().find(|it| it.0 == channel.connection);
        channel.outcomes.are_at_risk(own.map_or(0, |it| it.1))
    })
}

fn take_job(state: &mut State<Jobs>) -> Option<Result<Option<(Job, Frames)>>> {
    if state.has_ended() {
        return Some(Ok(None));
    }
    if !state.protocol.has_room() {
        state.wake();
    }
    let jobs = &mut state.protocol;
    if !jobs.is_overbooked()
        && let Some((job, body)) = jobs.waiting.pop_front()
    {
        jobs.running += 1;
        jobs.waiting_bytes -= job.id.len() + body.bytes();
        if let Some(held) = jobs.held.get_mut(unmarked(&job.id)) {
            held.has_begun = true;
        }
        return Some(Ok(Some((job, body))));
    }
    let has_left = jobs.waiting.is_empty()
        && jobs.is_stopping()
        && (state.outbox.iter_mut().chain(&mut state.retired))
            .all(|it| jobs.channel(it.number()).has_left(it));
    has_left.then(|| jobs.error.clone().map_or(Ok(None), Err))
}
