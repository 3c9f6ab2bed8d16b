//! Compares the clients of zmesh with each other and with NATS, for messages and requests.

use std::fmt::Write;

use anyhow::Result;
use serde_json::Value;

use super::{bench, median_of};

/// The paths of the columns, as `zmesh bench` names them.
const PATHS: [&str; 4] = ["bare", "Rust", "mesh", "NATS"];

/// The figure of each path that was measured.
type Figures = [Option<f64>; 4];

/// Takes the reports of small and of large messages, and measures the requests.
pub(super) fn table(messages: &Value, large: &Value, runs: u16) -> Result<String> {
    let many = bench("request --rust --count 50000", runs)?;
    let one = bench("request --rust --in-flight 1 --count 2000", runs)?;
    let of_messages = |report: &Value, measured: &str, figure: &str| {
        PATHS.map(|path| median_of(&report[measured], path, figure))
    };
    let of_requests = |report: &Value, figure: &str| {
        PATHS.map(|name| report[name.to_lowercase()][figure]["median"].as_f64())
    };
    let mut text = String::from(
        "\n| 128 B, unless stated | bare sockets | zmesh-client | libzmq | NATS | bare / NATS | \
         zmesh-client / NATS | libzmq / NATS |\n|---|---|---|---|---|---|---|---|\n",
    );
    for (name, figures) in [
        (
            "messages/s",
            of_messages(messages, "throughput", "messages_per_second"),
        ),
        (
            "messages/s of 64 KiB",
            of_messages(large, "throughput", "messages_per_second"),
        ),
        (
            "p50 in µs at 10,000 messages/s",
            of_messages(messages, "latency", "p50_us"),
        ),
        (
            "p99 in µs at 10,000 messages/s",
            of_messages(messages, "latency", "p99_us"),
        ),
        (
            "requests/s, 100 in flight",
            of_requests(&many, "requests_per_second"),
        ),
        (
            "p50 in µs of one request at a time",
            of_requests(&one, "p50_us"),
        ),
    ] {
        writeln!(text, "| {name} | {} |", cells(figures))?;
    }
    text.push_str(&by_owner(&many, &one)?);
    text.push_str("\n| server | client |\n|---|---|\n");
    for system in messages["systems"].as_array().into_iter().flatten() {
        let [server, client] = ["server", "client"].map(|it| system[it].as_str().unwrap_or("–"));
        writeln!(text, "| {server} | {client} |")?;
    }
    Ok(text)
}

/// Requests with the other places of the owner, which is at a third node in the first table. Only
/// the bare clients are like those of NATS.
fn by_owner(many: &Value, one: &Value) -> Result<String> {
    let mut text = String::from(
        "\n| requests, relative to NATS | owner at | bare sockets | zmesh-client | libzmq |\n\
         |---|---|---|---|---|\n",
    );
    for (name, report, figure) in [
        ("rate, 100 in flight", many, "requests_per_second"),
        ("p50, one at a time", one, "p50_us"),
    ] {
        for (key, place) in [
            ("requester", "the requester's node"),
            ("worker", "the worker's node"),
        ] {
            let ratios = ["bare", "rust", "mesh"].map(|path| {
                let ratio = report["owners"][key][format!("{path}_to_nats")][figure].as_f64();
                ratio.map_or("–".into(), |it| format!("{it:.2}"))
            });
            writeln!(text, "| {name} | {place} | {} |", ratios.join(" | "))?;
        }
    }
    Ok(text)
}

fn cells(figures: Figures) -> String {
    let shown = figures.map(|it| Some(format!("{:.0}", it?)));
    let ratios = [0, 1, 2].map(|it| Some(format!("{:.2}", figures[it]? / figures[3]?)));
    let cells = shown.into_iter().chain(ratios);
    Vec::from_iter(cells.map(|it| it.unwrap_or("–".into()))).join(" | ")
}
