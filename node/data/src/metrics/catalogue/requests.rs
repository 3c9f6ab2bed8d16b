//! Metrics of requests.

use zmesh_core::stats::Times;

use crate::metrics::metric::{Metric, counter, gauge, histogram};

pub const REQUESTS: Metric = counter(
    "zmesh_requests_total",
    &["outcome"],
    "Completed requests of this node's clients, by outcome: answered, or the error (no_worker, \
     timeout, worker_lost, busy, bad_request, failed).",
);
pub const SERVICE_REQUESTS: Metric = counter(
    "zmesh_service_requests_total",
    &["service", "outcome"],
    "Completed requests to the twenty services that this node's clients use most, by outcome \
     (answered, failed).",
);
pub const REQUEST_SECONDS: Metric = histogram(
    "zmesh_request_seconds",
    &Times::BOUNDS,
    "Time from a request to its reply, without failed requests.",
);
pub const REQUESTS_IN_FLIGHT: Metric = gauge(
    "zmesh_requests_in_flight",
    &[],
    "Requests of this node's clients that are still waiting for a reply.",
);
pub const REQUESTS_WAITING: Metric = gauge(
    "zmesh_requests_waiting",
    &[],
    "Requests that wait for a worker, at the owner of their service.",
);
pub const WORKERS: Metric = gauge(
    "zmesh_workers",
    &[],
    "Clients of this node that serve a service.",
);
pub const REQUEST_RETRIES: Metric = counter(
    "zmesh_request_retries_total",
    &[],
    "Retries of requests to idempotent services.",
);
pub const BREAKERS_OPEN: Metric = gauge(
    "zmesh_service_breakers_open",
    &[],
    "Services whose circuit breaker is open at this node, because their workers failed repeatedly.",
);
