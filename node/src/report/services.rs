//! The JSON types of `/api/v1/services`, and of requests in `/api/v1/overview` and `/api/v1/mesh`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Latency;

/// `GET /api/v1/services`: the services of the whole mesh, as their owners know them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Services {
    /// Sorted by name; at most 10,000 of each owner.
    pub services: Vec<Service>,
    /// Names of members that did not answer: their services are missing.
    #[serde(default)]
    pub silent: Vec<String>,
    /// The outcomes of the clients' requests. Only a single node's answer has them; in the answer
    /// for the whole mesh, they are part of `services`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked: Vec<Asked>,
}

/// One service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Service {
    /// Its name; bytes that are not text are written as `\xff`.
    pub name: String,
    /// The node that owns the service, and picks the worker for each request.
    pub owner: String,
    /// Requests that wait for a worker.
    pub waiting: u64,
    /// Requests with a reply, since the start of the requesters' nodes; 0 if the service had no
    /// request for ten minutes.
    #[serde(default)]
    pub answered_total: u64,
    /// Failed requests, by error code.
    #[serde(default)]
    pub failed_total: BTreeMap<String, u64>,
    /// Recent completed requests a second.
    #[serde(default)]
    pub requests_per_second: f64,
    /// Recent failed requests a second.
    #[serde(default)]
    pub failed_per_second: f64,
    /// Totals of its workers.
    #[serde(default)]
    pub staff: WorkerTotals,
    /// Each worker, sorted by the node's instance and the worker's id; empty in `/api/v1/mesh`.
    pub workers: Vec<Worker>,
}

/// The outcomes of one service's requests, as the requesters' node has counted them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Asked {
    /// Its name, as in [`Service`].
    pub name: String,
    /// The owner of the service, as this node sees it.
    pub owner: String,
    /// Requests with a reply.
    pub answered_total: u64,
    /// Failed requests, by error code.
    pub failed_total: BTreeMap<String, u64>,
    /// Recent completed requests a second.
    pub requests_per_second: f64,
    /// Recent failed requests a second.
    pub failed_per_second: f64,
}

/// A worker of a service or work queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Worker {
    /// Name of its node.
    pub node: String,
    /// Its id in that node's `connections`.
    pub id: u64,
    /// Its credit: how many requests or tasks it can have at a time.
    pub credit: u32,
    /// Requests or tasks that it has in flight.
    pub outstanding: u32,
}

/// Totals of the workers of a service or of a work queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkerTotals {
    /// Number of workers.
    pub workers: u64,
    /// The sum of their credits.
    pub credit: u64,
    /// Requests or tasks that they have in flight.
    pub outstanding: u64,
    /// Number of workers by node, for the 20 nodes with the most.
    pub at: BTreeMap<String, u64>,
}

/// Requests at one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Requests {
    /// How long replies took, for requests of its clients, since start.
    pub answered: Latency,
    /// Failed requests of its clients, by error code, since start.
    pub failed_total: BTreeMap<String, u64>,
    /// Requests of its clients without a reply.
    pub in_flight: u64,
    /// Requests that wait for a worker, of services that it owns.
    pub waiting: u64,
    /// Services that it owns.
    pub services: u64,
    /// Its clients that are workers for a service.
    pub workers: u64,
}
