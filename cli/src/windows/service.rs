//! Controls from Windows and status reports to it. In any other process, nothing happens here.

use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::sync::Notify;
use windows_service::service::{
    ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus, ServiceType,
};
use windows_service::service_control_handler::{
    self, ServiceControlHandlerResult, ServiceStatusHandle,
};

/// How often a service that starts or stops reports progress.
const STEP: Duration = Duration::from_secs(1);

/// Without progress for this long, Windows considers the service hung.
pub(super) const HUNG: Duration = Duration::from_secs(30);

/// Windows cannot stop a service that starts. So a node that finds no other node counts as started
/// after this time.
const JOINING: Duration = Duration::from_secs(60);

/// Exit code of a service that failed, the same as that of the program.
const FAILED: u32 = 2;

static SERVICE: OnceLock<Service> = OnceLock::new();
static STOP: Notify = Notify::const_new();
static RELOAD: OnceLock<Sender<()>> = OnceLock::new();

/// Waits until Windows stops this service.
pub(crate) async fn stop_requested() {
    STOP.notified().await;
}

/// Calls `reload` in a thread of its own each time that the settings have changed.
pub(crate) fn on_reload(reload: impl Fn() + Send + 'static) -> Result<()> {
    let (sender, requests) = mpsc::channel();
    let thread = thread::Builder::new().name("reload".into());
    let reloads = move || requests.iter().for_each(|()| reload());
    thread.spawn(reloads).context("cannot start a thread")?;
    let _ = RELOAD.set(sender);
    Ok(())
}

/// Reports the node's state to Windows, as the module of the same name does for systemd.
#[derive(Default)]
pub(crate) struct ServiceManager {}

impl ServiceManager {
    /// The node accepts clients.
    pub(crate) fn ready(&self, client: &str) {
        if let Some(service) = SERVICE.get() {
            tracing::info!(%client, "the service is ready for clients");
            service.run();
        }
    }

    /// Reloads the settings. Windows has no state for that.
    pub(crate) fn reload<T, E>(&self, reload: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        reload()
    }

    /// The node drains.
    pub(crate) fn stopping(&self, _timeout: Duration) {
        if let Some(service) = SERVICE.get() {
            service.stop(false);
        }
    }

    /// Windows has no status text for a service, so a drain's progress is not shown.
    pub(crate) fn show(&self, _progress: &str) {}
}

/// The service that this process runs.
pub(super) struct Service {
    handle: ServiceStatusHandle,
    started: Instant,
    state: Mutex<State>,
}

struct State {
    state: ServiceState,
    checkpoint: u32,
    /// Whether Windows has stopped the service.
    is_requested: bool,
}

/// Registers this process as the service, which then starts.
pub(super) fn register(name: &str) -> Result<&'static Service> {
    let handle = service_control_handler::register(name, on_control)?;
    let service = SERVICE.get_or_init(|| Service {
        handle,
        started: Instant::now(),
        state: Mutex::new(State {
            state: ServiceState::StartPending,
            checkpoint: 0,
            is_requested: false,
        }),
    });
    service.report(&service.state());

    let thread = thread::Builder::new().name("service".into());
    let progress = move || {
        while service.progress() {
            thread::sleep(STEP);
        }
    };
    thread.spawn(progress).context("cannot start a thread")?;
    Ok(service)
}

/// Takes a request of Windows, which waits for the result.
fn on_control(control: ServiceControl) -> ServiceControlHandlerResult {
    match control {
        ServiceControl::Stop | ServiceControl::Preshutdown => {
            if let Some(service) = SERVICE.get() {
                service.stop(true);
            }
            STOP.notify_one();
        }
        ServiceControl::ParamChange => {
            if let Some(reload) = RELOAD.get() {
                // It fails only when the service has ended.
                let _ = reload.send(());
            }
        }
        ServiceControl::Interrogate => {}
        _ => return ServiceControlHandlerResult::NotImplemented,
    }
    ServiceControlHandlerResult::NoError
}

impl Service {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let mut state = self.state();
        if state.state == ServiceState::StartPending {
            state.state = ServiceState::Running;
            self.report(&state);
        }
    }

    fn stop(&self, is_requested: bool) {
        let mut state = self.state();
        state.is_requested |= is_requested;
        if state.state != ServiceState::Stopped {
            state.state = ServiceState::StopPending;
            self.report(&state);
        }
    }

    /// Reports progress, and returns `false` if the service has ended.
    fn progress(&self) -> bool {
        if self.started.elapsed() > JOINING && self.state().state == ServiceState::StartPending {
            tracing::warn!("the service runs, but its node has not joined the mesh yet");
            self.run();
        }
        let mut state = self.state();
        match state.state {
            ServiceState::Stopped => return false,
            ServiceState::Running => {}
            _ => {
                state.checkpoint += 1;
                self.report(&state);
            }
        }
        true
    }

    /// The node has ended. Windows may end this process at any time from now on.
    pub(super) fn end(&self, has_failed: bool) {
        let mut state = self.state();
        state.state = ServiceState::Stopped;
        // Windows restarts a service that failed, but must not restart one that it has stopped.
        let code = if has_failed && !state.is_requested {
            ServiceExitCode::ServiceSpecific(FAILED)
        } else {
            ServiceExitCode::NO_ERROR
        };
        self.report_with(&state, code);
    }

    fn report(&self, state: &State) {
        self.report_with(state, ServiceExitCode::NO_ERROR);
    }

    fn report_with(&self, state: &State, exit_code: ServiceExitCode) {
        let is_running = state.state == ServiceState::Running;
        let is_pending = !is_running && state.state != ServiceState::Stopped;
        let controls_accepted = if is_running {
            ServiceControlAccept::STOP
                | ServiceControlAccept::PRESHUTDOWN
                | ServiceControlAccept::PARAM_CHANGE
        } else {
            ServiceControlAccept::empty()
        };

        let status = ServiceStatus {
            service_type: ServiceType::OWN_PROCESS,
            current_state: state.state,
            controls_accepted,
            exit_code,
            checkpoint: if is_pending { state.checkpoint } else { 0 },
            wait_hint: if is_pending { HUNG } else { Duration::ZERO },
            process_id: None,
        };
        if let Err(error) = self.handle.set_service_status(status) {
            tracing::warn!(%error, "cannot report the state of the service to Windows");
        }
    }
}
