//! Remembers which clients a node has refused recently.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use zmesh_core::settings::Right;

use crate::zmtp::CloseReason;

/// How many refusals of one kind, within what time, make a finding.
#[derive(Clone, Copy)]
struct Threshold {
    count: usize,
    within: Duration,
}

/// The threshold for refusals that count only if they repeat. A refused ZeroMQ socket tries again
/// about once a second, whereas a mistyped command fails only once.
const REPEATED: Threshold = Threshold {
    count: 5,
    within: Duration::from_secs(30),
};

/// The threshold for a refusal that is never repeated. libzmq gives up at the first error message,
/// so its program silently stays disconnected.
const FINAL: Threshold = Threshold {
    count: 1,
    within: Duration::from_secs(90),
};

const SINGLE: Threshold = Threshold {
    count: 1,
    within: Duration::from_secs(30),
};

/// The most subscriber names for which replaced connections are counted.
const MAX_NAMES: usize = 1000;

/// A kind of client that a node currently refuses, with an example.
#[derive(Clone, Debug)]
pub enum Refusal {
    /// The node closes the clients' connections. The text is a client's address.
    Closed(CloseReason, String),
    /// The clients lack a permission. The text names a client and what it asked for.
    Denied(Right, String),
    /// HTTP requests have a wrong password or token. The text is a client's address.
    Password(String),
    /// Scrapes of the metrics have a wrong password or token. The text is a client's address.
    Scrape(String),
    /// Another connection has taken a subscriber's name. The texts are the name and an address.
    Replaced(String, String),
}

impl Refusal {
    pub fn denied(right: Right, name: &str, address: impl Display) -> Self {
        Self::Denied(right, format!("{name} for {address}"))
    }

    /// Whether both refusals are for lack of the same permission.
    pub fn has_right_of(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Denied(one, _), Self::Denied(other, _)) if one == other)
    }
}

/// The last refusals of each kind and reason. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Refusals(Arc<Mutex<BTreeMap<(u8, String), Recent>>>);

#[derive(Debug)]
struct Recent {
    last: Refusal,
    times: VecDeque<Instant>,
}

impl Refusals {
    /// Records a closed connection, if the reason shows that the program cannot work as configured.
    pub(crate) fn note_closed(&self, reason: CloseReason, address: impl ToString) {
        if reason.refusal().is_some() {
            self.note(Refusal::Closed(reason, address.to_string()), Instant::now());
        }
    }

    /// Records a refusal, and keeps as many recent times of its kind as the threshold needs.
    /// Ignores a replaced subscriber with a new name if there are too many names.
    pub fn note(&self, refusal: Refusal, now: Instant) {
        let (kind, detail) = match &refusal {
            Refusal::Closed(reason, _) => (0, reason.name()),
            Refusal::Denied(right, _) => (1, right.name()),
            Refusal::Password(_) => (2, ""),
            Refusal::Scrape(_) => (3, ""),
            // Count each name separately, because a network failure replaces many subscribers once
            // each.
            Refusal::Replaced(name, _) => (4, name.as_str()),
        };

        let key = (kind, detail.to_owned());
        let mut all = self.lock();
        if matches!(refusal, Refusal::Replaced(..)) && all.len() >= MAX_NAMES {
            all.retain(|_, recent| {
                now.saturating_duration_since(recent.times[0]) < threshold(&recent.last).within
            });
            if all.len() >= MAX_NAMES && !all.contains_key(&key) {
                return;
            }
        }

        let mut times = all.remove(&key).map(|it| it.times).unwrap_or_default();
        times.push_front(now);
        times.truncate(threshold(&refusal).count);
        let last = refusal;
        all.insert(key, Recent { last, times });
    }

    /// The last refusal of each kind and reason that is frequent enough.
    pub fn current(&self, now: Instant) -> Vec<Refusal> {
        let is_current = |recent: &&Recent| {
            let Threshold { count, within } = threshold(&recent.last);
            let first = recent.times.get(count - 1);
            first.is_some_and(|at| now.saturating_duration_since(*at) < within)
        };
        let all = self.lock();
        all.values()
            .filter(is_current)
            .map(|it| it.last.clone())
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(u8, String), Recent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn threshold(refusal: &Refusal) -> Threshold {
    match refusal {
        Refusal::Closed(CloseReason::UnsupportedSocketType, _) => FINAL,
        Refusal::Closed(..) | Refusal::Password(_) | Refusal::Replaced(..) => REPEATED,
        Refusal::Denied(..) | Refusal::Scrape(_) => SINGLE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_that_is_replaced_again_and_again_counts() {
        let (refusals, start) = (Refusals::default(), Instant::now());
        let replace = |name, at| refusals.note(Refusal::Replaced(name, String::new()), at);
        (0..MAX_NAMES + 5).for_each(|it| replace(it.to_string(), start));
        assert!(refusals.current(start).is_empty());
        assert_eq!(refusals.lock().len(), MAX_NAMES);
        let later = start + REPEATED.within;
        (0..REPEATED.count).for_each(|_| replace("desk".into(), later));
        assert_eq!(refusals.current(later).len(), 1);
    }

    #[test]
    fn a_program_that_tries_again_counts_until_it_stops_and_a_single_attempt_does_not() {
        let (refusals, start) = (Refusals::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for second in 0..10 {
            assert_eq!(refusals.current(at(second)).len(), usize::from(second >= 5));
            let refusal = Refusal::Closed(CloseReason::Encryption, String::new());
            refusals.note(refusal, at(second));
        }
        assert_eq!(refusals.current(at(34)).len(), 1);
        assert!(refusals.current(at(35)).is_empty());
    }
}
