//! A page of last values. Its messages stay in ZMTP encoding until they are written, because their
//! JSON is up to eleven times as large.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zmesh_core::text;
use zmesh_core::wire::PartitionSet;

use crate::control::api::missing::Missing;
use crate::control::web::json::Encoder;
use crate::report::current as report;
use crate::zmtp::frames::{frames, message};
use crate::zmtp::intake::ARENA_BYTES;
use crate::zmtp::local::unread::{Account, Charge};

/// The name of a topic, and its messages.
pub(super) type Topic = (Bytes, Vec<Bytes>);

/// For each topic, the seconds since its last message.
type Ages = BTreeMap<String, f64>;

/// Invariant: the topics are sorted, and no topic up to `next` is left out.
#[derive(Default)]
pub(super) struct Page {
    topics: Vec<Topic>,
    next: Option<Bytes>,
    charges: Vec<Charge>,
    /// Empty unless the reader has asked for ages.
    ages: Ages,
}

/// The first line of a node's answer. Earlier releases send only this line.
#[derive(Serialize, Deserialize)]
struct Head {
    values: report::Values,
    /// The partitions whose current values the node has.
    partitions: PartitionSet,
    /// The topics whose messages follow this line, with the length of each message.
    #[serde(default)]
    lengths: Vec<(String, Vec<usize>)>,
    #[serde(default, skip_serializing_if = "Ages::is_empty")]
    ages: Ages,
}

impl Page {
    /// A page of this node's first topics, up to about `max_bytes` bytes.
    pub(super) fn of_own(
        mut topics: Vec<Topic>,
        mut next: Option<Bytes>,
        max_bytes: usize,
        account: &Arc<Account>,
    ) -> Self {
        let mut bytes = 0;
        for (index, (name, messages)) in topics.iter().enumerate() {
            bytes += messages.iter().map(Bytes::len).sum::<usize>();
            if bytes >= max_bytes && index + 1 < topics.len() {
                next = Some(name.clone());
                topics.truncate(index + 1);
                break;
            }
        }

        // Track large values separately, so that all readers of a value share its cost.
        let messages = topics.iter_mut().flat_map(|(_, messages)| messages);
        for message in messages.filter(|it| it.len() > ARENA_BYTES) {
            bytes -= message.len();
            *message = account.track(std::mem::take(message));
        }
        Self::charged(topics, next, bytes, account)
    }

    /// Reads the answer of another node.
    pub(super) fn parse(mut body: Bytes, account: &Arc<Account>) -> Option<(Self, PartitionSet)> {
        let bytes = body.len();
        let line = body.iter().position(|it| *it == b'\n');
        let head = body.split_to(line.map_or(bytes, |it| it + 1));
        let head: Head = serde_json::from_slice(&head).ok()?;
        let raw = |it: &String| Bytes::from(text::bytes(it));
        let encode =
            |frames: &Vec<String>| message(&frames.iter().map(raw).collect::<Vec<_>>()).into();
        let topic = |it: &report::Value| (raw(&it.topic), it.messages.iter().map(encode).collect());
        let mut topics: Vec<Topic> = head.values.values.iter().map(topic).collect();
        for (name, lengths) in head.lengths {
            let take = |length| (length <= body.len()).then(|| body.split_to(length));
            let messages = lengths.into_iter().map(take).collect::<Option<_>>()?;
            topics.push((raw(&name), messages));
        }

        let next = head.values.next.as_ref().map(raw);
        let page = Self::charged(topics, next, bytes, account);
        Some((page.with_ages(head.ages), head.partitions))
    }

    pub(super) fn with_ages(self, ages: Ages) -> Self {
        Self { ages, ..self }
    }

    fn charged(topics: Vec<Topic>, next: Option<Bytes>, bytes: usize, to: &Arc<Account>) -> Self {
        let overhead =
            |(name, messages): &Topic| name.len() + (messages.len() + 2) * size_of::<Bytes>();
        let charges = vec![to.charge(bytes + topics.iter().map(overhead).sum::<usize>())];
        Self {
            topics,
            next,
            charges,
            ages: Ages::new(),
        }
    }

    /// Combines the pages of all nodes.
    pub(super) fn merge(pages: Vec<Self>, limit: usize) -> Self {
        // End the page at the lowest `next`: up to there, every node has listed all its topics.
        let mut next = pages.iter().filter_map(|it| it.next.clone()).min();
        let mut topics = Vec::new();
        let mut charges = Vec::new();
        let mut ages = Ages::new();
        for page in pages {
            ages.extend(page.ages);
            topics.extend(page.topics);
            charges.extend(page.charges);
        }

        if let Some(end) = &next {
            topics.retain(|(name, _): &Topic| name <= end);
        }
        topics.sort_by(|(one, _), (other, _)| one.cmp(other));
        // While a partition moves, two nodes can have it.
        topics.dedup_by(|(one, _), (other, _)| one == other);
        if topics.len() > limit {
            let (last_name, _) = &topics[limit - 1];
            next = Some(last_name.clone());
            topics.truncate(limit);
        }

        Self {
            topics,
            next,
            charges,
            ages,
        }
    }

    pub(super) fn topics(&self) -> &[Topic] {
        &self.topics
    }

    pub(super) fn next(&self) -> Option<String> {
        self.next.as_deref().map(text::of)
    }

    /// The answer for a client. `missing` is set before the body is read.
    pub(super) fn for_client(self, mut silent: Vec<String>, missing: Missing) -> Body {
        let next = json!(self.next());
        self.stream(r#"{"values":["#.into(), true, move || {
            let field = missing
                .add_to(&mut silent)
                .map_or(String::new(), |it| format!(r#","missing":{it}"#));
            format!(r#"],"next":{next},"silent":{}{field}}}"#, json!(silent))
        })
    }

    /// The answer for a node of an earlier release.
    pub(super) fn for_older_node(self, partitions: &PartitionSet) -> Body {
        let partitions = json!(partitions);
        let next = json!(self.next());
        let start = format!(r#"{{"partitions":{partitions},"values":{{"next":{next},"values":["#);
        self.stream(start, false, || r#"],"silent":[]}}"#.into())
    }

    /// The answer for [`Page::parse`].
    pub(super) fn for_node(self, partitions: PartitionSet) -> Body {
        let lengths =
            |(name, messages): &Topic| (text::of(name), messages.iter().map(Bytes::len).collect());
        let head = Head {
            values: report::Values {
                next: self.next(),
                ..report::Values::default()
            },
            partitions,
            lengths: self.topics.iter().map(lengths).collect(),
            ages: self.ages,
        };

        let mut encoder = Encoder::default();
        encoder.raw(format!("{}\n", json!(head)));
        for message in self.topics.into_iter().flat_map(|(_, messages)| messages) {
            encoder.raw(message);
        }
        encoder.into_body(self.charges, |_| {})
    }

    /// Encodes one topic at a time, between a start and an end.
    fn stream(
        self,
        start: String,
        has_payloads: bool,
        end: impl FnOnce() -> String + Send + 'static,
    ) -> Body {
        let mut topics = self.topics.into_iter().enumerate();
        let mut end = Some(end);
        let mut encoder = Encoder::default();
        encoder.raw(start);
        encoder.into_body(self.charges, move |encoder| {
            if let Some((index, (name, messages))) = topics.next() {
                encoder.raw(if index > 0 { "," } else { "" });
                let age = if self.ages.is_empty() {
                    None
                } else {
                    self.ages.get(&text::of(&name))
                };
                encoder.raw(r#"{"topic":"#).escaped(name);
                if let Some(seconds) = age {
                    encoder.raw(format!(r#","age_seconds":{seconds}"#));
                }
                let encoder = encoder.raw(r#","messages":"#);
                encoder.list(&messages, |to, it| to.list(split(it), Encoder::escaped));
                if has_payloads {
                    let encoder = encoder.raw(r#","payloads":"#);
                    encoder.list(&messages, |to, it| to.frames(split(it)));
                }
                encoder.raw("}");
            } else if let Some(end) = end.take() {
                encoder.raw(end());
            }
        })
    }
}

/// The frames of a message.
pub(super) fn split(message: &Bytes) -> impl Iterator<Item = Bytes> {
    let bodies = frames(message, 0..message.len()).map(|(_, range)| range);
    bodies
        .take_while(|range| range.end <= message.len())
        .map(|range| message.slice(range))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::zmtp::local::unread::Unread;

    fn account() -> Arc<Account> {
        Unread::new(1 << 20).open(|| {})
    }

    /// A topic for each letter, with one message of 10 bytes.
    fn page(letters: &str, max_bytes: usize) -> Page {
        let topic = |it| {
            (
                vec![it].into(),
                vec![message(&[&[it][..], b"\xff\n\\x0"]).into()],
            )
        };
        let topics = letters.bytes().map(topic).collect();
        Page::of_own(topics, None, max_bytes, &account())
    }

    #[test]
    fn a_page_ends_at_the_limit_or_where_the_first_node_has_more() {
        for (max_bytes, limit, expected, next) in [
            (20, 10, "abcd", Some("d")),
            (99, 2, "ab", Some("b")),
            (99, 5, "abcde", None),
        ] {
            let merged = Page::merge(vec![page("ade", max_bytes), page("bce", 99)], limit);
            let letters = String::from_iter(merged.topics.iter().map(|it| text::of(&it.0)));
            assert_eq!((&*letters, merged.next().as_deref()), (expected, next));
        }
    }

    #[test]
    fn a_page_reaches_another_node_in_both_forms() {
        let (sent, all) = (|| page("abc", 20), PartitionSet::all());
        for body in [sent().for_older_node(&all), sent().for_node(all.clone())] {
            let bytes = axum::body::to_bytes(body, usize::MAX).now_or_never();
            let (got, partitions) = Page::parse(bytes.unwrap().unwrap(), &account()).unwrap();
            assert_eq!((got.topics, got.next), (sent().topics, sent().next));
            assert_eq!(partitions, all);
        }
    }
}
