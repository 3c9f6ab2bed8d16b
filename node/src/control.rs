//! The control thread: serves HTTP, computes the ring from the membership, and stops the node.

mod api;
mod console;
mod drops;
mod findings;
mod link_totals;
mod moved;
mod runbook;
mod scrape;
mod server;
mod web;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use zmesh_core::mesh::Time;
use zmesh_gossip::NodeId;

pub(crate) use self::api::mesh::MeshCache;
pub(crate) use self::api::settings::AppliedRules;
pub(crate) use self::drops::watch_drops;
pub(crate) use self::link_totals::LinkTotals;
use self::moved::report_view_change;
pub(crate) use self::server::serve;
pub(crate) use self::web::Web;
use crate::auth::Guard;
use crate::drain::Drain;
use crate::driver::{DataHandle, Phase};
use crate::events::Events;
use crate::findings::Configured;
use crate::findings::drops::DropHistory;
use crate::gossip::view::{Membership, View};
use crate::metrics::Metrics;

/// State that the handlers of the HTTP API share.
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) cluster: String,
    pub(crate) id: NodeId,
    pub(crate) client: String,
    pub(crate) gossip: String,
    pub(crate) link: String,
    pub(crate) start: std::time::Instant,
    pub(crate) memory_limit: Option<usize>,
    pub(crate) drain: Drain,
    pub(crate) data: DataHandle,
    pub(crate) view: watch::Receiver<Arc<View>>,
    pub(crate) phase: watch::Receiver<Phase>,
    pub(crate) metrics: Metrics,
    pub(crate) events: Events,
    /// A hash of the settings that should be equal on all nodes.
    pub(crate) config_hash: AtomicU64,
    /// Why the last reload was refused, or `None` if it was not refused.
    pub(crate) refused_reload: Mutex<Option<String>>,
    pub(crate) configured: Mutex<Configured>,
    pub(crate) rules: Mutex<AppliedRules>,
    pub(crate) drops: Mutex<DropHistory>,
    pub(crate) mesh: MeshCache,
    pub(crate) web: Web,
    /// Locked while an answer to `/metrics` is built.
    pub(crate) link_totals: Mutex<LinkTotals>,
    /// Further host names under which web pages may use this node.
    pub(crate) http_hosts: Mutex<Vec<String>>,
    /// Decides who may connect. Changes when the settings are reloaded.
    pub(crate) guard: watch::Sender<Arc<Guard>>,
    /// Returns the number of dropped log lines since the process started.
    pub(crate) dropped_log_lines: fn() -> u64,
}

impl Shared {
    pub(crate) fn configured(&self) -> MutexGuard<'_, Configured> {
        self.configured
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn uptime(&self) -> Time {
        self.start.elapsed()
    }
}

/// Computes a view for each new membership, until gossip ends.
pub(crate) async fn follow_membership(
    mut memberships: watch::Receiver<Arc<Membership>>,
    views: watch::Sender<Arc<View>>,
    me: NodeId,
    events: Events,
) {
    loop {
        let membership = Arc::clone(&memberships.borrow_and_update());
        let old = Arc::clone(&views.borrow());
        let changed = old.ring_hash != membership.view_hash;
        let before = Arc::clone(&old);
        let computed = tokio::task::spawn_blocking(move || before.next(membership)).await;
        let Ok(view) = computed else { return };
        if changed {
            report_view_change(&events, &old, &view, me);
        }
        views.send_replace(Arc::new(view));
        if memberships.changed().await.is_err() {
            return;
        }
    }
}
