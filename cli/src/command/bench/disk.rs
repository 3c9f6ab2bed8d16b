//! `zmesh bench disk`: acked pushes to three nodes without disks, to three with disks, and to a
//! JetStream work queue with three replicas on files.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::json;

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
    let (sync, (systems, rates)) = measured?;
    if as_json {
        let mut all = json!({
            "size": plan.size,
            "count": plan.count,
            "in_flight": plan.in_flight,
            "runs": plan.runs,
            "systems": systems.json(),
            "sync_seconds": sync.as_secs_f64(),
        });
        for (name, spread) in rates {
            all["acks_per_second"][name.to_lowercase()] = spread.json();
        }
        return Ok(all.to_string());
    }
    let mut text = format!(
        "{systems}\nacked pushes of {} bytes a second, {} in flight; a sync of 4 KiB \
         takes {sync:.2?} here",
        plan.size, plan.in_flight
    );
    let on_disk = rates[1].1.median;
    for (name, it) in rates {
        let [median, min, max] = [it.median, it.min, it.max].map(|it| thousands(it as u64));
        text += &format!("\n{name:<10} {median:>9} ({min} to {max})");
        if name != "disk" {
            text += &format!(
                ": with disks, zmesh has {:.2} times this",
                on_disk / it.median
            );
        }
    }
    Ok(text)
}

/// The median time to append and sync one page.
fn sync_time(folder: &Path) -> Result<Duration> {
    let (mut file, mut times) = (std::fs::File::create(folder.join("probe"))?, Vec::new());
    for _ in 0..51 {
        let start = Instant::now();
        file.write_all(&[1; 4096])?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

fn measure(plan: &Plan, folder: &Path) -> Result<(Systems, Vec<(&'static str, Spread)>)> {
    let mut started = Started::default();
    let mut all = vec![
        ("memory", started.three_nodes(None)?, Vec::new()),
        ("disk", started.three_nodes(Some(folder))?, Vec::new()),
    ];
    all.extend(
        started
            .jetstream(folder)?
            .map(|it| ("JetStream", it, Vec::new())),
    );
    for run in 1..=plan.runs {
        for (name, address, rates) in &mut all {
            // The same names have the same owners in both meshes.
            let queue = format!("bench{run}");
            let rate = match *name {
                "JetStream" => one(plan, JetStream::connect(*address, queue)?)?,
                _ => one(plan, MeshPusher::connect(*address, queue)?)?,
            };
            stderr::print(&format!(
                "{name} {run}/{} {} tasks/s",
                plan.runs,
                thousands(rate as u64)
            ));
            rates.push(rate);
        }
    }
    let mesh = Mesh {
        from: all[0].1,
        to: Vec::new(),
    };
    let nats = all.get(2).map(|it| Nats {
        from: it.1,
        to: Vec::new(),
    });
    let rates = all
        .into_iter()
        .map(|it| (it.0, Spread::of(it.2.into_iter())));
    Ok((
        Systems::of([&mesh].into_iter().chain(&nats)),
        rates.collect(),
    ))
}

/// One run. Returns the acks per second.
fn one(plan: &Plan, mut pusher: impl Pusher) -> Result<f64> {
    let body = vec![b'x'; plan.size];
    // The first task creates the queue.
    pusher.push(plan.count, &body)?;
    pusher.acks()?;
    let (start, mut sent, mut acked) = (Instant::now(), 0, 0);
    while acked < plan.count {
        while sent < plan.count.min(acked + plan.in_flight) {
            pusher.push(sent, &body)?;
            sent += 1;
        }
        acked += pusher.acks()?;
    }
    let rate = plan.count as f64 / start.elapsed().as_secs_f64();
    pusher.finish()?;
    Ok(rate)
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
        let (id, queue) = (number.to_le_bytes(), self.queue.as_bytes());
        let message = [&b"$zmesh.push"[..], &id, queue, body];
        Ok(self.socket.send_multipart(message, 0)?)
    }

    fn acks(&mut self) -> Result<u64> {
        let (mut acks, mut frame) = (0, zmq::Message::new());
        loop {
            match self
                .socket
                .recv(&mut frame, zmq::DONTWAIT * i32::from(acks > 0))
            {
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
        while let http::Answer::No(_) = http::delete(&node, "queues", &[("queue", &self.queue)])? {}
        Ok(())
    }
}
