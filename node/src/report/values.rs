//! The JSON types of `/api/v1/values`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zmesh_core::names::stem;
use zmesh_core::text;

/// `GET /api/v1/values?prefix=`: the kept messages of the whole mesh.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Values {
    /// Sorted by topic; at most `limit` topics, or a few MiB.
    pub values: Vec<Value>,
    /// If there are more topics: the value of `after` for the next request.
    pub next: Option<String>,
    /// Names of members that did not answer: their topics are missing.
    #[serde(default)]
    pub silent: Vec<String>,
}

impl Values {
    /// The values in the messages of a complete `$zmesh.get`.
    pub fn of_messages(messages: &[Vec<Vec<u8>>]) -> Self {
        let mut topics: BTreeMap<&[u8], Vec<Vec<String>>> = BTreeMap::new();
        for frames in messages {
            let name = match &frames[..] {
                [] => continue,
                [only] => stem(only),
                [topic, ..] => topic,
            };
            let frames = frames.iter().map(|frame| text::of(frame)).collect();
            topics.entry(name).or_default().push(frames);
        }

        let values = topics.into_iter().map(|(topic, messages)| Value {
            topic: text::of(topic),
            messages,
        });
        Self {
            values: values.collect(),
            ..Self::default()
        }
    }
}

/// The kept messages at one node, as the owner or as a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// Topics with kept messages.
    pub topics: u64,
    /// Their messages.
    pub messages: u64,
    /// Their memory.
    pub bytes: u64,
    /// The memory that they may take: `kept-size`.
    pub limit_bytes: u64,
    /// Topics that were evicted to stay within the limit, since start.
    pub evicted_total: u64,
}

/// The kept messages of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// The topic; bytes that are not text are written as `\xff`.
    pub topic: String,
    /// The frames of each message, oldest first. The first frame is the topic.
    pub messages: Vec<Vec<String>>,
}

/// `DELETE /api/v1/values?prefix=PREFIX`: the result of deleting one page of values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Deleted {
    /// The number of topics whose values were deleted.
    pub topics: u64,
    /// If there are more topics: the value of `after` for the next request.
    pub next: Option<String>,
}
