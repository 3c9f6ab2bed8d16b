//! Finds the prefixes under which the hub's programs make many short subscriptions, such as one for
//! each reply.
//!
//! Telling every edge of each of them would load idle uplinks and disks. So the hub asks an edge
//! for the common prefix instead, an *aggregate*. That is free while the edge publishes nothing
//! under it. An edge that does gets the single subscriptions again (see `edges::usage`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::edges::timers::{
    AGGREGATE_LIFETIME, AGGREGATE_REVIEW_EVERY, SHORT_SUBSCRIPTION_COUNTS_FOR,
    SHORT_SUBSCRIPTION_PAUSE, SUBSCRIBER_STEADY_AFTER,
};
use crate::mesh::Time;

/// A prefix becomes an aggregate when so many different short subscriptions under it have ended.
/// It also does in place of so many narrower aggregates.
const MIN_SUBSCRIPTIONS: usize = 8;

/// The most aggregates at one node.
const MAX_AGGREGATES: usize = 16;

/// The aggregates of one node of the hub.
#[derive(Debug, Default)]
pub(super) struct Aggregates {
    /// The prefixes that the hub's programs subscribe to, each with the time at which it appeared.
    present: BTreeMap<Bytes, Time>,
    /// The recent short subscriptions that no aggregate covers, each with the time of its end.
    /// The pause between them limits their number.
    ended: BTreeMap<Bytes, Time>,
    /// Each aggregate, and when it expires.
    all: BTreeMap<Bytes, Time>,
    next_review: Time,
    /// From when on the end of another subscription counts.
    next_count: Time,
}

impl Aggregates {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.all.keys()
    }

    /// Whether a subscription has lasted so long that it is listed in spite of an aggregate.
    pub(super) fn is_steady(&self, prefix: &[u8], now: Time) -> bool {
        let since = self.present.get(prefix);
        since.is_some_and(|it| *it + SUBSCRIBER_STEADY_AFTER <= now)
    }

    /// Whether time may have ended an aggregate, or made a subscription steady.
    pub(super) fn needs_review(&self, now: Time) -> bool {
        !self.all.is_empty() && self.next_review <= now
    }

    /// Notes the prefixes that the hub's programs subscribe to now.
    pub(super) fn update_subscribed(&mut self, subscribed: &BTreeSet<&[u8]>, now: Time) {
        self.next_review = now + AGGREGATE_REVIEW_EVERY;
        self.all.retain(|_, until| now < *until);
        self.ended
            .retain(|_, at| now < *at + SHORT_SUBSCRIPTION_COUNTS_FOR);

        let mut short = Vec::new();
        self.present.retain(|prefix, since| {
            let is_present = subscribed.contains(&prefix[..]);
            if !is_present && now < *since + SUBSCRIBER_STEADY_AFTER {
                short.push(prefix.clone());
            }
            is_present
        });
        for prefix in short {
            self.note_short(prefix, now);
        }

        for prefix in subscribed {
            if !self.present.contains_key(*prefix) {
                self.present.insert(Bytes::copy_from_slice(prefix), now);
                // A subscription that returns belongs to a program that has restarted or moved.
                self.ended.remove(*prefix);
            }
        }
    }

    fn note_short(&mut self, prefix: Bytes, now: Time) {
        if let Some((_, until)) = self
            .all
            .iter_mut()
            .find(|(aggregate, _)| prefix.starts_with(aggregate))
        {
            *until = now + AGGREGATE_LIFETIME;
            return;
        }
        if now < self.next_count {
            return;
        }
        self.next_count = now + SHORT_SUBSCRIPTION_PAUSE;
        self.ended.insert(prefix.clone(), now);

        let is_common = |prefix: &Bytes| {
            let narrower = count_within(&self.all, prefix);
            let count = count_within(&self.ended, prefix).max(narrower + 1);
            count >= MIN_SUBSCRIPTIONS && self.all.len() - narrower < MAX_AGGREGATES
        };
        if let Some(aggregate) = stems(&prefix).find(is_common) {
            self.ended.retain(|it, _| !it.starts_with(&aggregate));
            self.all.retain(|it, _| !it.starts_with(&aggregate));
            self.all.insert(aggregate, now + AGGREGATE_LIFETIME);
        }
    }
}

fn count_within(names: &BTreeMap<Bytes, Time>, stem: &Bytes) -> usize {
    names
        .range(stem.clone()..)
        .take_while(|(name, _)| name.starts_with(stem))
        .count()
}

/// The beginnings of a name that end with a separator, such as `.` or `/`. The longest comes first.
fn stems(name: &Bytes) -> impl Iterator<Item = Bytes> {
    let is_separator = |byte: u8| byte == b' ' || (byte.is_ascii_punctuation() && byte != b'$');
    (0..name.len())
        .rev()
        .filter(move |at| is_separator(name[*at]))
        .map(|at| name.slice(..=at))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The aggregates after a series of subscriptions, which last for so many seconds each.
    fn after(seconds: u64, name_of: impl Fn(u64) -> String) -> Vec<Bytes> {
        let mut aggregates = Aggregates::default();
        for number in 0..90 {
            let name = name_of(number);
            let now = Time::from_secs(number * seconds);
            aggregates.update_subscribed(&BTreeSet::from([name.as_bytes()]), now);
        }
        aggregates.iter().cloned().collect()
    }

    #[test]
    fn each_kind_of_short_subscription_gets_its_longest_common_prefix() {
        let name_of = |number| match number % 3 {
            0 => format!("reply.{number}-x"),
            _ => format!("app/progress/{number}"),
        };
        assert_eq!(after(1, name_of), ["app/progress/", "reply."]);
    }

    #[test]
    fn many_narrow_aggregates_become_one() {
        assert_eq!(after(1, |it| format!("reply.{}.{it}", it / 10)), ["reply."]);
    }

    #[test]
    fn subscriptions_that_a_rolling_restart_interrupts_get_none() {
        let names: Vec<_> = (0..20).map(|it| format!("orders.{it}")).collect();
        let mut aggregates = Aggregates::default();
        for second in 0..60 {
            let present = names
                .iter()
                .filter(|_| second % 2 == 0)
                .map(String::as_bytes)
                .collect();
            aggregates.update_subscribed(&present, Time::from_secs(second));
        }
        assert_eq!(aggregates.iter().count(), 0);
    }

    #[test]
    fn long_repeated_and_unrelated_subscriptions_get_none() {
        assert!(after(60, |it| format!("reply.{it}")).is_empty());
        assert!(after(1, |it| format!("sales.{}", it % 4)).is_empty());
        assert!(after(1, |it| format!("{it}.reply")).is_empty());
    }
}
