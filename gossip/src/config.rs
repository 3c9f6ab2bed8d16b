//! The constants of the membership protocol, and their trade-offs.

use alloc::string::String;
use core::time::Duration;

use crate::member::{InvalidMember, is_address};

/// The constants of the protocol. [`Config::local`] is the preset for nodes in one place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Number of partitions, a constant of the mesh. Nodes that differ in it refuse each other.
    pub partitions: u32,
    /// One member is probed per tick. Shorter finds deaths sooner and costs two packets more.
    pub tick: Duration,
    /// Even ticks probe one of this many neighbours on the ring of ids, so that every member has
    /// the same number of steady watchers, whatever the size of the mesh. Odd ticks probe all
    /// members in turn.
    pub ring_successors: usize,
    /// How many helpers probe a member if a direct probe is late. More of them compensate for a bad
    /// path of this node, but cost packets if the member is really gone.
    pub helpers: usize,
    /// A direct probe waits for smoothed round trip + 4 × variation, but at least this long.
    pub direct_min: Duration,
    /// The longest wait for a direct probe, so that helpers still have time before the window ends.
    pub direct_max: Duration,
    /// A probe has failed if there is no answer within this time. If recent answers were late, the
    /// window is the longest recent delay instead, 4 s at most. Local health stretches this and the
    /// two times above.
    pub probe_window: Duration,
    /// The worst value of local health; 0 is good. Each step adds the base time-out to those of
    /// probes once more. So a slow node is more patient, but finds deaths later. Lifeguard uses 8.
    pub health_worst: u32,
    /// Time between two rounds of gossip, while there are updates to send.
    pub gossip_interval: Duration,
    /// How many members get updates in each round. An update reaches N members in about log(N)
    /// rounds.
    pub gossip_fanout: usize,
    /// Each update is sent this many times × log2(N + 1). According to SWIM, misses are rare with
    /// 3. The anti-entropy sync repairs the rest.
    pub retransmit_factor: u32,
    /// How many bytes of records are piggybacked on packets that are sent for another reason.
    pub piggyback_bytes: usize,
    /// The shortest suspicion is this many ticks × max(1, log10 N), so that the suspicion and its
    /// refutation can cross the mesh.
    pub suspicion_min_ticks: u32,
    /// The longest suspicion is this many times the shortest. Confirmations shorten it (Lifeguard).
    pub suspicion_max_factor: u32,
    /// Confirmations shorten a suspicion to no less than this many times the longest recent delay
    /// of an answer, or four times as much if fewer than two members can confirm. If packets are
    /// lost, this avoids wrong deaths, but finds real ones later. The effect lasts for about ten
    /// seconds after an interruption.
    pub lateness_factor: u32,
    /// How many confirmations by others shorten a suspicion to its minimum; 3 at most. With fewer,
    /// deaths are found sooner, but a few nodes on a bad path can cause a wrong one.
    pub confirmations: usize,
    /// If more than this share of the members, in percent, is suspect at the same time, this looks
    /// like a network partition. Then suspects without further accusers keep the longest time-out.
    pub partition_percent: usize,
    /// The length of a suspicion if two nodes see that the member refuses connections.
    pub refused_suspicion: Duration,
    /// Added to suspicions while no member is heard, because this node is probably cut off.
    pub isolation_hold: Duration,
    /// After this time without any packet, this node considers itself isolated.
    pub isolation_silence: Duration,
    /// If the driver's call is later than this, the process was paused (stopped, or its machine
    /// suspended), and every deadline moves by the delay. Half of it already lowers local health.
    pub stall: Duration,
    /// How long a joining node waits for its first seed before it starts alone.
    pub join_patience: Duration,
    /// How long a joining node waits for an older process with its name, before it considers that
    /// one gone.
    pub name_conflict_patience: Duration,
    /// Time between two attempts to reach a seed that is not alive. The attempts never end.
    pub seed_retry: Duration,
    /// Time between two attempts to join through a seed that refused this node, because only an
    /// operator can change that.
    pub refused_seed_retry: Duration,
    /// All live members together try to reach a dead member about this often: each of N members
    /// tries once in N times this. So the end of a network partition is found equally fast in a
    /// mesh of any size. If half of the members are dead, each node makes one attempt in this time.
    pub reconnect_interval: Duration,
    /// After a member has been dead for this long, attempts to reach it become rarer, in
    /// proportion.
    pub reconnect_backoff_after: Duration,
    /// The shortest time between two attempts of one node, however many members are dead.
    pub reconnect_pace: Duration,
    /// The shortest time between two anti-entropy syncs that a node requests.
    pub sync_interval: Duration,
    /// A view is published after this time without a change, so that partitions move once instead
    /// of many times.
    pub view_quiet: Duration,
    /// A view is published at the latest this long after the first change.
    pub view_latest: Duration,
    /// How long records of dead and departed members (tombstones) are kept, so that old reports
    /// about them are recognized.
    pub tombstone_keep: Duration,
    /// How long tombstones take part in syncs. The difference to the time above tolerates clocks
    /// that differ.
    pub tombstone_spread: Duration,
    /// The maximum number of records. If the table is full, the oldest tombstone is removed.
    pub max_members: usize,
    /// The maximum number of seeds.
    pub max_seeds: usize,
    /// How many probes, and how many probes for others, may wait for an answer.
    pub max_probes: usize,
}

impl Config {
    /// Checks the number of seeds, and that each is a `host:port`.
    pub fn check_seeds(&self, seeds: &[String]) -> Result<(), InvalidMember> {
        let are_valid = seeds.len() <= self.max_seeds && seeds.iter().all(|it| is_address(it));
        if are_valid {
            Ok(())
        } else {
            Err(InvalidMember("seeds"))
        }
    }

    /// The preset for nodes in one place or a few nearby ones. A silent host is found in about two
    /// seconds.
    pub fn local() -> Self {
        let ms = Duration::from_millis;
        let hours = |hours: u64| Duration::from_secs(hours * 3600);
        Self {
            partitions: 16_384,
            tick: ms(250),
            ring_successors: 4,
            helpers: 3,
            direct_min: ms(80),
            direct_max: ms(200),
            probe_window: ms(500),
            health_worst: 8,
            gossip_interval: ms(100),
            gossip_fanout: 3,
            retransmit_factor: 3,
            piggyback_bytes: 1200,
            suspicion_min_ticks: 4,
            suspicion_max_factor: 6,
            lateness_factor: 2,
            confirmations: 3,
            partition_percent: 30,
            refused_suspicion: ms(500),
            isolation_hold: ms(10_000),
            isolation_silence: ms(1000),
            stall: ms(250),
            join_patience: ms(2000),
            name_conflict_patience: ms(1000),
            seed_retry: ms(5000),
            refused_seed_retry: ms(30_000),
            reconnect_interval: ms(1000),
            reconnect_backoff_after: ms(900_000),
            reconnect_pace: ms(500),
            sync_interval: ms(500),
            view_quiet: ms(200),
            view_latest: ms(1000),
            tombstone_keep: hours(24),
            tombstone_spread: hours(12),
            max_members: 10_000,
            max_seeds: 64,
            max_probes: 1024,
        }
    }
}
