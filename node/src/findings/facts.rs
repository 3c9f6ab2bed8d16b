//! What a node knows by itself, as the input of its findings.

use std::collections::BTreeMap;
use std::time::Duration;

use zmesh_core::mesh::Time;
use zmesh_core::queues::DropReason;
use zmesh_core::services::{Failing, WaitingRequest};
use zmesh_data::driver::Wildcard;
use zmesh_data::refusals::Refusal;

use super::drops::RecentDrop;
use crate::report::current::{Difference, Drain, Edges, Member, Overview, Queue};
use crate::settings::{IncompleteRule, NodeConfig};

/// A move is stuck after this time without progress.
const STUCK_SECONDS: u64 = 60;

/// The state of one node.
#[derive(Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub(crate) overview: &'a Overview,
    pub(crate) members: &'a [Member],
    pub(crate) differences: &'a [Difference],
    pub(crate) edges: &'a Edges,
    /// The queues that the node owns.
    pub(crate) queues: &'a [Queue],
    pub(crate) local: &'a Local,
}

/// The facts that no report contains. They are empty for a node of 0.2.0.
#[derive(Debug, Default)]
pub(crate) struct Local {
    pub(crate) refusals: Vec<Refusal>,
    pub(crate) failing: Vec<Failing>,
    pub(crate) links: Vec<Signal>,
    /// Set while the node is leaving.
    pub(crate) drain: Option<Drain>,
    /// Why the last reload was refused.
    pub(crate) refused_reload: Option<String>,
    pub(crate) configured: Configured,
    /// The live members by the edition of their settings.
    pub(crate) editions: BTreeMap<u8, Vec<String>>,
    pub(crate) has_peer_with_disk: bool,
    /// The members and the edges that have lost data which may have had no other copy.
    pub(crate) emptied: Vec<String>,
    pub(crate) emptied_edges: Vec<String>,
    /// The edges whose outbox has lately been full.
    pub(crate) overflowed_edges: Vec<String>,
    /// The members that have returned with a new data folder, but have probably lost nothing.
    pub(crate) replaced: Vec<String>,
    /// The members that have returned with outdated folders, if there are several.
    pub(crate) outdated: Vec<String>,
    /// The members that have not returned since the whole mesh restarted, if no data is missing.
    pub(crate) unreturned: Vec<String>,
    /// No other node can have a replica.
    pub(crate) is_alone: bool,
    /// The node has `min-copies = 2`.
    pub(crate) needs_replica: bool,
    /// After an absence, this node delivers no tasks until these members say which tasks are
    /// finished. Only overdue members are listed.
    pub(crate) overdue_news: Vec<String>,
    /// The node's idempotency keys nearly fill their budget.
    pub(crate) slows_writes: bool,
    pub(crate) drops_tombstones: bool,
    /// The queues that have dropped tasks lately.
    pub(crate) drops: Vec<QueueDrops>,
    /// The other data that the node has dropped recently.
    pub(crate) recent_drops: Vec<RecentDrop>,
    /// The queues that have committed none of this node's tasks for a long time, and for how long.
    pub(crate) waiting_pushes: Vec<(String, Duration)>,
    /// The requests without a deadline that have waited for a long time; at most one per service.
    pub(crate) waiting_requests: Vec<WaitingRequest>,
    /// An example of a client that subscribes with a wildcard.
    pub(crate) wildcard: Option<Wildcard>,
    /// Some of the queues that the node refuses because it has too many queues.
    pub(crate) refused_queues: Vec<String>,
    /// The prefixes that have lost their `keep` rule, and the time until their values are erased.
    pub(crate) values_without_rule: Vec<(String, Time)>,
    /// The queues of the groups whose allowed absence has run out.
    pub(crate) expired_groups: Vec<String>,
    /// The queues and groups whose programs keep ending soon after their start, and how often.
    pub(crate) early_ends: Vec<(String, u64)>,
}

/// The tasks that one queue has dropped for one reason.
#[derive(Clone, Debug)]
pub(crate) struct QueueDrops {
    pub(crate) queue: String,
    pub(crate) why: DropReason,
    pub(crate) count: u64,
}

/// The facts that only a reload changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Configured {
    pub(crate) mutes: Vec<String>,
    pub(crate) rules_without_key: Vec<String>,
    pub(crate) has_clients_folder: bool,
    pub(crate) incomplete_rules: Vec<IncompleteRule>,
}

impl Configured {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self {
            mutes: config.mutes.clone(),
            rules_without_key: config.rules_without_key(),
            has_clients_folder: config.security.clients.is_some(),
            incomplete_rules: config.rule_origins.incomplete.clone(),
        }
    }
}

/// The state of the link to a peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signal {
    pub(crate) peer: String,
    pub(crate) pending_bytes: u64,
    /// In how many of the last 30 seconds the link lost packets, summed over its two connections.
    pub(crate) lossy_seconds: u32,
    /// Whether the link lost these packets while sending as fast as it could.
    pub(crate) is_congested: bool,
}

impl Facts<'_> {
    /// Whether a move is under way, and makes progress.
    pub(super) fn is_move_advancing(&self) -> bool {
        let moving = self.overview.moving;
        moving.is_some_and(|it| it.stalled_seconds < STUCK_SECONDS)
    }

    pub(super) fn name(&self) -> &str {
        &self.overview.node.name
    }
}
