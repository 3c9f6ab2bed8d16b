//! `/api/v1/reach`: whether this node can reach the addresses of the other members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use zmesh_core::mesh::Instance;

use super::SharedState;
use super::remote::{RoundTrips, ask};
use crate::report::current::{Reach, ReachAttempt};
use crate::zmtp::handshake::{self, Keys};

/// How long all attempts together may take. Other nodes wait for two seconds for this answer.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// How many attempts run at the same time.
const MAX_CONCURRENT: usize = 256;

/// Tries every address of every other living member.
pub(super) async fn reach(State(shared): SharedState) -> Response {
    let round_trips = RoundTrips::of_links(&shared.data).await;
    let view = Arc::clone(&shared.view.borrow());
    let members = view.membership.members.iter().map(|it| (it, &it.member));
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT));
    let keys = shared.guard.borrow().to_nodes();
    let mut attempts = JoinSet::new();
    for (known, member) in members.filter(|(_, member)| member.is_live() && member.id != shared.id)
    {
        let ports = [
            ("client", &member.client),
            ("gossip", &member.gossip),
            ("link", &member.link),
        ];
        for (port, address) in ports {
            let peer = member.name.clone();
            let address = address.clone();
            let permits = Arc::clone(&permits);
            let timeout = TIMEOUT + round_trips.travel_time(Instance(member.nonce), known.rtt);
            attempts.spawn(try_address(
                peer,
                port,
                address,
                keys.clone(),
                permits,
                timeout,
            ));
        }
    }

    let mut attempts = attempts.join_all().await;
    attempts.sort_by(|a, b| (&a.peer, &a.port).cmp(&(&b.peer, &b.port)));
    let node = shared.name.clone();
    Json(Reach { node, attempts }).into_response()
}

async fn try_address(
    peer: String,
    port: &str,
    address: String,
    keys: Option<Keys>,
    permits: Arc<Semaphore>,
    timeout: Duration,
) -> ReachAttempt {
    let start = Instant::now();
    let mut has_permit = false;
    let outcome = tokio::time::timeout(timeout, async {
        let _permit = permits.acquire_owned().await;
        has_permit = true;
        check_greeting(port, &address, keys).await
    });
    let error = match outcome.await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(error),
        // The text contains no duration, so that `zmesh doctor` can merge the errors of all
        // members.
        Err(_) if has_permit => Some("no answer in time".into()),
        Err(_) => Some(format!(
            "not tried: {MAX_CONCURRENT} other addresses were silent"
        )),
    };
    ReachAttempt {
        peer,
        port: port.into(),
        address,
        error,
        ms: start.elapsed().as_millis() as u64,
    }
}

/// Checks that a zmesh node answers at an address.
async fn check_greeting(port: &str, address: &str, keys: Option<Keys>) -> Result<(), String> {
    if port == "client" {
        let (status, _) = ask(address, None, Method::GET, "/livez", Duration::MAX).await?;
        return if status.is_success() {
            Ok(())
        } else {
            Err(format!("HTTP status {status}: is it a zmesh node?"))
        };
    }

    let mut stream = TcpStream::connect(address)
        .await
        .map_err(|error| error.to_string())?;
    // Gossip encrypts its packets, not its connections.
    let keys = keys.filter(|_| port == "link");
    handshake::connect(&mut stream, "DEALER", keys)
        .await
        .map(|_| ())
        .map_err(|error| error.to_string())
}
