//! Compares the snapshots of the nodes with what a watcher has passed on.
//!
//! The program's state is correct under two conditions: a single node has sent everything since the
//! start of a complete snapshot, and the topics that this node has not named are deleted.
//! Otherwise, the watcher asks for another snapshot.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::BuildHasher;

use zmesh_handshake::printable;

use super::Change;
use crate::values::topic_and_value;
use crate::{Frames, Message};

/// A delivering node sends a mark once a second. After this many in a row from one node, no other
/// node is delivering.
const MARKS_ALONE: u32 = 3;
/// A watcher remembers twice as many topics as its last snapshot had, plus this many.
const SPARE_TOPICS: usize = 1_000_000;

/// Where a message came from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    /// The index of the link.
    pub(super) link: usize,
    /// The number of the link's connection.
    pub(super) connection: u64,
    /// The number of the term.
    pub(super) term: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The current source has begun no snapshot.
    #[default]
    Unsure,
    Asked,
    Begun,
    Reconciled,
}

/// What a watcher remembers of a topic's value.
#[derive(Clone, Copy, Debug)]
struct Known {
    hash: u64,
    /// The number of the last snapshot that began before the value arrived.
    snapshot: u64,
}

/// Invariant: `topics` matches the values that the program will have after reading `changes`.
#[derive(Debug, Default)]
pub(super) struct Reconciler {
    prefix: String,
    changes: VecDeque<Change>,
    topics: HashMap<Vec<u8>, Known>,
    reconciled_topics: usize,
    snapshot: u64,
    is_repeating: bool,
    phase: Phase,
    source: Source,
    marks: u32,
    is_caught_up: bool,
    /// Until the watcher has caught up: the sources that have announced a snapshot, and those that
    /// have begun one.
    pending: BTreeSet<Source>,
    begun: BTreeSet<Source>,
}

impl Reconciler {
    pub(super) fn new(prefix: &[u8]) -> Self {
        Self {
            prefix: printable(prefix),
            ..Self::default()
        }
    }

    pub(super) fn pop(&mut self) -> Option<Change> {
        self.changes.pop_front()
    }

    pub(super) fn is_caught_up(&self) -> bool {
        self.is_caught_up
    }

    /// Sets the source of the messages that follow.
    pub(super) fn handle_source(&mut self, source: Source) {
        if self.source != source {
            self.source = source;
            self.phase = Phase::Unsure;
            self.marks = 0;
            self.is_repeating = false;
        }
    }

    /// Returns whether to ask for a snapshot.
    pub(super) fn handle_message(&mut self, message: Message) -> bool {
        let (topic, value) = topic_and_value(message);
        if value.iter().all(<[u8]>::is_empty) {
            self.topics.remove(&topic);
            self.changes.push_back(Change::Deleted { topic });
            return false;
        }

        let hasher = self.topics.hasher();
        let hash = value.iter().fold(0, |all, it| hasher.hash_one((all, it)));
        let has_room = self.topics.len() < 2 * self.reconciled_topics + SPARE_TOPICS;
        let latest = Known {
            hash,
            snapshot: self.snapshot,
        };

        let mut is_repeated = false;
        if let Some(known) = self.topics.get_mut(&topic) {
            is_repeated =
                known.hash == hash && (self.is_repeating || known.snapshot < self.snapshot);
            *known = latest;
        } else if has_room || self.phase != Phase::Unsure {
            self.topics.insert(topic.clone(), latest);
        }

        if !is_repeated {
            // Programs keep values, which must not hold on to a read buffer.
            let value = Frames::new(value);
            self.changes.push_back(Change::Value { topic, value });
        }
        // Values can expire without a deletion. A snapshot shows which topics are left.
        !has_room && self.request_snapshot_in(Phase::Reconciled)
    }

    /// Nodes of 0.2.1 and earlier send no snapshots, so their `$zmesh.ready` ends the first values.
    pub(super) fn handle_ready(&mut self, is_last: bool) {
        if !self.pending.remove(&self.source) && is_last {
            self.catch_up();
        }
    }

    /// Returns whether to ask for a snapshot.
    pub(super) fn handle_mark(&mut self, word: &[u8], has_several_links: bool) -> bool {
        let first = (!self.is_caught_up).then_some(self.source);
        self.is_repeating = word == b"begin" && self.snapshot > 0;
        match word {
            b"begin" => {
                self.phase = Phase::Begun;
                self.snapshot += 1;
                self.begun.extend(first);
            }
            b"pending" => self.pending.extend(first),
            b"complete" => return self.handle_complete(has_several_links),
            b"no-rule" => {
                tracing::warn!(
                    prefix = self.prefix,
                    "no topic with this prefix has `keep`, so its watcher gets no last values: \
                     correct the prefix, or add a [[topic]] rule without `feed`"
                );
                self.phase = Phase::Unsure;
                self.catch_up();
            }
            _ => {}
        }

        false
    }

    fn handle_complete(&mut self, has_several_links: bool) -> bool {
        self.marks = self.marks.saturating_add(1);
        let is_alone = !has_several_links || self.marks >= MARKS_ALONE;
        if self.phase == Phase::Begun && (is_alone || !self.is_caught_up) {
            let gone = self.topics.extract_if(|_, it| it.snapshot < self.snapshot);
            self.changes
                .extend(gone.map(|(topic, _)| Change::Deleted { topic }));
            self.phase = Phase::Reconciled;
            self.reconciled_topics = self.topics.len();
        }
        if self.begun.contains(&self.source) {
            self.catch_up();
        }
        is_alone && self.request_snapshot_in(Phase::Unsure)
    }

    fn request_snapshot_in(&mut self, phase: Phase) -> bool {
        let asks = self.phase == phase;
        if asks {
            self.phase = Phase::Asked;
        }
        asks
    }

    fn catch_up(&mut self) {
        if !self.is_caught_up {
            self.is_caught_up = true;
            self.changes.push_back(Change::CaughtUp);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a script, in which a number is a source, `a=1` is a message, and any other word is a
    /// mark.
    fn play(script: &str) -> String {
        let (mut reconciler, mut seen) = (Reconciler::new(b""), Vec::new());
        for word in script.split(' ') {
            match (word.parse(), word.split_once('=')) {
                (Ok(term), _) => reconciler.handle_source(Source {
                    term,
                    ..Source::default()
                }),
                (_, Some(it)) => {
                    reconciler.handle_message(Message(Frames::new(it)));
                }
                _ if word == "ready" => reconciler.handle_ready(true),
                _ if reconciler.handle_mark(word.as_bytes(), true) => seen.push("ask".into()),
                _ => {}
            }
            seen.extend(std::iter::from_fn(|| reconciler.pop()).map(|it| match it {
                Change::Value { topic, value } => {
                    format!("{}={}", printable(&topic), value.text(0))
                }
                Change::Deleted { topic } => format!("{}=", printable(&topic)),
                Change::CaughtUp => "mark".into(),
            }));
        }
        seen.join(" ")
    }

    #[test]
    fn only_a_complete_snapshot_of_the_only_source_deletes_topics() {
        let lines = include_str!("../../tests/snapshots.txt").lines();
        for line in lines.filter(|it| !it.starts_with('#')) {
            let (script, expected) = line.split_once(" -> ").expect("it has both");
            assert_eq!(play(script), expected, "{script}");
        }
    }
}
