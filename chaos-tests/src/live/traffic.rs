//! Clients of every pattern that keep a mesh busy until a test ends.

use super::service;
use super::socket::{publisher, receive, subscriber};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Interval of the checks whether to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Interval between tasks, and between requests.
const PAUSE: Duration = Duration::from_millis(10);

/// Threads with clients. They end when this is dropped.
pub struct Traffic {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A thread that panicked has already printed its message.
            let _ = thread.join();
        }
    }
}

impl Traffic {
    /// Starts a publisher and a subscriber at each endpoint, and requests and tasks from the first
    /// to the last one.
    pub fn start(endpoints: &[String]) -> Self {
        let mut traffic = Self {
            stop: Arc::default(),
            threads: Vec::new(),
        };
        let context = zmq::Context::new();
        for endpoint in endpoints {
            let socket = subscriber(&context, endpoint.clone(), &["STOCK."]);
            traffic.run(move |stop| {
                while !stop.load(Ordering::Relaxed) {
                    receive(&socket, POLL_INTERVAL);
                }
            });
        }
        for endpoint in endpoints {
            let socket = publisher(&context, endpoint.clone());
            traffic.run(move |stop| publish(stop, &socket));
        }
        let ends = [endpoints.first(), endpoints.last()];
        let [from, to] = ends.map(|it| it.expect("an endpoint").clone());
        let (asks, pushes) = (from.clone(), from);
        let (serves, works) = (to.clone(), to);
        traffic.run(move |stop| service::serve(stop, &serves, "risk"));
        traffic.run(move |stop| service::ask(stop, &asks, "risk", PAUSE));
        traffic.run(move |stop| service::work(stop, &works, "thumbs", PAUSE / 2));
        traffic.run(move |stop| service::push(stop, &pushes, "thumbs", PAUSE));
        traffic
    }

    fn run(&mut self, client: impl FnOnce(&AtomicBool) + Send + 'static) {
        let stop = Arc::clone(&self.stop);
        self.threads.push(thread::spawn(move || client(&stop)));
    }
}

/// Publishes stock quotes, at a rate that rises and falls within a minute.
fn publish(stop: &AtomicBool, socket: &zmq::Socket) {
    let begin = Instant::now();
    for number in (0..10).cycle() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let topic = format!("STOCK.{number}");
        // While a node is down, the message waits in the socket.
        let _ = socket.send_multipart([topic.as_bytes(), b"187.32"], zmq::DONTWAIT);
        let wave = (begin.elapsed().as_secs_f64() / 10.0).sin();
        // The interval between messages. Nothing waits for it.
        thread::sleep(Duration::from_secs_f64(0.002 + 0.001 * wave));
    }
}
