//! Keeps the copies within their limits of memory and time.
//!
//! Another copy can bring back what a node forgets. But the topic remembers the stamp, so that no
//! older message takes its place.
//!
//! Only new messages evict. Merges and a lower limit erase nothing, because their values are acked.

use zmesh_zmtp::frames::WIDEST;

use super::{Store, clock, unmarked_body};
use crate::copies::KEY_LIFETIME;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::names::name_of;
use crate::pubsub::{Orders, for_each_message};
use crate::settings::Shares;
use crate::values::budget::Budget;
use crate::values::timers::{DELETION_LIFETIME, ORIGIN_LISTED_FOR};
use crate::values::topic::Topic;
use crate::wire::PartitionId;
use crate::wire::values::Record;

/// Remembered deletions get extra memory: `kept-size` divided by this, but at least
/// [`LEAST_BYTES`].
const HISTORY_SHARE: usize = 4;
const LEAST_BYTES: usize = 1 << 20;

/// A partition remembers the numbers of at most this many origins.
const MOST_ORIGINS: usize = 1024;

pub(super) fn has_keep(rules: &mut Orders, name: &[u8]) -> bool {
    rules.rule_of(name).is_some_and(|rule| rule.keep > 0)
}

impl Store {
    /// Sets which topics belong to each restricted client, so that none can evict all other values.
    pub(crate) fn set_shares(&mut self, shares: Shares) {
        let topics = self.copies.values().flat_map(|it| it.topics.values());
        self.index.set_shares(shares, topics);
    }

    /// Replaces the prefixes of the topics that are never evicted.
    pub(crate) fn set_protected(&mut self, prefixes: Vec<Vec<u8>>) {
        let topics = self.copies.values().flat_map(|it| it.topics.values());
        self.index.set_protected(prefixes, topics);
    }

    /// Whether the topics with `when-full = refuse` alone fill `kept-size`.
    pub(crate) fn is_full(&self) -> bool {
        self.limit.is_some_and(|it| self.index.protected.bytes > it)
    }

    /// The memory of a partition's topics.
    pub(crate) fn bytes_in(&self, partition: PartitionId) -> usize {
        self.copies.get(&partition).map_or(0, |it| it.topics.bytes)
    }

    /// Lets all stored values stay, even if they exceed `kept-size`.
    pub(super) fn accept_size(&mut self) {
        self.taken_over = self.taken_over.max(self.index.bytes());
        self.limit_history();
    }

    /// Evicts the topics of a new record that would not fit even after evicting all others.
    pub(super) fn evict_oversized(&mut self, record: &Record, now: Time) {
        let budget = self.limit.unwrap_or(usize::MAX).max(self.taken_over);
        if self.index.bytes() <= budget {
            return;
        }
        let room = budget.saturating_sub(self.index.protected.bytes);
        let body = unmarked_body(record);
        // Ignore a framing error, because no message after it was stored.
        let _ = for_each_message(&body, 0..body.len(), WIDEST, |span| {
            let name = name_of(&span, &body);
            let is_oversized = |it: &Topic| it.messages() > 0 && it.cost() > room;
            if self.topic(name).is_some_and(is_oversized) && !self.index.is_protected(name) {
                self.forget_topic(name, now);
                self.evicted += 1;
            }
        });
    }

    /// Evicts the least recently written topics until the store is within its memory limit.
    pub(super) fn enforce_limits(&mut self, now: Time) {
        while let Some(limit) = self.limit
            && self.index.bytes() > limit.max(self.taken_over)
            && let Some(name) = self.index.next_evicted(limit)
        {
            self.forget_topic(&name, now);
            self.evicted += 1;
        }
        if self.limit >= Some(self.index.bytes()) {
            self.taken_over = 0;
        }
        self.limit_history();
    }

    fn history_limit(&self) -> usize {
        (self.limit.unwrap_or(usize::MAX) / HISTORY_SHARE).max(LEAST_BYTES)
    }

    /// Forgets the oldest deletions beyond their memory limit. They may also use the room that
    /// values leave, so deleting many values at once forgets no deletion.
    fn limit_history(&mut self) {
        let budget = self.limit.unwrap_or(0).max(self.taken_over);
        let room = budget.saturating_sub(self.index.bytes());
        while self.index.ended.bytes.saturating_sub(room) > self.history_limit()
            && let Some((_, name)) = self.index.ended.oldest()
        {
            self.remove_ended(&name);
        }
    }

    pub(super) fn forget_topic(&mut self, name: &[u8], now: Time) {
        let partition = PartitionId::of_topic(name);
        let copy = self.copies.get_mut(&partition);
        let copy = copy.expect("each topic is in its partition");
        self.index
            .change(partition, &mut copy.topics, name, |topic| {
                topic.forget();
                topic.touched = clock(now);
            });
        if self.rules.notifies_after(name).is_some() {
            self.unannounced.insert(partition);
        }
    }

    /// Removes the last trace of a topic without messages.
    fn remove_ended(&mut self, name: &[u8]) {
        let partition = PartitionId::of_topic(name);
        let copy = self.copies.get_mut(&partition);
        let copy = copy.expect("each topic is in its partition");
        let topic = copy.topics.get(name).expect("it is listed");
        // Note when the topic was last written, so that an older disk is not merged and brings no
        // older value back. After an expiry or eviction with `keep-for`, skip the note, because
        // that value expires anyway.
        let keep_for = self.rules.rule_of(name).and_then(|it| it.keep_for);
        let start = self.stamps.start().as_time();
        let written = match topic.entries().is_empty() {
            false => Some(topic.touched),
            true if keep_for.is_some() => None,
            true => clock(topic.forgotten.as_time()).checked_sub(start),
        };
        if let Some(written) = written {
            let at = self.forgotten_at.entry(partition).or_default();
            *at = written.max(*at);
        }
        let stamp = self.index.remove(partition, &mut copy.topics, name);
        copy.forgotten = copy.forgotten.max(stamp);
    }

    /// Suspends the expiry of idempotency keys, because nodes that are apart may store resends.
    pub(crate) fn note_split(&mut self, now: Time) {
        self.keys.hold(clock(now));
    }

    /// Whether old idempotency keys stay, because nodes are or were recently apart.
    pub(crate) fn holds_keys(&self) -> bool {
        self.keys.are_held()
    }

    /// Forgets old deletions. Unless nodes are or were recently apart, also forgets old idempotency
    /// keys, and the overwritten entries that topics retain for a merge.
    pub(super) fn expire_history(&mut self, budget: &mut Budget, now: Time) {
        while let Some((since, name)) = self.index.ended.oldest() {
            // Forget deletions sooner if they exceed their share of memory. They still stay for
            // `KEY_LIFETIME`, because a node that is cut off or restarts needs them.
            let is_excess = self.index.ended.bytes > self.history_limit() && !self.holds_keys();
            let end = since
                + if is_excess {
                    KEY_LIFETIME
                } else {
                    DELETION_LIFETIME
                };
            if clock(now) < end || !budget.allows(now) {
                break;
            }
            budget.spend(1);
            self.remove_ended(&name);
        }
        self.keys.expire(budget, now);
        while !self.keys.are_held()
            && let Some(name) = self.index.hiding.first().cloned()
            && budget.allows(now)
        {
            budget.spend(1);
            let partition = PartitionId::of_topic(&name);
            let copy = self.copies.get_mut(&partition);
            let topics = &mut copy.expect("each topic is in its partition").topics;
            self.index
                .change(partition, topics, &name, |it| it.cut(usize::MAX, 0));
        }
    }

    /// Forgets a partition's sequence numbers of origins that have long gone.
    pub(crate) fn forget_origins(
        &mut self,
        partition: PartitionId,
        mut is_long_gone: impl FnMut(Instance) -> bool,
        now: Time,
    ) {
        if let Some(numbers) = self.copies.get_mut(&partition).map(|it| &mut it.numbers) {
            numbers.forget_until_except(clock(now) - ORIGIN_LISTED_FOR, |it| !is_long_gone(it));
            numbers.forget_oldest(numbers.len().saturating_sub(MOST_ORIGINS));
        }
    }

    /// Forgets a whole partition, because other nodes have it.
    pub(crate) fn forget(&mut self, partition: PartitionId) {
        let Some(mut copy) = self.copies.remove(&partition) else {
            return;
        };
        while let Some(name) = copy.topics.first().map(|it| it.name.clone()) {
            self.index.remove(partition, &mut copy.topics, &name);
        }
        invariant("a partition without topics counts no bytes", || {
            copy.topics.bytes == 0
        });
        self.taken_over = self.taken_over.min(self.index.bytes());
        self.index.note_numbers(partition);
        self.keys.forget(partition);
        if let Some(changed) = &mut self.index.changed {
            changed.is_moving = true;
        }
    }
}
