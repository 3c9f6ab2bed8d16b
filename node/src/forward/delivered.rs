//! Ids of acked messages that this node has delivered, so that each is delivered once.
//!
//! Each node remembers what it delivered itself. So deduplication does not depend on the other
//! nodes on a message's way, which can die.

use std::collections::{HashSet, VecDeque};

use foldhash::fast::FixedState;

use super::Time;
use crate::shrink::Shrink;

/// How long a delivered message is remembered.
pub(crate) const REMEMBERED: Time = Time::from_secs(120);

/// How many messages are remembered at most.
const MOST_REMEMBERED: usize = 1_000_000;

/// The deduplication keys of messages that were delivered lately.
#[derive(Debug, Default)]
pub(super) struct Delivered {
    keys: HashSet<u128, FixedState>,
    /// The keys in the order of their arrival.
    order: VecDeque<(Time, u128)>,
}

impl Delivered {
    /// Whether a message was not delivered before. Remembers it.
    pub(super) fn is_new(&mut self, key: u128, now: Time) -> bool {
        let is_old = |at: Time| now.saturating_sub(at) >= REMEMBERED;
        while let Some((at, oldest)) = self.order.front().copied()
            && (is_old(at) || self.order.len() >= MOST_REMEMBERED)
        {
            self.order.pop_front();
            self.keys.remove(&oldest);
            self.order.shrink();
            self.keys.shrink();
        }
        let new = self.keys.insert(key);
        if new {
            self.order.push_back((now, key));
        }
        new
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
    fn only_the_newest_million_messages_are_remembered() {
        let mut delivered = Delivered::default();
        let all = 0..=MOST_REMEMBERED as u128;
        all.clone()
            .for_each(|key| assert!(delivered.is_new(key, Time::ZERO)));
        assert!(!delivered.is_new(*all.end(), Time::ZERO));
        assert!(delivered.is_new(0, Time::ZERO));
    }
}
