//! How this node reaches one member: directly, through a helper, or not at all.

use core::time::Duration;

use crate::id::NodeId;

/// Only an answer shows that the direct path works, because other packets also arrive if it is cut
/// in one direction. An answer ends the silence, and the need for a helper.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Path {
    /// When the first request since the last answer was sent.
    asked_at: Option<Duration>,
    /// How long the last direct answer to a probe took, even if it was late.
    delay: Duration,
    helper: Option<NodeId>,
}

impl Path {
    pub(crate) fn asked(&mut self, now: Duration) {
        self.asked_at.get_or_insert(now);
    }

    pub(crate) fn answered(&mut self) {
        self.asked_at = None;
        self.helper = None;
    }

    pub(crate) fn set_delay(&mut self, delay: Duration) {
        self.delay = delay;
    }

    /// How long an answer may take before it is probably lost.
    pub(crate) fn timeout(&self, min_timeout: Duration) -> Duration {
        min_timeout.max(self.delay * 2)
    }

    pub(crate) fn is_silent(&self, min_timeout: Duration, now: Duration) -> bool {
        self.asked_at
            .is_some_and(|at| now >= at + self.timeout(min_timeout))
    }

    /// The helper that got through when this node did not.
    pub(crate) fn helper(&self) -> Option<NodeId> {
        self.helper
    }

    pub(crate) fn set_helper(&mut self, helper: Option<NodeId>) {
        self.helper = helper;
    }
}
