//! How long a connection with a backlog is served before the others get their turn.

use std::task::Poll;

use zmesh_core::core::Input;
use zmesh_core::mesh::{ClientId, Time};

use super::Driver;

/// The number of reads in a turn. More would only let messages wait longer in the queues.
const READS: usize = 4;

/// The number of reads in a turn whose messages go to many different subscribers.
const MAX_READS: usize = 32;

/// After a turn, each subscriber that got messages costs one system call to write them. While
/// subscribers have fewer than this many bytes on average, these calls take more time than
/// everything else, so the turn goes on.
const WRITE_BYTES: u64 = 8 << 10;

/// A turn ends after this time in any case. One read can contain ten thousand subscriptions.
const LONGEST_TURN: Time = Time::from_millis(20);

/// A turn ends after this time, unless going on would save writes. Reads that carry pieces of
/// replicas take long, and an ack has to wait for several turns at each node.
pub(super) const USUAL_TURN: Time = Time::from_millis(4);

/// How many subscriptions of closed connections are cancelled in one turn. That takes a few
/// milliseconds.
const ENDING_PREFIXES: usize = 2048;

/// Up to this many subscriptions are cancelled at once when their connection closes. tokio runs
/// about 60 tasks between two polls of the sockets, and each task may close a connection.
const FEW_PREFIXES: usize = ENDING_PREFIXES / 60;

/// The reads of one connection between two waits.
#[derive(Debug)]
pub(crate) struct ReadTurn {
    start: Totals,
    reads: usize,
}

/// The messages that a connection has taken from the core for one write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Taken {
    pub(crate) has_messages: bool,
    /// Whether the core has no more messages. The core wakes the connection when it has new ones,
    /// so one pass for each wake-up is enough.
    pub(crate) is_exhausted: bool,
}

/// What the data thread has done since its start.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    time: Time,
    woken_clients: u64,
    /// Bytes that were put into the queues of subscribers.
    matched_bytes: u64,
}

impl ReadTurn {
    pub(crate) fn begin(driver: &Driver) -> Self {
        let start = Totals::of(driver);
        Self { start, reads: 0 }
    }

    /// Counts a read that left more data. Returns whether the connection may be read again.
    pub(crate) fn continues(&mut self, driver: &Driver) -> bool {
        self.count_read(Totals::of(driver))
    }

    /// Whether the sockets should be polled before the connection goes on.
    pub(crate) fn is_long(&self, driver: &Driver) -> bool {
        driver.now() >= self.start.time + USUAL_TURN
    }

    fn count_read(&mut self, now: Totals) -> bool {
        self.reads += 1;
        let woken = now.woken_clients - self.start.woken_clients;
        let bytes = now.matched_bytes - self.start.matched_bytes;
        let has_small_writes = bytes > 0 && bytes < woken * WRITE_BYTES;
        let (max_reads, max_time) = if has_small_writes {
            (MAX_READS, LONGEST_TURN)
        } else {
            (READS, USUAL_TURN)
        };
        self.reads < max_reads && now.time < self.start.time + max_time
    }
}

impl Totals {
    fn of(driver: &Driver) -> Self {
        Self {
            time: driver.now(),
            woken_clients: driver.woken_clients.get(),
            matched_bytes: driver.read(|core| core.router().matched_bytes()),
        }
    }
}

impl Driver {
    /// Cancels all but a few subscriptions of a closed connection. Works in steps, so that other
    /// clients are served in between.
    pub(crate) async fn end_subscriptions(&self, client: ClientId) {
        let count = self.read(|core| core.router().separable_prefixes(client).count());
        for _ in (FEW_PREFIXES..count).step_by(ENDING_PREFIXES) {
            let _turn = self.unsubscribing.lock().await;
            self.input(|core, now| {
                let prefixes = core
                    .router()
                    .separable_prefixes(client)
                    .take(ENDING_PREFIXES);
                for prefix in prefixes.map(<[u8]>::to_vec).collect::<Vec<_>>() {
                    core.handle(Input::Unsubscribe(client, &prefix), now);
                }
            });
            tokio::task::yield_now().await;
        }
    }
}

/// Yields to the tasks that a read has woken, so that they write the new messages before the reader
/// prepares its next wait. Unlike `yield_now`, this costs no system call.
pub(crate) async fn after_woken_tasks() {
    let mut has_waited = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ_BYTES: u64 = 256 << 10;

    /// The number of reads in a turn, if each read takes `time` and queues `bytes` for this many
    /// subscribers.
    fn reads(time: Time, bytes: u64, subscribers: u64) -> usize {
        let start = Totals::default();
        let mut turn = ReadTurn { start, reads: 0 };
        let after = |reads: u32| Totals {
            time: time * reads,
            woken_clients: subscribers,
            matched_bytes: bytes * u64::from(reads),
        };
        (1..).find(|reads| !turn.count_read(after(*reads)));
        turn.reads
    }

    #[test]
    fn a_turn_is_short_if_each_subscriber_has_enough_for_a_write() {
        assert_eq!(reads(Time::ZERO, READ_BYTES, 1), READS);
        assert_eq!(reads(Time::ZERO, 1000 * READ_BYTES, 1000), READS);
        assert_eq!(reads(Time::ZERO, 0, 1000), READS);
    }

    #[test]
    fn a_turn_goes_on_while_many_subscribers_have_few_messages_each() {
        assert_eq!(reads(Time::ZERO, READ_BYTES, 256), 8);
        assert_eq!(reads(Time::ZERO, READ_BYTES, 10_000), MAX_READS);
    }

    #[test]
    fn slow_reads_end_a_turn() {
        assert_eq!(reads(USUAL_TURN, 0, 0), 1);
        assert_eq!(reads(LONGEST_TURN / 10, READ_BYTES, 10_000), 10);
    }
}
