//! The timing of links. The simulation of whole nodes uses the same values.

use std::io;
use std::time::Duration;

pub use zmesh_core::dialing::{FIRST_PAUSE, LAST_PAUSE};
pub use zmesh_core::life::JOIN_TIMEOUT;

/// How often each side sends a PING, unless the link rests.
pub const PING_EVERY: Duration = Duration::from_secs(1);

/// A link is closed if nothing arrives for this long. This is longer than gossip needs to detect a
/// dead host, because the timeout is meant for connections that break between two live nodes.
pub const SILENCE: Duration = Duration::from_secs(4);

/// The minimum time between two acks that the peer has not asked for. Each ack wakes two nodes.
pub const REPLY_DELAY: Duration = Duration::from_millis(1);

/// The maximum time until the first byte of the peer arrives: two round trips of 2 s.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum time for handshake and hello, in addition to their round trips.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a peer may take to send its hello. With a key, that is four round trips of 2 s.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(12);

/// The round trips of handshake and hello with a key.
const ROUND_TRIPS: u32 = 4;

/// The round trips until the first byte of a self-test: the handshake with the relay, and the
/// relay's connection back to this node.
pub(super) const SELF_TEST_ROUND_TRIPS: u32 = 6;

/// The maximum time for handshake and hello, given how long the peer's first byte took. A time
/// above [`CONNECT_TIMEOUT`] is capped: it means that this node was paused, and says nothing about
/// the route.
pub fn open_timeout(first_byte: Duration) -> Duration {
    OPEN_TIMEOUT + first_byte.min(CONNECT_TIMEOUT) * ROUND_TRIPS
}

pub(super) async fn within<T, E: From<io::Error>>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let late = |_| Err(io::Error::from(io::ErrorKind::TimedOut).into());
    tokio::time::timeout(limit, step).await.unwrap_or_else(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_gives_a_handshake_no_more_time_than_the_slowest_route() {
        let pause = Duration::from_secs(3600);
        assert_eq!(open_timeout(pause), open_timeout(CONNECT_TIMEOUT));
    }
}
