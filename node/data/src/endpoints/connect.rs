//! An endpoint that connects to a program, and keeps trying.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};
use zmesh_core::core::ClientKind;
use zmesh_core::mesh::ClientId;
use zmesh_core::text;

use super::dial::{Hosts, dial};
use super::{FIRST_PAUSE, LAST_PAUSE, loops, report_error};
use crate::clients::{self, Established};
use crate::driver::{Crossing, DrainPhase, Driver, EndpointState, Phase, State};
use crate::keys::KeyPair;
use crate::settings::{ENDPOINT_CREDIT, SocketType};
use crate::zmtp::CloseReason;
use crate::zmtp::greeting::ENDPOINT;
use crate::zmtp::handshake::{self, HandshakeError, Keys, Security};

/// How often an endpoint with `failover` checks whether this node is the one to connect.
const ELECTION_EVERY: Duration = Duration::from_millis(50);

/// The maximum number of unused connections to a ROUTER socket that wait for new requesters.
const MAX_UNUSED: u32 = 16;

/// What the connections of an endpoint have to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Duty {
    Connect,
    /// Another node connects.
    StandBy,
    /// Open connections finish their work, and no new connection is opened.
    End,
}

/// Why there is no connection.
enum Failure {
    /// The program is not running. The node retries as quickly as libzmq would, because a publisher
    /// that starts gives its subscribers only a moment to connect.
    Absent(String),
    /// Something needs a repair, so the pauses between attempts grow.
    Lasting(String),
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self::Lasting(text)
    }
}

/// Opens one connection after the other.
struct Dialer {
    driver: Rc<Driver>,
    endpoint: Rc<EndpointState>,
    keys: Option<Keys>,
    hosts: Hosts,
    /// The program's worker id. Used only if the program has a ROUTER socket.
    worker: ClientId,
    /// Earlier connections, which may still be open.
    sessions: Vec<JoinHandle<CloseReason>>,
}

/// Keeps the endpoint connected until it is removed, or the node drains.
pub(super) async fn run(
    driver: Rc<Driver>,
    endpoint: Rc<EndpointState>,
    mut stopped: watch::Receiver<()>,
) {
    let config = &endpoint.config;
    let (duty, duties) = watch::channel(Duty::StandBy);
    let keys = config.server_key.map(|server| Keys {
        own: config.key.clone().unwrap_or_else(KeyPair::generate),
        server,
    });
    let worker = driver.next_client();
    let start = |_| {
        let dialer = Dialer {
            driver: Rc::clone(&driver),
            endpoint: Rc::clone(&endpoint),
            keys: keys.clone(),
            hosts: Hosts::default(),
            worker,
            sessions: Vec::new(),
        };
        spawn_local(dialer.run(duties.clone()))
    };
    let count = config.credit.unwrap_or(ENDPOINT_CREDIT).min(MAX_UNUSED);
    let dialers: Vec<JoinHandle<()>> = (0..count).map(start).collect();

    let address = config.failover_key(&driver.me.host);
    if let Some(address) = &address {
        driver.input(|core, now| core.endpoints(now).stand(address));
    }

    tokio::select! {
        () = assign_duty(&driver, &endpoint, address.as_deref(), &duty) => {}
        () = driver.until_drain(DrainPhase::Senders) => {}
        _ = stopped.changed() => {}
    }

    duty.send_replace(Duty::End);
    for dialer in dialers {
        // The task cannot fail, because a panic ends the process.
        let _ = dialer.await;
    }
    // Resign last, so that the next node does not connect while this node is still connected.
    if let Some(address) = &address {
        driver.input(|core, now| core.endpoints(now).resign(address));
    }
}

/// Tells the dialers when to connect. With `failover`, the nodes compete for `address`.
async fn assign_duty(
    driver: &Driver,
    endpoint: &Rc<EndpointState>,
    address: Option<&str>,
    duty: &watch::Sender<Duty>,
) {
    // An error means that the node is stopping.
    let _ = driver
        .phase
        .clone()
        .wait_for(|it| *it == Phase::Ready)
        .await;
    let Some(address) = address else {
        duty.send_replace(Duty::Connect);
        return std::future::pending().await;
    };
    loop {
        let (is_elected, is_unreached) = driver.input(|core, now| {
            let mut endpoints = core.endpoints(now);
            if endpoint.connections.get() > 0 {
                endpoints.note_connected(address);
            }
            (
                endpoints.may_connect(address),
                endpoints.is_unreached(address),
            )
        });

        let next = if is_elected {
            Duty::Connect
        } else {
            Duty::StandBy
        };
        let is_new = duty.send_if_modified(|it| std::mem::replace(it, next) != next);
        if !is_elected && endpoint.connections.get() > 0 {
            driver.close_endpoint(endpoint, |_| true);
        }

        // While the nodes take turns trying to connect, all of them report `Down`, so that alerts
        // see one long outage.
        let is_down = if is_elected { is_new } else { is_unreached };
        if is_down {
            endpoint.set_state(State::Down, driver.now());
        } else if !is_elected && endpoint.set_state(State::Standby, driver.now()) {
            tracing::info!(endpoint = %endpoint.config, "an endpoint is passive");
        }
        sleep(ELECTION_EVERY).await;
    }
}

impl Dialer {
    /// Connects whenever `duty` asks for it, and retries after failures with a growing pause.
    async fn run(mut self, mut duty: watch::Receiver<Duty>) {
        let driver = Rc::clone(&self.driver);
        let mut pause = FIRST_PAUSE;
        while duty
            .wait_for(|it| *it != Duty::StandBy)
            .await
            .is_ok_and(|it| *it == Duty::Connect)
        {
            let socket_type = self.endpoint.config.socket.map_or("", SocketType::name);
            if driver.is_closed_to(socket_type, Some(&self.endpoint)) {
                break;
            }

            let opened = tokio::select! {
                biased;
                _ = duty.wait_for(|it| *it != Duty::Connect) => continue,
                opened = self.open(&driver) => opened,
            };
            let failure = match opened {
                Ok((established, _crossing)) => self.serve(established).await,
                Err(failure) => {
                    self.hosts.skip_last();
                    Some(failure)
                }
            };
            if *duty.borrow() != Duty::Connect {
                continue;
            }
            match failure {
                Some(Failure::Absent(error)) => {
                    pause = FIRST_PAUSE;
                    self.report_failure(error);
                }
                Some(Failure::Lasting(error)) => self.report_failure(error),
                None => continue,
            }

            // The jitter breaks the tie between two endpoints that refuse each other.
            let _ = timeout(pause.mul_f64(rand::random_range(0.5..1.0)), duty.changed()).await;
            pause = LAST_PAUSE.min(2 * pause);
        }

        for session in self.sessions {
            // The task cannot fail, because a panic ends the process.
            let _ = session.await;
        }
    }

    fn report_failure(&self, error: String) {
        let driver = &self.driver;
        let endpoint = &self.endpoint;
        report_error(driver, endpoint, error);
        if endpoint.connections.get() == 0
            && let Some(address) = endpoint.config.failover_key(&driver.me.host)
        {
            driver.input(|core, now| core.endpoints(now).note_failure(&address));
        }
    }

    /// Serves the connection until it ends, or until it asks for another connection to be opened.
    async fn serve(&mut self, mut established: Established) -> Option<Failure> {
        let driver = Rc::clone(&self.driver);
        let endpoint = Rc::clone(&self.endpoint);
        if endpoint.set_state(State::Connected, driver.now()) {
            let peer = &established.peer;
            tracing::info!(endpoint = %endpoint.config, %peer, "an endpoint is connected");
        }

        let (successor, is_wanted) = oneshot::channel();
        established.successor = Some(successor);
        let session = spawn_local(async move {
            let reason = clients::serve_dialed(&driver, established).await;
            if endpoint.connections.get() == 0 && endpoint.state() == State::Connected {
                endpoint.set_state(State::Down, driver.now());
            }
            reason
        });
        if is_wanted.await.is_ok() {
            self.sessions.retain(|it| !it.is_finished());
            self.sessions.push(session);
            return None;
        }

        let reason = session.await.ok()?;
        Some(Failure::Absent(match (reason, reason.remedy()) {
            (CloseReason::PeerClosed, _) => "the program closed the connection".into(),
            (_, "") => format!("the connection was lost ({})", reason.name()),
            (_, remedy) => format!("the connection was closed ({}): {remedy}", reason.name()),
        }))
    }

    /// Connects, and checks that the program is the expected one.
    async fn open<'a>(
        &mut self,
        driver: &'a Driver,
    ) -> Result<(Established, Option<Crossing<'a>>), Failure> {
        let connected = dial(&self.endpoint.config.address, &mut self.hosts).await;
        let (mut stream, peer) = connected.map_err(|error| {
            let text = format!("{error}: {}", remedy(&error));
            match error.kind() {
                io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => Failure::Absent(text),
                _ => Failure::Lasting(text),
            }
        })?;

        let endpoint = &self.endpoint;
        let description = Crossing::encode_description(&endpoint.config, &driver.me.cluster);
        let properties = [(ENDPOINT, description.as_bytes())];
        let own = clients::counterpart(endpoint.config.socket.unwrap_or(SocketType::Pub));
        let login = endpoint.config.login();
        let security = login.map_or_else(|| self.keys.clone().into(), Security::Plain);
        let connecting = handshake::connect_with(&mut stream, own, &properties, security);
        let Ok(result) = timeout(driver.limits.handshake_timeout, connecting).await else {
            return Err(Failure::Lasting(
                "no ZeroMQ socket answers at this address".into(),
            ));
        };
        let (remote, cipher, metadata) =
            result.map_err(|error| self.explain_handshake_error(&error))?;

        let admitted = clients::admit(Some(endpoint), &remote.socket_type, None);
        let socket_type = text::of(remote.socket_type.as_bytes());
        let (_, mut kind) =
            admitted.map_err(|why| format!("the program has a {socket_type} socket, but {why}"))?;
        if let Some((right, name)) = clients::denied_work(driver, None, Some(endpoint), &kind) {
            return Err(right.denial(name).into());
        }

        if let ClientKind::Router { service, credit } = kind {
            let worker = self.worker;
            kind = ClientKind::DialedRouter {
                service,
                credit,
                worker,
            };
            // Close with a reset: otherwise short-lived requesters would use up the host's ports in
            // TIME_WAIT. This call fails only for a broken connection, which the first read
            // detects.
            let _ = stream.socket().set_linger(Some(Duration::ZERO));
        }

        let crossing = loops::announce_topics(driver, &endpoint.config, &metadata).await?;
        let established = Established {
            is_lossy: remote.socket_type == "PUB",
            endpoint: Some(Rc::clone(endpoint)),
            stream: stream.into(),
            peer,
            cipher,
            remote,
            kind,
            description: None,
            web: None,
            successor: None,
        };
        Ok((established, crossing))
    }

    /// Turns a failed handshake into a failure whose text names the settings to check.
    fn explain_handshake_error(&self, error: &HandshakeError) -> Failure {
        let is_encrypted = self.keys.is_some();
        let is_plain = self.endpoint.config.username.is_some();
        let remedy = match error {
            HandshakeError::Encryption if is_plain => {
                "the program does not use PLAIN: remove username"
            }
            HandshakeError::Refused(_) | HandshakeError::Closed(_) if is_plain => {
                "the program refused the connection: check username, password-file and socket"
            }
            HandshakeError::Encryption if is_encrypted => {
                "the program does not use CURVE: remove server-key"
            }
            HandshakeError::Encryption => {
                "the program needs a key or password: set server-key for CURVE, or username"
            }
            HandshakeError::Closed(_) | HandshakeError::Io(_) if is_encrypted => {
                "the other side closed the connection: check server-key, key and socket"
            }
            HandshakeError::Closed(_) | HandshakeError::Io(_) => {
                "the other side closed the connection: check socket, or set server-key for CURVE"
            }
            _ => return format!("{error}: check the address and the program").into(),
        };
        match error {
            // A port forwarder accepts connections even while the program is down.
            HandshakeError::Closed(_) | HandshakeError::Io(_) => Failure::Absent(remedy.into()),
            _ => Failure::Lasting(remedy.into()),
        }
    }
}

pub(super) fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => {
            "start the program, or check the address that it binds"
        }
        io::ErrorKind::PermissionDenied => "let the node's user write to the socket's file",
        _ => "check the name of the host, and the network to it",
    }
}
