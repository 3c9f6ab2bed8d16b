//! Keeps an edge connected to one of its hub's addresses, as long as this node is the one elected
//! to connect.

mod failure;
mod http;
mod login;
mod open;
mod probes;
mod proxy;
mod route;
mod wss;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};
use zmesh_core::core::{Core, UPLINK_ELECTION as CONTESTED, UPLINK_RESUMABLE};
use zmesh_handshake::dial::{Address, Outcome, Round, Start, Target};

use self::failure::Cause;
use self::login::Logins;
use self::open::{Opened, open};
use self::probes::Probes;
use self::route::{Routes, first_hops};
use crate::clients;
use crate::driver::{DrainPhase, Driver, Phase};
use crate::zmtp::CloseReason;

/// How often a node asks whether it is the one to connect.
const ELECTION_EVERY: Duration = Duration::from_millis(250);

/// How long clients wait for the uplink's first attempt to connect, and how often the result of
/// that attempt is checked.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const STARTING_EVERY: Duration = Duration::from_millis(20);

/// The pause between rounds of attempts. An edge waits a random fraction of it, so that the edges
/// of a lost hub node do not all reconnect at once. When no session can resume any more, the pause
/// doubles with each round.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(10);

/// The number of quick rounds in which an edge looks for another hub node when its current one
/// leaves. The search then goes on at the usual pace, because a load balancer may not know of the
/// drain yet.
const MOVE_ROUNDS: u32 = 4;
const MOVE_PAUSE: Duration = Duration::from_millis(100);

/// How long the former hub node has to answer after another node has answered. Twice the duration
/// of the other node's attempt is added, because a proxy and WSS add many round trips.
const LAST_CHANCE: Duration = Duration::from_secs(2);

/// How many different errors the log shows for one outage.
const MAX_LOGGED_ERRORS: usize = 10;

/// Some proxies and web firewalls refuse a request without this header.
const USER_AGENT: &str = concat!("User-Agent: zmesh/", env!("CARGO_PKG_VERSION"));

const CLOSED_ON_THE_WAY: &str = "the hub, a proxy or an ingress closed the connection: if that \
                                 repeats, keep uplink-ping below their idle timeouts";

/// Runs until the node has drained.
pub(crate) async fn keep_uplink(driver: Rc<Driver>) {
    if !driver.uplink.borrow().settings.is_edge() {
        return;
    }

    driver.input(|core, now| core.endpoints(now).stand(CONTESTED));
    let joined = Rc::clone(&driver.uplink.borrow().joined);
    let mut phase = driver.phase.clone();
    tokio::select! {
        () = joined.notified() => {}
        _ = phase.wait_for(|it| *it != Phase::Joining) => {}
    }
    spawn_local(become_ready(Rc::clone(&driver)));

    let mut dialer = Dialer::new(Rc::clone(&driver));
    let probes = Rc::clone(&dialer.probes);
    spawn_local(probes::keep_probing(Rc::clone(&driver), probes));
    let reloaded = Rc::clone(&driver.uplink.borrow().reloaded);
    while driver.drain_phase() < DrainPhase::Withdrawn {
        let pause = if is_elected(&driver) {
            dialer.connect().await
        } else if *phase.borrow() == Phase::Joining {
            STARTING_EVERY
        } else {
            ELECTION_EVERY
        };
        if timeout(pause, reloaded.notified()).await.is_ok() {
            dialer.logins.end_pause();
        }
    }

    driver.input(|core, now| core.endpoints(now).resign(CONTESTED));
}

/// Makes the node ready once it has tried the uplink. Without this wait, programs that start
/// together with the edge would fail their first calls although the line works, and their first
/// acked messages would miss the outbox.
async fn become_ready(driver: Rc<Driver>) {
    let is_online = || driver.read(|core| core.uplink().is_some_and(|it| it.route.is_some()));
    let has_failed = || driver.uplink.borrow().last_error.is_some();
    let until = Instant::now() + START_TIMEOUT;
    let is_ready = || (is_online() || has_failed()) && driver.read(Core::knows_demand);
    while !is_ready() && Instant::now() < until {
        sleep(STARTING_EVERY).await;
    }
    driver.become_ready();
}

fn is_elected(driver: &Driver) -> bool {
    driver.input(|core, now| core.endpoints(now).may_connect(CONTESTED))
}

struct Dialer {
    driver: Rc<Driver>,
    first_hops: Vec<Address>,
    start: Start,
    /// The hub node of the last uplink, and when that uplink ended. Sessions can resume only at the
    /// same node, and only for a while.
    former: Option<(Target, Instant)>,
    /// The number of failed rounds since the edge was last online.
    failures: u32,
    online_at: Option<Instant>,
    /// The errors that have been logged during this outage.
    logged: BTreeSet<String>,
    logins: Logins,
    probes: Rc<RefCell<Probes>>,
}

impl Dialer {
    fn new(driver: Rc<Driver>) -> Self {
        let first_hops = first_hops(&driver.uplink.borrow().settings);
        Self {
            driver,
            first_hops,
            start: Start {
                target: Target {
                    index: random_offset(),
                    socket: None,
                },
                is_last: false,
                shift: 0,
            },
            former: None,
            failures: 0,
            online_at: None,
            logged: BTreeSet::new(),
            logins: Logins::default(),
            probes: Rc::default(),
        }
    }

    /// Connects to a hub node, and uses the connection for as long as possible. Returns the pause
    /// until the next round.
    async fn connect(&mut self) -> Duration {
        self.former
            .take_if(|(_, ended_at)| ended_at.elapsed() >= UPLINK_RESUMABLE);
        let (target, opened) = match self.find_hub_node().await {
            Ok(_) if !is_elected(&self.driver) => return Duration::ZERO,
            Ok(found) => found,
            Err(error) => return self.handle_round_end(false, error),
        };
        self.probes.borrow_mut().note_uplink(target.index);
        probes::report(&self.driver, &self.probes.borrow());

        let address = self.driver.uplink.borrow().settings.addresses[target.index].clone();
        let served = until_leaving(
            &self.driver,
            serve(Rc::clone(&self.driver), opened, address),
        )
        .await;
        let was_online = served.as_ref().is_some_and(|it| it.was_online);
        self.start = Start {
            target,
            is_last: !was_online,
            shift: 0,
        };
        let Some(UplinkEnd { error, .. }) = served else {
            tracing::info!("the hub's node leaves or has too many edges: moving to another one");
            self.former = None;
            self.failures = 0;
            self.logged.clear();
            return Duration::ZERO;
        };

        if was_online {
            self.former = Some((target, Instant::now()));
            self.logged.clear();
        }
        self.handle_round_end(was_online, error)
    }

    /// Notes why a connection has ended or failed. Returns the pause until the next round.
    fn handle_round_end(&mut self, was_online: bool, error: String) -> Duration {
        let driver = &self.driver;
        let is_moving = self.driver.read(Core::seeks_uplink);
        if was_online || is_moving {
            self.online_at = Some(Instant::now());
        }
        self.failures = if was_online {
            0
        } else {
            self.failures.saturating_add(1)
        };

        if is_moving && self.failures < MOVE_ROUNDS {
            return MOVE_PAUSE;
        } else if is_moving && self.failures == MOVE_ROUNDS {
            tracing::warn!(error, "no other node of the hub accepts the uplink yet");
        } else if !is_moving {
            let is_new_error =
                self.logged.len() < MAX_LOGGED_ERRORS && self.logged.insert(error.clone());
            if is_new_error && driver.drain_phase() == DrainPhase::Running {
                tracing::warn!(error, "the uplink is down");
            }
            driver.uplink.borrow_mut().last_error = Some(error);
            if !was_online {
                driver.input(|core, now| core.endpoints(now).note_failure(CONTESTED));
            }
        }

        let is_recent = self
            .online_at
            .is_some_and(|it| it.elapsed() < UPLINK_RESUMABLE);
        let rounds = if is_recent { 0 } else { self.failures };
        let pause = LAST_PAUSE.min(FIRST_PAUSE * (1 << rounds.min(4)));
        pause.mul_f64(rand::random())
    }

    /// Returns the first hub node that accepts the edge, or else the errors of all addresses.
    async fn find_hub_node(&mut self) -> Result<(Target, Opened), String> {
        // During the pause after a refused login, rounds still fail at their usual pace, so that
        // another node of the edge can take over.
        self.logins.may_try(Instant::now())?;
        let settings = self.driver.uplink.borrow().settings.clone();
        let routes = Arc::new(Routes::new(settings, self.driver.limits.handshake_timeout));
        let attempt = |target, _| {
            let began = Instant::now();
            let opening = open(target, Arc::clone(&routes));
            async move { opening.await.map(|it| (it, began.elapsed())) }
        };
        let round = Round::new(&self.first_hops, 0..self.first_hops.len(), self.start);
        let mut round = round.spread(random_offset());
        let mut errors = BTreeMap::new();
        while let Some((target, outcome)) = round.next(attempt).await {
            let error = match outcome {
                Outcome::Tried(Ok((opened, took))) => {
                    drop(round);
                    let password = routes.settings.proxy_password.clone();
                    self.logins.note_accepted(password);
                    let took = took.saturating_sub(routes.turns.longest_wait());
                    let time_limit = LAST_CHANCE + 2 * took;
                    if let Some((former, _)) = self.former
                        && former != target
                        && let Ok(Ok((again, _))) = timeout(time_limit, attempt(former, true)).await
                    {
                        return Ok((former, again));
                    }
                    return Ok((target, opened));
                }
                Outcome::Tried(Err(failure)) if failure.cause == Cause::WrongLogin => {
                    let addresses = routes.settings.addresses.join(", ");
                    let error = format!("{addresses}: {}", failure.text);
                    let password = routes.settings.proxy_password.as_ref();
                    let error = self.logins.note_refused(password, &error, Instant::now());
                    // Try this address last next time, because the proxy may refuse this user for
                    // only one host.
                    self.start.target = target;
                    self.start.is_last = true;
                    return Err(error);
                }
                Outcome::Tried(Err(failure)) => failure.text,
                Outcome::Unknown(why) => routes.unknown(&why),
            };
            errors.insert(target.index, error);
        }

        Err(summarize_errors(&routes.settings.addresses, errors))
    }
}

fn random_offset() -> usize {
    rand::random::<u16>().into()
}

/// Joins the errors of several addresses, which are keyed by the index of the address. Adjacent
/// addresses with the same error share one text, because a fault of a proxy or an ingress hits all
/// addresses.
fn summarize_errors(addresses: &[String], errors: BTreeMap<usize, String>) -> String {
    let errors = Vec::from_iter(errors);
    let groups = errors.chunk_by(|(_, error), (_, next)| error == next);
    let texts = groups.map(|group| {
        let names: Vec<_> = group
            .iter()
            .map(|(index, _)| addresses[*index].as_str())
            .collect();
        let (_, error) = &group[0];
        format!("{}: {error}", names.join(", "))
    });
    Vec::from_iter(texts).join("; ")
}

/// Awaits `served`, or returns `None` as soon as the hub's node wants the edge to move. The
/// connection then continues in a task of its own, alongside the next connection.
async fn until_leaving<T: 'static>(
    driver: &Driver,
    served: impl Future<Output = T> + 'static,
) -> Option<T> {
    let mut served = Box::pin(served);
    // No separate waker is needed: the packet that asks the edge to move wakes the connection.
    let ended = poll_fn(|context| match served.as_mut().poll(context) {
        Poll::Pending if driver.read(Core::seeks_uplink) => Poll::Ready(None),
        other => other.map(Some),
    });
    let ended = ended.await;
    if ended.is_none() {
        spawn_local(served);
    }
    ended
}

/// How an uplink has ended.
struct UplinkEnd {
    /// Whether the hub had accepted the connection.
    was_online: bool,
    error: String,
}

/// Serves an uplink until it ends.
async fn serve(driver: Rc<Driver>, opened: Opened, address: String) -> UplinkEnd {
    let driver = &*driver;
    let is_direct = opened.is_direct;
    let mut session = std::pin::pin!(clients::serve_dialed(driver, opened.into_established()));
    let mut was_online = false;
    let reason = loop {
        if let Ok(reason) = timeout(ELECTION_EVERY, &mut session).await {
            break reason;
        }
        if !was_online && driver.read(Core::is_last_uplink_up) {
            was_online = true;
            driver.uplink.borrow_mut().last_error = None;
            tracing::info!(hub = address, "the uplink is up");
        }
        driver.input(|core, now| core.endpoints(now).note_connected(CONTESTED));
        if !is_elected(driver) {
            driver.close_uplink();
        }
    };

    let refusal = driver.read(|core| core.uplink()).and_then(|it| it.refusal);
    let error = refusal.unwrap_or_else(|| match reason {
        CloseReason::PeerClosed if !is_direct => CLOSED_ON_THE_WAY.into(),
        CloseReason::PeerClosed => "the hub closed the connection".into(),
        CloseReason::HeartbeatTimeout => "the hub does not answer: check the network".into(),
        _ => format!("the connection was lost ({})", reason.name()),
    });
    UplinkEnd {
        was_online,
        error: format!("{address}: {error}"),
    }
}
