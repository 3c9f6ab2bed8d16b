//! The timing of links. The simulation of whole nodes uses the same values.

use std::time::Duration;

/// How often each side sends a PING.
pub const PING_EVERY: Duration = Duration::from_secs(1);

/// A link is closed if nothing arrives for this long. This is longer than gossip needs to find a
/// dead host, because it is for connections that break between two living nodes.
pub const SILENCE: Duration = Duration::from_secs(4);

/// The minimum time between two acks, because each one wakes two nodes. Only the publishers'
/// budgets wait for them.
pub const REPLY_DELAY: Duration = Duration::from_millis(1);

/// The maximum time until the first byte of the peer arrives: two round trips of 2 s.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum time for handshake and hello, in addition to their round trips.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before the second attempt. It is short, because most failures end at once.
pub const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause between attempts. Pauses double up to it.
pub const LAST_PAUSE: Duration = Duration::from_secs(1);

/// How long a member that cannot open a link to this node can prevent it from joining.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
