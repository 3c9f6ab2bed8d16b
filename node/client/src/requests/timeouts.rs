//! The time for which a caller waits, which travels with its request.

use std::time::Duration;

use tokio::time::Instant;

use super::address_of;
use crate::link::Outbox;

/// Timeouts are rounded up to this, so that most requests have that of their predecessor.
const STEP_MILLISECONDS: u64 = 10;

/// No service has a longer deadline.
const LONGEST: Duration = Duration::from_secs(366 * 86_400);

/// The timeout that a connection has told its node, in milliseconds.
#[derive(Default)]
pub(super) struct Timeout(Option<u64>);

impl Timeout {
    /// Sends what precedes a request. Returns false if its caller has stopped waiting.
    pub(super) fn announce(&mut self, deadline: Option<Instant>, outbox: &mut Outbox) -> bool {
        let left = deadline.map(|it| it.saturating_duration_since(Instant::now()));
        if left == Some(Duration::ZERO) {
            return false;
        }

        let milliseconds = left.map(|it| it.min(LONGEST).as_millis() as u64 + 1);
        let rounded = milliseconds.map(|it| it.next_multiple_of(STEP_MILLISECONDS));
        if rounded != self.0 && outbox.features().has_deadlines {
            self.0 = rounded;
            let text = rounded.map_or_else(String::new, |it| it.to_string());
            // No limit of a node is so low.
            let _ = outbox.send(&("$zmesh.timeout", text));
        }
        true
    }
}

/// Keeps the request of an attempt from beginning.
pub(super) fn withdraw(number: u64, outbox: &mut Outbox) {
    if outbox.features().has_deadlines {
        let _ = outbox.send(&(address_of(number), "$zmesh.withdraw"));
    }
}
