//! A sample of a service's recent requests, to compute the fraction that fails. For a rarely used
//! service, the sample reaches further back in time.

use std::collections::VecDeque;

use super::failing::hold;
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::services::timers::{MAX_SAMPLE_PERIOD, MIN_SAMPLE_PERIOD};
use crate::wire::services::Code;

/// The sample of a service's recent requests reaches back in time until it has this many. In a
/// smaller sample, a few invalid requests would often push the failure rate over its threshold by
/// chance.
const MIN_REQUESTS: u64 = 100;

/// Which fraction of the recent requests, and how many of them, must fail for a report.
#[derive(Clone, Copy, Debug)]
struct Threshold {
    share: f64,
    count: u64,
}

/// A service is reported as partly failing if more than this fraction of its recent requests, and
/// at least this many, got no answer from a worker.
const WITHOUT_REPLY: Threshold = Threshold {
    share: 0.01,
    count: 5,
};

/// A service is reported as partly failing if more than this fraction of its recent requests, and
/// at least this many, failed for any reason. The fraction is high, because healthy workers also
/// fail invalid requests.
const FAILED: Threshold = Threshold {
    share: 0.25,
    count: 10,
};

/// The counts of a service's recent requests and failures, with one entry for each second in which
/// a request has ended, the latest first.
///
/// **Invariant:** each entry counts at least one request, so there are at most [`MIN_REQUESTS`] + 1
/// entries.
#[derive(Debug, Default)]
pub(super) struct Sample(VecDeque<Second>);

#[derive(Debug, Default)]
struct Second {
    at: u64,
    all: u32,
    failed: u32,
    without_reply: u32,
}

impl Sample {
    /// Counts a request that has ended. `failed` is its error code, or `None` if it has succeeded.
    pub(super) fn add(&mut self, failed: Option<Code>, now: Time) {
        let at = now.as_secs();
        if self.0.front().is_none_or(|it| it.at < at) {
            self.0.truncate(self.seconds(now).count());
            self.0.push_front(Second {
                at,
                ..Second::default()
            });
            invariant("a sample has a limited size", || {
                self.0.len() as u64 <= MIN_REQUESTS + 1
            });
        }
        let second = &mut self.0[0];
        second.all += 1;
        second.failed += u32::from(failed.is_some());
        second.without_reply += u32::from(failed.is_some_and(is_without_reply));
    }

    /// The fraction of the service's recent requests that have failed. `None` unless it is high
    /// enough to be reported, and the last failure is recent.
    pub(super) fn excess(&self, now: Time) -> Option<f64> {
        let is_excessive = self.exceeds(|it| it.failed, FAILED, now)
            || self.exceeds(|it| it.without_reply, WITHOUT_REPLY, now);
        is_excessive.then(|| self.share(|it| it.failed, now))
    }

    fn exceeds(&self, counter: fn(&Second) -> u32, threshold: Threshold, now: Time) -> bool {
        if self.sum(counter, now) < threshold.count || self.share(counter, now) <= threshold.share {
            return false;
        }
        // The service counts as failing for a while after its last failure, and for longer if its
        // failures are far apart. Use the second longest gap between failures, so that one old
        // failure does not prolong that time after a short burst, as in a deployment.
        let times: Vec<_> = self
            .seconds(now)
            .filter(|it| counter(it) > 0)
            .map(|it| it.at)
            .collect();
        let mut gaps: Vec<_> = times.windows(2).map(|it| it[0] - it[1]).collect();
        gaps.sort_unstable();
        let gap = gaps.into_iter().nth_back(1).unwrap_or(0);
        now < Time::from_secs(times[0]) + hold(Time::from_secs(gap))
    }

    fn share(&self, counter: fn(&Second) -> u32, now: Time) -> f64 {
        self.sum(counter, now) as f64 / self.sum(|it| it.all, now) as f64
    }

    fn sum(&self, counter: fn(&Second) -> u32, now: Time) -> u64 {
        self.seconds(now).map(counter).map(u64::from).sum()
    }

    fn seconds(&self, now: Time) -> impl Iterator<Item = &Second> {
        let mut later = 0;
        self.0.iter().take_while(move |sample| {
            let age = now.as_secs().saturating_sub(sample.at);
            let is_needed = age <= MIN_SAMPLE_PERIOD.as_secs()
                || later < MIN_REQUESTS && age <= MAX_SAMPLE_PERIOD.as_secs();
            later += u64::from(sample.all);
            is_needed
        })
    }
}

pub(super) fn is_without_reply(code: Code) -> bool {
    matches!(
        code,
        Code::NoWorker | Code::Timeout | Code::WorkerLost | Code::Busy
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates 300 requests, one every `gap` seconds. Returns how many of them were made while
    /// the service counted as partly failing.
    fn findings(gap: u64, code: Code, fails: fn(u64) -> bool) -> usize {
        let mut sample = Sample::default();
        let found = (0..300).filter(|number| {
            let now = Time::from_secs(number * gap);
            let excess = sample.excess(now);
            sample.add(fails(*number).then_some(code), now);
            assert!(sample.0.len() as u64 <= MIN_REQUESTS + 1);
            excess.is_some()
        });
        found.count()
    }

    #[test]
    fn single_failures_and_some_bad_input_are_no_rate() {
        for gap in [1, 5, 60] {
            assert_eq!(findings(gap, Code::Timeout, |it| it % 50 == 0), 0);
            assert_eq!(findings(gap, Code::Failed, |it| it % 20 < 3), 0);
        }
    }

    #[test]
    fn lasting_failures_are_a_finding_without_gaps_at_any_pace() {
        for gap in [1, 5, 60] {
            assert_eq!(findings(gap, Code::Timeout, |it| it % 5 == 0), 300 - 21);
            assert_eq!(findings(gap, Code::Failed, |it| it % 2 == 0), 300 - 19);
        }
    }

    #[test]
    fn the_failures_of_a_deployment_count_only_briefly() {
        let fails = |it| it == 10 || (90..95).contains(&it);
        assert_eq!(findings(5, Code::NoWorker, fails), 4);
    }
}
