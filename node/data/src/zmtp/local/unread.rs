//! The memory budget for all data that HTTP and WebSocket clients have yet to read.
//!
//! Bytes that several clients wait for count once. Beyond the budget, the connection that has read
//! nothing for the longest time is closed, so no client has to wait for a slower one.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::zmtp::intake::ARENA_BYTES;

/// Data of up to this size counts as part of a connection's fixed buffers, not against the budget.
pub const SMALL_BYTES: usize = 16 << 10;

/// The accounts of all connections.
pub struct Unread {
    budget: usize,
    start: Instant,
    last_id: AtomicU64,
    ledger: Mutex<Ledger>,
}

/// The account of one connection's unread data.
pub struct Account {
    all: Arc<Unread>,
    id: u64,
    /// When the connection last read bytes, or began to have unread data, in microseconds.
    progress: AtomicU64,
    close: Box<dyn Fn() + Send + Sync>,
}

/// Counts against the budget until it is dropped.
pub struct Charge(Arc<Account>, Item);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Item {
    identity: Identity,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Identity {
    Address(usize),
    Unique(u64),
}

/// Invariant: `bytes` is the sum of the distinct items in `accounts`.
#[derive(Default)]
struct Ledger {
    accounts: HashMap<u64, (Arc<Account>, Vec<Item>)>,
    holders: HashMap<Item, usize>,
    bytes: usize,
}

impl Unread {
    pub fn new(budget: usize) -> Arc<Self> {
        Arc::new(Self {
            budget,
            start: Instant::now(),
            last_id: AtomicU64::new(0),
            ledger: Mutex::default(),
        })
    }

    pub fn budget(&self) -> usize {
        self.budget
    }

    pub fn bytes(&self) -> usize {
        self.ledger().bytes
    }

    /// Opens the account of a connection. `close` is called to close that connection.
    pub fn open(self: &Arc<Self>, close: impl Fn() + Send + Sync + 'static) -> Arc<Account> {
        Arc::new(Account {
            all: Arc::clone(self),
            id: self.last_id.fetch_add(1, Relaxed),
            progress: AtomicU64::new(0),
            close: Box::new(close),
        })
    }

    /// Tries to free half of the budget, by closing connections that have stalled for this long.
    /// Returns whether half of the budget is now free.
    pub fn make_room(&self, stalled: Duration) -> bool {
        let before = self.now().saturating_sub(stalled.as_micros() as u64);
        self.ledger().shrink_to(self.budget / 2, before)
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }
}

impl Account {
    /// Records that the connection's socket has accepted bytes.
    pub fn note_progress(&self) {
        self.progress.store(self.all.now(), Relaxed);
    }

    /// Counts these bytes until their last slice is dropped, unless they are small.
    pub fn track(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        if bytes.len() <= SMALL_BYTES {
            return bytes;
        }
        // A slice may keep a whole read buffer in memory.
        let size = bytes.len().max(ARENA_BYTES);
        let charge = self.add(Identity::Address(bytes.as_ptr().addr()), size);
        holding(bytes, charge)
    }

    /// Counts memory that no other connection shares.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        let id = self.all.last_id.fetch_add(1, Relaxed);
        self.add(Identity::Unique(id), bytes)
    }

    fn add(self: &Arc<Self>, identity: Identity, bytes: usize) -> Charge {
        let mut ledger = self.all.ledger();
        let item = Item { identity, bytes };
        let (_, items) = ledger.accounts.entry(self.id).or_insert_with(|| {
            self.note_progress();
            (Arc::clone(self), Vec::new())
        });
        items.push(item);

        let holders = ledger.holders.entry(item).or_default();
        *holders += 1;
        if *holders == 1 {
            ledger.bytes += bytes;
        }

        // A single answer may be larger than the budget.
        if ledger.accounts.len() > 1 {
            ledger.shrink_to(self.all.budget, u64::MAX);
        }
        Charge(Arc::clone(self), item)
    }
}

impl Ledger {
    /// Closes connections whose last progress was before `before`, until at most `bytes` are left.
    /// Their items leave the ledger at once, or more connections would be closed than needed.
    fn shrink_to(&mut self, bytes: usize, before: u64) -> bool {
        while self.bytes > bytes {
            let most_stalled = self
                .accounts
                .values()
                .map(|(account, _)| (account.progress.load(Relaxed), account.id))
                .min();
            let id = match most_stalled {
                Some((progress_at, id)) if progress_at < before => id,
                _ => return false,
            };
            let Some((account, items)) = self.accounts.remove(&id) else {
                return false;
            };
            (account.close)();
            for item in items {
                self.release(item);
            }
        }
        true
    }

    fn release(&mut self, item: Item) {
        match self.holders.get_mut(&item) {
            Some(holders @ 2..) => *holders -= 1,
            _ => {
                self.holders.remove(&item);
                self.bytes -= item.bytes;
            }
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let Self(account, item) = self;
        let mut ledger = account.all.ledger();
        if let Some((_, items)) = ledger.accounts.get_mut(&account.id)
            && let Some(at) = items.iter().position(|it| it == item)
        {
            items.swap_remove(at);
            if items.is_empty() {
                ledger.accounts.remove(&account.id);
            }
            ledger.release(*item);
        }
    }
}

impl std::fmt::Debug for Account {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Account({})", self.id)
    }
}

/// Wraps bytes so that they keep `held` alive until they are dropped.
pub fn holding(bytes: Bytes, held: impl Send + 'static) -> Bytes {
    struct Holding<T> {
        _held: T,
        bytes: Bytes,
    }
    impl<T> AsRef<[u8]> for Holding<T> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Holding { _held: held, bytes })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn shared_bytes_count_once_and_the_longest_stall_is_closed_first() {
        let (all, (sender, closed)) = (Unread::new(3 * MIB), mpsc::channel());
        let accounts = [0, 1, 2, 3].map(|number| {
            let sender = sender.clone();
            all.open(move || sender.send(number).unwrap())
        });
        let message = Bytes::from(vec![0; MIB]);
        let shared = accounts.each_ref().map(|it| it.track(message.clone()));
        let own = [1, 2].map(|it| accounts[it].charge(MIB));
        assert_eq!(
            (all.ledger().bytes, closed.try_recv().ok()),
            (3 * MIB, None)
        );
        for (account, at) in accounts.iter().zip([4, 3, 1, 2]) {
            account.progress.store(at, Relaxed);
        }
        let more = accounts[0].charge(MIB);
        assert_eq!(Vec::from_iter(closed.try_iter()), [2]);
        assert!(!all.make_room(Duration::from_secs(3600)));
        drop((shared, own, more));
        let ledger = all.ledger();
        assert!(ledger.bytes == 0 && ledger.accounts.is_empty() && ledger.holders.is_empty());
    }
}
