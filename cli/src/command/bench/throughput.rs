//! Throughput: from the first message sent to the last one received.

use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::*};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Serialize;

use super::ends::{Publisher, Received, Subscriber};
use super::plan::{Plan, share};
use super::session::{SILENCE, Session};

/// Maximum number of bytes in flight: far more than socket buffers hold and less than a node's
/// queue for one subscriber, so that a run measures speed and not drops at a full queue.
const WINDOW_BYTES: u64 = 32 << 20;
/// Pause of a publisher while the window is full.
const WINDOW_PAUSE: Duration = Duration::from_micros(100);
/// More publishers than this share one [`WINDOW_PAUSE`]: each pauses that many times as long.
/// Otherwise their wake-ups would take the processors from what is measured.
const FEW_PUBLISHERS: usize = 64;

/// The result of one run.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Throughput {
    /// Number of messages sent; each goes to every subscriber of its topic.
    pub(super) messages: u64,
    /// Messages that the slowest subscriber received; with a topic each, all subscribers together.
    pub(super) received: u64,
    /// Time from the first send to the last receive.
    pub(super) seconds: f64,
    /// Payload of the received messages, in 10⁶ bytes a second.
    pub(super) megabytes_per_second: f64,
    /// Messages that did not arrive, summed over the subscribers.
    pub(super) lost: u64,
}

impl Throughput {
    pub(super) fn messages_per_second(&self) -> f64 {
        self.received as f64 / self.seconds
    }
}

/// Sends `count` messages, and waits until they have arrived.
pub(super) fn run(plan: &Plan, count: u64) -> Result<Throughput> {
    // The subscribers stay open until the end, so that closing them is not measured.
    let Session {
        publishers,
        mut subscribers,
    } = Session::open(plan)?;
    let flow = Flow::new(plan, count);
    let (first, received) = thread::scope(|scope| {
        let senders: Vec<_> = publishers
            .into_iter()
            .enumerate()
            .map(|(number, socket)| {
                let flow = &flow;
                scope.spawn(move || flow.publish(number, socket))
            })
            .collect();

        let receivers: Vec<_> = subscribers
            .iter_mut()
            .enumerate()
            .map(|(number, socket)| {
                let flow = &flow;
                scope.spawn(move || flow.subscribe(number, socket))
            })
            .collect();

        let first: Result<Vec<Instant>> = senders.into_iter().map(joined).collect();
        let received: Result<Vec<(u64, Instant)>> = receivers.into_iter().map(joined).collect();
        anyhow::Ok((first?, received?))
    })?;

    let first = first.into_iter().min().unwrap_or_else(Instant::now);
    let last = received
        .iter()
        .map(|(_, last)| *last)
        .max()
        .unwrap_or(first);
    let seconds = last
        .saturating_duration_since(first)
        .as_secs_f64()
        .max(f64::MIN_POSITIVE);
    let counts = || received.iter().map(|(received, _)| *received);
    let delivered = plan.delivered(counts());
    Ok(Throughput {
        messages: count,
        received: delivered,
        seconds,
        megabytes_per_second: delivered as f64 * plan.size as f64 / seconds / 1e6,
        lost: plan.lost(count, counts()),
    })
}

/// The result of a thread of the bench.
pub(super) fn joined<T>(handle: thread::ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    handle
        .join()
        .unwrap_or_else(|_| Err(anyhow::anyhow!("a thread of the bench ended early")))
}

/// The progress of each thread, which limits the messages in flight.
struct Flow<'a> {
    plan: &'a Plan,
    count: u64,
    /// Maximum number of messages in flight.
    window: u64,
    /// Number of messages after which a publisher reports its progress.
    send_stride: u64,
    /// The same for a subscriber. What all have received but not reported must not fill the window.
    receive_stride: u64,
    /// Pause of a publisher while the window is full.
    pause: Duration,
    sent: Vec<AtomicU64>,
    received: Vec<AtomicU64>,
    /// A subscriber has given up: nothing more will arrive.
    broken: AtomicBool,
    start: Barrier,
}

impl<'a> Flow<'a> {
    fn new(plan: &'a Plan, count: u64) -> Self {
        let message_bytes = (plan.size + plan.topics[0].len() + 16) as u64;
        let parties = plan.publishers as u64;
        let window = (WINDOW_BYTES / message_bytes).max(2 * parties);
        let counters = |number| (0..number).map(|_| AtomicU64::new(0)).collect();
        let stride = |threads: usize| (window / 4 / threads as u64).clamp(1, 256);
        Self {
            plan,
            count,
            window,
            send_stride: stride(plan.publishers),
            receive_stride: stride(plan.publishers.max(plan.subscriptions())),
            pause: match plan.publishers {
                ..=FEW_PUBLISHERS => WINDOW_PAUSE,
                many => WINDOW_PAUSE * many as u32,
            },
            sent: counters(plan.publishers),
            received: counters(plan.subscribers),
            broken: AtomicBool::new(false),
            start: Barrier::new(plan.publishers + plan.subscribers),
        }
    }

    /// Sends one publisher's share of the messages. Returns the time just before the first.
    fn publish(&self, number: usize, mut socket: Publisher) -> Result<Instant> {
        let plan = self.plan;
        let share_of = |publisher| share(self.count, plan.publishers, publisher);
        let payload = vec![b'x'; plan.size];
        // Each publisher continues the topics of the one before, as `Plan::expected` assumes.
        let before: u64 = (0..number).map(share_of).sum();
        let first_topic = before as usize % plan.topics.len();
        let mut topics = plan.topics.iter().cycle().skip(first_topic);
        self.start.wait();

        let first = Instant::now();
        let mut until_report = self.send_stride;
        for sent in 1..=share_of(number) {
            let topic = topics.next().map_or("", String::as_str);
            socket.send(topic, &payload)?;
            until_report -= 1;
            if until_report == 0 {
                until_report = self.send_stride;
                self.sent[number].store(sent, Release);
                socket.flush()?;
                if !self.wait_for_room(&socket) {
                    break;
                }
            }
        }

        socket.flush()?;
        self.wait_for_all(&socket);
        Ok(first)
    }

    /// Waits while the window is full; false if a subscriber has given up.
    fn wait_for_room(&self, socket: &Publisher) -> bool {
        while self.in_flight() > self.window {
            if self.broken.load(Acquire) {
                return false;
            }
            socket.pause(self.pause);
        }
        true
    }

    /// Keeps a publisher's socket open until everything has arrived.
    fn wait_for_all(&self, socket: &Publisher) {
        while self.delivered() < self.count && !self.broken.load(Acquire) {
            socket.pause(self.pause.max(10 * WINDOW_PAUSE));
        }
    }

    fn in_flight(&self) -> u64 {
        let sent: u64 = self.sent.iter().map(|sent| sent.load(Acquire)).sum();
        sent.saturating_sub(self.delivered())
    }

    fn delivered(&self) -> u64 {
        let received = self.received.iter().map(|it| it.load(Acquire));
        self.plan.delivered(received)
    }

    /// Receives until all messages have arrived or none has arrived for [`SILENCE`]. Returns their
    /// number and the time of the last.
    fn subscribe(&self, number: usize, socket: &mut Subscriber) -> Result<(u64, Instant)> {
        let expected = self.plan.expected(self.count, number);
        let mut received = 0;
        let mut until_report = self.receive_stride;
        self.start.wait();

        let mut last = Instant::now();
        // The start of the current silence. `last` can be a whole stride older.
        let mut silent_since = None;
        while received < expected {
            match socket.receive() {
                Ok(Received::Message) => received += 1,
                Ok(Received::Probe(_)) => continue,
                Ok(Received::Nothing) => {
                    if silent_since.get_or_insert_with(Instant::now).elapsed() < SILENCE {
                        continue;
                    }
                    self.broken.store(true, Release);
                    break;
                }
                Err(error) => {
                    self.broken.store(true, Release);
                    return Err(error);
                }
            }

            silent_since = None;
            until_report -= 1;
            if until_report == 0 || received == expected {
                until_report = self.receive_stride;
                last = Instant::now();
                self.received[number].store(received, Release);
            }
        }

        Ok((received, last))
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::{Path, disjoint_topics, topics};
    use super::*;

    #[test]
    fn every_message_arrives_at_every_subscriber() {
        let plan = Plan {
            path: Path::Direct,
            size: 0,
            publishers: 3,
            subscribers: 2,
            topics: topics("t", 5),
            topic_per_subscriber: false,
            timeout: Duration::from_secs(10),
        };
        let result = run(&plan, 10_000).expect("a run");
        assert_eq!((result.received, result.lost), (10_000, 0));
        assert!(result.messages_per_second() > 0.0);
    }

    fn with_a_topic_each(subscribers: usize, size: usize) -> Plan {
        Plan {
            path: Path::Direct,
            size,
            publishers: 3,
            subscribers,
            topics: disjoint_topics("t", subscribers),
            topic_per_subscriber: true,
            timeout: Duration::from_secs(10),
        }
    }

    #[test]
    fn each_message_arrives_at_the_subscriber_of_its_topic() {
        // Fewer messages than subscribers, an uneven share, and more than the window holds.
        for (count, size) in [(5, 0), (1001, 0), (200, 512 << 10)] {
            let result = run(&with_a_topic_each(20, size), count).expect("a run");
            assert_eq!((result.received, result.lost), (count, 0));
        }
    }

    #[test]
    fn what_was_lost_does_not_count_as_speed() {
        let half = Throughput {
            messages: 1000,
            received: 500,
            seconds: 2.0,
            megabytes_per_second: 0.0,
            lost: 500,
        };
        assert_eq!(half.messages_per_second(), 250.0);
    }

    #[test]
    fn large_messages_pass_through_a_window_of_few() {
        let plan = Plan {
            path: Path::Direct,
            size: 20 << 20,
            publishers: 1,
            subscribers: 1,
            topics: topics("t", 1),
            topic_per_subscriber: false,
            timeout: Duration::from_secs(10),
        };
        assert_eq!(run(&plan, 6).expect("a run").lost, 0);
    }
}
