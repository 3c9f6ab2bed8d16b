//! The two ends of a tunnel. One end accepts clients, and the other end opens a connection to the
//! server for each client.

mod ahead;
mod closing;
mod connection;
mod loops;
mod waiting;

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::spawn_local;
use tokio::time::{interval, sleep};
use zmesh_core::output::TunnelId;

use self::connection::{configure, serve_connection};
use self::loops::{LOOP, fingerprint};
use super::{REMOVAL_TIMEOUT, bind, connect};
use crate::driver::{DrainPhase, Driver, EndpointState, Phase, State};
use crate::listen::Bound;
use crate::settings::Role;
use crate::zmtp::stream::{Peer, Stream};

/// How often the reported state of a tunnel is updated.
const REPORT_EVERY: Duration = Duration::from_millis(250);

/// How long a failed dial keeps the tunnel reported as down. A node dials only when a client
/// connects, so no later attempt may come to clear the failure.
const DOWN_FOR: Duration = Duration::from_secs(10);

const NO_SERVER: &str =
    "no node offers this name: add a [[tunnel]] with this name and connect at the server's node";

const NEEDS_KEY: &str =
    "a client was refused, because a tunnel checks no keys: bind to loopback, or set plain-clients";

/// Runs one end of a tunnel until it is removed, or the node drains.
pub(super) async fn run(
    driver: Rc<Driver>,
    tunnel: Rc<EndpointState>,
    bound: Option<Bound>,
    mut stopped: watch::Receiver<()>,
) {
    let name = name_of(&tunnel);
    let mut phase = driver.phase.clone();
    // Once it has joined, the node knows which tunnels the other nodes offer. An error means that
    // the node is stopping.
    let _ = phase.wait_for(|it| *it != Phase::Joining).await;
    if tunnel.connects() {
        driver.tunnel(|it| it.offer(name));
    }
    tokio::select! {
        () = listen(&driver, &tunnel, bound), if !tunnel.connects() => {}
        () = report_offer(&driver, &tunnel), if tunnel.connects() => {}
        () = driver.until_drain(DrainPhase::Tunnels) => {}
        _ = stopped.changed() => {}
    }
    tunnel.is_removed.set(true);

    if tunnel.connects() {
        // Retract the offer only after the connections have closed. The next server would cut those
        // that still wait for a pause in their traffic.
        let until = driver.now() + REMOVAL_TIMEOUT;
        while tunnel.connections.get() > 0 && driver.now() < until {
            sleep(REPORT_EVERY).await;
        }
        driver.tunnel(|it| it.retract(name));
    }
}

/// Why a client has no connection to the server.
enum DialError {
    /// The server is unavailable for now, and the client keeps waiting.
    NoServer(String),
    /// Only an operator can help.
    Refused(&'static str),
}

/// Connects to a server whenever the core asks for it.
pub(crate) async fn dial_tunnels(driver: Rc<Driver>) {
    loop {
        let next = driver.tunnels.next_dial().await;
        let driver = Rc::clone(&driver);
        spawn_local(async move {
            let id = next.id;
            if let Err(error) = dial_server(&driver, id, &next.name, &next.client).await {
                let at_node = |text| format!("at {}: {text}", driver.me.name);
                driver.tunnel(|tunnels| {
                    match error {
                        DialError::NoServer(text) => tunnels.close(id, Some(&at_node(text))),
                        DialError::Refused(text) => tunnels.refuse(id, &at_node(text.into())),
                    }
                    tunnels.remove(id)
                });
            }
        });
    }
}

/// Connects to the server of the tunnel `name` for connection `id`, and serves the connection.
/// Refuses unknown names and loops.
async fn dial_server(
    driver: &Driver,
    id: TunnelId,
    name: &str,
    client: &str,
) -> Result<(), DialError> {
    let offers_name =
        |it: &&Rc<EndpointState>| it.connects() && it.config.tunnel.as_deref() == Some(name);
    let tunnel = driver.endpoints.borrow().iter().find(offers_name).cloned();
    let tunnel = tunnel.ok_or(DialError::Refused(
        "this node serves the names with the same part before the slash, but lacks this one: \
         add its [[tunnel]] there",
    ))?;
    if tunnel.is_removed.get() {
        return Err(DialError::NoServer("the node is stopping".into()));
    } else if driver.tunnels.has_dialed(client) {
        tunnel.set_state(State::Down, driver.now());
        report_failure(driver, &tunnel, LOOP);
        return Err(DialError::Refused(LOOP));
    }

    let permit = permit(driver).inspect_err(|error| report_failure(driver, &tunnel, error));
    let _permit = permit.map_err(DialError::Refused)?;
    let connected = super::dial::dial(&tunnel.config.address, &mut Default::default()).await;
    let connected = connected.map_err(|it| format!("{it}: {}", connect::remedy(&it)));
    driver.tunnel(|it| it.handle_dialed(id, connected.is_ok()));

    let (stream, peer) = connected.map_err(|error| {
        tunnel.set_state(State::Down, driver.now());
        report_failure(driver, &tunnel, &error);
        DialError::NoServer(error)
    })?;
    if let Some(own) = fingerprint(driver, name, &stream, Role::Connect) {
        driver.tunnels.note_dialed(id, own);
    }
    tunnel.set_state(State::Connected, driver.now());
    configure(&stream);
    serve_connection(driver, &tunnel, id, stream, peer).await;
    Ok(())
}

async fn report_offer(driver: &Driver, tunnel: &EndpointState) {
    loop {
        let has_failed = tunnel
            .error_at()
            .is_some_and(|at| driver.now() < at + DOWN_FOR);
        let state = match (tunnel.state(), tunnel.connections.get()) {
            (State::Down, _) if has_failed => State::Down,
            (_, 0) => State::Standby,
            _ => State::Connected,
        };
        tunnel.set_state(state, driver.now());
        sleep(REPORT_EVERY).await;
    }
}

async fn listen(driver: &Rc<Driver>, tunnel: &Rc<EndpointState>, bound: Option<Bound>) {
    let listener = bind::bind(driver, tunnel, bound).await;
    let mut reports = interval(REPORT_EVERY);
    loop {
        tokio::select! {
            (stream, peer) = listener.accept("clients", &driver.metrics) => {
                let driver = Rc::clone(driver);
                let tunnel = Rc::clone(tunnel);
                spawn_local(async move {
                    if let Err(error) = accept(&driver, &tunnel, stream, peer).await {
                        report_failure(&driver, &tunnel, error);
                    }
                });
            }
            _ = reports.tick() => {
                if driver.tunnel(|it| it.server_of(name_of(tunnel))).is_some() {
                    tunnel.set_state(State::Listening, driver.now());
                } else {
                    tunnel.set_state(State::Down, driver.now());
                    tunnel.note_error(NO_SERVER.into(), driver.now());
                }
            }
        }
    }
}

async fn accept(
    driver: &Driver,
    tunnel: &EndpointState,
    stream: Stream,
    peer: Peer,
) -> Result<(), &'static str> {
    if !admits(driver, tunnel, peer) {
        return Err(NEEDS_KEY);
    }
    let _permit = permit(driver)?;
    if let Some(id) = waiting::for_server(driver, tunnel, &stream, peer).await {
        serve_connection(driver, tunnel, id, stream, peer).await;
    }
    Ok(())
}

fn admits(driver: &Driver, tunnel: &EndpointState, peer: Peer) -> bool {
    let is_exposed = !tunnel.connects() && !tunnel.config.address.is_local();
    !is_exposed || driver.guards.borrow().takes_plain(peer.ip())
}

fn permit(driver: &Driver) -> Result<OwnedSemaphorePermit, &'static str> {
    driver
        .permit()
        .ok_or("the node has too many connections: raise max-connections")
}

fn name_of(tunnel: &EndpointState) -> &str {
    tunnel.config.tunnel.as_deref().unwrap_or_default()
}

/// Records and logs a failure. A ZeroMQ client retries ten times a second, so most failures are
/// logged only at `debug`.
fn report_failure(driver: &Driver, tunnel: &EndpointState, error: &str) {
    tunnel.note_error(error.into(), driver.now());
    let name = name_of(tunnel);
    if driver.should_log("tunnel") {
        tracing::warn!(name, error, "a connection through a tunnel has failed")
    } else {
        tracing::debug!(name, error, "a connection through a tunnel has failed")
    }
}
