//! The messages of a test. Each contains its publisher and its number.

use bytes::Bytes;
use zmesh_core::mesh::ClientId;
use zmesh_zmtp::frames::{Span, message};

use crate::support::{spans, texts};

/// Some topics share a partition, because the partition key ends at the space.
pub(crate) const TOPICS: [&str; 8] = ["a", "a 1", "a 2", "ab", "b", "b.x", "c y", "d"];

/// The system topic that reports when a subscription is ready.
pub(crate) const READY: &str = "$zmesh.ready";

/// Identifies a message: its publisher, its topic and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Stamp {
    pub(crate) publisher: ClientId,
    pub(crate) topic: usize,
    pub(crate) number: u64,
}

impl Stamp {
    /// Number of frames, from one to three. A single frame contains everything.
    fn frames(&self) -> usize {
        1 + self.number as usize % 3
    }

    pub(crate) fn first_frame(&self) -> String {
        let topic = TOPICS[self.topic];
        if self.frames() == 1 {
            format!("{topic} {}", self.mark())
        } else {
            topic.into()
        }
    }

    fn mark(&self) -> String {
        format!("#{}.{}", self.publisher.0, self.number)
    }

    /// Appends the message.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let mut parts = vec![self.first_frame()];
        if self.frames() > 2 {
            parts.push(".".repeat(self.number as usize * 7 % 60));
        }
        if self.frames() > 1 {
            parts.push(self.mark());
        }
        out.extend(message(&parts));
    }

    fn parse(frames: &[&str]) -> Option<Self> {
        let (before, mark) = frames.last()?.rsplit_once('#')?;
        let topic = if frames.len() == 1 {
            before.trim_end()
        } else {
            frames[0]
        };
        let (publisher, number) = mark.split_once('.')?;
        Some(Self {
            publisher: ClientId(publisher.parse().ok()?),
            topic: TOPICS.iter().position(|name| *name == topic)?,
            number: number.parse().ok()?,
        })
    }
}

/// A message that a subscriber received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Got {
    Message(Stamp),
    Ready(String),
    /// The number of the term that begins, or none at its end.
    Term(Option<u64>),
}

/// Decodes the messages of a subscriber. Panics if a frame was changed.
pub(crate) fn read(bytes: &Bytes) -> Vec<Got> {
    let got = |span: &Span| {
        let frames = texts(bytes, span);
        if frames[0] == READY {
            return Got::Ready(frames[1].into());
        }
        if frames[0] == "$zmesh.term" {
            return Got::Term(frames[1].parse().ok());
        }
        let stamp = Stamp::parse(&frames);
        Got::Message(stamp.unwrap_or_else(|| panic!("changed message: {frames:?}")))
    };
    spans(bytes).iter().map(got).collect()
}

#[test]
fn a_message_is_read_as_it_was_put() {
    for number in 1..=3 {
        for topic in 0..TOPICS.len() {
            let stamp = Stamp {
                publisher: ClientId(7),
                topic,
                number,
            };
            let mut out = Vec::new();
            stamp.put(&mut out);
            assert_eq!(read(&out.into()), [Got::Message(stamp)]);
        }
    }
}
