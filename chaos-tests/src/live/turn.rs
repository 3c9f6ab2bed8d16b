//! Limits how many heavy tests run at a time.
//!
//! The test runner has more threads than processors, because most tests only wait. It starts the
//! tests of a file together, so heavy ones would starve each other's nodes.

use std::sync::{Condvar, Mutex};

static TAKEN: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

/// The right to keep one processor busy. It ends when this is dropped.
#[must_use]
pub struct Turn(());

impl Turn {
    /// Waits until fewer tests have a turn than there are processors.
    pub fn take() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let taken = TAKEN.lock().expect("no holder panics");
        let taken = ENDED.wait_while(taken, |count| *count >= processors);
        *taken.expect("no holder panics") += 1;
        Self(())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *TAKEN.lock().expect("no holder panics") -= 1;
        ENDED.notify_one();
    }
}
