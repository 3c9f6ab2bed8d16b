//! Keeps an edge connected to one of its hub's addresses, while this node is the one to connect.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tokio_util::io::InspectReader;
use zmesh_core::core::{ClientKind, UPLINK_ELECTION as CONTESTED, UPLINK_RESUMABLE};

use super::dial::{Hosts, dial};
use crate::clients::{self, Shaken, UPLINK};
use crate::driver::{DrainPhase, Hub, Phase};
use crate::keys::KeyPair;
use crate::settings::EndpointAddress;
use crate::zmtp::CloseReason;
use crate::zmtp::greeting::property_of;
use crate::zmtp::handshake::{self, HandshakeError, Keys};

/// How often a node asks whether it is the one to connect.
const ELECTION_EVERY: Duration = Duration::from_millis(250);

/// An attempt follows a random part of the pause, so that the edges of a lost node do not all
/// return at once. Once no session can resume, the pause doubles with each round of all addresses.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(10);

/// How long the former node has to answer, once another one has.
const LAST_CHANCE: Duration = Duration::from_secs(2);

const OLDER_HUB: &str = "this port accepts no uplinks: use the hub's client port, and upgrade the \
                         hub if it is older than 0.2.0";

const NO_ANSWER: &str = "no node answers: check that this is a client address, and on a slow line \
                         raise handshake-timeout at the edge and the hub";

const TOO_SLOW: &str = "the handshake took too long: on a slow line, raise handshake-timeout at \
                        the edge and the hub";

/// By default, a hub closes the connection if the handshake takes this long.
const HUB_GIVES_UP: Duration = Duration::from_secs(5);

/// Runs until the node has drained.
pub(crate) async fn keep_uplink(hub: Rc<Hub>) {
    let addresses = hub.uplink.borrow().settings.addresses.clone();
    if addresses.is_empty() {
        return;
    }
    hub.input(|core, now| core.endpoints(now).stand(CONTESTED));
    // An error means that the node ends.
    let _ = hub.phase.clone().wait_for(|it| *it != Phase::Joining).await;
    let (mut turn, mut failures, mut known) =
        (usize::from(rand::random::<u16>()), 0, BTreeMap::new());
    // Sessions resume only at the node that they were at, and only for a while.
    let mut former: Option<(usize, Instant)> = None;
    while hub.drain_phase.get() != DrainPhase::Withdrawn {
        if !holds(&hub) {
            sleep(ELECTION_EVERY).await;
            continue;
        }

        former.take_if(|it| it.1.elapsed() >= UPLINK_RESUMABLE);
        turn %= addresses.len();
        let mut opened = open(&hub, &addresses[turn], known.entry(turn).or_default()).await;
        if let Some((at, _)) = former.filter(|it| opened.is_ok() && it.0 != turn)
            && let again = open(&hub, &addresses[at], known.entry(at).or_default())
            && let Ok(Ok(shaken)) = timeout(LAST_CHANCE, again).await
        {
            (turn, opened, former) = (at, Ok(shaken), None);
        }
        let address = &addresses[turn];
        let (was_online, error) = match opened {
            Ok(shaken) => serve(&hub, shaken, address).await,
            Err(error) => (false, error),
        };
        if !was_online {
            known.entry(turn).or_default().skip_last();
        }
        let is_news = was_online || failures < addresses.len();
        if is_news && hub.drain_phase.get() == DrainPhase::Running {
            tracing::warn!(hub = address, error, "the uplink is down");
        }
        hub.uplink.borrow_mut().last_error = Some(format!("{address}: {error}"));
        (turn, failures) = if was_online {
            former = Some((turn, Instant::now()));
            (turn, 0)
        } else {
            (turn + 1, failures + 1)
        };
        if failures >= addresses.len() {
            hub.input(|core, now| core.endpoints(now).note_failure(CONTESTED));
        }
        let rounds = former.map_or(failures / addresses.len(), |_| 0);
        let pause = LAST_PAUSE.min(FIRST_PAUSE * (1 << rounds.min(4)));
        sleep(pause.mul_f64(rand::random())).await;
    }
    hub.input(|core, now| core.endpoints(now).resign(CONTESTED));
}

fn holds(hub: &Hub) -> bool {
    hub.input(|core, now| core.endpoints(now).may_connect(CONTESTED))
}

/// Returns whether the hub has accepted the connection, and why it has ended.
async fn serve(hub: &Hub, shaken: Shaken, address: &str) -> (bool, String) {
    let (mut session, mut was_online) = (std::pin::pin!(clients::serve_dialed(hub, shaken)), false);
    let reason = loop {
        if let Ok(reason) = timeout(ELECTION_EVERY, &mut session).await {
            break reason;
        }
        if !was_online
            && hub
                .read(|core| core.uplink())
                .is_some_and(|it| it.round_trip.is_some())
        {
            was_online = true;
            hub.uplink.borrow_mut().last_error = None;
            tracing::info!(hub = address, "the uplink is up");
        }
        hub.input(|core, now| core.endpoints(now).note_connected(CONTESTED));
        if !holds(hub) {
            hub.close_uplink();
        }
    };
    let refusal = hub.read(|core| core.uplink()).and_then(|it| it.refusal);
    let error = refusal.unwrap_or_else(|| match reason {
        CloseReason::PeerClosed => "the hub closed the connection".into(),
        CloseReason::HeartbeatTimeout => "the hub does not answer: check the network".into(),
        _ => format!("the connection was lost ({})", reason.name()),
    });
    (was_online, error)
}

async fn open(hub: &Hub, address: &str, known: &mut Hosts) -> Result<Shaken, String> {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let (host, port) = (
        host.trim_matches(['[', ']']).into(),
        port.parse().unwrap_or_default(),
    );
    let connected = dial(&EndpointAddress::Tcp { host, port }, known).await;
    let (mut stream, peer) =
        connected.map_err(|error| format!("{error}: check the hub, and the network to it"))?;
    // The uplink has pings of its own, and the probes of TCP would double its idle traffic.
    let _ = stream.socket().set_keepalive(false);
    let settings = hub.uplink.borrow().settings.clone();
    let keys = settings.server_key.map(|server| Keys {
        own: settings.key.unwrap_or_else(KeyPair::generate),
        server,
    });
    let (is_encrypted, properties) = (keys.is_some(), [(UPLINK, &b"1"[..])]);
    let (limit, has_answered) = (hub.limits.handshake_timeout, Cell::new(false));
    let (remote, cipher, metadata) = {
        let note = |bytes: &[u8]| has_answered.set(has_answered.get() || !bytes.is_empty());
        let mut stream = InspectReader::new(&mut stream, note);
        let shaken = handshake::connect_with(&mut stream, "DEALER", &properties, keys);
        let mut shaken = std::pin::pin!(shaken);
        let (began, mut result) = (Instant::now(), timeout(limit, &mut shaken).await);
        if result.is_err() && has_answered.get() {
            // The handshake needs up to two more round trips.
            result = timeout(limit.saturating_mul(2), shaken).await;
        }
        match result {
            Ok(Err(HandshakeError::Closed(_))) if began.elapsed() >= HUB_GIVES_UP => {
                return Err(format!("{TOO_SLOW}, or else check the keys and any proxy"));
            }
            Ok(shaken) => shaken.map_err(|error| explain(error, is_encrypted))?,
            Err(_) if has_answered.get() => return Err(TOO_SLOW.into()),
            Err(_) => return Err(NO_ANSWER.into()),
        }
    };
    property_of(&metadata, UPLINK).ok_or(OLDER_HUB)?;
    if !holds(hub) {
        return Err("another node of this edge has taken over".into());
    }
    Ok(Shaken {
        stream: stream.into(),
        peer,
        endpoint: None,
        cipher,
        remote,
        kind: ClientKind::Uplink,
        is_lossy: false,
        told: None,
        web: None,
        successor: None,
    })
}

fn explain(error: HandshakeError, is_encrypted: bool) -> String {
    match error {
        HandshakeError::Refused(why) => why,
        _ if is_encrypted => format!(
            "{error}: check uplink-server-key, and that the hub's clients include uplink-key"
        ),
        HandshakeError::Closed(_) => "the connection was closed: check the hub and any proxy, \
            and if the hub has a key, set uplink-server-key"
            .into(),
        _ => format!("{error}: if the hub has a key, set uplink-server-key"),
    }
}
