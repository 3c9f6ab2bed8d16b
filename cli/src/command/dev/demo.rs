//! Made-up traffic from plain ZeroMQ sockets: stock quotes with subscribers and last values, a
//! service and a work queue.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use rand::RngExt;

use super::Ready;
use crate::{access, http};

/// Symbols and their first prices in cents.
const STOCKS: [(&str, i64); 8] = [
    ("AAPL", 18_732),
    ("AMZN", 17_810),
    ("GOOG", 14_155),
    ("INTC", 4_391),
    ("META", 48_450),
    ("MSFT", 41_020),
    ("NVDA", 87_535),
    ("TSLA", 17_283),
];
/// Pause between two quotes.
const PAUSE: Duration = Duration::from_millis(100);

/// The rule that keeps the last quotes.
pub(super) const KEEP: &str = "STOCK.=keep=1";

const SERVICE: &str = "risk";
const QUEUE: &str = "orders";

/// Pause between two requests, and between two tasks.
const WORK_PAUSE: Duration = Duration::from_millis(250);

/// The second order has this stock, and becomes a dead letter. It is done if it is retried.
const HALTED: &str = "HALTED";

/// The running clients.
pub(super) struct Demo {
    /// The trader stops when this is dropped.
    trading: Sender<()>,
    trader: JoinHandle<()>,
}

impl Demo {
    /// Stops the orders, and deletes their queue. A mesh that stops with tasks in memory would wait
    /// for workers, and then report the tasks as lost.
    pub(super) fn clear(self, nodes: &[Ready]) {
        drop(self.trading);
        let _ = self.trader.join();
        // Any node that still runs will do.
        for node in nodes.iter().filter_map(|it| it.client.parse().ok()) {
            if http::delete(&node, "queues", &[("queue", QUEUE)]).is_ok() {
                return;
            }
        }
    }
}

/// Starts the clients. All but the trader run until the process ends.
pub(super) fn start(nodes: &[Ready]) -> Result<Demo> {
    let context = zmq::Context::new();
    let socket = |kind, number: usize| -> Result<zmq::Socket> {
        let socket = context.socket(kind)?;
        socket.set_linger(0)?;
        socket.set_rcvtimeo(1000)?;
        access::prepare(&socket)?;
        let route = access::route(nodes[number % nodes.len()].client.parse()?)?;
        socket.connect(&format!("tcp://{route}"))?;
        Ok(socket)
    };
    let started = || -> Result<Demo> {
        let publishers = (0..nodes.len()).map(|number| socket(zmq::PUB, number));
        let publishers: Vec<_> = publishers.collect::<Result<_>>()?;
        spawn(move || publish(&publishers))?;
        for (number, prefix) in [(1, "STOCK."), (2, "STOCK.A")] {
            let subscriber = socket(zmq::SUB, number)?;
            subscriber.set_subscribe(prefix.as_bytes())?;
            spawn(move || subscribe(&subscriber))?;
        }
        let (server, worker) = (socket(zmq::DEALER, 1)?, socket(zmq::DEALER, 2)?);
        spawn(move || consume(&server, ["$zmesh.serve", SERVICE, "1"], reply))?;
        spawn(move || consume(&worker, ["$zmesh.work", QUEUE, "1"], finish))?;
        let (orders, (trading, stop)) = (socket(zmq::DEALER, 0)?, channel());
        let trader = spawn(move || trade(&orders, &stop))?;
        Ok(Demo { trading, trader })
    };
    started().context("cannot start the demo")
}

fn spawn(client: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("demo".into());
    Ok(thread.spawn(client)?)
}

fn subscribe(socket: &zmq::Socket) {
    while matches!(
        socket.recv_multipart(0),
        Ok(_) | Err(zmq::Error::EAGAIN | zmq::Error::EINTR)
    ) {}
}

/// Answers requests or tasks. It registers again when idle, because its node may have restarted.
fn consume(socket: &zmq::Socket, registration: [&str; 3], answer: fn(&str, &str) -> Vec<String>) {
    loop {
        let _ = socket.send_multipart(registration, 0);
        while let Ok(frames) = socket.recv_multipart(0) {
            let mut texts = frames.iter().map(|it| String::from_utf8_lossy(it));
            let (id, body) = (
                texts.next().unwrap_or_default(),
                texts.next_back().unwrap_or_default(),
            );
            let _ = socket.send_multipart(&answer(&id, &body), 0);
        }
    }
}

fn reply(id: &str, order: &str) -> Vec<String> {
    vec![id.into(), format!("approved: {order}")]
}

fn finish(id: &str, order: &str) -> Vec<String> {
    let is_first_try = !id.contains('.');
    match order.contains(HALTED) && is_first_try {
        true => vec![
            "$zmesh.reject".into(),
            id.into(),
            "trading is halted".into(),
        ],
        false => vec!["$zmesh.done".into(), id.into()],
    }
}

/// Sends each order to the service and to the queue. Some tasks are delayed, so that they wait.
fn trade(socket: &zmq::Socket, stop: &Receiver<()>) {
    let pause = |_: &usize| stop.recv_timeout(WORK_PAUSE) == Err(RecvTimeoutError::Timeout);
    for number in (0usize..).take_while(pause) {
        let symbol = if number == 1 {
            HALTED
        } else {
            STOCKS[number % STOCKS.len()].0
        };
        let (id, order) = (
            number.to_string(),
            format!(r#"{{"order":{number},"buy":"{symbol}"}}"#),
        );
        let delay = if number % 10 == 9 { "10000" } else { "0" };
        // While its node is down, orders are lost.
        let _ = socket.send_multipart([SERVICE, &order], zmq::DONTWAIT);
        let _ = socket.send_multipart(
            ["$zmesh.push-later", &id, QUEUE, delay, &order],
            zmq::DONTWAIT,
        );
        let ack = [b"$zmesh.pushed", id.as_bytes()];
        while socket.recv_multipart(0).is_ok_and(|it| it != ack) {}
    }
}

/// Each stock always goes through the same node, so that its quotes stay in order.
fn publish(sockets: &[zmq::Socket]) {
    let mut prices = STOCKS.map(|(_, price)| price);
    for number in (0..STOCKS.len()).cycle() {
        let symbol = STOCKS[number].0;
        let change = prices[number].clamp(1000, 1_000_000) / 500;
        prices[number] = (prices[number] + rand::rng().random_range(-change..=change)).max(100);
        let topic = format!("STOCK.{symbol}");
        let payload = quote(symbol, prices[number]);
        // If the node is down, its quotes are lost, as usual with PUB sockets.
        let _ = sockets[number % sockets.len()].send_multipart([&topic, &payload], 0);
        std::thread::sleep(PAUSE);
    }
}

fn quote(symbol: &str, cents: i64) -> String {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let price = cents as f64 / 100.0;
    // Written by hand, because a map would not keep this order.
    format!(
        r#"{{"symbol":"{symbol}","price":{price:.2},"time_ms":{}}}"#,
        now.as_millis()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_is_json() {
        let value: serde_json::Value = serde_json::from_str(&quote("A", 12345)).expect("JSON");
        assert_eq!(value["symbol"], "A");
        assert_eq!(value["price"], 123.45);
    }
}
