//! Overloads three nodes with little memory in every way at once. Healthy clients must not notice.

mod harm;
mod healthy;
mod web;

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use std::{panic, thread};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::live::{Mesh, Node, http, wait};

/// The interval of the health probes.
const PROBE: Duration = Duration::from_millis(100);

/// On a busy machine, the load continues for up to this long until all limits are reached.
const OVERTIME: Duration = Duration::from_secs(120);

/// `overload`
#[derive(Clone, Debug, Args)]
pub struct OverloadArgs {
    /// Duration of the load, in minutes
    #[arg(long, default_value_t = 10.0)]
    pub minutes: f64,
    /// Memory of each node, in MiB
    #[arg(long, default_value_t = 512)]
    pub memory: u64,
    /// Clients that use HTTP or WebSocket
    #[arg(long, default_value_t = 1000)]
    pub web_clients: usize,
    /// For a busy machine: accept late answers to health probes, and reduce the load meanwhile
    #[arg(long)]
    pub untimed: bool,
}

/// Tells all clients when to stop.
#[derive(Debug, Default)]
struct Stop {
    is_due: AtomicBool,
    /// In an untimed run: when all nodes last answered a health probe.
    probed_at: Mutex<Option<Instant>>,
}

impl Stop {
    /// Waits for this time. Returns whether the load continues.
    fn pace(&self, pause: Duration) -> bool {
        thread::sleep(pause);
        !self.is_due.load(Ordering::Relaxed)
    }

    /// Like [`Self::pace`], but also waits while a probe is late. Harmful clients are meant to
    /// exhaust the memory. At a fixed rate, they would exhaust the processors of a slow machine.
    fn pace_harm(&self, pause: Duration) -> bool {
        while self.pace(pause) {
            let probed_at = *self.probed_at.lock().expect("no holder panics");
            if probed_at.is_none_or(|at| at.elapsed() < 3 * PROBE) {
                return true;
            }
        }
        false
    }
}

/// Runs the load, and prints what happened.
///
/// # Errors
/// If a node ends or fails a probe, if a healthy client misses something, or if a limit was never
/// reached.
pub fn run(args: &OverloadArgs) -> Result<()> {
    // Unlike a cgroup, this needs no permission. It also counts memory that is only reserved.
    let limit = format!("--data={}", args.memory << 20);
    let mesh = Mesh::start_each(3, |_, options| {
        let flags = ["--topic", "VALUE.=keep=1", "--service", "echo:deadline=30s"];
        options.flags(&flags).wrapped(&["prlimit", &limit])
    });
    let mesh = Arc::new(mesh);
    if cfg!(panic = "abort") {
        end_at_panic(Arc::downgrade(&mesh));
    }
    let (stop, nodes) = (Stop::default(), &mesh.nodes[..]);
    let end = Instant::now() + Duration::from_secs_f64(60.0 * args.minutes);
    thread::scope(|scope| {
        let mut checks = healthy::start(scope, nodes, &stop);
        checks.extend(web::start(scope, (nodes, args.web_clients), &stop));
        nodes.iter().for_each(|it| harm::start(scope, it, &stop));
        let probed = probe(nodes, end, &stop, args.untimed);
        stop.is_due.store(true, Ordering::Relaxed);
        let checks: Vec<_> = checks.into_iter().map(|it| it.join()).collect();
        probed?;
        let mut failures = Vec::new();
        for check in checks {
            match check.ok().context("a healthy client has failed").flatten() {
                Ok(summary) => println!("{summary}"),
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        let logs = || String::from_iter(nodes.iter().map(tail));
        ensure!(failures.is_empty(), "{failures:#?}\n{}", logs());
        nodes.iter().try_for_each(|node| judge(node, args.memory))
    })
}

/// Clients panic if their node ends. An abort would hide its log, and leave the others running.
fn end_at_panic(mesh: Weak<Mesh>) {
    let (report, once) = (panic::take_hook(), std::sync::Once::new());
    panic::set_hook(Box::new(move |info| {
        once.call_once(|| {
            report(info);
            for node in mesh.upgrade().iter().flat_map(|it| &it.nodes) {
                eprint!("{}", tail(node));
                let _ = Command::new("kill")
                    .args(["-KILL", &node.pid().to_string()])
                    .status();
            }
        });
    }));
}

/// Asks each node for `/livez` until the end.
fn probe(nodes: &[Node], end: Instant, stop: &Stop, is_untimed: bool) -> Result<()> {
    let (mut count, mut longest) = (0, Duration::ZERO);
    let is_within_a_limit = || nodes.iter().any(|it| excesses(it).contains(&0));
    while Instant::now() < end || Instant::now() < end + OVERTIME && is_within_a_limit() {
        for node in nodes {
            let (name, start) = (&node.options.name, Instant::now());
            let answer = match is_untimed {
                true => http::page_within(&node.client, "/livez", wait::TIMEOUT),
                false => http::page(&node.client, "/livez"),
            };
            let (status, _) = answer.with_context(|| tail(node))?;
            ensure!(status == 200, "/livez of {name} has the status {status}");
            (count, longest) = (count + 1, longest.max(start.elapsed()));
        }
        *stop.probed_at.lock().expect("no holder panics") = is_untimed.then(Instant::now);
        thread::sleep(PROBE);
    }
    println!("{count} probes were answered, the slowest after {longest:.0?}");
    Ok(())
}

/// The end of a node's log, without the many lines about harmful clients.
fn tail(node: &Node) -> String {
    let log = node.log();
    let is_news = |line: &&str| !line.contains("\"slow.") && !line.contains("incomplete_message");
    let lines: Vec<&str> = log.lines().filter(is_news).collect();
    let end = lines[lines.len().saturating_sub(20)..].join("\n");
    format!("{}:\n{end}\n", node.options.name)
}

/// Checks that a node has reached its limits, and has stayed within its memory.
fn judge(node: &Node, memory: u64) -> Result<()> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid()))?;
    let peak = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
    let peak = peak.and_then(|it| it.trim().trim_end_matches(" kB").parse::<u64>().ok());
    let (name, peak) = (
        &node.options.name,
        peak.context("the node has ended")? >> 10,
    );
    let [dropped, stalled, evicted] = excesses(node);
    println!(
        "{name}: at most {peak} MiB; {dropped} messages dropped, {stalled} stalled clients \
         disconnected, {evicted} values evicted"
    );
    ensure!(peak < memory, "{name} has exceeded its memory");
    let is_overloaded = dropped > 0 && stalled > 0 && evicted > 0;
    ensure!(is_overloaded, "{name} has not reached all its limits");
    Ok(())
}

/// How often a node has reached each of its limits.
fn excesses(node: &Node) -> [u64; 3] {
    let dropped = node.metric("zmesh_messages_dropped_total", "reason=\"queue_");
    let stalled = node.closed("incomplete_message");
    let evicted = node.metric("zmesh_kept_evicted_total", "");
    [dropped, stalled, evicted]
}
