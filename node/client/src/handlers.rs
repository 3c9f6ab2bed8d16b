//! Runs a handler for each task or request.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use tokio::task::JoinSet;
use tokio::time::timeout_at;

use crate::ending::Running;
use crate::jobs::{Affinity, Jobs};
use crate::link::Link;
use crate::{
    Ack, Body, Client, ErrorKind, Failure, Frames, Reply, Result, Server, Source, Task, Worker,
};

tokio::task_local! {
    static SCOPE: Scope;
}

/// What is known about the handler that is running.
#[derive(Clone, Copy)]
struct Scope {
    /// The memory address of the handler's session, which identifies its client.
    session: usize,
    deadline: Option<Instant>,
}

/// The time at which the caller stops waiting for the reply, when called from a handler of
/// [`Client::serve`]. Returns `None` in other tokio tasks, for a request without a deadline, and if
/// the node is too old to send deadlines.
pub fn deadline() -> Option<Instant> {
    SCOPE.try_with(|it| it.deadline).ok()?
}

impl Client {
    /// Runs the handler for each task, `concurrency` at a time, until [`Self::stop`].
    ///
    /// `Ok` acks the task. An error or a panic fails it. At the `time-limit` of the queue, the
    /// handler is cancelled. Cancelling this future cancels the handlers, and fails their tasks.
    pub async fn work<F>(
        &self,
        source: impl Into<Source>,
        concurrency: usize,
        handler: impl FnMut(Task) -> F,
    ) -> Result<()>
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.try_work(source, concurrency, handler).await
    }

    /// Like [`Self::work`], for a handler with an error type of its own.
    pub async fn try_work<F, E: Into<Failure> + 'static>(
        &self,
        source: impl Into<Source>,
        concurrency: usize,
        mut handler: impl FnMut(Task) -> F,
    ) -> Result<()>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
    {
        let running = self.session.begin_worker();
        let worker = Worker::open(self, &source.into(), concurrency, Affinity::Serial)?;
        let begin = |(task, ack): (Task, Ack)| {
            let job = guarded(catch_panic(|| handler(task)));
            SCOPE.scope(self.scope(None), async move {
                let outcome = tokio::select! {
                    biased;
                    outcome = job => outcome.inspect_err(|it| warn(ack.id(), it)),
                    () = ack.expired() => Err("the job has exceeded its time limit".into()),
                };
                match outcome {
                    Ok(()) => ack.done(),
                    Err(failure) => ack.fail(failure),
                }
            })
        };

        let receive = || worker.receive();
        let result = self
            .run(&worker.0, running, concurrency, receive, begin)
            .await;
        result.and(worker.close().await)
    }

    /// Replies with the result of the handler, `concurrency` at a time, until [`Self::stop`].
    ///
    /// An error or a panic fails the request, and so does cancelling this future. A handler that
    /// runs past its [`deadline`] finishes, unless the client is [`Self::cancelling_at_deadline`].
    pub async fn serve<F, B: Body + 'static>(
        &self,
        service: impl AsRef<[u8]>,
        concurrency: usize,
        handler: impl FnMut(Frames) -> F,
    ) -> Result<()>
    where
        F: Future<Output = Result<B, Failure>> + Send + 'static,
    {
        self.try_serve(service, concurrency, handler).await
    }

    /// Like [`Self::serve`], for a handler with an error type of its own.
    pub async fn try_serve<F, B: Body + 'static, E: Into<Failure> + 'static>(
        &self,
        service: impl AsRef<[u8]>,
        concurrency: usize,
        mut handler: impl FnMut(Frames) -> F,
    ) -> Result<()>
    where
        F: Future<Output = Result<B, E>> + Send + 'static,
    {
        let running = self.session.begin_worker();
        let server = Server::open(self, service.as_ref(), concurrency)?;
        let begin = |(request, reply): (Frames, Reply)| {
            let scope = self.scope(reply.deadline());
            let limit = scope.deadline.filter(|_| self.cancels_at_deadline);
            let job = guarded(SCOPE.sync_scope(scope, || catch_panic(|| handler(request))));
            SCOPE.scope(scope, async move {
                let outcome = match limit {
                    Some(limit) => timeout_at(limit.into(), job).await,
                    None => Ok(job.await),
                };
                match outcome {
                    Ok(Ok(body)) => reply.send(body),
                    Ok(Err(failure)) => {
                        warn(reply.id(), &failure);
                        reply.fail(failure);
                    }
                    Err(_) => reply.expire(),
                }
            })
        };

        let receive = || server.receive();
        let result = self
            .run(&server.0, running, concurrency, receive, begin)
            .await;
        result.and(server.close().await)
    }

    /// Runs up to `concurrency` jobs at a time, each in its own task, until `receive` ends and all
    /// jobs have finished. If the grace period ends first, abandons the remaining jobs, and fails
    /// if there were any.
    async fn run<J, R, F>(
        &self,
        link: &Link<Jobs>,
        mut running: Running,
        concurrency: usize,
        receive: impl Fn() -> R,
        mut begin: impl FnMut(J) -> F,
    ) -> Result<()>
    where
        R: Future<Output = Result<Option<J>>>,
        F: Future<Output = ()> + Send + 'static,
    {
        self.session.prepare_for_jobs();
        let mut jobs = JoinSet::new();
        let all_jobs = async {
            loop {
                while jobs.try_join_next().is_some() {}
                if jobs.len() >= concurrency {
                    jobs.join_next().await;
                }
                match receive().await {
                    Ok(Some(job)) => {
                        jobs.spawn(begin(job));
                    }
                    end if jobs.is_empty() => return end.map(drop),
                    _ => {
                        jobs.join_next().await;
                    }
                }
            }
        };
        tokio::select! {
            biased;
            result = all_jobs => return result,
            () = running.grace_over() => {}
        }

        // Abandon the jobs before the handlers are dropped, or the drop would report failures.
        match link.abandon() {
            0 => Ok(()),
            count => Err(ErrorKind::Timeout.because(format!(
                "the grace period has ended with {count} of the worker's jobs still running"
            ))),
        }
    }

    fn scope(&self, deadline: Option<Instant>) -> Scope {
        let session = Arc::as_ptr(&self.session).addr();
        Scope { session, deadline }
    }

    pub(crate) fn is_in_handler(&self) -> bool {
        SCOPE.try_with(|it| it.session) == Ok(self.scope(None).session)
    }
}

fn warn(id: &[u8], failure: &Failure) {
    let id = id.escape_ascii();
    tracing::warn!(%id, reason = failure.reason(), "a handler has failed");
}

/// Turns a panic into a failure.
async fn guarded<T, E: Into<Failure>>(
    job: Result<impl Future<Output = Result<T, E>>, Failure>,
) -> Result<T, Failure> {
    let mut job = pin!(job?);
    let step = |context: &mut Context<'_>| -> Poll<Result<T, Failure>> {
        catch_panic(|| job.as_mut().poll(context).map_err(Into::into))?
    };
    poll_fn(step).await
}

/// Runs `step`, and turns a panic into a failure.
fn catch_panic<T>(step: impl FnOnce() -> T) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(step)).map_err(|panic| {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or(panic.downcast_ref::<&str>().copied());
        format!("the handler has panicked: {}", text.unwrap_or("no message")).into()
    })
}
