//! Waits for conditions instead of fixed times.

use std::thread;
use std::time::{Duration, Instant};

/// Time-out of all waits. It is long because the machine can be busy, and only failing tests reach
/// it.
pub const TIMEOUT: Duration = Duration::from_secs(40);

/// The pause between two checks of a condition.
pub const POLL: Duration = Duration::from_millis(20);

/// Repeats a function until it returns a value.
///
/// # Panics
/// After [`TIMEOUT`], with `what` in the message.
pub fn until<T>(what: &str, mut answer: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(answer) = answer() {
            return answer;
        }
        assert!(Instant::now() < deadline, "waited {TIMEOUT:?} for {what}");
        thread::sleep(POLL);
    }
}

/// Repeats a condition until it is true. Returns `false` after [`TIMEOUT`].
pub fn comes_true(mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(POLL);
    }
    true
}

/// Repeats a condition until it is true.
///
/// # Panics
/// After [`TIMEOUT`], with `what` in the message.
pub fn until_true(what: &str, mut condition: impl FnMut() -> bool) {
    until(what, || condition().then_some(()));
}
