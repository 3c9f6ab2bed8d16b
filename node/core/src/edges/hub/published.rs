//! Lets all nodes of the hub remember which messages from the outboxes of edges were published, so
//! that a resend is not published again.
//!
//! The usual deduplication at subscribers and groups lasts only two minutes. An edge that has
//! missed the hub's ack can stay offline for much longer before it resends.

use std::collections::{BTreeMap, BTreeSet};

use super::receivers::Waited;
use crate::edges::context::Context;
use crate::edges::timers::{EDGE_REMEMBERED_FOR, PUBLISHED_SWEEP_EVERY};
use crate::mesh::{Instance, Time};
use crate::wire::edges::{Notice, OutboxId, Published as Entry};

/// The hub remembers for at most this many edge processes which of their messages it has published.
/// Beyond that, it forgets the half that has been inactive longest.
const MAX_ORIGINS: usize = 100_000;

const PER_NOTICE: usize = 1024;

/// The name of an edge's client rule, and the instance of the edge's process that has stored and
/// numbered a message.
type Origin = (String, u64);

/// For each process of an edge, the range of its outbox messages that the hub has published, by
/// their sequence numbers. The hub skips resends within that range.
///
/// Invariant: a range never covers an unpublished message. Forgetting a range can cause a
/// duplicate, but no loss.
#[derive(Debug, Default)]
pub(super) struct Published {
    all: BTreeMap<Origin, Range>,
    changed: BTreeSet<Origin>,
    next_expiry: Time,
    waited: Waited,
}

/// The sequence numbers of an edge process's messages that the hub has published: those above
/// `after`, up to and including `last`. The hub forgets the range at `until`.
#[derive(Clone, Copy, Debug)]
struct Range {
    after: u64,
    last: u64,
    until: Time,
}

impl Published {
    pub(super) fn has(&self, rule: &str, id: OutboxId) -> bool {
        let (origin, number) = id;
        let range = self.all.get(&(rule.into(), origin));
        range.is_some_and(|it| it.after < number && number <= it.last)
    }

    pub(super) fn note(&mut self, rule: &str, id: OutboxId, after: u64, now: Time) {
        let (origin, last) = id;
        let until = now + EDGE_REMEMBERED_FOR;
        self.add((rule.into(), origin), Range { after, last, until });
        self.changed.insert((rule.into(), origin));
    }

    pub(super) fn waited(&mut self) -> &mut Waited {
        &mut self.waited
    }

    pub(super) fn merge(&mut self, entries: Vec<Entry>, now: Time) {
        for entry in entries {
            let after = entry.after;
            let last = entry.last;
            let until = now + entry.left.min(EDGE_REMEMBERED_FOR);
            self.add((entry.rule, entry.origin), Range { after, last, until });
        }
    }

    /// Merges `new` into the range of `origin`'s messages that are known to be published. If there
    /// is a gap between the two ranges, only the one with the higher numbers stays.
    fn add(&mut self, origin: Origin, new: Range) {
        let old = self.all.entry(origin).or_insert(new);
        if new.after <= old.last && old.after <= new.last {
            old.after = old.after.min(new.after);
            old.last = old.last.max(new.last);
            old.until = old.until.max(new.until);
        } else if old.last < new.last {
            *old = new;
        }
        if self.all.len() > MAX_ORIGINS {
            let mut ends: Vec<_> = self.all.values().map(|it| it.until).collect();
            let (_, &mut median, _) = ends.select_nth_unstable(MAX_ORIGINS / 2);
            self.all.retain(|_, it| it.until > median);
        }
    }

    pub(super) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        for notice in self.notices(self.all.keys(), context.now) {
            context.common.members.send(context.base, peer, notice);
        }
    }

    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        let changed = std::mem::take(&mut self.changed);
        for notice in self.notices(changed.iter(), context.now) {
            context.broadcast(&notice);
        }
        if self.next_expiry <= context.now {
            self.next_expiry = context.now + PUBLISHED_SWEEP_EVERY;
            self.all.retain(|_, it| context.now < it.until);
        }
    }

    fn notices<'a>(&self, origins: impl Iterator<Item = &'a Origin>, now: Time) -> Vec<Notice> {
        let entries: Vec<_> = origins
            .filter_map(|it| self.all.get_key_value(it))
            .map(|((rule, origin), range)| Entry {
                rule: rule.clone(),
                origin: *origin,
                after: range.after,
                last: range.last,
                left: range.until.saturating_sub(now),
            })
            .collect();
        let parts = entries.chunks(PER_NOTICE);
        parts.map(|it| Notice::Published(it.into())).collect()
    }
}
