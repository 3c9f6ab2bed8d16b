//! The fixed timers of the membership protocol.
//!
//! The main times are fields of [`Config`](crate::Config). With its preset, a node probes one
//! member on each tick of 250 ms, and suspects a member that has not answered within 500 ms. In a
//! mesh of up to ten members, a suspect is declared dead after 1 to 6 s, depending on how many
//! members confirm the suspicion. Late answers lengthen these times. A view is published 200 ms
//! after the last change, and a tombstone lasts for 24 hours.
//!
//! If the driver calls more than 250 ms late, the process was paused, and all deadlines move.

use core::time::Duration;

// Joining and leaving

/// The time between two requests to a seed or a remembered member, until the node has joined.
pub(crate) const JOIN_RETRY: Duration = Duration::from_millis(500);

/// How long a node waits for the first look-up of its seeds' names before it starts alone. If a DNS
/// server is down, each look-up can take 5 s.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// The time between two look-ups of a seed's name while a member that has answered there is alive.
/// The name can have other addresses, with members that have never met this part of the mesh.
pub(crate) const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// How long a node whose only seed is itself waits for other nodes before it starts alone.
pub(crate) const OWN_SEED_TIMEOUT: Duration = Duration::from_secs(2);

/// A leaving node notifies a member again if that member has not confirmed within this time.
pub(crate) const LEAVE_RETRY: Duration = Duration::from_millis(100);

/// After a member has left, its next process is invited for this long. That covers a reboot, and
/// most members that stay away for longer are gone for good.
pub(crate) const INVITED_FOR: Duration = Duration::from_secs(3600);

/// How often expired tombstones are removed.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(10);

// Two processes with one name

/// The time between two questions of a joining node to an older process with its name.
pub(crate) const OLDER_PROCESS_RETRY: Duration = Duration::from_millis(200);

/// The shortest time between two answers to another process with this node's name.
pub(crate) const CONFLICT_ANSWER_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest time between two increases of the epoch against another process with this node's
/// name. Two processes that cannot reach each other must not flood the mesh with their conflict.
pub(crate) const CONTEST_INTERVAL: Duration = Duration::from_secs(1);

/// A challenge to another process with this node's name expires after this time, which allows for a
/// new connection in each direction.
pub(crate) const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(15);

// This node's address

/// How often the driver must let the node check its address.
pub(crate) const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// After this time without an answer at its address, a node tries its other addresses.
pub(crate) const TRY_ADDRESSES_AFTER: Duration = Duration::from_secs(2);

/// A node that was never reached at its address moves when only another address has got answers for
/// this long. A peer may need this time to connect.
pub(crate) const FIRST_ADDRESS_TRIAL: Duration = Duration::from_secs(3);

/// A node that was reached at its address before moves when only another address has got answers
/// for this long. A peer may need this time to replace a connection that hangs after a cut.
pub(crate) const ADDRESS_TRIAL: Duration = Duration::from_secs(10);

/// After an answer at an address on trial, a joining node waits this long before it starts alone.
pub(crate) const ADDRESS_TRIAL_JOIN_DELAY: Duration = Duration::from_secs(2);

// Probes and suspicions

/// Late answers lengthen the window of a probe up to this time. An answer that takes even longer is
/// not used to predict delays.
pub(crate) const MAX_ANSWER_DELAY: Duration = Duration::from_secs(4);

/// If no answer has been late for this long, the longest recent delay fades quickly.
pub(crate) const LATENESS_FADES_AFTER: Duration = Duration::from_secs(6);

/// A node searches for a helper at most this often, on average.
pub(crate) const HELPER_SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// How far a burst of searches for a helper may run ahead of [`HELPER_SEARCH_INTERVAL`].
pub(crate) const HELPER_SEARCH_BURST: Duration = Duration::from_secs(2);

/// A node whose data thread lags by this much counts as overloaded for [`OVERLOAD_LASTS`].
pub(crate) const OVERLOAD_LAG: Duration = Duration::from_millis(100);

/// In a large mesh, a node asks fewer helpers for this long after it has lagged.
pub(crate) const OVERLOAD_LASTS: Duration = Duration::from_secs(5);

/// The shortest time between two accusations of one member.
pub(crate) const ACCUSE_INTERVAL: Duration = Duration::from_secs(1);

/// A doubtful report of a death is believed after this time, unless the member has refuted it.
pub(crate) const REFUTATION_TIMEOUT: Duration = Duration::from_secs(2);

/// After a member has returned from being dead, the deaths that it reports are doubtful for this
/// long. By then, it has received the refutations, too.
pub(crate) const RECOVERED_DOUBTED_FOR: Duration = Duration::from_secs(5);

// Evidence from links

/// A member's reported death is doubtful if its link has delivered data within this time. Links
/// carry a heartbeat every second, in both directions. A resting one wakes for a suspect.
pub(crate) const LINK_FRESH_FOR: Duration = Duration::from_secs(1);

/// A link counts as working for this long after its last data, which is two heartbeats.
pub(crate) const LINK_PROVES_LIFE_FOR: Duration = Duration::from_secs(2);

/// Data on its links delays the death of a process for at most this long. If only the links show
/// for longer that the process is alive, its gossip thread has failed.
pub(crate) const SPARED_BY_LINKS_FOR: Duration = Duration::from_secs(10);

/// A node announces that it is deaf when its links have worked for this long without any gossip.
/// Gossip can recover some seconds later than links, but this must be below
/// [`SPARED_BY_LINKS_FOR`].
pub(crate) const DEAF_AFTER: Duration = Duration::from_secs(8);

/// If a peer's link is still broken this long after its first packet, its packets are ignored. The
/// wait lets links follow gossip at the end of a complete cut or of a pause.
pub(crate) const BROKEN_LINK_GRACE: Duration = Duration::from_secs(4);

/// A peer that is ignored for a broken link is dialed for this long after its last packet.
pub(crate) const UNLINKED_DIALED_FOR: Duration = Duration::from_secs(30);

// Events

/// A member whose data thread lags by at least this much causes an event.
pub(crate) const REPORTED_LAG: Duration = Duration::from_secs(1);

/// The shortest time between two reports of refused nodes.
pub(crate) const REFUSAL_REPORT_INTERVAL: Duration = Duration::from_secs(1);
