//! Probes the addresses of the hub while the edge is online. An uplink can last for weeks, and
//! would otherwise hide that a new uplink could not be opened.
//!
//! A probe ends after the handshake, so it opens no session.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use zmesh_core::core::Core;
use zmesh_handshake::dial::{Outcome, Round, Start, Target};

use super::failure::{Cause, Failure};
use super::open::open;
use super::route::{Routes, first_hops};
use super::{is_elected, summarize_errors};
use crate::driver::{DrainPhase, Driver};

/// The time between two probes, in ping intervals: an hour by default. With a proxy and TLS, a
/// probe costs as many bytes as about 50 pings.
const PINGS_BETWEEN: u32 = 800;

/// The time until a failed address is tried again, in ping intervals: five minutes by default. The
/// time doubles with each failure, up to [`PINGS_BETWEEN`].
const PINGS_BEFORE_RETRY: u32 = 67;

/// A node of the hub may just be restarting, so an address counts as broken only after it has
/// failed for this many ping intervals. That takes three probes. A refused certificate or login
/// counts at once.
const PINGS_UNTIL_BROKEN: u32 = 2 * PINGS_BEFORE_RETRY;

/// How often a node that has no uplink checks whether it has one now.
const OFFLINE_PAUSE: Duration = Duration::from_secs(1);

/// What the probes have found out about the addresses of the hub.
#[derive(Debug, Default)]
pub(super) struct Probes {
    routes: Vec<Route>,
    /// Stops all probes after a refused login, because many refusals lock an account. A reload or a
    /// new uplink clears this flag.
    is_login_refused: bool,
}

#[derive(Clone, Debug)]
struct Route {
    due: Instant,
    failing: Option<Failing>,
}

/// The probes of an address that have failed in a row.
#[derive(Clone, Debug)]
struct Failing {
    since: Instant,
    last: Failure,
    is_broken: bool,
}

impl Failing {
    fn error_text(&self) -> String {
        match self.last.cause {
            // A reload is necessary: unlike an offline edge, the probes do not retry a refused
            // login by themselves.
            Cause::WrongLogin => format!("{}, and reload", self.last.text),
            _ => self.last.text.clone(),
        }
    }
}

impl Probes {
    /// Makes all of `count` addresses due, as after a start or a reload.
    fn restart(&mut self, count: usize, now: Instant) {
        let untried = Route {
            due: now,
            failing: None,
        };
        self.routes.resize(count, untried);
        for route in &mut self.routes {
            route.due = now;
        }
        self.is_login_refused = false;
    }

    /// The index and the error of each broken address.
    fn broken_addresses(&self) -> impl Iterator<Item = (usize, String)> {
        self.routes
            .iter()
            .enumerate()
            .filter_map(|(index, it)| Some((index, it.failing.as_ref()?)))
            .filter(|(_, it)| it.is_broken)
            .map(|(index, it)| (index, it.error_text()))
    }

    /// Notes that a real uplink has reached this address.
    pub(super) fn note_uplink(&mut self, index: usize) {
        self.is_login_refused = false;
        if let Some(route) = self.routes.get_mut(index) {
            route.failing = None;
        }
    }

    /// The address whose turn is next, and when.
    fn next(&self) -> Option<(usize, Instant)> {
        if self.is_login_refused {
            return None;
        }
        self.routes
            .iter()
            .map(|route| route.due)
            .enumerate()
            .min_by_key(|(_, due)| *due)
    }

    /// Records the result of probing address `index`, and schedules its next probe. `ping` is the
    /// unit of the intervals.
    fn record_result(
        &mut self,
        index: usize,
        result: Result<(), Failure>,
        ping: Duration,
        now: Instant,
    ) {
        let last_turn = self
            .routes
            .iter()
            .filter(|it| it.failing.is_none())
            .map(|it| it.due)
            .max()
            .unwrap_or(now)
            .max(now);
        let route = &mut self.routes[index];
        match result {
            Ok(()) => {
                route.failing = None;
                route.due = last_turn + ping * PINGS_BETWEEN;
            }
            Err(last) => {
                let since = route.failing.as_ref().map_or(now, |it| it.since);
                let failed_for = now - since;
                route.due = now + failed_for.clamp(ping * PINGS_BEFORE_RETRY, ping * PINGS_BETWEEN);
                self.is_login_refused = last.cause == Cause::WrongLogin;
                route.failing = Some(Failing {
                    since,
                    is_broken: last.cause != Cause::Other
                        || failed_for >= ping * PINGS_UNTIL_BROKEN,
                    last,
                });
            }
        }
    }
}

/// Runs until the node drains.
pub(super) async fn keep_probing(driver: Rc<Driver>, probes: Rc<RefCell<Probes>>) {
    let reloaded = Rc::clone(&driver.uplink.borrow().routes_reloaded);
    let settings = driver.uplink.borrow().settings.clone();
    let restart = || (probes.borrow_mut()).restart(settings.addresses.len(), Instant::now());
    restart();
    while driver.drain_phase() == DrainPhase::Running {
        let is_online = is_elected(&driver) && driver.read(Core::is_last_uplink_up);
        let next = if is_online {
            probes.borrow().next()
        } else {
            None
        };
        let now = Instant::now();
        let Some((index, _)) = next.filter(|(_, due)| *due <= now) else {
            let until = next.map_or(now + OFFLINE_PAUSE, |(_, due)| due);
            if timeout_at(until, reloaded.notified()).await.is_ok() {
                restart();
            }
            continue;
        };

        let result = probe(&driver, index).await;
        if let Err(Failure { text: error, .. }) = &result {
            let hub = &settings.addresses[index];
            tracing::info!(hub, error, "a new uplink to this address would fail");
        }
        (probes.borrow_mut()).record_result(index, result, settings.ping_every(), Instant::now());
        report(&driver, &probes.borrow());
    }
}

/// Makes the broken addresses known to operators.
pub(super) fn report(driver: &Driver, probes: &Probes) {
    let uplink = &mut *driver.uplink.borrow_mut();
    let errors = summarize_errors(
        &uplink.settings.addresses,
        probes.broken_addresses().collect(),
    );
    uplink.broken_routes = Some(errors).filter(|it| !it.is_empty());
}

/// Succeeds if any host of the address accepts the edge.
async fn probe(driver: &Driver, index: usize) -> Result<(), Failure> {
    let settings = driver.uplink.borrow().settings.clone();
    let first_hops = first_hops(&settings);
    let routes = Arc::new(Routes::new(settings, driver.limits.handshake_timeout));
    let start = Start {
        target: Target {
            index,
            socket: None,
        },
        is_last: false,
        shift: 0,
    };

    let mut round = Round::new(&first_hops, index..index + 1, start);
    let mut last = Failure::from(String::new());
    while let Some((_, outcome)) = round
        .next(|target, _| open(target, Arc::clone(&routes)))
        .await
    {
        last = match outcome {
            Outcome::Tried(Ok(_)) => return Ok(()),
            Outcome::Tried(Err(failure)) if failure.cause == Cause::WrongLogin => {
                return Err(failure);
            }
            Outcome::Tried(Err(failure)) => failure,
            Outcome::Unknown(why) => routes.unknown(&why).into(),
        };
    }

    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PING: Duration = Duration::from_millis(4500);

    fn failure(cause: Cause) -> Failure {
        cause.with("it fails".into())
    }

    /// Probes three addresses for a day. Returns the minute and the address of each probe, and
    /// whether any address counts as broken after it.
    fn day(result_of: impl Fn(usize) -> Result<(), Cause>) -> Vec<(u64, usize, bool)> {
        let (mut probes, start) = (Probes::default(), Instant::now());
        probes.restart(3, start);
        let all = std::iter::from_fn(|| {
            let (index, due) = probes.next()?;
            probes.record_result(index, result_of(index).map_err(failure), PING, due);
            Some((
                (due - start).as_secs() / 60,
                index,
                probes.broken_addresses().count() > 0,
            ))
        });
        all.take_while(|it| it.0 < 24 * 60).collect()
    }

    #[test]
    fn all_addresses_are_tried_at_the_start_and_then_one_each_hour() {
        let probes: Vec<_> = day(|_| Ok(())).iter().map(|it| (it.0, it.1)).collect();
        let first = [
            (0, 0),
            (0, 1),
            (0, 2),
            (60, 0),
            (120, 1),
            (180, 2),
            (240, 0),
        ];
        assert_eq!((&probes[..7], probes.len()), (&first[..], 3 + 23));
    }

    #[test]
    fn an_address_is_broken_after_three_failures_but_a_certificate_at_once() {
        let broken_at = |cause: Cause| {
            let probes = day(|index| if index == 1 { Err(cause) } else { Ok(()) });
            assert!(probes.len() < 60, "{probes:?}");
            probes.iter().find(|it| it.2).map(|it| it.0)
        };
        assert_eq!(broken_at(Cause::Other), Some(10));
        assert_eq!(broken_at(Cause::Certificate), Some(0));
        assert_eq!(broken_at(Cause::NoLogin), Some(0));
    }

    #[test]
    fn reloads_during_one_restart_of_the_hub_break_no_address() {
        let (mut probes, start) = (Probes::default(), Instant::now());
        for second in 0..10 {
            let now = start + Duration::from_secs(second);
            probes.restart(1, now);
            probes.record_result(0, Err(failure(Cause::Other)), PING, now);
        }
        assert_eq!(probes.broken_addresses().count(), 0);
    }

    #[test]
    fn no_probe_follows_a_refused_login() {
        assert_eq!(day(|_| Err(Cause::WrongLogin)), [(0, 0, true)]);
    }
}
