//! The outcomes of this node's requests, by service. They are counted here, because the owner of a
//! service does not see every failure.

use bytes::Bytes;
use foldhash::HashMap;

use crate::command;
use crate::memory::compact;
use crate::mesh::Time;
use crate::wire::services::Code;

/// How many services are remembered. Beyond this, the one with the oldest request is forgotten.
const REMEMBERED: usize = 1000;

/// When a service without requests is no longer listed.
const LISTED_FOR: Time = Time::from_secs(600);

/// The time over which a rate is measured.
const WINDOW: Time = Time::from_secs(5);

/// The outcomes of one service's requests.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AskedStats {
    /// The service.
    pub name: Bytes,
    /// Requests with a reply.
    pub answered: u64,
    /// Failed requests, by [`Code`].
    pub failed: [u64; Code::ALL.len()],
    /// The current rate of all requests.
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
    last: Time,
}

impl Counts {
    fn add(&mut self, failed: Option<Code>, now: Time) {
        self.last = now;
        self.all.count(now);
        match failed {
            None => self.answered += 1,
            Some(code) => {
                self.failed[code as usize] += 1;
                self.failing.count(now);
            }
        }
    }
}

/// A rate in a sliding window, so that it is 0 soon after the last event.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    /// When the window began, its count so far, and the count of the previous window.
    since: Time,
    count: u32,
    before: u32,
}

impl Rate {
    fn count(&mut self, now: Time) {
        self.slide(now);
        self.count += 1;
    }

    fn slide(&mut self, now: Time) {
        let passed = now.saturating_sub(self.since);
        if passed < WINDOW {
            return;
        }
        let is_next = passed < 2 * WINDOW;
        self.before = if is_next { self.count } else { 0 };
        self.since = if is_next { self.since + WINDOW } else { now };
        self.count = 0;
    }

    fn per_second(mut self, now: Time) -> f64 {
        self.slide(now);
        let window = WINDOW.as_secs_f64();
        let passed = now.saturating_sub(self.since).as_secs_f64();
        let before = f64::from(self.before) * (1.0 - passed / window);
        (before + f64::from(self.count)) / window
    }
}

/// The outcomes of this node's requests, by service.
#[derive(Debug, Default)]
pub(in crate::services) struct Asked {
    services: HashMap<Bytes, Counts>,
}

impl Asked {
    /// A request has got a reply, or has failed.
    pub(super) fn count(&mut self, service: &Bytes, failed: Option<Code>, now: Time) {
        if let Some(counts) = self.services.get_mut(service) {
            return counts.add(failed, now);
        }
        if command::is_management(service) {
            return;
        }
        self.forget_oldest();
        let counts = self.services.entry(compact(service)).or_default();
        counts.add(failed, now);
    }

    fn forget_oldest(&mut self) {
        if self.services.len() < REMEMBERED {
            return;
        }
        let all = self.services.iter();
        let oldest = all.min_by_key(|(name, counts)| (counts.last, *name));
        if let Some(name) = oldest.map(|(name, _)| name.clone()) {
            self.services.remove(&name);
        }
    }

    /// The services with the most requests, `most` at most.
    pub(in crate::services) fn list(&self, most: usize, now: Time) -> Vec<AskedStats> {
        let all = self.services.iter();
        let lately = all.filter(|(_, counts)| now.saturating_sub(counts.last) < LISTED_FOR);
        let mut stats: Vec<AskedStats> = lately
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
        stats.truncate(most);
        stats
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_without_workers_do_not_evict_frequently_requested_services() {
        let mut asked = Asked::default();
        let second = Time::from_secs(1);
        for number in 0..3 * REMEMBERED as u32 {
            let now = second * number;
            asked.count(&Bytes::from_static(b"risk"), None, now);
            let name = Bytes::from(format!("typo{number}"));
            asked.count(&name, Some(Code::NoWorker), now);
        }
        assert_eq!(asked.services.len(), REMEMBERED);
        let now = second * 3 * REMEMBERED as u32;
        let stats = asked.list(2, now);
        assert_eq!(
            (&stats[0].name[..], stats[0].answered),
            (&b"risk"[..], 3000)
        );
        assert_eq!(stats[1].failed[Code::NoWorker as usize], 1);
        assert_eq!(stats[0].requests_per_second, 1.0);
        assert_eq!(stats[0].failed_per_second, 0.0);
        let all = asked.list(REMEMBERED, now);
        let last = all.iter().find(|it| it.name == "typo2999");
        assert!(last.is_some_and(|it| it.failed_per_second > 0.0));
        let stats = asked.list(1, now + 2 * WINDOW);
        assert_eq!(stats[0].requests_per_second, 0.0, "it is over");
        assert_eq!(asked.list(9, now + 2 * LISTED_FOR), []);
    }
}
