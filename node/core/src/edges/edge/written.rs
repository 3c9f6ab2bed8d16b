//! Chooses the prefixes with which an edge follows the topics whose last values it has written.
//!
//! The edge subscribes to its [own topics](crate::edges::own_topics) under them at the hub. So its
//! copies stay current, and it can restore a value that the hub has lost. Too many *lasting* topics
//! are covered with shorter prefixes. *Expiring* topics, those with `keep-for`, often have a random
//! name that is used once, such as the result of a job. With a shorter prefix, the hub would have
//! to filter those of all sites for each edge, so the edge follows only as many as it has room for.

use bytes::Bytes;

use super::values::EdgeValues;
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::wire::edges::Profile;

/// The most prefixes for lasting topics.
const MAX_LASTING: usize = 256;

/// The most expiring topics, and the bytes to which their names are cut.
const MAX_EXPIRING: usize = 256;
const MAX_NAME_BYTES: usize = 255;

impl Profile {
    /// Follows these topics, too, as far as there is room. Returns whether any has been added.
    pub(super) fn add_written<'a>(&mut self, names: impl Iterator<Item = &'a Bytes>) -> bool {
        let mut room = MAX_EXPIRING.saturating_sub(self.count_expiring());
        let mut added = Vec::new();
        for name in names.filter(|it| !self.written.covers(it)) {
            if self.keep_for(name).is_none() {
                added.push(name.clone());
            } else if room > 0 {
                added.push(name.slice(..name.len().min(MAX_NAME_BYTES)));
                room -= 1;
            }
        }
        if added.is_empty() {
            return false;
        }

        let (expiring, lasting): (Vec<_>, Vec<_>) = self
            .written
            .iter()
            .cloned()
            .chain(added)
            .partition(|it| self.keep_for(it).is_some());
        let lasting = Prefixes::from_iter(lasting).limited(MAX_LASTING);
        self.written = lasting.or(&Prefixes::from_iter(expiring));
        true
    }

    /// Makes room if the edge follows too many expiring topics: only the names of existing values
    /// stay. That also drops shortened prefixes, which can date from an earlier release or from a
    /// rule without `keep-for`. The topics under them may be of other sites, so the edge follows
    /// one again only when it writes it. Returns whether anything has changed.
    pub(super) fn review_written(&mut self, values: &EdgeValues, now: Time) -> bool {
        let mut kept = Vec::new();
        let mut lasting = Vec::new();
        let mut followed = 0;
        for prefix in self.written.iter() {
            if self.keep_for(prefix).is_none() {
                kept.push(prefix.clone());
                continue;
            }

            let mut is_needed = values.writes().has(prefix);
            for (name, age) in values.ages_within(prefix, now) {
                match self.keep_for(name) {
                    None => lasting.push(name),
                    Some(limit) if age < limit => {
                        followed += 1;
                        is_needed |= name == prefix;
                    }
                    Some(_) => {}
                }
            }

            if is_needed {
                kept.push(prefix.clone());
            }
        }
        if followed <= MAX_EXPIRING && self.count_expiring() < MAX_EXPIRING {
            return false;
        }

        let before = std::mem::replace(&mut self.written, kept.into_iter().collect());
        self.add_written(lasting.into_iter());
        self.written != before
    }

    fn count_expiring(&self) -> usize {
        self.written
            .iter()
            .filter(|it| self.keep_for(it).is_some())
            .count()
    }

    fn keep_for(&self, topic: &[u8]) -> Option<Time> {
        let matching = self
            .topics
            .iter()
            .filter(|it| topic.starts_with(it.prefix.as_bytes()));
        matching.max_by_key(|it| it.prefix.len())?.keep_for
    }
}
