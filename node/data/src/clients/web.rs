//! Runs the sessions of clients that use HTTP or WebSocket.

use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::spawn_local;
use zmesh_core::core::ClientKind;

use super::listener::{
    Established, await_ready, note_denied_work, report_closed, serve_zmtp, work_of,
};
use super::session;
use super::socket_types::admit;
use crate::auth::Grant;
use crate::clock;
use crate::driver::Driver;
use crate::driver::web::{Admitted, Refusal, WebArrival, WebClient, WebUplink};
use crate::zmtp::CloseReason;
use crate::zmtp::handshake::Remote;
use crate::zmtp::stream::Peer;
use crate::zmtp::transport::Transport;

/// Serves the clients that the control thread passes on.
pub(crate) async fn serve_web(driver: Rc<Driver>, mut arrivals: mpsc::Receiver<WebArrival>) {
    while let Some(arrival) = arrivals.recv().await {
        let driver = Rc::clone(&driver);
        drop(match arrival {
            WebArrival::Client(client) => spawn_local(serve_client(driver, *client)),
            WebArrival::Uplink(uplink) => spawn_local(serve_uplink(driver, uplink)),
        });
    }
}

async fn serve_uplink(driver: Rc<Driver>, uplink: WebUplink) {
    let peer = Peer::Tcp(uplink.peer);
    let _permit = uplink.permit;
    let transport = Transport::WebSocket(uplink.bridge);
    if let Err(reason) = serve_zmtp(&driver, transport, peer, None).await {
        report_closed(&driver, peer, reason);
    }
}

async fn serve_client(driver: Rc<Driver>, client: WebClient) {
    let peer = Peer::Tcp(client.peer);
    let _permit = Arc::clone(&client.permit);
    report_closed(&driver, peer, serve(&driver, client).await);
}

/// Admits or refuses a web client, answers its HTTP handler, and runs its session. Returns why the
/// connection has ended.
async fn serve(driver: &Driver, client: WebClient) -> CloseReason {
    let closer = client.local.closer();
    let Checked {
        counterpart,
        kind,
        grant,
    } = match check(driver, &client).await {
        Ok(admitted) => admitted,
        Err(refusal) => {
            let reason = refusal.reason;
            drop(client.answer.send(Err(refusal)));
            return closer.close(reason);
        }
    };

    let rule = grant.rule;
    let expires_at = grant.expires_at;
    let mut identity = client.socket.identity;
    if let Some(scope) = grant.id_scope
        && !identity.is_empty()
    {
        identity = blake3::keyed_hash(scope.as_bytes(), &identity)
            .as_bytes()
            .into();
    }

    // If the client has gone, its session ends at once.
    drop(client.answer.send(Ok(Admitted {
        counterpart,
        rule: rule.clone(),
    })));

    let established = Established {
        stream: Transport::Local(client.local),
        peer: Peer::Tcp(client.peer),
        endpoint: None,
        cipher: None,
        successor: None,
        is_lossy: client.socket.name == "PUB",
        remote: Remote {
            // As in ZMTP 3.0, subscriptions travel as messages. WebSocket's own pings replace PING
            // commands.
            minor: 0,
            answers_pings: true,
            socket_type: client.socket.name,
            identity,
            username: client.socket.username,
            program: None,
            key: None,
            server_key: None,
        },
        kind,
        description: None,
        web: Some((client.info, rule)),
    };

    let expiry = async {
        if let Some(time) = expires_at {
            clock::sleep_until_wall(time).await;
            closer.close(CloseReason::Denied);
        }
        std::future::pending().await
    };
    closer.close(tokio::select! {
        biased;
        never = expiry => never,
        reason = session::run(driver, established) => reason,
    })
}

/// A client that has passed the admission checks.
struct Checked {
    /// The socket type with which the node answers.
    counterpart: &'static str,
    kind: ClientKind,
    grant: Grant,
}

/// Applies the admission checks that all clients must pass, whatever their protocol.
async fn check(driver: &Driver, client: &WebClient) -> Result<Checked, Refusal> {
    await_ready(driver).await?;
    let refusal = |reason| move |text| Refusal { reason, text };
    let grant = client.info.grant(&driver.guards.borrow(), client.peer.ip());
    let grant = grant.map_err(refusal(CloseReason::Denied))?;
    let admitted = admit(None, &client.socket.name, client.socket.username.as_deref());
    let (counterpart, kind) = admitted.map_err(refusal(CloseReason::UnsupportedSocketType))?;
    if let Some(reason) = driver.exceeds_share(grant.rule.as_deref()) {
        return Err(reason.into());
    }
    if let Some(rule) = &grant.rule
        && let Some((right, name)) = work_of(&kind)
        && !rule.allows(right, name)
    {
        note_denied_work(driver, Peer::Tcp(client.peer), Some(rule), right, name);
        return Err(refusal(CloseReason::Denied)(right.denial(name)));
    }
    Ok(Checked {
        counterpart,
        kind,
        grant,
    })
}
