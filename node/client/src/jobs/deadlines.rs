//! The deadlines of a service's requests, and the handlers that overrun them.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::Jobs;
use crate::Event;
use crate::link::TICKS_PER_SECOND;

/// The pause between a worker's overrun warnings, so that an overload does not flood the log.
const PAUSE_TICKS: u32 = 10 * TICKS_PER_SECOND;

/// Reduces a first frame of the form `ID TIMEOUT DEADLINE` to the id. Returns the time at which the
/// timeout ends.
pub(super) fn take_deadline(id: &mut Bytes) -> Option<Instant> {
    let length = id.iter().position(|it| *it == b' ')?;
    let timeout = id[length + 1..].split(|it| *it == b' ').next();
    let milliseconds = timeout.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
    id.truncate(length);
    Instant::now().checked_add(Duration::from_millis(milliseconds?))
}

pub(super) fn has_passed(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|it| it <= Instant::now())
}

/// The handlers that have run past their deadlines since the last warning.
#[derive(Default)]
pub(super) struct Overruns {
    pub(super) count: u64,
    pause_ticks: u32,
}

impl Jobs {
    /// Counts new overruns, and reports them if a warning is due. Runs on each tick.
    pub(super) fn report_overruns(&mut self) {
        let overruns = &mut self.overruns;
        for held in self.held.values_mut() {
            if held.has_begun && has_passed(held.deadline) {
                held.deadline = None;
                overruns.count += 1;
            }
        }

        overruns.pause_ticks = overruns.pause_ticks.saturating_sub(1);
        if overruns.count > 0 && overruns.pause_ticks == 0 {
            overruns.pause_ticks = PAUSE_TICKS;
            self.events.push_back(Event::Overrun {
                service: self.registration.joining[0].at(1).into(),
                count: std::mem::take(&mut overruns.count),
            });
        }
    }
}
