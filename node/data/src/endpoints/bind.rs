//! An endpoint that programs connect to.

use std::rc::Rc;

use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::{FIRST_PAUSE, LAST_PAUSE, report_error};
use crate::clients;
use crate::driver::{Driver, EndpointState, State};
use crate::listen::{Bound, Listener};
use crate::settings::{EndpointAddress, SocketType};

/// Accepts programs until the endpoint is removed. `bound` is the endpoint's listener, if it is
/// already bound.
pub(super) async fn run(
    driver: Rc<Driver>,
    endpoint: Rc<EndpointState>,
    bound: Option<Bound>,
    mut stopped: watch::Receiver<()>,
) {
    let serve = async {
        let listener = bind(&driver, &endpoint, bound).await;
        endpoint.set_state(State::Listening, driver.now());
        clients::listen(Rc::clone(&driver), listener, Some(Rc::clone(&endpoint))).await;
    };
    // A program that the drain disconnects must find the port closed.
    let socket_type = endpoint.config.socket.map_or("", SocketType::name);
    tokio::select! {
        () = serve => {}
        () = driver.until_step(|| driver.is_closed_to(socket_type, Some(&endpoint))) => {}
        _ = stopped.changed() => {}
    }
}

/// Retries until the address is bound. After a reload, another process may still hold the address,
/// and free it later.
pub(super) async fn bind(
    driver: &Driver,
    endpoint: &EndpointState,
    mut bound: Option<Bound>,
) -> Listener {
    let mut pause = FIRST_PAUSE;
    loop {
        let config = endpoint.config.clone();
        let attempt = match bound.take() {
            Some(bound) => Ok(Ok(bound)),
            None => spawn_blocking(move || Bound::of(&config)).await,
        };
        let attempt = attempt.unwrap_or_else(|error| Err(error.to_string()));
        match attempt.and_then(|bound| register_listener(endpoint, bound)) {
            Ok(listener) => return listener,
            Err(error) => report_error(driver, endpoint, error),
        }
        tokio::time::sleep(pause).await;
        pause = LAST_PAUSE.min(2 * pause);
    }
}

/// Registers a bound socket with the runtime, records the endpoint's actual port, and logs it.
fn register_listener(endpoint: &EndpointState, bound: Bound) -> Result<Listener, String> {
    let config = &endpoint.config;
    let tcp = bound.tcp_address();
    let listener = bound.register().map_err(|error| error.to_string())?;
    if let (EndpointAddress::Tcp { host, .. }, Some(bound)) = (&config.address, tcp) {
        let host = host.clone();
        let port = bound.port();
        *endpoint.address.borrow_mut() = EndpointAddress::Tcp { host, port }.to_string();
    }

    let worker_address = if endpoint.is_short_form { tcp } else { None };
    match (worker_address, &config.service) {
        (Some(address), Some(service)) => {
            tracing::info!(service, %address, "listening for REP sockets of a service");
        }
        (Some(address), None) => {
            tracing::info!(queue = config.queue, %address, "listening for PULL sockets of a queue");
        }
        (None, _) => {
            let address = endpoint.address.borrow();
            let socket = config.socket.map(SocketType::name);
            tracing::info!(%address, socket, name = config.name(), "an endpoint listens");
        }
    }

    Ok(listener)
}
