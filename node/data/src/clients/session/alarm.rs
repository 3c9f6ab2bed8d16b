//! A timer for a deadline that often changes.

use std::pin::Pin;

use tokio::time::{Instant, Sleep, sleep};
use zmesh_core::mesh::Time;

use crate::driver::Driver;

/// A timer that may fire early, because resetting it each time the deadline moves later would cost
/// more than a spurious wake-up.
pub(super) struct Alarm {
    timer: Pin<Box<Sleep>>,
    at: Time,
}

impl Alarm {
    pub(super) fn new() -> Self {
        Self {
            timer: Box::pin(sleep(Time::MAX)),
            at: Time::MAX,
        }
    }

    pub(super) async fn sleep_until(&mut self, deadline: Time, driver: &Driver) {
        if deadline < self.at {
            self.at = deadline;
            let left = deadline.saturating_sub(driver.now());
            self.timer.as_mut().reset(Instant::now() + left);
        }
        self.timer.as_mut().await;
        self.at = Time::MAX;
    }
}
