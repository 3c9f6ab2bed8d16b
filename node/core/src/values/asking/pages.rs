//! Counts the pages that this node has fetched for its followers, until they have read them.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use crate::mesh::{ClientId, Time};
use crate::values::timers::PAGE_STALLED_AFTER;

/// The pages that some follower has yet to read, oldest first.
///
/// Invariant: `bytes` is the sum of their sizes. A page counts once, however many share it.
#[derive(Debug, Default)]
pub(super) struct Pages {
    unread: VecDeque<Page>,
    bytes: usize,
}

#[derive(Debug)]
struct Page {
    bytes: usize,
    since: Time,
    readers: Vec<(ClientId, Weak<Bytes>)>,
}

/// One follower's use of a page. It ends when the driver drops the last slice, because a page
/// stays in memory long after it has left the follower's queue.
struct Lease(Arc<Bytes>);

impl AsRef<[u8]> for Lease {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Pages {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts a new page. Returns the same bytes for each of its readers.
    pub(super) fn share(
        &mut self,
        page: &Bytes,
        readers: impl Iterator<Item = ClientId>,
        now: Time,
    ) -> Vec<Bytes> {
        let leases: Vec<_> = readers.map(|it| (it, Arc::new(page.clone()))).collect();
        let readers = leases
            .iter()
            .map(|(client, lease)| (*client, Arc::downgrade(lease)));
        self.bytes += page.len();
        self.unread.push_back(Page {
            bytes: page.len(),
            since: now,
            readers: readers.collect(),
        });
        leases
            .into_iter()
            .map(|(_, lease)| Bytes::from_owner(Lease(lease)))
            .collect()
    }

    /// Whether another page may be fetched. Its size is unknown, so it can exceed the budget.
    pub(super) fn has_room(&self, budget: usize) -> bool {
        self.bytes < budget.max(1)
    }

    /// Stops counting the pages that all their readers have read.
    pub(super) fn release(&mut self) {
        self.unread.retain_mut(|page| {
            page.readers.retain(|(_, lease)| lease.strong_count() > 0);
            if page.readers.is_empty() {
                self.bytes -= page.bytes;
            }
            !page.readers.is_empty()
        });
    }

    /// Gives up the oldest pages until half of the budget is free, as far as their readers have
    /// stalled. Returns these readers, which the caller must disconnect.
    pub(super) fn evict_stalled(&mut self, budget: usize, now: Time) -> Vec<ClientId> {
        let mut stalled = Vec::new();
        while self.bytes > budget / 2
            && let Some(page) = self.unread.front()
            && now >= page.since + PAGE_STALLED_AFTER
        {
            self.bytes -= page.bytes;
            stalled.extend(page.readers.iter().map(|(client, _)| *client));
            self.unread.pop_front();
        }
        stalled
    }
}
