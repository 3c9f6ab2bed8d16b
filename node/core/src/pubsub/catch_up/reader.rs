//! Reads the last values of all topics that begin with a given prefix. It requests them page by
//! page from the owners of the partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::mesh::{Instance, Time};
use crate::pubsub::timers::{READ_RETRY_AFTER, READ_TICK};
use crate::wire::values::{Fetch, FetchId, Page};
use crate::wire::{PartitionId, PartitionSet};

/// The progress of reading the last values under one prefix: which partitions are still missing,
/// and which nodes were asked for them.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) prefix: Vec<u8>,
    /// The partitions whose last values have not arrived yet.
    pub(crate) pending: PartitionSet,
    /// For each node, the ids of the requests for pages that it has not answered.
    requests: BTreeMap<Instance, Vec<FetchId>>,
    /// When this reader last requested or received a page.
    active_at: Option<Time>,
    /// How long to wait for a page before all nodes are asked again. The time doubles with each
    /// retry. Pages can be slow because many subscribers read at once, and more requests would slow
    /// them further.
    timeout: Time,
    /// For each partition, when this reader first ignored a page as outdated. Such pages probably
    /// come from a former owner, and are ignored only for a limited time.
    ignored: BTreeMap<PartitionId, Time>,
    /// The nodes to ask for another page of last values, once the client's queue has room.
    more: BTreeSet<Instance>,
}

impl Reader {
    pub(crate) fn new(prefix: Vec<u8>, pending: PartitionSet) -> Self {
        Self {
            prefix,
            pending,
            requests: BTreeMap::new(),
            active_at: None,
            timeout: READ_RETRY_AFTER,
            ignored: BTreeMap::new(),
            more: BTreeSet::new(),
        }
    }

    /// Returns the requests for pages that are due, each with the node to send it to. The first
    /// attempt and retries go to all `nodes`. `last_id` is the last request id in use, and is
    /// advanced for each request.
    pub(crate) fn ask(
        &mut self,
        nodes: impl Iterator<Item = Instance>,
        last_id: &mut FetchId,
        now: Time,
    ) -> Vec<(Instance, Fetch)> {
        self.ask_some(nodes, |_| true, last_id, now)
    }

    /// Like [`Self::ask`], but a node is asked only if `may_ask` allows it. The others stay due.
    pub(crate) fn ask_some(
        &mut self,
        nodes: impl Iterator<Item = Instance>,
        may_ask: impl Fn(Instance) -> bool,
        last_id: &mut FetchId,
        now: Time,
    ) -> Vec<(Instance, Fetch)> {
        let is_idle_for = |duration| match self.active_at {
            Some(at) => now.saturating_sub(at) >= duration,
            None => true,
        };
        let has_no_owner = self.more.is_empty() && self.requests.is_empty();
        let has_timed_out = !self.requests.is_empty() && is_idle_for(self.timeout);
        let mut to = std::mem::take(&mut self.more);
        if (has_no_owner && is_idle_for(READ_TICK)) || has_timed_out {
            // On the first attempt or a retry, ask all nodes, because any of them may own the
            // unread partitions by now.
            to = nodes.collect();
        }

        if has_timed_out {
            self.timeout *= 2;
        }
        self.more.extend(to.iter().filter(|node| !may_ask(**node)));

        let ask = |node| {
            *last_id = last_id.next();
            self.requests.entry(node).or_default().push(*last_id);
            self.active_at = Some(now);
            let fetch = Fetch {
                id: *last_id,
                prefix: self.prefix.clone(),
                partitions: self.pending.clone(),
            };
            (node, fetch)
        };

        to.into_iter()
            .filter(|node| may_ask(*node))
            .map(ask)
            .collect()
    }

    /// Whether this reader has sent any request.
    pub(crate) fn has_asked(&self) -> bool {
        self.active_at.is_some()
    }

    /// Whether a request to this node is due.
    pub(crate) fn wants(&self, node: Instance) -> bool {
        self.more.contains(&node)
    }

    /// Handles a change of the ring. Stops waiting for pages from nodes that are not in `live`.
    /// Schedules requests to the live nodes, which may have taken over unread partitions.
    pub(crate) fn handle_ring(&mut self, live: &BTreeSet<Instance>) {
        self.requests.retain(|node, _| live.contains(node));
        let others = live.iter().filter(|it| !self.requests.contains_key(it));
        self.more = others.copied().collect();
    }

    /// Schedules another request to `node` if a page from it is outstanding. A new session to or
    /// from that node begins, so the request or the page may be lost.
    pub(crate) fn handle_session(&mut self, node: Instance) {
        if self.requests.contains_key(&node) {
            self.more.insert(node);
            self.timeout = READ_RETRY_AFTER;
        }
    }

    /// Whether `page` answers an open request that this reader has sent to the node `from`.
    pub(crate) fn has_asked_for(&self, from: Instance, page: &Page) -> bool {
        let requests = self.requests.get(&from);
        requests.is_some_and(|ids| ids.contains(&page.id))
    }

    /// Whether this reader still waits for the page that answers the request `id`.
    pub(crate) fn is_waiting_for(&self, id: FetchId) -> bool {
        self.requests.values().flatten().any(|it| *it == id)
    }

    /// Whether this reader still waits for a page from any node.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Handles a page of last values, and returns the partitions that now count as read.
    ///
    /// `stale` names the partitions in which the page lacks newer messages, probably because it
    /// comes from a former owner. For a limited time, these stay unread and are requested again.
    pub(crate) fn take(
        &mut self,
        from: Instance,
        page: &Page,
        stale: &PartitionSet,
        now: Time,
    ) -> PartitionSet {
        // Take only the partitions that are still unread, because both the former and the new owner
        // may send the same partition.
        let mut read = page.partitions.and(&self.pending);
        for partition in read.and(stale).iter() {
            // The page lacks newer messages of this partition, so leave the partition unread, but
            // only for a limited time. After that, assume that those messages were lost with their
            // owner, and accept the page.
            let since = *self.ignored.entry(partition).or_insert(now);
            if now.saturating_sub(since) < READ_RETRY_AFTER {
                read.remove(partition);
            }
        }

        if let Some(ids) = self.requests.get_mut(&from) {
            ids.retain(|id| *id > page.id);
            if ids.is_empty() {
                self.requests.remove(&from);
            }
        }

        self.active_at = Some(now);
        self.pending.subtract(&read);
        // Ask the sender for its next page only if a partition of this page was accepted. If none
        // was, the request would be unchanged, and would return the same page.
        if page.more && !read.is_empty() {
            self.more.insert(from);
        }
        read
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::wire::Batch;

    const OWNER: Instance = Instance(1);

    /// Lets the reader request a page at the time `seconds`. Returns the id of the request, or
    /// `None` if no request is due.
    fn ask(reader: &mut Reader, last_id: &mut FetchId, seconds: u64) -> Option<FetchId> {
        let requests = reader.ask([OWNER].into_iter(), last_id, Time::from_secs(seconds));
        requests.first().map(|(_, fetch)| fetch.id)
    }

    #[test]
    fn a_slow_page_is_not_asked_for_more_and_more() {
        let (mut reader, mut last_id) = (
            Reader::new(Vec::new(), PartitionSet::all()),
            FetchId::SESSION_START,
        );
        let first = ask(&mut reader, &mut last_id, 0);
        let again: Vec<u64> = (1..60)
            .filter(|seconds| ask(&mut reader, &mut last_id, *seconds).is_some())
            .collect();
        assert_eq!(again, [2, 6, 14, 30]);
        let page = Page {
            id: first.expect("it asks at once"),
            partitions: PartitionSet::all(),
            more: false,
            batch: Batch::received(OWNER, Vec::new(), Bytes::new()),
            heard: Vec::new(),
            pruned: Default::default(),
            stamps: Default::default(),
            is_complete: Default::default(),
        };
        assert!(reader.has_asked_for(OWNER, &page));
        let none = PartitionSet::default();
        reader.take(OWNER, &page, &none, Time::from_secs(60));
        assert!(reader.pending.is_empty());
    }

    #[test]
    fn a_page_without_progress_is_not_asked_for_again_at_once() {
        let (mut reader, mut last_id) = (
            Reader::new(Vec::new(), PartitionSet::all()),
            FetchId::SESSION_START,
        );
        let partitions: PartitionSet = [PartitionId::new(1)].into_iter().collect();
        let page = Page {
            id: ask(&mut reader, &mut last_id, 0).expect("it asks at once"),
            partitions: partitions.clone(),
            more: true,
            batch: Batch::received(OWNER, Vec::new(), Bytes::new()),
            heard: Vec::new(),
            pruned: Default::default(),
            stamps: Default::default(),
            is_complete: Default::default(),
        };
        reader.take(OWNER, &page, &partitions, Time::ZERO);
        assert_eq!(ask(&mut reader, &mut last_id, 0), None);
        assert!(ask(&mut reader, &mut last_id, 1).is_some());
    }

    #[test]
    fn a_page_of_a_former_owner_is_ignored_for_a_while_in_each_partition() {
        let mut reader = Reader::new(Vec::new(), PartitionSet::all());
        let mut take = |number: u16, seconds: u64| {
            let partitions: PartitionSet = [PartitionId::new(number)].into_iter().collect();
            let page = Page {
                id: FetchId::new(1),
                partitions: partitions.clone(),
                more: false,
                batch: Batch::received(OWNER, Vec::new(), Bytes::new()),
                heard: Vec::new(),
                pruned: Default::default(),
                stamps: Default::default(),
                is_complete: Default::default(),
            };
            let read = reader.take(OWNER, &page, &partitions, Time::from_secs(seconds));
            !read.is_empty()
        };
        assert_eq!([take(1, 0), take(1, 1), take(1, 2)], [false, false, true]);
        assert_eq!([take(2, 3), take(2, 5)], [false, true]);
    }
}
