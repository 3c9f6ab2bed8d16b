//! Counts the answered and failed requests of this node's clients, by service. The requester's node
//! counts them, because the owner of a service does not see every failure.

use std::collections::BTreeMap;

use bytes::Bytes;
use foldhash::HashMap;

use super::failing::{FAILED, Failing, Streak, Trouble, WITHOUT_REPLY};
use super::sample::{Sample, is_without_reply};
use crate::command;
use crate::memory::compact;
use crate::mesh::Time;
use crate::services::timers::{RATE_WINDOW, SERVICE_LISTED_FOR};
use crate::wire::services::Code;

/// For how many services the outcomes of requests are counted. Beyond this, the least recently
/// requested service is forgotten.
const MAX_SERVICES: usize = 1000;

/// Statistics of the requests that this node's clients have sent to one service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AskedStats {
    /// The name of the service.
    pub name: Bytes,
    /// The number of requests that have got a reply.
    pub answered: u64,
    /// The number of failed requests, indexed by error [`Code`].
    pub failed: [u64; Code::ALL.len()],
    /// The current rate of requests to the service, both answered and failed.
    pub requests_per_second: f64,
    /// The current rate of failed requests.
    pub failed_per_second: f64,
}

#[derive(Debug, Default)]
struct Counts {
    answered: u64,
    failed: [u64; Code::ALL.len()],
    all: Rate,
    failing: Rate,
    sample: Sample,
    last: Time,
    last_code: Option<Code>,
    /// The current run of consecutive requests that have failed without any answer from a worker.
    /// An error from a worker is an answer, and ends the run.
    unreplied: Option<Streak>,
    unsuccessful: Option<Streak>,
    /// The timeouts of requesters that have given up, as far as they are not counted yet.
    wasted_time: Time,
}

impl Counts {
    fn count(&mut self, failed: Option<Code>, now: Time) {
        self.last = now;
        self.all.count(now);
        match failed {
            Some(code) => {
                self.failed[code as usize] += 1;
                self.failing.count(now);
            }
            None => self.answered += 1,
        }
    }

    /// Counts a request that has got a reply (`None`) or has failed, both for the statistics and
    /// for judging the service's health.
    fn add(&mut self, failed: Option<Code>, now: Time) {
        self.count(failed, now);
        self.sample.add(failed, now);
        let Some(code) = failed else {
            self.unreplied = None;
            self.unsuccessful = None;
            return;
        };

        self.last_code = Some(code);
        match code {
            _ if is_without_reply(code) => {
                self.unreplied = Some(Streak::extend(self.unreplied, now))
            }
            Code::Failed => self.unreplied = None,
            _ => return,
        }
        self.unsuccessful = Some(Streak::extend(self.unsuccessful, now));
    }

    fn trouble(&self, has_rule: bool, now: Time) -> Option<Trouble> {
        // Report the service as unknown rather than down if it has no rule, no worker has ever
        // answered, and the last error is `no_worker`. Earlier timeouts do not prove that it
        // exists, because a hung owner causes them even for a mistyped name.
        let has_replied = self.answered + self.failed[Code::Failed as usize] > 0;
        if !has_rule && !has_replied && self.last_code == Some(Code::NoWorker) {
            return self.unreplied?.is_current(now).then_some(Trouble::Unknown);
        }
        let silent = self.unreplied.and_then(|it| it.down(WITHOUT_REPLY, now));
        let broken = self.unsuccessful.and_then(|it| it.down(FAILED, now));
        silent
            .or(broken)
            .or_else(|| self.sample.excess(now).map(Trouble::Partly))
    }
}

/// Measures events per second over a sliding window, so that the rate is 0 soon after the last
/// event.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    /// The start of the current time window. `count` is the number of events in it, and `before`
    /// the number in the previous window.
    since: Time,
    count: u32,
    before: u32,
}

impl Rate {
    fn count(&mut self, now: Time) {
        self.advance_window(now);
        self.count += 1;
    }

    fn advance_window(&mut self, now: Time) {
        let passed = now.saturating_sub(self.since);
        if passed < RATE_WINDOW {
            return;
        }
        let is_next = passed < 2 * RATE_WINDOW;
        self.before = if is_next { self.count } else { 0 };
        self.since = if is_next {
            self.since + RATE_WINDOW
        } else {
            now
        };
        self.count = 0;
    }

    fn per_second(mut self, now: Time) -> f64 {
        self.advance_window(now);
        let window = RATE_WINDOW.as_secs_f64();
        let passed = now.saturating_sub(self.since).as_secs_f64();
        let before = f64::from(self.before) * (1.0 - passed / window);
        (before + f64::from(self.count)) / window
    }
}

/// The counts of answered and failed requests of this node's clients, by service.
#[derive(Debug, Default)]
pub(in crate::services) struct Asked {
    services: HashMap<Bytes, Counts>,
}

impl Asked {
    pub(in crate::services) fn has_answered(&self, service: &[u8]) -> bool {
        self.services.get(service).is_some_and(|it| it.answered > 0)
    }

    /// Counts a finished request to `service`. `failed` is its error, or `None` if it got a reply.
    pub(super) fn count(&mut self, service: &Bytes, failed: Option<Code>, now: Time) {
        self.change(service, |it| it.add(failed, now));
    }

    /// Counts the timeout of a request whose requester chose a shorter deadline than the service
    /// has. It does not count against the service's health.
    pub(super) fn count_short_timeout(&mut self, service: &Bytes, now: Time) {
        self.change(service, |it| it.count(Some(Code::Timeout), now));
    }

    /// Adds the time for which a requester has waited in vain before it gave up. Returns whether
    /// these times have added up to another whole `deadline` of the service.
    pub(super) fn add_wasted_time(&mut self, service: &Bytes, time: Time, deadline: Time) -> bool {
        let mut is_whole = false;
        self.change(service, |asked| {
            asked.wasted_time += time.min(deadline);
            is_whole = asked.wasted_time >= deadline;
            if is_whole {
                asked.wasted_time -= deadline;
            }
        });
        is_whole
    }

    fn change(&mut self, service: &Bytes, change: impl FnOnce(&mut Counts)) {
        if let Some(counts) = self.services.get_mut(service) {
            change(counts);
        } else if !command::is_management(service) {
            self.forget_oldest();
            change(self.services.entry(compact(service)).or_default());
        }
    }

    fn forget_oldest(&mut self) {
        if self.services.len() < MAX_SERVICES {
            return;
        }
        let oldest = self
            .services
            .iter()
            .min_by_key(|(name, counts)| (counts.last, *name));
        if let Some(name) = oldest.map(|(name, _)| name.clone()) {
            self.services.remove(&name);
        }
    }

    /// The services whose requests fail, sorted by name. A service for which `has_rule` is true is
    /// configured, so it is never reported as a mistyped name. `pending` tells, by service, since
    /// when requests without a deadline have waited for a worker.
    pub(in crate::services) fn failing(
        &self,
        has_rule: impl Fn(&[u8]) -> bool,
        pending: &BTreeMap<&Bytes, Time>,
        now: Time,
    ) -> Vec<Failing> {
        // Also report a service as down if requests have long waited for a worker. Requests from an
        // endpoint wait instead of failing, so the counts of failures miss them.
        let waiting = pending.iter().filter_map(|(name, since)| {
            let last = self.services.get(*name).map_or(*since, |it| it.last);
            let waited = now.saturating_sub(last.max(*since));
            (waited >= WITHOUT_REPLY.time).then(|| Failing {
                name: (*name).clone(),
                trouble: Trouble::Down(waited),
                code: Code::NoWorker,
            })
        });

        let failed = self.services.iter().filter_map(|(name, counts)| {
            Some(Failing {
                code: counts.last_code?,
                trouble: counts.trouble(has_rule(name), now)?,
                name: name.clone(),
            })
        });

        let mut all: Vec<_> = failed.chain(waiting).collect();
        all.sort_by_key(|it| (it.name.clone(), !matches!(it.trouble, Trouble::Down(_))));
        all.dedup_by(|a, b| a.name == b.name);
        all
    }

    /// The statistics of up to `max` recently requested services, those with the most requests
    /// first.
    pub(in crate::services) fn list(&self, max: usize, now: Time) -> Vec<AskedStats> {
        let recent = self
            .services
            .iter()
            .filter(|(_, counts)| now.saturating_sub(counts.last) < SERVICE_LISTED_FOR);
        let mut stats: Vec<AskedStats> = recent
            .map(|(name, counts)| AskedStats {
                name: name.clone(),
                answered: counts.answered,
                failed: counts.failed,
                requests_per_second: counts.all.per_second(now),
                failed_per_second: counts.failing.per_second(now),
            })
            .collect();
        let asked = |it: &AskedStats| it.answered + it.failed.iter().sum::<u64>();
        stats.sort_unstable_by(|a, b| asked(b).cmp(&asked(a)).then_with(|| a.name.cmp(&b.name)));
        stats.truncate(max);
        stats
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How a service counts as failing at second `at`, after requests with these outcomes, one
    /// every `gap` seconds.
    fn trouble(outcomes: &[Option<Code>], gap: u64, has_rule: bool, at: u64) -> Option<Trouble> {
        let mut asked = Asked::default();
        for (number, outcome) in (0..).zip(outcomes) {
            asked.count(&"risk".into(), *outcome, Time::from_secs(number * gap));
        }
        let failing = asked.failing(|_| has_rule, &BTreeMap::new(), Time::from_secs(at));
        failing.first().map(|it| it.trouble)
    }

    const GONE: Option<Code> = Some(Code::NoWorker);

    #[test]
    fn a_service_is_down_only_if_it_exists_and_its_failures_last() {
        let down = |seconds| Some(Trouble::Down(Time::from_secs(seconds)));
        assert_eq!(trouble(&[None, GONE, GONE, GONE], 3, false, 9), down(6));
        assert_eq!(trouble(&[GONE; 3], 3, true, 6), down(6));
        assert_eq!(trouble(&[Some(Code::Timeout); 3], 3, false, 6), down(6));
        assert_eq!(trouble(&[GONE; 3], 3, false, 6), Some(Trouble::Unknown));
        assert_eq!(trouble(&[None, GONE, GONE, GONE], 1, false, 3), None);
        assert_eq!(trouble(&[GONE, GONE, GONE, None], 3, false, 9), None);
    }

    #[test]
    fn a_rarely_used_service_stays_down_between_its_requests() {
        let outcomes = [None, GONE, GONE, GONE];
        assert!(matches!(
            trouble(&outcomes, 120, false, 480),
            Some(Trouble::Down(_))
        ));
        assert_eq!(trouble(&outcomes, 3, false, 45), None);
    }

    #[test]
    fn a_worker_may_fail_more_requests_than_the_mesh() {
        let one_in_ten = |code| [[Some(code)].as_slice(), &[None; 9]].concat().repeat(10);
        assert_eq!(trouble(&one_in_ten(Code::Failed), 1, false, 99), None);
        assert!(trouble(&one_in_ten(Code::Timeout), 1, false, 99).is_some());
        let broken = trouble(&[Some(Code::Failed); 10], 1, false, 9);
        assert_eq!(broken, Some(Trouble::Partly(1.0)));
        let broken = trouble(&[Some(Code::Failed); 20], 2, false, 38);
        assert_eq!(broken, Some(Trouble::Down(Time::from_secs(38))));
    }

    #[test]
    fn a_timeout_at_a_hung_owner_does_not_make_a_mistyped_name_a_service() {
        let outcomes = [GONE, Some(Code::Timeout), GONE, GONE];
        assert_eq!(trouble(&outcomes, 3, false, 9), Some(Trouble::Unknown));
    }

    #[test]
    fn a_service_stays_down_between_bursts_and_while_requests_are_pending() {
        let (mut asked, name) = (Asked::default(), Bytes::from("risk"));
        for second in [0, 60].into_iter().flat_map(|it| [it; 10]) {
            asked.count(&name, GONE, Time::from_secs(second));
        }
        let count = |pending: &[_], second| {
            let pending: BTreeMap<_, _> = pending
                .iter()
                .map(|it| (&name, Time::from_secs(*it)))
                .collect();
            asked
                .failing(|_| true, &pending, Time::from_secs(second))
                .len()
        };
        assert_eq!([count(&[], 120), count(&[], 180)], [1, 0]);
        assert_eq!([count(&[200], 204), count(&[200], 205)], [0, 1]);
    }

    #[test]
    fn names_without_workers_do_not_evict_frequently_requested_services() {
        let mut asked = Asked::default();
        let second = Time::from_secs(1);
        for number in 0..3 * MAX_SERVICES as u32 {
            let now = second * number;
            asked.count(&Bytes::from_static(b"risk"), None, now);
            let name = Bytes::from(format!("typo{number}"));
            asked.count(&name, Some(Code::NoWorker), now);
        }
        assert_eq!(asked.services.len(), MAX_SERVICES);
        let now = second * 3 * MAX_SERVICES as u32;
        let stats = asked.list(2, now);
        assert_eq!(
            (&stats[0].name[..], stats[0].answered),
            (&b"risk"[..], 3000)
        );
        assert_eq!(stats[1].failed[Code::NoWorker as usize], 1);
        assert_eq!(stats[0].requests_per_second, 1.0);
        assert_eq!(stats[0].failed_per_second, 0.0);
        let all = asked.list(MAX_SERVICES, now);
        let last = all.iter().find(|it| it.name == "typo2999");
        assert!(last.is_some_and(|it| it.failed_per_second > 0.0));
        let stats = asked.list(1, now + 2 * RATE_WINDOW);
        assert_eq!(stats[0].requests_per_second, 0.0, "it is over");
        assert_eq!(asked.list(9, now + 2 * SERVICE_LISTED_FOR), []);
    }
}
