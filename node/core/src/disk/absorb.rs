//! Merges successive batches of disk changes into one. So data that one batch adds and a later
//! batch erases never needs disk space.

use std::collections::BTreeMap;

use super::{PartitionRows, QueueRows, Rows};

impl Rows {
    /// Merges a later batch of disk changes into this one. Writing the result has the same effect
    /// as writing both batches in turn.
    pub(crate) fn absorb(&mut self, later: Self) {
        self.header = later.header;
        self.groups = later.groups.or(self.groups.take());
        for (name, rows) in later.queues {
            self.queues.entry(name).or_default().absorb(rows);
        }
        for (partition, rows) in later.partitions {
            self.partitions.entry(partition).or_default().absorb(rows);
        }
        self.recent_from = self.recent_from.max(later.recent_from);
        self.recent = self.recent.split_off(&self.recent_from.unwrap_or(0));
        self.recent.extend(later.recent);
        self.horizons.extend(later.horizons);
    }

    /// Returns the changes that erase from the disk all tasks and partitions that these rows
    /// contain.
    pub(crate) fn erasure(&self) -> Self {
        let mut erasure = Self::default();
        for (name, rows) in &self.queues {
            let queue = erasure.queues.entry(name.clone()).or_default();
            queue
                .tasks
                .extend(rows.tasks.iter().map(|(id, _)| (*id, None)));
        }
        for (partition, rows) in &self.partitions {
            let topics = rows
                .topics
                .keys()
                .map(|it| (it.clone(), Default::default()));
            erasure.partitions.entry(*partition).or_default().topics = topics.collect();
        }
        erasure
    }
}

impl QueueRows {
    fn absorb(&mut self, later: Self) {
        if later.replaces_finished {
            self.finished = BTreeMap::new();
            self.replaces_finished = true;
        }
        self.finished.extend(later.finished);
        let mut tasks: BTreeMap<_, _> = self.tasks.drain(..).collect();
        tasks.extend(later.tasks);
        self.tasks.extend(tasks);
    }
}

impl PartitionRows {
    fn absorb(&mut self, mut later: Self) {
        if !later.keeps_seen {
            self.seen = later.seen;
            self.keeps_seen = false;
        }
        for (name, rows) in later.topics {
            let Some(earlier) = self.topics.get_mut(&name) else {
                self.new_topics.extend(later.new_topics.take(&name));
                self.topics.insert(name, rows);
                continue;
            };
            match rows.stay_from {
                Some(first) => {
                    earlier.stay_from = earlier.stay_from.map(|it| it.max(first));
                    earlier.entries.retain(|(rank, _)| *rank >= first);
                    earlier.entries.extend(rows.entries);
                }
                // The topic is erased before it has ever reached the disk.
                None if rows.entries.is_empty() && self.new_topics.contains(&name) => {
                    self.new_topics.remove(&name);
                    self.topics.remove(&name);
                }
                None => *earlier = rows,
            }
        }
    }
}
