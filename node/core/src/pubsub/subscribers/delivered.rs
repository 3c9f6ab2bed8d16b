//! Remembers the idempotency keys of the acked messages that this node has delivered to its
//! subscribers, so that a resent message is not delivered twice.
//!
//! Each subscriber's node keeps these keys itself. So deduplication still works if the message's
//! origin or owner dies.

use std::collections::HashSet;

use foldhash::fast::FixedState;

use crate::copies::{KEY_LIFETIME, KeyOrder, MAX_KEYS};
use crate::memory::Shrink;
use crate::mesh::Time;
use crate::wire::keys;

/// The memory of one key.
const KEY_BYTES: usize = 75;

/// The classes of publishers, as indexes into `Delivered::order`.
const UNRESTRICTED: usize = 0;
const RESTRICTED: usize = 1;

/// The idempotency keys of the acked messages that this node has recently delivered to its
/// subscribers.
#[derive(Debug, Default)]
pub(crate) struct Delivered {
    keys: HashSet<u128, FixedState>,
    /// The idempotency keys in the order of their expiry. The first list is for unrestricted
    /// publishers, and the second for restricted ones, so that these cannot push out all keys of
    /// the others.
    order: [KeyOrder<u128>; 2],
}

impl Delivered {
    pub(crate) fn bytes(&self) -> usize {
        self.keys.len() * KEY_BYTES
    }

    pub(crate) fn expire(&mut self, now: Time) {
        for class in [UNRESTRICTED, RESTRICTED] {
            while self.forget_oldest(class, now) {}
        }
    }

    /// Returns whether this node has not recently delivered a message with this idempotency key,
    /// and remembers the key.
    pub(crate) fn is_new(&mut self, key: u128, now: Time) -> bool {
        self.expire(now);
        if self.keys.len() >= MAX_KEYS {
            let class = if self.order[RESTRICTED].len() > MAX_KEYS / 2 {
                RESTRICTED
            } else {
                UNRESTRICTED
            };
            self.forget_oldest(class, Time::MAX);
        }
        let new = self.keys.insert(key);
        if new {
            let class = if keys::is_restricted(key) {
                RESTRICTED
            } else {
                UNRESTRICTED
            };
            self.order[class].push(now + KEY_LIFETIME, key);
        }
        new
    }

    /// Forgets the oldest idempotency key of a `class` if it expires by `until`. Returns whether a
    /// key was forgotten.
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
        for number in 0..=MAX_KEYS as u128 {
            assert!(delivered.is_new(keys::restricted(number << 16), Time::ZERO));
        }
        assert!(!delivered.is_new(1, Time::ZERO));
    }

    #[test]
    fn only_the_newest_million_messages_are_remembered() {
        let mut delivered = Delivered::default();
        let all = 0..=MAX_KEYS as u128;
        for key in all.clone() {
            assert!(delivered.is_new(key, Time::ZERO));
        }
        assert!(!delivered.is_new(*all.end(), Time::ZERO));
        assert!(delivered.is_new(0, Time::ZERO));
    }
}
