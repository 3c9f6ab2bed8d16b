//! How the owner gives the tasks of a queue to workers.

use std::collections::BTreeMap;

use super::chores::Chores;
use super::outage::Outage;
use super::replicated::ReplicatedCopy;
use super::retry::{MAX_EXAMINED, MAX_SEARCHED, Retry};
use super::sticky::Sticky;
use super::worker_pool::{Load, WorkerPool};
use super::{marks, max_age};
use crate::invariants::invariant;
use crate::mesh::WorkerId;
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::queues::sequences::DeliverySeq;
use crate::wire::Trailing;
use crate::wire::queues::{BATCH_IDS, Carried, Change, Message, Piece, Standing, TaskId, batches};

/// The most tasks that one call of [`give`] drops because they are older than `max-age`. Further
/// old tasks are dropped on later ticks.
const MAX_DROPPED: usize = 1000;

/// The workers that can get a queue's tasks, and the state that keeps a topic at one of them.
pub(super) struct Recipients<'a> {
    pub(super) workers: &'a mut WorkerPool,
    pub(super) sticky: &'a mut Sticky,
}

/// Gives ready tasks to the workers with credit left. Returns how many tasks it has given, or
/// dropped for their age: `max` at most.
pub(super) fn give(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    recipients: Recipients<'_>,
    outage: &Outage,
    chores: &Chores,
    counts: &mut Counts,
    max: usize,
) -> usize {
    let Recipients { workers, sticky } = recipients;
    let mut given: BTreeMap<WorkerId, Vec<Carried>> = BTreeMap::new();
    let mut reserved = Vec::new();
    let attempts = context.rule(copy.name()).attempts;
    let max_age = context.max_age(copy.name());
    let mut dropped = 0;
    let is_arriving = context.incoming.precedes(copy.name());
    let mut count = 0;
    sticky.end_turn();

    while dropped < MAX_DROPPED
        && count < max
        && let Some((id, worker_id)) = next(copy.states(), workers, sticky, outage, attempts)
    {
        if is_arriving && must_wait(context, copy, chores, id) {
            break;
        }

        count += 1;
        if let Some(max_age) = max_age
            && let Some(task) = copy.store().get(id)
            && task.age(context.now) >= max_age
        {
            max_age::drop_tasks(context, copy, vec![id]);
            dropped += 1;
            continue;
        }

        // Give the delivery a sequence number that this node has never used. The worker's node
        // reports the last number that it has received. With a reused number, an old report would
        // suggest that this delivery has already arrived.
        let number = DeliverySeq(context.next_seq());
        let load = Load::of(copy.store(), id);
        invariant("only a ready task is delivered", || {
            copy.store().state(id) == Some(State::Ready)
        });
        workers.give(&worker_id, id, number, load);
        copy.states()
            .set(id, State::Given(Some(worker_id), context.awake_time()));

        if let Some(task) = copy.store().get(id) {
            counts.given += 1;
            counts.again += u64::from(task.attempt.is_any());
            let mut task = task.to_carried(id);
            let note = marks::choose(&mut task, copy.store().notes().of(id));
            reserved.extend(note.map(|it| (id, it)));
            if load.is_suspect {
                task.standing = Standing::Alone;
            }
            given.entry(worker_id).or_default().push(task);
        }
    }

    for notes in reserved.chunks(BATCH_IDS) {
        copy.change(context, Change::Merge(Piece::of_notes(notes.to_vec())));
    }
    for (worker_id, tasks) in given {
        send(context, copy, workers, worker_id, tasks);
    }
    count
}

fn send(
    context: &mut Context,
    copy: &ReplicatedCopy,
    workers: &WorkerPool,
    worker_id: WorkerId,
    tasks: Vec<Carried>,
) {
    let (node, client) = worker_id;
    let worker = workers.get(&worker_id);
    let is_silent = worker.is_some_and(|it| it.silent);
    for tasks in batches(tasks, |task| task.body.len()) {
        let seq = match (worker, tasks.last()) {
            (Some(worker), Some(last)) => worker.number(last.id),
            _ => None,
        };
        let first = match tasks.first() {
            Some(first) if is_silent => copy.store().get(first.id),
            _ => None,
        };
        let age_ms = first.map(|it| it.age(context.now).as_millis() as u64);
        let message = Message::Give {
            queue: copy.name().clone(),
            worker: client,
            // Send only the delivery number of the batch's last task. Deliveries arrive in order,
            // so the receipt of that number confirms the whole batch.
            seq: seq.unwrap_or(DeliverySeq::ZERO).0,
            tasks,
            age_ms: Trailing(Vec::from_iter(age_ms)),
        };
        context.send(node, message);
    }
}

/// Whether task `id` must not be delivered yet, because it could overtake earlier tasks that are
/// still being merged into this queue from another copy.
fn must_wait(context: &Context, copy: &ReplicatedCopy, chores: &Chores, id: TaskId) -> bool {
    let is_fresh = copy.store().get(id).is_some_and(|it| it.tried.is_none());
    is_fresh && (context.incoming.holds_back(copy.name(), id) || chores.would_overtake(id))
}

/// Chooses the next task to deliver, and the worker that gets it. `attempts` is how often a task
/// may fail before it becomes a dead letter.
fn next(
    store: &mut Store,
    workers: &mut WorkerPool,
    sticky: &mut Sticky,
    outage: &Outage,
    attempts: u8,
) -> Option<(TaskId, WorkerId)> {
    workers.free().next()?;
    let changed_lanes = store.take_changed_lanes();
    if let Some(changed) = changed_lanes
        && workers.is_any_sticky()
    {
        sticky.reopen_lanes(changed, workers);
        return sticky.next(store, store.topics()?, workers, attempts);
    }
    let store = &*store;

    // After several tasks have failed in a row, deliver a new task before any retries. Its outcome
    // shows whether the workers are broken or only the failed tasks are bad.
    if outage.is_suspected()
        && let Some((id, _)) = store.fresh().next()
        && let Some(worker_id) = workers.choose(Load::of(store, id))
    {
        return Some((id, worker_id));
    }

    let mut is_draining = false;
    for (id, task) in store.next_ready(MAX_EXAMINED) {
        let load = Load {
            bytes: task.cost(),
            is_suspect: store.notes().of(id).is_suspect,
        };
        if task.tried.is_none() && !load.is_suspect {
            return Some((id, workers.choose(load)?));
        } else if load.is_suspect && is_draining {
            continue;
        }

        let retry = Retry::new(store, task, workers, attempts);
        match retry.choose_worker(workers, load) {
            Some(worker_id) => return Some((id, worker_id)),
            None if load.is_suspect => {
                retry.drain_one(workers);
                is_draining = true;
            }
            None if retry.excludes_free_worker(workers) => {}
            None => return None,
        }
    }

    find_later_retry(store, workers, attempts)
}

/// Searches deeper in the queue for a task that can be retried now, and returns it with its worker.
/// Called when none of the first [`MAX_EXAMINED`] retries suits a free worker.
fn find_later_retry(
    store: &Store,
    workers: &WorkerPool,
    attempts: u8,
) -> Option<(TaskId, WorkerId)> {
    // Skip the search if all free workers are broken, which means that they fail tasks that others
    // can do. Such workers are always free, but get no retries.
    workers
        .free()
        .find(|(_, worker)| !worker.record.is_broken())?;
    let mut refused = None;
    let mut tasks = store.next_ready(MAX_SEARCHED).skip(MAX_EXAMINED);
    tasks.find_map(|(id, task)| {
        // Skip a task that has failed as often and at the same workers as the task examined before
        // it. No worker was found for that task, so none would be found for this one.
        let history = Some((task.tried_by(), task.attempt));
        if refused == history {
            return None;
        }
        refused = history;
        let retry = Retry::new(store, task, workers, attempts);
        Some((id, retry.choose_worker(workers, Load::of(store, id))?))
    })
}
