//! Reads and deletes last values.

use std::collections::{BTreeMap, btree_map};
use std::future::poll_fn;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use crate::client::Lane;
use crate::link::Link;
use crate::repeat::TRANSIENT;
use crate::requests::{Answers, Question, Requests, Series};
use crate::{Client, ErrorKind, Frames, Message, Result};

type Map = BTreeMap<Vec<u8>, Frames>;

/// How many of the client's permits a get takes. A prefix get asks all nodes, and may be large.
const TOPIC_PERMITS: u32 = 1;
const PREFIX_PERMITS: u32 = 2;

impl Client {
    /// The last value of each topic with this prefix.
    pub async fn get(&self, prefix: impl AsRef<[u8]>) -> Result<BTreeMap<Vec<u8>, Frames>> {
        let question = Question::get(("$zmesh.get", prefix.as_ref()));
        self.read(question, PREFIX_PERMITS).await
    }

    /// Like [`Self::get`], but returns a map whose topics can be looked up by text as well as
    /// bytes.
    pub async fn values(&self, prefix: impl AsRef<[u8]>) -> Result<Values> {
        self.get(prefix).await.map(Values)
    }

    /// The last value of one topic. Only its owner is asked.
    pub async fn value(&self, topic: impl AsRef<[u8]>) -> Result<Option<Frames>> {
        let topic = topic.as_ref();
        let question = Question::get(("$zmesh.get-topic", topic)).needing("a get of one topic");
        let mut values = match self.read(question, TOPIC_PERMITS).await {
            // Nodes of 0.2.0 and earlier know only prefixes.
            Err(error) if error.kind() == ErrorKind::BadRequest => self.get(topic).await?,
            values => values?,
        };
        Ok(values.remove(topic))
    }

    /// Deletes the last value of one topic, with an ack. Its subscribers receive an empty payload.
    pub async fn delete(&self, topic: impl AsRef<[u8]>) -> Result<()> {
        self.publish(topic, "").await.map(drop)
    }

    /// All kept messages of the topics with this prefix, one at a time and without a retry.
    pub fn kept(&self, prefix: impl AsRef<[u8]>) -> Result<Kept> {
        let link = Arc::new(Link::open(self.dialer("DEALER"), Requests::streaming()));
        let answers = Answers::submit(Question::get(("$zmesh.get", prefix.as_ref())), &link)?;
        Ok(Kept(Series::new(answers, self.timeout)))
    }

    /// How the mesh stores a topic: `none`, `values` or `feed`.
    #[doc(hidden)]
    pub async fn storage(&self, topic: impl AsRef<[u8]>) -> Result<String> {
        let question = Question::with_id("$zmesh.storage", self.session.new_id(), topic.as_ref());
        let answer = self.ask(Lane::Reads, question, TRANSIENT).await?;
        Ok(answer.text(2).into_owned())
    }

    async fn read(&self, question: Question, permits: u32) -> Result<Map> {
        let link = self.session.lane(Lane::Gets);
        let attempt = || async {
            let _permit = self.session.gets.acquire_many(permits).await;
            let mut answers = Answers::submit(question.clone(), link)?;
            let mut values = Map::new();
            while let Some(message) = value(answers.next().await?) {
                values.extend([topic_and_value(message)]);
            }
            Ok(values)
        };
        self.repeat(link, &question, TRANSIENT, attempt).await
    }
}

fn value(answer: Frames) -> Option<Message> {
    (answer.at(0) == b"$zmesh.value").then(|| Message(answer.skip(1)))
}

/// Splits a message into topic and value. In a single-frame message, the value follows the first
/// space.
pub(crate) fn topic_and_value(Message(mut frames): Message) -> (Vec<u8>, Frames) {
    let first = frames.take_first();
    match first.iter().position(|it| *it == b' ') {
        Some(at) if frames.is_empty() => (first[..at].to_vec(), Frames::new(&first[at + 1..])),
        _ => (first.to_vec(), frames),
    }
}

/// The result of [`Client::values`]: a map from topics to their last values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Values(Map);

impl Values {
    /// The value of a topic, which is given as text or bytes.
    pub fn get(&self, topic: impl AsRef<[u8]>) -> Option<&Frames> {
        self.0.get(topic.as_ref())
    }

    /// Whether the topic has a value.
    pub fn contains_key(&self, topic: impl AsRef<[u8]>) -> bool {
        self.get(topic).is_some()
    }
}

impl Deref for Values {
    type Target = BTreeMap<Vec<u8>, Frames>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl From<BTreeMap<Vec<u8>, Frames>> for Values {
    fn from(values: BTreeMap<Vec<u8>, Frames>) -> Self {
        Self(values)
    }
}

impl IntoIterator for Values {
    type Item = (Vec<u8>, Frames);
    type IntoIter = btree_map::IntoIter<Vec<u8>, Frames>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a Values {
    type Item = (&'a Vec<u8>, &'a Frames);
    type IntoIter = btree_map::Iter<'a, Vec<u8>, Frames>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

/// The messages of [`Client::kept`], also as a `Stream`.
#[derive(Debug)]
#[must_use]
pub struct Kept(Series);

impl Kept {
    /// The next message, or `None` at the end. An error ends the list, which is then incomplete.
    pub async fn next(&mut self) -> Result<Option<Message>> {
        self.0.restart_timer();
        poll_fn(|it| self.poll_message(it)).await.transpose()
    }

    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Message>>> {
        let next = ready!(self.0.poll_next(context)).and_then(|it| it.map(value).transpose());
        if next.is_none() {
            self.0.end();
        }
        Poll::Ready(next)
    }
}

impl futures_core::Stream for Kept {
    type Item = Result<Message>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_message(context)
    }
}
