//! The status of a node, for threads that wait for it.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::Fatal;

#[derive(Default)]
pub(super) struct Latch {
    status: Mutex<Status>,
    changed: Condvar,
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) ready: bool,
    /// How long the drain may take, once it has begun.
    pub(super) draining: Option<Duration>,
    /// The progress of a long drain, in words.
    pub(super) progress: String,
    pub(super) ended: Option<Result<(), Fatal>>,
}

impl Latch {
    pub(super) fn set(&self, set: impl FnOnce(&mut Status)) {
        set(&mut self.status.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
    }

    pub(super) fn wait<T>(&self, check: impl Fn(&Status) -> Option<T>) -> T {
        let mut status = self.status.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some(found) = check(&status) {
                return found;
            }
            status = self
                .changed
                .wait(status)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }
}
