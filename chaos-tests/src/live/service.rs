//! Workers, pushers and requesters that run until a test ends.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use zmesh_node::report;

use super::process::Node;
use super::socket::{Message, connect, receive};
use super::wait;

/// Interval of the checks whether to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Interval after which an idle worker repeats its registration.
const AGAIN: Duration = Duration::from_secs(1);

/// Ends these threads, even if the test fails.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Creates a DEALER socket that is registered as a worker.
///
/// # Panics
/// If the registration does not reach the owner of the service.
pub fn worker(node: &Node, service: &str, credit: &str) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let sent = socket.send_multipart(["$zmesh.serve", service, credit], 0);
    sent.expect("a new socket has room");
    wait::until_true("the worker", || {
        let services = node.services();
        let mut workers = services.iter().filter(|it| it.name == service);
        let here = |it: &report::Worker| it.node == node.options.name;
        workers.any(|it| it.workers.iter().any(here))
    });
    socket
}

/// Answers requests of a service with their own body, until it is stopped.
pub fn serve(stop: &AtomicBool, endpoint: &str, service: &str) {
    let serves = ["$zmesh.serve", service, "10"];
    run_worker(stop, endpoint, serves, |socket, request| {
        let _ = socket.send_multipart(request, zmq::DONTWAIT);
    });
}

/// Does tasks of a queue, each with this duration, until it is stopped.
pub fn work(stop: &AtomicBool, endpoint: &str, queue: &str, pause: Duration) {
    let works = ["$zmesh.work", queue, "10"];
    run_worker(stop, endpoint, works, |socket, task| {
        // The duration of a task. Nothing waits for it.
        std::thread::sleep(pause);
        let _ = socket.send_multipart([b"$zmesh.done", &task[0][..]], zmq::DONTWAIT);
    });
}

/// Repeats a registration, and handles the received messages.
fn run_worker(
    stop: &AtomicBool,
    endpoint: &str,
    registration: [&str; 3],
    mut does: impl FnMut(&zmq::Socket, Message),
) {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[endpoint.into()]);
    let mut registered_at: Option<Instant> = None;
    while !stop.load(Ordering::Relaxed) {
        if registered_at.is_none_or(|at| at.elapsed() >= AGAIN) {
            // While the node is down, the registration cannot be sent. It is repeated later.
            let _ = socket.send_multipart(registration, zmq::DONTWAIT);
            registered_at = Some(Instant::now());
        }
        if let Some(message) = receive(&socket, POLL_INTERVAL) {
            does(&socket, message);
        }
    }
}

/// Pushes tasks at this interval, until it is stopped.
pub fn push(stop: &AtomicBool, endpoint: &str, queue: &str, pause: Duration) {
    let socket = connect(&zmq::Context::new(), zmq::PUSH, &[endpoint.into()]);
    while !stop.load(Ordering::Relaxed) {
        let _ = socket.send_multipart([queue, "body"], zmq::DONTWAIT);
        // The interval between tasks. Nothing waits for it.
        std::thread::sleep(pause);
    }
}

/// Sends requests until it is stopped, with this pause after each reply.
pub fn ask(stop: &AtomicBool, endpoint: &str, service: &str, pause: Duration) {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[endpoint.into()]);
    while !stop.load(Ordering::Relaxed) {
        let _ = socket.send_multipart(["$zmesh.request", "a", service, "body"], zmq::DONTWAIT);
        // This is a reply or an error, or the node is down.
        receive(&socket, POLL_INTERVAL);
        // The pause between requests. Nothing waits for it.
        std::thread::sleep(pause);
    }
}
