//! `zmesh bench request`: requests through the mesh, in turn with those through one libzmq
//! ROUTER/DEALER proxy and through NATS.

mod bare;
mod others;
mod owners;
mod results;

use std::net::SocketAddr;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use self::owners::Place;
use self::results::Results;
use super::plan::Path;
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
enum Route {
    Mesh { service: String },
    Proxy { requester: String, worker: String },
}

/// The sending end of a run.
trait Requester {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()>;

    /// Receives a reply, and returns the number of its request.
    fn receive(&mut self, timeout: Duration) -> Result<u64>;
}

impl Requester for (&zmq::Socket, &Route) {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()> {
        let (socket, route) = *self;
        send(socket, route, &number.to_string(), body)
    }

    fn receive(&mut self, timeout: Duration) -> Result<u64> {
        let (socket, _) = *self;
        receive_reply(socket, timeout)
    }
}

/// A path of the requests, and its clients.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Path(&'a Path),
    Proxy,
}

impl Subject<'_> {
    fn name(self) -> String {
        match self {
            Self::Path(path) => path.to_string(),
            Self::Proxy => "proxy".into(),
        }
    }

    /// The nodes of the requester and the worker, if the path leads through a mesh.
    fn ends(self) -> Option<[SocketAddr; 2]> {
        match self {
            Self::Path(path) => path.nodes().map(|(from, to)| [from, to[0]]),
            Self::Proxy => None,
        }
    }

    fn run(self, plan: &Plan, service: String) -> Result<Run> {
        match self {
            Self::Path(Path::Mesh { from, to }) => through_mesh(plan, *from, to[0], service),
            Self::Path(Path::Rust {
                from,
                to,
                is_encrypted,
            }) => others::with_rust(plan, [*from, to[0]], *is_encrypted, &service),
            Self::Path(Path::Nats { from, to }) => {
                others::through_nats(plan, [*from, to[0]], service)
            }
            Self::Path(Path::Bare { from, to }) => bare::run(plan, [*from, to[0]], &service),
            Self::Path(Path::Direct) | Self::Proxy => through_proxy(plan),
        }
    }
}

/// Measures the subjects in turn: those of the mesh with each place of the owner.
fn measure(plan: &Plan, subjects: &[Subject<'_>]) -> Result<Results> {
    let places = subjects[0].ends().map(Place::all).unwrap_or_default();
    let mut results = Results::new(&places);
    for number in 1..=plan.runs {
        let mut rates = Vec::new();
        for subject in subjects {
            let mut services = Vec::new();
            if let Some(ends) = subject.ends() {
                for place in &places {
                    services.push((Some(*place), place.service(ends)?));
                }
            }

            if services.is_empty() {
                services.push((None, owners::new_service()));
            }
            let mut shown = Vec::new();
            for (place, service) in services {
                let run = subject.run(plan, service)?;
                shown.push(format!("{}/s", thousands(run.rate() as u64)));
                results.add(subject.name(), place, run);
            }
            rates.push(format!("{} {}", subject.name(), shown.join(" ")));
        }

        let runs = plan.runs;
        let rates = rates.join(", ");
        stderr::print(&format!("request {number}/{runs} {rates}"));
    }

    Ok(results)
}

/// Runs the benchmark, and returns the text to print.
pub(super) fn run(plan: &Plan, as_json: bool) -> Result<String> {
    let mut paths = plan.paths.clone();
    // This program has no bare client with CURVE.
    if let Some(Path::Mesh { from, to }) = paths.first().cloned() {
        paths.push(Path::Bare { from, to });
    }
    let systems = Systems::of(&paths);
    let mut subjects: Vec<_> = paths.iter().map(Subject::Path).collect();
    subjects.push(Subject::Proxy);
    let systems = systems.with_proxy();
    let results = measure(plan, &subjects)?;
    Ok(if as_json {
        results.json(plan, &systems).to_string()
    } else {
        results.text(plan, &systems)
    })
}

fn through_mesh(plan: &Plan, from: SocketAddr, to: SocketAddr, service: String) -> Result<Run> {
    let context = zmq::Context::new();
    let worker = socket(&context, &format!("tcp://{to}"))?;
    let requester = socket(&context, &format!("tcp://{from}"))?;
    let credit = plan.in_flight.clamp(1, 10_000).to_string();
    worker.send_multipart(["$zmesh.serve", &service, &credit], 0)?;
    let working = thread::spawn(move || echo(&worker));
    let known = wait_for_worker(plan, &requester, &service);
    let known = known.with_context(|| format!("the worker at {to} is not known at {from}"));
    let run = known.and_then(|()| send_requests(plan, &mut (&requester, &Route::Mesh { service })));
    drop(requester);
    end(context, working);
    run
}

/// Measures one run through a libzmq ROUTER-DEALER proxy in this process.
fn through_proxy(plan: &Plan) -> Result<Run> {
    let context = zmq::Context::new();
    let front = context.socket(zmq::ROUTER)?;
    let back = context.socket(zmq::DEALER)?;
    let listen = |socket: &zmq::Socket| -> Result<String> {
        socket.set_linger(0)?;
        socket.bind("tcp://127.0.0.1:*")?;
        let endpoint = socket.get_last_endpoint()?;
        endpoint.map_err(|_| anyhow::anyhow!("libzmq names no address"))
    };

    let route = Route::Proxy {
        requester: listen(&front)?,
        worker: listen(&back)?,
    };
    let Route::Proxy { requester, worker } = &route else {
        bail!("it was just made");
    };

    let requester = socket(&context, requester)?;
    let worker = socket(&context, worker)?;
    let proxying = thread::spawn(move || zmq::proxy(&front, &back));
    let working = thread::spawn(move || echo(&worker));
    let run = send_requests(plan, &mut (&requester, &route));
    drop(requester);
    end(context, working);
    drop(proxying.join());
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
fn send(socket: &zmq::Socket, route: &Route, name: &str, body: &[u8]) -> Result<()> {
    match route {
        Route::Mesh { service } => {
            let words = [b"$zmesh.request", name.as_bytes(), service.as_bytes(), body];
            socket.send_multipart(words, 0)?;
        }
        Route::Proxy { .. } => socket.send_multipart([b"", name.as_bytes(), b"", body], 0)?,
    }
    Ok(())
}

/// Receives a reply, and returns the id of its request.
fn receive_reply(socket: &zmq::Socket, timeout: Duration) -> Result<u64> {
    let timeout_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
    if socket.poll(zmq::POLLIN, timeout_ms)? == 0 {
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
fn send_requests(plan: &Plan, requester: &mut impl Requester) -> Result<Run> {
    let body = vec![b'x'; plan.size];
    // The first requests are not counted: caches are cold.
    let warm_up = (plan.count / 20).clamp(1, 10_000);
    let mut sent = vec![Instant::now(); 1];
    let mut times = Vec::with_capacity(plan.count as usize);
    let all = warm_up + plan.count;
    let mut next = 1;
    let mut answered = 0;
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
            let since = sent
                .get(number as usize)
                .context("an answer to no request")?;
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
        let timeout_ms = i64::try_from(left.as_millis()).unwrap_or(i64::MAX);
        if socket.poll(zmq::POLLIN, timeout_ms)? == 0 {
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
