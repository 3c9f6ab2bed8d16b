//! Sorts stored tasks into queue order, and splits a backup into parts that a node can restore one
//! at a time.

use std::collections::{BTreeMap, VecDeque};

use super::{FinishedRow, Header, QueueRows, Rows, TaskRow, TopicRows};
use crate::mesh::Time;
use crate::names::groups::GROUP;
use crate::wire::queues::PauseCommand;

/// A backup is restored in parts of about this size. A task or topic that is larger gets a part of
/// its own.
const PART_BYTES: usize = 1 << 20;

/// When a backup is split into parts, each task or value counts as this many bytes plus its body.
/// So a part with tiny bodies cannot have so many rows that restoring it takes long.
const ROW_BYTES: usize = 256;

/// When a backup is split into parts, each queue or topic counts as this many bytes plus its rows.
/// That limits their number in a part: restoring each can change another database page, and acks to
/// clients wait until all these pages are written.
const NAME_BYTES: usize = 512;

impl QueueRows {
    /// The last command to pause or resume the queue, if that has paused it.
    pub(crate) fn pause(&self) -> Option<&FinishedRow> {
        let (last, row) = self
            .finished
            .values()
            .flatten()
            .filter(|it| it.origin == PauseCommand::ORIGIN)
            .filter_map(|row| {
                let &(_, number) = row.ranges.last()?;
                Some((PauseCommand::from(number), row))
            })
            .max_by_key(|(command, _)| *command)?;
        last.pauses.then_some(row)
    }

    /// Removes all tasks, and returns them in queue order. The tasks of one origin are sorted by
    /// sequence number, and the origins take turns by age. `TaskRow::position` only decides among
    /// tasks of equal or unknown age, because it changes when a row is rewritten.
    pub(crate) fn take_tasks(&mut self) -> impl Iterator<Item = ((u64, u64), TaskRow)> + use<> {
        let mut tasks = std::mem::take(&mut self.tasks);
        tasks.sort_by_key(|(id, _)| *id);
        let mut origins = BTreeMap::<u64, VecDeque<_>>::new();
        for (id, task) in tasks {
            if let Some(task) = task {
                let (origin, _) = id;
                origins.entry(origin).or_default().push_back((id, task));
            }
        }

        let mut turns = Vec::new();
        for (origin, tasks) in &origins {
            // A delayed or retried task seems younger, but was pushed before its successors.
            let mut pushed_at = u64::MAX;
            for (_, task) in tasks.iter().rev() {
                pushed_at = pushed_at.min(task.entered_at);
                turns.push((pushed_at, task.position, *origin));
            }
        }
        turns.sort_unstable();

        turns
            .into_iter()
            .filter_map(move |(.., origin)| origins.get_mut(&origin)?.pop_front())
    }
}

impl TopicRows {
    /// How many of the topic's oldest rows are hidden. These are overwritten values, which stay
    /// stored only because a merge may restore them.
    pub(crate) fn hidden(&self) -> usize {
        let shown = self.entries.last().and_then(|(_, row)| row.shown);
        shown.map_or(0, |it| self.entries.len().saturating_sub(it.max(1)))
    }

    /// Removes the overwritten values that were stored in case a merge restores them. The backup
    /// format could not tell them from current values. Also removes the fingerprints, which a
    /// backup omits.
    pub(crate) fn remove_hidden(&mut self) {
        self.entries.drain(..self.hidden());
        for (_, row) in &mut self.entries {
            row.shown = Default::default();
            row.fingerprint = Default::default();
        }
    }
}

impl Rows {
    /// Ages a backup's data by the time from its creation until the wall-clock time `wall`. The
    /// nodes that restore the backup then do not age it again by their own wall clocks.
    pub fn resume_at(&mut self, wall: Time) {
        self.header.clocks = self.header.clocks.resumed(wall);
        self.header.clocks.wall = u64::MAX;
    }

    /// The queues and groups that have tasks in these rows, each with whether it is paused.
    pub fn queues(&self) -> impl Iterator<Item = (&[u8], bool)> {
        self.queues
            .iter()
            .filter(|(_, rows)| !rows.tasks.is_empty())
            .map(|(name, rows)| (&name[..], rows.pause().is_some()))
    }

    /// Removes all last values, and all queues and groups except those that are `wanted`.
    pub fn retain_queues(&mut self, wanted: impl Fn(&[u8]) -> bool) {
        self.partitions.clear();
        self.queues.retain(|name, _| wanted(name));
        if let Some(groups) = &mut self.groups {
            let all = groups.chunk_by(|_, next| !next.starts_with(GROUP));
            *groups = all.filter(|it| wanted(&it[0])).flatten().cloned().collect();
        }
    }

    /// Splits a backup's groups, tasks and last values into parts that can be restored one at a
    /// time. The ids of finished tasks are left out, because a restore never removes data from the
    /// mesh.
    pub fn into_parts(self) -> Vec<Self> {
        let header = Header {
            clocks: self.header.clocks,
            ..Header::default()
        };
        let mut parts = Parts {
            header,
            all: Vec::new(),
            bytes: PART_BYTES,
        };

        // In the list of groups, each name is followed by entries that describe that group. Put
        // them into the same part of the backup, so that they are restored together.
        let groups = self.groups.unwrap_or_default();
        for group in groups.chunk_by(|_, next| !next.starts_with(GROUP)) {
            let part = parts.with_room(group.iter().map(|it| NAME_BYTES + it.len()).sum());
            part.groups.get_or_insert_default().extend_from_slice(group);
        }

        for (name, mut queue) in self.queues {
            let pause = queue.pause().cloned();
            for (position, (id, task)) in (0..).zip(queue.take_tasks()) {
                let name_bytes = if position == 0 { NAME_BYTES } else { 0 };
                let part = parts.with_room(name_bytes + ROW_BYTES + task.body.len());
                let queue = part.queues.entry(name.clone()).or_default();
                if queue.tasks.is_empty()
                    && let Some(pause) = &pause
                {
                    queue.finished.insert(0, vec![pause.clone()]);
                }
                queue.tasks.push((id, Some(TaskRow { position, ..task })));
            }
        }

        let mut topics = Vec::new();
        for (partition, rows) in self.partitions {
            topics.extend(
                rows.topics
                    .into_iter()
                    .map(|(name, topic)| (name, partition, topic)),
            );
        }

        // Sort the topics like their database keys, so that restoring one part of the backup
        // changes few database pages.
        topics.sort_unstable_by(|(a, ..), (b, ..)| (a.len(), a).cmp(&(b.len(), b)));
        for (name, partition, mut topic) in topics {
            topic.remove_hidden();
            let bytes = topic
                .entries
                .iter()
                .filter_map(|(_, row)| row.message.as_ref())
                .map(|it| it.len() + ROW_BYTES)
                .sum::<usize>();
            let part = parts.with_room(NAME_BYTES + name.len() + bytes);
            let rows = part.partitions.entry(partition).or_default();
            rows.topics.insert(name, topic);
        }

        parts.all
    }
}

struct Parts {
    header: Header,
    all: Vec<Rows>,
    /// The size so far of the backup part that is being filled.
    bytes: usize,
}

impl Parts {
    fn with_room(&mut self, bytes: usize) -> &mut Rows {
        if self.bytes + bytes >= PART_BYTES {
            self.bytes = 0;
            self.all.push(Rows {
                header: self.header.clone(),
                ..Rows::default()
            });
        }
        self.bytes += bytes;
        self.all.last_mut().expect("the first row adds a part")
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::wire::PartitionId;
    use crate::wire::queues::Attempts;

    #[test]
    fn origins_take_turns_by_age_although_rows_were_rewritten() {
        // The id, the position and `entered_at`. The first task is delayed.
        let stored = [
            ((7, 1), 5, 900),
            ((7, 2), 6, 10),
            ((3, 1), 1, 20),
            ((3, 2), 2, 30),
        ];
        let row = |position, entered_at| TaskRow {
            position,
            previous: 0,
            attempt: Attempts::NONE,
            notes: None,
            body: Bytes::new(),
            retries: 0,
            entered_at,
        };
        let mut rows = QueueRows {
            tasks: stored.map(|it| (it.0, Some(row(it.1, it.2)))).into(),
            ..QueueRows::default()
        };
        let order: Vec<_> = rows.take_tasks().map(|it| it.0).collect();
        assert_eq!(order, stored.map(|it| it.0));
    }

    #[test]
    fn a_part_has_few_topics_and_these_are_neighbours_on_a_disk() {
        let mut rows = Rows::default();
        let names: Vec<_> = (0..5000).map(|it| Bytes::from(format!("{it}"))).collect();
        for name in &names {
            let partition = rows.partitions.entry(PartitionId::of_topic(name));
            (partition.or_default().topics).insert(name.clone(), TopicRows::default());
        }
        let mut rest = &names[..];
        for part in rows.into_parts() {
            let topics: BTreeMap<_, _> = part
                .partitions
                .into_values()
                .flat_map(|it| it.topics)
                .collect();
            assert!(topics.len() <= 2048, "{}", topics.len());
            let next = rest.split_off(..topics.len()).unwrap();
            assert!(next.iter().all(|it| topics.contains_key(it)));
        }
        assert!(rest.is_empty());
    }
}
