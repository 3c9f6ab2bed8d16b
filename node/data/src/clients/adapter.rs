//! Translates between the mesh and a program at an endpoint. The adapter adds or removes the first
//! frame, with the topic or queue name that the program does not know. It also lets only topics
//! under the endpoint's prefixes pass.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use zmesh_core::connection::Interest;
use zmesh_core::names::MAX_PREFIX_BYTES;
use zmesh_core::pubsub::SubscribeError;

use crate::driver::FormerPrefixes;
use crate::settings::{Endpoint, SocketType};
use crate::zmtp::frames::{Item, Span, WIDEST, frames, item_at, put_header};

/// Messages below this size are copied into one buffer, so that a write has fewer slices.
const COPIED_BYTES: usize = 4 << 10;

/// The limit for the total size of one program's subscriptions.
const MOST_PREFIX_BYTES: usize = 16 << 20;

/// Translates the messages that a publisher or pusher sends into the mesh.
#[derive(Debug)]
pub(super) struct Import {
    /// The frame to put before each message, including its header, and the length of its body.
    first: Option<(Vec<u8>, usize)>,
    prefixes: Vec<String>,
}

/// Translates the subscriptions of a subscriber, and the messages that the mesh sends to it.
#[derive(Debug)]
pub(super) struct Export {
    topic: Option<Vec<u8>>,
    allowed: Vec<Vec<u8>>,
    /// The program's subscriptions, and their total size.
    requested: BTreeSet<Vec<u8>>,
    requested_bytes: usize,
    /// The allowed parts of the program's subscriptions, each with the number of subscriptions that
    /// include it.
    active: BTreeMap<Vec<u8>, u32>,
    longest: usize,
    former: FormerPrefixes,
}

impl Import {
    /// Returns `None` if the program's messages need no translation.
    pub(super) fn for_endpoint(endpoint: &Endpoint) -> Option<Self> {
        let sends = matches!(endpoint.pattern()?, SocketType::Pub | SocketType::Push);
        let first = endpoint.name().map(|name| {
            let mut frame = Vec::new();
            put_header(&mut frame, true, name.len());
            frame.extend_from_slice(name.as_bytes());
            (frame, name.len())
        });
        let prefixes = endpoint.prefixes.clone();
        let needs_translation = first.is_some() || !prefixes.is_empty();
        if sends && needs_translation {
            Some(Self { first, prefixes })
        } else {
            None
        }
    }

    /// Translates messages. Returns the buffer that `spans` refer to afterwards.
    pub(super) fn translate(&self, chunk: Bytes, spans: &mut Vec<Span>) -> Bytes {
        if !self.prefixes.is_empty() {
            // Not every publisher obeys the node's subscriptions.
            let crosses = |topic: &[u8]| {
                self.prefixes
                    .iter()
                    .any(|it| topic.starts_with(it.as_bytes()))
            };
            spans.retain(|span| crosses(span.topic(&chunk)));
        }

        let Some((first, length)) = &self.first else {
            return chunk;
        };
        let size = spans.iter().map(|it| first.len() + it.range().len()).sum();
        let mut out = BytesMut::with_capacity(size);
        for span in spans {
            let start = out.len() as u32;
            out.extend_from_slice(first);
            let topic_end = out.len() as u32;
            out.extend_from_slice(&chunk[span.range()]);
            *span = Span {
                start,
                topic_start: topic_end - *length as u32,
                topic_end,
                end: out.len() as u32,
                frames: span.frames + 1,
            };
        }

        out.freeze()
    }
}

impl Export {
    /// Returns `None` if the program's subscriptions and messages need no translation.
    pub(super) fn for_endpoint(endpoint: &Endpoint) -> Option<Self> {
        let needs_translation = endpoint.topic.is_some() || !endpoint.prefixes.is_empty();
        if endpoint.pattern()? != SocketType::Sub || !needs_translation {
            return None;
        }

        let allowed = endpoint.program_prefixes().into_iter();
        Some(Self {
            topic: endpoint.topic.clone().map(String::into_bytes),
            allowed: allowed.map(Vec::from).collect(),
            requested: BTreeSet::new(),
            requested_bytes: 0,
            active: BTreeMap::new(),
            longest: 0,
            former: FormerPrefixes::default(),
        })
    }

    pub(super) fn with_former(self, former: FormerPrefixes) -> Self {
        Self { former, ..self }
    }

    /// Returns the prefixes to remember for the next connection. If the program `is_starting`, it
    /// may not have renewed all its former prefixes yet, so they are remembered too.
    pub(super) fn end(self, is_starting: bool) -> FormerPrefixes {
        self.former
            .after_run(self.active.into_keys().collect(), is_starting)
    }

    /// Adds a subscription of the program. Returns the subscriptions to add in the mesh.
    pub(super) fn subscribe(
        &mut self,
        prefix: &[u8],
        max_subscriptions: usize,
    ) -> Result<Vec<Vec<u8>>, SubscribeError> {
        if self.requested.contains(prefix) {
            return Ok(Vec::new());
        } else if prefix.len() > MAX_PREFIX_BYTES {
            return Err(SubscribeError::TooLong);
        } else if self.requested.len() >= max_subscriptions
            || self.requested_bytes >= MOST_PREFIX_BYTES
        {
            return Err(SubscribeError::TooMany);
        }

        self.requested.insert(prefix.into());
        self.requested_bytes += prefix.len();
        let was_empty = self.active.is_empty();
        let mut new = self.narrow_to_allowed(prefix);
        new.retain(|part| {
            self.longest = self.longest.max(part.len());
            let count = self.active.entry(part.clone()).or_default();
            *count += 1;
            *count == 1
        });
        Ok(self.in_mesh(new, was_empty))
    }

    /// Removes a subscription of the program. Returns the subscriptions to cancel in the mesh.
    pub(super) fn unsubscribe(&mut self, prefix: &[u8]) -> Vec<Vec<u8>> {
        if !self.requested.remove(prefix) {
            return Vec::new();
        }
        self.requested_bytes -= prefix.len();
        let mut gone = self.narrow_to_allowed(prefix);
        gone.retain(|part| match self.active.get_mut(part) {
            Some(count @ 2..) => {
                *count -= 1;
                false
            }
            _ => self.active.remove(part).is_some(),
        });
        self.in_mesh(gone, false)
    }

    /// Returns the subscriptions that change in the mesh. If the endpoint has a topic, the mesh has
    /// a single subscription to that topic for as long as the program has any.
    fn in_mesh(&self, changed: Vec<Vec<u8>>, was_empty: bool) -> Vec<Vec<u8>> {
        match &self.topic {
            Some(topic) if was_empty != self.active.is_empty() => vec![topic.clone()],
            Some(_) => Vec::new(),
            None => changed,
        }
    }

    /// The parts of a subscription that lie within the endpoint's prefixes.
    fn narrow_to_allowed(&self, requested: &[u8]) -> Vec<Vec<u8>> {
        if self.allowed.iter().any(|it| requested.starts_with(it)) {
            return vec![requested.into()];
        }
        self.allowed
            .iter()
            .filter(|it| it.starts_with(requested))
            .cloned()
            .collect()
    }

    /// Passes the bytes for the program to `put`, in order.
    pub(super) fn translate(&self, messages: &Bytes, mut put: impl FnMut(Bytes)) {
        if self.topic.is_none() {
            return put(messages.clone());
        }

        let mut short = BytesMut::new();
        let mut at = 0;
        while let Ok(Item::Message(span)) = item_at(messages, at, WIDEST) {
            at = span.end as usize;
            let rest = span.topic_end as usize..at;
            let topic = self.program_topic(messages, &span);
            let is_wanted = topic.is_some_and(|it| self.is_subscribed(it));
            if !is_wanted {
                continue;
            }
            if rest.len() < COPIED_BYTES {
                short.extend_from_slice(&messages[rest]);
            } else {
                put(short.split().freeze());
                put(messages.slice(rest));
            }
        }

        put(short.freeze());
    }

    pub(super) fn interest(&self, message: &[u8]) -> Interest {
        let (Some(_), Ok(Item::Message(span))) = (&self.topic, item_at(message, 0, WIDEST)) else {
            return Interest::Wanted;
        };
        match self.program_topic(message, &span) {
            Some(topic) if self.is_subscribed(topic) => Interest::Wanted,
            Some(topic) if self.former.may_cover(topic) => Interest::Expected,
            _ => Interest::Unwanted,
        }
    }

    /// The first frame that the program would get, if the message has the endpoint's topic.
    fn program_topic<'a>(&self, messages: &'a [u8], span: &Span) -> Option<&'a [u8]> {
        let (_, body) = frames(messages, span.topic_end as usize..span.end as usize).next()?;
        if self.topic.as_deref() != Some(span.topic(messages)) {
            return None;
        }
        Some(&messages[body])
    }

    fn is_subscribed(&self, first: &[u8]) -> bool {
        let mut prefixes = (0..=first.len().min(self.longest)).map(|end| &first[..end]);
        prefixes.any(|prefix| self.active.contains_key(prefix))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::settings::Role;
    use crate::zmtp::frames::message;

    fn endpoint(socket: SocketType, topic: Option<&str>, prefixes: &[&str]) -> Endpoint {
        Endpoint {
            socket: Some(socket),
            topic: topic.map(String::from),
            prefixes: prefixes.iter().map(ToString::to_string).collect(),
            ..Endpoint::new(Role::Bind, "tcp://*:0".parse().unwrap())
        }
    }

    fn spans(chunk: &[u8]) -> Vec<Span> {
        let at = |at| match item_at(chunk, at, WIDEST) {
            Ok(Item::Message(span)) => Some(span),
            _ => None,
        };
        std::iter::successors(at(0), |span| at(span.end as usize)).collect()
    }

    fn exported(export: &Export, messages: Vec<u8>) -> Vec<u8> {
        let mut out = Vec::new();
        export.translate(&messages.into(), |it| out.extend_from_slice(&it));
        out
    }

    proptest! {
        #[test]
        fn messages_cross_both_ways_byte_for_byte(
            lengths in vec(vec(prop_oneof![0..300usize, 4000..5000usize], 1..4), 0..8),
        ) {
            let body = |length: &usize| vec![*length as u8; *length];
            let sent = lengths.iter().map(|it| message(&it.iter().map(body).collect::<Vec<_>>()));
            let sent = Bytes::from(sent.collect::<Vec<_>>().concat());
            let publisher = endpoint(SocketType::Pub, Some("video"), &[]);
            let import = Import::for_endpoint(&publisher).unwrap();
            let mut moved = spans(&sent);
            let in_mesh = import.translate(sent.clone(), &mut moved);
            prop_assert_eq!(moved, spans(&in_mesh));
            let subscriber = endpoint(SocketType::Sub, Some("video"), &[]);
            let mut export = Export::for_endpoint(&subscriber).unwrap();
            export.subscribe(b"", 1).unwrap();
            prop_assert_eq!(exported(&export, in_mesh.to_vec()), sent);
        }
    }

    #[test]
    fn a_subscriber_with_a_topic_gets_only_that_topic_and_its_own_prefixes() {
        let mut export = Export::for_endpoint(&endpoint(SocketType::Sub, Some("t"), &[])).unwrap();
        assert_eq!(export.subscribe(b"a", 9), Ok(vec![b"t".to_vec()]));
        assert_eq!(export.subscribe(b"b", 9), Ok(vec![]));
        let all: [&[&str]; 5] = [
            &["t", "a1"],
            &["t2", "a2"],
            &["t", "c"],
            &["t"],
            &["t", "b", ""],
        ];
        let wanted = [message(&["a1"]), message(&["b", ""])].concat();
        assert_eq!(exported(&export, all.map(message).concat()), wanted);
        assert_eq!(export.unsubscribe(b"a"), [[0; 0]; 0]);
        assert_eq!(export.unsubscribe(b"b"), [b"t"]);
    }

    #[test]
    fn only_former_prefixes_are_awaited_once_they_are_known() {
        let start = |former, prefixes: &[&str]| {
            let export = Export::for_endpoint(&endpoint(SocketType::Sub, Some("t"), &[]));
            let mut export = export.unwrap().with_former(former);
            for prefix in prefixes {
                export.subscribe(prefix.as_bytes(), 9).unwrap();
            }
            export
        };
        let interests = |export: &Export| {
            [["t", "a"], ["t", "b"], ["t", "c"], ["t2", "a"]]
                .map(|it| export.interest(&message(&it)))
        };
        use Interest::*;

        let failed = start(FormerPrefixes::default(), &["a"]);
        let first = start(failed.end(true), &["a", "b"]);
        assert_eq!(interests(&first), [Wanted, Wanted, Expected, Unwanted]);
        let crashed = start(first.end(false), &["a"]);
        let changed = start(crashed.end(true), &["a"]);
        assert_eq!(interests(&changed), [Wanted, Expected, Unwanted, Unwanted]);
        let next = start(changed.end(false), &["a"]);
        assert_eq!(interests(&next), [Wanted, Unwanted, Unwanted, Unwanted]);
    }

    #[test]
    fn subscriptions_are_narrowed_to_the_prefixes() {
        let mut export =
            Export::for_endpoint(&endpoint(SocketType::Sub, None, &["ab", "c"])).unwrap();
        assert_eq!(export.subscribe(b"", 9).unwrap(), [&b"ab"[..], b"c"]);
        assert_eq!(export.subscribe(b"a", 9), Ok(vec![]));
        assert_eq!(export.subscribe(b"$zmesh.ready", 9), Ok(vec![]));
        assert_eq!(export.subscribe(b"x", 3), Err(SubscribeError::TooMany));
        assert_eq!(export.unsubscribe(b""), [b"c"]);
        assert_eq!(export.unsubscribe(b"a"), [b"ab"]);
    }

    #[test]
    fn only_the_prefixes_of_a_publisher_cross() {
        let import = Import::for_endpoint(&endpoint(SocketType::Pub, None, &["a"])).unwrap();
        let chunk = Bytes::from([message(&["b"]), message(&["a1", "x"])].concat());
        let mut crossing = spans(&chunk);
        import.translate(chunk.clone(), &mut crossing);
        assert_eq!(crossing, spans(&chunk)[1..]);
    }
}
