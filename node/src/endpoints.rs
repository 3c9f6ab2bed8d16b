//! Runs the node's endpoints: one task for each, which binds or connects, until the settings no
//! longer have it.

mod bind;
mod connect;
mod loops;

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_local};

use crate::config::{Config, Endpoint, Role};
use crate::driver::{EndpointState, Hub};
use crate::listen::Bound;
use crate::zmtp::CloseReason;

/// How long the connections of a removed endpoint may take to finish their work.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause before the second attempt to bind or connect. It doubles up to [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(2);

/// An endpoint in the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) endpoint: Endpoint,
    /// It is a `rep-port` or `pull-port`.
    pub(crate) is_short_form: bool,
}

/// An endpoint with its task.
struct Running {
    state: Rc<EndpointState>,
    /// The task ends when this is dropped.
    stop: watch::Sender<()>,
    task: JoinHandle<()>,
}

/// All endpoints in the settings, including the short forms.
pub(crate) fn wanted(config: &Config) -> Vec<Wanted> {
    let long = config.endpoints.iter().cloned().map(|it| (it, false));
    let all = long.chain(config.worker_ports().map(|it| (it, true)));
    let wanted = all.map(|(endpoint, is_short_form)| Wanted {
        endpoint,
        is_short_form,
    });
    wanted.collect()
}

/// Keeps the endpoints as the settings want them. `bound` has the listeners of the first ones.
pub(crate) async fn follow(
    hub: Rc<Hub>,
    mut settings: watch::Receiver<Vec<Wanted>>,
    mut bound: Vec<Option<Bound>>,
) {
    let mut running: Vec<Running> = Vec::new();
    loop {
        let wanted = settings.borrow_and_update().clone();
        let mut stays = |wanted: &Wanted| {
            let at = running.iter().position(|it| it.is(wanted));
            at.map(|at| running.swap_remove(at))
        };
        let staying: Vec<Option<Running>> = wanted.iter().map(&mut stays).collect();
        // An endpoint that has changed must free its address first.
        let removed: Vec<_> = running.drain(..).map(|it| it.remove(&hub)).collect();
        for task in removed {
            // A panic ends the process.
            let _ = task.await;
        }
        let mut listeners = std::mem::take(&mut bound).into_iter();
        for (wanted, staying) in wanted.into_iter().zip(staying) {
            let listener = listeners.next().flatten();
            running.push(staying.unwrap_or_else(|| Running::start(&hub, wanted, listener)));
        }
        *hub.endpoints.borrow_mut() = running.iter().map(|it| Rc::clone(&it.state)).collect();
        if settings.changed().await.is_err() {
            return;
        }
    }
}

impl Running {
    fn start(hub: &Rc<Hub>, wanted: Wanted, listener: Option<Bound>) -> Self {
        let state = EndpointState::new(wanted.endpoint, wanted.is_short_form, hub.now());
        let (state, (stop, stopped)) = (Rc::new(state), watch::channel(()));
        let (hub, shared) = (Rc::clone(hub), Rc::clone(&state));
        let task = match state.config.role {
            Role::Bind => spawn_local(bind::run(hub, shared, listener, stopped)),
            Role::Connect => spawn_local(connect::run(hub, shared, stopped)),
        };
        Self { state, stop, task }
    }

    fn is(&self, wanted: &Wanted) -> bool {
        self.state.config == wanted.endpoint && self.state.is_short_form == wanted.is_short_form
    }

    /// Begins to close it. Its task ends when it no longer binds or connects.
    fn remove(self, hub: &Rc<Hub>) -> JoinHandle<()> {
        let Self { state, stop, task } = self;
        tracing::info!(endpoint = %state.config, "endpoint removed");
        state.is_removed.set(true);
        hub.wake_endpoint(&state, None);
        drop(stop);
        let hub = Rc::clone(hub);
        spawn_local(async move {
            tokio::time::sleep(REMOVAL_TIMEOUT).await;
            hub.wake_endpoint(&state, Some(CloseReason::Leaving));
        });
        task
    }
}

/// Notes why an endpoint does not work. Each new reason is logged once.
fn report_error(hub: &Hub, endpoint: &EndpointState, error: String) {
    match endpoint.note_error(error.clone(), hub.now()) {
        true => tracing::warn!(endpoint = %endpoint.config, error, "an endpoint is down"),
        false => tracing::debug!(endpoint = %endpoint.config, error, "an endpoint is down"),
    }
}
