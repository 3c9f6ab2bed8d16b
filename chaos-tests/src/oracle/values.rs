//! Last values: a value that was acked before another was first sent does not replace it. A
//! complete get has all that was acked before it, and each subscriber ends with the current values.

use std::collections::{BTreeMap, BTreeSet};

use super::Effect::{Clock, Cut};
use super::faults::APART;
use super::{Change, Get, History, Id, Kind, Time, Verdict, Watcher, Write};

/// Subscribers learn within this time that a value is lost.
const LOSS_NOTICE: Time = Time::from_secs(600);

/// The writes of one topic.
struct Topic<'a> {
    history: &'a History,
    name: &'a str,
    writes: Vec<Id>,
    /// Those that may be lost with all their copies, and since when.
    lost: BTreeMap<Id, Time>,
}

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    let mut topics: BTreeMap<&str, Vec<Id>> = BTreeMap::new();
    for (id, write) in (0..).zip(&history.writes) {
        topics.entry(&write.sent.name).or_default().push(id);
    }
    for (name, writes) in topics {
        let topic = Topic::new(history, name, writes);
        for get in topic.gets() {
            topic.check_get(get, verdict);
        }
        for watcher in topic.watchers() {
            topic.check_changes(watcher, verdict);
        }
        topic.check_ends(verdict);
    }
}

/// Whether a write is certain to be the earlier of two.
pub(super) fn precedes((id, one): (Id, &Write), (later, other): (Id, &Write)) -> bool {
    match one.sent.wants_answer {
        true => one.sent.acked.is_some_and(|at| at < other.sent.at),
        false => one.sent.client == other.sent.client && id < later,
    }
}

impl<'a> Topic<'a> {
    fn new(history: &'a History, name: &'a str, writes: Vec<Id>) -> Self {
        let mut lost = BTreeMap::new();
        for death in &history.deaths {
            let is_excessive = history.breaks_promise(death);
            for id in writes.iter().filter(|it| death.writes.contains(it)) {
                let sent = &history.writes[*id as usize].sent;
                let is_written_again =
                    sent.resent.min(sent.acked) > Some(history.arrival(death.at));
                if is_excessive && !is_written_again || sent.acked.is_none() {
                    lost.entry(*id).or_insert(death.at);
                }
            }
        }
        Self {
            history,
            name,
            writes,
            lost,
        }
    }

    fn write(&self, id: Id) -> (Id, &'a Write) {
        (id, &self.history.writes[id as usize])
    }

    fn gets(&self) -> impl DoubleEndedIterator<Item = &'a Get> {
        (self.history.gets.iter()).filter(|it| self.name.starts_with(&it.prefix))
    }

    fn watchers(&self) -> impl Iterator<Item = &'a Watcher> {
        (self.history.watchers.iter()).filter(|it| self.name.starts_with(&it.prefix))
    }

    fn deletions(&self, until: Time) -> impl Iterator<Item = Id> {
        let all = self.writes.iter().map(|id| self.write(*id));
        all.filter_map(move |(id, it)| (it.deletes && it.sent.at <= until).then_some(id))
    }

    /// The writes that a value can come from. Deletions look alike.
    fn sources(&self, value: Option<Id>, now: Time) -> Vec<Id> {
        match value {
            Some(id) => vec![id],
            None => self.deletions(now).collect(),
        }
    }

    /// Returns `None` unless the `found` value is older than the `known` write. Otherwise, returns
    /// whether the manual allows that. The node has handed the value out between `since` and `now`.
    fn compare(&self, found: Option<Id>, known: Id, [since, now]: [Time; 2]) -> Option<bool> {
        let sources = self.sources(found, now);
        let is_older = |id: &Id| precedes(self.write(*id), self.write(known));
        sources.iter().all(is_older).then(|| {
            self.lost.get(&known).is_some_and(|at| *at <= now)
                || (self.history).with_edges(|it| it.may_lose(&self.write(known).1.sent, now))
                || sources
                    .iter()
                    .any(|it| self.may_win(*it, known, [since, now]))
        })
    }

    /// Whether an earlier write may replace a later one. While nodes are apart, only clocks decide,
    /// and a resend counts as new until they meet.
    fn may_win(&self, earlier: Id, later: Id, [since, now]: [Time; 2]) -> bool {
        let history = self.history;
        let earlier = &self.write(earlier).1.sent;
        let later = &self.write(later).1.sent;
        let end = history.arrival(earlier.last_attempt().max(later.last_attempt()));
        let had = |effects| history.had(effects, earlier.at, end);

        let is_close = match earlier.acked {
            Some(at) => later.at <= at + history.clock_error,
            None => later.at <= history.last_arrival(earlier),
        };
        let may_follow = earlier.resent.is_some() && later.at <= history.last_arrival(earlier);
        let is_unknown =
            had(APART) && since <= end || history.was_promise_broken(earlier.at, now.min(end));

        history.had(APART, later.at, end) && (is_close || had(&[Clock]))
            || may_follow && (is_unknown || had(&[Clock]))
            || history.with_edges(|it| it.may_win(earlier, later, now))
    }

    /// Whether a write has lost all its copies before its ack, and the resend that brings it back
    /// may not have reached the subscribers yet.
    fn is_lost_until_resend(&self, id: Id, now: Time) -> bool {
        let (history, sent) = (self.history, &self.write(id).1.sent);
        let mut losses = history.deaths.iter().filter(|it| it.writes.contains(&id));
        sent.resent.and(sent.acked).is_some_and(|acked| {
            now <= history.arrival(acked) && losses.any(|it| it.at < acked && it.at <= now)
        })
    }

    /// Only a network partition hides values from a complete get. With edges, a get must have the
    /// writes of its own mesh at once, and those of the others in the end.
    fn check_get(&self, get: &Get, verdict: &mut Verdict) {
        let found = get.values.get(self.name).copied();
        let writes = self.writes.iter().map(|id| self.write(*id));
        let acked = writes.filter(|(_, it)| it.sent.acked.is_some_and(|at| at < get.at));
        let edges = (self.history.edges.as_ref()).filter(|_| !self.history.is_settled(get));
        let due =
            acked.filter(|(_, write)| edges.is_none_or(|it| it.is_near(&write.sent, get.node)));
        let missing = due.filter_map(|(id, write)| {
            let is_hidden = || edges.is_some_and(|it| it.may_hide(&write.sent, get));
            Some((self.compare(found, id, [get.ended; 2])? || is_hidden(), id))
        });
        if let Some((is_allowed, id)) = missing.min() {
            let is_allowed = is_allowed || self.history.had(&[Cut], get.at, get.ended);
            verdict.reject(Kind::ValueLost, is_allowed, || {
                let (found, missing) = (found.map(|it| self.write(it)), self.write(id));
                format!("a get at {:?} has {found:?}, after {missing:?}", get.at)
            });
        }
    }

    /// A subscriber gets no value twice, goes back to no earlier one, and gets no old deletion.
    fn check_changes(&self, watcher: &Watcher, verdict: &mut Verdict) {
        let (history, mut seen, mut last) = (self.history, BTreeSet::new(), None);
        let has_history = watcher.histories.iter().any(|it| self.name.starts_with(it));
        let mut previous = None;
        for change in watcher.changes.iter().filter(|it| it.topic == self.name) {
            let Change { at, value, .. } = change;
            let since = at.saturating_sub(change.waited);
            let is_apart = || history.had(APART, since, *at);
            let is_restored = || {
                is_apart()
                    || self
                        .lost
                        .values()
                        .any(|lost| lost <= at && since <= self.noticed(*lost))
            };
            let may_cross_again = |id| {
                history
                    .with_edges(|it| it.may_cross_again(&self.write(id).1.sent, watcher.node, *at))
            };
            let is_new = |id: Id| {
                let sent = &self.write(id).1.sent;
                sent.acked.is_none_or(|at| at >= watcher.from) || sent.resent.is_some()
            };
            let back = last.and_then(|it| self.compare(*value, it, [since, *at]));
            let is_lost = |id| {
                let sent = &self.write(id).1.sent;
                self.is_lost_until_resend(id, *at)
                    || history.with_edges(|it| it.may_take_back(sent, watcher.node, *at))
            };
            let flaw = match *value {
                _ if back.is_some() => {
                    back.map(|it| it || has_history && is_apart() || last.is_some_and(is_lost))
                }
                Some(id) if seen.contains(&id) => {
                    let sent = &self.write(id).1.sent;
                    Some(
                        is_restored()
                            || may_cross_again(id)
                            || self.is_corrected(id, previous, watcher, *at)
                            || sent.resent.is_some() && self.may_win(id, id, [since, *at]),
                    )
                }
                None if seen.is_empty() && !self.deletions(*at).any(is_new) => {
                    Some(is_restored() || self.deletions(*at).any(may_cross_again))
                }
                _ => None,
            };
            if let Some(is_allowed) = flaw {
                verdict.reject(Kind::OldValue, is_allowed, || {
                    let [value, last] = [*value, last].map(|it| it.map(|id| self.write(id)));
                    format!("a subscriber got {value:?} at {at:?}, after {last:?}")
                });
            }
            seen.extend(*value);
            previous = *value;
            last = value.or(last);
        }
    }

    /// Whether an edge returns to a value, because the hub prefers it to the `previous` change.
    fn is_corrected(&self, id: Id, previous: Option<Id>, watcher: &Watcher, now: Time) -> bool {
        let sent = |id| &self.write(id).1.sent;
        let mut rivals = self
            .sources(previous, now)
            .into_iter()
            .filter(|it| *it != id);
        self.history.with_edges(|edges| {
            rivals.any(|it| edges.may_correct(sent(id), sent(it), watcher.node, now))
        })
    }

    /// When all subscribers know of a loss.
    fn noticed(&self, lost: Time) -> Time {
        self.history.arrival(lost).saturating_add(LOSS_NOTICE)
    }

    /// The gets after the last write, and the subscribers that still run, all have the same value.
    /// A subscriber may keep a lost one, because its deletion can take ten minutes.
    fn check_ends(&self, verdict: &mut Verdict) {
        let history = self.history;
        let attempts = self.writes.iter().map(|id| &self.write(*id).1.sent);
        let end = attempts.map(|it| history.arrival(it.last_attempt())).max();
        let gets = self.gets().rev();
        let mut gets = gets.take_while(|it| Some(it.at) >= end && history.is_quiet(it.at));
        let Some(last_get) = gets.next() else {
            return;
        };
        let current = last_get.values.get(self.name).copied();

        let watchers = self.watchers().filter(|it| it.until.is_none());
        let kept = watchers.map(|watcher| {
            let last = watcher.changes.iter().rfind(|it| it.topic == self.name);
            let own = last.and_then(|it| it.value);
            let lost = own.and_then(|id| self.lost.get(&id));
            (own, lost.is_some_and(|at| last_get.at <= self.noticed(*at)))
        });
        let read = gets.map(|it| (it.values.get(self.name).copied(), false));

        for (own, is_lost) in kept.chain(read).filter(|it| it.0 != current) {
            verdict.reject(Kind::StaleValue, is_lost, || {
                let [own, current] = [own, current].map(|it| it.map(|id| self.write(id)));
                format!("a reader ends with {own:?} instead of {current:?}")
            });
        }
    }
}
