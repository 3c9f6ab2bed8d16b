//! Holds a new client until its server is available. Some libraries retry while their TCP
//! connection is refused, but give up if an accepted connection closes.

use std::time::Duration;

use tokio::io::Interest;
use tokio::time::{sleep, timeout};
use zmesh_core::output::TunnelId;

use super::closing::CHECK_EVERY;
use super::connection::configure;
use super::loops::fingerprint;
use super::{NO_SERVER, admits, name_of, report_failure};
use crate::driver::{Driver, EndpointState};
use crate::settings::Role;
use crate::zmtp::stream::{Peer, Stream, has_ended};

/// The interval at which a ZeroMQ socket reconnects by default.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Returns a tunnel connection that the server's node has answered. The client's bytes stay in its
/// socket until then, so that each attempt starts from the first byte.
pub(super) async fn for_server(
    driver: &Driver,
    tunnel: &EndpointState,
    stream: &Stream,
    peer: Peer,
) -> Option<TunnelId> {
    configure(stream);
    let name = name_of(tunnel);
    let client = fingerprint(driver, name, stream, Role::Bind).unwrap_or_default();
    loop {
        let error = match driver.tunnel(|it| it.open(name, client.clone())) {
            Some(id) if is_answered(driver, tunnel, id).await => return Some(id),
            Some(id) => driver.tunnel(|it| it.remove(id)),
            None => Some(NO_SERVER.into()),
        };
        if let Some(error) = error {
            report_failure(driver, tunnel, &error);
        }
        sleep(RETRY_AFTER).await;
        let is_gone = has_ended(stream.ready(Interest::READABLE));
        if is_gone || tunnel.is_removed.get() || !admits(driver, tunnel, peer) {
            return None;
        }
    }
}

async fn is_answered(driver: &Driver, tunnel: &EndpointState, id: TunnelId) -> bool {
    let wake = driver.tunnels.register(id);
    let is_answered = loop {
        match driver.tunnel(|it| it.status(id)) {
            Some(status) if !status.is_pending => break true,
            Some(status) if !status.is_closed && !tunnel.is_removed.get() => {}
            _ => break false,
        }
        // The timeout is necessary because the removal of a tunnel does not wake this task.
        let _ = timeout(CHECK_EVERY, wake.notified()).await;
    };
    driver.tunnels.unregister(id);
    is_answered
}
