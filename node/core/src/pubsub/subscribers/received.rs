//! Which records this node has received from each origin, so that it can skip duplicates.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::memory::PartitionMap;
use crate::mesh::{Instance, Time};
use crate::peers::GONE_PEER_REMEMBERED_FOR;
use crate::pubsub::timers::SESSION_START_REMEMBERED_FOR;
use crate::wire::values::{Page, RETIRED};
use crate::wire::{MessageSeq, PartitionId, PartitionSet, StreamId};

/// The last sequence numbers of other processes.
#[derive(Debug, Default)]
pub(crate) struct Received {
    processes: HashMap<Instance, Process, FixedState>,
    /// For each partition, how far its owner had published when its session to this node began.
    /// Present only if this node lacks messages from before then.
    starts: BTreeMap<StreamId, Start>,
}

#[derive(Debug)]
struct Start {
    /// Each origin's last sequence number before the session began.
    numbers: BTreeMap<Instance, MessageSeq>,
    at: Time,
}

#[derive(Debug, Default)]
struct Process {
    /// The last sequence number of each stream that has an owner, if the process is
    /// their origin.
    streams: PartitionMap<StreamId, MessageSeq>,
    gone_since: Option<Time>,
}

/// The last message of each origin that the owner of a partition has published.
#[derive(Debug)]
pub(crate) struct Heard {
    numbers: BTreeMap<(PartitionId, Instance), MessageSeq>,
    /// Origins that have gone so long ago that the owner no longer lists their sequence numbers.
    /// This node may remember them for longer.
    retired: BTreeSet<Instance>,
}

impl Heard {
    pub(crate) fn of(page: &Page) -> Self {
        let retired = page.heard.iter().filter(|it| it.number == RETIRED);
        Self {
            numbers: page
                .numbers()
                .map(|it| ((it.partition, it.origin), it.number))
                .collect(),
            retired: retired.map(|it| it.origin).collect(),
        }
    }

    /// The last sequence number of an origin that the owner has published. It is `u64::MAX` for an
    /// origin that has gone so long ago that the owner no longer lists its numbers.
    pub(crate) fn last_of(&self, origin: Instance, partition: PartitionId) -> Option<MessageSeq> {
        let number = self.numbers.get(&(partition, origin)).copied();
        number.or_else(|| self.retired.contains(&origin).then_some(RETIRED))
    }
}

impl Received {
    /// Whether this node has received a last value that the owner of its partition lacks.
    pub(crate) fn is_ahead_of(&self, heard: &Heard, partition: PartitionId) -> bool {
        self.processes.iter().any(|(origin, process)| {
            let last = process.streams.get(&StreamId::values(partition));
            last.is_some_and(|last| {
                heard
                    .last_of(*origin, partition)
                    .unwrap_or(MessageSeq::ZERO)
                    < *last
            })
        })
    }

    /// The partitions in which a page lacks messages that this node has received, judging by their
    /// sequence numbers. The page is then probably from a former owner. Empty for a complete page.
    pub(crate) fn stale_in(&self, page: &Page) -> PartitionSet {
        let heard = page.heard.iter().filter(|_| !page.is_complete.0);
        let stale =
            heard.filter(|it| self.last_of(it.origin, StreamId::values(it.partition)) > it.number);
        stale.map(|it| it.partition).collect()
    }

    /// This node has the values of a partition. The messages that they include count as received,
    /// because a new owner may send the last ones again.
    pub(crate) fn include(&mut self, heard: &Heard, partition: PartitionId) {
        let origins = (partition, Instance(0))..=(partition, Instance(u64::MAX));
        for ((_, origin), last) in heard.numbers.range(origins) {
            self.is_new_of(*origin, StreamId::values(partition), *last);
        }
    }

    /// Notes which records an owner had published before its session to this node began. They may
    /// still arrive from another owner, and are accepted until a later record has arrived.
    pub(crate) fn note_start(&mut self, page: &Page, at: Time) {
        for heard in page
            .heard
            .chunk_by(|one, other| one.partition == other.partition)
        {
            let stream = StreamId::values(heard[0].partition);
            if heard
                .iter()
                .any(|it| self.last_of(it.origin, stream) < it.number)
            {
                let numbers = heard.iter().map(|it| (it.origin, it.number)).collect();
                self.starts.insert(stream, Start { numbers, at });
            }
        }
    }

    /// Remembers a process, even if it has published nothing.
    pub(crate) fn remember(&mut self, peer: Instance) {
        self.processes.entry(peer).or_default();
    }

    /// Whether the messages of an origin that end with this sequence number are new. If their owner
    /// has changed, they can arrive twice.
    pub(crate) fn is_new_of(
        &mut self,
        origin: Instance,
        stream: StreamId,
        last: MessageSeq,
    ) -> bool {
        let process = self.processes.entry(origin).or_default();
        let known = process.streams.get_or_default(stream);
        let new = last > *known;
        *known = last.max(*known);
        if new
            && !self.starts.is_empty()
            && let Entry::Occupied(start) = self.starts.entry(stream)
            && start.get().numbers.get(&origin) < Some(&last)
        {
            for (origin, overtaken) in start.remove().numbers {
                self.is_new_of(origin, stream, overtaken);
            }
        }
        new
    }

    /// The last received sequence number of an origin in a stream.
    pub(crate) fn last_of(&self, origin: Instance, stream: StreamId) -> MessageSeq {
        let process = self.processes.get(&origin);
        let last = process.and_then(|it| it.streams.get(&stream));
        last.copied().unwrap_or_default()
    }

    /// Forgets processes that have been gone for [`GONE_PEER_REMEMBERED_FOR`].
    pub(crate) fn expire(&mut self, is_here: impl Fn(Instance) -> bool, now: Time) {
        self.starts
            .retain(|_, it| now < it.at + SESSION_START_REMEMBERED_FOR);
        self.processes.retain(|instance, process| {
            if is_here(*instance) {
                process.gone_since = None;
                return true;
            }
            now.saturating_sub(*process.gone_since.get_or_insert(now)) < GONE_PEER_REMEMBERED_FOR
        });
    }

    /// Whether a process is still remembered, so that its session can continue.
    pub(crate) fn remembers(&self, peer: Instance) -> bool {
        self.processes.contains_key(&peer)
    }

    /// Number of remembered processes.
    pub(crate) fn len(&self) -> usize {
        self.processes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: Instance = Instance(1);

    #[test]
    fn a_process_is_remembered_for_ten_minutes_after_it_has_gone() {
        let mut received = Received::default();
        assert!(received.is_new_of(PEER, StreamId::new(3), MessageSeq::new(5)));
        received.expire(|_| false, Time::ZERO);
        received.expire(|_| false, GONE_PEER_REMEMBERED_FOR - Time::from_secs(1));
        assert!(!received.is_new_of(PEER, StreamId::new(3), MessageSeq::new(5)));
        received.expire(|_| false, GONE_PEER_REMEMBERED_FOR);
        assert!(received.is_new_of(PEER, StreamId::new(3), MessageSeq::new(5)));
    }
}
