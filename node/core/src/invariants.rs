//! Assertions that run in the tests and the simulation, and never in a released node.
//!
//! `debug_assert!` cannot do this job. It also turns on the checks of the standard library, which
//! make the simulation several times slower, and the search for seeds uses a release build.

use std::sync::atomic::{AtomicBool, Ordering};

static IS_ENABLED: AtomicBool = AtomicBool::new(cfg!(test));

/// Makes all cores of this process check their invariants from now on.
pub fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Panics with the text `rule` if `holds` returns false. While invariant checks are disabled, as in
/// a released node, `holds` is not called.
#[inline]
#[track_caller]
pub(crate) fn invariant(rule: &str, holds: impl FnOnce() -> bool) {
    if IS_ENABLED.load(Ordering::Relaxed) {
        assert!(holds(), "broken invariant: {rule}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "broken invariant: a queue has an owner")]
    fn a_broken_invariant_names_its_rule() {
        invariant("a queue has an owner", || false);
    }
}
