//! Runs a handler for each task or request.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::task::JoinSet;

use crate::{Ack, Body, Client, Failure, Frames, Reply, Result, Server, Source, Task, Worker};

tokio::task_local! {
    /// The address of the session whose handler is running.
    static SESSION: usize;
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
        let running = self.session.workers.subscribe();
        let worker = Worker::open(self, &source.into(), concurrency)?;
        let begin = |(task, ack): (Task, Ack)| {
            let job = guarded(catch(|| handler(task)));
            async move {
                let outcome = tokio::select! {
                    biased;
                    outcome = job => outcome,
                    () = ack.expired() => Err("the job has exceeded its time limit".into()),
                };
                match outcome {
                    Ok(()) => ack.done(),
                    Err(failure) => ack.fail(failure),
                }
            }
        };
        let ran = self.run(concurrency, || worker.receive(), begin).await;
        drop(running);
        ran.and(worker.close().await)
    }

    /// Replies with the result of the handler, `concurrency` at a time, until [`Self::stop`].
    ///
    /// An error or a panic fails the request, and so does cancelling this future.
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
        let running = self.session.workers.subscribe();
        let server = Server::open(self, service.as_ref(), concurrency)?;
        let begin = |(request, reply): (Frames, Reply)| {
            let job = guarded(catch(|| handler(request)));
            async move {
                match job.await {
                    Ok(body) => reply.send(body),
                    Err(failure) => reply.fail(failure),
                }
            }
        };
        let ran = self.run(concurrency, || server.receive(), begin).await;
        drop(running);
        ran.and(server.close().await)
    }

    async fn run<J, R, F>(
        &self,
        concurrency: usize,
        receive: impl Fn() -> R,
        mut begin: impl FnMut(J) -> F,
    ) -> Result<()>
    where
        R: Future<Output = Result<Option<J>>>,
        F: Future<Output = ()> + Send + 'static,
    {
        self.session.prepare_for_jobs();
        let (mut running, session) = (JoinSet::new(), Arc::as_ptr(&self.session).addr());
        loop {
            while running.try_join_next().is_some() {}
            if running.len() >= concurrency {
                running.join_next().await;
            }
            match receive().await {
                Ok(Some(job)) => drop(running.spawn(SESSION.scope(session, begin(job)))),
                end if running.is_empty() => return end.map(drop),
                _ => drop(running.join_next().await),
            }
        }
    }

    pub(crate) fn is_in_handler(&self) -> bool {
        SESSION.try_with(|it| *it) == Ok(Arc::as_ptr(&self.session).addr())
    }
}

/// Turns a panic into a failure, and logs failures.
async fn guarded<T, E: Into<Failure>>(
    job: Result<impl Future<Output = Result<T, E>>, Failure>,
) -> Result<T, Failure> {
    let mut job = pin!(job?);
    let step = |context: &mut Context<'_>| -> Poll<Result<T, Failure>> {
        catch(|| job.as_mut().poll(context).map_err(Into::into))?
    };
    let outcome = poll_fn(step).await;
    outcome.inspect_err(|it| tracing::warn!(reason = it.reason(), "a handler has failed"))
}

fn catch<T>(step: impl FnOnce() -> T) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(step)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied());
        format!("the handler has panicked: {}", text.unwrap_or("no message")).into()
    })
}
