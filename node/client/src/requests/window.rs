//! The pushes of one connection to one queue: how many may be unanswered, and which must wait.
//!
//! A node refuses a push to a full queue, and all later pushes until `$zmesh.resume`. The window
//! holds these pushes back, and resends them in order.

use std::collections::{BTreeMap, BTreeSet};

use crate::link::{Outbox, TICKS_PER_SECOND};

/// The limits stay below the 20 000 tasks and 4 MiB at which a node refuses pushes, so that a burst
/// is sent only once.
const MAX_PUSHES: usize = 4000;
const MAX_BYTES: usize = 3 << 20;

const MAX_PAUSE_TICKS: u32 = TICKS_PER_SECOND;

/// Pushes are identified by the numbers of their attempts.
///
/// Invariant: a push is sent only if no earlier push is held, and no later push is unanswered.
#[derive(Default)]
pub(super) struct Window {
    held: BTreeSet<u64>,
    /// The size of each unanswered push. `bytes` is their sum.
    unanswered: BTreeMap<u64, usize>,
    bytes: usize,
    /// How many pushes may be unanswered after a refusal: as many as the node had accepted, plus
    /// one for each ack since.
    limit: Option<usize>,
    /// Whether the node refuses this queue.
    is_refused: bool,
    /// The length of the last pause. It is 0 after an ack.
    pause_ticks: u32,
    ticks_left: u32,
}

impl Window {
    /// Returns whether a push may be sent now. Otherwise, holds it back.
    pub(super) fn admit(&mut self, number: u64) -> bool {
        let is_next = self.held.first().is_none_or(|it| *it > number);
        let is_admitted = is_next && self.has_room_for(number);
        if !is_admitted {
            self.held.insert(number);
        }
        is_admitted
    }

    fn has_room_for(&self, number: u64) -> bool {
        // After a refusal, one push at a time finds out whether the queue has room.
        let is_probing = self.pause_ticks > 0 && !self.is_refused && !self.unanswered.is_empty();
        let is_last = self
            .unanswered
            .last_key_value()
            .is_none_or(|(last, _)| *last < number);
        let limit = self.limit.unwrap_or(MAX_PUSHES);
        let is_full = self.unanswered.len() >= limit || self.bytes >= MAX_BYTES;
        is_last && !is_full && !is_probing && self.ticks_left == 0
    }

    /// Takes the first held push, if it may be sent.
    pub(super) fn release(&mut self) -> Option<u64> {
        let number = self.held.first()?;
        if !self.has_room_for(*number) {
            return None;
        }

        self.held.pop_first()
    }

    /// Lets the node accept pushes again.
    pub(super) fn resume(&mut self, queue: &[u8], outbox: &mut Outbox) {
        if std::mem::take(&mut self.is_refused) {
            // This message is shorter than the refused push, so it is within the node's limits.
            let _ = outbox.send(&("$zmesh.resume", queue));
        }
    }

    pub(super) fn note_sent(&mut self, number: u64, bytes: usize) {
        self.unanswered.insert(number, bytes);
        self.bytes += bytes;
    }

    pub(super) fn note_ack(&mut self) {
        self.pause_ticks = 0;
        self.ticks_left = 0;
        self.limit = self.limit.map(|it| MAX_PUSHES.min(it + 1));
    }

    pub(super) fn note_refusal(&mut self, number: u64) {
        self.remove(number);
        self.held.insert(number);
        // All later pushes will be refused too. After the last refusal, only the accepted pushes
        // are still unanswered.
        self.limit = Some(self.unanswered.len().max(1));
        if !self.is_refused {
            self.is_refused = true;
            self.pause_ticks = (2 * self.pause_ticks).clamp(1, MAX_PAUSE_TICKS);
            self.ticks_left = self.pause_ticks;
        }
    }

    /// Forgets a push that was answered or given up.
    pub(super) fn remove(&mut self, number: u64) {
        match self.unanswered.remove(&number) {
            Some(bytes) => self.bytes -= bytes,
            None => {
                self.held.remove(&number);
            }
        }
    }

    pub(super) fn tick(&mut self) {
        self.ticks_left = self.ticks_left.saturating_sub(1);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.held.is_empty() && self.unanswered.is_empty()
    }

    pub(super) fn into_held(self) -> BTreeSet<u64> {
        self.held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_refusal_the_window_grows_by_one_for_each_ack() {
        let mut window = Window::default();
        (0..100).for_each(|it| window.note_sent(it, 1));
        (2..100).for_each(|it| window.note_refusal(it));
        window.remove(0);
        window.note_ack();
        let mut resent = Vec::new();
        while let Some(number) = window.release() {
            window.note_sent(number, 1);
            resent.push(number);
        }
        assert_eq!(resent, [2, 3]);
    }
}
