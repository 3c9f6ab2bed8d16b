//! The timers of requests, workers and gets.
//!
//! Services have no common tick. Each role reports its next deadline, and ticks only while work
//! waits there. `Services::handle_timeout` ends late requests, sends retries and heartbeats, checks
//! ROUTER sockets, reviews the requests that wait at the owner, and continues gets.
//!
//! A request fails with `timeout` at the `deadline` of its service, which is 5 s by default. A
//! requester can choose another deadline, from 10 ms up to `max-deadline`. A request from an
//! endpoint without `errors` has no deadline. If such a request may be lost, its node reports that
//! after `deadline`, and drops the request an hour later.
//!
//! Two timers of other parts matter. Gossip declares a node dead after about 2 s: the requests at
//! its workers then fail with `worker_lost`, and its services get new owners. A session ends after
//! 20 s without an ack, and its unacked requests and replies are lost.

use crate::mesh::Time;
use crate::peers::SESSION_TIMEOUT;

// At the requester's node

/// When an idempotent request has lost its worker, the first retry waits up to this long. The wait
/// doubles with each retry. Half of it is random, to spread requests that have failed together.
pub(super) const FIRST_RETRY_WAIT: Time = Time::from_millis(50);

/// When a circuit breaker opens, it refuses requests for this long, and then lets a probe pass. The
/// wait doubles after each failed probe.
pub(super) const BREAKER_FIRST_WAIT: Time = Time::from_secs(1);

/// The longest time that an open circuit breaker waits before its next probe.
pub(super) const BREAKER_MAX_WAIT: Time = Time::from_secs(30);

/// For this long after a failure, a circuit breaker ignores failures of requests that were already
/// sent. They probably belong to the same lost worker.
pub(super) const SAME_LOSS_WITHIN: Time = Time::from_millis(100);

/// Stands for the deadline of a request that has none: 49 days, the most that a link message can
/// carry.
pub(super) const ENDLESS: Time = Time::from_millis(u32::MAX as u64);

/// While requests without a deadline are pending, their node asks the owner this often whether the
/// service has a worker.
pub(super) const ASK_FOR_WORKER_EVERY: Time = Time::from_millis(250);

// Shortcuts

/// The owner grants a node a shortcut at most this often, so that few direct requests of a busy
/// service are declined.
pub(super) const GRANT_SHORTCUT_EVERY: Time = Time::from_millis(100);

/// Before requests begin to skip the owner, they wait up to this long for proof that the earlier
/// requests have arrived. Without it, they go to the owner instead.
pub(super) const SHORTCUT_OPENING_TIMEOUT: Time = Time::from_secs(1);

/// When a shortcut closes, new requests wait up to this long for proof that the direct requests
/// have arrived, and then go to the owner. By then, the session with an unresponsive worker's node
/// has ended, so no earlier request can still arrive there.
pub(super) const SHORTCUT_CLOSING_TIMEOUT: Time =
    SESSION_TIMEOUT.saturating_add(Time::from_secs(1));

/// At most this long after a direct request arrives at the only node with workers, that node tells
/// the owner about the used credit. A request that ends sooner costs the owner no message.
pub(super) const REPORT_DIRECT_AFTER: Time = Time::from_millis(250);

// At the owner of a service

/// While requests wait at the owner, it checks this often whether they are late, have no worker
/// left, or can move to a free worker.
pub(super) const OWNER_TICK: Time = Time::from_millis(100);

/// After a change of owners, or the loss of a service's last worker, requests wait this long for a
/// worker to register. Then they fail with `no_worker`.
pub(super) const REGISTRATION_GRACE: Time = Time::from_secs(2);

/// A request for a service without workers fails this long before its deadline, because the error
/// `no_worker` says more than `timeout`.
pub(super) const NO_WORKER_MARGIN: Time = Time::from_millis(250);

// At the worker's node

/// An idle Majordomo worker that has sent nothing for this long is disconnected. The RFCs' examples
/// send three heartbeats in this time. `command/timers.rs` has the intervals of the node's
/// heartbeats.
pub(super) const MAJORDOMO_TIMEOUT: Time = Time::from_millis(7500);

/// While a ROUTER socket has requests older than this, its node asks the requesters' nodes at this
/// interval whether they still wait. Abandoned requests free their credit.
pub(super) const ROUTER_CHECK_EVERY: Time = Time::from_millis(250);

/// A request at a ROUTER socket is abandoned when its requester's node has been dead for this long.
/// Until then, that node may only be paused.
pub(super) const DEAD_REQUESTER_TIMEOUT: Time = Time::from_secs(20);

/// After a reply, a connection to a dialed ROUTER socket waits this long for the same requester's
/// next request. Then it closes, because each connection costs the program a file descriptor.
pub(super) const IDLE_CONNECTION_TIMEOUT: Time = Time::from_secs(10);

/// In a drain, a request counts as slow when its worker has had it for this long. The node pauses
/// slow workers first, and waits for them before it disconnects other programs.
pub(super) const SLOW_REQUEST_AFTER: Time = Time::from_millis(300);

// Gets

/// A get that makes no progress for this long fails with `timeout`. Until then, it asks for missing
/// partitions again at each `READ_TICK` (250 ms).
pub(super) const GET_TIMEOUT: Time = Time::from_secs(5);

// Statistics and findings

/// Rates of requests and failures are measured over a sliding window of this length.
pub(super) const RATE_WINDOW: Time = Time::from_secs(5);

/// The statistics list a service for this long after its last request.
pub(super) const SERVICE_LISTED_FOR: Time = Time::from_secs(600);

/// A service counts as down when its requests have got no reply for this long. A deployment or the
/// death of a node interrupts a service for a shorter time.
pub(super) const DOWN_WITHOUT_REPLY_AFTER: Time = Time::from_secs(5);

/// A service counts as down when its workers have failed all requests for this long.
pub(super) const DOWN_WITHOUT_SUCCESS_AFTER: Time = Time::from_secs(30);

/// After its last failure, a service still counts as failing for twice the longest gap between its
/// failures, but at least for this long. Without requests, nothing would show a recovery.
pub(super) const MIN_FINDING_HOLD: Time = Time::from_secs(20);

/// A service counts as failing for at most this long after its last failure.
pub(super) const MAX_FINDING_HOLD: Time = Time::from_secs(600);

/// The share of failed requests is computed over at least this period.
pub(super) const MIN_SAMPLE_PERIOD: Time = Time::from_secs(15);

/// Requests older than this do not count towards the share of failures, even if few others exist.
pub(super) const MAX_SAMPLE_PERIOD: Time = Time::from_secs(3600);
