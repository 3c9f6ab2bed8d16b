//! Sends an edge the last values of its [own topics](crate::edges::own_topics), and no others
//! under its written prefixes.
//!
//! These prefixes have a subscriber of their own. With a shared one, a later subscription of the
//! edge within such a prefix would bring no values, because they would count as delivered.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::known::Known;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner};
use crate::edges::interest::Subscriber;
use crate::edges::own_topics::OwnTopics;
use crate::edges::stream::Stream;
use crate::mesh::ClientId;
use crate::names::name_of;
use crate::wire::edges::Frame;
use crate::wire::edges::comparison::MAX_VALUES;

/// The most own topics of an edge. Beyond that, the uplink session ends. The next one has only
/// those that still have a value, and at most [`MAX_VALUES`].
const MAX_TOPICS: usize = 2 * MAX_VALUES;

/// The hub's subscription to the written prefixes of an edge.
///
/// Invariant: an own topic crosses only through this subscriber, and any other only through the
/// `main` one. So the messages of a topic stay in order. An answer passes the queues of both, and
/// so overtakes no message.
#[derive(Debug)]
pub(super) struct Following {
    subscriber: Subscriber,
    topics: OwnTopics,
    /// The prefixes under which the edge was told that it lacks values.
    partial: BTreeSet<Bytes>,
    read: Read,
    /// The two subscribers take turns, so that neither starves on a slow line.
    is_next: bool,
}

/// How far the hub has got with reading its values under the newest prefixes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Read {
    Running,
    /// It has ended while values may have been missing, and the edge has yet to be told that.
    Incomplete,
    Done,
}

impl Following {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner, topics: OwnTopics) -> Self {
        Self {
            subscriber: Subscriber::open(context, owner),
            topics,
            partial: BTreeSet::new(),
            read: Read::Done,
            is_next: false,
        }
    }

    /// Subscribes to the `added` prefixes, and stops following the `removed` ones.
    pub(super) fn change(
        &mut self,
        context: &mut Context<'_>,
        added: Vec<Bytes>,
        removed: Vec<Bytes>,
    ) -> Result<(), Broken> {
        let gone: BTreeSet<_> = removed.iter().cloned().collect();
        self.subscriber.change(context, &added, removed)?;
        self.read = Read::Running;

        let kept = self
            .topics
            .prefixes()
            .iter()
            .filter(|it| !gone.contains(*it))
            .cloned();
        self.topics.set_prefixes(kept.chain(added).collect());
        self.partial.retain(|it| !gone.contains(it));
        Ok(())
    }

    pub(super) fn client(&self) -> ClientId {
        self.subscriber.client()
    }

    pub(super) fn memory(&self) -> usize {
        self.topics.memory()
    }

    pub(super) fn note_write(&mut self, name: &[u8]) -> Result<(), Broken> {
        self.topics.add(name);
        if self.topics.len() > MAX_TOPICS {
            return Err(Broken);
        }
        Ok(())
    }

    /// Takes the next frame for the edge from either subscriber: an answer, or up to about `bytes`
    /// of messages.
    pub(super) fn take(
        &mut self,
        context: &mut Context<'_>,
        main: &mut Subscriber,
        bytes: usize,
    ) -> Option<Taken> {
        self.is_next = !self.is_next;
        if self.is_next
            && let Some(taken) = self.take_own(context, bytes)
        {
            return Some(taken);
        }
        while let Some(frame) = main.take(context, bytes) {
            match frame {
                Frame::Messages(chunk) => return Some(Taken::Subscribed(chunk)),
                answer => self.subscriber.answer(answer),
            }
        }
        self.take_own(context, bytes)
    }

    fn take_own(&mut self, context: &mut Context<'_>, bytes: usize) -> Option<Taken> {
        loop {
            match (self.subscriber.take(context, bytes)?, self.read) {
                (Frame::Messages(chunk), _) => return Some(Taken::Followed(chunk)),
                (Frame::Subscribed(true), Read::Running) => self.read = Read::Done,
                (Frame::Subscribed(false), Read::Running) => {
                    self.read = Read::Incomplete;
                }
                (Frame::Subscribed(_), Read::Incomplete) => {
                    self.read = Read::Done;
                    return Some(Taken::Answer(Frame::Subscribed(false)));
                }
                (answer, _) => return Some(Taken::Answer(answer)),
            }
        }
    }

    /// Removes the messages that must not cross from what [`Following::take`] has returned. Tells
    /// the edge when it first lacks a value under a prefix.
    pub(super) fn select(
        &mut self,
        context: &Context<'_>,
        stream: &mut Stream,
        known: &mut Known,
        taken: Taken,
    ) -> Result<Frame, Broken> {
        let (chunk, is_followed) = match taken {
            Taken::Answer(frame) => return Ok(frame),
            Taken::Followed(chunk) => (chunk, true),
            Taken::Subscribed(chunk) => (chunk, false),
        };

        let mut selected = Vec::new();
        for span in known.read(&chunk, context.now)? {
            let name = name_of(&span, &chunk);
            if self.topics.has(name) == is_followed {
                selected.extend_from_slice(&chunk[span.range()]);
            } else if is_followed
                && let Some(prefix) = self.topics.prefixes().find(name)
                && self.partial.insert(prefix.clone())
            {
                stream.send(&Frame::Withheld(prefix.clone()));
            }
        }
        Ok(Frame::Messages(selected.into()))
    }
}

/// What one of the two subscribers has for the edge.
pub(super) enum Taken {
    Answer(Frame),
    /// Messages under the written prefixes.
    Followed(Bytes),
    /// Messages under the edge's other prefixes.
    Subscribed(Bytes),
}
