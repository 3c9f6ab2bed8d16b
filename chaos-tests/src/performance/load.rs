//! A libzmq publisher and subscriber that measure the rate or the latency between two endpoints.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::live::socket::{connect, receive};
use crate::live::wait::{self, TIMEOUT};

/// Limits for the messages that are sent and not received, so that no queue overflows.
const WINDOW: usize = 100_000;
const WINDOW_BYTES: usize = 32 << 20;

/// The time between two messages of a latency run, and their number.
const LATENCY_STEP: Duration = Duration::from_micros(100);
const LATENCY_COUNT: u32 = 20_000;

/// A pair of sockets, after a first message has passed.
pub(super) struct Pair {
    publisher: zmq::Socket,
    subscriber: zmq::Socket,
    prefix: String,
}

impl Pair {
    /// Connects both sockets. All topics begin with this prefix.
    pub(super) fn connect(from: &str, to: &str, prefix: &str) -> Result<Self> {
        let publisher = connect(&zmq::Context::new(), zmq::XPUB, &[from.into()]);
        let subscriber = connect(&zmq::Context::new(), zmq::SUB, &[to.into()]);
        subscriber.set_subscribe(prefix.as_bytes())?;
        let probe = |body: &str| publisher.send_multipart([prefix, body], 0);
        wait::until("a first message", || {
            probe("first").expect("the socket has no limit");
            receive(&subscriber, Duration::from_millis(20))
        });
        probe("last")?;
        while receive(&subscriber, TIMEOUT).context("a message is lost")?[1] != b"last" {}
        subscriber.set_rcvtimeo(TIMEOUT.as_millis().try_into()?)?;
        Ok(Self {
            publisher,
            subscriber,
            prefix: prefix.into(),
        })
    }

    /// Sends messages on so many topics in turn, and returns how many arrive in a second.
    pub(super) fn rate(self, topics: usize, payloads: &[Vec<u8>], count: usize) -> Result<f64> {
        let topics = Vec::from_iter((0..topics).map(|it| format!("{}{it}", self.prefix)));
        let window = WINDOW.min(WINDOW_BYTES / payloads[0].len());
        let (received, start) = (&AtomicUsize::new(0), Instant::now());
        let (publisher, subscriber) = (self.publisher, self.subscriber);
        thread::scope(|scope| {
            let receiver = scope.spawn(move || {
                let mut frame = zmq::Message::new();
                for number in 1..=count {
                    (0..2).try_for_each(|_| subscriber.recv(&mut frame, 0))?;
                    received.store(number, Ordering::Relaxed);
                }
                Ok::<_, zmq::Error>(count as f64 / start.elapsed().as_secs_f64())
            });
            for number in 0..count {
                while number >= received.load(Ordering::Relaxed) + window && !receiver.is_finished()
                {
                    thread::sleep(Duration::from_millis(1));
                }
                publisher.send(&topics[number % topics.len()], zmq::SNDMORE)?;
                publisher.send(&payloads[number % payloads.len()][..], 0)?;
            }
            let rate = receiver.join().expect("it does not panic");
            rate.context("messages are lost")
        })
    }

    /// The median latency of 128 B at 10,000 messages a second, in microseconds.
    pub(super) fn latency(self) -> Result<f64> {
        let (subscriber, start) = (self.subscriber, Instant::now());
        let receiver = thread::spawn(move || {
            let latency = |_| {
                let message = subscriber.recv_multipart(0)?;
                let sent = message[1].first_chunk().context("a wrong message")?;
                Ok((start.elapsed().as_secs_f64() - f64::from_le_bytes(*sent)) * 1e6)
            };
            (0..LATENCY_COUNT).map(latency).collect::<Result<Vec<_>>>()
        });
        let mut payload = [0; 128];
        for number in 0..LATENCY_COUNT {
            thread::sleep((LATENCY_STEP * number).saturating_sub(start.elapsed()));
            payload[..8].copy_from_slice(&start.elapsed().as_secs_f64().to_le_bytes());
            let frames = [self.prefix.as_bytes(), &payload];
            self.publisher.send_multipart(frames, 0)?;
        }
        Ok(super::median(receiver.join().expect("it does not panic")?))
    }
}
