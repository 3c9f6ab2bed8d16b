//! Which records this node has received from each origin, so that it can skip duplicates.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::memory::PartitionMap;
use crate::mesh::{Instance, Time};
use crate::peers::GONE_PEER_REMEMBERED_FOR;
use crate::pubsub::timers::SESSION_START_REMEMBERED_FOR;
use crate::wire::PartitionSet;
use crate::wire::values::{KEPT, Page, RETIRED};

/// The last sequence numbers of other processes.
#[derive(Debug, Default)]
pub(crate) struct Received {
    processes: HashMap<Instance, Process, FixedState>,
    /// Where a session has begun in the log of a partition, if this node lacks earlier records.
    starts: BTreeMap<u16, Start>,
}

#[derive(Debug)]
struct Start {
    /// Each origin's last sequence number before the session began.
    numbers: BTreeMap<Instance, u64>,
    at: Time,
}

#[derive(Debug, Default)]
struct Process {
    /// The last sequence number of each partition whose topics have one order, if the process is
    /// their origin.
    partitions: PartitionMap<u64>,
    gone_since: Option<Time>,
}

/// The last message of each origin that the owner of a partition has published.
#[derive(Debug)]
pub(crate) struct Heard {
    numbers: BTreeMap<(u16, Instance), u64>,
    /// Origins whose numbers the owner no longer names. This node may remember them for longer.
    retired: BTreeSet<Instance>,
}

impl Heard {
    pub(crate) fn of(page: &Page) -> Self {
        let retired = page.heard.iter().filter(|it| it.2 == RETIRED);
        Self {
            numbers: page.numbers().map(|it| ((it.0, it.1), it.2)).collect(),
            retired: retired.map(|it| it.1).collect(),
        }
    }

    /// The last sequence number of an origin that the owner has published. For a retired origin, it
    /// is above all real numbers.
    pub(crate) fn last_of(&self, origin: Instance, partition: u16) -> Option<u64> {
        let number = self.numbers.get(&(partition, origin)).copied();
        number.or_else(|| self.retired.contains(&origin).then_some(RETIRED))
    }
}

impl Received {
    /// Whether this node has received a last value that the owner of its partition lacks.
    pub(crate) fn is_ahead_of(&self, heard: &Heard, partition: u16) -> bool {
        self.processes.iter().any(|(origin, process)| {
            let last = process.partitions.get(&(partition | KEPT));
            last.is_some_and(|last| heard.last_of(*origin, partition).unwrap_or(0) < *last)
        })
    }

    /// The partitions in which a page names a lower number than this node has received. Its sender
    /// is probably a former owner, unless the page is complete.
    pub(crate) fn stale_in(&self, page: &Page) -> PartitionSet {
        let heard = page.heard.iter().filter(|_| !page.is_complete.0);
        let stale = heard.filter(|it| self.last_of(it.1, it.0 | KEPT) > it.2);
        stale.map(|it| it.0).collect()
    }

    /// This node has the values of a partition. The messages that they include count as received,
    /// because a new owner may send the last ones again.
    pub(crate) fn include(&mut self, heard: &Heard, partition: u16) {
        let origins = (partition, Instance(0))..=(partition, Instance(u64::MAX));
        for ((_, origin), last) in heard.numbers.range(origins) {
            self.is_new_of(*origin, partition | KEPT, *last);
        }
    }

    /// Notes which records an owner had published before its session to this node began. They may
    /// still arrive from another owner, and are accepted until a later record has arrived.
    pub(crate) fn note_start(&mut self, page: &Page, at: Time) {
        for heard in page.heard.chunk_by(|one, other| one.0 == other.0) {
            let partition = heard[0].0 | KEPT;
            if heard.iter().any(|it| self.last_of(it.1, partition) < it.2) {
                let numbers = heard.iter().map(|it| (it.1, it.2)).collect();
                self.starts.insert(partition, Start { numbers, at });
            }
        }
    }

    /// Remembers a process, even if it has published nothing.
    pub(crate) fn remember(&mut self, peer: Instance) {
        self.processes.entry(peer).or_default();
    }

    /// Whether the messages of an origin that end with this sequence number are new. If their owner
    /// has changed, they can arrive twice.
    pub(crate) fn is_new_of(&mut self, origin: Instance, partition: u16, last: u64) -> bool {
        let process = self.processes.entry(origin).or_default();
        let known = process.partitions.get_or_default(partition);
        let new = last > *known;
        *known = last.max(*known);
        if new
            && !self.starts.is_empty()
            && let Entry::Occupied(start) = self.starts.entry(partition)
            && start.get().numbers.get(&origin) < Some(&last)
        {
            for (origin, overtaken) in start.remove().numbers {
                self.is_new_of(origin, partition, overtaken);
            }
        }
        new
    }

    /// The last received sequence number of an origin in a partition.
    pub(crate) fn last_of(&self, origin: Instance, partition: u16) -> u64 {
        let process = self.processes.get(&origin);
        let last = process.and_then(|it| it.partitions.get(&partition));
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
        assert!(received.is_new_of(PEER, 3, 5));
        received.expire(|_| false, Time::ZERO);
        received.expire(|_| false, GONE_PEER_REMEMBERED_FOR - Time::from_secs(1));
        assert!(!received.is_new_of(PEER, 3, 5));
        received.expire(|_| false, GONE_PEER_REMEMBERED_FOR);
        assert!(received.is_new_of(PEER, 3, 5));
    }
}
