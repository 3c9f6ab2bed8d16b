//! Limits the pages that a node's gets await at a time, because their sizes are unknown.
//!
//! Each node has its own share of that limit. So a node that hangs delays no get of other values.

use std::collections::BTreeMap;

use super::Requesters;
use crate::mesh::{Instance, Time};
use crate::values::timers::{GET_TIMEOUT, GET_TURN_LASTS};
use crate::wire::values::{FetchId, Page};

/// The assumed size of a node's pages until it has sent one.
const FIRST_PAGE_BYTES: usize = 2 << 20;

/// The least assumed size of a page. Large pages can follow small ones without warning.
const MIN_PAGE_BYTES: usize = 64 << 10;

/// The recent requests for pages that are not answered yet, also those of gets that have ended.
#[derive(Debug, Default)]
pub(super) struct Turns(BTreeMap<Instance, NodeFetches>);

#[derive(Debug, Default)]
struct NodeFetches {
    open: BTreeMap<FetchId, Time>,
    /// When the node last sent a page.
    answered_at: Option<Time>,
    /// The size of its largest recent page. It shrinks by an eighth with each tick.
    page_bytes: usize,
}

impl Turns {
    /// Whether another page from this node is likely to fit into its share.
    pub(super) fn is_free(&self, context: &impl Requesters, node: Instance) -> bool {
        let Some(fetches) = self.0.get(&node) else {
            return true;
        };
        let page_bytes = match fetches.answered_at {
            Some(_) => fetches.page_bytes.max(MIN_PAGE_BYTES),
            None => FIRST_PAGE_BYTES,
        };
        let share = context.budgets().page_bytes() / (context.mesh().live().len() + 1);
        fetches.open.len() < (share / page_bytes).max(1)
    }

    pub(super) fn begin(&mut self, node: Instance, id: FetchId, now: Time) {
        self.0.entry(node).or_default().open.insert(id, now);
    }

    /// Notes that a page has arrived. A warning only comes before the answer.
    pub(super) fn note_page(&mut self, node: Instance, page: &Page, now: Time) {
        if page.is_warning() {
            return;
        }
        if let Some(fetches) = self.0.get_mut(&node) {
            fetches.open.remove(&page.id);
            fetches.answered_at = Some(now);
            fetches.page_bytes = fetches.page_bytes.max(page.batch.bytes());
        }
    }

    /// The nodes that keep sending pages, so that a get which waits for its turn there will get it.
    pub(super) fn answering(&self, now: Time) -> impl Iterator<Item = Instance> {
        let is_recent = move |at| now < at + GET_TURN_LASTS;
        self.0
            .iter()
            .filter(move |(_, fetches)| fetches.answered_at.is_some_and(is_recent))
            .map(|(node, _)| *node)
    }

    /// Frees the turns of requests that are lost, or that their node holds back.
    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, fetches| {
            fetches
                .open
                .retain(|_, since| now < *since + GET_TURN_LASTS);
            fetches.page_bytes -= fetches.page_bytes / 8;
            fetches.answered_at.take_if(|at| now >= *at + GET_TIMEOUT);
            !fetches.open.is_empty() || fetches.answered_at.is_some()
        });
    }
}
