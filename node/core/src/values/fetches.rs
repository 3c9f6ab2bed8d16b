//! Decides when a request for last values is answered, and which partitions the answer covers.

use std::collections::VecDeque;

use super::budget::Budget;
use super::claims::Claims;
use super::context::Context;
use super::copies::Copies;
use super::owner::hurry_replica;
use super::pages;
use crate::invariants::invariant;
use crate::mesh::{Coverage, Instance, Time};
use crate::output::Inner;
use crate::wire::PartitionSet;
use crate::wire::values::{Fetch, FetchKind, Page};

/// How many requests for last values can wait for their partitions to become readable at this node.
/// Requests beyond this limit get an empty page.
const MAX_WAITING: usize = 1000;

/// How many requests for last values can be queued while the node pauses reading to serve other
/// clients. Beyond this limit, the oldest request is answered at once.
const MAX_READY: usize = 10_000;

/// If a read waits for at most this many partitions that are moving to a new owner, their copies
/// are sent before other copies. A larger read gets no priority, because it would delay small
/// operations.
pub(super) const MAX_HURRIED: usize = 256;

/// The requests for last values that this node has not answered yet.
///
/// Invariant: no request is dropped. Each stays here until it is answered with one page of values.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    /// Requests that wait until this node has the current values of their partitions.
    waiting: Vec<(Instance, Fetch)>,
    /// The requests for last values that wait only because `budget` limits how much is read at a
    /// time.
    ready: VecDeque<(Instance, Fetch)>,
    budget: Budget,
}

impl Fetches {
    /// Whether no request for last values waits for its partitions to become readable at this node.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.budget.next_deadline()
    }

    /// A node asks for last values.
    pub(super) fn handle(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        claims: &mut Claims,
        from: Instance,
        fetch: Fetch,
    ) {
        self.ready.push_back((from, fetch));
        self.serve(context, copies, claims);
    }

    /// Answers the waiting requests for last values whose partitions have become readable.
    pub(super) fn retry(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        claims: &mut Claims,
    ) {
        invariant("waiting fetches stay within their limit", || {
            self.waiting.len() <= MAX_WAITING
        });
        self.ready.extend(self.waiting.drain(..));
        self.serve(context, copies, claims);
    }

    /// Continues to answer queued requests for last values, if the pause after a used-up work
    /// budget is over.
    pub(super) fn resume(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        claims: &mut Claims,
    ) {
        if self.budget.take_due(context.now) {
            self.serve(context, copies, claims);
        }
    }

    fn serve(&mut self, context: &mut Context, copies: &mut Copies, claims: &mut Claims) {
        while !self.ready.is_empty()
            && (self.budget.allows(context.now) || self.ready.len() > MAX_READY)
            && let Some((from, fetch)) = self.ready.pop_front()
        {
            self.answer(context, copies, claims, from, fetch);
        }
    }

    /// Answers a request for last values with one page, or holds it back while those values may
    /// still be moving to this node.
    fn answer(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        claims: &mut Claims,
        from: Instance,
        fetch: Fetch,
    ) {
        let (found, work) = copies
            .values()
            .partitions_with(&fetch.prefix, &fetch.partitions);
        self.budget.spend(work);

        let mut wanted = readable_partitions(context, copies, claims, &fetch, &found);
        let may_get_others = context.may_get(&fetch.partitions.without(&wanted));
        let is_get = fetch.id.kind() == FetchKind::Get;
        let may_be_outdated = if is_get {
            context.mesh.expects_copies()
        } else {
            context.mesh.was_away()
        };
        // Hold the request back while the requested values may still be moving to this node. If it
        // got an empty page instead, the reader would ask again and again.
        let waits = (wanted.is_empty() && may_get_others) || may_be_outdated;
        if waits && self.waiting.len() < MAX_WAITING {
            return self.waiting.push((from, fetch));
        }

        // Warn a get or a watcher's snapshot if values may be missing. An ordinary subscriber needs
        // no warning, because it gets the missing values later.
        let needs_warning = match fetch.id.kind() {
            FetchKind::Get => context.mesh.coverage() == Coverage::Partial,
            FetchKind::Snapshot => context.mesh.strict_coverage() != Coverage::Complete,
            _ => false,
        };
        if needs_warning {
            let warning = Box::new(Page::warning(context.me, fetch.id));
            context.output(Inner::Page(from, warning));
        }

        if may_be_outdated {
            wanted = PartitionSet::default();
        }
        let (mut page, work) = pages::read_page(context, copies, &fetch, &wanted, &found);
        self.budget.spend(work);
        page.more |= may_get_others && !wanted.is_empty();
        context.output(Inner::Page(from, Box::new(page)));
    }
}

/// The requested partitions that can be read now. These include a partition that is still moving to
/// this node, if no copy of it has a topic with the requested prefix. Also gives priority to the
/// transfers of the copies that the request waits for.
///
/// `found` has the partitions in which this node's own copy may have a matching topic.
fn readable_partitions(
    context: &mut Context,
    copies: &Copies,
    claims: &mut Claims,
    fetch: &Fetch,
    found: &PartitionSet,
) -> PartitionSet {
    let ownership = copies.ownership();
    let owned = fetch.partitions.and(ownership.owned());
    let mut readable = owned.without(ownership.withheld());
    let moving = fetch.partitions.and(&context.mine).without(&readable);
    // For a refresh (a read of values that subscribers may have missed), return no partition that
    // is still moving to this node. A refresh needs the origins' sequence numbers in each
    // partition, even if no topic matches.
    if moving.is_empty() || fetch.id.kind() == FetchKind::Refresh {
        return readable;
    }

    let needed = moving.and(found);
    if needed.len() <= MAX_HURRIED {
        claims.prioritize(context, needed.without(&owned).iter());
        for partition in needed.iter() {
            hurry_replica(context, copies.log(partition), partition);
        }
    }

    if fetch.partitions.len() == 1 && owned.is_empty() {
        claims.prioritize(context, moving.iter());
        return readable;
    }

    let without_matches = moving.without(found).without(ownership.lacking());
    readable.unite(&without_matches.and(&owned));
    readable.unite(&claims.partitions_without(context, &fetch.prefix, &without_matches));
    readable
}
