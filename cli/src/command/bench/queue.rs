//! `zmesh bench queue`: tasks from a pusher to a worker that completes them at once.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures_util::{TryStreamExt, stream};
use serde_json::json;

use super::plan::Path;
use super::rust::{Program, options};
use super::spread::Spread;
use super::systems::Systems;
use super::throughput::joined;
use crate::output::thousands;
use crate::stderr;

/// The worker's credit.
const CREDIT: usize = 10_000;

/// How many acked pushes are sent before the pusher reads its acks.
const BURST: u64 = 500;

/// The parameters of a run.
pub(super) struct Plan {
    /// Where the pusher and the worker connect.
    pub(super) path: Path,
    pub(super) size: usize,
    pub(super) count: u64,
    pub(super) runs: u16,
    pub(super) timeout: Duration,
    /// Each run is followed by one with acked pushes.
    pub(super) with_acks: bool,
}

/// Runs the benchmark, and returns the text to print.
pub(super) fn run(plan: &Plan, as_json: bool) -> Result<String> {
    let mut rates = Vec::new();
    let mut acked = Vec::new();
    let mut total_redelivered = 0;
    for run in 1..=plan.runs {
        let kinds = [(false, "queue", &mut rates), (true, "acked", &mut acked)];
        for (is_acked, name, rates) in kinds {
            if is_acked && !plan.with_acks {
                continue;
            }
            let (seconds, redelivered) = run_once(plan, is_acked)?;
            let rate = plan.count as f64 / seconds;
            stderr::print(&format!(
                "{name} {run}/{} {} tasks/s",
                plan.runs,
                thousands(rate as u64)
            ));
            rates.push(rate);
            total_redelivered += redelivered;
        }
    }

    let spread = Spread::of(rates.into_iter());
    let acked = plan.with_acks.then(|| Spread::of(acked.into_iter()));
    let systems = Systems::of([&plan.path]);
    if as_json {
        let mut all = json!({
            "size": plan.size,
            "count": plan.count,
            "runs": plan.runs,
            "tasks_per_second": spread.json(),
            "systems": systems.json(),
            "redelivered": total_redelivered,
        });
        if let Some(acked) = acked {
            all["acked_tasks_per_second"] = json!(acked.json());
        }
        return Ok(all.to_string());
    }

    let acked = acked.map_or(String::new(), |acked| {
        let [median, min, max] =
            [acked.median, acked.min, acked.max].map(|it| thousands(it as u64));
        let ratio = acked.median / spread.median;
        format!("\nwith acked pushes: {median} a second ({min} to {max}), {ratio:.2} times as many")
    });
    Ok(format!(
        "{systems}\ntasks of {} bytes, {} a run: {} a second pushed, delivered and done \
         ({} to {}); {total_redelivered} were redelivered{acked}",
        plan.size,
        thousands(plan.count),
        thousands(spread.median as u64),
        thousands(spread.min as u64),
        thousands(spread.max as u64),
    ))
}

/// One run. Returns the seconds from the first push to the last task, and the number of
/// redeliveries.
fn run_once(plan: &Plan, is_acked: bool) -> Result<(f64, u64)> {
    let queue = format!("bench.{}", super::unique());
    let (from, to) = plan.path.nodes().context("tasks go through a mesh")?;
    if matches!(plan.path, Path::Rust { .. }) {
        return run_encrypted(plan, [from, to[0]], &queue, is_acked);
    }

    let context = zmq::Context::new();
    let timeout_ms = i32::try_from(plan.timeout.as_millis()).unwrap_or(i32::MAX);
    let connect = |kind, address: SocketAddr| -> Result<zmq::Socket> {
        let socket = context.socket(kind)?;
        socket.set_ipv6(address.is_ipv6())?;
        // When the worker closes its socket, its last `done` messages must still reach the node, or
        // their tasks would stay in the queue.
        socket.set_linger(timeout_ms)?;
        socket.connect(&format!("tcp://{address}"))?;
        Ok(socket)
    };

    let worker = connect(zmq::DEALER, to[0])?;
    let pusher = connect(if is_acked { zmq::DEALER } else { zmq::PUSH }, from)?;
    worker.send_multipart(["$zmesh.work", &queue, &CREDIT.to_string()], 0)?;
    pusher.set_sndtimeo(timeout_ms)?;
    pusher.set_rcvtimeo(timeout_ms)?;
    worker.set_rcvtimeo(timeout_ms)?;

    let count = plan.count;
    let body = vec![b'x'; plan.size];
    let start = Instant::now();
    let push = if is_acked { push_acked } else { push };
    // The socket stays open, because its messages may still be in flight.
    let pushing = thread::spawn(move || push(&pusher, &queue, &body, count).map(|()| pusher));
    let mut delivered = 0;
    let mut redelivered = 0;
    let mut id = zmq::Message::new();
    let mut rest = zmq::Message::new();
    while delivered < count {
        match worker.recv(&mut id, 0) {
            Ok(()) => {}
            Err(zmq::Error::EAGAIN) => bail!(
                "no task in time, after {delivered} of {count}: `zmesh queues` shows the waiting \
                 tasks; \
                 --timeout waits longer"
            ),
            Err(error) => return Err(error.into()),
        }

        let mut more = id.get_more();
        while more {
            worker.recv(&mut rest, 0)?;
            more = rest.get_more();
        }

        if id.contains(&b'.') {
            redelivered += 1
        } else {
            delivered += 1
        }
        worker.send(&b"$zmesh.done"[..], zmq::SNDMORE)?;
        worker.send(&id[..], 0)?;
    }

    match pushing.join() {
        Ok(pusher) => pusher.map(|_| (start.elapsed().as_secs_f64(), redelivered)),
        Err(_) => bail!("the pusher has panicked"),
    }
}

/// Like [`run_once`], with `zmesh-client`.
fn run_encrypted(
    plan: &Plan,
    ends: [SocketAddr; 2],
    queue: &str,
    is_acked: bool,
) -> Result<(f64, u64)> {
    let [pusher, program] = ends.map(|it| Program::new(options(it, true, plan.timeout)));
    let pusher = pusher?;
    let program = program?;
    let body = vec![b'x'; plan.size];
    let worker = program.run(program.client.worker(queue, CREDIT))?;
    let push = async || {
        if is_acked {
            let all = stream::iter((0..plan.count).map(Ok));
            return all
                .try_for_each_concurrent(CREDIT, |_| pusher.client.push(queue, &body))
                .await;
        }
        let sender = pusher.client.pusher(queue).await?;
        for _ in 0..plan.count {
            sender.send(&body).await?;
        }
        sender.flush().await
    };

    let start = Instant::now();
    let mut delivered = 0;
    let mut redelivered = 0;
    thread::scope(|scope| {
        let pushing = scope.spawn(|| Ok(pusher.run(push())?));
        while delivered < plan.count
            && let Some(received) = program.within(plan.timeout, worker.receive())
            && let Some((task, ack)) = received?
        {
            if task.redelivered {
                redelivered += 1
            } else {
                delivered += 1
            }
            ack.done();
        }
        joined(pushing)
    })?;
    anyhow::ensure!(
        delivered == plan.count,
        "no task in time: --timeout waits longer"
    );

    let seconds = start.elapsed().as_secs_f64();
    program.run(worker.close())?;
    Ok((seconds, redelivered))
}

fn push(pusher: &zmq::Socket, queue: &str, body: &[u8], count: u64) -> Result<()> {
    for _ in 0..count {
        pusher.send(queue, zmq::SNDMORE)?;
        pusher.send(body, 0)?;
    }
    Ok(())
}

/// Pushes tasks with ids, and returns when all are acked.
fn push_acked(pusher: &zmq::Socket, queue: &str, body: &[u8], count: u64) -> Result<()> {
    let mut sent = 0;
    let mut acked = 0;
    let mut frame = zmq::Message::new();
    while acked < count {
        for id in sent..count.min(sent + BURST) {
            pusher.send("$zmesh.push", zmq::SNDMORE)?;
            pusher.send(&id.to_le_bytes()[..], zmq::SNDMORE)?;
            pusher.send(queue, zmq::SNDMORE)?;
            pusher.send(body, 0)?;
        }
        sent = count.min(sent + BURST);
        while acked < count {
            match pusher.recv(&mut frame, if sent < count { zmq::DONTWAIT } else { 0 }) {
                Err(zmq::Error::EAGAIN) if sent < count => break,
                received => received?,
            }
            if &frame[..] != b"$zmesh.pushed" {
                let error = pusher.recv_multipart(0)?;
                bail!("a push was refused: {}", crate::frames::as_text(&error));
            }
            pusher.recv(&mut frame, 0)?;
            acked += 1;
        }
    }

    Ok(())
}
