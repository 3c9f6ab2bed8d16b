//! A group gets each message while it has a member, and for its absence after that.

use super::Effect::{Churn, Clock, Crash, Drain, Outage};
use super::faults::APART;
use super::{Delivery, Fault, History, Node, Task, Time};

/// The absence of a group without a rule.
const ABSENCE: Time = Time::from_secs(30);

/// The clocks of the nodes drift.
fn absence(history: &History) -> Time {
    history.absence.unwrap_or(ABSENCE).mul_f64(0.99)
}

/// Whether the absence may have been over when a node took the message.
pub(super) fn has_ended(history: &History, task: &Task) -> bool {
    task.absent_since.is_some_and(|since| {
        let taken = task
            .sent
            .acked
            .unwrap_or_else(|| history.arrival(task.sent.at));
        let may_be_short = history.absence.is_none() && history.had(&[Clock], since, taken);
        since + absence(history) <= taken || may_be_short
    })
}

/// Whether the origin of a message may not have met its group, or may have given it up.
pub(super) fn may_be_unknown(history: &History, task: &Task) -> bool {
    let (Some((node, ready)), sent) = (task.member, &task.sent) else {
        return false;
    };
    let is_too_long = |fault: &Fault| {
        let mut sides = history.minorities.iter().filter(|it| it.0 == fault.from);
        let is_suspended = sides.any(|it| sent.nodes.iter().all(|node| it.1.contains(node)));
        fault.from + absence(history) <= history.taken(sent) && !is_suspended
    };
    history.may_skip(sent, (node, ready), is_too_long)
        || (task.absent_since).is_some_and(|it| may_be_forgotten(history, task, (node, ready), it))
}

/// Only nodes remember a group without members. After the end of the last member's node, it
/// depends on those that have met that one.
fn may_be_forgotten(
    history: &History,
    task: &Task,
    (node, ready): (Node, Time),
    since: Time,
) -> bool {
    let to = history.arrival(task.sent.last_attempt());
    let was_unshared = history.had(APART, ready, history.arrival(ready))
        && history.has_hit(&[node], &[Crash, Drain], ready, history.arrival(ready));
    let mut losses = history
        .deaths
        .iter()
        .filter(|it| it.loses_data && (since..=to).contains(&it.at));
    was_unshared
        || losses.any(|it| history.breaks_promise(it) || history.had(&[Outage], it.at, it.at))
}

/// Whether a resend may have gone to another prefix of its group, because members have come or
/// gone. The prefix of a former member collects messages for its absence.
pub(super) fn may_change_prefix(history: &History, task: &Task) -> bool {
    let from = task
        .sent
        .at
        .saturating_sub(history.absence.unwrap_or(ABSENCE));
    task.has_several_queues && history.had(&[Churn], from, history.last_arrival(&task.sent))
}

/// Whether one side of a long cut may have moved an unfinished message to another prefix of its
/// group, under a new id, while the other side has kept it.
pub(super) fn may_have_forked(history: &History, task: &Task, finished: Time) -> bool {
    let may_differ = |it: &Delivery| it.has_new_id || it.is_marked.is_none();
    let unfinished = task.sent.at..=finished + history.transit;
    let mut cuts = history.minorities.iter();
    task.has_several_queues
        && task.deliveries.iter().any(may_differ)
        && cuts.any(|(from, _)| unfinished.contains(from))
}
