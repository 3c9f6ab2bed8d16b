//! The two ends of a tunnel: one accepts clients, and the other connects to the server for each.

mod ahead;
mod closing;
mod connection;
mod loops;

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::spawn_local;
use tokio::time::{interval, sleep};
use zmesh_core::output::TunnelId;

use self::connection::carry;
use self::loops::{LOOP, fingerprint};
use super::{REMOVAL_TIMEOUT, bind, connect};
use crate::driver::{EndpointState, Hub, Phase, State};
use crate::listen::Bound;
use crate::zmtp::stream::{Peer, Stream};

/// How often the reported state of a tunnel is updated.
const REPORT_EVERY: Duration = Duration::from_millis(250);

/// A node dials only for clients. So a failure is not reported for longer than this.
const DOWN_FOR: Duration = Duration::from_secs(10);

const NO_SERVER: &str =
    "no node offers this name: add a [[tunnel]] with this name and connect at the server's node";

const NEEDS_KEY: &str =
    "a client was refused, because a tunnel checks no keys: bind to loopback, or set plain-clients";

/// Runs one end until it is removed, or the node drains.
pub(super) async fn run(
    hub: Rc<Hub>,
    tunnel: Rc<EndpointState>,
    bound: Option<Bound>,
    mut stopped: watch::Receiver<()>,
) {
    let (name, mut phase) = (name_of(&tunnel), hub.phase.clone());
    // By then the node knows the offers of the others. An error means that it ends.
    let _ = phase.wait_for(|it| *it != Phase::Joining).await;
    if tunnel.connects() {
        hub.tunnel(|it| it.offer(name));
    }
    tokio::select! {
        () = listen(&hub, &tunnel, bound), if !tunnel.connects() => {}
        () = report_offer(&hub, &tunnel), if tunnel.connects() => {}
        _ = phase.wait_for(|it| *it == Phase::Leaving) => {}
        _ = stopped.changed() => {}
    }
    tunnel.is_removed.set(true);
    if tunnel.connects() {
        // The next server would cut the connections that still wait for a pause.
        let until = hub.now() + REMOVAL_TIMEOUT;
        while tunnel.connections.get() > 0 && hub.now() < until {
            sleep(REPORT_EVERY).await;
        }
        hub.tunnel(|it| it.retract(name));
    }
}

/// Connects to a server whenever the core asks for it.
pub(crate) async fn dial_tunnels(hub: Rc<Hub>) {
    loop {
        let (id, name, client) = hub.tunnels.next_dial().await;
        let hub = Rc::clone(&hub);
        spawn_local(async move {
            if let Err(error) = dial(&hub, id, &name, &client).await {
                hub.tunnel(|it| {
                    it.close(id, Some(&format!("at {}: {error}", hub.me.name)));
                    it.remove(id)
                });
            }
        });
    }
}

async fn dial(hub: &Hub, id: TunnelId, name: &str, client: &str) -> Result<(), String> {
    let is_it =
        |it: &&Rc<EndpointState>| it.connects() && it.config.tunnel.as_deref() == Some(name);
    let tunnel = hub.endpoints.borrow().iter().find(is_it).cloned();
    let tunnel = tunnel.ok_or(
        "this node serves the names with the same part before the slash, but lacks this one: \
         add its [[tunnel]] there",
    )?;
    if tunnel.is_removed.get() {
        return Err("the node is stopping".into());
    } else if hub.tunnels.has_dialed(client) {
        tunnel.enter(State::Down, hub.now());
        report(hub, &tunnel, LOOP);
        return Err(LOOP.into());
    }
    let _permit = permit(hub).inspect_err(|error| report(hub, &tunnel, error))?;
    let connected = super::dial::dial(&tunnel.config.address, &mut Default::default()).await;
    let connected = connected.map_err(|it| format!("{it}: {}", connect::remedy(&it)));
    hub.tunnel(|it| it.handle_dialed(id, connected.is_ok()));
    let (stream, peer) = connected.inspect_err(|error| {
        tunnel.enter(State::Down, hub.now());
        report(hub, &tunnel, error);
    })?;
    if let Some(own) = fingerprint(hub, name, &stream, true) {
        hub.tunnels.note_dialed(id, own);
    }
    tunnel.enter(State::Connected, hub.now());
    carry(hub, &tunnel, id, stream, peer).await;
    Ok(())
}

async fn report_offer(hub: &Hub, tunnel: &EndpointState) {
    loop {
        let has_failed = tunnel
            .error_at()
            .is_some_and(|at| hub.now() < at + DOWN_FOR);
        let state = match (tunnel.state(), tunnel.connections.get()) {
            (State::Down, _) if has_failed => State::Down,
            (_, 0) => State::Standby,
            _ => State::Connected,
        };
        tunnel.enter(state, hub.now());
        sleep(REPORT_EVERY).await;
    }
}

async fn listen(hub: &Rc<Hub>, tunnel: &Rc<EndpointState>, bound: Option<Bound>) {
    let listener = bind::bind(hub, tunnel, bound).await;
    let mut reports = interval(REPORT_EVERY);
    loop {
        tokio::select! {
            (stream, peer) = listener.accept("clients", &hub.metrics) => {
                let (hub, tunnel) = (Rc::clone(hub), Rc::clone(tunnel));
                spawn_local(async move {
                    if let Err(error) = accept(&hub, &tunnel, stream, peer).await {
                        report(&hub, &tunnel, error);
                    }
                });
            }
            _ = reports.tick() => {
                if hub.tunnel(|it| it.server_of(name_of(tunnel))).is_some() {
                    tunnel.enter(State::Listening, hub.now());
                } else {
                    tunnel.enter(State::Down, hub.now());
                    tunnel.note_error(NO_SERVER.into(), hub.now());
                }
            }
        }
    }
}

async fn accept(
    hub: &Hub,
    tunnel: &EndpointState,
    stream: Stream,
    peer: Peer,
) -> Result<(), &'static str> {
    if !admits(hub, tunnel, peer) {
        return Err(NEEDS_KEY);
    }
    let _permit = permit(hub)?;
    let name = name_of(tunnel);
    let client = fingerprint(hub, name, &stream, false).unwrap_or_default();
    let id = hub.tunnel(|it| it.open(name, client)).ok_or(NO_SERVER)?;
    carry(hub, tunnel, id, stream, peer).await;
    Ok(())
}

fn admits(hub: &Hub, tunnel: &EndpointState, peer: Peer) -> bool {
    let is_exposed = !tunnel.connects() && !tunnel.config.address.is_local();
    !is_exposed || hub.guards.borrow().takes_plain(peer.ip())
}

fn permit(hub: &Hub) -> Result<OwnedSemaphorePermit, &'static str> {
    hub.permit()
        .ok_or("the node has too many connections: raise max-connections")
}

fn name_of(tunnel: &EndpointState) -> &str {
    tunnel.config.tunnel.as_deref().unwrap_or_default()
}

/// A ZeroMQ client tries ten times a second, so most failures are only logged at `debug`.
fn report(hub: &Hub, tunnel: &EndpointState, error: &str) {
    tunnel.note_error(error.into(), hub.now());
    let name = name_of(tunnel);
    match hub.should_log("tunnel") {
        true => tracing::warn!(name, error, "a connection through a tunnel has failed"),
        false => tracing::debug!(name, error, "a connection through a tunnel has failed"),
    }
}
