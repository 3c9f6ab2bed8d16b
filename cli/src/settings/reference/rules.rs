//! Describes the tables of rules for topics, subscriber queues, services and work queues.

use std::time::Duration;

use zmesh_core::queues::Limits;
use zmesh_core::settings::{MAX_RETRY_DELAY, OUTAGE, RETRY_DELAY, WARN_AFTER};
use zmesh_node::settings::{MAX_TASK_TIME, ServiceRule, TopicRule, WorkQueueRule};

use super::{Key, NONE, Table, code, key};
use crate::settings::named::Named;
use crate::settings::{editions, rules, topics, units};

pub(super) fn table(name: &str) -> Option<Table> {
    Some(match name {
        topics::NAME => topic_table(),
        rules::NAME => subscriber_queue_table(),
        ServiceRule::NAME => service_table(),
        WorkQueueRule::NAME => work_queue_table(),
        _ => return None,
    })
}

fn topic_table() -> Table {
    let rule = TopicRule::new("");
    let keys = vec![
        key(
            "prefix",
            "required",
            "Prefix of the topics. An empty prefix matches all topics.",
        ),
        key(
            "order",
            code(rule.order.name()),
            "With `publisher`, the messages of each publisher stay in order. With `topic`, all \
             subscribers also receive the messages of several publishers in [one \
             order](publish-subscribe.md).",
        ),
        key(
            "keep",
            code(rule.keep),
            "Number of [last values](last-values.md) that the mesh keeps for each topic. If a \
             topic keeps last values, all subscribers receive its messages in the same order.",
        ),
        key(
            "keep-for",
            rule.keep_for.map_or(NONE.into(), time),
            "The values of a topic expire after this time without a new message. Needs `keep`.",
        ),
        key(
            "when-full",
            code(if rule.is_protected { "refuse" } else { "evict" }),
            "What happens when `kept-size` is used up: `evict` removes the topics that have been \
             silent longest, and `refuse` keeps the stored values of this rule and refuses new \
             values. Needs `keep`.",
        ),
        key(
            "notify-expiry",
            code(rule.notifies_expiry),
            "With `true`, subscribers are notified when a value expires, as if it had been \
             deleted. Needs `keep-for`.",
        ),
        key(
            "feed",
            code(rule.is_feed),
            "With `true`, the stored messages are a [feed](following.md#feeds): subscribers get \
             only new messages, and the oldest ones go first when memory is short. Needs `keep`.",
        ),
    ];
    Table {
        title: "Topics",
        in_file: &["prefix = \"STATE.\"", "keep = 1", "keep-for = \"1h\""],
        in_flag: "STATE.=keep=1:keep-for=1h",
        flag_details: "The value of `order` follows the prefix directly: `--topic CHAT.=topic` \
                       sets `order = 'topic'` for the prefix `CHAT.`. Separate several rules with \
                       commas.",
        accepted: topics::KEYS.into(),
        keys,
    }
}

fn subscriber_queue_table() -> Table {
    let keys = vec![
        key(
            "prefix",
            "required",
            "Prefix of the topics. It cannot be empty.",
        ),
        key(
            "policy",
            "required",
            "What happens when the space is full, as with `queue-policy`.",
        ),
        key(
            "size",
            code("queue-size"),
            "Maximum bytes of these topics that are queued for one subscriber. Messages on other \
             topics do not count toward this size.",
        ),
    ];
    Table {
        title: "Subscriber queues",
        in_file: &[
            "prefix = \"STOCK.\"",
            "policy = \"drop-oldest\"",
            "size = \"1MiB\"",
        ],
        in_flag: "STOCK.=drop-oldest:1MiB",
        flag_details: "Separate several rules with commas.",
        accepted: rules::KEYS.into(),
        keys,
    }
}

fn service_table() -> Table {
    let rule = ServiceRule::named("");
    let keys = vec![
        key("name", "", "Exact name of the service."),
        key(
            "prefix",
            "",
            "Instead of `name`: all services whose names begin with this prefix.",
        ),
        key(
            "deadline",
            time(rule.deadline),
            "Time until a request without a reply fails with `timeout`.",
        ),
        key(
            "max-deadline",
            rule.max_deadline.map_or(code("deadline"), time),
            "Longest deadline that a requester can choose. It must not be shorter than `deadline`. \
             A request that asks for more time gets `bad_request`. When a request crosses between \
             an edge and its hub, the receiving side does not refuse a longer deadline, but \
             shortens it to its own `max-deadline`.",
        ),
        key(
            "in-flight",
            code(rule.in_flight),
            "Maximum number of unanswered requests to the service, in the whole mesh. Further \
             requests fail with `busy`. If this is set, all requests pass through the \
             service's owner, even if a worker is at the requester's node.",
        ),
        key(
            "idempotent",
            code(rule.idempotent),
            "Set it to `true` if a request can safely run twice. If the worker or the service's \
             owner is lost, the mesh then retries the request until the deadline. It is \
             never inherited.",
        ),
        key(
            "breaker",
            code(rule.breaker),
            "Circuit breaker: after this many `timeout` and `worker_lost` errors in a row, \
             requests at this node fail with `busy` at once. The node still lets an occasional \
             request through to test the service. The first reply or `$zmesh.fail-request` from a \
             worker lets all requests pass again. The value 0 turns the breaker off.",
        ),
        key(
            "rep-port",
            rule.rep_port.map_or(NONE.into(), code),
            "Port of the node for [REP sockets](from-plain-zeromq.md) that serve the service. With \
             0, the node chooses a free port and logs it. Needs `name`.",
        ),
    ];
    Table {
        title: "Services",
        in_file: &[
            "name = \"prices\"",
            "deadline = \"2s\"",
            "idempotent = true",
        ],
        in_flag: "prices:deadline=2s:idempotent=true",
        flag_details: "For all services whose names begin with `risk.`, write \
                       `--service prefix=risk.:deadline=2s`. Separate several rules with commas.",
        accepted: [ServiceRule::SUBJECTS, ServiceRule::KEYS].concat(),
        keys,
    }
}

fn work_queue_table() -> Table {
    let rule = WorkQueueRule::named("");
    let limits = Limits::default();
    let bytes = rule.bytes.unwrap_or(limits.queue_bytes);
    let mut keys = vec![
        key("name", "", "Exact name of the queue."),
        key(
            "prefix",
            "",
            "Instead of `name`: all queues whose names begin with this prefix.",
        ),
        key("group", "", "Instead of `name`: the queues of this group."),
        key(
            "group-prefix",
            "",
            "Instead of `name`: all groups with this prefix. A `prefix` rule never matches groups.",
        ),
        key(
            "tasks",
            code(rule.tasks.unwrap_or(limits.queue_tasks)),
            "Maximum number of tasks in the queue, not counting dead letters. When the queue is \
             full, pushers wait.",
        ),
        key(
            "size",
            code(units::show_size(bytes as u64)),
            "Maximum total size of the tasks in the queue.",
        ),
        key(
            "max-age",
            rule.jobs.max_age.map_or(NONE.into(), time),
            "A waiting task is dropped at this age. It is never inherited.",
        ),
        key(
            "warn-after",
            time(WARN_AFTER),
            "The mesh [reports a problem](monitoring.md#alerts-for-work-queues) when a task has \
             waited this long for a free worker, or has kept failing for this long. The delay of a \
             delayed task does not count as waiting. If this is set, a queue without workers \
             is also reported only after this time.",
        ),
        key(
            "absence",
            time(editions::ABSENCE),
            "How long a group without consumers keeps collecting messages. Needs `group` or \
             `group-prefix`. For consumers that do not ack, only a rule with `group` changes it.",
        ),
        key(
            "pull-port",
            rule.pull_port.map_or(NONE.into(), code),
            "Port of the node for [PULL sockets](from-plain-zeromq.md) of the queue. With 0, the \
             node chooses a free port and logs it. Needs `name`.",
        ),
    ];

    let subjects = WorkQueueRule::SUBJECTS.len();
    keys.splice(subjects..subjects, retry_keys(&rule));
    Table {
        title: "Work queues",
        in_file: &["name = \"thumbs\"", "time = \"2m\""],
        in_flag: "thumbs:time=2m",
        flag_details: "For all queues whose names begin with `img.`, write \
                       `--work-queue prefix=img.:time=2m`. For a group, write `--work-queue \
                       group=billing:time=2m`. Separate several rules with commas.",
        accepted: [WorkQueueRule::SUBJECTS, WorkQueueRule::KEYS].concat(),
        keys,
    }
}

/// The keys for tasks that fail.
fn retry_keys(rule: &WorkQueueRule) -> [Key; 6] {
    let usual = time(MAX_RETRY_DELAY);
    let longest = time(MAX_TASK_TIME);
    [
        key(
            "time",
            time(rule.time),
            "A task that is not done within this time is redelivered to another worker. A task \
             does not time out while it is still on its way over a slow link.",
        ),
        key(
            "time-limit",
            rule.jobs.time_limit.map_or(NONE.into(), time),
            "An attempt fails after this time, even if the worker reports progress.",
        ),
        key(
            "attempts",
            code(rule.attempts),
            "After this many failures, a task becomes a dead letter.",
        ),
        key(
            "retry-delay",
            time(RETRY_DELAY),
            "Delay after the first failure. The delay doubles with each further failure.",
        ),
        key(
            "max-retry-delay",
            format!("{usual}, or {longest} if `retry-delay` is set"),
            "The longest delay between two attempts. It must not be shorter than `retry-delay`.",
        ),
        key(
            "outage",
            time(OUTAGE),
            "When [every task fails](failing-jobs.md#when-every-task-fails), for example because a \
             database is down, the queue stops counting failures toward `attempts`, for at most \
             this time.",
        ),
    ]
}

fn time(time: Duration) -> String {
    code(units::show_duration(time))
}
