//! `zmesh bench disk`: acked pushes to three nodes without disks, to three with disks, and to a
//! JetStream work queue with three replicas on files, with and without a sync before its acks.

mod single;

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::json;

use self::single::Single;
use super::jetstream::JetStream;
use super::plan::Path::{Mesh, Nats};
use super::spread::Spread;
use super::started::Started;
use super::systems::Systems;
use crate::http;
use crate::output::thousands;
use crate::stderr;

/// How long an ack may take.
const TIMEOUT_MS: i32 = 30_000;

const JETSTREAM: &str = "JetStream";
const SYNCED: &str = "JetStream synced";

/// The parameters of a run.
pub(super) struct Plan {
    pub(super) size: usize,
    pub(super) count: u64,
    pub(super) in_flight: u64,
    pub(super) runs: u16,
}

/// A client that pushes to a new queue.
pub(super) trait Pusher {
    fn push(&mut self, number: u64, body: &[u8]) -> Result<()>;

    /// Waits for an ack, and returns the number of all that have arrived.
    fn acks(&mut self) -> Result<u64>;

    /// Deletes the queue.
    fn finish(&mut self) -> Result<()>;
}

/// One of the compared systems, and the results of its runs.
struct Series {
    name: &'static str,
    address: SocketAddr,
    rates: Vec<f64>,
    single: Single,
}

impl Series {
    fn new(name: &'static str, address: SocketAddr) -> Self {
        Self {
            name,
            address,
            rates: Vec::new(),
            single: Single::default(),
        }
    }

    fn rate(&self) -> Spread {
        Spread::of(self.rates.iter().copied())
    }

    /// Creates a queue, passes its pusher and the body of a task to `measure`, and deletes the
    /// queue. The same names have the same owners in both meshes.
    fn with_queue<T>(
        &self,
        plan: &Plan,
        queue: String,
        measure: fn(&Plan, &mut dyn Pusher, &[u8]) -> Result<T>,
    ) -> Result<T> {
        let mut pusher: Box<dyn Pusher> = match self.name {
            JETSTREAM | SYNCED => Box::new(JetStream::connect(self.address, queue)?),
            _ => Box::new(MeshPusher::connect(self.address, queue)?),
        };
        let body = vec![b'x'; plan.size];
        // The first task creates the queue.
        pusher.push(plan.count, &body)?;
        pusher.acks()?;
        let result = measure(plan, &mut *pusher, &body)?;
        pusher.finish()?;
        Ok(result)
    }
}

/// Runs the benchmark in a new subfolder, and returns the text to print.
pub(super) fn run(plan: &Plan, parent: &Path, as_json: bool) -> Result<String> {
    let folder = parent.join(format!("zmesh-bench-{}", super::unique()));
    std::fs::create_dir(&folder).with_context(|| {
        format!(
            "cannot write in {}: choose another --folder",
            parent.display()
        )
    })?;

    let measured = sync_time(&folder).and_then(|sync| Ok((sync, measure(plan, &folder)?)));
    std::fs::remove_dir_all(&folder)?;
    let (sync, (systems, series)) = measured?;
    if as_json {
        let mut all = json!({
            "size": plan.size,
            "count": plan.count,
            "in_flight": plan.in_flight,
            "runs": plan.runs,
            "systems": systems.json(),
            "sync_seconds": sync.as_secs_f64(),
        });
        for system in series {
            let name = system.name.to_lowercase().replace(' ', "_");
            all["acks_per_second"][&name] = system.rate().json();
            all["one_at_a_time"][&name] = system.single.json();
        }
        return Ok(all.to_string());
    }

    let mut text = format!(
        "{systems}\nacked pushes of {} bytes a second, {} in flight; a sync of 4 KiB \
         takes {sync:.2?} here",
        plan.size, plan.in_flight
    );
    let on_disk = series[1].rate().median;
    for (name, rate) in series.iter().map(|it| (it.name, it.rate())) {
        let [median, min, max] = [rate.median, rate.min, rate.max].map(|it| thousands(it as u64));
        text += &format!("\n{name:<16} {median:>9} ({min} to {max})");
        if name != "disk" {
            text += &format!(
                ": with disks, zmesh has {:.2} times this",
                on_disk / rate.median
            );
        }
    }

    text += "\n\none acked push at a time";
    for system in &series {
        text += &format!("\n{:<16} {}", system.name, system.single.text());
    }

    let has = |name| series.iter().any(|it| it.name == name);
    if has(JETSTREAM) {
        text += "\n\nzmesh acks after two disks have synced. By default, JetStream acks before it \
                 syncs.\nTo go on after the loss of a host, it needs three copies, and zmesh two.";
    }

    if has(JETSTREAM) && !has(SYNCED) {
        text += "\nTo compare a JetStream that syncs first, install NATS 2.10 or later.";
    }
    Ok(text)
}

/// The median time to append and sync one page.
fn sync_time(folder: &Path) -> Result<Duration> {
    let mut file = std::fs::File::create(folder.join("probe"))?;
    let mut times = Vec::new();
    for _ in 0..51 {
        let start = Instant::now();
        file.write_all(&[1; 4096])?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

/// Starts a mesh without disks, one with disks and, if it is installed, JetStream. Measures single
/// pushes and then the rate of acks on each.
fn measure(plan: &Plan, folder: &Path) -> Result<(Systems, Vec<Series>)> {
    let mut started = Started::default();
    let mut all = vec![
        Series::new("memory", started.three_nodes(None)?),
        Series::new("disk", started.three_nodes(Some(folder))?),
    ];
    let jetstream = started.start_jetstream(folder, None)?;
    all.extend(jetstream.map(|it| Series::new(JETSTREAM, it)));

    let synced = started.synced_jetstream(folder)?;
    all.extend(synced.map(|it| Series::new(SYNCED, it)));
    // Single pushes come first, because a disk goes on erasing a large queue after its deletion.
    for run in 1..=plan.runs {
        stderr::print(&format!("one at a time {run}/{}", plan.runs));
        for series in &mut all {
            let times =
                series.with_queue(plan, format!("single{run}"), single::measure_ack_times)?;
            series.single.add_run(times);
        }
    }

    for run in 1..=plan.runs {
        for series in &mut all {
            let rate = series.with_queue(plan, format!("bench{run}"), acks_per_second)?;
            series.rates.push(rate);
            let rate = thousands(rate as u64);
            stderr::print(&format!(
                "{} {run}/{} {rate} tasks/s",
                series.name, plan.runs
            ));
        }
    }

    let mesh = Mesh {
        from: all[0].address,
        to: Vec::new(),
    };
    let nats = jetstream.map(|from| Nats {
        from,
        to: Vec::new(),
    });
    Ok((Systems::of([&mesh].into_iter().chain(&nats)), all))
}

fn acks_per_second(plan: &Plan, pusher: &mut dyn Pusher, body: &[u8]) -> Result<f64> {
    let start = Instant::now();
    let mut sent = 0;
    let mut acked = 0;
    while acked < plan.count {
        while sent < plan.count.min(acked + plan.in_flight) {
            pusher.push(sent, body)?;
            sent += 1;
        }
        acked += pusher.acks()?;
    }
    Ok(plan.count as f64 / start.elapsed().as_secs_f64())
}

struct MeshPusher {
    socket: zmq::Socket,
    node: SocketAddr,
    queue: String,
}

impl MeshPusher {
    fn connect(node: SocketAddr, queue: String) -> Result<Self> {
        let socket = zmq::Context::new().socket(zmq::DEALER)?;
        socket.set_linger(0)?;
        socket.set_rcvtimeo(TIMEOUT_MS)?;
        socket.connect(&format!("tcp://{node}"))?;
        Ok(Self {
            socket,
            node,
            queue,
        })
    }
}

impl Pusher for MeshPusher {
    fn push(&mut self, number: u64, body: &[u8]) -> Result<()> {
        let id = number.to_le_bytes();
        let queue = self.queue.as_bytes();
        let message = [&b"$zmesh.push"[..], &id, queue, body];
        Ok(self.socket.send_multipart(message, 0)?)
    }

    fn acks(&mut self) -> Result<u64> {
        let mut acks = 0;
        let mut frame = zmq::Message::new();
        loop {
            let flags = if acks > 0 { zmq::DONTWAIT } else { 0 };
            match self.socket.recv(&mut frame, flags) {
                Err(zmq::Error::EAGAIN) if acks > 0 => return Ok(acks),
                received => received.context("no ack: lower --count, if the queue is full")?,
            }
            if &frame[..] != b"$zmesh.pushed" {
                let error = self.socket.recv_multipart(0)?;
                bail!("a push was refused: {}", crate::frames::as_text(&error));
            }
            self.socket.recv(&mut frame, 0)?;
            acks += 1;
        }
    }

    fn finish(&mut self) -> Result<()> {
        let node = self.node.to_string().parse().map_err(anyhow::Error::msg)?;
        // A large queue may take several requests.
        while let http::Answer::Refused(_) =
            http::delete(&node, "queues", &[("queue", &self.queue)])?
        {}
        Ok(())
    }
}
