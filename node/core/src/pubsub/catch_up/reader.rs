//! Reads the last values of topics with a prefix from the owners of all partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::mesh::{Instance, Time};
use crate::pubsub::timers::{READ_RETRY_AFTER, READ_TICK};
use crate::wire::values::{Fetch, FetchId, Page};
use crate::wire::{PartitionId, PartitionSet};

/// The partitions that are still to be read, and the nodes to read them from.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) prefix: Vec<u8>,
    /// Partitions that are not read yet.
    pub(crate) pending: PartitionSet,
    /// The unanswered requests to each node.
    asked: BTreeMap<Instance, Vec<FetchId>>,
    /// When the last request was sent, or a page arrived.
    active_at: Option<Time>,
    /// How long to wait for a page before all nodes are asked again. This doubles each time: if
    /// many subscribers read at the same time, pages can take long, and more requests would only
    /// add to that.
    patience: Time,
    /// Since when pages of former owners have been ignored, by partition.
    ignored: BTreeMap<PartitionId, Time>,
    /// The nodes to ask for a further page, once the client has room.
    more: BTreeSet<Instance>,
}

impl Reader {
    pub(crate) fn new(prefix: Vec<u8>, pending: PartitionSet) -> Self {
        Self {
            prefix,
            pending,
            asked: BTreeMap::new(),
            active_at: None,
            patience: READ_RETRY_AFTER,
            ignored: BTreeMap::new(),
            more: BTreeSet::new(),
        }
    }

    /// Requests for the next pages, to some of these nodes. `last_id` is the id of the last
    /// request.
    pub(crate) fn ask(
        &mut self,
        nodes: impl Iterator<Item = Instance>,
        last_id: &mut FetchId,
        now: Time,
    ) -> Vec<(Instance, Fetch)> {
        let since = |at| now.saturating_sub(at);
        let is_late = |after| self.active_at.is_none_or(|at| since(at) >= after);
        let has_no_owner = self.more.is_empty() && self.asked.is_empty();
        let is_lost = !self.asked.is_empty() && is_late(self.patience);
        let mut to = std::mem::take(&mut self.more);
        if has_no_owner && is_late(READ_TICK) || is_lost {
            // Ask all nodes, because the missing partitions may have new owners by now.
            to = nodes.collect();
        }
        if is_lost {
            self.patience *= 2;
        }
        let ask = |node| {
            *last_id = last_id.next();
            self.asked.entry(node).or_default().push(*last_id);
            self.active_at = Some(now);
            let fetch = Fetch {
                id: *last_id,
                prefix: self.prefix.clone(),
                partitions: self.pending.clone(),
            };
            (node, fetch)
        };
        to.into_iter().map(ask).collect()
    }

    /// Drops the requests to nodes that are not `live`, and schedules requests to the live nodes,
    /// which may own other partitions now.
    pub(crate) fn handle_ring(&mut self, live: &BTreeSet<Instance>) {
        self.asked.retain(|node, _| live.contains(node));
        let others = live.iter().filter(|it| !self.asked.contains_key(it));
        self.more = others.copied().collect();
    }

    /// A session to or from a node begins, so a request or its page may be lost.
    pub(crate) fn handle_session(&mut self, node: Instance) {
        if self.asked.contains_key(&node) {
            self.more.insert(node);
            self.patience = READ_RETRY_AFTER;
        }
    }

    /// Whether a page answers a request to a node.
    pub(crate) fn has_asked_for(&self, from: Instance, page: &Page) -> bool {
        let asked = self.asked.get(&from);
        asked.is_some_and(|ids| ids.contains(&page.id))
    }

    /// Whether a request has not been answered yet.
    pub(crate) fn is_waiting_for(&self, id: FetchId) -> bool {
        self.asked.values().flatten().any(|it| *it == id)
    }

    /// Whether a node has not answered yet.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Handles a page, and returns the partitions that now count as read. The `stale` partitions
    /// are ignored for a while and requested again: the sender lacks some of their messages, so it
    /// is probably a former owner.
    pub(crate) fn take(
        &mut self,
        from: Instance,
        page: &Page,
        stale: &PartitionSet,
        now: Time,
    ) -> PartitionSet {
        // Take only the unread partitions, because both the old and the new owner can send one.
        let mut read = page.partitions.and(&self.pending);
        for partition in read.and(stale).iter() {
            // Ignore outdated pages of a partition only for a limited time. After that, assume that
            // the newer messages were lost with their owner, and accept the page.
            let since = *self.ignored.entry(partition).or_insert(now);
            if now.saturating_sub(since) < READ_RETRY_AFTER {
                read.remove(partition);
            }
        }
        if let Some(ids) = self.asked.get_mut(&from) {
            ids.retain(|id| *id > page.id);
            if ids.is_empty() {
                self.asked.remove(&from);
            }
        }
        self.active_at = Some(now);
        self.pending.subtract(&read);
        // Ask for the next page only if this one has completed a partition. Otherwise, the sender
        // would send the same page again.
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

    /// Asks the only other node, and returns the id of the request, if there is one.
    fn ask(reader: &mut Reader, last_id: &mut FetchId, seconds: u64) -> Option<FetchId> {
        let asked = reader.ask([OWNER].into_iter(), last_id, Time::from_secs(seconds));
        asked.first().map(|(_, fetch)| fetch.id)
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
