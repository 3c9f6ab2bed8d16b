//! Limits connections that have not finished their handshake, so that strangers always leave room
//! for real clients and nodes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use tokio::sync::Notify;

use crate::zmtp::CloseReason;

/// The connections with an unfinished handshake.
#[derive(Debug)]
pub(crate) struct Pending {
    /// For each connection, the signal that closes it; oldest first.
    waiting: RefCell<VecDeque<Rc<Notify>>>,
    /// The maximum length of `waiting`.
    limit: usize,
}

/// Removes a connection from the list when dropped, which happens when its handshake ends.
struct Slot<'a> {
    pending: &'a Pending,
    own: Rc<Notify>,
}

impl Pending {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            waiting: RefCell::default(),
            limit: limit.max(1),
        }
    }

    /// Runs a part of a handshake. If too many handshakes are unfinished, the oldest one fails.
    pub(crate) async fn run_limited<T>(
        &self,
        part: impl Future<Output = Result<T, CloseReason>>,
    ) -> Result<T, CloseReason> {
        let slot = self.acquire_slot();
        tokio::select! {
            biased;
            done = part => done,
            () = slot.own.notified() => Err(CloseReason::TooManyConnections),
        }
    }

    fn acquire_slot(&self) -> Slot<'_> {
        let own = Rc::new(Notify::new());
        let mut waiting = self.waiting.borrow_mut();
        waiting.push_back(Rc::clone(&own));
        if waiting.len() > self.limit
            && let Some(oldest) = waiting.pop_front()
        {
            oldest.notify_one();
        }
        Slot { pending: self, own }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut waiting = self.pending.waiting.borrow_mut();
        // Most entries are found near the end.
        if let Some(at) = waiting.iter().rposition(|it| Rc::ptr_eq(it, &self.own)) {
            waiting.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_handshake_ends_when_there_are_too_many() {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(async {
            let pending = Pending::new(2);
            let endless = || pending.run_limited(std::future::pending::<Result<(), CloseReason>>());
            let ended = tokio::select! {
                biased;
                ended = endless() => (1, ended),
                ended = endless() => (2, ended),
                ended = endless() => (3, ended),
            };
            assert_eq!(ended, (1, Err(CloseReason::TooManyConnections)));
            assert!(pending.waiting.borrow().is_empty(), "all slots are free");
            assert_eq!(pending.run_limited(async { Ok(7) }).await, Ok(7));
        });
    }
}
