//! The forwarding core for scripts, and the checks after each input.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use zmesh_core::core::Sessions;
use zmesh_core::mesh::{ClientId, Instance, Ring};
use zmesh_core::output::Output;
use zmesh_core::pubsub::{DropReason, Limits, Router};
use zmesh_node::config::{QueueConfig, QueuePolicy};
use zmesh_node::zmtp::frames::FrameLimits;
use zmesh_partition::{Member, Table};

/// This node.
pub(crate) const ME: Instance = Instance(1);

/// The time at which it starts.
pub(crate) const START: Duration = Duration::from_secs(1000);

/// Maximum number of outputs for one input.
const MOST_OUTPUTS: usize = 10_000;

pub(crate) const FRAMES: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 16,
};

/// A core with small queues and budgets, which a script can exceed.
pub(crate) fn small(policy: QueuePolicy) -> Router {
    router(policy, 600)
}

/// A core with large queues and budgets.
pub(crate) fn roomy() -> Router {
    router(QueuePolicy::DropNewest, 1 << 30)
}

fn router(policy: QueuePolicy, bytes: usize) -> Router {
    let limits = Limits {
        frames: FRAMES,
        connection_budget: 4 << 10,
        node_budget: 6 << 10,
        subscriptions: 6,
        queue: QueueConfig { bytes, policy },
        queue_budget: 2 * bytes,
    };
    zmesh_core::invariants::enable();
    Router::new(ME, limits, START)
}

/// A ring of the instances whose bit is set. The lowest bit is instance 1.
pub(crate) fn ring(mask: usize) -> Arc<Ring> {
    static RINGS: OnceLock<Vec<Arc<Ring>>> = OnceLock::new();
    let rings = RINGS.get_or_init(|| (0..16).map(|mask| Arc::new(make(mask))).collect());
    Arc::clone(&rings[mask % 16])
}

fn make(mask: u64) -> Ring {
    let instances = (1..=4).filter(|instance| mask >> (instance - 1) & 1 == 1);
    let ids: HashMap<[u8; 16], Instance> = instances
        .map(|instance| ([instance as u8; 16], Instance(instance)))
        .collect();
    let member = |id: &[u8; 16]| Member { id: *id, weight: 1 };
    Ring::new(Table::new(&ids.keys().map(member).collect::<Vec<_>>()), ids)
}

/// Takes all outputs of a core, and passes each to `each`.
pub(crate) fn drain(router: &mut Router, mut each: impl FnMut(Output)) {
    for count in 0.. {
        assert!(count < MOST_OUTPUTS, "it has too many outputs");
        let Some(output) = router.poll_output() else {
            return;
        };
        each(output);
    }
}

/// Checks that the counters balance.
pub(crate) fn conserves<'a>(router: &Router, clients: impl Iterator<Item = &'a ClientId>) {
    let stats = router.stats();
    let clients: Vec<_> = clients
        .filter_map(|client| router.client_stats(*client))
        .collect();
    let clients = || clients.iter();
    let waiting: u64 = clients().map(|client| client.queue_messages).sum();
    let queued: usize = clients().map(|client| client.queue_bytes).sum();
    let dropped = |reason: DropReason| stats.dropped[reason as usize];
    let lost = dropped(DropReason::QueueFull)
        + dropped(DropReason::QueueOldest)
        + dropped(DropReason::SubscriberGone);
    assert_eq!(
        stats.matched_messages,
        stats.delivered_messages + waiting + lost,
        "matched = delivered + waiting + dropped: {stats:?}"
    );
    assert_eq!(stats.queued_bytes, queued);
    for client in clients() {
        assert!(
            client.undone_bytes <= stats.undone_bytes,
            "{client:?} of {stats:?}"
        );
    }
}

/// Checks that the core is empty after all nodes and clients have disconnected.
pub(crate) fn is_empty(router: &Router, sessions: &Sessions) {
    let stats = router.stats();
    let left = [
        ("undone", stats.undone_bytes),
        ("queued", stats.queued_bytes),
        ("unacked", stats.unacked_bytes),
        ("moving", stats.moving_partitions),
        ("prefixes", stats.prefixes),
        ("peers", router.peer_stats(sessions).count()),
        ("origins", stats.origins.saturating_sub(1)),
    ];
    let left: Vec<_> = left.iter().filter(|(_, count)| *count > 0).collect();
    assert!(
        left.is_empty(),
        "left after all have disconnected: {left:?}"
    );
}
