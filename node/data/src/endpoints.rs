//! Runs the node's endpoints. Each endpoint has a task that binds or connects until the endpoint is
//! removed from the settings.

mod bind;
mod connect;
mod dial;
mod loops;
mod tunnel;
mod uplink;

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_local;
use zmesh_core::core::ClientKind;

pub(crate) use self::tunnel::dial_tunnels;
pub(crate) use self::uplink::keep_uplink;
use crate::driver::{Driver, EndpointState};
use crate::listen::Bound;
use crate::settings::{Endpoint, EndpointAddress, NodeConfig, Role};

/// How long the subscribers and requesters of a removed endpoint may take to finish. Other programs
/// have no limit, because their messages, tasks or replies would be lost.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause before the second attempt to bind or connect. It doubles up to [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(2);

/// An endpoint in the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub endpoint: Endpoint,
    /// Whether the endpoint is a `rep-port` or `pull-port`.
    pub is_short_form: bool,
}

/// An endpoint with its task.
struct Running {
    state: Rc<EndpointState>,
    /// The task ends when this is dropped.
    stop: watch::Sender<()>,
    ended: Ended,
}

/// A channel that closes when the task of an endpoint has ended.
type Ended = watch::Receiver<()>;

/// All endpoints in the settings, including the short forms `rep-port` and `pull-port`.
pub fn wanted(config: &NodeConfig) -> Vec<Wanted> {
    let endpoints = config.endpoints.iter().map(|endpoint| Wanted {
        endpoint: endpoint.clone(),
        is_short_form: false,
    });
    let short_forms = config.worker_ports().map(|endpoint| Wanted {
        endpoint,
        is_short_form: true,
    });
    endpoints.chain(short_forms).collect()
}

/// Starts and removes endpoints as the settings change. `bound` holds the listeners that are
/// already bound for the initial endpoints.
pub(crate) async fn follow(
    driver: Rc<Driver>,
    mut settings: watch::Receiver<Vec<Wanted>>,
    mut bound: Vec<Option<Bound>>,
) {
    let mut running: Vec<Running> = Vec::new();
    let mut removed: Vec<(EndpointAddress, Ended)> = Vec::new();
    loop {
        let wanted = settings.borrow_and_update().clone();
        let mut stays = |wanted: &Wanted| {
            let at = running.iter().position(|it| it.is(wanted));
            at.map(|at| running.swap_remove(at))
        };
        let staying: Vec<Option<Running>> = wanted.iter().map(&mut stays).collect();
        removed.retain(|(_, ended)| ended.has_changed().is_ok());
        removed.extend(running.drain(..).map(|it| it.remove(&driver)));

        let mut listeners = std::mem::take(&mut bound).into_iter();
        for (wanted, staying) in wanted.into_iter().zip(staying) {
            let listener = listeners.next().flatten();
            let former = removed
                .iter()
                .filter(|(address, _)| *address == wanted.endpoint.address)
                .map(|(_, ended)| ended.clone())
                .collect();
            running
                .push(staying.unwrap_or_else(|| Running::start(&driver, wanted, listener, former)));
        }

        *driver.endpoints.borrow_mut() = running.iter().map(|it| Rc::clone(&it.state)).collect();
        if settings.changed().await.is_err() {
            return;
        }
    }
}

impl Running {
    /// Starts the endpoint once the `former` endpoints with the same address have ended.
    fn start(
        driver: &Rc<Driver>,
        wanted: Wanted,
        listener: Option<Bound>,
        former: Vec<Ended>,
    ) -> Self {
        let state = Rc::new(EndpointState::new(
            wanted.endpoint,
            wanted.is_short_form,
            driver.now(),
        ));
        let (stop, stopped) = watch::channel(());
        let (end, ended) = watch::channel(());
        let driver = Rc::clone(driver);
        let shared = Rc::clone(&state);
        spawn_local(async move {
            for mut former in former {
                // Nothing is ever sent on this channel, so the wait ends only when it closes.
                let _ = former.changed().await;
            }
            match shared.config.role {
                _ if shared.is_removed.get() => {}
                _ if shared.config.tunnel.is_some() => {
                    tunnel::run(driver, shared, listener, stopped).await
                }
                Role::Bind => bind::run(driver, shared, listener, stopped).await,
                Role::Connect => connect::run(driver, shared, stopped).await,
            }
            drop(end);
        });
        Self { state, stop, ended }
    }

    fn is(&self, wanted: &Wanted) -> bool {
        self.state.config == wanted.endpoint && self.state.is_short_form == wanted.is_short_form
    }

    /// Begins to close the endpoint. Its task ends once it has stopped listening or connecting.
    fn remove(self, driver: &Rc<Driver>) -> (EndpointAddress, Ended) {
        let Self { state, stop, ended } = self;
        tracing::info!(endpoint = %state.config, "endpoint removed");
        driver.remove_endpoint(&state);
        drop(stop);
        let driver = Rc::clone(driver);
        let address = state.config.address.clone();
        spawn_local(async move {
            tokio::time::sleep(REMOVAL_TIMEOUT).await;
            driver.close_endpoint(&state, |kind| {
                use ClientKind::{Dealer, Req, Requester, Subscriber};
                matches!(kind, Subscriber | Requester { .. } | Req | Dealer)
            });
        });
        (address, ended)
    }
}

/// Notes why an endpoint does not work. Each new reason is logged once.
fn report_error(driver: &Driver, endpoint: &EndpointState, error: String) {
    if endpoint.note_error(error.clone(), driver.now()) {
        tracing::warn!(endpoint = %endpoint.config, error, "an endpoint is down")
    } else {
        tracing::debug!(endpoint = %endpoint.config, error, "an endpoint is down")
    }
}
