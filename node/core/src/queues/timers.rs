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
//!   waits for the members to agree on the ring.
//! - `KEY_LIFETIME` in `copies` (2 min) starts with an acked push. After it, a resend is a new
//!   task. Idempotency keys and finished ids are forgotten earlier if there are too many.
//! - The driver disconnects a worker that acks if it misses three pings, 2.5 s apart. Its tasks are
//!   then redelivered, whatever `time` says.
//! - In `edges`, the tasks of an edge's workers are redelivered after 30 s without an uplink.

use crate::mesh::Time;

// Ticks and steps

/// The time from one check of the queues to the next.
pub(super) const TICK: Time = Time::from_millis(100);

/// How often the tick also does its slower work: it forgets old ids, answers late pushes, promotes
/// orphaned replicas, and stops waiting for silent hand-offs.
pub(super) const EXPIRY_EVERY: Time = Time::from_secs(1);

/// Work on many tasks is divided into steps. The next step starts this long after the start of the
/// previous step, so that the node serves clients and peers in between.
pub(super) const STEP_EVERY: Time = Time::from_millis(1);

// Pushes and cancellations

/// If a push that asks for an ack is still uncommitted after this time, the client gets a timeout
/// error. The task stays, and may still be committed.
pub(super) const PUSH_TIMEOUT: Time = Time::from_secs(30);

/// How long a node waits for an owner to cancel a task, or to name the id of a pushed task, before
/// the client gets a timeout error. This outlasts a failover, but not the timeout of commands over
/// HTTP.
pub(super) const INQUIRY_TIMEOUT: Time = Time::from_secs(10);

/// If the pusher's node is still in contact this long after the owner has acked tasks, it surely
/// has the ack. A later cut then does not mark these tasks as redelivered. A silent node counts as
/// cut off after half this time.
pub(super) const COMMIT_CONFIRMED_AFTER: Time = Time::from_secs(4);

/// This long after a pusher's node has gone, the owner forgets which tasks it has received from
/// that node. If the node returns later, it resends its uncommitted tasks in a new session.
pub(super) const GONE_PUSHER_LIFETIME: Time = Time::from_secs(600);

// Tasks at workers

/// If a queue's `time` is below this, the owner asks the worker's node to ack each delivery at
/// once. A task cannot time out before that ack, which otherwise takes a good part of a second.
pub(super) const SHORT_TASK_TIME: Time = Time::from_secs(1);

/// After a report of progress, a task does not time out for at least this long, even if its queue
/// has a shorter `time`. A worker needs some seconds to notice that its node's host is lost. The
/// worker's node also waits this long beyond `time-limit` before it ends a job without the owner.
pub(super) const MIN_PROGRESS_TIMEOUT: Time = Time::from_secs(5);

/// When a task with reports of progress loses its worker or its owner, the worker has this long to
/// ask for it back before it is redelivered. A worker needs up to 4 s to notice a lost host, and
/// must then send its next report. The worker's new node searches for the task for equally long.
pub(super) const RECLAIM_TIMEOUT: Time = Time::from_secs(15);

/// When a worker reports a task that it did not get over this connection, its node asks all owners
/// for the task. If none has found it after this time, the node asks again. The pause doubles each
/// time.
pub(super) const FIRST_SEARCH_PAUSE: Time = Time::from_millis(200);

/// The longest pause between two searches for a reported task: see [`FIRST_SEARCH_PAUSE`].
pub(super) const MAX_SEARCH_PAUSE: Time = Time::from_secs(1);

/// After a node has sent a worker's progress to the owners, it collects further reports for a tenth
/// of the queue's `time`, but at most for this long.
pub(super) const MAX_PROGRESS_INTERVAL: Time = Time::from_secs(1);

/// A suspect is a task with which a worker has crashed, so it should run alone. The worker's node
/// holds it back for up to this long while other tasks run, and then holds later tasks back behind
/// the suspect. The wait doubles with each redelivery.
pub(super) const FIRST_ISOLATION_WAIT: Time = Time::from_millis(250);

/// A worker's node holds a task back for at most this long so that a task suspected of crashing
/// workers can run alone. The held-back task then returns to its owner, for another worker.
pub(super) const MAX_ISOLATION_HOLD: Time = Time::from_secs(2);

// Failures and outages

/// If a failed task waits at least this long, the replica gets the reason of the failure, too.
/// After a shorter delay, a new owner would soon see the next attempt itself.
pub(super) const LONG_RETRY_DELAY: Time = Time::from_secs(10);

/// An outage begins if many tasks fail in a row, and none is done within this time of the first
/// failure. The owner waits because reports of failures overtake reports of successes.
pub(super) const OUTAGE_BEGINS_AFTER: Time = Time::from_millis(200);

/// If no task fails for this time plus the queue's `time`, the earlier failures no longer count
/// towards an outage.
pub(super) const MAX_FAILURE_GAP: Time = Time::from_secs(300);

/// If a new outage begins within this time after a success has ended the previous outage, both
/// share one time limit.
pub(super) const OUTAGE_RELAPSE_WITHIN: Time = Time::from_secs(60);

/// In an outage, failed tasks are retried one by one. Each task gets a turn within this time, as
/// far as [`MIN_OUTAGE_SPACING`] allows.
pub(super) const OUTAGE_RETRY_ROUND: Time = Time::from_secs(10);

/// The least time between two retries in an outage, so that a backlog does not flood the workers.
pub(super) const MIN_OUTAGE_SPACING: Time = Time::from_millis(20);

/// The longest time between two retries in an outage, so that the owner soon notices a repair.
pub(super) const MAX_OUTAGE_SPACING: Time = Time::from_secs(1);

/// A worker is reported as broken for this long after its last failure. The report must end by
/// itself, because without new tasks the worker cannot show its repair.
pub(super) const BROKEN_WORKER_REPORTED_FOR: Time = Time::from_secs(3600);

// Old tasks, ids and queues

/// How often the owner searches the next part of a queue for tasks beyond `max-age`. Old tasks at
/// the front are dropped at each visit of the queue.
pub(super) const MAX_AGE_SWEEP_EVERY: Time = Time::from_secs(1);

/// After a queue has dropped acked tasks, a finding reports that for this long, which is enough for
/// an alert.
pub(super) const DROP_REPORTED_FOR: Time = Time::from_secs(600);

/// A queue forgets the finished ids of an origin this long after it last finished a task of that
/// origin, unless the origin is an edge. An outdated copy can then bring these tasks back.
pub(super) const FINISHED_ID_LIFETIME: Time = Time::from_secs(7 * 24 * 3600);

/// When copies merge after a network partition, two uses of an expired idempotency key count as one
/// message if their ages differ by less than this. It is well below `KEY_LIFETIME`, because ages
/// omit the time in transit, and a later reuse of the key must count as a new message.
pub(super) const SAME_MESSAGE_WITHIN: Time = Time::from_secs(60);

/// An offset that is added to the timestamps of idempotency keys, because a key can be older than
/// this process. It equals the highest age that a message between nodes can state.
pub(super) const MESSAGE_ID_CLOCK_OFFSET: Time = Time::from_millis(u32::MAX as u64);

/// A queue without tasks and workers becomes dormant this long after its last use: users no longer
/// see it, and only its finished ids and idempotency keys stay.
pub(super) const DORMANT_AFTER: Time = Time::from_secs(600);

/// Replaces [`DORMANT_AFTER`] while a node has more than half of its maximum number of queues. If
/// it refuses new queues, a queue with only dead letters becomes dormant, too, and drops them.
pub(super) const DORMANT_AFTER_IF_MANY: Time = Time::from_secs(60);

// Groups without members

/// This long after a group's queue has lost its last member, its messages may move to the group's
/// queue for another topic prefix, or be dropped if other queues need the room. After a network
/// partition, no message is dropped for equally long.
pub(super) const GROUP_ABANDONED_AFTER: Time = Time::from_secs(30);

/// How often a group's queue without members moves a short backlog to the group's queues for other
/// topic prefixes. A long backlog moves every [`GROUP_ABANDONED_AFTER`].
pub(super) const GROUP_MOVE_EVERY: Time = Time::from_secs(1);

/// A group whose members ack, or are durable subscribers, keeps its backlog for this long after it
/// has lost its last member.
pub(super) const GROUP_BACKLOG_LIFETIME: Time = Time::from_secs(24 * 3600);

/// For this long after a restart of all nodes or a restore, groups without members drop no
/// messages, because their members may still be starting.
pub(super) const GROUP_RETURN_TIMEOUT: Time = Time::from_secs(600);

// Hand-offs and replicas

/// If the ack of a piece of a copy takes longer than this plus two of the fastest round trips, the
/// window of unacked pieces shrinks. Otherwise, it grows.
pub(super) const WINDOW_TARGET_DELAY: Time = Time::from_millis(100);

/// If no piece of a hand-off was sent or acked for this long, the former owner repeats the unacked
/// pieces. The time doubles with each repetition, because the links may be slow.
pub(super) const HANDOFF_REPEAT_AFTER: Time = Time::from_secs(5);

/// The limit up to which [`HANDOFF_REPEAT_AFTER`] doubles.
pub(super) const MAX_HANDOFF_REPEAT_AFTER: Time = Time::from_secs(80);

/// While a piece is unacked in a mesh with disks, the former owner asks this often which tasks are
/// finished. Full disks can sync the piece only when all copies have dropped the finished tasks.
pub(super) const HANDOFF_ASK_FINISHED_EVERY: Time = Time::from_secs(2);

/// If the new owner cannot ack a piece of a hand-off within this time, a disk may be full. The
/// owner then asks for further pieces as its workers need them, because only finished tasks make
/// room.
pub(super) const HANDOFF_STALLED_AFTER: Time = Time::from_secs(1);

/// If a node gets a hand-off from the peer that it takes for the owner, it waits this long before
/// it hands the queue back. The peer may have the newer ring, and a needless hand-off would mark
/// the tasks as redelivered.
pub(super) const HANDOFF_RETURN_DELAY: Time = Time::from_secs(1);

/// If a former owner sends no piece for this long, the new owner delivers without waiting for the
/// rest of its hand-offs. Only the order of tasks is at stake, because possible duplicates are
/// marked as redelivered.
pub(super) const HANDOFF_SILENCE_TIMEOUT: Time = Time::from_secs(10);

/// Two copies agree on the delay of a task if they differ by at most this. A delay seems longer at
/// the receiver by the time that its piece was in transit.
pub(super) const DELAY_TOLERANCE: Time = Time::from_secs(60);

/// If an owner that is considered dead has sent no change for this long, and no longer answers, the
/// replica's node takes over the tasks.
pub(super) const REPLICA_ORPHANED_AFTER: Time = Time::from_secs(2);

/// How often a node with parked tasks asks their owners which tasks are finished, to erase those.
pub(super) const PARKED_ASK_FINISHED_EVERY: Time = Time::from_secs(10);
