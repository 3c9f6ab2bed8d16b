//! Reports the node's state to the service manager: systemd, or another one that sets
//! `$NOTIFY_SOCKET`.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// After the drain, the node needs a moment to end.
const MARGIN: Duration = Duration::from_secs(10);

/// The service manager of this process, if there is one.
#[derive(Default)]
pub(crate) struct ServiceManager(Mutex<State>);

impl ServiceManager {
    /// The node accepts clients at this address.
    pub(crate) fn ready(&self, client: &str) {
        self.notify(|state| Some(state.ready(client)));
    }

    /// Reports a reload, which fails if the settings were refused.
    pub(crate) fn reload<T, E>(&self, reload: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        self.notify(|state| state.reloading());
        let result = reload();
        self.notify(|state| state.reloaded_message(result.is_ok()));
        result
    }

    /// The node drains for at most this time.
    pub(crate) fn stopping(&self, timeout: Duration) {
        self.notify(|state| Some(state.begin_stop(timeout)));
    }

    /// Replaces the status that people see.
    pub(crate) fn show(&self, status: &str) {
        self.notify(|_| Some(format!("STATUS={status}")));
    }

    /// Sends one message after the other, so that they arrive in order.
    fn notify(&self, message: impl FnOnce(&mut State) -> Option<String>) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(message) = message(&mut state) {
            send(&message);
        }
    }
}

/// What the service manager knows of the node.
#[derive(Default)]
enum State {
    #[default]
    Starting,
    /// With the status that people see.
    Ready(String),
    Stopping,
}

impl State {
    fn ready(&mut self, client: &str) -> String {
        let status = format!("Ready for clients at {client}");
        let message = format!("READY=1\nSTATUS={status}");
        *self = Self::Ready(status);
        message
    }

    /// Nothing before the node is ready: the end of a reload would count as the end of the start.
    fn reloading(&self) -> Option<String> {
        let is_ready = matches!(self, Self::Ready(_));
        is_ready.then(|| format!("RELOADING=1\n{}", monotonic_time()))
    }

    fn reloaded_message(&self, accepted: bool) -> Option<String> {
        let Self::Ready(status) = self else {
            return None;
        };
        let refused = if accepted {
            ""
        } else {
            ". The last reload was refused: see the log"
        };
        Some(format!("READY=1\nSTATUS={status}{refused}"))
    }

    /// Asks for enough time, in case that the limit of the service manager is shorter.
    fn begin_stop(&mut self, timeout: Duration) -> String {
        *self = Self::Stopping;
        format!(
            "STOPPING=1\nEXTEND_TIMEOUT_USEC={}\nSTATUS=Draining, for at most {} s",
            timeout.saturating_add(MARGIN).as_micros(),
            timeout.as_secs_f64()
        )
    }
}

fn send(message: &str) {
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Custom(message)]) {
        tracing::warn!("cannot reach the service manager at $NOTIFY_SOCKET: {error}");
    }
}

/// The time of a reload, which systemd 253 and later can ask for.
fn monotonic_time() -> String {
    let now = sd_notify::NotifyState::monotonic_usec_now();
    now.map_or_else(|_| String::new(), |now| now.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_is_reported_only_while_the_node_is_ready() {
        let mut state = State::default();
        assert_eq!(
            (state.reloading(), state.reloaded_message(true)),
            (None, None)
        );
        state.ready("127.0.0.1:5555");
        assert!(state.reloading().is_some() && state.reloaded_message(true).is_some());
        state.begin_stop(Duration::ZERO);
        assert_eq!(
            (state.reloading(), state.reloaded_message(true)),
            (None, None)
        );
    }
}
