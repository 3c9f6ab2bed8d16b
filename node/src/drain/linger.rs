//! The wait after other nodes have acked that this node's subscriptions are removed.
//!
//! Their last messages use other connections than these acks, so they can arrive later. A sender
//! counts them as dropped if this node exits without acking them.

use zmesh_core::mesh::Time;

const LINGER: Time = Time::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Linger {
    known_since: Option<Time>,
}

impl Linger {
    /// Whether all nodes have known the current subscriptions for long enough.
    pub(super) fn is_over(&mut self, is_interest_known: bool, now: Time) -> bool {
        self.known_since = is_interest_known.then(|| self.known_since.unwrap_or(now));
        self.known_since.is_some_and(|at| now >= at + LINGER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_counts_from_the_last_ack() {
        let mut linger = Linger::default();
        let mut is_over = |is_known, ms| linger.is_over(is_known, Time::from_millis(ms));
        assert!(!is_over(true, 0));
        assert!(!is_over(false, 150), "the subscriptions have changed");
        assert!(!is_over(true, 200));
        assert!(!is_over(true, 299));
        assert!(is_over(true, 300));
    }
}
