//! The timers of requests and workers.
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

// Timers at the requester's node

/// When an idempotent request has lost its worker, the first retry waits up to this long. This
/// limit doubles with each retry. The actual wait is a random 50 to 100 % of the limit, to spread
/// requests that have failed together.
pub(super) const FIRST_RETRY_WAIT: Time = Time::from_millis(50);

/// When a circuit breaker opens, it refuses requests for this long, and then lets a probe pass. The
/// wait doubles after each failed probe.
pub(super) const BREAKER_FIRST_WAIT: Time = Time::from_secs(1);

/// The longest time that an open circuit breaker waits before its next probe.
pub(super) const BREAKER_MAX_WAIT: Time = Time::from_secs(30);

/// For this long after a request has failed, a circuit breaker does not count failures of requests
/// that were already in flight. The loss of a single worker has probably caused them all.
pub(super) const SAME_LOSS_WITHIN: Time = Time::from_millis(100);

/// The timeout that stands for "no deadline" in a request: 49 days, the highest value that a
/// message between nodes can encode.
pub(super) const ENDLESS: Time = Time::from_millis(u32::MAX as u64);

/// While requests without a deadline wait at the requester's node for their service to get a
/// worker, that node asks the service's owner this often whether there is one.
pub(super) const ASK_FOR_WORKER_EVERY: Time = Time::from_millis(250);

// Timers of shortcuts, on which requests skip the owner of their service

/// A service's owner grants a requester's node a shortcut at most this often. If the service is
/// busy, the workers' nodes return requests that come over a shortcut, so frequent grants would
/// waste messages.
pub(super) const GRANT_SHORTCUT_EVERY: Time = Time::from_millis(100);

/// When a shortcut opens, new requests wait until the earlier ones, sent through the service's
/// owner, are known to have reached the worker's node. This keeps their order. If that takes longer
/// than this, the new requests go through the owner, too.
pub(super) const SHORTCUT_OPENING_TIMEOUT: Time = Time::from_secs(1);

/// When a shortcut closes, new requests wait until those sent over the shortcut are known to have
/// arrived, which keeps their order. After this long, they go to the service's owner anyway. By
/// then, the session with an unresponsive worker's node has ended, so no earlier request can still
/// arrive there.
pub(super) const SHORTCUT_CLOSING_TIMEOUT: Time =
    SESSION_TIMEOUT.saturating_add(Time::from_secs(1));

/// If only one node has workers for a service, it waits up to this long before it tells the
/// service's owner that a request over a shortcut uses a worker's credit. If the request ends
/// sooner, the owner needs no message at all.
pub(super) const REPORT_DIRECT_AFTER: Time = Time::from_millis(250);

// Timers at the owner of a service

/// While requests wait for a worker, their service's owner checks this often whether they have
/// expired, have no worker left, or can move to a free worker.
pub(super) const OWNER_TICK: Time = Time::from_millis(100);

/// After a change of owners, or the loss of a service's last worker, requests wait this long for a
/// worker to register. Then they fail with `no_worker`.
pub(super) const REGISTRATION_GRACE: Time = Time::from_secs(2);

/// A request that waits for a service without workers fails with `no_worker` this long before its
/// deadline. At the deadline, the requester would get the less helpful error `timeout`.
pub(super) const NO_WORKER_MARGIN: Time = Time::from_millis(250);

// Timers at the worker's node

/// An idle Majordomo worker that has sent nothing for this long is disconnected. The RFCs' examples
/// send three heartbeats in this time. `command/timers.rs` has the intervals of the node's
/// heartbeats.
pub(super) const MAJORDOMO_TIMEOUT: Time = Time::from_millis(7500);

/// If a worker with a ROUTER socket leaves requests unanswered for this long, its node asks the
/// requesters' nodes whether they still wait, and repeats that at this interval. If nobody waits
/// for a request, it stops using the worker's credit.
pub(super) const ROUTER_CHECK_EVERY: Time = Time::from_millis(250);

/// A node gives up a request that a worker with a ROUTER socket has not answered, once the
/// requester's node has counted as dead for this long. Until then, the requester's node may only be
/// paused.
pub(super) const DEAD_REQUESTER_TIMEOUT: Time = Time::from_secs(20);

/// A node that dials a worker's ROUTER socket uses separate connections for each requester. It
/// closes a connection that has been idle for this long, because each one costs the worker a file
/// descriptor.
pub(super) const IDLE_CONNECTION_TIMEOUT: Time = Time::from_secs(10);

/// In a drain, a worker counts as slow when it has had a request for this long. The node first
/// stops giving requests to slow workers, and waits for their replies before it disconnects other
/// clients.
pub(super) const SLOW_REQUEST_AFTER: Time = Time::from_millis(300);

// Periods for the statistics of services, and for the findings about failing services

/// Rates of requests and failures are measured over a sliding window of this length.
pub(super) const RATE_WINDOW: Time = Time::from_secs(5);

/// The statistics list a service for this long after its last request.
pub(super) const SERVICE_LISTED_FOR: Time = Time::from_secs(600);

/// A service is reported as down when its requests have got no reply for this long. This is longer
/// than the interruption from a deployment or a node's death, so those raise no alarm.
pub(super) const DOWN_WITHOUT_REPLY_AFTER: Time = Time::from_secs(5);

/// A service counts as down when its workers have failed all requests for this long.
pub(super) const DOWN_WITHOUT_SUCCESS_AFTER: Time = Time::from_secs(30);

/// The shortest time for which a service is still reported as failing after its last failed
/// request. The actual time is twice the longest gap between its failures. A timer must end the
/// report, because a service that gets no more requests cannot show a recovery.
pub(super) const MIN_FINDING_HOLD: Time = Time::from_secs(20);

/// A service counts as failing for at most this long after its last failure.
pub(super) const MAX_FINDING_HOLD: Time = Time::from_secs(600);

/// A service's failure rate is computed from the requests of at least this period.
pub(super) const MIN_SAMPLE_PERIOD: Time = Time::from_secs(15);

/// A service's failure rate ignores requests older than this, even if that leaves only a small
/// sample.
pub(super) const MAX_SAMPLE_PERIOD: Time = Time::from_secs(3600);

/// A draining node expects a worker for a waiting request without a deadline only while the request
/// is younger than this. There must also be a reason to expect one: the service has answered
/// before, a peer is draining, or a node has gone within this time.
pub(super) const WORKER_EXPECTED_FOR: Time = Time::from_secs(120);

/// A caller at an endpoint that disconnects after waiting this long counts as having given up.
pub(super) const GIVEN_UP_AFTER: Time = Time::from_millis(500);

/// Operators are no longer told that callers give up on a service, if none has for this long.
pub(super) const GIVING_UP_ENDS_AFTER: Time = Time::from_secs(120);
