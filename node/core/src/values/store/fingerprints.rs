//! Finds the fingerprint of a topic after a merge of two copies.
//!
//! A fingerprint may stay only if the merge has added no message, not even a removed one. In doubt,
//! the topic gets a new fingerprint, and its followers get a gap.

use std::collections::BTreeSet;

use foldhash::HashMap;

use crate::values::topic::{Entry, Topic};
use crate::wire::Stamp;
use crate::wire::values::{Ancestry, Fingerprint, Id, TopicEntries, Version};

/// Whose fingerprint a merge prefers, if both copies have had the same messages but an earlier
/// merge has given them different fingerprints. Followers have those of the owner.
#[derive(Clone, Copy, Debug)]
pub(in crate::values) enum Precedence {
    Own,
    /// The received copy is from the owner, or is more recent than this node's. The version is that
    /// of the unstored records in its log, if there are any.
    Remote(Option<Version>),
}

/// Which of two merging copies of a partition has had all writes of the other.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lineage {
    own_covers: bool,
    remote_covers: bool,
    prefers_remote: bool,
}

/// The facts about one copy of a topic that decide the fingerprint after a merge.
pub(super) struct History {
    pub(super) fingerprint: Fingerprint,
    /// The ids of the stored messages, newest first, including the overwritten ones.
    ids: Vec<Id>,
    /// How many of the stored messages are not overwritten.
    shown: usize,
    /// The highest stamp that the topic has had; 0 if the copy does not know the topic.
    stamp: Stamp,
}

impl Lineage {
    pub(super) fn of(own: &Ancestry, theirs: &Ancestry, precedence: Precedence) -> Self {
        let mut with_log = theirs.clone();
        if let Precedence::Remote(Some(version)) = precedence {
            with_log.note(version.at(Stamp::MAX));
        }
        Self {
            own_covers: own.covers(theirs),
            remote_covers: with_log.covers(own),
            prefers_remote: matches!(precedence, Precedence::Remote(_)),
        }
    }

    /// The fingerprint of `merged`, the topic that has resulted from the copies `own` and `theirs`.
    /// For an id that the merge has recognized as a resend, `first_attempt` returns the original.
    pub(super) fn merged(
        self,
        own: &History,
        theirs: &History,
        merged: &Topic,
        first_attempt: impl Fn(&Id) -> Option<Id>,
    ) -> Fingerprint {
        if theirs.fingerprint == Fingerprint::EMPTY {
            // The other copy has no fingerprint. Derive one from the last message, so that two
            // nodes which load the same topic from old disks agree.
            let last = theirs
                .ids
                .first()
                .map(|it| Fingerprint::EMPTY.with(*it, 1))
                .unwrap_or(Fingerprint(theirs.stamp.get()));
            let is_same = own.continued_to(merged) == Some(own.fingerprint);
            return if is_same && merged.entries().len() <= own.shown {
                own.fingerprint
            } else {
                own.fingerprint.scrambled(last)
            };
        }
        if own.fingerprint == Fingerprint::EMPTY || own.fingerprint == theirs.fingerprint {
            return theirs.fingerprint;
        }

        // A copy that brings nothing new changes no cursor, so a merge can be repeated.
        if self.own_covers
            && !self.prefers_remote
            && own.continued_to(merged) == Some(own.fingerprint)
        {
            return own.fingerprint;
        }

        let mut bases = [
            self.own_covers.then_some(own),
            self.remote_covers.then_some(theirs),
        ];
        if self.prefers_remote {
            bases.reverse();
        }
        (own.united_with(theirs, merged, first_attempt))
            .or_else(|| {
                bases
                    .iter()
                    .flatten()
                    .find_map(|it| it.continued_to(merged))
            })
            .unwrap_or(own.fingerprint.scrambled(theirs.fingerprint))
    }
}

impl History {
    pub(super) fn of(topic: &Topic) -> Self {
        Self {
            fingerprint: topic.fingerprint,
            ids: topic.all().rev().map(Entry::id).collect(),
            shown: topic.entries().len(),
            stamp: topic.stamp(),
        }
    }

    /// The history of a received topic: `parts` has its overwritten messages, if any, and then its
    /// current ones.
    pub(super) fn of_parts(parts: &[TopicEntries]) -> Self {
        let current = &parts[parts.len() - 1];
        let entries = parts.iter().flat_map(|it| &it.entries).rev();
        let last = current.entries.last().map_or(Stamp::ZERO, |it| it.stamp);
        Self {
            fingerprint: current.fingerprint.0,
            ids: entries.map(|it| (it.origin, it.number)).collect(),
            shown: current.entries.len(),
            stamp: last.max(current.forgotten),
        }
    }

    /// The topic's present fingerprint, and then the fingerprint before each stored message.
    fn backwards(&self) -> impl Iterator<Item = Fingerprint> {
        let mut ids = self.ids.iter();
        std::iter::successors(Some(self.fingerprint), move |fingerprint| {
            Some(fingerprint.without(*ids.next()?))
        })
    }

    /// The exact fingerprint of the messages of both histories, if both still store all their
    /// messages since a common state. A resend does not count beside its first attempt. So the
    /// followers of a node that has stored a message alone get no gap when it returns.
    fn united_with(
        &self,
        other: &Self,
        merged: &Topic,
        first_attempt: impl Fn(&Id) -> Option<Id>,
    ) -> Option<Fingerprint> {
        let places: HashMap<Fingerprint, usize> = self.backwards().zip(0..).collect();
        let (other_new_count, common) = other
            .backwards()
            .enumerate()
            .find(|(_, it)| places.contains_key(it))?;
        let (own_new, own_old) = self.ids.split_at(places[&common]);
        let (other_new, other_old) = other.ids.split_at(other_new_count);
        let new: BTreeSet<_> = own_new.iter().chain(other_new).collect();

        // The sum is not exact if it has a resend already, or if one has kept its own id.
        let remaining = merged.all().map(Entry::id);
        let mut settled = remaining.chain(own_old.iter().chain(other_old).copied());
        let mut first_attempts = new.iter().filter_map(|it| first_attempt(it));
        if settled.any(|it| first_attempt(&it).is_some())
            || first_attempts.any(|it| !new.contains(&it))
        {
            return None;
        }

        let distinct = new.iter().filter(|it| first_attempt(it).is_none());
        Some(distinct.fold(common, |sum, it| sum.with(**it, 1)))
    }

    /// The fingerprint of `merged`, if its messages are those of this history, possibly followed by
    /// newer ones.
    fn continued_to(&self, merged: &Topic) -> Option<Fingerprint> {
        let ids = merged.entries().iter().rev().map(Entry::id);
        if self.shown == 0 || merged.entries().is_empty() {
            return (merged.stamp() <= self.stamp).then_some(self.fingerprint);
        }
        let newer = ids.clone().position(|it| it == self.ids[0])?;
        let mut pairs = ids.clone().skip(newer).zip(&self.ids[..self.shown]);
        let sum = ids
            .take(newer)
            .fold(self.fingerprint, |sum, it| sum.with(it, 1));
        pairs.all(|(one, other)| one == *other).then_some(sum)
    }
}
