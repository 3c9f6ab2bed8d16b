//! Tells the node how long the caller of each request will wait.

use std::time::Duration;

use tokio::time::Instant;

use super::address_of;
use crate::link::Outbox;

/// Timeouts are rounded up to this step, so that most requests can reuse the previous timeout.
const STEP_MILLISECONDS: u64 = 10;

/// No service has a longer deadline.
const LONGEST: Duration = Duration::from_secs(366 * 86_400);

/// The timeout that a connection has told its node, in milliseconds.
#[derive(Default)]
pub(super) struct Timeout(Option<u64>);

impl Timeout {
    /// Sends the timeout of the next request, if it has changed. Returns false if the caller has
    /// already stopped waiting.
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
            // This message is too short to exceed any node's limits.
            let _ = outbox.send(&("$zmesh.timeout", text));
        }
        true
    }
}

/// Asks the node not to start the request of this attempt.
pub(super) fn withdraw(number: u64, outbox: &mut Outbox) {
    if outbox.features().has_deadlines {
        let _ = outbox.send(&(address_of(number), "$zmesh.withdraw"));
    }
}
