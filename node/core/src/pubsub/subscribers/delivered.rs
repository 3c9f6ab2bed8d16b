//! Ids of acked messages that this node has delivered, so that each is delivered once.
//!
//! Each node remembers what it delivered itself. So deduplication does not depend on the other
//! nodes on a message's way, which can die.

use std::collections::HashSet;

use foldhash::fast::FixedState;

use crate::copies::{KEY_LIFETIME, KeyOrder, MOST_KEYS};
use crate::memory::Shrink;
use crate::mesh::Time;
use crate::wire::keys;

/// The deduplication keys of messages that were delivered lately.
#[derive(Debug, Default)]
pub(crate) struct Delivered {
    keys: HashSet<u128, FixedState>,
    /// The keys in the order of their expiry: first list for unrestricted clients, second for
    /// restricted clients.
    order: [KeyOrder<u128>; 2],
}

impl Delivered {
    /// Whether a message was not delivered before. Remembers it.
    pub(crate) fn is_new(&mut self, key: u128, now: Time) -> bool {
        for class in 0..2 {
            while self.forget_oldest(class, now) {}
        }
        if self.keys.len() >= MOST_KEYS {
            self.forget_oldest(usize::from(self.order[1].len() > MOST_KEYS / 2), Time::MAX);
        }
        let new = self.keys.insert(key);
        if new {
            let is_restricted = keys::is_restricted(key);
            self.order[usize::from(is_restricted)].push(now + KEY_LIFETIME, key);
        }
        new
    }

    /// Forgets the oldest deduplication key if it expires by `until`, and returns whether it did.
    /// `class` is 0 for the keys of unrestricted clients, and 1 for those of restricted clients.
    fn forget_oldest(&mut self, class: usize, until: Time) -> bool {
        let Some((_, oldest)) = self.order[class].pop(until) else {
            return false;
        };
        self.keys.remove(&oldest);
        self.keys.shrink();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_remembered_for_two_minutes() {
        let mut delivered = Delivered::default();
        let at = Time::from_secs;
        assert!(delivered.is_new(1, at(0)) && delivered.is_new(2, at(60)));
        assert!(!delivered.is_new(1, at(119)));
        assert!(delivered.is_new(1, at(120)) && !delivered.is_new(2, at(120)));
    }

    #[test]
    fn restricted_clients_do_not_displace_the_ids_of_others() {
        let mut delivered = Delivered::default();
        assert!(delivered.is_new(1, Time::ZERO));
        for number in 0..=MOST_KEYS as u128 {
            assert!(delivered.is_new(keys::restricted(number << 16), Time::ZERO));
        }
        assert!(!delivered.is_new(1, Time::ZERO));
    }

    #[test]
    fn only_the_newest_million_messages_are_remembered() {
        let mut delivered = Delivered::default();
        let all = 0..=MOST_KEYS as u128;
        all.clone()
            .for_each(|key| assert!(delivered.is_new(key, Time::ZERO)));
        assert!(!delivered.is_new(*all.end(), Time::ZERO));
        assert!(delivered.is_new(0, Time::ZERO));
    }
}
