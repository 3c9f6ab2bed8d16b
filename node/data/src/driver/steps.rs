//! Logs the inputs that keep the data thread busy for long, if the log level of this module is
//! `debug`.

use std::time::Duration;

use tracing::Level;
use zmesh_core::core::Input;

use crate::clock::thread_time;

/// A step is logged if it takes at least this much processor time.
const LONG: Duration = Duration::from_millis(20);

/// A piece of work during which the data thread serves nobody else. The step ends when this value
/// is dropped.
pub(super) struct Step {
    input: &'static str,
    began: Duration,
}

impl Step {
    /// Returns `None` unless the step could be logged, because reading the processor time needs a
    /// system call.
    #[inline]
    pub(super) fn begin(input: &'static str) -> Option<Self> {
        tracing::enabled!(Level::DEBUG).then(|| Self {
            input,
            began: thread_time(),
        })
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        let time = thread_time().saturating_sub(self.began);
        if time >= LONG {
            let input = self.input.trim_end_matches("::{{closure}}");
            let step_ms = time.as_millis() as u64;
            tracing::debug!(input, step_ms, "a long step of the data thread");
        }
    }
}

pub(super) fn kind_of(input: &Input<'_>) -> &'static str {
    match input {
        Input::Timeout => "timeout",
        Input::ClientSent(..) => "messages of a client",
        Input::ClientClosed(_) => "the end of a client",
        Input::LinkUp(_) | Input::LinkAccepted(_) => "a new link",
        Input::LinkDown(_) | Input::LinkRefused(_) | Input::LinkClosed(_) => "the end of a link",
        _ => "another input",
    }
}
