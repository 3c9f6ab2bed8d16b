//! Measures what a key, last values, a slow link and a backlog of tasks cost.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use zmesh_node::auth::http_token;

use super::load::Pair;
use super::{forwarders, median};
use crate::live::keys::write_secret;
use crate::live::mesh::settle;
use crate::live::options::zmesh;
use crate::live::payloads::quotes;
use crate::live::relay::{self, Distant};
use crate::live::{Mesh, Node, http, socket, wait};

/// The sizes of messages over encrypted links: name, bytes, and number of messages.
const SIZES: [(&str, usize, usize); 3] = [
    ("128 B", 128, 2_000_000),
    ("64 KiB", 64 << 10, 15_000),
    ("1 MiB", 1 << 20, 1000),
];

/// The tasks of a backlog, and how long their memory may take to return.
const TASKS: u64 = 1_000_000;
const RETURN_TIME: Duration = Duration::from_secs(60);

/// Runs all loads, and returns their tables.
pub(super) fn tables(runs: u16) -> Result<String> {
    let (folder, key) = (tempfile::tempdir()?, super::mesh_key());
    let file = folder.path().join("mesh.key_secret");
    write_secret(&file, &key);
    http::use_password(&http_token(&key));
    let file = file.to_str().context("the folder has no name in UTF-8")?;
    let mut rates = Table::new("rate of messages", runs);
    encrypted_links(&mut rates, file)?;
    kept_topics(&mut rates)?;
    slow_link(&mut rates)?;
    let mut latency = Table::new("p50 at 10,000 messages/s, relative to two forwarders", runs);
    latencies(&mut latency, folder.path())?;
    let nanos: Result<Vec<f64>> = (0..runs).map(|_| data_thread_time(file)).collect();
    let [full, empty] = backlog()?;
    Ok(format!(
        "{}{}\n| cost | |\n|---|---|\n\
         | time of the data thread for each message to one of 16 CURVE subscribers | {:.0} ns |\n\
         | memory for each copy of a task of 100 B, in a backlog of a million | {full:.0} B |\n\
         | the same, at most a minute after the backlog is done | {empty:.0} B |\n",
        rates.text,
        latency.text,
        median(nanos?),
    ))
}

/// A table with the ratio of each load to its baseline. The other tables have the absolute figures.
struct Table {
    text: String,
    runs: u16,
}

impl Table {
    fn new(head: &str, runs: u16) -> Self {
        let text = format!("\n| {head} | ratio |\n|---|---|\n");
        Self { text, runs }
    }

    /// Measures the load and its baseline in turn. `measure` gets 0 or 1 for them, and a name for
    /// the run.
    fn row(&mut self, name: &str, measure: impl Fn(usize, &str) -> Result<f64>) -> Result<()> {
        eprintln!("{name}");
        let mut figures = [Vec::new(), Vec::new()];
        for run in 0..self.runs {
            for (side, figures) in figures.iter_mut().enumerate() {
                figures.push(measure(side, &format!("{}.{run}.", self.text.len()))?);
            }
        }
        let [load, baseline] = figures.map(median);
        Ok(writeln!(self.text, "| {name} | {:.2} |", load / baseline)?)
    }
}

fn across(mesh: &Mesh, prefix: &str) -> Result<Pair> {
    Pair::connect(&mesh.nodes[0].endpoint(), &mesh.nodes[2].endpoint(), prefix)
}

fn encrypted_links(table: &mut Table, key: &str) -> Result<()> {
    let flags = ["--key", key, "--plain-clients", "loopback"];
    let meshes = [Mesh::start_with(3, &flags), Mesh::start(3)];
    for (name, bytes, count) in SIZES {
        let name = format!("{name}: encrypted links, and links without a key");
        table.row(&name, |side, run| {
            across(&meshes[side], run)?.rate(1, &[vec![0; bytes]], count)
        })?;
    }
    Ok(())
}

fn kept_topics(table: &mut Table) -> Result<()> {
    let mesh = Mesh::start_with(3, &["--topic", "K.=keep=1"]);
    for topics in [1, 100, 1000, 10_000] {
        let name = format!("128 B, topics: {topics}, with `keep = 1` and without");
        table.row(&name, |side, run| {
            let pair = across(&mesh, &format!("{}{run}", ["K.", "O."][side]))?;
            pair.rate(topics, &[vec![0; 128]], 1_000_000)
        })?;
    }
    Ok(())
}

/// An older program gets no rows for the features that it lacks.
fn has_flag(flag: &str) -> Result<bool> {
    let help = zmesh().args(["node", "--help"]).output()?.stdout;
    Ok(String::from_utf8(help)?.contains(flag))
}

/// The baseline is a link without compression.
fn slow_link(table: &mut Table) -> Result<()> {
    if !has_flag("--link-compression")? {
        return Ok(());
    }
    let off: &[&str] = &["--link-compression", "off"];
    let mut rng = StdRng::seed_from_u64(1);
    let noise = (0..40_000).map(|_| (0..128).map(|_| rng.random()).collect());
    let loads = [
        ("JSON quotes", quotes(40_000), 200_000),
        ("random bytes", noise.collect(), 40_000),
    ];
    for (name, payloads, count) in loads {
        let name = format!("{name} over 8 Mbit/s: by default, and with compression off");
        table.row(&name, |side, run| {
            let mesh = Mesh::start_with(1, [&[], off][side]);
            let path = relay::Path {
                bytes_per_second: Some(1_000_000),
                ..relay::Path::default()
            };
            let far = Distant::spawn(mesh.next_options(), "127.0.0.1", path).ready();
            settle(&[&mesh.nodes[0], &far.node]);
            let pair = Pair::connect(&mesh.nodes[0].endpoint(), &far.node.endpoint(), run)?;
            pair.rate(1, &payloads, count)
        })?;
    }
    Ok(())
}

fn latencies(table: &mut Table, folder: &Path) -> Result<()> {
    let ipc = |node: usize| format!("ipc://{}/{node}", folder.display());
    let has_ipc = has_flag("--endpoint")?;
    let mesh = Mesh::start_each(3, |node, options| match has_ipc {
        true => options.flags(&["--endpoint", &format!("bind={}", ipc(node))]),
        false => options,
    });
    let mut rows = vec![("TCP clients", [0, 2].map(|it| mesh.nodes[it].endpoint()))];
    rows.extend(has_ipc.then(|| ("`ipc://` clients", [0, 2].map(ipc))));
    for (name, ends) in rows {
        table.row(name, |side, run| {
            let [from, to] = match side {
                0 => ends.clone(),
                _ => forwarders::start()?,
            };
            Pair::connect(&from, &to, run)?.latency()
        })?;
    }
    Ok(())
}

/// The nanoseconds that the data thread of the subscribers' node needs for a delivered message.
fn data_thread_time(key: &str) -> Result<f64> {
    const COUNT: u32 = 50_000;
    let mesh = Mesh::start_with(2, &["--key", key]);
    let (from, to) = (&mesh.nodes[0], &mesh.nodes[1]);
    let before = data_thread_nanos(to)?;
    let mut bench = zmesh();
    bench.args(["bench", "--key", key, "--subscribers", "16"]);
    bench.args(["--from", &from.client, "--to", &to.client]);
    let output = bench.args(["--count", &COUNT.to_string()]).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok((data_thread_nanos(to)? - before) / f64::from(16 * COUNT))
}

fn data_thread_nanos(node: &Node) -> Result<f64> {
    let thread = node.thread("data").context("a node has a data thread")?;
    let times = fs::read_to_string(thread.join("schedstat"))?;
    Ok(times.split(' ').next().unwrap_or_default().parse()?)
}

/// The memory for each copy of a task while a backlog waits, and after it.
fn backlog() -> Result<[f64; 2]> {
    let (mesh, context) = (Mesh::start(2), zmq::Context::new());
    let memory = || mesh.nodes.iter().map(Node::memory).sum::<u64>();
    let (idle, endpoint) = (memory(), [mesh.nodes[0].endpoint()]);
    let each = || memory().saturating_sub(idle) as f64 / (2 * TASKS) as f64;
    let pusher = socket::connect(&context, zmq::PUSH, &endpoint);
    for _ in 0..TASKS {
        pusher.send_multipart([&b"jobs"[..], &[0; 100]], 0)?;
    }
    wait::until_true("all tasks to wait", || {
        let mut queues = mesh.nodes.iter().flat_map(Node::queues);
        queues.any(|it| it.ready == TASKS)
    });
    let full = each();
    let worker = socket::connect(&context, zmq::DEALER, &endpoint);
    worker.send_multipart(["$zmesh.work", "jobs", "1000"], 0)?;
    for _ in 0..TASKS {
        let task = socket::receive(&worker, wait::TIMEOUT).context("a task is lost")?;
        worker.send_multipart([&b"$zmesh.done"[..], &task[0]], 0)?;
    }
    let done = Instant::now();
    while each() > full / 10.0 && done.elapsed() < RETURN_TIME {
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok([full, each()])
}
