//! Latency at a fixed rate, measured from the time at which each message was due.
//!
//! The load is open: a late message does not delay the next ones, and its delay counts. So a pause
//! of the mesh shows in every message that was due during the pause.

use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::*};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use serde::Serialize;

use super::ends::{Publisher, Received, Subscriber};
use super::plan::Plan;
use super::session::{SILENCE, Session};
use super::throughput::joined;

/// Messages of this time are not counted: caches and buffers are cold.
const WARM_UP: Duration = Duration::from_millis(500);
/// Time between the start signal and the first message.
const HEAD_START: Duration = Duration::from_millis(20);
/// A sleep may end this much late, so the rest of a wait polls the clock.
const SLEEP_SLACK: Duration = Duration::from_micros(60);
/// Size of the due time at the start of each payload.
const STAMP_BYTES: usize = 8;

/// The result of one run.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Latency {
    pub(super) p50_us: f64,
    pub(super) p90_us: f64,
    pub(super) p99_us: f64,
    pub(super) p999_us: f64,
    pub(super) max_us: f64,
    /// The 99th percentile of the publishers' own delay, which the latencies above include.
    pub(super) publisher_p99_us: f64,
    /// Messages counted, over all subscribers.
    pub(super) messages: u64,
    /// Messages that did not arrive, summed over the subscribers.
    pub(super) lost: u64,
}

/// Sends at a fixed rate for so many seconds.
pub(super) fn run(plan: &Plan, rate: u64, seconds: u64) -> Result<Latency> {
    let Session {
        publishers,
        mut subscribers,
    } = Session::open(plan)?;
    let warm_up = rate * WARM_UP.as_millis() as u64 / 1000;
    let pace = Pace {
        epoch: Instant::now(),
        interval_nanos: 1e9 / rate as f64,
        warm_up,
        count: warm_up + rate * seconds,
        start: Barrier::new(plan.publishers + plan.subscribers),
        listening: AtomicUsize::new(plan.subscribers),
        broken: AtomicBool::new(false),
        zero_nanos: std::sync::OnceLock::new(),
    };

    let (send_delays, results) = thread::scope(|scope| {
        let pace = &pace;
        let senders: Vec<_> = publishers
            .into_iter()
            .enumerate()
            .map(|(number, socket)| scope.spawn(move || pace.publish(plan, number, socket)))
            .collect();
        let receivers: Vec<_> = subscribers
            .iter_mut()
            .enumerate()
            .map(|(number, socket)| scope.spawn(move || pace.subscribe(plan, number, socket)))
            .collect();
        let send_delays: Result<Vec<_>> = senders.into_iter().map(joined).collect();
        let results: Result<Vec<_>> = receivers.into_iter().map(joined).collect();
        anyhow::Ok((send_delays?, results?))
    })?;

    let all_send_delays = merged(send_delays)?;
    let lost = plan.lost(pace.count, results.iter().map(|(_, received)| *received));
    let all = merged(results.into_iter().map(|(histogram, _)| histogram))?;
    let at = |quantile| all.value_at_quantile(quantile) as f64 / 1e3;
    Ok(Latency {
        p50_us: at(0.5),
        p90_us: at(0.9),
        p99_us: at(0.99),
        p999_us: at(0.999),
        max_us: all.max() as f64 / 1e3,
        publisher_p99_us: all_send_delays.value_at_quantile(0.99) as f64 / 1e3,
        messages: all.len(),
        lost,
    })
}

fn histogram() -> Result<Histogram<u64>> {
    Histogram::new_with_bounds(1, 3_600_000_000_000, 3).context("no histogram")
}

fn merged(all: impl IntoIterator<Item = Histogram<u64>>) -> Result<Histogram<u64>> {
    let mut sum = histogram()?;
    for one in all {
        sum.add(one).context("histograms of one run are alike")?;
    }
    Ok(sum)
}

/// The schedule of a run, and the state that its threads share.
struct Pace {
    /// Due times count from here.
    epoch: Instant,
    interval_nanos: f64,
    /// Number of messages that are sent first and not counted.
    warm_up: u64,
    count: u64,
    start: Barrier,
    /// Subscribers that still wait for messages.
    listening: AtomicUsize,
    /// A thread has failed, so the others stop.
    broken: AtomicBool,
    /// When the first message is due.
    zero_nanos: std::sync::OnceLock<u64>,
}

impl Pace {
    fn now_nanos(&self) -> u64 {
        self.epoch.elapsed().as_nanos() as u64
    }

    /// Sets the due time of the first message, shortly after all threads have started.
    fn begin(&self) -> u64 {
        self.start.wait();
        *self
            .zero_nanos
            .get_or_init(|| self.now_nanos() + HEAD_START.as_nanos() as u64)
    }

    fn due_nanos(&self, zero: u64, message: u64) -> u64 {
        zero + (message as f64 * self.interval_nanos) as u64
    }

    /// Sends every message of one publisher when it is due. Returns the delays of the sends.
    fn publish(&self, plan: &Plan, number: usize, mut socket: Publisher) -> Result<Histogram<u64>> {
        let mut send_delays = histogram()?;
        let mut payload = vec![b'x'; plan.size.max(STAMP_BYTES)];
        let zero = self.begin();
        for message in (number as u64..self.count).step_by(plan.publishers) {
            let due = self.due_nanos(zero, message);
            self.wait_until(due);
            if self.broken.load(Relaxed) {
                break;
            }
            payload[..STAMP_BYTES].copy_from_slice(&due.to_le_bytes());
            let topic = &plan.topics[message as usize % plan.topics.len()];
            socket.send(topic, &payload)?;
            socket.flush()?;
            send_delays.saturating_record(self.now_nanos().saturating_sub(due));
        }

        while self.listening.load(Acquire) > 0 {
            socket.pause(Duration::from_millis(1));
        }
        Ok(send_delays)
    }

    /// Sleeps for most of the time, and yields for the rest.
    fn wait_until(&self, due: u64) {
        loop {
            let left = Duration::from_nanos(due.saturating_sub(self.now_nanos()));
            match left.checked_sub(SLEEP_SLACK) {
                Some(sleep) if !sleep.is_zero() => thread::sleep(sleep),
                _ if left.is_zero() => return,
                _ => thread::yield_now(),
            }
        }
    }

    /// Receives until all messages have arrived or none has arrived for [`SILENCE`]. Returns the
    /// latencies and the number of messages.
    fn subscribe(
        &self,
        plan: &Plan,
        number: usize,
        socket: &mut Subscriber,
    ) -> Result<(Histogram<u64>, u64)> {
        let result = self.record_latencies(plan, number, socket);
        if result.is_err() {
            self.broken.store(true, Relaxed);
        }
        self.listening.fetch_sub(1, Release);
        result
    }

    /// Receives one subscriber's messages until all have arrived or the path falls silent. Returns
    /// the latencies after the warm-up, in nanoseconds, and the number of messages.
    fn record_latencies(
        &self,
        plan: &Plan,
        number: usize,
        socket: &mut Subscriber,
    ) -> Result<(Histogram<u64>, u64)> {
        let mut times = histogram()?;
        let mut received = 0;
        let zero = self.begin();
        let counted_from = self.due_nanos(zero, self.warm_up);
        let interval_nanos = self.interval_nanos * plan.subscriptions() as f64;
        let silence = SILENCE.as_nanos() as u64 + interval_nanos as u64;
        let expected = plan.expected(self.count, number);
        let mut last = zero;
        while received < expected {
            match socket.receive()? {
                Received::Message => {}
                Received::Probe(_) => continue,
                Received::Nothing if self.now_nanos() < last.saturating_add(silence) => continue,
                Received::Nothing => break,
            }
            last = self.now_nanos();
            received += 1;
            let stamp = socket.payload().first_chunk::<STAMP_BYTES>().copied();
            let due = stamp
                .map(u64::from_le_bytes)
                .context("received a message that is not from this benchmark")?;
            if due >= counted_from {
                times.saturating_record(last.saturating_sub(due));
            }
        }

        Ok((times, received))
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::{Path, topics};
    use super::*;

    #[test]
    fn a_run_counts_every_message_after_the_warm_up() {
        let plan = Plan {
            path: Path::Direct,
            size: 128,
            publishers: 2,
            subscribers: 2,
            topics: topics("t", 3),
            topic_per_subscriber: false,
            timeout: Duration::from_secs(10),
        };
        let result = run(&plan, 1000, 1).expect("a run");
        assert_eq!((result.messages, result.lost), (2000, 0));
        assert!(result.p50_us <= result.p99_us && result.p99_us <= result.max_us);
        assert!(result.p50_us > 0.0);
    }
}
