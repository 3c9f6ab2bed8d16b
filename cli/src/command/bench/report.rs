//! The results of the runs, as text and as JSON.

use std::fmt;

use serde_json::{Value, json};

use super::BenchArgs;
use super::latency::Latency;
use super::plan::{Path, Plan};
use super::spread::Spread;
use super::systems::Systems;
use super::throughput::Throughput;
use crate::output::{Align::*, Table, thousands};

/// The paths whose ratios are shown.
const COMPARED: [[&str; 2]; 5] = [
    ["mesh", "direct"],
    ["mesh", "NATS"],
    ["Rust", "mesh"],
    ["Rust", "NATS"],
    ["bare", "NATS"],
];

/// Every run of every path, in the order of the plans.
pub(super) struct Report {
    pub(super) throughput: Vec<Throughputs>,
    pub(super) latency: Vec<Latencies>,
    setting: Value,
    systems: Systems,
    rate: u64,
    size: u64,
}

/// The throughput runs of one path.
pub(super) struct Throughputs {
    pub(super) path: Path,
    pub(super) runs: Vec<Throughput>,
}

/// The latency runs of one path.
pub(super) struct Latencies {
    pub(super) path: Path,
    pub(super) runs: Vec<Latency>,
}

/// The medians of a path through the mesh, divided by those of another system.
struct Ratio {
    own: &'static str,
    other: &'static str,
    rate: f64,
    p50: f64,
}

impl Throughputs {
    fn speed(&self) -> Spread {
        Spread::of(self.runs.iter().map(Throughput::messages_per_second))
    }

    fn megabytes(&self) -> Spread {
        Spread::of(self.runs.iter().map(|run| run.megabytes_per_second))
    }

    fn lost(&self) -> u64 {
        self.runs.iter().map(|run| run.lost).sum()
    }

    fn json(&self) -> Value {
        json!({
            "path": self.path.to_string(),
            "messages_per_second": self.speed().json(),
            "megabytes_per_second": self.megabytes().json(),
            "lost": self.lost(),
            "runs": self.runs,
        })
    }
}

impl Latencies {
    fn spread(&self, of: impl Fn(&Latency) -> f64) -> Spread {
        Spread::of(self.runs.iter().map(of))
    }

    fn lost(&self) -> u64 {
        self.runs.iter().map(|run| run.lost).sum()
    }

    fn json(&self) -> Value {
        json!({
            "path": self.path.to_string(),
            "p50_us": self.spread(|run| run.p50_us).json(),
            "p90_us": self.spread(|run| run.p90_us).json(),
            "p99_us": self.spread(|run| run.p99_us).json(),
            "p999_us": self.spread(|run| run.p999_us).json(),
            "max_us": self.spread(|run| run.max_us).json(),
            "lost": self.lost(),
            "runs": self.runs,
        })
    }
}

impl Report {
    /// An empty report of the runs to come.
    pub(super) fn new(args: &BenchArgs, plans: &[Plan]) -> Self {
        let paths = || plans.iter().map(|plan| plan.path.clone());
        let (from, to) = plans.iter().find_map(|plan| plan.path.nodes()).unzip();
        let setting = json!({
            "from": from,
            "to": to.as_ref().and_then(|nodes| nodes.first()),
        "subscriber_nodes": to,
            "size": args.size,
            "count": args.count(),
            "publishers": args.publishers,
            "subscribers": args.subscribers,
            "topic_per_subscriber": args.topic_per_subscriber,
        "topics": plans.first().map(|plan| plan.topics.len()),
            "topic": args.topic,
            "rate": args.rate,
            "seconds": args.seconds,
        });
        Self {
            throughput: paths()
                .map(|path| Throughputs {
                    path,
                    runs: Vec::new(),
                })
                .collect(),
            latency: paths()
                .map(|path| Latencies {
                    path,
                    runs: Vec::new(),
                })
                .collect(),
            setting,
            systems: Systems::of(plans.iter().map(|plan| &plan.path)),
            rate: args.rate,
            size: args.size,
        }
    }

    /// Messages that did not arrive in any run.
    pub(super) fn lost(&self) -> u64 {
        let throughput: u64 = self.throughput.iter().map(Throughputs::lost).sum();
        let latency: u64 = self.latency.iter().map(Latencies::lost).sum();
        throughput + latency
    }

    /// The report as one JSON object, without the fields that were not measured.
    pub(super) fn to_json(&self) -> String {
        let throughput = measured(&self.throughput, |path| path.runs.len());
        let latency = measured(&self.latency, |path| path.runs.len());
        let mut report = json!({"setting": self.setting, "lost": self.lost()});
        if !throughput.is_empty() {
            report["throughput"] = throughput.iter().map(|path| path.json()).collect();
        }
        if !latency.is_empty() {
            report["latency"] = latency.iter().map(|path| path.json()).collect();
        }
        report["systems"] = self.systems.json();
        for Ratio {
            own,
            other,
            rate,
            p50,
        } in self.ratios()
        {
            report[format!("{own}_to_{other}").to_lowercase()] =
                json!({"messages_per_second": rate, "p50_us": p50});
        }
        report.to_string()
    }

    fn ratios(&self) -> Vec<Ratio> {
        let medians = |name: &str| {
            let (rate, latency) = self
                .throughput
                .iter()
                .zip(&self.latency)
                .find(|(throughput, _)| throughput.path.to_string() == name)?;
            let is_measured = !rate.runs.is_empty() && !latency.runs.is_empty();
            is_measured.then(|| (rate.speed().median, latency.spread(|run| run.p50_us).median))
        };
        let ratio = |[own, other]: [&'static str; 2]| {
            let (own_rate, own_p50) = medians(own)?;
            let (other_rate, other_p50) = medians(other)?;
            Some(Ratio {
                own,
                other,
                rate: own_rate / other_rate,
                p50: own_p50 / other_p50,
            })
        };
        COMPARED.into_iter().filter_map(ratio).collect()
    }

    fn throughput_table(&self) -> String {
        let mut table = Table::new(&[
            ("THROUGHPUT", Left),
            ("SIZE", Right),
            ("MESSAGES/S", Right),
            ("LOWEST", Right),
            ("HIGHEST", Right),
            ("MB/S", Right),
            ("LOST", Right),
            ("RUNS", Right),
        ]);
        for path in measured(&self.throughput, |path| path.runs.len()) {
            let speed = path.speed();
            table.row([
                path.path.to_string(),
                format!("{} B", self.size),
                thousands(speed.median as u64),
                thousands(speed.min as u64),
                thousands(speed.max as u64),
                format!("{:.1}", path.megabytes().median),
                thousands(path.lost()),
                path.runs.len().to_string(),
            ]);
        }
        table.to_string()
    }

    /// A row for each measured path, with the median of each percentile over the runs.
    fn latency_table(&self) -> String {
        let mut table = Table::new(&[
            ("LATENCY µs", Left),
            ("SIZE", Right),
            ("RATE", Right),
            ("P50", Right),
            ("P90", Right),
            ("P99", Right),
            ("P99.9", Right),
            ("MAX", Right),
            ("LOST", Right),
            ("RUNS", Right),
        ]);
        for path in measured(&self.latency, |path| path.runs.len()) {
            let median = |of: fn(&Latency) -> f64| format!("{:.0}", path.spread(of).median);
            table.row([
                path.path.to_string(),
                format!("{} B", self.size),
                format!("{}/s", thousands(self.rate)),
                median(|run| run.p50_us),
                median(|run| run.p90_us),
                median(|run| run.p99_us),
                median(|run| run.p999_us),
                median(|run| run.max_us),
                thousands(path.lost()),
                path.runs.len().to_string(),
            ]);
        }
        table.to_string()
    }
}

/// The paths that have been measured.
fn measured<T>(paths: &[T], runs: impl Fn(&T) -> usize) -> Vec<&T> {
    paths.iter().filter(|path| runs(path) > 0).collect()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if self.throughput.iter().any(|path| !path.runs.is_empty()) {
            parts.push(self.throughput_table());
        }
        if self.latency.iter().any(|path| !path.runs.is_empty()) {
            parts.push(self.latency_table());
        }
        let ratios = self.ratios().into_iter().map(
            |Ratio {
                 own,
                 other,
                 rate,
                 p50,
             }| {
                format!("{own} / {other}: {rate:.2} × the messages a second, {p50:.2} × the p50")
            },
        );
        let ratios: Vec<String> = ratios.collect();
        if !ratios.is_empty() {
            parts.push(ratios.join("\n"));
        }
        write!(f, "{}\n{}", self.systems, parts.join("\n\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn throughput(path: Path, seconds: f64) -> Throughputs {
        let run = Throughput {
            messages: 1000,
            received: 1000,
            seconds,
            megabytes_per_second: 1.0,
            lost: 0,
        };
        Throughputs {
            path,
            runs: vec![run],
        }
    }

    fn latency(path: Path, p50_us: f64) -> Latencies {
        let run = Latency {
            p50_us,
            p90_us: 1.0,
            p99_us: 1.0,
            p999_us: 1.0,
            max_us: 1.0,
            publisher_p99_us: 1.0,
            messages: 1000,
            lost: 0,
        };
        Latencies {
            path,
            runs: vec![run],
        }
    }

    #[test]
    fn a_comparison_ends_with_the_ratio_of_the_medians() {
        let address = ([127, 0, 0, 1], 5555).into();
        let mesh = Path::Mesh {
            from: address,
            to: vec![address],
        };
        let nats = Path::Nats {
            from: address,
            to: vec![address],
        };
        let report = Report {
            throughput: vec![
                throughput(Path::Direct, 1.0),
                throughput(mesh.clone(), 2.0),
                throughput(nats.clone(), 4.0),
            ],
            latency: vec![
                latency(Path::Direct, 40.0),
                latency(mesh, 60.0),
                latency(nats, 120.0),
            ],
            setting: json!({}),
            systems: Systems::default(),
            rate: 10_000,
            size: 128,
        };
        let shown = report.to_string();
        assert!(shown.ends_with(
            "mesh / direct: 0.50 × the messages a second, 1.50 × the p50\n\
             mesh / NATS: 2.00 × the messages a second, 0.50 × the p50"
        ));
        let json: Value = serde_json::from_str(&report.to_json()).expect("JSON");
        assert_eq!(json["mesh_to_direct"]["messages_per_second"], 0.5);
        assert_eq!(json["throughput"][1]["path"], "mesh");
    }
}
