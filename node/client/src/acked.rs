//! Messages and tasks with an ack.

use std::time::Duration;

use crate::requests::{Question, digest};
use crate::{Body, Client, ErrorKind, Result};

const MAX_KEY_BYTES: usize = 255;

/// Options of [`Client::publish_with`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct PublishOptions(Identity);

impl PublishOptions {
    /// Sets an id for deduplication. Within 120 s, clients of the same name publish each id on this
    /// topic only once.
    pub fn id(self, id: impl AsRef<[u8]>) -> Self {
        Self(Identity::Id(id.as_ref().to_vec()))
    }

    /// Like [`Self::id`], but deduplicates across all programs and HTTP's `Idempotency-Key`. The
    /// key has 1 to 255 bytes, and replaces an id.
    pub fn idempotency_key(self, key: impl AsRef<[u8]>) -> Self {
        Self(Identity::Key(key.as_ref().to_vec()))
    }
}

/// Options of [`Client::push_with`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct PushOptions {
    identity: Identity,
    after: Option<Duration>,
}

impl PushOptions {
    /// Sets an id for deduplication. Within 120 s, clients of the same name add only one task with
    /// this id to the queue.
    pub fn id(mut self, id: impl AsRef<[u8]>) -> Self {
        self.identity = Identity::Id(id.as_ref().to_vec());
        self
    }

    /// Like [`Self::id`], but deduplicates across all programs and HTTP's `Idempotency-Key`. The
    /// key has 1 to 255 bytes, and replaces an id.
    pub fn idempotency_key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.identity = Identity::Key(key.as_ref().to_vec());
        self
    }

    /// Delays the task by this time, at most 366 days. No worker gets the task earlier.
    pub fn after(mut self, delay: Duration) -> Self {
        self.after = Some(delay);
        self
    }
}

/// The identity by which nodes deduplicate a message.
#[derive(Clone, Debug, Default)]
enum Identity {
    #[default]
    Random,
    Id(Vec<u8>),
    Key(Vec<u8>),
}

impl Client {
    /// Publishes with an ack. Returns the number of nodes and groups that have the message.
    pub async fn publish(&self, topic: impl AsRef<[u8]>, body: impl Body) -> Result<u64> {
        self.publish_with(topic, body, &PublishOptions::default())
            .await
    }

    /// Like [`Self::publish`], with [an id](PublishOptions::id).
    pub async fn publish_with_id(
        &self,
        topic: impl AsRef<[u8]>,
        body: impl Body,
        id: impl AsRef<[u8]>,
    ) -> Result<u64> {
        let options = PublishOptions::default().id(id);
        self.publish_with(topic, body, &options).await
    }

    /// Like [`Self::publish`], with an id or an idempotency key.
    pub async fn publish_with(
        &self,
        topic: impl AsRef<[u8]>,
        body: impl Body,
        options: &PublishOptions,
    ) -> Result<u64> {
        let question = match &options.0 {
            Identity::Key(key) => {
                self.keyed_question("$zmesh.publish-keyed", key, (topic.as_ref(), body))?
            }
            identity => self.question("$zmesh.publish", identity, topic.as_ref(), body),
        };
        Ok(self.send_acked(question).await?.number(2))
    }

    /// Adds a task to a queue, and returns when it is committed.
    pub async fn push(&self, queue: impl AsRef<[u8]>, body: impl Body) -> Result<()> {
        self.push_with(queue, body, &PushOptions::default()).await
    }

    /// Like [`Self::push`], with an id, an idempotency key or a delay.
    pub async fn push_with(
        &self,
        queue: impl AsRef<[u8]>,
        body: impl Body,
        options: &PushOptions,
    ) -> Result<()> {
        let delay = options.after.map(|it| it.as_millis().to_string());
        let question = match &options.identity {
            Identity::Key(key) => {
                let rest = (queue.as_ref(), delay.as_deref().unwrap_or("0"), body);
                self.keyed_question("$zmesh.push-keyed", key, rest)?
                    .for_queue_at(3)
            }
            identity => {
                let command = match options.after {
                    Some(_) => "$zmesh.push-later",
                    None => "$zmesh.push",
                };
                self.question(command, identity, queue.as_ref(), (delay, body))
                    .for_queue_at(2)
            }
        };
        self.send_acked(question).await.map(drop)
    }

    /// Like [`Self::push_with`], but returns the id of the task, for [`Self::cancel`]. Returns
    /// `None` if the task moves from an edge to its hub, or if the queue's owner runs 0.2.0.
    pub async fn push_tracked(
        &self,
        queue: impl AsRef<[u8]>,
        body: impl Body,
        options: &PushOptions,
    ) -> Result<Option<String>> {
        const COMMAND: &str = "$zmesh.push-tracked";
        let delay = options.after.unwrap_or_default().as_millis().to_string();
        let queue = queue.as_ref();
        let no_key = "";
        let rest = (queue, delay, body);
        let question = match &options.identity {
            Identity::Key(key) => self.keyed_question(COMMAND, key, rest)?,
            identity => self.named_question(COMMAND, identity, queue, (no_key, rest)),
        };
        let question = question.for_queue_at(3).needing("the id of a task");
        let ack = self.send_acked(question).await?;
        let task_id = ack.text(2).into_owned();

        Ok(if task_id.is_empty() {
            None
        } else {
            Some(task_id)
        })
    }

    fn question(
        &self,
        command: &str,
        identity: &Identity,
        name: &[u8],
        rest: impl Body,
    ) -> Question {
        self.named_question(command, identity, name, (name, rest))
    }

    /// Builds a command for the topic or queue `name`. The `frames` follow the message id.
    fn named_question(
        &self,
        command: &str,
        identity: &Identity,
        name: &[u8],
        frames: impl Body,
    ) -> Question {
        // All kinds of pushes share their ids.
        let kind = command.split_once('-').map_or(command, |(kind, _)| kind);
        let id = match identity {
            Identity::Id(id) if self.has_plain_ids => {
                return Question::with_plain_id(command, id, frames);
            }
            // An answer contains only the id. So the name is hashed into the id, which keeps equal
            // ids of different topics and queues apart.
            Identity::Id(id) => digest(&[kind.as_bytes(), name, id]),
            _ => self.session.new_id(),
        };
        Question::with_id(command, id, frames)
    }

    fn keyed_question(&self, command: &str, key: &[u8], rest: impl Body) -> Result<Question> {
        if !(1..=MAX_KEY_BYTES).contains(&key.len()) {
            let text = format!("an idempotency key has 1 to 255 bytes, not {}", key.len());
            return Err(ErrorKind::BadRequest.because(text));
        }
        let question = Question::with_id(command, self.session.new_id(), (key, rest));
        Ok(question.needing("an idempotency key"))
    }
}
