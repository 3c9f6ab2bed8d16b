//! The two kinds of time: `Time` always advances, and `Awake` stops while the node is paused.

use std::ops::Add;
use std::time::Duration;

/// Time since an arbitrary start, or a span of time. It measures stamps, delays, expiry and the
/// deadlines of requests.
pub type Time = Duration;

/// A point in time on a clock that stops while this node is paused. It measures waits for peers and
/// workers, whose answers a paused node cannot read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Awake(pub(super) Time);

impl Awake {
    pub(crate) fn since(self, earlier: Self) -> Time {
        self.0.saturating_sub(earlier.0)
    }

    /// The time that is `span` earlier, unless that is before the start of the clock.
    pub(crate) fn before(self, span: Time) -> Option<Self> {
        self.0.checked_sub(span).map(Self)
    }
}

impl Add<Time> for Awake {
    type Output = Self;

    fn add(self, span: Time) -> Self {
        Self(self.0 + span)
    }
}
