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

/// For each origin and stream, the sequence number of the last published message that this node has
/// received. It serves to skip duplicates.
#[derive(Debug, Default)]
pub(crate) struct Received {
    processes: HashMap<Instance, Process, FixedState>,
    /// For each partition of last values, the sequence numbers up to which its owner had sent out
    /// messages when the owner's session to this node began. There is an entry only if this node
    /// has not received all of those messages.
    starts: BTreeMap<StreamId, Start>,
}

#[derive(Debug)]
struct Start {
    /// For each origin, the sequence number of its last message that the partition's owner had sent
    /// out before the owner's session to this node began.
    numbers: BTreeMap<Instance, MessageSeq>,
    at: Time,
}

#[derive(Debug, Default)]
struct Process {
    /// For each partition's stream, the sequence number of the last message that this node has
    /// received with this process as its origin.
    streams: PartitionMap<StreamId, MessageSeq>,
    gone_since: Option<Time>,
}

/// Which published messages a page of last values already includes: for each partition and origin,
/// the sequence number of the last message that the owner has sent out.
#[derive(Debug)]
pub(crate) struct Heard {
    numbers: BTreeMap<(PartitionId, Instance), MessageSeq>,
    /// The origins that left the mesh so long ago that the owner's pages no longer list their
    /// sequence numbers. This node may still remember such numbers, and must not conclude that the
    /// owner lacks messages.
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

    /// The sequence number of the last message from `origin` that the owner of `partition` had sent
    /// out when it built its page. It is `u64::MAX` if the origin left the mesh so long ago that
    /// the owner no longer lists its numbers.
    pub(crate) fn last_of(&self, origin: Instance, partition: PartitionId) -> Option<MessageSeq> {
        match self.numbers.get(&(partition, origin)) {
            Some(number) => Some(*number),
            None if self.retired.contains(&origin) => Some(RETIRED),
            None => None,
        }
    }
}

impl Received {
    /// Whether this node has received a last value in `partition` that the owner lacks. `heard` has
    /// the sequence numbers up to which the owner has each origin's messages.
    pub(crate) fn is_ahead_of(&self, heard: &Heard, partition: PartitionId) -> bool {
        self.processes.iter().any(|(origin, process)| {
            let Some(received) = process.streams.get(&StreamId::values(partition)) else {
                return false;
            };
            let in_page = heard.last_of(*origin, partition);
            in_page.unwrap_or(MessageSeq::ZERO) < *received
        })
    }

    /// The partitions for which a page is outdated: its sequence numbers show that it lacks
    /// messages which this node has already received. Such a page is probably from a former owner.
    /// A page that its owner has declared complete never counts as outdated.
    pub(crate) fn stale_in(&self, page: &Page) -> PartitionSet {
        if page.is_complete.0 {
            return PartitionSet::default();
        }
        page.heard
            .iter()
            .filter(|it| self.last_of(it.origin, StreamId::values(it.partition)) > it.number)
            .map(|it| it.partition)
            .collect()
    }

    /// Counts a partition's messages up to the sequence numbers in `heard` as received, because
    /// this node has read a page that includes them. If a new owner sends these messages again,
    /// they are then skipped as duplicates.
    pub(crate) fn include(&mut self, heard: &Heard, partition: PartitionId) {
        let origins = (partition, Instance(0))..=(partition, Instance(u64::MAX));
        for ((_, origin), last) in heard.numbers.range(origins) {
            self.is_new_of(*origin, StreamId::values(partition), *last);
        }
    }

    /// Notes up to which sequence numbers an owner had sent out last values before its session to
    /// this node began. Those earlier records may still arrive from another owner. They are
    /// accepted only until a later record of their partition has arrived, so that the order is
    /// kept.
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

    /// Adds an entry for a peer's process, even if no published message has come from it. The
    /// session from a peer can resume only while the peer has an entry.
    pub(crate) fn remember(&mut self, peer: Instance) {
        self.processes.entry(peer).or_default();
    }

    /// Returns whether the record that ends with the sequence number `last` arrives for the first
    /// time, and notes it as received. A record can arrive twice if the owner of its partition has
    /// changed.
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

    /// The sequence number of the last message that this node has received from `origin` in
    /// `stream`, or 0 if there was none.
    pub(crate) fn last_of(&self, origin: Instance, stream: StreamId) -> MessageSeq {
        let process = self.processes.get(&origin);
        let last = process.and_then(|it| it.streams.get(&stream));
        last.copied().unwrap_or_default()
    }

    /// Forgets the received sequence numbers of processes that have been gone for
    /// [`GONE_PEER_REMEMBERED_FOR`]. `is_here` tells whether a process is still in the mesh.
    pub(crate) fn expire(&mut self, is_here: impl Fn(Instance) -> bool, now: Time) {
        self.starts
            .retain(|_, it| now < it.at + SESSION_START_REMEMBERED_FOR);
        self.processes.retain(|instance, process| {
            if is_here(*instance) {
                process.gone_since = None;
                return true;
            }
            let gone_since = *process.gone_since.get_or_insert(now);
            now.saturating_sub(gone_since) < GONE_PEER_REMEMBERED_FOR
        });
    }

    /// Whether this node still knows which messages it has received from a peer's process. The
    /// session from that peer can resume only while it does.
    pub(crate) fn remembers(&self, peer: Instance) -> bool {
        self.processes.contains_key(&peer)
    }

    /// The number of node processes for which this node remembers the last received sequence
    /// numbers.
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
