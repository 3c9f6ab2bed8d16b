//! Workers of queues and groups.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::jobs::{
    Affinity, DONE, FAILED, Job, Jobs, REJECT, RETRY, Registration, strip_redelivery_mark,
};
use crate::link::{Link, Protocol};
use crate::{Body, Client, Frames, Result};

/// Nodes truncate a longer reason.
const MAX_REASON_BYTES: usize = 1024;
/// The longest delay that nodes accept.
const MAX_DELAY: Duration = Duration::from_secs(366 * 86_400);

/// Where tasks come from. A queue name converts into a `Source`.
#[derive(Clone, Debug)]
pub struct Source {
    /// The queue, or the prefixes of the group.
    names: Vec<Vec<u8>>,
    group: Option<Vec<u8>>,
    is_sticky: bool,
}

impl<T: AsRef<[u8]>> From<T> for Source {
    fn from(queue: T) -> Self {
        Self {
            names: vec![queue.as_ref().to_vec()],
            group: None,
            is_sticky: false,
        }
    }
}

impl Source {
    /// The messages of these prefixes, shared within a group. Each body is `[topic, frames…]`.
    pub fn group(
        prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>,
        group: impl AsRef<[u8]>,
    ) -> Self {
        Self {
            names: prefixes
                .into_iter()
                .map(|it| it.as_ref().to_vec())
                .collect(),
            group: Some(group.as_ref().to_vec()),
            is_sticky: false,
        }
    }

    /// Like [`Self::group`], but the messages of a topic go to the same member, in order.
    /// [`Client::work`] runs one message of a topic at a time, also after a failure. A loop over
    /// [`Client::worker`] receives several at a time, and must keep their order itself.
    pub fn sticky_group(
        prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>,
        group: impl AsRef<[u8]>,
    ) -> Self {
        Self {
            is_sticky: true,
            ..Self::group(prefixes, group)
        }
    }

    /// `affinity` applies if the group is sticky.
    fn registration(&self, credit: usize, affinity: Affinity) -> Registration {
        let (join, leave) = match self.group {
            Some(_) => ("$zmesh.subscribe", "$zmesh.unsubscribe"),
            None => ("$zmesh.work", "$zmesh.unwork"),
        };
        let subjects = || self.names.iter().map(|name| (name, &self.group));
        Registration {
            joining: subjects().map(|it| Frames::new((join, it))).collect(),
            affinity: if self.is_sticky {
                affinity
            } else {
                Affinity::None
            },
            is_service: false,
            is_group: self.group.is_some(),
            leaving: subjects().map(|it| Frames::new((leave, it))).collect(),
            credit,
            reports_progress: true,
        }
    }
}

/// A task of a queue, or a message of a group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Task {
    /// The task's id, which is the same in every delivery.
    pub id: String,
    /// The frames that were pushed.
    pub body: Frames,
    /// Whether a worker may have had it before.
    pub redelivered: bool,
    delivery: u32,
}

impl Task {
    /// Builds a first delivery, for testing a handler.
    pub fn new(id: impl Into<String>, body: impl Body) -> Self {
        Self {
            id: id.into(),
            body: Frames::new(body),
            redelivered: false,
            delivery: 1,
        }
    }

    /// The same task as a later delivery, for testing a handler.
    #[must_use]
    pub fn with_delivery(self, delivery: u32) -> Self {
        Self {
            redelivered: delivery > 1,
            delivery: delivery.max(1),
            ..self
        }
    }

    /// The number of this delivery, starting at 1. Numbers can be skipped, because a delivery that
    /// may have happened during a fault also counts.
    pub fn delivery(&self) -> u32 {
        self.delivery
    }

    fn from_marked_id(marked: &[u8], body: Frames) -> Self {
        let (id, mark) = marked.split_at(strip_redelivery_mark(marked).len());
        let number = |mark| str::from_utf8(mark).ok()?.parse::<u32>().ok();
        let earlier = mark.get(1..).map_or(0, |it| number(it).unwrap_or(1));
        Self {
            id: String::from_utf8_lossy(id).into(),
            body,
            redelivered: !mark.is_empty(),
            delivery: earlier.saturating_add(1),
        }
    }
}

/// Why a task or request has failed. Any error or text converts to it, so `?` works in handlers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    command: &'static [u8],
    delay: Option<Duration>,
    reason: String,
}

impl<T: Display> From<T> for Failure {
    fn from(reason: T) -> Self {
        let mut reason = format!("{reason:#}");
        let end = (0..=MAX_REASON_BYTES).rfind(|it| reason.is_char_boundary(*it));
        reason.truncate(end.unwrap_or(0));
        Self {
            command: FAILED,
            delay: None,
            reason,
        }
    }
}

impl Failure {
    /// The task can never be done, and becomes a dead letter at once.
    pub fn reject(reason: impl Display) -> Self {
        Self {
            command: REJECT,
            ..reason.into()
        }
    }

    /// The attempt has failed, and the task is redelivered after this time, at most 366 days.
    pub fn retry(after: Duration, reason: impl Display) -> Self {
        Self {
            command: RETRY,
            delay: Some(after.min(MAX_DELAY)),
            ..reason.into()
        }
    }

    /// The reason, cut to 1024 bytes.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// A copy of the reason.
    #[allow(
        clippy::inherent_to_string,
        reason = "`Display` would conflict with the conversion from any error"
    )]
    pub fn to_string(&self) -> String {
        self.reason.clone()
    }

    /// Whether this failure comes from [`Self::reject`].
    pub fn is_rejection(&self) -> bool {
        self.command == REJECT
    }

    /// The time given to [`Self::retry`].
    pub fn delay(&self) -> Option<Duration> {
        self.delay
    }
}

impl Client {
    /// Connects a worker that takes up to `credit` tasks at a time. To run a handler for each task,
    /// use [`Self::work`].
    pub async fn worker(&self, source: impl Into<Source>, credit: usize) -> Result<Worker> {
        let worker = Worker::open(self, &source.into(), credit, Affinity::Sticky)?;
        worker.0.connected(self.timeout).await?;
        Ok(worker)
    }
}

/// Receives tasks, also as a `Stream`. Dropping it is like [`Self::close`], without waiting.
#[derive(Debug)]
pub struct Worker(pub(crate) Arc<Link<Jobs>>);

impl Worker {
    pub(crate) fn open(
        client: &Client,
        source: &Source,
        credit: usize,
        affinity: Affinity,
    ) -> Result<Self> {
        if source.names.is_empty() {
            let text = "a group needs a prefix: \"\" matches all topics";
            return Err(crate::ErrorKind::BadRequest.because(text));
        }
        Jobs::open(client, source.registration(credit, affinity)).map(Self)
    }

    /// Sends no progress reports, so a task goes to another worker after the `time` of its queue.
    #[must_use]
    pub fn without_progress_reports(self) -> Self {
        self.0.lock().protocol.set_progress_reports(false);
        self
    }

    /// The next task, or `None` after a stop. Cancelling the future loses no task. Fails if the
    /// node refuses the worker.
    pub async fn receive(&self) -> Result<Option<(Task, Ack)>> {
        Ok(self
            .0
            .next_job()
            .await?
            .map(|(job, body)| self.hand_out(job, body)))
    }

    fn hand_out(&self, job: Job, body: Frames) -> (Task, Ack) {
        let task = Task::from_marked_id(&job.id, body);
        let link = Arc::clone(&self.0);
        let job = Some(job);
        (task, Ack { link, job })
    }

    /// Asks for no more tasks. [`Self::receive`] still returns those that are on their way.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// Waits, without a timeout, until the acks so far have been handed to a connection.
    pub async fn sent(&self) {
        self.0
            .wait_until(|it| (!it.protocol.has_unsent() || it.has_ended()).then_some(()))
            .await;
    }

    /// Stops the worker, and waits up to 10 s until a node has read the acks so far. Tasks that
    /// were not received go to other workers when the last [`Ack`] is dropped. If the connection
    /// breaks first, acks are resent to the next node, but an unread failure report makes this
    /// fail.
    pub async fn close(self) -> Result<()> {
        self.0.close().await
    }
}

impl futures_core::Stream for Worker {
    type Item = Result<(Task, Ack)>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0
            .poll_job(context)
            .map_ok(|(job, body)| self.hand_out(job, body))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Reports the outcome of a task. Until then, the client reports progress. Dropping the `Ack` fails
/// the task.
#[derive(Debug)]
#[must_use = "dropping it fails the task"]
pub struct Ack {
    link: Arc<Link<Jobs>>,
    job: Option<Job>,
}

impl Ack {
    /// The id of this delivery: the task's id, plus any redelivery mark.
    pub fn id(&self) -> &[u8] {
        self.job.as_ref().map_or(&[], |it| &it.id)
    }

    /// The task is done.
    pub fn done(mut self) {
        self.finish(|id| Frames::new([DONE, id]));
    }

    /// The attempt has failed.
    pub fn fail(mut self, failure: impl Into<Failure>) {
        let failure = failure.into();
        let delay = failure.delay.map(|it| it.as_millis().to_string());
        self.finish(|id| Frames::new((failure.command, id, delay, failure.reason)));
    }

    /// Waits until the task has exceeded the `time-limit` of its queue.
    pub async fn expired(&self) {
        let job = self.job.as_ref().expect("only its end takes the job");
        self.link.wait_for_expiry(job).await;
    }

    fn finish(&mut self, outcome: impl FnOnce(&[u8]) -> Frames) {
        if let Some(job) = self.job.take() {
            self.link.finish(job, outcome);
        }
    }
}

impl Drop for Ack {
    fn drop(&mut self) {
        self.finish(|id| Frames::new((FAILED, id, "the worker has dropped the task")));
    }
}
