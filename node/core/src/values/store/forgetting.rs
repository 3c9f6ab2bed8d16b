//! Keeps the copies within their limits of memory and time.
//!
//! What a node forgets is not finished: another copy can bring it back. But the topic remembers the
//! stamp, so that no older message takes its place.
//!
//! Only new messages evict. Merges and a lower limit erase nothing, because their values are acked.

use bytes::Bytes;
use zmesh_partition::Partition;
use zmesh_zmtp::frames::WIDEST;

use super::{Values, clock, has_expired, keep_of, unmarked_body};
use crate::mesh::Time;
use crate::names::name_of;
use crate::pubsub::{Orders, for_each_message};
use crate::settings::{Shares, TopicRule};
use crate::values::topic::Topic;
use crate::wire::values::Record;

/// How long finished ids and deletions are remembered, in running time.
const HISTORY: Time = Time::from_secs(7 * 24 * 3600);

/// They take at most this fraction of `kept-size` in addition, but may always have [`LEAST_BYTES`].
/// Ids get at most half of it.
const HISTORY_SHARE: usize = 4;
const LEAST_BYTES: usize = 1 << 20;

/// The ids of an origin stay in use while one of its entries is here. This is checked so often.
const RENEW_EVERY: Time = Time::from_secs(3600);

/// Messages that arrive without a rule stay for as long as the rules of an absent member count. If
/// they are from a disk, the member with the rule may be absent.
const AWAIT_RULE: Time = Time::from_secs(3600);

pub(super) fn is_kept(rules: &mut Orders, name: &[u8]) -> bool {
    rules.rule_of(name).is_some_and(|rule| rule.keep > 0)
}

impl Values {
    /// Replaces the rules, and forgets the topics that have lost theirs.
    pub(crate) fn set_rules(&mut self, rules: &[TopicRule], limit: usize, now: Time) {
        let mut before = Orders::default();
        before.set_rules(rules);
        std::mem::swap(&mut before, &mut self.rules);
        (self.limit, self.taken_over) = (Some(limit), 0);
        for name in self.live_names() {
            if is_kept(&mut before, &name) && !is_kept(&mut self.rules, &name) {
                self.forget_topic(&name, now);
            } else if keep_of(&mut self.rules, &name) < keep_of(&mut before, &name) {
                // This may be a mistake, and readers get no more than `keep` in any case.
                self.trim_at = Some(now + AWAIT_RULE);
            }
        }
        for (_, copy) in self.copies.iter_mut() {
            copy.find_expiry(&mut self.rules);
        }
        self.trim(now);
        self.accept_size();
    }

    fn live_names(&self) -> Vec<Bytes> {
        let live = self.index.live.by_silence.iter();
        let live = live.chain(&self.index.protected.by_silence);
        live.map(|(_, name)| name.clone()).collect()
    }

    /// Forgets the messages beyond a lowered `keep`, if that is due by this time, or if they
    /// take room that others need.
    pub(crate) fn trim(&mut self, by: Time) {
        let lacks_room = self.limit.is_some_and(|it| self.index.bytes() > it);
        if self.trim_at.take_if(|at| *at <= by || lacks_room).is_none() {
            return;
        }
        for name in self.live_names() {
            let keep = keep_of(&mut self.rules, &name);
            let copy = self.copies.get_mut(&Partition::of_topic(&name).get());
            let copy = copy.expect("each topic is in its partition");
            self.index.change(&mut copy.topics, &name, |topic| {
                let older = topic.entries().iter().rev().skip(keep);
                let older = older.inspect(|it| copy.seen.remove(it.id()));
                topic.forgotten = older.fold(topic.forgotten, |most, it| most.max(it.stamp));
                topic.trim(keep);
            });
        }
    }

    /// Replaces the topics of restricted clients.
    pub(crate) fn set_shares(&mut self, shares: Shares) {
        let topics = self.copies.values().flat_map(|it| it.topics.values());
        self.index.set_shares(shares, topics);
    }

    /// Replaces the prefixes of the topics that are never evicted.
    pub(crate) fn set_protected(&mut self, prefixes: Vec<Vec<u8>>) {
        let topics = self.copies.values().flat_map(|it| it.topics.values());
        self.index.set_protected(prefixes, topics);
    }

    /// Whether these alone fill the limit.
    pub(crate) fn is_full(&self) -> bool {
        self.limit.is_some_and(|it| self.index.protected.bytes > it)
    }

    /// The memory of a partition's topics.
    pub(crate) fn bytes_in(&self, partition: u16) -> usize {
        let copy = self.copies.get(&partition).into_iter();
        copy.flat_map(|it| it.topics.values())
            .map(Topic::cost)
            .sum()
    }

    fn history_limit(&self) -> usize {
        let limit = self.limit.unwrap_or(usize::MAX);
        (limit / HISTORY_SHARE).max(LEAST_BYTES)
    }

    /// Everything that is here may stay, also beyond the limit.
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
        // Nothing after broken bytes was stored.
        let _ = for_each_message(&body, 0..body.len(), WIDEST, |span| {
            let name = name_of(&span, &body);
            let is_oversized = |it: &Topic| it.messages() > 0 && it.cost() > room;
            if self.topic(name).is_some_and(is_oversized) && !self.index.is_protected(name) {
                self.forget_topic(name, now);
                self.evicted += 1;
            }
        });
    }

    /// Makes room for new messages: forgets the topics that have been silent longest.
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

    fn limit_history(&mut self) {
        while self.index.ended.bytes + self.id_bytes > self.history_limit()
            && let Some((_, name)) = self.index.ended.oldest()
        {
            self.remove_ended(&name);
        }
    }

    /// Counts the ids of a partition after a change. If there are too many, it forgets its oldest.
    pub(super) fn count_ids(&mut self, partition: u16, now: Time) {
        let (limit, present) = (self.history_limit() / 2, self.stamps.read(now));
        let Some(copy) = self.copies.get_mut(&partition) else {
            return;
        };
        let others = self.id_bytes - copy.id_bytes;
        while others + copy.seen.cost() > limit
            && let Some(oldest) = copy.seen.oldest()
        {
            copy.forget_ids(oldest, present, now);
        }
        copy.id_bytes = copy.seen.cost();
        self.id_bytes = others + copy.id_bytes;
    }

    fn forget_topic(&mut self, name: &[u8], now: Time) {
        let partition = Partition::of_topic(name).get();
        let copy = self.copies.get_mut(&partition);
        let copy = copy.expect("each topic is in its partition");
        self.index.change(&mut copy.topics, name, |topic| {
            topic.forget(&mut copy.seen);
            topic.touched = clock(now);
        });
        if self.rules.notifies_after(name).is_some() {
            self.unannounced.insert(partition);
        }
        self.count_ids(partition, now);
    }

    /// Removes the last trace of a topic without messages.
    fn remove_ended(&mut self, name: &[u8]) {
        let copy = self.copies.get_mut(&Partition::of_topic(name).get());
        let copy = copy.expect("each topic is in its partition");
        // A topic without entries was only evicted, so a disk that still has it does no harm.
        let deleted = copy.topics.get(name).filter(|it| !it.entries().is_empty());
        if let Some(topic) = deleted {
            let at = self
                .forgotten_at
                .entry(Partition::of_topic(name).get())
                .or_default();
            *at = topic.touched.max(*at);
        }
        let stamp = self.index.remove(&mut copy.topics, name);
        copy.forgotten = copy.forgotten.max(stamp);
    }

    /// Other owners may know keys that this node lacks.
    pub(crate) fn note_split(&mut self, now: Time) {
        self.keys.note_split(clock(now));
    }

    /// Forgets old deletions. Also forgets old keys, unless copies may arrive that have them, too.
    pub(crate) fn expire_history(&mut self, now: Time) {
        while let Some((since, name)) = self.index.ended.oldest()
            && since + HISTORY <= clock(now)
        {
            self.remove_ended(&name);
        }
        self.keys.expire(clock(now));
    }

    /// Forgets the topics of a partition that have been silent for too long, and its old ids.
    pub(crate) fn expire(&mut self, partition: u16, now: Time) {
        let present = self.stamps.read(now);
        let Some(copy) = self.copies.get_mut(&partition) else {
            return;
        };
        let is_over = |topic: &&Topic| match self.rules.rule_of(&topic.name) {
            Some(rule) if rule.keep > 0 => has_expired(topic, rule.keep_for, now),
            _ => copy.merged_at + AWAIT_RULE <= now && has_expired(topic, Some(AWAIT_RULE), now),
        };
        let over = copy.topics.values().filter(is_over);
        let over: Vec<Bytes> = over.map(|topic| topic.name.clone()).collect();
        if copy.renewed_at + RENEW_EVERY <= now {
            copy.renewed_at = now;
            for entry in copy.topics.values().flat_map(Topic::entries) {
                let number = entry.number..=entry.number;
                copy.seen.insert(entry.origin, number, clock(now));
            }
            copy.forget_ids(clock(now) - HISTORY - RENEW_EVERY, present, now);
            self.index.note_ids(partition);
            self.count_ids(partition, now);
        }
        over.iter().for_each(|name| self.forget_topic(name, now));
        let copy = self.copies.get_mut(&partition);
        if let Some(copy) = copy.filter(|it| it.expires_at.is_some()) {
            copy.find_expiry(&mut self.rules);
        }
    }

    /// Forgets a whole partition, because other nodes have it.
    pub(crate) fn forget(&mut self, partition: u16) {
        let Some(mut copy) = self.copies.remove(&partition) else {
            return;
        };
        while let Some(name) = copy.topics.first().map(|it| it.name.clone()) {
            self.index.remove(&mut copy.topics, &name);
        }
        self.taken_over = self.taken_over.min(self.index.bytes());
        self.id_bytes -= copy.id_bytes;
        self.index.note_ids(partition);
        self.keys.forget(partition);
    }
}

impl super::PartitionCopy {
    /// Forgets the ids that were last in use at this time or earlier, and records how far.
    fn forget_ids(&mut self, until: Time, present: u64, now: Time) {
        if self.seen.oldest().is_some_and(|oldest| oldest <= until) {
            self.seen.forget_until(until);
            let age = clock(now).saturating_sub(until).as_nanos() as u64;
            self.forgotten = self.forgotten.max(present.saturating_sub(age));
        }
    }
}
