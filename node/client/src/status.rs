//! The status of a client, which is the best state among its links.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::Event;
use crate::events::Observer;

/// A restart is no longer orderly if the node stays away for this long.
const RESTART_TIME: Duration = Duration::from_secs(60);

/// What a client can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum State {
    /// The client is connected to a working node.
    Ready,
    /// The client's node is draining, and no other node is ready. Operations still work.
    Leaving,
    /// The client's node can ack nothing, and no other node is ready.
    Unreachable,
    /// No node answers, or the client has not connected yet. Operations wait.
    Disconnected,
    /// The nodes refuse the client's keys.
    Refused,
    /// The program has closed the client.
    Closed,
}

impl State {
    /// A higher rank is a better state.
    fn rank(self) -> u8 {
        match self {
            Self::Ready => 5,
            Self::Leaving => 4,
            Self::Unreachable => 3,
            Self::Disconnected => 2,
            Self::Refused => 1,
            Self::Closed => 0,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ready => "ready",
            Self::Leaving => "leaving",
            Self::Unreachable => "unreachable",
            Self::Disconnected => "disconnected",
            Self::Refused => "refused",
            Self::Closed => "closed",
        })
    }
}

/// The state of a whole client, and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    state: State,
    reason: String,
}

impl Status {
    pub(crate) fn new(state: State, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { state, reason }
    }

    /// The state, for programs to match on.
    pub fn state(&self) -> State {
        self.state
    }

    /// The human-readable explanation.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Whether the state is [`State::Ready`]. It suits a readiness probe.
    pub fn is_ready(&self) -> bool {
        self.state == State::Ready
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.state, self.reason)
    }
}

/// What one link knows.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) status: Status,
    /// Whether the link reads notices. Such links take priority, because the other links would hide
    /// their node's trouble.
    pub(crate) is_informed: bool,
}

/// Combines the reports of the links, and tells the program and the log of changes.
#[derive(Debug)]
pub(crate) struct Health {
    inner: Mutex<HealthState>,
    observer: Observer,
}

#[derive(Debug)]
struct HealthState {
    /// The latest report of each link.
    reports: BTreeMap<u64, Report>,
    links: u64,
    status: Status,
    cuts: u64,
    /// The state that the log last warned of. It is cleared on recovery.
    warned: Option<State>,
    restart: Restart,
    /// When the last orderly restart has ended.
    restarted_at: Option<Instant>,
    pending: VecDeque<Notification>,
    /// Whether a thread is delivering `pending`. Only one thread does so at a time, to keep the
    /// order.
    is_notifying: bool,
}

/// An orderly restart lasts from `leaving` to `ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    None,
    Announced,
    AwaySince(Instant),
}

#[derive(Debug)]
enum Notification {
    Event(Status),
    Log(Status),
}

impl Health {
    /// Starts in the state `Disconnected`, until a node accepts the client.
    pub(crate) fn new(observer: Observer) -> Self {
        let inner = Mutex::new(HealthState {
            reports: BTreeMap::new(),
            links: 0,
            status: Status::new(State::Disconnected, "no node has accepted the client yet"),
            cuts: 0,
            warned: None,
            restart: Restart::None,
            restarted_at: None,
            pending: VecDeque::new(),
            is_notifying: false,
        });
        Self { inner, observer }
    }

    pub(crate) fn status(&self) -> Status {
        self.lock().status.clone()
    }

    /// How often the state has become [`State::Unreachable`].
    pub(crate) fn cuts(&self) -> u64 {
        self.lock().cuts
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.lock().status.state == State::Unreachable
    }

    /// Returns the number under which a new link reports.
    pub(crate) fn add_link(&self) -> u64 {
        let mut inner = self.lock();
        inner.links += 1;
        inner.links
    }

    pub(crate) fn report(&self, link: u64, report: Report) {
        self.update(|inner| {
            inner.reports.insert(link, report);
            inner.combine();
        });
    }

    pub(crate) fn forget(&self, link: u64) {
        self.update(|inner| {
            inner.reports.remove(&link);
            inner.combine();
        });
    }

    pub(crate) fn close(&self) {
        let status = Status::new(State::Closed, "the program has closed the client");
        self.update(|inner| inner.set_status(status));
    }

    /// Logs the suppressed warning if a restarting node has stayed away too long.
    pub(crate) fn tick(&self, now: Instant) {
        self.update(|inner| {
            if matches!(inner.restart, Restart::AwaySince(it) if now >= it + RESTART_TIME) {
                inner.restart = Restart::None;
                inner.write_log();
            }
        });
    }

    /// Whether an orderly restart, which is already logged, explains an interruption that began at
    /// this time.
    pub(crate) fn has_restarted_since(&self, begin: Instant) -> bool {
        let inner = self.lock();
        inner.restart != Restart::None || inner.restarted_at.is_some_and(|it| it >= begin)
    }

    fn lock(&self) -> MutexGuard<'_, HealthState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change, and delivers the resulting notifications. The observer runs without the
    /// lock, because it may ask for the status.
    fn update(&self, change: impl FnOnce(&mut HealthState)) {
        let mut inner = self.lock();
        change(&mut inner);
        if inner.is_notifying {
            return;
        }
        inner.is_notifying = true;

        while let Some(notification) = inner.pending.pop_front() {
            drop(inner);
            match notification {
                Notification::Event(status) => self.observer.emit(Event::Status(status)),
                Notification::Log(status)
                    if matches!(status.state, State::Ready | State::Leaving) =>
                {
                    tracing::info!("{status}");
                }
                Notification::Log(status) => tracing::warn!("{status}"),
            }
            inner = self.lock();
        }
        inner.is_notifying = false;
    }
}

impl HealthState {
    fn combine(&mut self) {
        let reports = self.reports.values();
        if let Some(best) = reports.max_by_key(|it| (it.is_informed, it.status.state.rank())) {
            self.set_status(best.status.clone());
            self.write_log();
        }
    }

    fn set_status(&mut self, status: Status) {
        if self.status.state == State::Closed {
            return;
        }
        if status.state != self.status.state {
            if status.state == State::Unreachable {
                self.cuts += 1;
            }
            self.pending.push_back(Notification::Event(status.clone()));
        }
        self.status = status;
    }

    /// Queues a log line for the current status, if it deserves one. An announced restart is logged
    /// once, and the disconnection that follows is not.
    fn write_log(&mut self) {
        let is_restarting = self.restart != Restart::None;
        let should_log = match self.status.state {
            State::Closed => false,
            State::Ready => {
                if is_restarting {
                    self.restart = Restart::None;
                    self.restarted_at = Some(Instant::now());
                }
                self.warned.take().is_some()
            }
            State::Leaving => {
                self.restart = Restart::Announced;
                !is_restarting
            }
            State::Unreachable | State::Disconnected if is_restarting => {
                if self.restart == Restart::Announced {
                    self.restart = Restart::AwaySince(Instant::now());
                }
                false
            }
            state => {
                self.restart = Restart::None;
                self.warned.replace(state) != Some(state)
            }
        };
        if should_log {
            self.pending
                .push_back(Notification::Log(self.status.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(health: &Health, link: u64, state: State, is_informed: bool) {
        let status = Status::new(state, "");
        let report = Report {
            status,
            is_informed,
        };
        health.report(link, report);
    }

    #[test]
    fn the_best_link_with_notices_decides() {
        let health = Health::new(Observer::default());
        report(&health, 1, State::Ready, false);
        assert!(health.status().is_ready());
        report(&health, 2, State::Disconnected, true);
        report(&health, 3, State::Unreachable, true);
        assert_eq!(health.status().state(), State::Unreachable);
        health.forget(3);
        assert_eq!(health.status().state(), State::Disconnected);
    }

    #[test]
    fn a_node_that_stays_away_after_its_drain_gets_a_warning() {
        let health = Health::new(Observer::default());
        for state in [State::Ready, State::Leaving, State::Disconnected] {
            report(&health, 1, state, true);
        }
        health.tick(Instant::now());
        assert_eq!(health.lock().warned, None);
        health.tick(Instant::now() + RESTART_TIME);
        assert_eq!(health.lock().warned, Some(State::Disconnected));
    }
}
