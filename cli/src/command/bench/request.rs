//! `zmesh bench request`: requests through the mesh, in turn with those through one libzmq
//! ROUTER/DEALER proxy and through NATS.

mod others;

use std::net::SocketAddr;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::json;

use super::plan::Path;
use super::report::COMPARED;
use super::spread::Spread;
use super::systems::Systems;
use crate::output::thousands;
use crate::stderr;

const NO_ANSWER: &str = "no answer in time: --timeout waits longer";

/// The parameters of the runs.
pub(super) struct Plan {
    /// The paths beside the proxy.
    pub(super) paths: Vec<Path>,
    pub(super) size: usize,
    pub(super) count: u64,
    pub(super) in_flight: u64,
    pub(super) runs: u16,
    pub(super) timeout: Duration,
}

/// One run.
struct Run {
    seconds: f64,
    count: u64,
    p50_us: f64,
    p99_us: f64,
}

impl Run {
    fn rate(&self) -> f64 {
        self.count as f64 / self.seconds
    }
}

/// The path of the requests.
enum Way {
    Mesh { service: String },
    Proxy { requester: String, worker: String },
}

/// The sending end of a run.
trait Requester {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()>;

    /// Receives a reply, and returns the number of its request.
    fn receive(&mut self, timeout: Duration) -> Result<u64>;
}

impl Requester for (&zmq::Socket, &Way) {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()> {
        send(self.0, self.1, &number.to_string(), body)
    }

    fn receive(&mut self, timeout: Duration) -> Result<u64> {
        receive(self.0, timeout)
    }
}

/// The runs of each path, by its name.
struct Results(Vec<(String, Vec<Run>)>);

impl Results {
    /// The ratios of the rates and of the p50, if both paths were measured.
    fn ratios(&self, names: [&str; 2]) -> Option<[Spread; 2]> {
        let [own, other] = names.map(|name| self.0.iter().find(|it| it.0 == name));
        let pairs = own?.1.iter().zip(&other?.1);
        Some([
            Spread::of(pairs.clone().map(|(own, other)| own.rate() / other.rate())),
            Spread::of(pairs.map(|(own, other)| own.p50_us / other.p50_us)),
        ])
    }
}

/// Measures the paths in turn.
fn measure(plan: &Plan) -> Result<Results> {
    let names = plan
        .paths
        .iter()
        .map(Path::to_string)
        .chain(["proxy".into()]);
    let mut results = Vec::from_iter(names.map(|name| (name, Vec::new())));
    for number in 1..=plan.runs {
        let mut rates = Vec::new();
        for (index, (name, runs)) in results.iter_mut().enumerate() {
            let run = match plan.paths.get(index) {
                Some(Path::Mesh { from, to }) => through_mesh(plan, *from, to[0]),
                Some(Path::Rust {
                    from,
                    to,
                    is_encrypted,
                }) => others::with_rust(plan, [*from, to[0]], *is_encrypted),
                Some(Path::Nats { from, to }) => others::through_nats(plan, [*from, to[0]]),
                Some(Path::Direct) | None => through_proxy(plan),
            }?;
            rates.push(format!("{name} {}/s", thousands(run.rate() as u64)));
            runs.push(run);
        }
        stderr::print(&format!(
            "request {number}/{} {}",
            plan.runs,
            rates.join(", ")
        ));
    }
    Ok(Results(results))
}

/// Runs the benchmark, and returns the text to print.
pub(super) fn run(plan: &Plan, as_json: bool) -> Result<String> {
    let (systems, results) = (Systems::of(&plan.paths).with_proxy(), measure(plan)?);
    let [rates, delays] = results
        .ratios(["mesh", "proxy"])
        .context("no mesh was measured")?;
    let mut all = json!({
        "in_flight": plan.in_flight,
        "size": plan.size,
        "count": plan.count,
        "runs": plan.runs,
        "systems": systems.json(),
        "rate_ratio": rates.json(),
        "p50_ratio": delays.json(),
    });
    let mut text = format!(
        "{systems}\nrequests of {} bytes, {} in flight, medians of {} runs of {}\n",
        plan.size,
        plan.in_flight,
        plan.runs,
        thousands(plan.count)
    );
    for (name, runs) in &results.0 {
        let figures: [fn(&Run) -> f64; 3] = [Run::rate, |it| it.p50_us, |it| it.p99_us];
        let [rate, p50, p99] = figures.map(|of| Spread::of(runs.iter().map(of)));
        all[name.to_lowercase()] = json!({
            "requests_per_second": rate.json(),
            "p50_us": p50.json(),
            "p99_us": p99.json(),
        });
        let (rate, p50, p99) = (thousands(rate.median as u64), p50.median, p99.median);
        text += &format!("{name:<6} {rate:>9}/s   p50 {p50:>7.1} µs   p99 {p99:>7.1} µs\n");
    }
    text += &format!(
        "ratio: {:.2} of the proxy's rate ({:.2} to {:.2}), {:.2} of its p50 ({:.2} to {:.2})",
        rates.median, rates.min, rates.max, delays.median, delays.min, delays.max
    );
    for [own, other] in COMPARED {
        if let Some(ratios) = results.ratios([own, other]) {
            let [rate, p50] = ratios.map(|it| it.median);
            all[format!("{own}_to_{other}").to_lowercase()] =
                json!({"requests_per_second": rate, "p50_us": p50});
            text += &format!("\n{own} / {other}: {rate:.2} × the rate, {p50:.2} × the p50");
        }
    }
    Ok(if as_json { all.to_string() } else { text })
}

fn through_mesh(plan: &Plan, from: SocketAddr, to: SocketAddr) -> Result<Run> {
    let service = format!("bench.{}", super::unique());
    let context = zmq::Context::new();
    let worker = socket(&context, &format!("tcp://{to}"))?;
    let requester = socket(&context, &format!("tcp://{from}"))?;
    let credit = plan.in_flight.clamp(1, 10_000).to_string();
    worker.send_multipart(["$zmesh.serve", &service, &credit], 0)?;
    let working = thread::spawn(move || echo(&worker));
    let known = wait_for_worker(plan, &requester, &service);
    let known = known.with_context(|| format!("the worker at {to} is not known at {from}"));
    let run = known.and_then(|()| ask(plan, &mut (&requester, &Way::Mesh { service })));
    drop(requester);
    end(context, working);
    run
}

fn through_proxy(plan: &Plan) -> Result<Run> {
    let context = zmq::Context::new();
    let (front, back) = (context.socket(zmq::ROUTER)?, context.socket(zmq::DEALER)?);
    let listen = |socket: &zmq::Socket| -> Result<String> {
        socket.set_linger(0)?;
        socket.bind("tcp://127.0.0.1:*")?;
        let endpoint = socket.get_last_endpoint()?;
        endpoint.map_err(|_| anyhow::anyhow!("libzmq names no address"))
    };
    let way = Way::Proxy {
        requester: listen(&front)?,
        worker: listen(&back)?,
    };
    let Way::Proxy { requester, worker } = &way else {
        bail!("it was just made");
    };
    let (requester, worker) = (socket(&context, requester)?, socket(&context, worker)?);
    let passing = thread::spawn(move || zmq::proxy(&front, &back));
    let working = thread::spawn(move || echo(&worker));
    let run = ask(plan, &mut (&requester, &way));
    drop(requester);
    end(context, working);
    drop(passing.join());
    run
}

fn socket(context: &zmq::Context, endpoint: &str) -> Result<zmq::Socket> {
    let socket = context.socket(zmq::DEALER)?;
    socket.set_ipv6(endpoint.contains('['))?;
    socket.set_linger(0)?;
    socket.connect(endpoint)?;
    Ok(socket)
}

/// Ends the worker threads by destroying the context. No other socket of the context may be open.
fn end(mut context: zmq::Context, working: JoinHandle<()>) {
    // The calls of the threads fail, and they close their sockets.
    let ending = thread::spawn(move || context.destroy());
    drop(working.join());
    drop(ending.join());
}

/// Returns every message to its sender until the context ends.
fn echo(socket: &zmq::Socket) {
    while let Ok(frames) = socket.recv_multipart(0) {
        if socket.send_multipart(frames, 0).is_err() {
            return;
        }
    }
}

/// Sends one request with this id.
fn send(socket: &zmq::Socket, way: &Way, name: &str, body: &[u8]) -> Result<()> {
    match way {
        Way::Mesh { service } => {
            let words = [b"$zmesh.request", name.as_bytes(), service.as_bytes(), body];
            socket.send_multipart(words, 0)?;
        }
        Way::Proxy { .. } => socket.send_multipart([b"", name.as_bytes(), b"", body], 0)?,
    }
    Ok(())
}

/// Receives a reply, and returns the id of its request.
fn receive(socket: &zmq::Socket, timeout: Duration) -> Result<u64> {
    let patience = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
    if socket.poll(zmq::POLLIN, patience)? == 0 {
        bail!(NO_ANSWER);
    }
    let frames = socket.recv_multipart(0)?;
    let text = |at: usize| String::from_utf8_lossy(frames.get(at).map_or(&[][..], |it| it));
    if frames[0] == b"$zmesh.error" {
        bail!("a request failed: {}", text(2));
    }
    text(1).parse().context("an answer has a name")
}

/// Sends all requests, with a fixed number in flight, until all have a reply.
fn ask(plan: &Plan, requester: &mut impl Requester) -> Result<Run> {
    let body = vec![b'x'; plan.size];
    // The first requests are not counted: caches are cold.
    let warm_up = (plan.count / 20).clamp(1, 10_000);
    let mut sent = vec![Instant::now(); 1];
    let mut times = Vec::with_capacity(plan.count as usize);
    let all = warm_up + plan.count;
    let (mut next, mut answered) = (1, 0);
    let mut start = Instant::now();
    while answered < all {
        while next <= all && next - 1 - answered < plan.in_flight {
            sent.push(Instant::now());
            requester.send(next, &body)?;
            next += 1;
        }
        let number = requester.receive(plan.timeout)?;
        answered += 1;
        if answered == warm_up {
            start = Instant::now();
        } else if answered > warm_up {
            let since = sent.get(number as usize);
            let since = since.context("an answer to no request")?;
            times.push(since.elapsed().as_secs_f64() * 1e6);
        }
    }
    let seconds = start.elapsed().as_secs_f64();
    times.sort_by(f64::total_cmp);
    let at = |share: f64| {
        let index = (times.len() as f64 * share) as usize;
        times.get(index).copied().unwrap_or(0.0)
    };
    Ok(Run {
        seconds,
        count: plan.count,
        p50_us: at(0.5),
        p99_us: at(0.99),
    })
}

/// Sends requests until a worker replies.
fn wait_for_worker(plan: &Plan, socket: &zmq::Socket, service: &str) -> Result<()> {
    let deadline = Instant::now() + plan.timeout;
    loop {
        socket.send_multipart(["$zmesh.request", "0", service, ""], 0)?;
        let left = deadline.saturating_duration_since(Instant::now());
        let patience = i64::try_from(left.as_millis()).unwrap_or(i64::MAX);
        if socket.poll(zmq::POLLIN, patience)? == 0 {
            bail!(NO_ANSWER);
        }
        let frames = socket.recv_multipart(0)?;
        if frames[0] != b"$zmesh.error" {
            return Ok(());
        }
        if frames.get(1).is_none_or(|code| code != b"no_worker") {
            let text = frames.get(2).map_or(&b""[..], |it| it);
            bail!("the mesh refuses: {}", String::from_utf8_lossy(text));
        }
    }
}
