//! Compares the mesh with a direct ZeroMQ connection and NATS, and writes the tables of
//! docs/design/results-performance.md and its chart.

mod chart;
mod clients;
mod encryption;
mod forwarders;
mod load;
mod production;

use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use serde_json::Value;
use zmesh_node::keys::KeyPair;

use crate::live::options::zmesh;
use crate::page::Page;
use crate::root;

/// The loads of the first table: names, and flags of `zmesh bench`. A figure counts each message
/// once, however many subscribers receive it.
const LOADS: [(&str, &str); 11] = [
    ("16 B", "--size 16 --count 2000000"),
    ("128 B", "--size 128 --count 2000000 --rust --bare"),
    ("1 KiB", "--size 1KiB --count 500000"),
    (
        "64 KiB",
        "--size 64KiB --count 20000 --rate 1000 --rust --bare",
    ),
    (
        "128 B, 100 topics",
        "--size 128 --count 2000000 --topics 100",
    ),
    (
        "16 B, 1000 topics",
        "--size 16 --count 2000000 --topics 1000",
    ),
    (
        "128 B, 16 subscribers",
        "--size 128 --count 100000 --subscribers 16",
    ),
    (
        "128 B, 16 publishers",
        "--size 128 --count 2000000 --publishers 16",
    ),
    (
        "128 B, 100 publishers (rate of all together)",
        "--size 128 --count 1000000 --publishers 100",
    ),
    (
        "128 B, 1000 subscribers with one topic each (rate of all together)",
        "--size 128 --count 200000 --subscribers 1000 --topic-per-subscriber",
    ),
    (
        "128 B, 10 subscribers on 10 nodes (rate of each)",
        "--size 128 --count 200000 --subscribers 10 --nodes 11",
    ),
];

/// The indices of the loads that run with all clients. All tables take their figures from these
/// runs, so that no measurement has two figures. The first also gives the latencies.
const SMALL: usize = 1;
const LARGE: usize = 3;

/// The paths of the first tables and the chart, as `zmesh bench` names them.
const PATHS: [&str; 3] = ["direct", "mesh", "NATS"];

/// The indices of the loads in the chart.
const CHARTED: [usize; 5] = [0, 1, 4, 7, 6];

/// `performance`
#[derive(Clone, Debug, Args)]
pub struct PerformanceArgs {
    /// Number of runs for each load and system
    #[arg(long, default_value_t = 3)]
    runs: u16,
    /// Folder for results-performance.md (default: docs/design)
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Only print what keys, last values, slow links and backlogs cost
    #[arg(long, conflicts_with = "out")]
    production: bool,
    /// Only print the comparison of zmesh-client with libzmq clients and NATS
    #[arg(long, conflicts_with_all = ["out", "production"])]
    clients: bool,
}

/// Runs all measurements, and writes the tables.
pub fn run(args: &PerformanceArgs) -> Result<()> {
    if args.clients {
        let small = compare(SMALL, args.runs)?;
        let large = compare(LARGE, args.runs)?;
        println!("{}", clients::table(&small, &large, args.runs)?);
        return Ok(());
    }
    if args.production {
        println!("{}", production::tables(args.runs)?);
        return Ok(());
    }
    let out = args.out.clone();
    let out = out.unwrap_or_else(|| root().join("docs/design"));
    let reports: Result<Vec<Value>> = (0..LOADS.len()).map(|it| compare(it, args.runs)).collect();
    let reports = reports?;
    let parts = [
        "ZeroMQ clients use libzmq, unless a column names another client.\n".into(),
        tables(&reports),
        clients::table(&reports[SMALL], &reports[LARGE], args.runs)?,
        encryption::table(args.runs)?,
        production::tables(args.runs)?,
    ];
    Page::PERFORMANCE.write(&out, &parts.concat())?;
    let charted = CHARTED.map(|at| (LOADS[at].0, thousands(&reports[at])));
    let chart = chart::svg(&charted, nats_version(&reports[0]).unwrap_or("–"));
    Ok(fs::write(out.join("performance.svg"), chart)?)
}

/// Measures the load with this index.
fn compare(index: usize, runs: u16) -> Result<Value> {
    let (name, flags) = LOADS[index];
    eprintln!("{name}");
    let seconds = if index == SMALL { 5 } else { 1 };
    bench(&format!("compare {flags} --seconds {seconds}"), runs)
}

fn nats_version(report: &Value) -> Option<&str> {
    let mut systems = report["systems"].as_array()?.iter();
    systems.find_map(|it| it["server"].as_str()?.strip_prefix("nats-server "))
}

/// All meshes have one key, because a process has one password for HTTP.
fn mesh_key() -> KeyPair {
    KeyPair::of_secret([7; 32])
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

/// The rate of each path, in thousand messages a second.
fn thousands(report: &Value) -> Vec<f64> {
    let rates = medians(report, "throughput", "messages_per_second");
    rates.iter().map(|rate| rate / 1e3).collect()
}

fn bench(flags: &str, runs: u16) -> Result<Value> {
    let mut bench = zmesh();
    bench.arg("bench").args(flags.split(' '));
    bench.args(["--start", "--json", "--runs", &runs.to_string()]);
    let output = bench.stderr(std::process::Stdio::inherit()).output()?;
    ensure!(output.status.success(), "`zmesh bench` has failed");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// The medians of the [`PATHS`]. The list ends before one that was not measured.
fn medians(report: &Value, measured: &str, figure: &str) -> Vec<f64> {
    PATHS
        .iter()
        .map_while(|path| median_of(&report[measured], path, figure))
        .collect()
}

fn median_of(paths: &Value, path: &str, figure: &str) -> Option<f64> {
    let found = paths.as_array()?.iter().find(|it| it["path"] == path)?;
    found[figure]["median"].as_f64()
}

fn tables(reports: &[Value]) -> String {
    let mut text = String::from(
        "\n| thousand messages/s | direct | zmesh | zmesh / direct | NATS | zmesh / NATS |\n\
         |---|---|---|---|---|---|\n",
    );
    for ((name, _), report) in LOADS.iter().zip(reports) {
        row(&mut text, name, &thousands(report));
    }
    text.push_str(
        "\n| µs at 10,000 messages/s | direct | zmesh | zmesh / direct | NATS | zmesh / NATS |\n\
         |---|---|---|---|---|---|\n",
    );
    for (name, figure) in [("p50", "p50_us"), ("p99", "p99_us")] {
        row(
            &mut text,
            name,
            &medians(&reports[SMALL], "latency", figure),
        );
    }
    text
}

fn row(text: &mut String, name: &str, figures: &[f64]) {
    let figure = |index: usize| figures.get(index).copied();
    let shown = |figure: Option<f64>| figure.map_or("–".into(), |it| format!("{it:.0}"));
    let ratio = |by: usize| match (figure(1), figure(by)) {
        (Some(mesh), Some(by)) => format!("{:.2}", mesh / by),
        _ => "–".into(),
    };
    let (direct, mesh, nats) = (shown(figure(0)), shown(figure(1)), shown(figure(2)));
    writeln!(
        text,
        "| {name} | {direct} | {mesh} | {} | {nats} | {} |",
        ratio(0),
        ratio(2)
    )
    .expect("text can always grow");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_median_is_no_zero() {
        let report = serde_json::json!({"latency": [
            {"path": "bare", "p50": {"median": 1.0}},
            {"path": "direct", "p50": {"median": 2.0}},
            {"path": "mesh"},
        ]});
        assert_eq!(medians(&report, "latency", "p50"), [2.0]);
    }

    #[test]
    fn a_row_has_ratios_where_there_are_figures() {
        let mut text = String::new();
        row(&mut text, "x", &[200.0, 100.0, 50.0]);
        row(&mut text, "y", &[200.0, 100.0]);
        let expected = "| x | 200 | 100 | 0.50 | 50 | 2.00 |\n| y | 200 | 100 | 0.50 | – | – |\n";
        assert_eq!(text, expected);
    }
}
