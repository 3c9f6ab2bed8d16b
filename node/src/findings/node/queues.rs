//! The findings about the work queues that a node owns.

use zmesh_core::queues::DropReason;

use crate::findings::catalogue::*;
use crate::findings::words::{bytes, counted, duration, some_of, tasks, thousands};
use crate::findings::{Facts, Finding, QueueDrops};
use crate::report::current::{BlockedTopic, Queue, Worker};

/// How long a new replica may take to complete after a node has joined or left. A large replica may
/// take longer while it makes progress.
const REPLICATION_SECONDS: f64 = 60.0;

/// With this many stray queues in the mesh, a program probably creates a queue with each message. A
/// node estimates the total by assuming that each owner has as many as itself.
const MANY_STRAY_QUEUES: u64 = 100;

const START_CONSUMER: &str = "start a consumer: a group loses messages when it is full or its \
                            `absence` ends. `zmesh queue delete QUEUE` ends an unused group";

/// The findings about this node's work queues and groups.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let overview = facts.overview;
    let mut found = Vec::new();
    let stray = overview.tasks.stray_queues;
    let has_many = stray * u64::from(overview.node.view_size.clamp(1, 10)) >= MANY_STRAY_QUEUES;
    // Skip stray queues if there are many. Their names are payloads, and their findings would hide
    // the others.
    for queue in facts.queues.iter().filter(|it| !(has_many && it.stray)) {
        let is_outbox = is_outbox(facts, queue);
        found.extend(delivery_finding(queue, is_outbox));
        if !is_outbox {
            found.extend(failing_queue(queue));
        }
        found.extend(broken_workers(queue));
        if !is_outbox {
            found.extend(stuck_task(queue).or_else(|| failing_task(queue)));
        }
        found.extend(content_findings(facts, queue));
    }

    for (queue, waited) in &facts.local.waiting_pushes {
        let node = facts.name();
        let time = duration(waited.as_secs_f64());
        let text = format!("{queue} has committed none of the tasks from {node} for {time}");
        found.push(PUSHES_WAIT.found(queue, text));
    }

    let refused = facts.local.refused_queues.iter();
    found.extend(refused.map(|queue| without_slot(name, queue)));
    found.extend(facts.local.drops.iter().map(drop_finding));
    found.extend(facts.local.expired_groups.iter().map(|name| {
        let text = format!("{name} misses messages: no consumer has returned in time");
        GROUP_EXPIRED.found(name, text)
    }));
    found.extend(facts.local.early_ends.iter().map(|(queue, count)| {
        let text = format!(
            "{count} short connections to {name} have taken from the backlog of {queue}: what \
             their program had not read is lost"
        );
        CONSUMER_RESTARTING.found(queue, text)
    }));

    if has_many {
        let text = format!(
            "{} queues have only got tasks of one frame at {name}, and never a worker: a PUSH \
             socket probably sends no queue name",
            thousands(stray)
        );
        found.push(STRAY_QUEUES.found("stray queues", text));
    }

    let size = overview.tasks_bytes;
    if let Some(limit) = overview.tasks_limit_bytes.filter(|it| size > *it) {
        let size = bytes(size);
        let limit = bytes(limit);
        let text = format!("{name} has {size} of tasks, and a tasks-budget of {limit}");
        found.push(TASKS_OVER_BUDGET.found(name, text));
    }
    found
}

/// Whether the tasks of a queue go to a hub.
fn is_outbox(facts: Facts, queue: &Queue) -> bool {
    let is_local = |prefix: &String| queue.name.starts_with(prefix);
    let uplink = facts.overview.uplink.as_ref();
    !queue.name.starts_with("$group.") && uplink.is_some_and(|it| !it.local.iter().any(is_local))
}

/// Why a queue's tasks wait: it is paused, has an outage, has no workers, or is behind.
fn delivery_finding(queue: &Queue, is_outbox: bool) -> Option<Finding> {
    let name = &queue.name;
    // After its node's restart, a busy worker registers again only when its job has ended.
    let has_workers = queue.staff.workers > 0 || queue.longest_job.is_some();
    Some(if queue.paused {
        QUEUE_PAUSED.found(name, format!("queue {name} is paused"))
    } else if is_outbox || queue.moving_away {
        return None;
    } else if let Some(seconds) = queue.outage_for_seconds {
        let text = format!("all tasks of {name} have failed for {}", duration(seconds));
        QUEUE_OUTAGE.found(name, text)
    } else if queue.ready > 0 && !has_workers {
        // With `warn-after` set, the operator expects such a wait, for example for a worker that
        // cron starts.
        if queue.warn_after_seconds.is_some() && !queue.behind {
            return None;
        }
        let tasks = tasks(queue.ready, "waits", "wait");
        let text = format!("{tasks} in {name}, which has no workers");
        let finding = QUEUE_WITHOUT_WORKERS.found(name, text);
        if name.starts_with("$group.") {
            finding.advise(START_CONSUMER)
        } else {
            finding
        }
    } else {
        let seconds = queue.oldest_seconds.filter(|_| queue.behind)?;
        let text = format!(
            "the oldest task in {name} has waited for {}, and {}",
            duration(seconds),
            tasks(queue.ready, "waits", "wait")
        );
        let finding = QUEUE_BEHIND.found(name, text);
        // More workers would not help a topic that waits for a failing message.
        match queue
            .blocked_topic
            .as_ref()
            .filter(|it| it.seconds >= seconds)
        {
            Some(blocked) => finding.advise(unblock(name, blocked)),
            None => finding,
        }
    })
}

/// The finding for an overdue job, or else for a topic that has waited too long behind one message.
fn stuck_task(queue: &Queue) -> Option<Finding> {
    let name = &queue.name;
    if let Some(job) = queue.longest_job.as_ref().filter(|it| it.overdue) {
        let Worker { id, node, .. } = &job.worker;
        let time = duration(job.seconds);
        let text = format!(
            "worker {id} at {node} has had task {} of {name} for {time}",
            job.id
        );
        let remedy = format!(
            "kill the worker if its job hangs: SIGTERM waits for the job. If this task always \
             hangs, pause the queue first, and resume it once `zmesh queue cancel '{name}' {}` \
             has removed the task. To permit long jobs, set `time-limit` in the queue's rule",
            job.id
        );
        return Some(
            TASK_STUCK
                .found(name, text)
                .advise(remedy)
                .concerning(node, *id),
        );
    }

    // These states explain why the message makes no progress.
    let is_explained = queue.paused || queue.outage_for_seconds.is_some();
    let blocked = queue
        .blocked_topic
        .as_ref()
        .filter(|it| it.overdue && !is_explained)?;
    let BlockedTopic { id, topic, .. } = blocked;
    let time = duration(blocked.seconds);
    let mut text = format!("topic {topic} of {name} has waited for {time} behind message {id}");
    if !blocked.reason.is_empty() {
        text += &format!(", which has failed ({})", blocked.reason);
    }
    Some(TASK_STUCK.found(name, text).advise(unblock(name, blocked)))
}

fn failing_task(queue: &Queue) -> Option<Finding> {
    // These states have findings of their own.
    let is_explained =
        queue.paused || queue.outage_for_seconds.is_some() || queue.failing_for_seconds.is_some();
    let task = queue
        .failing_task
        .as_ref()
        .filter(|it| it.overdue && !is_explained)?;
    let name = &queue.name;
    let id = &task.id;
    let time = duration(task.seconds);
    let mut text = format!("task {id} of {name} has kept failing for {time}");
    if !task.reason.is_empty() {
        text += &format!(" ({})", task.reason);
    }

    let remedy = format!(
        "repair the workers and run `zmesh queue retry '{name}' {id}`, or let them reject the \
         task, or remove it with `zmesh queue cancel '{name}' {id}`"
    );
    Some(TASK_FAILING.found(name, text).advise(remedy))
}

fn unblock(queue: &str, blocked: &BlockedTopic) -> String {
    let id = &blocked.id;
    format!(
        "repair the consumer and run `zmesh queue retry '{queue}' {id}`, or let it reject the \
         message, or remove the message with `zmesh queue cancel '{queue}' {id}`"
    )
}

fn failing_queue(queue: &Queue) -> Option<Finding> {
    if queue.paused || queue.outage_for_seconds.is_some() {
        return None;
    }
    let name = &queue.name;
    let time = duration(queue.failing_for_seconds?);
    let mut text = format!("the tasks of {name} have only failed for {time}");
    if !queue.failing_reason.is_empty() {
        text += &format!(" ({})", queue.failing_reason);
    }
    Some(QUEUE_FAILING.found(name, text))
}

fn without_slot(node: &str, queue: &str) -> Finding {
    let text = format!("queue {queue} takes no tasks, because {node} has too many queues");
    let remedy = "remove unused queues with `zmesh queue delete QUEUE`, or add a node";
    QUEUE_FULL.found(queue, text).advise(remedy)
}

fn broken_workers(queue: &Queue) -> Option<Finding> {
    let name = &queue.name;
    let broken = &queue.broken_workers;
    let named = broken
        .iter()
        .map(|it| format!("({} at {})", it.id, it.node));
    let named = some_of(&Vec::from_iter(named));
    let text = match broken.len() {
        0 => return None,
        1 => format!("worker {named} fails all its tasks of {name}, which others then do"),
        _ => format!("workers {named} fail all their tasks of {name}, which others then do"),
    };
    let finding = WORKER_BROKEN.found(name, text);
    Some(match &broken[..] {
        [only] => finding.concerning(&only.node, only.id),
        _ => finding,
    })
}

fn drop_finding(drops: &QueueDrops) -> Finding {
    let QueueDrops {
        queue: name,
        why,
        count,
    } = drops;
    match why {
        DropReason::NoRoom => {
            let letters = counted(*count, "dead letter");
            let text = format!("{name} has dropped {letters} to make room for new tasks");
            DEAD_LETTERS_DROPPED.found(name, text)
        }
        DropReason::TooOld => {
            let tasks = counted(*count, "task");
            TASKS_TOO_OLD.found(name, format!("{name} has dropped {tasks} at their max-age"))
        }
        DropReason::GroupBehind => {
            let messages = counted(*count, "message");
            let text = format!("{name} has missed {messages}, because it was full or too slow");
            GROUP_OVERRUN.found(name, text)
        }
    }
}

/// The findings for a queue that lacks a complete replica, is full, or has dead letters.
fn content_findings(facts: Facts, queue: &Queue) -> impl Iterator<Item = Finding> {
    let name = &queue.name;
    let late = queue
        .uncopied_for_seconds
        .filter(|_| !facts.is_move_advancing());
    let late = late.filter(|it| *it >= REPLICATION_SECONDS).map(|seconds| {
        let text = format!(
            "queue {name} has had no complete replica for {}: its tasks are only at {}",
            duration(seconds),
            queue.owner
        );
        QUEUE_WITHOUT_REPLICA.found(name, text)
    });

    let full = queue.full.then(|| {
        let effect = if name.starts_with("$group.") {
            "messages for it are dropped".into()
        } else if queue.untaken == 0 {
            "its pushers wait".into()
        } else {
            let tasks = counted(queue.untaken, "more task");
            format!("its pushers wait, with {tasks}")
        };
        QUEUE_FULL.found(name, format!("queue {name} is full, so {effect}"))
    });

    let dead = (queue.dead > 0).then(|| {
        let letters = counted(queue.dead, "dead letter");
        DEAD_LETTERS.found(name, format!("{letters} in {name}"))
    });
    [late, full, dead].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::{Level, Local};

    fn found(queues: &[Queue], local: &Local) -> Vec<Finding> {
        findings(Facts {
            overview: &Default::default(),
            members: &[],
            differences: &[],
            edges: &Default::default(),
            queues,
            local,
        })
    }

    #[test]
    fn tasks_may_wait_without_workers_only_for_a_warn_after_that_is_set() {
        let count = |(warn_after_seconds, behind)| {
            let queue = Queue {
                ready: 1,
                warn_after_seconds,
                behind,
                ..Queue::default()
            };
            found(&[queue], &Local::default()).len()
        };
        let queues = [(None, false), (Some(9.0), false), (Some(9.0), true)];
        assert_eq!(queues.map(count), [1, 0, 1]);
    }

    #[test]
    fn a_queue_that_moves_away_does_not_lack_workers() {
        let count = |moving_away| {
            let queue = Queue {
                ready: 1,
                moving_away,
                ..Queue::default()
            };
            found(&[queue], &Local::default()).len()
        };
        assert_eq!([false, true].map(count), [1, 0]);
    }

    #[test]
    fn a_queue_that_refuses_pushes_is_a_warning() {
        let full = Queue {
            full: true,
            ..Queue::default()
        };
        let local = Local {
            refused_queues: vec!["new".into()],
            ..Local::default()
        };
        let levels = found(&[full], &local).into_iter().map(|it| it.level);
        assert_eq!(Vec::from_iter(levels), [Level::Warning; 2]);
    }
}
