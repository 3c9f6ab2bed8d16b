//! Entries that have passed through older nodes. Each node guesses their stamps from their arrival,
//! so those of two copies cannot be compared.

use super::Values;
use super::merging::finished_of;
use crate::copies::Ids;
use crate::mesh::Time;
use crate::values::topic::{Entry, Topic};
use crate::wire::values::{Contents, Record};

impl Values {
    /// Stamps a record of an older node, as the latest of its partition.
    pub(crate) fn stamp(&mut self, record: &Record, now: Time) -> u64 {
        let stamp = self.give_stamp(record, self.next_stamp(record.partition(), now), now);
        let copy = self.copies.get_or_default(record.partition());
        copy.converted = copy.latest;
        stamp
    }

    /// Makes way for a successor of this copy that has passed through an older node: removes the
    /// entries up to its stamp `converted`. Deletions stay, unless it has their topics.
    pub(crate) fn give_way(&mut self, partition: u16, successor: &Contents) {
        let Some(copy) = self.copies.get_mut(&partition) else {
            return;
        };
        let live = copy.topics.values().filter(|it| it.messages() > 0);
        let mut names: Vec<Vec<u8>> = live.map(|it| it.name.to_vec()).collect();
        names.extend(successor.topics.iter().map(|it| it.name.clone()));
        for name in names {
            self.index.change(&mut copy.topics, &name, |topic| {
                remove_until(successor.converted, topic, &mut copy.seen);
            });
        }
    }

    /// Removes this copy's entries up to a stamp, in the topics whose value another one brings.
    pub(crate) fn prefer_theirs(&mut self, partition: u16, other: &Contents, stamp: u64) {
        let Some(copy) = self.copies.get_mut(&partition) else {
            return;
        };
        for theirs in &other.topics {
            let Some((ours, last)) = copy.topics.get(&theirs.name[..]).zip(theirs.entries.last())
            else {
                continue;
            };
            let (ours, last) = (ours.entries(), (last.origin, last.number));
            let is_finished = copy.seen.contains(last) && ours.iter().all(|it| it.id() != last);
            let ranks = theirs
                .entries
                .iter()
                .map(|it| (it.stamp, (it.origin, it.number)));
            if !is_finished && !ranks.eq(ours.iter().map(Entry::rank)) {
                let remove = |it: &mut Topic| remove_until(stamp, it, &mut copy.seen);
                self.index.change(&mut copy.topics, &theirs.name, remove);
            }
        }
    }

    /// Removes another copy's entries up to a stamp, in the topics whose value this one has.
    pub(crate) fn prefer_ours(&self, other: &mut Contents, stamp: u64, now: Time) {
        let finished = finished_of(&mut other.finished, now);
        for theirs in &mut other.topics {
            let last = self.last_of(&theirs.name).1;
            if last.is_some_and(|it| !finished.contains(it)) {
                theirs.entries.retain(|it| it.stamp > stamp);
            }
        }
    }
}

/// Removes the entries up to a stamp, without finishing them.
fn remove_until(stamp: u64, topic: &mut Topic, seen: &mut Ids) {
    let old = topic.entries().iter().take_while(|it| it.stamp <= stamp);
    let old = old.inspect(|it| seen.remove(it.id())).count();
    let rest = Vec::from_iter(topic.entries().iter().skip(old).cloned());
    topic.set(rest, usize::MAX);
}
