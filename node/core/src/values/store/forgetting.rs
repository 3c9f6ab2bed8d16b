//! Evicts last values beyond the memory limit, and forgets old tombstones and idempotency keys.
//!
//! A merge with another copy can bring back what a node forgets. But a topic remembers the stamp of
//! its forgotten message, so that no older message takes its place.
//!
//! Only new messages cause evictions. Merging a copy or lowering the limit evicts nothing, because
//! that would lose acked values.

use zmesh_zmtp::frames::WIDEST;

use super::eviction_order::Victim;
use super::{Store, clock, unmarked_body};
use crate::copies::KEY_LIFETIME;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::names::name_of;
use crate::pubsub::{Orders, for_each_message};
use crate::settings::Shares;
use crate::values::budget::Budget;
use crate::values::timers::{DELETION_LIFETIME, EARLY_DROP_REPORTED_FOR};
use crate::values::topic::Topic;
use crate::values::{Tombstones, Trimmed};
use crate::wire::PartitionId;
use crate::wire::values::Record;

/// The tombstones of deleted, evicted and expired topics get memory in addition to `kept-size`:
/// that size divided by this number, but at least [`MIN_BYTES`].
const HISTORY_SHARE: usize = 4;
const MIN_BYTES: usize = 1 << 20;

/// A partition remembers the highest stored sequence number of at most this many origins.
const MAX_ORIGINS: usize = 1024;

/// The tombstones that were dropped early, to stay within their memory.
#[derive(Debug, Default)]
pub(super) struct EarlyDrops {
    count: u64,
    reviewed: u64,
    reported_until: Time,
}

impl EarlyDrops {
    fn review(&mut self, now: Time) {
        if self.reviewed != self.count {
            self.reviewed = self.count;
            self.reported_until = now + EARLY_DROP_REPORTED_FOR;
        }
    }
}

pub(super) fn has_keep(rules: &mut Orders, name: &[u8]) -> bool {
    rules.rule_of(name).is_some_and(|rule| rule.keep > 0)
}

impl Store {
    /// Sets which topics belong to each restricted client. If a client's topics take over half of
    /// `kept-size`, they are evicted first, so that it cannot displace all other values.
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

    /// Temporarily raises the memory limit to the size of the stored values, so that none is
    /// evicted although they exceed `kept-size`.
    pub(super) fn accept_size(&mut self) {
        self.raised_limit = self.raised_limit.max(self.index.bytes());
        self.limit_history();
    }

    /// Makes room for a newly stored record.
    pub(super) fn make_room(&mut self, record: &Record, now: Time) {
        self.trim_for_room();
        let mut spared = 0;
        if self.index.bytes() > self.budget() {
            let body = unmarked_body(record);
            // Ignore a framing error in the record. No message after the error was stored, so none
            // of those needs evicting.
            let _ = for_each_message(&body, 0..body.len(), WIDEST, |span| {
                let name = name_of(&span, &body);
                if self.index.is_protected(name) {
                    return;
                }
                if self.is_feed(name) {
                    spared = self.topic(name).map_or(0, Topic::cost_with_last_only)
                } else {
                    self.evict_oversized(name, now)
                }
            });
        }

        self.enforce_limits(spared, now);
    }

    fn budget(&self) -> usize {
        self.limit.unwrap_or(usize::MAX).max(self.raised_limit)
    }

    /// Evicts a topic that is too large for the memory limit even if all others were evicted.
    fn evict_oversized(&mut self, name: &[u8], now: Time) {
        let room = self.budget().saturating_sub(self.index.protected.bytes);
        let is_oversized = |it: &Topic| it.messages() > 0 && it.cost() > room;
        if self.topic(name).is_some_and(is_oversized) {
            self.forget_topic(name, now);
            self.evicted += 1;
        }
    }

    /// Trims feeds, and then evicts the least recently written topics, until the store is within
    /// its memory limit.
    ///
    /// If a feed has just got a message, feeds keep the `spared` bytes that it needs, even beyond
    /// the limit. Otherwise its followers would get only gaps while last values fill the memory.
    pub(super) fn enforce_limits(&mut self, spared: usize, now: Time) {
        let before = self.index.bytes();
        while let Some(limit) = self.limit
            && let excess @ 1.. = self.index.bytes().saturating_sub(self.budget())
            && let Some(victim) = self.index.victim(limit)
        {
            match victim {
                Victim::Feed(name) => match self.index.live.feed_bytes().saturating_sub(spared) {
                    0 => break,
                    most => self.trim_feed(&name, excess.min(most), now),
                },
                Victim::Value(name) => {
                    self.forget_topic(&name, now);
                    self.evicted += 1;
                }
            }
        }

        let most = self.index.live.feed_bytes().saturating_sub(spared);
        self.return_to_limit(most.min(before - self.index.bytes()), now);
        if self.limit.is_some_and(|limit| self.index.bytes() <= limit) {
            self.raised_limit = 0;
        }
        self.limit_history();
    }

    /// While the store exceeds `kept-size`, frees up to `bytes` more from a feed. A busy feed never
    /// shrinks by itself, so each merge would otherwise raise the limit for good.
    fn return_to_limit(&mut self, bytes: usize, now: Time) {
        if let Some(limit) = self.limit
            && let bytes @ 1.. = bytes.min(self.index.bytes().saturating_sub(limit))
            && let Some(Victim::Feed(name)) = self.index.victim(limit)
        {
            self.trim_feed(&name, bytes, now);
            self.raised_limit = self.index.bytes();
        }
    }

    /// Drops a feed's oldest messages, until that has freed `bytes` or none is left.
    fn trim_feed(&mut self, name: &[u8], bytes: usize, now: Time) {
        let partition = PartitionId::of_topic(name);
        let copy = self.copies.get_mut(&partition);
        let topics = &mut copy.expect("each topic is in its partition").topics;
        let dropped = self.index.change(partition, topics, name, |topic| {
            let before = topic.messages();
            topic.forget_oldest(bytes);
            if topic.messages() == 0 {
                topic.touch(clock(now));
            }
            before - topic.messages()
        });

        self.trimmed.messages += dropped as u64;
        name.clone_into(&mut self.trimmed.topic);
    }

    pub(crate) fn trimmed(&self) -> &Trimmed {
        &self.trimmed
    }

    fn history_limit(&self) -> usize {
        (self.limit.unwrap_or(usize::MAX) / HISTORY_SHARE).max(MIN_BYTES)
    }

    /// Forgets the oldest tombstones of topics while they exceed their memory limit. Tombstones may
    /// also use the free part of `kept-size`, so none is forgotten when many values are deleted at
    /// once.
    fn limit_history(&mut self) {
        let budget = self.limit.unwrap_or(0).max(self.raised_limit);
        let room = budget.saturating_sub(self.index.bytes());
        while self.index.ended.bytes.saturating_sub(room) > self.history_limit()
            && let Some((_, name)) = self.index.ended.oldest()
        {
            self.remove_ended(&name, true);
        }
    }

    /// Removes a topic's messages, but remembers their highest stamp. Schedules a notice if its
    /// rule has `notify-expiry`.
    pub(super) fn forget_topic(&mut self, name: &[u8], now: Time) {
        let partition = PartitionId::of_topic(name);
        let copy = self
            .copies
            .get_mut(&partition)
            .expect("each topic is in its partition");
        self.index
            .change(partition, &mut copy.topics, name, |topic| {
                topic.forget();
                topic.touch(clock(now));
            });
        if self.rules.notifies_after(name).is_some() {
            self.unannounced.insert(partition);
        }
    }

    /// Removes the tombstone of a deleted, evicted or expired topic, so that even its name is
    /// forgotten. With `is_early`, counts an early drop if an older value could return.
    fn remove_ended(&mut self, name: &[u8], is_early: bool) {
        let partition = PartitionId::of_topic(name);
        let copy = self
            .copies
            .get_mut(&partition)
            .expect("each topic is in its partition");
        let topic = copy.topics.get(name).expect("it is listed");
        // Note when the topic was last written. A disk from before that time must not be merged,
        // because it could bring an older value back. An expired or evicted topic with `keep-for`
        // needs no note, because the older value would expire anyway.
        let keep_for = self.rules.rule_of(name).and_then(|it| it.keep_for);
        let start = self.stamps.start().as_time();
        let written = if !topic.entries().is_empty() {
            Some(topic.touched())
        } else if keep_for.is_some() {
            None
        } else {
            clock(topic.forgotten.as_time()).checked_sub(start)
        };
        if let Some(written) = written {
            let at = self.forgotten_at.entry(partition).or_default();
            *at = written.max(*at);
            if is_early {
                self.early_drops.count += 1;
            }
        }
        let stamp = self.index.remove(partition, &mut copy.topics, name);
        copy.forgotten = copy.forgotten.max(stamp);
    }

    /// Suspends the expiry of idempotency keys while nodes are apart. Another node may store a
    /// resend of a message, and the later merge needs the key to recognise it.
    pub(crate) fn note_split(&mut self, now: Time) {
        self.keys.hold(clock(now));
    }

    /// Up to how many idempotency keys the expired ones stay. It is 0 unless nodes are or were
    /// recently cut off from each other.
    pub(crate) fn most_held_keys(&self) -> usize {
        if self.keys.are_held() {
            self.keys.most_held.unwrap_or(usize::MAX)
        } else {
            0
        }
    }

    pub(crate) fn limit_held_keys(&mut self, most: usize) {
        self.keys.most_held = Some(most);
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn tombstones(&self, now: Time) -> Tombstones {
        Tombstones {
            bytes: self.index.ended.bytes,
            budget: self.history_limit(),
            dropped: self.early_drops.count,
            are_dropping: now < self.early_drops.reported_until,
        }
    }

    /// Forgets old tombstones of topics. Unless nodes are or were recently apart, also forgets old
    /// idempotency keys, and the overwritten messages that topics retain in case a merge must
    /// restore them.
    pub(super) fn expire_history(&mut self, budget: &mut Budget, now: Time) {
        while let Some((since, name)) = self.index.ended.oldest() {
            // Forget tombstones sooner if they exceed their share of memory. They still stay for
            // `KEY_LIFETIME`, so that a node that was cut off or has restarted learns of the
            // deletions.
            let is_excess = self.index.ended.bytes > self.history_limit() && !self.keys.are_held();
            let lifetime = if is_excess {
                KEY_LIFETIME
            } else {
                DELETION_LIFETIME
            };
            if clock(now) < since + lifetime || !budget.allows(now) {
                break;
            }
            budget.spend(1);
            self.remove_ended(&name, clock(now) < since + DELETION_LIFETIME);
        }

        self.early_drops.review(now);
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
                .change(partition, topics, &name, |it| it.keep_newest(usize::MAX, 0));
        }
    }

    /// Forgets a partition's sequence numbers of origins that have long gone, unless they have
    /// written to it within `listed_for`. Returns how many origins remain.
    pub(crate) fn forget_origins(
        &mut self,
        partition: PartitionId,
        mut is_long_gone: impl FnMut(Instance) -> bool,
        listed_for: Time,
        now: Time,
    ) -> usize {
        let Some(numbers) = self.copies.get_mut(&partition).map(|it| &mut it.numbers) else {
            return 0;
        };
        numbers.forget_until_except(clock(now) - listed_for, |it| !is_long_gone(it));
        numbers.forget_oldest(numbers.len().saturating_sub(MAX_ORIGINS));
        numbers.len()
    }

    /// Forgets a whole partition, because other nodes have it.
    pub(crate) fn forget(&mut self, partition: PartitionId) {
        let Some(mut copy) = self.copies.remove(&partition) else {
            return;
        };
        while let Some(name) = copy.topics.last().map(|it| it.name.clone()) {
            self.index.remove(partition, &mut copy.topics, &name);
        }
        invariant("a partition without topics counts no bytes", || {
            copy.topics.bytes == 0
        });
        self.raised_limit = self.raised_limit.min(self.index.bytes());
        self.index.note_numbers(partition);
        self.keys.forget(partition);
        if let Some(changed) = &mut self.index.changed {
            changed.is_moving = true;
        }
    }
}
