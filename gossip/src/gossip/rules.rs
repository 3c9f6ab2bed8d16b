//! Carries a member's rules to nodes that its links do not reach. Gossip does not read them.

use core::time::Duration;

use super::Gossip;
use crate::member::{MAX_FIELD_BYTES, Member};

/// The entry of [`Member::fields`].
const FIELD: u16 = 3;

/// A record can still grow by accusers, a role, a ticket and other addresses.
const RESERVE_BYTES: usize = 200;

impl Member {
    /// The rules that it has announced, or nothing.
    pub fn rules(&self) -> &[u8] {
        self.fields.get(&FIELD).map_or(&[], |it| it)
    }

    /// Changes the rules in this record.
    pub fn set_rules(&mut self, rules: &[u8]) {
        match rules {
            [] => self.fields.remove(&FIELD),
            _ => self.fields.insert(FIELD, rules.to_vec()),
        };
    }
}

impl Gossip {
    /// Announces this node's rules, or retracts them if they are empty or too large. A record that
    /// does not fit into a packet would block the updates behind it.
    pub fn set_rules(&mut self, rules: &[u8], now: Duration) {
        self.advance_clock(now);
        let mut changed = self.me().clone();
        changed.set_rules(rules);
        if rules.len() + RESERVE_BYTES > MAX_FIELD_BYTES
            || changed.size_bound() + RESERVE_BYTES > self.context.config.piggyback_bytes
        {
            changed.set_rules(&[]);
        }
        if changed != *self.me() {
            self.context
                .amend_own_record(|me| me.set_rules(changed.rules()));
        }
    }
}
