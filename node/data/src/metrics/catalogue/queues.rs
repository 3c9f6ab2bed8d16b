//! Metrics of work queues.

use crate::metrics::metric::{Metric, counter, gauge};

pub const TASKS_TAKEN: Metric = counter(
    "zmesh_tasks_taken_total",
    &[],
    "Tasks and group messages from this node's clients that were committed, which means that the \
     queue's owner and replica have stored them.",
);
pub const TASKS_UNCOMMITTED: Metric = gauge(
    "zmesh_tasks_untaken",
    &[],
    "Tasks of this node's pushers that are not committed yet. A pusher with too many uncommitted \
     tasks has to wait.",
);
pub const TASKS_GIVEN: Metric = counter(
    "zmesh_tasks_given_total",
    &["attempt"],
    "Deliveries of tasks to workers, from queues that this node owns: first deliveries (first) \
     and redeliveries (again).",
);
pub const TASKS_ENDED: Metric = counter(
    "zmesh_tasks_ended_total",
    &["outcome"],
    "Tasks of this node's queues that have ended, by outcome: done, cancelled, set aside as a dead \
     letter (dead), dropped at `max-age` (too_old), or removed by an operator (purged). The metric \
     also counts dead letters that were dropped to make room (dead_dropped), dropped messages for \
     groups (unclaimed), and invalid or oversized messages from PUSH sockets (refused).",
);
pub const TASKS: Metric = gauge(
    "zmesh_tasks",
    &["state"],
    "Tasks of the queues that this node owns: waiting for a worker (ready) or for the end of their \
     delay (delayed), in flight (given), and dead letters (dead).",
);
pub const QUEUE_TASKS: Metric = gauge(
    "zmesh_queue_tasks",
    &["queue", "state"],
    "Tasks of each of the node's twenty busiest queues, by state. A group's queue is named \
     $group.NAME PREFIX, after the group and the prefix that it subscribes to.",
);
pub const WORKERS_BY_QUEUE: Metric = gauge(
    "zmesh_work_queue_workers",
    &["queue"],
    "Workers of each of the node's twenty busiest queues.",
);
pub const QUEUE_USAGE: Metric = gauge(
    "zmesh_work_queue_usage_ratio",
    &["queue"],
    "How full each of the node's twenty fullest work queues is, relative to the tightest of the \
     limits `tasks`, `size` and `tasks-budget`. At 1, the queue is full, and pushers have to wait.",
);
pub const GROUP_MESSAGES: Metric = gauge(
    "zmesh_group_messages",
    &[],
    "How many of the tasks that are waiting or in flight are messages of groups.",
);
pub const TASKS_UNATTENDED: Metric = gauge(
    "zmesh_tasks_unattended",
    &[],
    "Waiting tasks of queues that have no worker and are not paused.",
);
pub const JOBS_EXPIRED: Metric = counter(
    "zmesh_jobs_expired_total",
    &[],
    "Jobs that exceeded the `time-limit` of their queue while they reported progress.",
);
pub const QUEUES_STOPPED: Metric = gauge(
    "zmesh_work_queues_stopped",
    &["reason"],
    "Work queues of this node that an operator has paused (paused), or whose tasks all \
     fail (outage).",
);
pub const TASK_BYTES: Metric = gauge(
    "zmesh_tasks_bytes",
    &[],
    "Bytes of the tasks in this node's queues, plus 128 for each task.",
);
pub const QUEUES: Metric = gauge(
    "zmesh_work_queues",
    &["copy"],
    "Work queues that this node owns, by the state of their replica (complete, incomplete). \
     Without a complete replica, the tasks are lost if this node dies.",
);
pub const STRAY_QUEUES: Metric = gauge(
    "zmesh_stray_queues",
    &[],
    "Work queues of this node that have received only tasks with a single frame, and have never \
     had a worker. Many such queues indicate a PUSH socket that sends no queue name.",
);
pub const QUEUE_WORKERS: Metric = gauge(
    "zmesh_queue_workers",
    &[],
    "Clients of this node that are workers of a work queue.",
);
pub const QUEUES_USAGE: Metric = gauge(
    "zmesh_work_queues_usage_ratio",
    &[],
    "How full the node's fullest work queue is. You can read this metric without a password.",
);
pub const QUEUE_OLDEST: Metric = gauge(
    "zmesh_work_queue_oldest_task_seconds",
    &["queue"],
    "How long the oldest task of a queue has waited for a worker at this owner, for the twenty \
     queues with the longest times. The planned delay of a delayed task is not counted.",
);
pub const TASKS_OLDEST: Metric = gauge(
    "zmesh_tasks_oldest_seconds",
    &[],
    "How long the oldest task in any queue of this node has waited for a worker, or 0 if no task \
     waits. You can read this metric without a password.",
);
pub const TASK_OPEN_BYTES: Metric = gauge(
    "zmesh_tasks_open_bytes",
    &[],
    "Bytes of the tasks that count against `tasks-budget`: the committed ones, without \
     dead letters.",
);
pub const TASK_BUDGET: Metric = gauge(
    "zmesh_tasks_budget_bytes",
    &[],
    "The node's `tasks-budget`.",
);
pub const MOVE_LEFT: Metric = gauge(
    "zmesh_move_left_bytes",
    &[],
    "Bytes of tasks and last values that this node has yet to copy to a new owner or replica.",
);
pub const OLDEST: Metric = gauge(
    "zmesh_oldest_seconds",
    &["place"],
    "The age of the oldest item at a place, or 0: a published message that awaits its ack (ack), \
     a task in flight (job), a request at an endpoint that awaits its reply (request), a task \
     that keeps failing (retry), a message behind a failing one in a sticky group (sticky_topic), \
     or a message in a subscriber's buffer (subscriber). For uncommitted tasks (push), it is the \
     time since their queue's last commit.",
);
