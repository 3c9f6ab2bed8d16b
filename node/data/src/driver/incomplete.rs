//! Limits the memory of the messages that clients have begun to send.
//!
//! The node reads from a client only if the client's whole message fits into the budget. The oldest
//! message is always read, so every message completes in turn, whatever its size. The message of a
//! throttled client does not count, because the client may be waiting for the very clients that its
//! message would block.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use tokio::sync::Notify;
use zmesh_core::memory::Usage;

use crate::zmtp::CloseReason;
use crate::zmtp::pipe::Partial;

/// Messages up to this size are always read.
const SMALL_BYTES: usize = 64 << 10;

/// Messages up to this size may use [`MEDIUM_BUDGETS`] times the budget, so that large messages
/// cannot crowd them out.
const MEDIUM_BYTES: usize = 1 << 20;
const MEDIUM_BUDGETS: usize = 3;

/// A restricted client may use the budget divided by this number.
const RESTRICTED_DIVISOR: usize = 4;

/// The maximum size of one read while clients wait. A new message can take no more memory than this
/// before its size is known.
const READ_BYTES: usize = 16 << 10;

/// A message has only just begun while fewer than this many of its bytes have arrived.
const BEGUN_BYTES: usize = 512 << 10;

/// While other clients wait, a client is disconnected if it sends less than [`READ_BYTES`] during
/// this many checks in a row.
const STALLED_CHECKS: u32 = 6;

/// The incomplete messages of all clients.
#[derive(Debug, Default)]
pub(crate) struct Incomplete {
    budget: usize,
    /// The received bytes of each message above [`SMALL_BYTES`], by message number, and their sum.
    held: RefCell<BTreeMap<u64, usize>>,
    bytes: Cell<usize>,
    /// How many clients wait for room in the budget.
    waiting: Cell<usize>,
    last_number: Cell<u64>,
    /// Notified when a message completes, or its client disconnects.
    pub(crate) freed: Notify,
}

/// The part of the budget that one client's incomplete message takes.
#[derive(Debug)]
pub(crate) struct Reservation<'a> {
    all: &'a Incomplete,
    /// Restricted clients get a smaller budget.
    is_restricted: bool,
    /// The message's number, which orders all large messages by age. 0 while the message is small.
    number: u64,
    /// The bytes that have arrived, and those that are announced.
    bytes: usize,
    need: usize,
    is_waiting: bool,
    is_throttled: bool,
    /// Whether the client has waited or been throttled since this message began.
    was_paused: bool,
    /// The value of `bytes` when the client last made progress.
    progress_bytes: usize,
    /// The number of checks since the client last made progress.
    stalled_checks: u32,
}

impl Incomplete {
    pub(crate) fn new(budget: usize) -> Self {
        Self {
            budget,
            ..Self::default()
        }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage::new("incomplete", self.bytes.get(), MEDIUM_BUDGETS * self.budget)
    }

    /// The limit for one read, if there is one.
    pub(crate) fn read_limit(&self) -> Option<usize> {
        (self.waiting.get() > 0).then_some(READ_BYTES)
    }
}

impl<'a> Reservation<'a> {
    /// Creates an empty reservation. `is_restricted` gives the client a smaller budget.
    pub(crate) fn new(all: &'a Incomplete, is_restricted: bool) -> Self {
        Self {
            all,
            is_restricted,
            number: 0,
            bytes: 0,
            need: 0,
            is_waiting: false,
            is_throttled: false,
            was_paused: false,
            progress_bytes: 0,
            stalled_checks: 0,
        }
    }

    /// Whether the message is larger than [`SMALL_BYTES`].
    pub(crate) fn is_large(&self) -> bool {
        self.number > 0
    }

    /// The minimum size of the complete message, or `None` if the message is small.
    pub(crate) fn need(&self) -> Option<usize> {
        self.is_large().then_some(self.need)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Records the state after a read: `is_next` says that the previous message has ended.
    pub(crate) fn update(&mut self, partial: Partial, is_next: bool) {
        let Partial { bytes, need } = partial;
        let all = self.all;
        let is_large = need > SMALL_BYTES;
        self.withdraw();

        if self.is_large() && (is_next || !is_large) {
            self.number = 0;
            self.progress_bytes = 0;
            self.stalled_checks = 0;
            self.was_paused = false;
            all.freed.notify_waiters();
        }

        if is_large && !self.is_large() {
            all.last_number.set(all.last_number.get() + 1);
            self.number = all.last_number.get();
        }

        self.bytes = bytes;
        self.need = need;
        self.enter();
    }

    /// Sets whether reading from the client is paused because too many of its earlier messages are
    /// in flight.
    pub(crate) fn set_throttled(&mut self, is_throttled: bool) {
        if is_throttled != self.is_throttled {
            self.withdraw();
            self.is_throttled = is_throttled;
            self.enter();
            if is_throttled && self.is_large() {
                self.all.freed.notify_waiters();
            }
        }
    }

    fn counts(&self) -> bool {
        self.is_large() && !self.is_throttled
    }

    fn enter(&self) {
        if self.counts() {
            self.all.held.borrow_mut().insert(self.number, self.bytes);
            self.all.bytes.set(self.all.bytes.get() + self.bytes);
        }
    }

    fn withdraw(&self) {
        if self.counts() {
            self.all.held.borrow_mut().remove(&self.number);
            self.all.bytes.set(self.all.bytes.get() - self.bytes);
        }
    }

    /// Whether the node may read from the client. Fails if the client would have to wait, but the
    /// waiting clients alone already take too much memory.
    pub(crate) fn may_grow(&mut self) -> Result<bool, CloseReason> {
        let fits = !self.counts() || self.fits_budget()?;
        if !fits || (self.is_throttled && self.is_large()) {
            self.was_paused = true;
        }
        self.set_waiting(!fits);
        Ok(fits)
    }

    fn fits_budget(&self) -> Result<bool, CloseReason> {
        let held = self.all.held.borrow();
        let oldest = match held.first_key_value() {
            Some((&number, &bytes)) if number != self.number => bytes,
            // The oldest message is always read.
            _ => return Ok(true),
        };

        let others = self.all.bytes.get() - oldest - self.bytes;
        let budget = self.all.budget
            / if self.is_restricted {
                RESTRICTED_DIVISOR
            } else {
                1
            };
        let limit = match self.need {
            ..=MEDIUM_BYTES => MEDIUM_BUDGETS * budget,
            _ => budget,
        };
        let fits = others + self.need <= limit;
        // Only a message that has just begun is given up.
        let is_under_way = self.was_paused || self.bytes >= BEGUN_BYTES;
        let has_room_to_wait = self.all.waiting.get() * READ_BYTES < limit;
        if fits || is_under_way || has_room_to_wait {
            Ok(fits)
        } else {
            Err(CloseReason::IncompleteMessage)
        }
    }

    fn set_waiting(&mut self, is_waiting: bool) {
        if is_waiting && !self.is_waiting {
            self.all.waiting.update(|count| count + 1);
        } else if !is_waiting && self.is_waiting {
            self.all.waiting.update(|count| count - 1);
        }
        self.is_waiting = is_waiting;
    }

    /// Fails if other clients wait while this client does not send the rest of its message. Call
    /// this twice a second.
    pub(crate) fn check(&mut self, is_read: bool) -> Result<(), CloseReason> {
        if !is_read || self.bytes >= self.progress_bytes + READ_BYTES {
            self.progress_bytes = self.bytes;
            self.stalled_checks = 0;
        } else {
            self.stalled_checks = self.stalled_checks.saturating_add(1);
        }

        if self.stalled_checks >= STALLED_CHECKS && self.all.waiting.get() > 0 {
            Err(CloseReason::IncompleteMessage)
        } else {
            Ok(())
        }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.set_waiting(false);
        self.update(Partial::default(), true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn begun(all: &Incomplete, bytes: usize, need: usize) -> Reservation<'_> {
        let mut reservation = Reservation::new(all, false);
        reservation.update(Partial { bytes, need }, false);
        reservation
    }

    #[test]
    fn messages_beyond_the_budget_complete_one_at_a_time_in_their_order() {
        let all = Incomplete::new(8 * MIB);
        let mut reservations: Vec<Reservation<'_>> =
            (0..5).map(|it| begun(&all, 100 + it, 60 * MIB)).collect();
        while !reservations.is_empty() {
            let read: Vec<bool> = reservations
                .iter_mut()
                .map(|it| it.may_grow().unwrap())
                .collect();
            assert_eq!(read.iter().rposition(|it| *it), Some(0));
            assert_eq!(begun(&all, 100, MIB).may_grow(), Ok(true));
            reservations.remove(0);
        }
        assert_eq!((all.bytes.get(), all.read_limit()), (0, None));
    }

    #[test]
    fn a_stalled_client_is_disconnected_only_if_another_one_waits() {
        let all = Incomplete::new(8 * MIB);
        let mut stalled = begun(&all, 50 * MIB, 60 * MIB);
        assert!((0..100).all(|_| stalled.check(true).is_ok()));
        let mut waiting = begun(&all, 100, 60 * MIB);
        assert_eq!(waiting.may_grow(), Ok(false));
        assert!((0..100).all(|_| waiting.check(false).is_ok()));
        assert_eq!(stalled.check(true), Err(CloseReason::IncompleteMessage));
        stalled.update(
            Partial {
                bytes: 51 * MIB,
                need: 60 * MIB,
            },
            false,
        );
        assert_eq!(stalled.check(true), Ok(()));
    }

    #[test]
    fn later_messages_do_not_overtake_one_that_exceeds_the_budget() {
        let all = Incomplete::new(8 * MIB);
        let first = begun(&all, MIB, 2 * MIB);
        let mut large = begun(&all, 100, 10 * MIB);
        let _later = begun(&all, MIB, 2 * MIB);
        assert_eq!(large.may_grow(), Ok(false));
        drop(first);
        assert_eq!(large.may_grow(), Ok(true));
    }

    #[test]
    fn a_throttled_client_holds_nobody_up() {
        let all = Incomplete::new(8 * MIB);
        let mut throttled = begun(&all, 100, MIB);
        let mut other = begun(&all, 100, 10 * MIB);
        assert_eq!(other.may_grow(), Ok(false));
        throttled.set_throttled(true);
        assert_eq!(other.may_grow(), Ok(true));
        drop((throttled, other));
        assert_eq!(all.bytes.get(), 0);
    }

    #[test]
    fn the_messages_of_others_delay_a_client_but_do_not_disconnect_it() {
        let all = Incomplete::new(8 * MIB);
        let _others: Vec<Reservation<'_>> = (0..24).map(|_| begun(&all, MIB - 1, MIB)).collect();
        for is_restricted in [false, true] {
            let mut reservation = Reservation::new(&all, is_restricted);
            reservation.update(
                Partial {
                    bytes: 100,
                    need: 2 * MIB,
                },
                false,
            );
            assert_eq!(reservation.may_grow(), Ok(false));
        }
    }

    #[test]
    fn waiting_clients_have_a_limit_which_restricted_ones_reach_first() {
        let admitted = |is_restricted| {
            let (all, mut reservations) = (Incomplete::new(8 * MIB), Vec::new());
            loop {
                let mut reservation = Reservation::new(&all, is_restricted);
                reservation.update(
                    Partial {
                        bytes: READ_BYTES,
                        need: 60 * MIB,
                    },
                    false,
                );
                if reservation.may_grow().is_err() {
                    assert_eq!(begun(&all, 100, MIB).may_grow(), Ok(true));
                    return all.bytes.get() / MIB;
                }
                reservations.push(reservation);
            }
        };
        assert_eq!([admitted(false), admitted(true)], [8, 2]);
    }
}
