//! Workers of services.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use crate::jobs::{Affinity, EXPIRED, FAIL_REQUEST, Job, Jobs, Registration};
use crate::link::Link;
use crate::{Body, Client, Failure, Frames, Result};

impl Client {
    /// Connects a worker that takes up to `credit` requests at a time. To run a handler for each
    /// request, use [`Self::serve`].
    pub async fn server(&self, service: impl AsRef<[u8]>, credit: usize) -> Result<Server> {
        let server = Server::open(self, service.as_ref(), credit)?;
        server.0.connected(self.timeout).await?;
        Ok(server)
    }
}

/// Receives the requests of a service, also as a `Stream`. Dropping it is like [`Self::close`],
/// without waiting.
#[derive(Debug)]
pub struct Server(pub(crate) Arc<Link<Jobs>>);

impl Server {
    pub(crate) fn open(client: &Client, service: &[u8], credit: usize) -> Result<Self> {
        let registration = Registration {
            joining: vec![Frames::new(("$zmesh.serve", service))],
            affinity: Affinity::None,
            is_service: true,
            is_group: false,
            leaving: vec![Frames::new(("$zmesh.unserve", service))],
            credit,
            reports_progress: false,
        };
        Jobs::open(client, registration).map(Self)
    }

    /// The body of the next request, or `None` after a stop. Cancelling the future loses no
    /// request. Fails if the node refuses the worker.
    pub async fn receive(&self) -> Result<Option<(Frames, Reply)>> {
        Ok(self
            .0
            .next_job()
            .await?
            .map(|(job, body)| self.hand_out(job, body)))
    }

    fn hand_out(&self, job: Job, body: Frames) -> (Frames, Reply) {
        let link = Arc::clone(&self.0);
        let job = Some(job);
        (body, Reply { link, job })
    }

    /// Asks for no more requests. [`Self::receive`] still returns those that are on their way.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// Stops the worker, and waits up to 10 s until a node has read the replies so far. Fails if
    /// the connection breaks first.
    pub async fn close(self) -> Result<()> {
        self.0.close().await
    }
}

impl futures_core::Stream for Server {
    type Item = Result<(Frames, Reply)>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0
            .poll_job(context)
            .map_ok(|(job, body)| self.hand_out(job, body))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Answers a request. Dropping it fails the request.
#[derive(Debug)]
#[must_use = "dropping it fails the request"]
pub struct Reply {
    link: Arc<Link<Jobs>>,
    job: Option<Job>,
}

impl Reply {
    /// The id of the request.
    pub fn id(&self) -> &[u8] {
        self.job.as_ref().map_or(&[], |it| &it.id)
    }

    /// When the caller stops waiting. It is `None` if the request has no deadline, or if its node
    /// is too old to tell.
    pub fn deadline(&self) -> Option<Instant> {
        Some(self.job.as_ref()?.deadline?.into_std())
    }

    /// Abandons the request, because its deadline has passed.
    pub(crate) fn expire(mut self) {
        self.finish(|id| Frames::new([EXPIRED, id]));
    }

    /// Replies. If the body is over the limits of the node, the request fails.
    pub fn send(mut self, body: impl Body) {
        self.finish(|id| Frames::new((id, body)));
    }

    /// Gives the requester the error `failed`.
    pub fn fail(mut self, failure: impl Into<Failure>) {
        let failure = failure.into();
        self.finish(|id| Frames::new((FAIL_REQUEST, id, failure.reason())));
    }

    fn finish(&mut self, outcome: impl FnOnce(&[u8]) -> Frames) {
        if let Some(job) = self.job.take() {
            self.link.finish(job, outcome);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.finish(|id| Frames::new((FAIL_REQUEST, id, "the worker has dropped the request")));
    }
}
