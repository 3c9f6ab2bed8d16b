//! What a link contributes to the status of its client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use super::open::DEALER;
use super::{Dialer, Nodes, Notice, Protocol, State as LinkState, TICKS_PER_SECOND};
use crate::status::Report;
use crate::{Error, ErrorKind, State, Status};

/// A link logs its own failure after this time, if the client's other links work.
const LOG_FAILURE_TICKS: u32 = 5 * TICKS_PER_SECOND;

/// Everything that a report depends on, in a form that is cheap to compare.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Snapshot {
    state: State,
    connection: u64,
    failed_rounds: u32,
    is_informed: bool,
}

/// Reports a link's status. A move to another node is not a change of status, so a link reports
/// trouble only after a search round has found no ready node.
pub(super) struct Reporter {
    nodes: Arc<Nodes>,
    link: u64,
    has_notices: bool,
    is_standby: bool,
    /// The search rounds that have failed since the link last had a ready node.
    failed_rounds: Arc<AtomicU32>,
    reported: Option<Snapshot>,
    /// Whether the program reads so slowly that notices wait behind its messages.
    is_blocked: bool,
    /// The node whose drain has not been reported yet.
    leaving: Option<String>,
    failing_ticks: u32,
}

impl Reporter {
    pub(super) fn new(dialer: &Dialer) -> Self {
        Self {
            nodes: Arc::clone(&dialer.nodes),
            link: dialer.nodes.health.add_link(),
            has_notices: dialer.socket_type == DEALER,
            is_standby: dialer.has_siblings(),
            failed_rounds: Arc::default(),
            reported: None,
            is_blocked: false,
            leaving: None,
            failing_ticks: 0,
        }
    }

    /// Returns the function that a search calls after each round without a ready node.
    pub(super) fn round_counter(&self) -> impl Fn() + use<> {
        let rounds = Arc::clone(&self.failed_rounds);
        move || _ = rounds.fetch_add(1, Ordering::Relaxed)
    }

    /// Remembers a drain, because a short drain can be over before the first search round ends.
    pub(super) fn note_drain(&mut self, node: &str) {
        self.leaving = Some(node.into());
    }

    /// Returns the link's status if it has changed. Pass it to [`Self::report`] without the lock.
    pub(super) fn changed_status<P: Protocol>(&mut self, link: &LinkState<P>) -> Option<Status> {
        let outbox = link.outbox.as_ref().filter(|it| !it.is_silent());
        let state = match (outbox, &link.failure) {
            (Some(outbox), _) => state_at(outbox.reported_notice()),
            (None, Some(failure)) if failure.kind() == ErrorKind::Timeout => State::Disconnected,
            (None, Some(_)) => State::Refused,
            (None, None) => return None,
        };
        if state == State::Ready {
            self.failed_rounds.store(0, Ordering::Relaxed);
            self.leaving = None;
        }

        let snapshot = Snapshot {
            state,
            connection: outbox.map_or(0, |it| it.number()),
            failed_rounds: self.failed_rounds.load(Ordering::Relaxed),
            is_informed: self.is_informed(),
        };
        let may_move = state != State::Ready && snapshot.failed_rounds == 0;
        if may_move || self.reported == Some(snapshot) {
            return None;
        }
        self.reported = Some(snapshot);
        Some(match outbox {
            Some(outbox) => status_at(outbox.node(), state),
            None => Status::new(state, link.failure.as_ref().map_or("", Error::text)),
        })
    }

    pub(super) fn report(&mut self, status: Status) {
        if let Some(node) = self.leaving.take() {
            self.send(status_at(&node, State::Leaving));
        }
        self.send(status);
    }

    /// `failure` says why the link has no connection.
    pub(super) fn tick(&mut self, failure: Option<Error>, is_blocked: bool) {
        self.is_blocked = is_blocked;
        let health = &self.nodes.health;
        if self.reported.is_some_and(|it| it.state != State::Ready) {
            health.tick(Instant::now());
        }

        // The client's status hides the failure of a single link, for example at a node that has
        // reached `max-connections`.
        let is_hidden = |_: &Error| !self.is_standby && health.status().is_ready();
        let Some(error) = failure.filter(is_hidden) else {
            self.failing_ticks = 0;
            return;
        };

        self.failing_ticks = self.failing_ticks.saturating_add(1);
        if self.failing_ticks == LOG_FAILURE_TICKS {
            tracing::warn!(%error, "one of the client's connections cannot open");
        }
    }

    fn is_informed(&self) -> bool {
        self.has_notices && !self.is_blocked
    }

    fn send(&self, status: Status) {
        let report = Report {
            status,
            is_informed: self.is_informed(),
        };
        self.nodes.health.report(self.link, report);
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.nodes.health.forget(self.link);
    }
}

fn state_at(notice: Notice) -> State {
    match notice {
        Notice::Ready => State::Ready,
        Notice::Unreachable => State::Unreachable,
        Notice::Leaving | Notice::Refusing | Notice::Closed => State::Leaving,
    }
}

/// The status of a link that has a connection.
pub(super) fn status_at(node: &str, state: State) -> Status {
    let reason = match state {
        State::Leaving => format!("{node} is about to stop, and no other node is ready"),
        State::Unreachable => format!(
            "{node} can ack nothing, because it is alone or its links fail: run `zmesh check`"
        ),
        _ => format!("connected to {node}"),
    };
    Status::new(state, reason)
}
