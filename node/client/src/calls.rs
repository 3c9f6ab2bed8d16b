//! Requests to services.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use crate::ErrorKind::{self, Busy, NoWorker, NodeLost, Timeout, WorkerLost};
use crate::client::{Lane, check_name};
use crate::requests::{Answers, Question, Series};
use crate::{Body, Client, Error, Frames, Result};

/// The errors after which an idempotent request is repeated.
const RETRIED: &[ErrorKind] = &[Busy, Timeout, NodeLost, NoWorker, WorkerLost];

/// How much longer than the deadline a call waits, so that the node's `timeout` error can arrive.
const MARGIN: Duration = Duration::from_secs(2);

/// Options of [`Client::call_with`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct CallOptions {
    deadline: Option<Duration>,
    retries: bool,
}

impl CallOptions {
    /// Overrides the service's deadline, from 10 ms up to the `max-deadline` of its rule. The call
    /// waits this long even if the client's timeout is shorter.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Repeats the request like [`Client::call_with_retry`]. Each attempt has the whole deadline.
    pub fn retry(mut self) -> Self {
        self.retries = true;
        self
    }
}

impl Client {
    /// Sends a request, which is executed at most once, and returns the reply. No worker starts the
    /// request after the timeout, or after this future is dropped.
    pub async fn call(&self, service: impl AsRef<[u8]>, body: impl Body) -> Result<Frames> {
        // Without the loop of `ask`, the future is much smaller, and the request needs no clone.
        let link = self.session.lane(Lane::Calls);
        let mut answers = Answers::submit(self.request(service.as_ref(), body)?, link)?;
        let reply = tokio::time::timeout(self.timeout, answers.next()).await;
        reply.unwrap_or_else(|_| Err(link.lock().timeout_error(self.timeout)))
    }

    /// Like [`Self::call`], but repeats the request after a lost node or worker, `no_worker`,
    /// `busy` and `timeout`. The request must therefore be idempotent.
    pub async fn call_with_retry(
        &self,
        service: impl AsRef<[u8]>,
        body: impl Body,
    ) -> Result<Frames> {
        let question = self.request(service.as_ref(), body)?;
        self.ask(Lane::Calls, question, RETRIED).await
    }

    /// Like [`Self::call`], with a deadline or retries.
    pub async fn call_with(
        &self,
        service: impl AsRef<[u8]>,
        body: impl Body,
        options: &CallOptions,
    ) -> Result<Frames> {
        let service = service.as_ref();
        let retried = if options.retries { RETRIED } else { &[] };
        let Some(deadline) = options.deadline else {
            let question = self.request(service, body)?;
            return self.ask(Lane::Calls, question, retried).await;
        };
        check_name(service)?;
        let arguments = (service, deadline.as_millis().to_string());
        let question = Question::request(("$zmesh.request-within", "", arguments, body));
        let client = self.with_timeout(self.timeout.max(deadline.saturating_add(MARGIN)));
        let question = question.within(client.timeout).needing("a deadline");
        let reply_future = client.ask(Lane::Calls, question, retried);
        Ok(reply_future.await.map_err(Error::with_request_id)?.skip(2))
    }

    /// Sends a request to every worker of a service.
    pub fn call_all(&self, service: impl AsRef<[u8]>, body: impl Body) -> Result<Replies> {
        let question = Question::request_to_all(("$zmesh.request-all", "", service.as_ref(), body));
        let answers = Answers::submit(question, self.session.lane(Lane::Calls))?;
        Ok(Replies {
            series: Series::new(answers, self.timeout),
            asked: None,
        })
    }

    /// Builds a request in the form whose errors carry the id that the mesh has assigned to it.
    fn request(&self, service: &[u8], body: impl Body) -> Result<Question> {
        check_name(service)?;
        Ok(Question::request(("", service, body)).within(self.timeout))
    }
}

/// The replies to [`Client::call_all`], also as a `Stream`.
#[derive(Debug)]
#[must_use = "dropping it withdraws the request"]
pub struct Replies {
    series: Series,
    asked: Option<u64>,
}

impl Replies {
    /// The reply or the error of the next worker. If the call fails as a whole, that error is the
    /// last item.
    pub async fn next(&mut self) -> Option<Result<Frames>> {
        self.series.restart_timer();
        poll_fn(|context| self.poll_reply(context)).await
    }

    /// How many workers were asked. `None` before the end of the replies, and if the call has
    /// failed as a whole.
    pub fn asked(&self) -> Option<u64> {
        self.asked
    }

    fn poll_reply(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frames>>> {
        Poll::Ready(match ready!(self.series.poll_next(context)) {
            Some(Ok(it)) if it.at(0) == b"$zmesh.reply" => Some(Ok(it.skip(2))),
            Some(Ok(it)) if it.at(0) == b"$zmesh.no-reply" => Some(Err(Error::of(&it.skip(1)))),
            Some(Ok(end)) => {
                self.series.end();
                self.asked = Some(end.number(3));
                None
            }
            end => end,
        })
    }
}

impl futures_core::Stream for Replies {
    type Item = Result<Frames>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_reply(context)
    }
}
