//! Circuit breakers (Nygard, *Release It!*): if a service keeps failing, requests to it are refused
//! for a while. So requesters get an error at once, instead of each waiting for the same failure.

use bytes::Bytes;
use foldhash::HashMap;

use crate::mesh::Time;
use crate::services::timers::{BREAKER_FIRST_WAIT, BREAKER_MAX_WAIT, SAME_LOSS_WITHIN};
use crate::wire::RequestSeq;

/// The most services that have a circuit breaker at a time. Failures of additional services are not
/// counted.
const MAX_BREAKERS: usize = 10_000;

#[derive(Debug)]
struct Breaker {
    /// The number of timeouts and lost workers since a worker of the service last answered.
    failures: u32,
    /// When the last failure was counted.
    failed_at: Time,
    /// Set while the breaker is open.
    open: Option<Backoff>,
    /// The trial request that the open breaker has let through, to test whether the service's
    /// workers have recovered.
    probe: Option<RequestSeq>,
}

/// The wait of an open breaker before it lets the next trial request through.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    until: Time,
    /// The length of the wait. Each failed trial doubles it.
    wait: Time,
}

impl Backoff {
    fn new(wait: Time, now: Time) -> Self {
        Self {
            until: now + wait,
            wait,
        }
    }
}

/// A circuit breaker for each service to which requests of this node's clients have failed.
#[derive(Debug, Default)]
pub(in crate::services) struct Breakers {
    breakers: HashMap<Bytes, Breaker>,
}

/// A circuit breaker's decision whether a new request is sent or refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass,
    /// The request is refused, because the service's circuit breaker is open.
    Refuse {
        /// The number of timeouts and lost workers since a worker of the service last answered.
        failures: u32,
        /// The time until the circuit breaker lets a trial request through. Zero while such a
        /// request is in flight.
        wait: Time,
    },
}

impl Breakers {
    /// The number of services whose circuit breaker is open, and so refuses requests.
    pub(in crate::services) fn open(&self) -> usize {
        self.breakers
            .values()
            .filter(|it| it.open.is_some())
            .count()
    }

    /// Decides whether the service's circuit breaker lets request `number` through. After a wait,
    /// an open breaker passes one trial request at a time. `is_open` tells whether a given request
    /// still waits for its reply.
    pub(super) fn check(
        &mut self,
        service: &Bytes,
        number: RequestSeq,
        now: Time,
        is_open: impl Fn(RequestSeq) -> bool,
    ) -> Verdict {
        let Some(breaker) = self.breakers.get_mut(service) else {
            return Verdict::Pass;
        };
        let Some(Backoff { until, .. }) = breaker.open else {
            return Verdict::Pass;
        };
        if now >= until && !breaker.probe.is_some_and(is_open) {
            breaker.probe = Some(number);
            return Verdict::Pass;
        }
        Verdict::Refuse {
            failures: breaker.failures,
            wait: until.saturating_sub(now),
        }
    }

    /// Closes the breaker of a service, because a worker has answered.
    pub(super) fn succeeded(&mut self, service: &Bytes) {
        if !self.breakers.is_empty() {
            self.breakers.remove(service);
        }
    }

    /// Counts a request that has timed out or lost its worker. The service's breaker opens after
    /// `threshold` failures in a row. Requests that are lost together with one worker count as one
    /// failure.
    pub(super) fn count_failure(
        &mut self,
        service: &Bytes,
        number: RequestSeq,
        sent: Time,
        threshold: u32,
        now: Time,
    ) {
        if !self.breakers.contains_key(service) && self.breakers.len() >= MAX_BREAKERS {
            return;
        }
        let breaker = self.breakers.entry(service.clone()).or_insert(Breaker {
            failures: 0,
            failed_at: Time::ZERO,
            open: None,
            probe: None,
        });
        if sent >= breaker.failed_at || now.saturating_sub(breaker.failed_at) >= SAME_LOSS_WITHIN {
            breaker.failures = breaker.failures.saturating_add(1);
            breaker.failed_at = now;
        }

        match breaker.open {
            None if threshold > 0 && breaker.failures >= threshold => {
                breaker.open = Some(Backoff::new(BREAKER_FIRST_WAIT, now));
            }
            Some(Backoff { wait, .. }) if breaker.probe == Some(number) => {
                let wait = (2 * wait).min(BREAKER_MAX_WAIT);
                breaker.open = Some(Backoff::new(wait, now));
                breaker.probe = None;
            }
            // Neither open the breaker nor extend its wait. Either too few requests have failed, or
            // the breaker is already open and this request was sent before it opened.
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RISK: Bytes = Bytes::from_static(b"risk");

    fn at(seconds: f64) -> Time {
        Time::from_secs_f64(seconds)
    }

    fn refusal(failures: u32, seconds: f64) -> Verdict {
        let wait = at(seconds);
        Verdict::Refuse { failures, wait }
    }

    #[test]
    fn the_breaker_opens_after_failures_in_a_row_and_closes_after_a_probe() {
        let mut breakers = Breakers::default();
        for number in 0..3 {
            assert_eq!(
                breakers.check(&RISK, RequestSeq::new(number), at(0.0), |_| true),
                Verdict::Pass
            );
            breakers.count_failure(&RISK, RequestSeq::new(number), at(0.0), 3, at(0.0));
        }
        assert_eq!(breakers.open(), 1);
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(3), at(0.5), |_| true),
            refusal(3, 0.5)
        );
        // After its wait, the open breaker lets one trial request through. It refuses others while
        // that request is in flight.
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(4), at(1.0), |_| true),
            Verdict::Pass
        );
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(5), at(1.0), |it| it
                == RequestSeq::new(4)),
            refusal(3, 0.0)
        );
        breakers.count_failure(&RISK, RequestSeq::new(4), at(1.0), 3, at(2.0));
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(6), at(3.0), |_| true),
            refusal(4, 1.0)
        );
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(7), at(4.0), |_| true),
            Verdict::Pass
        );
        breakers.succeeded(&RISK);
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(8), at(4.0), |_| true),
            Verdict::Pass
        );
        assert_eq!(breakers.open(), 0);
    }

    #[test]
    fn a_probe_whose_requester_has_gone_is_followed_by_another() {
        let mut breakers = Breakers::default();
        breakers.count_failure(&RISK, RequestSeq::FIRST, at(0.0), 1, at(0.0));
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(2), at(1.0), |_| true),
            Verdict::Pass
        );
        assert_eq!(
            breakers.check(&RISK, RequestSeq::new(3), at(1.0), |_| false),
            Verdict::Pass
        );
    }

    #[test]
    fn an_answer_between_failures_resets_the_count() {
        let mut breakers = Breakers::default();
        for number in 0..10 {
            breakers.count_failure(&RISK, RequestSeq::new(number), at(0.0), 2, at(0.0));
            breakers.succeeded(&RISK);
        }
        assert_eq!(breakers.open(), 0);
        // With a failure threshold of 0, the breaker is disabled and never opens.
        for number in 0..100 {
            breakers.count_failure(&RISK, RequestSeq::new(number), at(0.0), 0, at(0.0))
        }
        assert_eq!(breakers.open(), 0);
    }

    #[test]
    fn each_lost_worker_counts_although_its_request_is_older_than_the_last_failure() {
        let mut breakers = Breakers::default();
        for (number, lost) in [(0, 1.0), (1, 1.2), (2, 1.4)] {
            breakers.count_failure(&RISK, RequestSeq::new(number), at(0.0), 3, at(lost));
        }
        assert_eq!(breakers.open(), 1);
    }
}
