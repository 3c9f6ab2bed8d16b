//! Work queues and groups: each committed task is done or becomes a dead letter, and then stays
//! finished. Redeliveries are marked, and other tasks keep their pusher's order.

use std::collections::HashMap;

use super::Effect::{Churn, Clock, Crash, Cut, Delay, Drain, Outage, Pause};
use super::faults::APART;
use super::{Delivery, History, Id, Kind, Task, Time, Verdict, endings, groups};

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for (id, task) in (0..).zip(&history.tasks) {
        let text = || format!("task {id}: {task:?}");
        let is_promised = !task.sent.has_failed()
            && !task.may_expire
            && !endings::may_be_removed(history, task)
            && !groups::has_ended(history, task);
        if is_promised && task.finished.is_none() && !task.is_dead {
            verdict.reject(Kind::TaskLost, may_be_lost(history, id, task), text);
        }
        for (number, delivery) in task.deliveries.iter().enumerate() {
            let earlier = &task.deliveries[..number];
            for (kind, is_allowed) in flaws(history, task, earlier, delivery) {
                verdict.reject(kind, is_allowed, || {
                    format!("delivery {} of {}", number + 1, text())
                });
            }
        }
    }
    check_order(history, verdict);
}

/// A task is lost only with its last copy. Within the promise, that must be an uncommitted task
/// whose pusher's node has crashed or lost its disk. A group must also have been known.
fn may_be_lost(history: &History, id: Id, task: &Task) -> bool {
    let sent = &task.sent;
    let mut deaths = history.deaths.iter().filter(|it| it.tasks.contains(&id));
    let has_no_copy = deaths.any(|it| {
        let has_crashed = history.has_hit(&sent.nodes, &[Crash], sent.at, it.at);
        let has_lost_disk = sent.nodes.iter().any(|node| it.lost_disks.contains(node));
        history.breaks_promise(it) || sent.acked.is_none() && (has_crashed || has_lost_disk)
    });
    has_no_copy
        || history.with_edges(|it| it.was_wiped(sent, Time::MAX))
        || task.deliveries.is_empty() && groups::may_be_unknown(history, task)
}

/// What is wrong with a delivery, and whether the manual allows it.
fn flaws(history: &History, task: &Task, earlier: &[Delivery], it: &Delivery) -> Vec<(Kind, bool)> {
    let sent = &task.sent;
    let had = |effects: &[_], from| history.had(effects, from, it.at);
    let first_at = earlier.first().map_or(sent.at, |first| first.at);
    let mut flaws = Vec::new();

    // A delivery or its `done` can wait on an uplink, and arrive after a redelivery.
    let may_be_late = || history.with_edges(|edges| edges.may_redeliver(task, it.at));
    let has_entered_twice = || history.with_edges(|edges| edges.may_enter_twice(task, it.at));

    if it.is_marked == Some(false) && !earlier.is_empty() {
        // An owner that is cut off does not know of its replica's deliveries.
        let unmarked = earlier
            .iter()
            .filter(|it| it.is_marked == Some(false))
            .count();
        let is_allowed = unmarked == 0 && (had(APART, first_at) || may_be_late())
            || unmarked.max(1) <= duplicates(history, task)
            || has_entered_twice();
        flaws.push((Kind::Unmarked, is_allowed));
    }

    if is_purge_known(history, task, it) {
        flaws.push((Kind::TaskReturned, false));
    } else if let Some(finished) = task.finished.filter(|at| history.arrival(*at) < it.at) {
        let is_allowed =
            may_return(history, task, finished, it) || may_be_late() || has_entered_twice();
        flaws.push((Kind::TaskReturned, is_allowed));
    }

    if !earlier.is_empty() && history.is_quiet(sent.at) {
        flaws.push((Kind::Redelivered, false));
    } else if !earlier.is_empty() && history.edges.is_some() {
        flaws.push((
            Kind::Redelivered,
            !it.has_new_id && may_be_late() || has_entered_twice(),
        ));
    }

    let hindrances = [Delay, Pause, Outage, Cut, Clock];
    if (task.held).is_some_and(|(from, until)| (from..until).contains(&it.at)) {
        let is_allowed = had(&hindrances, first_at)
            || history.was_promise_broken(first_at, it.at)
            || duplicates(history, task) > 0;
        flaws.push((Kind::Redelivered, is_allowed));
    }

    // The clocks of the nodes drift.
    if it.at < sent.at + task.delay.mul_f64(0.99) {
        flaws.push((Kind::EarlyTask, had(&[Clock], sent.at)));
    }

    for pause in history.pauses.iter().filter(|it| it.name == sent.name) {
        if pause.from < sent.at && it.at < pause.until.unwrap_or(Time::MAX) {
            let is_lost = history.was_promise_broken(pause.from, it.at);
            let is_unknown = had(&hindrances, it.at.saturating_sub(history.transit));
            flaws.push((Kind::EarlyTask, is_lost || is_unknown));
        }
    }
    flaws
}

/// Whether a purged task is delivered although a witness of the purge could have prevented that.
/// A delivery that may have been held up on its way is excused. So is a witness that drains.
fn is_purge_known(history: &History, task: &Task, delivery: &Delivery) -> bool {
    delivery.reaches_witness
        && !history.had(&[Pause, Cut, Delay, Drain], delivery.at, delivery.at)
        && duplicates(history, task) == 0
}

/// How many further tasks the resends may have created, at nodes that could not know their id.
pub(super) fn duplicates(history: &History, task: &Task) -> usize {
    let sent = &task.sent;
    let end = history.last_arrival(sent);
    let may_be_unknown = history.had(&[Pause, Outage, Cut, Clock], sent.at, end)
        || history.was_promise_broken(sent.at, end)
        || groups::may_change_prefix(history, task);

    match sent.resent.is_some() && may_be_unknown {
        true => sent.nodes.len().max(1),
        false => 0,
    }
}

/// Whether a finished task may be delivered. Its `done` must still be on its way, or a copy must
/// have missed it. Such a copy can wait for any time, but the next `done` ends it.
fn may_return(history: &History, task: &Task, finished: Time, delivery: &Delivery) -> bool {
    let may_be_missed = |done: Time| {
        let reported = report_arrival(history, done);
        let mut separations = history.faults_in(APART, delivery.at, delivery.at);
        delivery.at <= history.arrival(done)
            || delivery.is_marked == Some(true) && delivery.at <= reported
            || separations.any(|it| it.from <= reported.max(history.arrival(done)))
            || history.had(&[Crash], done, history.arrival(done))
    };
    let end = history.arrival(finished);
    let copies = usize::from(may_be_missed(finished))
        + usize::from(history.was_promise_broken(task.sent.at, end))
        + usize::from(groups::may_have_forked(history, task, finished))
        + duplicates(history, task);

    let deliveries = Vec::from_iter(task.deliveries.iter().map(|it| it.at));
    let returned = deliveries.iter().find(|at| **at > end).unwrap_or(&end);
    let dones = task.dones.as_ref().unwrap_or(&deliveries).iter();
    let ended = dones.filter(|done| *done >= returned && !may_be_missed(**done));
    ended.count() < copies
}

/// When a `done` has reached the owner, if it waits on a link behind the reports about all earlier
/// tasks. Until then, its task can time out.
fn report_arrival(history: &History, finished: Time) -> Time {
    let all = history.tasks.iter().filter_map(|it| it.finished);
    let mut earlier = Vec::from_iter(all.filter(|at| *at <= finished));
    earlier.sort_unstable();
    let carry = |free_at: Time, at| free_at.max(at) + history.report_time;
    let sent = earlier.into_iter().fold(Time::ZERO, carry);
    sent.saturating_add(history.transit)
}

/// Tasks change their order only when a node fails, or a worker goes.
fn check_order(history: &History, verdict: &mut Verdict) {
    let firsts = (0..).zip(&history.tasks).filter_map(|(id, task): (Id, _)| {
        let first = task.deliveries.first()?;
        let has_order = task.sent.keeps_order() && task.delay.is_zero();
        let shows_order = match &history.edges {
            Some(edges) => edges.shows_order(task),
            None => first.is_marked == Some(false),
        };
        (has_order && shows_order).then_some((id, task, first))
    });
    // Going backwards: the earliest delivery of any later task in each stream.
    let mut earliest = HashMap::new();
    for (id, task, first) in Vec::from_iter(firsts).into_iter().rev() {
        let (sent, worker) = (&task.sent, (!task.is_sticky).then_some(first.worker));
        let later = earliest.entry((sent.client, &sent.name, worker));
        let later = later.or_insert(first);
        if later.number < first.number {
            let faults = [Drain, Churn, Delay, Crash, Pause, Outage, Cut];
            let overtaken = first.at.min(history.arrival(later.at));
            let is_allowed = history.had(&faults, sent.at, overtaken)
                || history.with_edges(|it| it.may_be_overtaken(sent, overtaken));
            let text = || format!("task {id} came after a later one: {task:?}");
            verdict.reject(Kind::TaskOrder, is_allowed, text);
        } else {
            *later = first;
        }
    }
}
