//! All that time can do to a task: the timers of work queues and groups.
//!
//! # The tick
//!
//! While a node has queues, replicas or waiting clients, it runs a *check* every [`TICK`]. The
//! worker's node sends reports of progress, and the client's node repeats or ends inquiries. The
//! owner redelivers late tasks, ends delays, drops tasks that are too old, repeats hand-offs and
//! retires unused queues. So a timer fires up to one tick late. A queue in which nothing is due
//! *rests*: checks visit it only in turn, or when a delay in it ends.
//!
//! Waits for workers and for the copies of peers use `Awake` time, which stops while this node is
//! paused. Delays, ages and `time-limit` go on.
//!
//! # Times that users set
//!
//! A pusher can delay a task by up to 366 days, and a worker can name the delay of a retry. The
//! other times are keys of a `[[work-queue]]` rule:
//!
//! - `time` (30 s) starts when the owner gives a task to a worker, and again with each report about
//!   that task or an earlier task of the worker. The owner then redelivers the task. Only the
//!   worker's oldest task uses up one of its `attempts` (5), after which it is a dead letter. A
//!   task does not time out while it is in transit, or not yet written to a worker without acks.
//!   But an idle worker then takes over such unwritten tasks. A timeout costs no attempt while the
//!   worker's node is cut off.
//! - `time-limit` (none) starts with a job's first report of progress. The attempt then fails in
//!   spite of further reports. It also caps `time`.
//! - `retry-delay` (100 ms) starts when a worker fails a task, which is then ready again. It
//!   doubles with each failure, up to `max-retry-delay` (10 s, or 24 h if `retry-delay` is set).
//! - `outage` (1 h, or none if `attempts` is set) starts when many tasks fail and none is done.
//!   Until it ends, failures use up no attempts.
//! - `max-age` (none) starts when a task is first due. The owner then drops the task if it waits.
//! - `warn-after` (15 min): tasks that wait or only fail for this long cause a finding.
//! - `absence` (30 s) starts when a group loses its last member. The group then gets no new
//!   messages, and drops its backlog, after at least 30 s, unless [`GROUP_BACKLOG_LIFETIME`]
//!   applies.
//!
//! Time drops an acked task in three ways only: by `max-age`, in a group without members, and as a
//! dead letter of an unused queue whose slot is needed ([`DORMANT_AFTER_IF_MANY`]). Besides, a disk
//! that returns after the mesh has forgotten later finished ids sets its tasks aside as stale.
//!
//! # Timers of other parts
//!
//! - When gossip declares a node dead, its replicas take over its queues, and the owners redeliver
//!   the tasks of its workers, or reserve them for [`RECLAIM_TIMEOUT`].
//! - `AGREEMENT_TIMEOUT` in `mesh` (2 s) limits how long a new owner delivers nothing, while it
//!   waits for the members to agree on the ring. A node that was away waits without a limit.
//! - `KEY_LIFETIME` in `copies` (2 min) starts with an acked push. After it, a resend is a new
//!   task. Idempotency keys and finished ids are forgotten earlier if there are too many.
//! - The driver disconnects a worker that acks if it misses three pings, 2.5 s apart. Its tasks are
//!   then redelivered, whatever `time` says.
//! - In `edges`, the tasks of an edge's workers are redelivered after 30 s without an uplink.

use crate::mesh::Time;

// Ticks and steps

/// How often a node checks the timers of its queues.
pub(super) const TICK: Time = Time::from_millis(100);

/// How often the tick also does its less urgent work. It forgets old finished ids and idempotency
/// keys, times out uncommitted pushes, promotes leftover replicas of dead owners, and stops waiting
/// for hand-offs whose senders have fallen silent.
pub(super) const EXPIRY_EVERY: Time = Time::from_secs(1);

/// Work on many tasks is divided into steps. The next step starts this long after the start of the
/// previous step, so that the node serves clients and peers in between.
pub(super) const STEP_EVERY: Time = Time::from_millis(1);

// Pushes and cancellations

/// If a push that asks for an ack is still uncommitted after this time, the client gets a timeout
/// error. The task stays, and may still be committed.
pub(super) const PUSH_TIMEOUT: Time = Time::from_secs(30);

/// How long a node waits for an owner to cancel a task, or to tell the id of a pushed task, before
/// the client gets a timeout error. This is longer than a failover takes, but shorter than the
/// timeout of commands over HTTP.
pub(super) const INQUIRY_TIMEOUT: Time = Time::from_secs(10);

/// If a pusher's node is still in contact this long after the owner has acked its tasks, it surely
/// has the ack, because a silent node counts as cut off after half this time. It will then not
/// resend these tasks to another owner, so a later cut need not mark them as redelivered.
pub(super) const COMMIT_CONFIRMED_AFTER: Time = Time::from_secs(4);

/// How long an owner waits for the deferred tasks that it has asked for. Meanwhile, it holds the
/// later messages of their group back.
pub(super) const DEFERRED_RESEND_TIMEOUT: Time = Time::from_secs(5);

/// This long after a pusher's node has gone, the owner forgets which tasks it has received from
/// that node. If the node returns later, it resends its uncommitted tasks in a new session.
pub(super) const GONE_PUSHER_LIFETIME: Time = Time::from_secs(600);

// Tasks at workers

/// If a queue's task timeout (`time`) is below this, the owner asks the worker's node to ack the
/// receipt of each delivery at once. A task cannot time out before that ack, which is normally
/// delayed by a good part of a second.
pub(super) const SHORT_TASK_TIME: Time = Time::from_secs(1);

/// After a report of progress, a task does not time out for at least this long, even if the queue's
/// timeout (`time`) is shorter. If the worker's node is lost, the worker needs some seconds to
/// notice that and to report elsewhere.
///
/// The worker's node also waits this long after `time-limit` for the owner to end a job, before it
/// ends the job itself.
pub(super) const MIN_PROGRESS_TIMEOUT: Time = Time::from_secs(5);

/// How long a task on which a worker has reported progress stays reserved for that worker, after
/// the worker's connection or the queue's owner is lost. Then the task is redelivered. A worker
/// needs up to 4 s to notice a lost node, and reclaims the task with its next report. Its new node
/// searches for the task's owner for equally long.
pub(super) const RECLAIM_TIMEOUT: Time = Time::from_secs(15);

/// When a worker reports a task that it did not get over this connection, its node asks all owners
/// for the task. If none has found it after this time, the node asks again. The pause doubles each
/// time.
pub(super) const FIRST_SEARCH_PAUSE: Time = Time::from_millis(200);

/// The longest pause before a node asks all owners again for a task that a worker has reported, but
/// did not get over its current connection.
pub(super) const MAX_SEARCH_PAUSE: Time = Time::from_secs(1);

/// A worker's node batches reports of progress. After it has sent some to the owners, it waits for
/// a tenth of the queue's task timeout (`time`), but at most this long, before it sends more.
pub(super) const MAX_PROGRESS_INTERVAL: Time = Time::from_secs(1);

/// A task that is suspected of crashing workers should run alone. So the worker's node holds it
/// back for up to this long while the worker runs other tasks. Once the suspected task runs, later
/// tasks are held back in the same way. The wait doubles with each redelivery of the suspected
/// task.
pub(super) const FIRST_ISOLATION_WAIT: Time = Time::from_millis(250);

/// A worker's node holds a task back for at most this long so that a task suspected of crashing
/// workers can run alone. The held-back task then returns to its owner, for another worker.
pub(super) const MAX_ISOLATION_HOLD: Time = Time::from_secs(2);

// Failures and outages

/// If a failed task's retry delay is at least this long, its error text is replicated, so that
/// operators still see it after a failover. With a shorter delay, a new owner soon gets a new text
/// from the next attempt.
pub(super) const LONG_RETRY_DELAY: Time = Time::from_secs(10);

/// If many tasks fail in a row, the owner waits this long after the first failure before it assumes
/// an outage of the workers. A success may still come, because failures are reported sooner than
/// successes.
pub(super) const OUTAGE_BEGINS_AFTER: Time = Time::from_millis(200);

/// If no task of a queue fails for this long plus the queue's task timeout (`time`), the earlier
/// failures no longer count as evidence for an outage of the workers.
pub(super) const MAX_FAILURE_GAP: Time = Time::from_secs(300);

/// If the workers again fail all tasks within this time after a success has ended their outage, the
/// earlier outage continues. So the rule's `outage` time, for which failures use up no attempts,
/// does not restart.
pub(super) const OUTAGE_RELAPSE_WITHIN: Time = Time::from_secs(60);

/// In an outage, when the workers fail all tasks, retries are spread out so that each task is
/// retried once within this time. With many tasks it takes longer, because retries are at least
/// [`MIN_OUTAGE_SPACING`] apart.
pub(super) const OUTAGE_RETRY_ROUND: Time = Time::from_secs(10);

/// The least time between two retries while a queue's workers fail all tasks, so that a backlog
/// does not flood the workers.
pub(super) const MIN_OUTAGE_SPACING: Time = Time::from_millis(20);

/// The longest time between two retries while a queue's workers fail all tasks, so that the owner
/// soon notices when they work again.
pub(super) const MAX_OUTAGE_SPACING: Time = Time::from_secs(1);

/// A worker that fails tasks that others can do is shown to operators as broken for this long after
/// its last failure. The warning must expire, because without new tasks the worker cannot show that
/// it works again.
pub(super) const BROKEN_WORKER_REPORTED_FOR: Time = Time::from_secs(3600);

// Old tasks, ids and queues

/// How often the owner scans one more section of a queue for tasks older than `max-age`. Such tasks
/// at the front of the queue are dropped sooner: whenever a tick checks the queue.
pub(super) const MAX_AGE_SWEEP_EVERY: Time = Time::from_secs(1);

/// After a queue has dropped tasks that it had accepted, a finding warns of that for this long, so
/// that an alert has time to fire.
pub(super) const DROP_REPORTED_FOR: Time = Time::from_secs(600);

/// A queue forgets the ids of the finished tasks from one pushing node this long after it has last
/// finished a task from that node. A merge with an outdated copy can then bring these tasks back.
/// The ids of tasks from edges do not expire in this way.
pub(super) const FINISHED_ID_LIFETIME: Time = Time::from_secs(7 * 24 * 3600);

/// After a network partition, both copies of a queue can have the same expired idempotency key. The
/// two pushes count as duplicates if their times differ by less than this.
///
/// A client may reuse a key for a new task after `KEY_LIFETIME`. This limit is well below that,
/// because the compared times are off by the time that a copy was in transit.
pub(super) const SAME_MESSAGE_WITHIN: Time = Time::from_secs(60);

/// An offset that is added to the timestamps of idempotency keys, so that a key older than this
/// process does not get a negative timestamp. It equals the highest age of a key that the wire
/// format can express.
pub(super) const MESSAGE_ID_CLOCK_OFFSET: Time = Time::from_millis(u32::MAX as u64);

/// A queue without tasks and workers becomes dormant this long after its last use: users no longer
/// see it, and only its finished ids and idempotency keys stay.
pub(super) const DORMANT_AFTER: Time = Time::from_secs(600);

/// The shorter time after which an unused queue becomes dormant (hidden from users), while the node
/// has more than half of its maximum number of queues. If the node already refuses new queues, a
/// queue with only dead letters becomes dormant, too, and drops its dead letters.
pub(super) const DORMANT_AFTER_IF_MANY: Time = Time::from_secs(60);

// Groups without subscribers

/// A group has one queue for each subscribed topic prefix. This long after such a queue has lost
/// its last subscriber, its messages may move to another matching queue of the group, or be dropped
/// if other queues need the room. Drops also wait this long after a network partition, so that
/// subscribers can return.
pub(super) const GROUP_ABANDONED_AFTER: Time = Time::from_secs(30);

/// A group has one queue for each subscribed topic prefix. A queue that has no subscribers left and
/// only a short backlog moves its messages this often to the group's other matching queues. With a
/// long backlog, it does so every [`GROUP_ABANDONED_AFTER`].
pub(super) const GROUP_MOVE_EVERY: Time = Time::from_secs(1);

/// A group that has committed none of a node's messages for this long slows its publishers no more.
/// A slow sync or the takeover from a dead owner is shorter.
pub(super) const GROUP_STALLED_AFTER: Time = Time::from_secs(5);

/// A group counts as full for this long after its owner has said so, which it does on each tick.
pub(super) const GROUP_FULL_FOR: Time = Time::from_secs(1);

/// How long a group keeps its backlog after its last subscriber has gone, if its subscribers ack
/// their messages or are durable. A longer `absence` extends this.
pub(super) const GROUP_BACKLOG_LIFETIME: Time = Time::from_secs(24 * 3600);

/// For this long after a restart of all nodes or the restore of a backup, groups without
/// subscribers drop no messages, because their subscribers may still be starting.
pub(super) const GROUP_RETURN_TIMEOUT: Time = Time::from_secs(600);

// Hand-offs and replicas

/// The queueing delay that hand-offs and backfills aim for. If the ack of a piece takes longer than
/// this plus twice the fastest round trip, the window of unacked pieces shrinks. If the ack is
/// faster, the window grows.
pub(super) const WINDOW_TARGET_DELAY: Time = Time::from_millis(100);

/// A hand-off sends a task after the due ones if it is delayed for longer than this. One that is
/// due sooner keeps its place, because it would otherwise be late by the time of the whole move.
pub(super) const HANDOFF_DUE_WITHIN: Time = Time::from_secs(10);

/// If no piece of a hand-off was sent or acked for this long, the former owner repeats the unacked
/// pieces. The time doubles with each repetition, because the links may be slow.
pub(super) const HANDOFF_REPEAT_AFTER: Time = Time::from_secs(5);

/// The longest wait before the unacked pieces of a hand-off are resent. The wait starts at
/// [`HANDOFF_REPEAT_AFTER`], and doubles with each resend.
pub(super) const MAX_HANDOFF_REPEAT_AFTER: Time = Time::from_secs(80);

/// While a hand-off piece is unacked in a mesh with disks, the former owner asks the new owner this
/// often which tasks are finished, and drops those. The ack may be waiting for a full disk, which
/// gets room only when all copies have dropped the finished tasks.
pub(super) const HANDOFF_ASK_FINISHED_EVERY: Time = Time::from_secs(2);

/// If the new owner cannot ack a hand-off piece within this time, a disk may be full. The new owner
/// then requests further pieces whenever its workers run short of tasks. That keeps the workers
/// going, and only finishing tasks frees disk space.
pub(super) const HANDOFF_STALLED_AFTER: Time = Time::from_secs(1);

/// How often a hand-off that waits for room on a disk is announced again, so that the new owner
/// keeps asking for the tasks that its workers need.
pub(super) const HANDOFF_ANNOUNCE_EVERY: Time = Time::from_secs(2);

/// If a peer hands a queue off to this node, but this node's ring names that peer as the owner,
/// this node waits this long before it hands the queue back. The peer may have the newer ring, and
/// a needless hand-off would mark the tasks as redelivered. The same holds for the messages of a
/// group, if their publisher's node takes this node for the owner.
pub(super) const HANDOFF_RETURN_DELAY: Time = Time::from_secs(1);

/// If a former owner sends no piece for this long, the new owner delivers without waiting for the
/// rest of its hand-offs. Only the order of tasks is at stake, because possible duplicates are
/// marked as redelivered. If finished ids are still missing, it asks for them instead.
pub(super) const HANDOFF_SILENCE_TIMEOUT: Time = Time::from_secs(10);

/// In a merge of two copies of a queue, a task's remaining delays count as equal if they differ by
/// at most this. A received delay is too long by the time that it has spent in transit.
pub(super) const DELAY_TOLERANCE: Time = Time::from_secs(60);

/// If an owner that is considered dead has sent no change for this long, and no longer answers, the
/// replica's node takes over the tasks.
pub(super) const REPLICA_ORPHANED_AFTER: Time = Time::from_secs(2);

/// How often a node with parked tasks asks the owners of their queues which tasks are finished, so
/// that it can erase those from its disk.
pub(super) const PARKED_ASK_FINISHED_EVERY: Time = Time::from_secs(10);

/// For this long after a pause or a resume, the same command counts as a repetition of it.
pub(super) const COMMAND_REPEATED_WITHIN: Time = Time::from_secs(10);

/// This long after a node has become a witness of commands, it first asks the owners of paused
/// queues whether they are still paused.
pub(super) const FIRST_PAUSE_CHECK_AFTER: Time = Time::from_secs(10);

/// How often it asks again. It must learn of a missed resume within [`FINISHED_ID_LIFETIME`].
pub(super) const PAUSE_CHECK_EVERY: Time = Time::from_secs(600);

/// The subscriptions that a program makes at once reach their group's owner within this time.
pub(super) const SUBSCRIPTIONS_ARRIVE_WITHIN: Time = Time::from_millis(100);

/// A worker gets this long to end a job that has exceeded its `time-limit`. After that, operators
/// are told that it hangs.
pub(super) const ABORT_TIME: Time = Time::from_secs(60);
