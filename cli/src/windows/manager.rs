//! Requests to the service manager of Windows, and what its errors mean.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use windows_service::service::{Service, ServiceAccess, ServiceState, ServiceStatus};
use windows_service::service_manager::{ServiceManager, ServiceManagerAccess};

use super::log;
use super::service::HUNG;
use crate::exit::Outcome;
use crate::output;

/// Pause between two queries of a service that starts or stops. Windows offers no wait for that.
const PAUSE: Duration = Duration::from_millis(100);

const ACCESS_DENIED: i32 = 5;
const ALREADY_RUNNING: i32 = 1056;
const DOES_NOT_EXIST: i32 = 1060;
/// It is stopping already.
const NOT_NOW: i32 = 1061;
const NOT_RUNNING: i32 = 1062;
const MARKED_FOR_DELETION: i32 = 1072;
const EXISTS: i32 = 1073;

/// Starts a service, and waits until it runs.
pub(super) fn start(name: &str) -> Result<Outcome> {
    let service = open(name, ServiceAccess::START | ServiceAccess::QUERY_STATUS)?;
    match service.start::<&str>(&[]) {
        Err(error) if code(&error) == Some(ALREADY_RUNNING) => {}
        started => started.map_err(|error| explain(name, &error))?,
    }
    match wait(name, &service, ServiceState::StartPending)? {
        ServiceState::Running => output::print(&format!("{name} runs\n"))?,
        _ => bail!(
            "{name} has stopped again: the reason is in {} or in the event log",
            log::folder(name).display()
        ),
    }
    Ok(Outcome::Done)
}

/// Stops a service, and waits until it has ended.
pub(super) fn stop(name: &str) -> Result<Outcome> {
    let service = open(name, ServiceAccess::STOP | ServiceAccess::QUERY_STATUS)?;
    end(name, &service)?;
    output::print(&format!("{name} has stopped\n"))?;
    Ok(Outcome::Done)
}

/// Stops a service through an open handle, and waits until it has ended.
pub(super) fn end(name: &str, service: &Service) -> Result<()> {
    // A service that starts accepts no stop.
    wait(name, service, ServiceState::StartPending)?;
    match service.stop() {
        Err(error) if code(&error) == Some(NOT_RUNNING) => return Ok(()),
        Err(error) if code(&error) != Some(NOT_NOW) => return Err(explain(name, &error)),
        _ => {}
    }
    match wait(name, service, ServiceState::StopPending)? {
        ServiceState::Stopped => Ok(()),
        state => bail!("{name} has not stopped: {}", text(state)),
    }
}

/// Prints the state of a service.
pub(super) fn status(name: &str) -> Result<Outcome> {
    let status = query(name, &open(name, ServiceAccess::QUERY_STATUS)?)?;
    let process = status.process_id.map(|id| format!(", process {id}"));
    let state = text(status.current_state);
    output::print(&format!("{name}: {state}{}\n", process.unwrap_or_default()))?;
    Ok(match status.current_state {
        ServiceState::Running => Outcome::Done,
        _ => Outcome::Negative,
    })
}

fn text(state: ServiceState) -> &'static str {
    match state {
        ServiceState::Stopped => "stopped",
        ServiceState::StartPending => "starting",
        ServiceState::StopPending => "stopping",
        ServiceState::Running => "running",
        _ => "paused",
    }
}

/// Connects to the service manager.
pub(super) fn connect(access: ServiceManagerAccess) -> Result<ServiceManager> {
    let manager = ServiceManager::local_computer(None::<&str>, access);
    manager.map_err(|error| explain("manager", &error))
}

/// Opens an installed service.
pub(super) fn open(name: &str, access: ServiceAccess) -> Result<Service> {
    let service = connect(ServiceManagerAccess::CONNECT)?.open_service(name, access);
    service.map_err(|error| explain(name, &error))
}

fn query(name: &str, service: &Service) -> Result<ServiceStatus> {
    let status = service.query_status();
    status.map_err(|error| explain(name, &error))
}

/// Waits until a service leaves this state, as long as it reports progress.
fn wait(name: &str, service: &Service, pending: ServiceState) -> Result<ServiceState> {
    let mut checkpoint = 0;
    let mut progress_at = Instant::now();
    loop {
        let status = query(name, service)?;
        if status.current_state != pending {
            return Ok(status.current_state);
        }
        if status.checkpoint != checkpoint {
            checkpoint = status.checkpoint;
            progress_at = Instant::now();
        }
        if progress_at.elapsed() > HUNG {
            bail!("{name} does not respond: end its process in the task manager");
        }
        std::thread::sleep(PAUSE);
    }
}

fn code(error: &windows_service::Error) -> Option<i32> {
    match error {
        windows_service::Error::Winapi(error) => error.raw_os_error(),
        _ => None,
    }
}

/// An error with its remedy.
pub(super) fn explain(name: &str, error: &windows_service::Error) -> anyhow::Error {
    let remedy = match code(error) {
        Some(ACCESS_DENIED) => "run this command in a terminal that was opened as administrator",
        Some(DOES_NOT_EXIST) => "there is no such service: `zmesh service install` installs it",
        Some(MARKED_FOR_DELETION) => "it is being removed: close the Services window, and retry",
        Some(EXISTS) => {
            "it exists: remove it with `zmesh service uninstall`, or choose another --name"
        }
        _ => match error {
            windows_service::Error::Winapi(error) => return anyhow!("service {name}: {error}"),
            _ => return anyhow!("service {name}: {error}"),
        },
    };
    anyhow!("service {name}: {remedy}")
}
