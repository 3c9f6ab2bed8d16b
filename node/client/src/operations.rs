//! The operations that wait for an answer: acked messages, calls and gets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::ErrorKind::{self, Busy, NoWorker, NodeLost, Timeout, WorkerLost};
use crate::client::{Lane, check_name};
use crate::link::Link;
use crate::requests::{Answers, Question, Requests, digest};
use crate::{Body, Client, Error, Frames, Message, Result};

/// After these errors, it is safe to repeat what is deduplicated or changes nothing.
const PASSING: &[ErrorKind] = &[Busy, Timeout, NodeLost];
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Options of [`Client::push_with`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct PushOptions {
    id: Option<Vec<u8>>,
    after: Option<Duration>,
}

impl PushOptions {
    /// Within 120 s, a client of the same name adds no second task with this id to the queue.
    pub fn id(mut self, id: impl AsRef<[u8]>) -> Self {
        self.id = Some(id.as_ref().to_vec());
        self
    }

    /// No worker gets the task for this time, at most 366 days.
    pub fn after(mut self, delay: Duration) -> Self {
        self.after = Some(delay);
        self
    }
}

impl Client {
    /// Publishes with an ack. Returns the number of nodes and groups that have the message.
    pub async fn publish(&self, topic: impl AsRef<[u8]>, body: impl Body) -> Result<u64> {
        self.publish_as(None, topic.as_ref(), body).await
    }

    /// Like [`Self::publish`]. Within 120 s, a client of the same name publishes each id on this
    /// topic only once.
    pub async fn publish_with_id(
        &self,
        topic: impl AsRef<[u8]>,
        body: impl Body,
        id: impl AsRef<[u8]>,
    ) -> Result<u64> {
        self.publish_as(Some(id.as_ref()), topic.as_ref(), body)
            .await
    }

    async fn publish_as(&self, id: Option<&[u8]>, topic: &[u8], body: impl Body) -> Result<u64> {
        let question = self.question("$zmesh.publish", id, topic, body);
        Ok(self.ask(Lane::Acks, question, PASSING).await?.number(2))
    }

    fn question(&self, command: &str, id: Option<&[u8]>, name: &[u8], rest: impl Body) -> Question {
        let id = match id {
            Some(id) if self.has_plain_ids => {
                return Question::with_plain_id(command, id, (name, rest));
            }
            // An answer names only the id, so the same id must differ between topics and queues.
            Some(id) => digest(&[command.trim_end_matches("-later").as_bytes(), name, id]),
            None => self.session.new_id(),
        };
        Question::with_id(command, id, (name, rest))
    }

    /// Adds a task to a queue, and returns when it is committed.
    pub async fn push(&self, queue: impl AsRef<[u8]>, body: impl Body) -> Result<()> {
        self.push_with(queue, body, &PushOptions::default()).await
    }

    /// Like [`Self::push`], with an id or a delay.
    pub async fn push_with(
        &self,
        queue: impl AsRef<[u8]>,
        body: impl Body,
        options: &PushOptions,
    ) -> Result<()> {
        let command = options.after.map_or("$zmesh.push", |_| "$zmesh.push-later");
        let delay = options.after.map(|it| it.as_millis().to_string());
        let question = self.question(
            command,
            options.id.as_deref(),
            queue.as_ref(),
            (delay, body),
        );
        self.ask(Lane::Acks, question, PASSING).await.map(drop)
    }

    /// Sends a request once, and returns the reply.
    pub async fn call(&self, service: impl AsRef<[u8]>, body: impl Body) -> Result<Frames> {
        self.ask(Lane::Calls, request(service.as_ref(), body)?, &[])
            .await
    }

    /// Like [`Self::call`], but repeats the request after a lost node or worker, `no_worker`,
    /// `busy` and `timeout`. So it must be idempotent.
    pub async fn call_with_retry(
        &self,
        service: impl AsRef<[u8]>,
        body: impl Body,
    ) -> Result<Frames> {
        let passing = &[Busy, Timeout, NodeLost, NoWorker, WorkerLost];
        self.ask(Lane::Calls, request(service.as_ref(), body)?, passing)
            .await
    }

    /// Asks every worker of a service.
    pub fn call_all(&self, service: impl AsRef<[u8]>, body: impl Body) -> Result<Replies> {
        let question = Question::once(("$zmesh.request-all", "", service.as_ref(), body));
        Ok(Replies {
            answers: Some(Answers::to(question, self.session.lane(Lane::Calls))?),
            timeout: self.timeout,
            asked: None,
        })
    }

    /// The last value of each topic with this prefix.
    pub async fn get(&self, prefix: impl AsRef<[u8]>) -> Result<BTreeMap<Vec<u8>, Frames>> {
        let question = Question::once(("$zmesh.get", prefix.as_ref()));
        let link = self.session.lane(Lane::Gets);
        let attempt = || async {
            let _turn = self.session.gets.acquire().await;
            let (mut answers, mut values) = (Answers::to(question.clone(), link)?, BTreeMap::new());
            while let Some(message) = value(answers.next().await?) {
                values.extend([topic_and_value(message)]);
            }
            Ok(values)
        };
        self.repeat(link, PASSING, attempt).await
    }

    /// All kept messages of the topics with this prefix, one at a time and without a retry.
    pub fn kept(&self, prefix: impl AsRef<[u8]>) -> Result<Kept> {
        let link = Arc::new(Link::open(self.dialer("DEALER"), Requests::streaming()));
        let question = Question::once(("$zmesh.get", prefix.as_ref()));
        Ok(Kept {
            answers: Some(Answers::to(question, &link)?),
            timeout: self.timeout,
        })
    }

    async fn ask(&self, lane: Lane, question: Question, passing: &[ErrorKind]) -> Result<Frames> {
        let link = self.session.lane(lane);
        let attempt = || async { Answers::to(question.clone(), link)?.next().await };
        self.repeat(link, passing, attempt).await
    }

    /// Repeats an attempt after these errors, until the timeout.
    async fn repeat<T, F: Future<Output = Result<T>>>(
        &self,
        link: &Link<Requests>,
        passing: &[ErrorKind],
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let (mut pause, mut last) = (FIRST_PAUSE, None);
        let attempts = async {
            loop {
                match attempt().await {
                    Err(error) if self.retries && passing.contains(&error.kind()) => {
                        last = Some(error)
                    }
                    result => return result,
                }
                tokio::time::sleep(pause).await;
                // An open attempt may take effect, which the earlier error would deny.
                last = last
                    .take()
                    .map(|it| Timeout.because(format!("no answer in time after {it}")));
                pause = MAX_PAUSE.min(2 * pause);
            }
        };
        let result = tokio::time::timeout(self.timeout, attempts).await;
        result.unwrap_or_else(|_| Err(last.unwrap_or_else(|| link.lock().timeout(self.timeout))))
    }
}

/// In this form, an error has the id that the mesh has given the request.
fn request(service: &[u8], body: impl Body) -> Result<Question> {
    check_name(service).map(|()| Question::once(("", service, body)))
}

fn value(answer: Frames) -> Option<Message> {
    (answer.at(0) == b"$zmesh.value").then(|| Message(answer.skip(1)))
}

/// A message of one frame has its value after the first space.
fn topic_and_value(Message(mut frames): Message) -> (Vec<u8>, Frames) {
    let first = frames.take_first();
    match first.iter().position(|it| *it == b' ') {
        Some(at) if frames.is_empty() => (first[..at].to_vec(), Frames::new(&first[at + 1..])),
        _ => (first.to_vec(), frames),
    }
}

/// The replies to [`Client::call_all`].
#[derive(Debug)]
#[must_use = "dropping it withdraws a request that is not sent yet"]
pub struct Replies {
    answers: Option<Answers>,
    timeout: Duration,
    asked: Option<u64>,
}

impl Replies {
    /// The reply or the error of the next worker. If the call fails as a whole, that error is the
    /// last item.
    pub async fn next(&mut self) -> Option<Result<Frames>> {
        let end = match self.answers.as_mut()?.next_within(self.timeout).await {
            Ok(it) if it.at(0) == b"$zmesh.reply" => return Some(Ok(it.skip(2))),
            Ok(it) if it.at(0) == b"$zmesh.no-reply" => return Some(Err(Error::of(&it.skip(1)))),
            end => end,
        };
        (self.answers, self.asked) = (None, end.as_ref().ok().map(|it| it.number(3)));
        end.err().map(Err)
    }

    /// After the last item: how many workers were asked, unless the call has failed as a whole.
    pub fn asked(&self) -> Option<u64> {
        self.asked
    }
}

/// The messages of [`Client::kept`].
#[derive(Debug)]
#[must_use]
pub struct Kept {
    answers: Option<Answers>,
    timeout: Duration,
}

impl Kept {
    /// The next message, or `None` at the end. An error is the end of an incomplete list.
    pub async fn next(&mut self) -> Result<Option<Message>> {
        let Some(answers) = &mut self.answers else {
            return Ok(None);
        };
        let next = answers.next_within(self.timeout).await.map(value);
        self.answers.take_if(|_| !matches!(next, Ok(Some(_))));
        next
    }
}
