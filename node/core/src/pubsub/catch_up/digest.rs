//! Identifies last values by a hash of their bytes, to tell whether a subscriber already has a
//! value.
//!
//! Sequence numbers would not work, because a node may receive only some of the messages of a
//! record. Two equal messages on one topic get the same hash. That is harmless, because they give a
//! subscriber the same value.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use zmesh_zmtp::frames::{Span, WIDEST};

use crate::invariants::invariant;
use crate::names::name_of;
use crate::pubsub::publish::owner::for_each_message;

/// The hash of a message, or of a topic's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Digest(u64);

impl Digest {
    pub(crate) const MIN: Self = Self(0);
    pub(crate) const MAX: Self = Self(u64::MAX);

    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self(FixedState::default().hash_one(bytes))
    }
}

/// Consecutive messages on the same topic.
struct Run<'a> {
    name: &'a [u8],
    first: Span,
    last: Span,
}

/// Calls `each` once for every run of consecutive messages on the same topic. It gets the topic's
/// name, and the first and the last message of the run.
pub(crate) fn for_each_topic(messages: &[u8], mut each: impl FnMut(&[u8], Span, Span)) {
    let mut run: Option<Run<'_>> = None;
    let parsed = for_each_message(messages, 0..messages.len(), WIDEST, |span| {
        let name = name_of(&span, messages);
        match &mut run {
            Some(run) if run.name == name => run.last = span,
            _ => {
                let next = Run {
                    name,
                    first: span,
                    last: span,
                };
                if let Some(Run { name, first, last }) = run.replace(next) {
                    each(name, first, last);
                }
            }
        }
    });
    invariant("segments contain whole messages", || parsed.is_ok());
    if let Some(Run { name, first, last }) = run {
        each(name, first, last);
    }
}
