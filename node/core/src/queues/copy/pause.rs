//! Whether an operator has paused a queue.
//!
//! The last command to pause or resume is encoded as a finished task id, with an origin that no
//! real task has. Finished ids are copied first, so the command reaches every replica, disk and
//! next owner before the tasks do.

use crate::mesh::Time;
use crate::wire::queues::{FinishedIds, PauseCommand};

/// An operator's last command to pause or resume a queue. A later command compares as greater, and
/// wins when two copies of the queue merge.
///
/// **Invariant:** a command to pause never expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Switch {
    command: PauseCommand,
    expires_at: Time,
}

impl Switch {
    /// Creates a command to pause or resume a queue, with a higher version than the `last` command.
    /// The version is at least the `wall` clock's time, which orders the commands of two owners
    /// that do not know of each other.
    pub(super) fn next(last: Option<Self>, pauses: bool, wall: Time) -> Self {
        let step = last
            .map_or(0, |it| it.command.step + 1)
            .max(wall.as_millis() as u64);
        Self {
            command: PauseCommand {
                step: step.min(PauseCommand::MAX_STEP),
                pauses,
            },
            expires_at: Time::MAX,
        }
    }

    pub(super) fn new(number: u64, expires_at: Time) -> Self {
        let command = PauseCommand::from(number);
        let expires_at = if command.pauses {
            Time::MAX
        } else {
            expires_at
        };
        Self {
            command,
            expires_at,
        }
    }

    pub(super) fn is_paused(self) -> bool {
        self.command.pauses
    }

    pub(super) fn expires_at(self) -> Time {
        self.expires_at
    }

    pub(super) fn export(self, age: Time) -> FinishedIds {
        FinishedIds {
            origin: PauseCommand::ORIGIN,
            age_ms: age.as_millis() as u64,
            ranges: vec![(self.command.into(), self.command.into())],
        }
    }
}
