//! Reloads the settings while the node runs.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use tokio::sync::{mpsc, oneshot, watch};

use crate::config::Config;
use crate::control::{AppliedRules, Shared};
use crate::driver::settings;
use crate::endpoints::{Wanted, wanted};
use crate::findings::Configured;
use crate::metrics::CONFIG_RELOADS;
use crate::report::EventKind;
use crate::settings::NodeConfig;

/// How many reloads may wait.
const MAX_PENDING: usize = 8;

/// The result of reading the settings again.
#[derive(Clone, Debug)]
pub enum Reload {
    /// The settings have changed. The node applies `queue`, `queue_rules`, `topic_rules`,
    /// `service_rules`, `work_queue_rules`, `endpoints`, `security`, `drain_timeout`, `http_hosts`,
    /// `link_compression`, `seeds` and the budget of queues.
    Changed {
        /// All settings.
        config: Box<Config>,
        /// A human-readable list of the changed settings, with their old and new values.
        changes: String,
    },
    /// The settings are unchanged.
    Unchanged,
    /// The settings are invalid, for this reason. Nothing changes.
    Refused(String),
}

/// A [`Reload`] with all settings of this version.
enum Update {
    Changed(Box<NodeConfig>, String),
    Unchanged,
    Refused(String),
}

/// A reload, with the channel that tells its caller when it is done.
pub(crate) struct ReloadRequest {
    update: Update,
    done: oneshot::Sender<()>,
}

/// Passes reloaded settings to a node.
#[derive(Clone, Debug)]
pub struct ReloadHandle {
    sender: mpsc::Sender<ReloadRequest>,
}

impl ReloadHandle {
    /// Creates a handle, and the receiver of its requests.
    pub(crate) fn new() -> (Self, mpsc::Receiver<ReloadRequest>) {
        let (sender, receiver) = mpsc::channel(MAX_PENDING);
        (Self { sender }, receiver)
    }

    /// Applies any changed settings, and logs the result. Blocks until that is done.
    pub fn reload(&self, reload: Reload) {
        match reload {
            Reload::Changed { config, changes } => self.apply((*config).into(), changes),
            Reload::Unchanged => self.send(Update::Unchanged),
            Reload::Refused(why) => self.send(Update::Refused(why)),
        }
    }

    /// Like [`Self::reload`] with [`Reload::Changed`], but takes all settings of this version.
    pub fn apply(&self, config: NodeConfig, changes: String) {
        self.send(Update::Changed(Box::new(config), changes));
    }

    fn send(&self, update: Update) {
        let (done, wait) = oneshot::channel();
        // Both fail only if the node has ended.
        let _ = self.sender.blocking_send(ReloadRequest { update, done });
        let _ = wait.blocking_recv();
    }
}

/// Applies reloaded settings for as long as the node runs.
pub(crate) async fn apply_reloads(
    shared: Arc<Shared>,
    mut reloads: mpsc::Receiver<ReloadRequest>,
    endpoints: watch::Sender<Vec<Wanted>>,
) {
    while let Some(ReloadRequest { update, done }) = reloads.recv().await {
        *shared
            .refused_reload
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = match &update {
            Update::Refused(why) => Some(why.clone()),
            Update::Changed(..) | Update::Unchanged => None,
        };

        let result = match update {
            Update::Changed(config, changes) => {
                let wanted = wanted(&config);
                apply_config(&shared, *config, changes).await;
                // This comes last, because new endpoints may name new rules.
                endpoints.send_replace(wanted);
                "applied"
            }
            Update::Unchanged => {
                // Retry the uplink anyway, because its fault may have been repaired at the proxy or
                // the hub.
                let _ = shared.data.ask(|driver| driver.retry_uplink()).await;
                tracing::info!("settings reloaded: nothing has changed");
                "unchanged"
            }
            Update::Refused(why) => {
                tracing::warn!("new settings refused, the old ones stay: {why}");
                "refused"
            }
        };
        shared.metrics.add(&CONFIG_RELOADS, &[result], 1);
        // This fails only if the caller's thread has ended.
        let _ = done.send(());
    }
}

/// Applies reloaded settings on the control and data threads, and emits the event about the reload.
async fn apply_config(shared: &Shared, config: NodeConfig, changes: String) {
    shared.drain.set_timeout(config.drain_timeout);
    shared.config_hash.store(config.digest(), Ordering::Relaxed);
    *shared.configured() = Configured::of(&config);
    *shared.rules.lock().unwrap_or_else(PoisonError::into_inner) = AppliedRules::of(&config);

    let hosts = shared.http_hosts.lock();
    *hosts.unwrap_or_else(PoisonError::into_inner) = config.http_hosts.clone();
    let guard = shared.guard.borrow().changed(config.security.clone());
    shared.guard.send_replace(Arc::new(guard));

    // This only fails if the data thread has ended, because the node is stopping.
    let _ = shared
        .data
        .ask(move |driver| {
            driver.input(|core, now| settings::apply(&config, core, now));
            driver.compression.set(config.link_compression);
            driver.edge_warn_after.set(config.edge_warn_after);
            driver.check_connections();
            driver.set_uplink_credentials(config.uplink);
            driver.retry_uplink();
            driver.gossip.set_edition(config.edition);
            driver.gossip.set_seeds(config.seeds);
        })
        .await;

    let text = format!("{} has new settings: {changes}", shared.name);
    let fields = [("changes", changes)];
    shared
        .events
        .emit(EventKind::NodeReloaded, &shared.name, &text, &fields);
}
