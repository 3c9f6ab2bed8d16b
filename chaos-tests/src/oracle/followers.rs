//! Followers: a follower gets every acked message after its cursor, once and in order, or a gap. It
//! gets no gap while its messages are stored, unless nodes were apart or data was lost. One absence
//! causes one gap, and each follower reaches the end of its topic.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::Effect::Cut;
use super::faults::APART;
use super::values::precedes;
use super::{History, Id, Kind, Time, Verdict, Write};

/// A client that reads one topic from a cursor, through any nodes.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Follower {
    /// The topic.
    pub topic: String,
    /// How many messages of the topic are stored, or 0 if it can be evicted.
    pub keep: usize,
    /// How long the topic's messages are stored after its last one.
    pub keep_for: Option<Time>,
    /// The answers to the follower's reads, in order. The first gives the follower its cursor.
    pub pages: Vec<Page>,
}

/// The answer to a read from a cursor. Unless it is a gap, it has all unread messages.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Page {
    /// When the read was sent.
    pub asked: Time,
    /// When the answer has arrived.
    pub at: Time,
    /// Whether the answer is `gap`.
    pub is_gap: bool,
    /// The writes in the answer. Deletions look alike, and have no id.
    pub values: Vec<Option<Id>>,
}

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for follower in &history.followers {
        let writes = (0..).zip(&history.writes);
        let writes = Vec::from_iter(writes.filter(|it| it.1.sent.name == follower.topic));
        check_gaps(history, follower, &writes, verdict);
        check_end(history, follower, &writes, verdict);
        for pages in follower.pages.chunk_by(|_, next| !next.is_gap) {
            check_complete(history, pages, &writes, verdict);
            check_order(history, pages, verdict);
        }
    }
}

/// Checks `pages`, which begin with a first cursor or a gap. Each later page completes the writes
/// that were sent after that beginning, and acked before its read. Only a network partition can
/// delay a write or its gap. Not even lost data excuses a silent gap.
fn check_complete(
    history: &History,
    pages: &[Page],
    writes: &[(Id, &Write)],
    verdict: &mut Verdict,
) {
    let mut due = Vec::from_iter(writes.iter().filter(|it| it.1.sent.at > pages[0].at));
    for page in &pages[1..] {
        due.retain(|(id, it)| {
            it.sent.at > page.at || !page.values.contains(&(!it.deletes).then_some(*id))
        });
        if let Some(missing) = due
            .iter()
            .find(|it| it.1.sent.acked.is_some_and(|at| at < page.asked))
        {
            let replicated = history.last_arrival(&missing.1.sent);
            let mut cuts = history.faults_in(&[Cut], page.asked, page.at);
            let is_allowed = cuts.any(|it| it.from <= replicated);
            verdict.reject(Kind::SilentGap, is_allowed, || {
                format!("a follower got {page:?}, but never {missing:?}")
            });
        }
    }
}

/// Since its last gap, a follower has got the last acked write of its topic, or a later one, even
/// if that write is older than the gap.
fn check_end(
    history: &History,
    follower: &Follower,
    writes: &[(Id, &Write)],
    verdict: &mut Verdict,
) {
    let is_stored = follower.keep > 0 && follower.keep_for.is_none();
    let Some(end) = follower.pages.last().filter(|it| is_stored && !it.is_gap) else {
        return;
    };
    let Some(gap) = follower.pages.iter().rposition(|it| it.is_gap) else {
        return;
    };
    let got = follower.pages[gap..].iter().flat_map(|it| &it.values);
    let last = match got.last() {
        // Deletions look alike, so nobody knows which writes precede this one.
        Some(None) => return,
        last => last.copied().flatten(),
    };

    let is_missing = |(id, write): &&(Id, &Write)| {
        write.sent.acked.is_some_and(|at| at < end.asked)
            && last.is_none_or(|it| precedes((it, &history.writes[it as usize]), (*id, write)))
    };
    if let Some((_, missing)) = writes.iter().rfind(is_missing) {
        let since = last.map_or(missing.sent.at, |it| history.writes[it as usize].sent.at);
        let is_allowed =
            history.had(APART, since, end.at) || history.was_promise_broken(since, end.at);
        verdict.reject(Kind::Unanswered, is_allowed, || {
            format!("a follower has ended with {last:?}, before {missing:?}")
        });
    }
}

/// Between two gaps, a follower gets no write twice, and none after a later one. While nodes are
/// apart, clocks decide the order, and a resend can count as a new write.
fn check_order(history: &History, pages: &[Page], verdict: &mut Verdict) {
    let write = |id: Id| (id, &history.writes[id as usize]);
    let (mut seen, mut last) = (BTreeSet::new(), None);
    for (page, id) in pages
        .iter()
        .flat_map(|page| page.values.iter().flatten().map(move |id| (page, *id)))
    {
        let sent = &write(id).1.sent;
        let end = history.arrival(sent.last_attempt());
        let is_unsure =
            || history.had(APART, sent.at, end) || history.was_promise_broken(sent.at, end);
        if !seen.insert(id) {
            verdict.reject(
                Kind::Duplicated,
                sent.resent.is_some() && is_unsure(),
                || format!("a follower got {:?} again in {page:?}", write(id)),
            );
        } else if last.is_some_and(|last| precedes(write(id), write(last))) {
            verdict.reject(Kind::Reordered, is_unsure(), || {
                format!("a follower got {:?} after {:?}", write(id), last.map(write))
            });
        }
        last = Some(id);
    }
}

/// Each gap has a reason: an unread message may be overwritten, deleted or expired.
fn check_gaps(
    history: &History,
    follower: &Follower,
    writes: &[(Id, &Write)],
    verdict: &mut Verdict,
) {
    let mut explained = 0;
    for pair in follower.pages.windows(2).filter(|it| it[1].is_gap) {
        let from = pair[0].asked;
        let to = pair[1].at;
        if may_have_missed(history, follower, writes, &pair[0], to) {
            continue;
        }

        let mut is_allowed = history.had(APART, from, to) || may_have_lost(history, from, to);
        if !is_allowed && explained < silent_losses(history, to) {
            explained += 1;
            is_allowed = true;
        }
        verdict.reject(Kind::FalseGap, is_allowed, || {
            format!("a follower of {} got {pair:?}", follower.topic)
        });
    }
}

/// Whether an unread message may have gone between the `previous` page and `now`.
fn may_have_missed(
    history: &History,
    follower: &Follower,
    writes: &[(Id, &Write)],
    previous: &Page,
    now: Time,
) -> bool {
    let is_new = |it: &Write| previous.asked <= history.taken(&it.sent);
    let may_expire = |it: &Write| {
        follower.keep_for.is_some_and(|most| {
            let latest = history.arrival(history.last_arrival(&it.sent).saturating_add(most));
            it.sent.at + most <= now && previous.asked <= latest
        })
    };

    let sent = writes.iter().map(|it| it.1).filter(|it| it.sent.at <= now);
    let unread = Vec::from_iter(sent.filter(|it| is_new(it)));
    let has_deletion = unread.len() > 1 && unread.iter().any(|it| it.deletes);

    unread.len() > follower.keep || has_deletion || unread.iter().any(|it| may_expire(it))
}

/// Whether the mesh may have learned of a loss of data in a period.
fn may_have_lost(history: &History, from: Time, to: Time) -> bool {
    let mut deaths = history.deaths.iter().filter(|it| it.at <= to);
    deaths.any(|it| history.breaks_promise(it) && from <= history.arrival(it.at))
}

/// How many hosts have fallen silent and lost their data, and may have acked messages alone. Each
/// causes one gap when it returns, which can be at any time.
fn silent_losses(history: &History, now: Time) -> usize {
    let deaths = history.deaths.iter().filter(|it| it.at <= now);
    deaths
        .filter(|it| it.loses_data && it.is_silent && history.min_copies < 2)
        .count()
}
