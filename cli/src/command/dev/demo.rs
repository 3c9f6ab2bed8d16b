//! Made-up traffic: stock quotes with subscribers and last values, a service and a work queue.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use rand::RngExt;
use zmesh_client::{Client, Failure, Frames, PushOptions, Task};

use super::Ready;
use crate::{access, client, http};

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

/// How long an order waits for its node.
const TIMEOUT: Duration = Duration::from_secs(5);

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
    let started = || -> Result<Demo> {
        let connect =
            |node: &Ready| client::build(access::options(node.client.clone()).timeout(TIMEOUT));
        let clients: Vec<_> = nodes.iter().map(connect).collect::<Result<_>>()?;
        let at = |number: usize| clients[number % clients.len()].clone();
        let runtime = client::runtime();
        for (number, prefix) in [(1, "STOCK."), (2, "STOCK.A")] {
            let mut quotes = at(number).subscribe_raw([prefix])?;
            runtime.spawn(async move { while client::receive(&mut quotes).await.is_ok() {} });
        }

        let orders = at(0);
        let server = at(1);
        let worker = at(2);
        runtime.spawn(async move { server.serve(SERVICE, 1, reply).await });
        runtime.spawn(async move { worker.work(QUEUE, 1, finish).await });
        spawn(move || publish(&clients))?;

        let (trading, stop) = channel();
        let trader = spawn(move || send_orders(&orders, &stop))?;
        Ok(Demo { trading, trader })
    };
    started().context("cannot start the demo")
}

fn spawn(client: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("demo".into());
    Ok(thread.spawn(client)?)
}

async fn reply(order: Frames) -> Result<String, Failure> {
    Ok(format!("approved: {}", last_text(&order)))
}

async fn finish(order: Task) -> Result<(), Failure> {
    if last_text(&order.body).contains(HALTED) && !order.redelivered {
        Err(Failure::reject("trading is halted"))
    } else {
        Ok(())
    }
}

fn last_text(frames: &Frames) -> String {
    frames.text(frames.len().saturating_sub(1)).into()
}

/// Sends each order to the service and to the queue. Some tasks are delayed, so that they wait.
fn send_orders(mesh: &Client, stop: &Receiver<()>) {
    for number in 0usize.. {
        if stop.recv_timeout(WORK_PAUSE) != Err(RecvTimeoutError::Timeout) {
            break;
        }

        let symbol = if number == 1 {
            HALTED
        } else {
            let (symbol, _) = STOCKS[number % STOCKS.len()];
            symbol
        };
        let order = format!(r#"{{"order":{number},"buy":"{symbol}"}}"#);
        let delay = Duration::from_secs(if number % 10 == 9 { 10 } else { 0 });
        let options = PushOptions::default().after(delay);
        let requester = mesh.clone();
        let request = order.clone();
        client::runtime().spawn(async move { requester.call(SERVICE, request).await });
        // While its node is down, orders are lost.
        let _ = client::wait(mesh.push_with(QUEUE, order, &options));
    }
}

/// Each stock always goes through the same node, so that its quotes stay in order.
fn publish(clients: &[Client]) {
    let mut prices = STOCKS.map(|(_, price)| price);
    for number in (0..STOCKS.len()).cycle() {
        let (symbol, _) = STOCKS[number];
        let change = prices[number].clamp(1000, 1_000_000) / 500;
        prices[number] = (prices[number] + rand::rng().random_range(-change..=change)).max(100);
        let topic = format!("STOCK.{symbol}");
        let payload = quote_json(symbol, prices[number]);
        // If the node is down, its quotes are lost.
        let mesh = clients[number % clients.len()].with_timeout(PAUSE);
        let _ = client::wait(mesh.publish_unacked(topic, payload));
        std::thread::sleep(PAUSE);
    }
}

fn quote_json(symbol: &str, cents: i64) -> String {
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
        let value: serde_json::Value = serde_json::from_str(&quote_json("A", 12345)).expect("JSON");
        assert_eq!(value["symbol"], "A");
        assert_eq!(value["price"], 123.45);
    }
}
