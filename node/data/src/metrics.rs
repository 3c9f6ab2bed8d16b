//! The metrics of a node. Each node has its own registry; nothing is global.
//!
//! Rare events are counted where they happen. The core counts messages in plain numbers, which
//! `control/scrape.rs` of `zmesh-node` copies here for each scrape. The catalogue defines all
//! metrics.

mod catalogue;
mod family;
mod metric;
pub mod shortage;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use prometheus::{Encoder, Registry, TextEncoder};
use zmesh_core::pubsub::DropReason;
use zmesh_core::settings::Right;

pub use self::catalogue::*;
use self::family::Family;
pub use self::metric::{Kind, Metric};
use self::shortage::WANTED_FOR;
use crate::zmtp::CloseReason;

/// Socket types that clients may have.
pub const SOCKET_TYPES: [&str; 10] = [
    "PUB", "XPUB", "SUB", "XSUB", "REQ", "DEALER", "REP", "ROUTER", "PUSH", "PULL",
];

/// The metrics of a node. Clones share the same values.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Registry,
    families: Arc<HashMap<&'static str, Family>>,
}

impl Metrics {
    /// Creates a registry with every metric, for the node with this name.
    pub fn new(cluster: &str, node: &str, version: &str) -> Result<Self, prometheus::Error> {
        let labels = [("cluster", cluster), ("node", node)];
        let labels = labels.map(|(name, value)| (name.into(), value.into()));
        let registry = Registry::new_custom(None, Some(HashMap::from(labels)))?;
        #[cfg(target_os = "linux")]
        {
            use prometheus::process_collector::ProcessCollector;
            registry.register(Box::new(ProcessCollector::for_self()))?;
        }

        let mut families = HashMap::new();
        for metric in METRICS {
            families.insert(metric.name, Family::new(&registry, metric)?);
        }

        let metrics = Self {
            registry,
            families: Arc::new(families),
        };
        metrics.set(&BUILD_INFO, &[version], 1.0);
        metrics.name_reasons();
        Ok(metrics)
    }

    /// Creates the counters' series with the value 0. Otherwise Prometheus would miss their first
    /// increase.
    fn name_reasons(&self) {
        for reason in CloseReason::of_clients() {
            self.add(&CONNECTIONS_CLOSED, &[reason.name()], 0);
        }
        for reason in CloseReason::of_gossip() {
            self.add(&GOSSIP_CLOSED, &[reason.name()], 0);
        }
        for reason in CloseReason::of_links() {
            self.add(&LINKS_REFUSED, &[reason.name()], 0);
        }

        for (name, reason) in DropReason::ALL {
            let labels = [name, reason.stage().name()];
            self.add(&DROPPED, &labels, 0);
            self.add(&DROPPED_BYTES, &labels, 0);
        }

        for (name, _) in crate::report::EventKind::ALL {
            self.add(&EVENTS, &[name], 0);
        }
        for reason in ["plain", "other_key"] {
            self.add(&GOSSIP_REJECTED, &[reason], 0);
        }
        for right in Right::ALL {
            self.add(&DENIED, &[right.name()], 0);
        }
        for result in ["applied", "unchanged", "refused"] {
            self.add(&CONFIG_RELOADS, &[result], 0);
        }

        for reason in ["cluster", "version", "partitions"] {
            for by in ["this", "seed"] {
                self.add(&JOINS_REFUSED, &[reason, by], 0);
            }
        }

        for cause in ["join", "leave", "death", "balance"] {
            for direction in ["gained", "lost"] {
                self.add(&PARTITION_MOVES, &[direction, cause], 0);
            }
        }

        for socket_type in SOCKET_TYPES {
            self.add(&CONNECTIONS_OPENED, &[socket_type], 0);
        }
        for wanted_for in WANTED_FOR {
            self.add(&SHORTAGES, &[wanted_for], 0);
        }
        for counter in [&VIEW_CHANGES, &COMPRESSION_INPUT, &COMPRESSION_OUTPUT] {
            self.add(counter, &[], 0);
        }
    }

    /// Sets a gauge.
    pub fn set(&self, metric: &Metric, labels: &[&str], value: f64) {
        match self.families.get(metric.name) {
            Some(Family::Gauge(gauges)) => gauges.with_label_values(labels).set(value),
            _ => debug_assert!(false, "{} is no gauge of the catalogue", metric.name),
        }
    }

    /// Adds to a counter.
    pub fn add(&self, metric: &Metric, labels: &[&str], count: u64) {
        match self.families.get(metric.name) {
            Some(Family::Counter(counters)) => {
                counters.with_label_values(labels).inc_by(count as f64);
            }
            _ => debug_assert!(false, "{} is no counter of the catalogue", metric.name),
        }
    }

    /// Raises a counter to a value that was counted elsewhere.
    pub fn raise(&self, metric: &Metric, labels: &[&str], to: f64) {
        match self.families.get(metric.name) {
            Some(Family::Counter(counters)) => {
                let counter = counters.with_label_values(labels);
                counter.inc_by((to - counter.get()).max(0.0));
            }
            _ => debug_assert!(false, "{} is no counter of the catalogue", metric.name),
        }
    }

    /// Removes all series of a metric whose labels change. The caller then sets the current ones.
    pub fn clear(&self, metric: &Metric) {
        match self.families.get(metric.name) {
            Some(Family::Counter(counters)) => counters.reset(),
            Some(Family::Gauge(gauges)) => gauges.reset(),
            _ => debug_assert!(false, "{} has no labels", metric.name),
        }
    }

    /// Copies a histogram that was counted elsewhere.
    pub fn copy(&self, metric: &Metric, counts: &[u64], sum: Duration) {
        match self.families.get(metric.name) {
            Some(Family::Histogram(histogram)) => histogram.copy(counts, sum),
            _ => debug_assert!(false, "{} is no histogram of the catalogue", metric.name),
        }
    }

    /// Counts a duration in a histogram.
    pub(crate) fn observe(&self, metric: &Metric, time: Duration) {
        match self.families.get(metric.name) {
            Some(Family::Histogram(histogram)) => histogram.observe(time),
            _ => debug_assert!(false, "{} is no histogram of the catalogue", metric.name),
        }
    }

    /// Counts a client that has finished its handshake.
    pub(crate) fn connection_opened(&self, socket_type: &str) {
        self.add(&CONNECTIONS_OPENED, &[socket_type], 1);
    }

    /// Counts a closed connection to the client address.
    pub fn connection_closed(&self, reason: CloseReason) {
        self.add(&CONNECTIONS_CLOSED, &[reason.name()], 1);
    }

    /// The number of closed client connections for each reason that has occurred.
    pub fn closed_connections(&self) -> Vec<(&'static str, u64)> {
        let Some(Family::Counter(counters)) = self.families.get(CONNECTIONS_CLOSED.name) else {
            return Vec::new();
        };
        let counts = CloseReason::of_clients()
            .map(CloseReason::name)
            .map(|name| (name, counters.with_label_values(&[name]).get() as u64));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// Counts a connection to the link port that was refused, or closed because of invalid data.
    pub(crate) fn link_refused(&self, reason: CloseReason) {
        self.add(&LINKS_REFUSED, &[reason.name()], 1);
    }

    /// Counts a closed connection to the gossip port.
    pub(crate) fn gossip_connection_closed(&self, reason: CloseReason) {
        self.add(&GOSSIP_CLOSED, &[reason.name()], 1);
    }

    /// Everything in Prometheus's text format.
    pub fn text(&self) -> Result<Vec<u8>, prometheus::Error> {
        let mut out = Vec::new();
        let families = self.registry.gather();
        #[cfg(target_os = "linux")]
        let families = with_exact_cpu_time(families);
        TextEncoder::new().encode(&families, &mut out)?;
        Ok(out)
    }
}

/// The resident memory of this process, on Linux.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let value = status.lines().find_map(|it| it.strip_prefix("VmRSS:"))?;
    Some(value.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// The processor time of this process.
#[cfg(target_os = "linux")]
pub fn cpu_time() -> Option<Duration> {
    let clock = nix::time::ClockId::CLOCK_PROCESS_CPUTIME_ID;
    clock.now().ok().map(Duration::from)
}

#[cfg(not(target_os = "linux"))]
pub fn cpu_time() -> Option<std::time::Duration> {
    None
}

/// Puts in the exact processor time. The `prometheus` crate counts whole seconds, so the rate would
/// be 0 with occasional spikes.
#[cfg(target_os = "linux")]
fn with_exact_cpu_time(
    mut families: Vec<prometheus::proto::MetricFamily>,
) -> Vec<prometheus::proto::MetricFamily> {
    let used = cpu_time().unwrap_or_default();
    let cpu = families
        .iter_mut()
        .filter(|it| it.name() == "process_cpu_seconds_total");
    for metric in cpu.flat_map(|it| it.mut_metric()) {
        let mut counter = prometheus::proto::Counter::default();
        counter.set_value(used.as_secs_f64());
        metric.set_counter(counter);
    }
    families
}
