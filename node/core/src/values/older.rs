//! Converts between copies and the states of older nodes, which have no ids, stamps or deletions.
//!
//! In their states, a deleted topic is simply missing. So for the time before a conversion, logs
//! decide: if one log continues another, its copy is right about that time.

use super::context::Context;
use super::log::Log;
use super::pieces::Whole;
use super::topic::Entry;
use super::{store, topic};
use crate::wire::values::{Contents, End, Logged, Part, Stamped, State, TopicEntries, Values};

/// A piece for an older node.
pub(super) fn state_of(piece: Part) -> State {
    let topics = piece.contents.topics.into_iter().map(|topic| {
        let messages = topic.entries.into_iter().map(|it| it.message);
        Values {
            silent_ms: topic.silent_ms,
            messages: messages.filter(|it| !topic::is_deletion(it)).collect(),
        }
    });
    State {
        partition: piece.partition,
        begins: piece.index == 0,
        is_replica: piece.offer.is_none(),
        topics: topics.filter(|it| !it.messages.is_empty()).collect(),
        unfinished: piece.unfinished.into_iter().map(|it| it.logged).collect(),
        end: piece.end,
    }
}

/// A record from an older node.
pub(super) fn unstamped(logged: Logged) -> Stamped {
    Stamped { stamp: 0, logged }
}

/// A piece from an older node. It arrives at the stamp `arrival`, and has this index.
pub(super) fn piece_of(state: State, index: u32, arrival: u64) -> Part {
    let topics = state.topics.into_iter();
    Part {
        partition: state.partition,
        index,
        offer: (!state.is_replica).then_some(0),
        contents: Contents {
            topics: topics.filter_map(|it| entries_of(it, arrival)).collect(),
            converted: arrival,
            ..Contents::default()
        },
        unfinished: state.unfinished.into_iter().map(unstamped).collect(),
        end: state.end,
    }
}

/// Stamps the last message with its arrival minus its silence, so that a stale copy does not win.
/// Another copy can have the same messages with other ids, so the first one ends all older ones.
fn entries_of(values: Values, arrival: u64) -> Option<TopicEntries> {
    let name = topic::name_in(values.messages.last()?)?.to_vec();
    let last = arrival.saturating_sub(values.silent_ms.saturating_mul(1_000_000));
    let first = last.saturating_sub(values.messages.len() as u64);
    let entries = values
        .messages
        .into_iter()
        .zip(1..)
        .map(|(message, count)| Entry::stand_in(first + count, message.0, count == 1).into());
    Some(TopicEntries {
        name,
        silent_ms: values.silent_ms,
        forgotten: 0,
        entries: entries.collect(),
    })
}

/// Before a merge, drops what the logs show to be outdated in either copy. Returns the number up to
/// which the records of the other copy need not be stored.
pub(super) fn reconcile(
    context: &Context,
    values: &mut store::Values,
    known: Option<&Log>,
    whole: &mut Whole,
    takes_log: bool,
) -> u64 {
    let partition = whole.partition;
    let lineage = known.map(|log| Lineage::of(&whole.end, log, context));
    let (latest, converted) = values.stamps_of(partition);
    let contents = &mut whole.contents;
    if whole.is_converted {
        contents.converted = contents.converted.max(latest);
    }
    // Without a common origin, a log may only seem to continue another, such as an empty one.
    let mut origins = whole.end.last_records.iter().map(|it| it.origin);
    let related = known.filter(|log| origins.any(|it| log.next_of(it).is_some()));
    let guessed = related.map_or(0, |_| converted.max(contents.converted));
    let has_stored_ours = related.is_some_and(|log| whole.end.stored >= log.stored);
    let mut stored = whole.end.stored;
    match lineage {
        Some(Lineage::Behind | Lineage::Same) if whole.is_converted => {
            (*contents, stored) = (Contents::default(), whole.end.last);
        }
        Some(Lineage::Behind) if converted > 0 => {
            for topic in &mut contents.topics {
                topic.entries.retain(|it| it.stamp > converted.max(guessed));
            }
        }
        Some(Lineage::Ahead) if takes_log && contents.converted > 0 => {
            contents.converted = contents.converted.max(guessed);
            values.give_way(partition, contents);
        }
        _ if guessed == 0 => {}
        Some(Lineage::Ahead | Lineage::Same) if takes_log => {
            values.prefer_theirs(partition, contents, guessed);
        }
        Some(Lineage::Ahead) if has_stored_ours => {
            values.prefer_theirs(partition, contents, guessed)
        }
        Some(Lineage::Behind | Lineage::Same) => values.prefer_ours(contents, guessed, context.now),
        _ => {}
    }
    stored
}

/// How the log of another copy relates to this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lineage {
    /// This node has stored all its records, and more.
    Behind,
    Same,
    /// It has all records of this node, and more.
    Ahead,
    Unrelated,
}

impl Lineage {
    fn of(other: &End, own: &Log, context: &Context) -> Self {
        // Logs forget origins that have gone.
        let has = |next: Option<u64>, origin, number| match next {
            Some(next) => next > number,
            None => !context.mesh.is_live(origin),
        };
        let mut theirs = other.last_records.iter();
        let we_have = theirs.all(|it| has(own.next_of(it.origin), it.origin, it.number));
        let they_have = own.last_records().iter().all(|it| {
            let mut theirs = other.last_records.iter();
            let found = theirs.find(|other| other.origin == it.origin);
            has(found.map(|it| it.number + 1), it.origin, it.number)
        });
        if we_have && other.last < own.stored {
            Self::Behind
        } else if we_have && other.last == own.stored {
            Self::Same
        } else if they_have && other.last > own.stored && other.last >= own.last {
            Self::Ahead
        } else {
            Self::Unrelated
        }
    }
}
