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
    board: Mutex<Board>,
    observer: Observer,
}

#[derive(Debug)]
struct Board {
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
    untold: VecDeque<News>,
    /// Whether a thread is delivering `untold`. Only one thread does so at a time, to keep the
    /// order.
    is_telling: bool,
}

/// An orderly restart lasts from `leaving` to `ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    None,
    Announced,
    AwaySince(Instant),
}

#[derive(Debug)]
enum News {
    Event(Status),
    Line(Status),
}

impl Health {
    pub(crate) fn new(observer: Observer) -> Self {
        let board = Mutex::new(Board {
            reports: BTreeMap::new(),
            links: 0,
            status: Status::new(State::Disconnected, "no node has accepted the client yet"),
            cuts: 0,
            warned: None,
            restart: Restart::None,
            restarted_at: None,
            untold: VecDeque::new(),
            is_telling: false,
        });
        Self { board, observer }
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
        let mut board = self.lock();
        board.links += 1;
        board.links
    }

    pub(crate) fn report(&self, link: u64, report: Report) {
        self.update(|board| {
            board.reports.insert(link, report);
            board.combine();
        });
    }

    pub(crate) fn forget(&self, link: u64) {
        self.update(|board| {
            board.reports.remove(&link);
            board.combine();
        });
    }

    pub(crate) fn close(&self) {
        let status = Status::new(State::Closed, "the program has closed the client");
        self.update(|board| board.change(status));
    }

    /// Logs the suppressed warning if a restarting node has stayed away too long.
    pub(crate) fn tick(&self, now: Instant) {
        self.update(|board| {
            if matches!(board.restart, Restart::AwaySince(it) if now >= it + RESTART_TIME) {
                board.restart = Restart::None;
                board.write_log();
            }
        });
    }

    /// Whether an orderly restart, which is already logged, explains an interruption that began at
    /// this time.
    pub(crate) fn has_restarted_since(&self, begin: Instant) -> bool {
        let board = self.lock();
        board.restart != Restart::None || board.restarted_at.is_some_and(|it| it >= begin)
    }

    fn lock(&self) -> MutexGuard<'_, Board> {
        self.board.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change, and delivers the resulting news. The observer runs without the lock,
    /// because it may ask for the status.
    fn update(&self, change: impl FnOnce(&mut Board)) {
        let mut board = self.lock();
        change(&mut board);
        if std::mem::replace(&mut board.is_telling, true) {
            return;
        }

        while let Some(news) = board.untold.pop_front() {
            drop(board);
            match news {
                News::Event(status) => self.observer.tell(Event::Status(status)),
                News::Line(status) if matches!(status.state, State::Ready | State::Leaving) => {
                    tracing::info!("{status}");
                }
                News::Line(status) => tracing::warn!("{status}"),
            }
            board = self.lock();
        }
        board.is_telling = false;
    }
}

impl Board {
    fn combine(&mut self) {
        let reports = self.reports.values();
        if let Some(best) = reports.max_by_key(|it| (it.is_informed, it.status.state.rank())) {
            self.change(best.status.clone());
            self.write_log();
        }
    }

    fn change(&mut self, status: Status) {
        if self.status.state == State::Closed {
            return;
        }
        if status.state != self.status.state {
            self.cuts += u64::from(status.state == State::Unreachable);
            self.untold.push_back(News::Event(status.clone()));
        }
        self.status = status;
    }

    fn write_log(&mut self) {
        let is_restarting = self.restart != Restart::None;
        let is_news = match self.status.state {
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
        if is_news {
            self.untold.push_back(News::Line(self.status.clone()));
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
