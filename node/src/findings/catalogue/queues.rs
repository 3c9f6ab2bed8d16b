//! The findings about work queues and groups.

use crate::findings::Level::{Critical, Minor, Warning};
use crate::findings::{About, Kind};

/// The findings that explain why pushes to any queue are not committed. They hide [`PUSHES_WAIT`].
/// [`QUEUE_FULL`] also hides it, but only for the same queue.
pub(in crate::findings) const CAUSES_OF_WAITING_PUSHES: &str =
    "stray_queues|tasks_over_budget|acks_wait|disk_failing|link_down";
const PUSHES_EXPLAINED: &str = "on (job, cluster) zmesh_finding{finding=~\"\
    stray_queues|tasks_over_budget|acks_wait|disk_failing|link_down\"} > 0 \
    unless on (job, cluster, subject) (zmesh_finding{finding=\"queue_full\"} > 0 or \
    zmesh_finding_muted{finding=\"queue_full\"} > 0)";

pub const QUEUE_PAUSED: Kind = Kind::new("queue_paused", Warning, "workers")
    .about(About::Queue)
    .says(
        "A work queue is paused",
        "`zmesh queue resume QUEUE` ends that",
    )
    .ticket("ZmeshQueuePaused", 3600);
pub const QUEUE_OUTAGE: Kind = Kind::new("queue_outage", Critical, "workers")
    .about(About::Queue)
    .says(
        "All tasks of a work queue fail",
        "repair its workers before its `outage` ends, or pause the queue",
    )
    .pages("ZmeshQueueOutage", 60);
pub const QUEUE_FAILING: Kind = Kind::new("queue_failing", Warning, "workers")
    .about(About::Queue)
    .says(
        "The tasks of a work queue keep failing, and none is done",
        "`zmesh queue tasks QUEUE` shows why; repair the workers, or let them reject bad tasks",
    )
    .ticket("ZmeshQueueFailing", 60);
pub const WORKER_BROKEN: Kind = Kind::new("worker_broken", Warning, "workers")
    .about(About::Queue)
    .says(
        "A worker fails tasks that other workers then do",
        "repair or stop it: `zmesh check` names its program or address",
    )
    .ticket("ZmeshWorkerBroken", 120);
pub const TASK_STUCK: Kind = Kind::new("task_stuck", Warning, "workers")
    .about(About::Queue)
    .says(
        "A job hangs, or a failing message holds up its topic",
        "`zmesh check` names the worker or the message, and the remedy",
    )
    .ticket("ZmeshWorkStuck", 60);
pub const TASK_FAILING: Kind = Kind::new("task_failing", Minor, "workers")
    .about(About::Queue)
    .says(
        "A task keeps failing, while others are done",
        "repair the workers, or let them reject the task, or cancel it",
    )
    .ticket("ZmeshWorkStuck", 3600);
pub const PUSHES_WAIT: Kind = Kind::new("pushes_wait", Warning, "workers")
    .about(About::Queue)
    .says(
        "A work queue commits none of the tasks that a node has for it",
        "check the logs, disks and links of its owner and replica: `zmesh queue` names them",
    )
    .ticket("ZmeshWorkStuck", 60)
    .unless(PUSHES_EXPLAINED);
pub const CONSUMER_RESTARTING: Kind = Kind::new("consumer_restarting", Minor, "workers")
    .about(About::Queue)
    .says(
        "A program without acks keeps taking from a backlog and ending",
        "if it crashes at its start, stop it until it is repaired",
    )
    .ticket("ZmeshConsumerRestarting", 0);
pub const QUEUE_WITHOUT_WORKERS: Kind = Kind::new("queue_without_workers", Warning, "workers")
    .about(About::Queue)
    .says(
        "Tasks wait in a work queue without workers",
        "start its workers, or correct the queue's name; for a worker from cron, set `warn-after`",
    )
    .ticket("ZmeshTasksUnattended", 60);
pub const GROUP_EXPIRED: Kind = Kind::new("group_expired", Warning, "workers")
    .about(About::Queue)
    .says(
        "A group misses messages, because its consumers have stayed away",
        "start a consumer and raise `absence`, or end the group with `zmesh queue delete QUEUE`",
    )
    .ticket("ZmeshGroupExpired", 0);
pub const GROUP_OVERRUN: Kind = Kind::new("group_overrun", Warning, "drops")
    .about(About::Queue)
    .says(
        "Messages for a group were dropped, because it was full or too slow",
        "start more consumers if it is full; otherwise publish with acks or through an XPUB socket",
    )
    .ticket("ZmeshGroupOverrun", 0);
pub const QUEUE_WITHOUT_REPLICA: Kind = Kind::new("queue_without_replica", Warning, "copies")
    .about(About::Queue)
    .says(
        "A work queue has no complete replica",
        "check the link to the replica's node, and stop the owner only with a drain",
    )
    .ticket("ZmeshQueueWithoutCopy", 0);
pub const QUEUE_FULL: Kind = Kind::new("queue_full", Warning, "workers")
    .about(About::Queue)
    .says(
        "A work queue is full",
        "start more workers or restart hung ones, or raise its `tasks`, `size` or tasks-budget",
    )
    .ticket("ZmeshQueueFillingUp", 300);
pub const QUEUE_BEHIND: Kind = Kind::new("queue_behind", Minor, "workers")
    .about(About::Queue)
    .says(
        "Tasks wait too long for a free worker",
        "start more workers or restart hung ones, or raise `warn-after` of the queue",
    )
    .ticket("ZmeshQueueBehind", 60);
pub const STRAY_QUEUES: Kind = Kind::new("stray_queues", Warning, "workers")
    .about(About::Mesh)
    .says(
        "A PUSH socket probably sends no queue name",
        "add an [[endpoint]] with socket = \"PUSH\" and a queue, and connect the program to it",
    )
    .ticket("ZmeshStrayQueues", 60);
pub const DEAD_LETTERS: Kind = Kind::new("dead_letters", Minor, "dead_letters")
    .about(About::Queue)
    .says(
        "A work queue has dead letters",
        "read them with `zmesh queue dead QUEUE`, and retry or discard them",
    )
    .ticket("ZmeshDeadLetters", 3600);
pub const DEAD_LETTERS_DROPPED: Kind = Kind::new("dead_letters_dropped", Warning, "dead_tasks")
    .about(About::Queue)
    .says(
        "Dead letters were dropped to make room for new tasks",
        "repair the workers and run `zmesh queue retry QUEUE`, or save the other dead letters",
    )
    .ticket("ZmeshDeadLettersDropped", 0);
pub const TASKS_TOO_OLD: Kind = Kind::new("tasks_too_old", Minor, "workers")
    .about(About::Queue)
    .says(
        "Tasks were dropped because of their age",
        "start more workers, or raise `max-age` of the queue",
    )
    .ticket("ZmeshTasksTooOld", 0);
pub const TASKS_DIED: Kind = Kind::new("tasks_died", Warning, "dead_tasks")
    .about(About::Mesh)
    .says(
        "Tasks have become dead letters",
        "`zmesh queue dead QUEUE` shows why they failed",
    )
    .in_promql("ZmeshTasksDead");
pub const TASKS_OVER_BUDGET: Kind = Kind::new("tasks_over_budget", Warning, "copies")
    .says(
        "The tasks of a node exceed their budget",
        "raise tasks-budget, or add workers or a node",
    )
    .ticket("ZmeshTasksOverBudget", 300);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_causes_hide_the_finding_and_the_alert_for_waiting_pushes() {
        assert!(PUSHES_EXPLAINED.contains(&format!("\"{CAUSES_OF_WAITING_PUSHES}\"")));
        for cause in CAUSES_OF_WAITING_PUSHES.split('|') {
            assert!(
                crate::findings::catalogue::named(cause).is_some(),
                "{cause}"
            );
        }
    }
}
