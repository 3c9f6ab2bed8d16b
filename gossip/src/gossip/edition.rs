//! Carries the edition of a member's settings. Gossip does not read it.

use alloc::vec;
use core::time::Duration;

use super::Gossip;
use crate::member::Member;

/// The entry of [`Member::fields`].
const FIELD: u16 = 5;

/// A record without the field has this edition.
const FIRST: u8 = 1;

impl Member {
    /// The edition of its settings.
    pub fn edition(&self) -> u8 {
        let field = self.fields.get(&FIELD).and_then(|it| it.first());
        field.copied().unwrap_or(FIRST)
    }
}

impl Gossip {
    /// Announces the edition of this node's settings.
    pub fn set_edition(&mut self, edition: u8, now: Duration) {
        self.advance_clock(now);
        if edition != self.me().edition() {
            self.context
                .amend_own_record(|me| _ = me.fields.insert(FIELD, vec![edition]));
        }
    }
}
