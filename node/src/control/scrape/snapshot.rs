//! Reads all figures of the data thread in one turn.

use std::collections::BTreeMap;

use zmesh_core::memory::Usage;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::pubsub::{PeerStats, Stats, TopicStats};
use zmesh_core::{queues, services, values};

use crate::control::api::connections::longest_lag;
use crate::driver::Driver;
use crate::report::current::{Disk, Endpoint};

/// How many services and queues have their own series. Topics have the same limit.
const NAMED: usize = 20;

/// The state of the data thread at one moment.
pub(super) struct Snapshot {
    pub(super) stats: Stats,
    pub(super) services: services::Stats,
    pub(super) queues: queues::Stats,
    pub(super) kept: values::Stats,
    pub(super) refused_values: u64,
    pub(super) dropped_tombstones: u64,
    pub(super) tables: Vec<Usage>,
    pub(super) disk: Option<Disk>,
    /// The busiest services and queues.
    pub(super) asked: Vec<services::AskedStats>,
    pub(super) tasks: Vec<queues::QueueStats>,
    pub(super) usage: Vec<(bytes::Bytes, f64)>,
    pub(super) ages: Vec<(bytes::Bytes, Time)>,
    pub(super) waits: [(&'static str, Time); 7],
    pub(super) follower_gaps: u64,
    pub(super) trimmed: u64,
    pub(super) forbidden: u64,
    pub(super) unwanted: u64,
    pub(super) peers: Vec<PeerStats>,
    pub(super) topics: Vec<TopicStats>,
    pub(super) connections: BTreeMap<String, usize>,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) edges: crate::report::Edges,
    pub(super) tunnel_connections: usize,
    pub(super) tunnel_bytes: [u64; 2],
    pub(super) rtts: BTreeMap<Instance, Time>,
    pub(super) relayed: BTreeMap<String, String>,
    pub(super) relaying: usize,
    pub(super) relayed_bytes: u64,
}

impl Snapshot {
    /// Reads all that a scrape needs from the data thread, in one call.
    pub(super) fn at(driver: &Driver) -> Self {
        driver.note_key_uses();
        let mut connections: BTreeMap<String, usize> = BTreeMap::new();
        for client in driver.clients.borrow().values() {
            *connections.entry(client.socket_type.clone()).or_default() += 1;
        }

        let waits = oldest_items(driver);
        driver.read(|core| Self {
            stats: driver.stats(),
            services: core.services().stats(),
            queues: core.queues().stats(),
            kept: core.values().stats(),
            refused_values: core.refused_values(),
            dropped_tombstones: core.values().tombstones().dropped,
            tables: driver.tables(),
            disk: driver.disk_report(),
            asked: core.services().asked(NAMED, driver.now()),
            tasks: core.queues().busiest(NAMED),
            usage: core.queues().fullest(NAMED),
            ages: core.queues().oldest(NAMED, driver.now()),
            waits,
            follower_gaps: core.services().follower_gaps(),
            trimmed: core.values().trimmed().messages,
            unwanted: core.router().unwanted().map_or(0, |it| it.messages),
            forbidden: core.router().forbidden().map_or(0, |it| it.messages),
            peers: core.router().peer_stats(core.sessions()).collect(),
            topics: core.router().topics(),
            connections,
            endpoints: driver.endpoint_reports(),
            edges: driver.edges_report(usize::MAX),
            tunnel_connections: driver.tunnels.connections(),
            tunnel_bytes: driver.tunnels.bytes(),
            rtts: driver.link_rtts(),
            relayed: driver.relayed_links(),
            relaying: driver.relaying.get(),
            relayed_bytes: driver.relayed_bytes.get(),
        })
    }
}

/// The age of the oldest item at each place that has no metric of its own.
fn oldest_items(driver: &Driver) -> [(&'static str, Time); 7] {
    let subscriber = longest_lag(driver);
    let requests = driver.waiting_requests().into_iter().map(|it| it.age);
    let now = driver.now();
    driver.read(|core| {
        let pushes = core.queues().waiting_pushes(now).map(|(_, waited)| waited);
        [
            ("ack", core.router().longest_ack(now)),
            ("job", core.queues().longest_job()),
            ("push", pushes.max().unwrap_or_default()),
            ("request", requests.max().unwrap_or_default()),
            ("retry", core.queues().longest_failure()),
            ("sticky_topic", core.queues().longest_block()),
            ("subscriber", subscriber),
        ]
    })
}
