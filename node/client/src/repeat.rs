//! Repeats an operation after transient errors.

use std::time::Duration;

use crate::ErrorKind::{self, Busy, NodeLost, Timeout};
use crate::client::Lane;
use crate::link::{Link, State};
use crate::requests::{Answers, Question, Requests};
use crate::{Client, Error, Frames, Result};

/// Transient errors. After them, it is safe to repeat a deduplicated or read-only operation.
pub(crate) const TRANSIENT: &[ErrorKind] = &[Busy, Timeout, NodeLost];
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

impl Client {
    pub(crate) async fn send_acked(&self, question: Question) -> Result<Frames> {
        let send = self.session.begin_send()?;
        let ack = self.ask(Lane::Acks, question, TRANSIENT).await;
        ack.inspect_err(|_| send.note_failure())
    }

    pub(crate) async fn ask(
        &self,
        lane: Lane,
        question: Question,
        retried: &[ErrorKind],
    ) -> Result<Frames> {
        let link = self.session.lane(lane);
        let attempt = || async { Answers::submit(question.clone(), link)?.next().await };
        self.repeat(link, &question, retried, attempt).await
    }

    /// Repeats an attempt after the `retried` errors, until the timeout.
    pub(crate) async fn repeat<T, F: Future<Output = Result<T>>>(
        &self,
        link: &Link<Requests>,
        question: &Question,
        retried: &[ErrorKind],
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let mut pause = FIRST_PAUSE;
        let mut last = None;
        let attempts = async {
            loop {
                match attempt().await {
                    Err(error) if self.retries && retried.contains(&error.kind()) => {
                        last = Some(error)
                    }
                    result => return result,
                }
                tokio::time::sleep(pause).await;
                // The next attempt may take effect even if it times out. Reporting the earlier
                // error would wrongly rule that out.
                last = last
                    .take()
                    .map(|it| Timeout.because(format!("no answer in time after {it}")));
                pause = MAX_PAUSE.min(2 * pause);
            }
        };

        let result = tokio::time::timeout(self.timeout, attempts).await;
        result.unwrap_or_else(|_| Err(timeout_error(&link.lock(), question, last, self.timeout)))
    }
}

/// Says why an operation has not succeeded in time. `last` is the error of an earlier attempt.
fn timeout_error(
    link: &State<Requests>,
    question: &Question,
    last: Option<Error>,
    time: Duration,
) -> Error {
    match (last, link.unreachable_reason(), link.node()) {
        (Some(last), Some(reason), _) => last.and_because(&reason),
        (Some(last), None, _) => last,
        (None, None, Some(node)) if question.queue().is_some() => Timeout.because(format!(
            "{node} has not acked the task within {time:?}: is the queue full? `zmesh queues` \
             shows it"
        )),
        _ => link.timeout_error(time),
    }
}
