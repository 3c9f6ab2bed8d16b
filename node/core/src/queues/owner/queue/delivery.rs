//! How the owner gives the tasks of a queue to workers.

use std::collections::BTreeMap;

use super::marks;
use super::outage::Outage;
use super::replicated::ReplicatedCopy;
use super::sticky::{Round, Sticky};
use super::worker_pool::{Load, WorkerPool};
use crate::mesh::{Time, WorkerId};
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::wire::queues::{BATCH_IDS, Carried, Change, Message, Piece, Standing, TaskId, batches};

/// How long a redelivered task waits for a worker that has not had it.
const OTHER_WORKER_TIMEOUT: Time = Time::from_secs(10);

/// How many redelivered tasks are examined to find one for the free workers.
const MAX_TRIED_TASKS: usize = 64;

/// Gives ready tasks to the workers with credit left. In an outage, it gives one probe at most.
pub(super) fn give(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    workers: &mut WorkerPool,
    sticky: &mut Sticky,
    outage: &mut Outage,
    counts: &mut Counts,
) {
    let mut given: BTreeMap<WorkerId, Vec<Carried>> = BTreeMap::new();
    let mut reserved = Vec::new();
    let mut round = sticky.begin_round(copy.store(), workers);
    while let Some((id, worker_id)) = next(copy.store(), workers, &mut round, outage, context.now) {
        if let Some(probes) = outage.probes_mut() {
            probes.note_given(copy.store(), id, context.now);
        }
        // Sequence numbers never repeat, so a worker that returns has only received lower ones.
        let (number, load) = (context.next_seq(), Load::of(copy.store(), id));
        workers.change(&worker_id, |it| it.give(id, number, load));
        copy.states()
            .set(id, State::Given(Some(worker_id), context.now));
        if let Some(task) = copy.store().get(id) {
            counts.given += 1;
            counts.again += u64::from(task.attempt > 0);
            let mut task = task.carried(id);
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
        let worker = workers.get(&worker_id);
        for tasks in batches(tasks, |task| task.body.len()) {
            let last = tasks.last().map(|task| task.id);
            let seq = worker.zip(last).and_then(|(it, last)| it.number(last));
            let message = Message::Give {
                queue: copy.name().clone(),
                worker: worker_id.1,
                // A worker's node that has received this has received all lower numbers.
                seq: seq.unwrap_or(0),
                tasks,
            };
            context.send(worker_id.0, message);
        }
    }
}

/// The next task and its worker.
fn next(
    store: &Store,
    workers: &mut WorkerPool,
    round: &mut Option<Round<'_>>,
    outage: &Outage,
    now: Time,
) -> Option<(TaskId, WorkerId)> {
    let probes = outage.probes();
    if probes.is_some_and(|it| !it.is_due(store, now)) {
        return None;
    }
    if let Some(round) = round {
        return round.next(store, workers);
    }
    if let Some(probe) = probes.and_then(|it| it.choose(store, workers)) {
        return Some(probe);
    }
    // New tasks show whether the workers are broken, while retries only use up attempts.
    if outage.is_suspected()
        && let Some((id, _)) = store.first_fresh()
        && let Some(worker_id) = workers.pick(Load::of(store, id), &[], false)
    {
        return Some((id, worker_id));
    }
    let mut is_draining = false;
    for (id, task) in store.next_ready(MAX_TRIED_TASKS) {
        let tried = task.tried.as_deref();
        let waits = tried.is_some_and(|it| now < it.at + OTHER_WORKER_TIMEOUT);
        let load = Load {
            bytes: task.cost(),
            is_suspect: store.notes().of(id).is_suspect,
        };
        if load.is_suspect && is_draining {
            continue;
        }
        match workers.pick(load, task.tried_by(), waits) {
            Some(worker_id) => return Some((id, worker_id)),
            None if load.is_suspect => {
                workers.drain_one();
                is_draining = true;
            }
            // This task waits for workers that are busy. The next one may not.
            None if waits => {}
            None => return None,
        }
    }
    None
}
