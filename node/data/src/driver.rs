//! The centre of the data thread: it owns the node's core, and wakes the tasks of connections
//! according to the core's outputs.
//!
//! All of this stays on one thread. A task borrows the core for one input at a time, and never
//! across an `await`.

mod admission;
mod client_info;
mod crossing;
mod decisions;
mod dialing;
mod differing;
mod disk;
mod draining;
mod edges;
mod endpoints;
mod former_prefixes;
mod handle;
mod http;
mod incomplete;
mod life;
mod links;
mod memory;
mod outputs;
mod permits;
pub mod settings;
mod signals;
mod steps;
mod tunnels;
mod turn;
pub mod web;

use std::any::type_name_of_val;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::{Mutex, Notify, Semaphore, watch};
pub(crate) use zmesh_core::connection::DrainPhase;
use zmesh_core::connection::EarlyEnds;
use zmesh_core::core::{Core, Input};
use zmesh_core::dialing::Dialing;
use zmesh_core::life::Life;
pub(crate) use zmesh_core::mesh::Side;
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Hop;
use zmesh_core::pubsub::Stats;
use zmesh_core::stats::Amount;
use zmesh_gossip::NodeId;
use zmesh_zmtp::pool::{POOL_BYTES, Pool};

pub use self::client_info::ClientInfo;
pub(crate) use self::crossing::{Crossing, Direction};
pub(crate) use self::dialing::Access;
pub(crate) use self::differing::report;
pub(crate) use self::disk::{Storage, store};
use self::draining::DrainState;
pub(crate) use self::draining::entrance;
pub(crate) use self::endpoints::{EndpointState, State};
pub(crate) use self::former_prefixes::FormerPrefixes;
pub use self::handle::DataHandle;
pub(crate) use self::handle::Query;
pub use self::http::{
    HEADER_BYTES, HEADER_TIMEOUT, HttpConnection, HttpReceiver, HttpSender, http_channel,
};
pub(crate) use self::incomplete::{Incomplete, Reservation};
pub use self::permits::HttpPermit;
pub use self::settings::frame_limits;
pub use self::signals::{Losses, Wildcard};
use self::steps::Step;
pub(crate) use self::turn::{ReadTurn, Taken, after_woken_tasks};
use crate::auth::Guards;
use crate::clock::uptime;
use crate::events::Events;
use crate::gossip::GossipCommands;
use crate::gossip::view::Membership;
use crate::keys::PublicKey;
use crate::listen::Pending;
use crate::metrics::Metrics;
use crate::settings::{Limits, LinkCompression, NodeConfig};
use crate::zmtp::CloseReason;
use crate::zmtp::curve::budget::SealedBudget;
use crate::zmtp::intake::Arena;

/// The highest id that a client can get. The ids above it are reserved for the core.
const LAST_CLIENT: u32 = ClientId::INTERNAL.0 - 1;

/// How many stages of trace messages are remembered.
const HOPS: usize = 1024;

/// How often the log repeats the same reason for closed connections.
const LOG_AGAIN: Time = Time::from_secs(10);

/// `HTTP_PERMITS` HTTP connections are accepted beyond `max-connections`, so that a full node can
/// still be observed. Up to `MAX_EXCESS` connections may wait to show whether they are HTTP.
pub const HTTP_PERMITS: usize = 64;
const MAX_EXCESS: usize = 512;

/// The state that the driver shares with the task of one connection.
#[derive(Debug, Default)]
pub struct Handle {
    pub(crate) wake: Notify,
    /// When a link last received anything.
    pub(crate) received_at: Cell<Time>,
    /// Set when a link must send its next ping.
    pub(crate) is_ping_due: Cell<bool>,
    /// The round-trip time of a link's last ping.
    pub(crate) rtt: Cell<Option<Time>>,
    /// The packets that a link has lost lately.
    pub(crate) losses: Cell<Losses>,
    /// The address of the peer, if this node has dialed it directly.
    pub(crate) address: Cell<Option<SocketAddr>>,
    /// Set if the connection must be closed.
    pub(crate) closing: Cell<bool>,
    /// Number of messages that a client has sent, of any kind.
    pub received_messages: Cell<u64>,
    /// The reason for closing, if the settings no longer allow the client.
    pub(crate) refused: Cell<Option<CloseReason>>,
    /// The key that the peer of an encrypted link has proved to own.
    pub(crate) key: Cell<Option<PublicKey>>,
}

impl Handle {
    /// Makes the connection's task close the connection for this reason.
    pub(crate) fn close(&self, reason: CloseReason) {
        self.refused.set(Some(reason));
        self.closing.set(true);
        self.wake.notify_one();
    }
}

/// The phase of a node's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The node learns the members and their subscriptions.
    Joining,
    /// The node accepts clients and messages.
    Ready,
    /// The node hands over its messages, and disconnects its clients last.
    Leaving,
}

/// A stage that the trace message with this id has reached.
#[derive(Debug)]
struct TracedHop {
    id: u64,
    hop: Hop,
    at: SystemTime,
}

impl Phase {
    /// The name of the phase in the HTTP API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Ready => "ready",
            Self::Leaving => "leaving",
        }
    }
}

/// The identity of this node's process.
#[derive(Clone, Debug)]
pub struct Me {
    pub instance: Instance,
    pub id: [u8; 16],
    pub name: String,
    pub cluster: String,
    /// The host that this node advertises.
    pub host: String,
}

/// State of the data thread, shared by the tasks of all its connections.
pub struct Driver {
    pub(crate) me: Me,
    pub(crate) limits: Limits,
    pub(crate) metrics: Metrics,
    pub(crate) events: Events,
    pub gossip: GossipCommands,
    pub guards: Guards,
    /// The latest membership, from which the log gets the names of peers.
    pub(crate) membership: RefCell<Arc<Membership>>,
    /// Passes on HTTP connections from the client address.
    pub(crate) http: HttpSender,
    /// Clients are accepted while the phase is `Ready`.
    pub(crate) phase: watch::Receiver<Phase>,
    phase_sender: watch::Sender<Phase>,
    pub(crate) arena: RefCell<Arena>,
    /// Bytes that were read ahead from paused clients, and their limit.
    pub(crate) ahead: Cell<usize>,
    pub(crate) max_ahead: usize,
    pub(crate) incomplete: Incomplete,
    pub(crate) sealed: SealedBudget,
    pub clients: RefCell<BTreeMap<ClientId, ClientInfo>>,
    pub early_ends: RefCell<EarlyEnds>,
    pub(crate) endpoints: RefCell<Vec<Rc<EndpointState>>>,
    pub tunnels: tunnels::TunnelTasks,
    pub(crate) uplink: RefCell<edges::UplinkState>,
    pub edge_warn_after: Cell<Time>,
    /// Permits for connections on the client address, whatever their protocol.
    pub(crate) permits: Arc<Semaphore>,
    /// Reserved permits, for HTTP connections that arrive while all `permits` are in use.
    pub(crate) http_permits: Arc<Semaphore>,
    idle_connections: Arc<permits::IdleConnections>,
    /// Connections on the client address without a finished handshake.
    pub(crate) pending: Pending,
    /// Connections beyond `max-connections` that may turn out to be HTTP.
    pub(crate) excess: Pending,
    draining: DrainState,
    pub compression: Cell<LinkCompression>,
    pub drained: Arc<Notify>,
    /// Declared before `core` so that it is dropped first: the core takes long to free a large
    /// backlog.
    storage: Option<Storage>,
    core: RefCell<Core>,
    life: RefCell<Life>,
    dialing: RefCell<Dialing>,
    pub(crate) dialing_due: Notify,
    /// The connections that this node relays now, and the bytes that it has relayed.
    pub relaying: Cell<usize>,
    pub relayed_bytes: Cell<u64>,
    /// The deadline that the timer task waits for. `due` wakes that task if an earlier deadline
    /// appears.
    alarm: Cell<Time>,
    pub(crate) due: Notify,
    /// See [`Driver::tick_second`].
    pub(crate) second: Notify,
    /// When each reason for a closed connection was last logged.
    logged_at: RefCell<HashMap<&'static str, Time>>,
    /// When a refused client was last logged, by address and reason.
    refused: RefCell<HashMap<(IpAddr, CloseReason), Time>>,
    /// The last stages of trace messages at this node, and when they were reached.
    hops: RefCell<VecDeque<TracedHop>>,
    links: RefCell<HashMap<(Instance, Side), Rc<Handle>>>,
    /// The value of [`uptime`] when the driver was created.
    start: Time,
    last_client: Cell<ClientId>,
    /// Lets only one closed connection cancel its subscriptions in each turn of the event loop.
    unsubscribing: Mutex<()>,
    /// Counts the wake-ups of all clients' tasks.
    pub(crate) woken_clients: Cell<u64>,
}

/// The handles to other parts of the node that the driver needs.
pub struct Handles {
    pub me: Me,
    pub metrics: Metrics,
    pub events: Events,
    pub gossip: GossipCommands,
    pub guards: Guards,
    pub http: HttpSender,
    pub phase: watch::Sender<Phase>,
}

impl Driver {
    /// Creates the core and applies the settings to it. The caller spawns the tasks that drive it.
    pub(crate) fn new(config: &NodeConfig, handles: Handles, storage: Option<Storage>) -> Self {
        let mut core = Core::new(
            handles.me.instance,
            settings::core_limits(config),
            Time::ZERO,
        );
        core.handle(Input::Clock(crate::clock::wall()), Time::ZERO);
        settings::apply(config, &mut core, Time::ZERO);
        Self {
            core: RefCell::new(core),
            life: RefCell::new(Life::new(config.weight == 0)),
            dialing: RefCell::new(Dialing::new(NodeId(handles.me.id))),
            dialing_due: Notify::new(),
            relaying: Cell::default(),
            relayed_bytes: Cell::default(),
            drained: Arc::default(),
            storage,
            alarm: Cell::new(Time::ZERO),
            due: Notify::new(),
            second: Notify::new(),
            me: handles.me,
            limits: config.limits.clone(),
            metrics: handles.metrics,
            events: handles.events,
            hops: RefCell::default(),
            gossip: handles.gossip,
            guards: handles.guards,
            membership: RefCell::default(),
            http: handles.http,
            phase: handles.phase.subscribe(),
            phase_sender: handles.phase,
            arena: RefCell::new(Arena::with_pool(Pool::new(config.fitted(POOL_BYTES, 128)))),
            ahead: Cell::default(),
            max_ahead: config.fitted(settings::AHEAD_BYTES, 32),
            incomplete: Incomplete::new(config.fitted(settings::INCOMPLETE_BYTES, 64)),
            sealed: SealedBudget::new(config.fitted(settings::SEALED_BYTES, 16)),
            clients: RefCell::default(),
            early_ends: RefCell::default(),
            endpoints: RefCell::default(),
            tunnels: Default::default(),
            uplink: RefCell::new(edges::UplinkState {
                settings: config.uplink.clone(),
                joined: Rc::default(),
                reloaded: Rc::default(),
                routes_reloaded: Rc::default(),
                broken_routes: None,
                last_error: None,
            }),
            edge_warn_after: Cell::new(config.edge_warn_after),
            permits: Arc::new(Semaphore::new(config.limits.max_connections)),
            http_permits: Arc::new(Semaphore::new(HTTP_PERMITS)),
            idle_connections: Arc::default(),
            pending: Pending::new(config.limits.max_connections / 2),
            excess: Pending::new(MAX_EXCESS),
            draining: DrainState::default(),
            compression: Cell::new(config.link_compression),
            links: RefCell::default(),
            logged_at: RefCell::default(),
            refused: RefCell::default(),
            start: uptime(),
            last_client: Cell::new(ClientId(0)),
            unsubscribing: Mutex::default(),
            woken_clients: Cell::default(),
        }
    }

    pub fn now(&self) -> Time {
        uptime().saturating_sub(self.start)
    }

    /// Lets `input` pass inputs to the core, and then acts on the core's outputs.
    pub fn input<T>(&self, input: impl FnOnce(&mut Core, Time) -> T) -> T {
        self.step(type_name_of_val(&input), input)
    }

    fn step<T>(&self, kind: &'static str, input: impl FnOnce(&mut Core, Time) -> T) -> T {
        let _step = Step::begin(kind);
        let mut core = self.core.borrow_mut();
        let result = input(&mut core, self.now());
        while let Some(output) = core.poll_output() {
            self.act_on(&core, output);
        }
        decisions::log(&mut core);

        if core.next_deadline() < self.alarm.get() {
            self.alarm.set(Time::ZERO);
            self.due.notify_one();
        }
        result
    }

    /// Passes one input to the core.
    pub fn handle(&self, input: Input<'_>) {
        self.step(steps::kind_of(&input), |core, now| core.handle(input, now));
    }

    /// The next deadline of the core or of the node's `Life`. `due` is notified if the core gets an
    /// earlier deadline in the meantime.
    pub(crate) fn next_alarm(&self) -> Time {
        let next = self.life.borrow().next_deadline();
        let next = self.read(Core::next_deadline).min(next);
        self.alarm.set(next);
        next
    }

    /// Calls a method of the core that has no outputs.
    pub(crate) fn ask<T>(&self, question: impl FnOnce(&mut Core) -> T) -> T {
        let _step = Step::begin(type_name_of_val(&question));
        question(&mut self.core.borrow_mut())
    }

    /// Reads from the core.
    pub fn read<T>(&self, query: impl FnOnce(&Core) -> T) -> T {
        query(&self.core.borrow())
    }

    /// The core's counters. Messages that sessions have taken from the core count as queued until
    /// they are written. Only then do they count as delivered, so the delivered count never
    /// decreases.
    pub fn stats(&self) -> Stats {
        let mut stats = self.read(|core| core.router().stats());
        for client in self.clients.borrow().values() {
            let Amount { messages, bytes } = client.connection.borrow().unwritten();
            stats.delivered_messages -= messages;
            stats.delivered_bytes -= bytes;
            stats.queued_messages += messages;
            stats.queued_bytes += bytes as usize;
        }
        stats
    }

    /// Rate-limits the log: returns `true` if this reason has not been logged for a while. A
    /// refused client reconnects ten times a second, and the metrics still count every attempt.
    pub fn should_log(&self, reason: &'static str) -> bool {
        let now = self.now();
        let mut logged_at = self.logged_at.borrow_mut();
        let last = logged_at.get(reason).copied();
        let is_due = last.is_none_or(|last| now.saturating_sub(last) >= LOG_AGAIN);
        if is_due {
            logged_at.insert(reason, now);
        }
        is_due
    }

    fn note_hop(&self, id: u64, hop: Hop) {
        let mut hops = self.hops.borrow_mut();
        if hops.len() >= HOPS {
            hops.pop_front();
        }
        hops.push_back(TracedHop {
            id,
            hop,
            at: SystemTime::now(),
        });
    }

    /// The stages of a trace message at this node, in order.
    pub fn hops(&self, id: u64) -> Vec<(Hop, SystemTime)> {
        let hops = self.hops.borrow();
        hops.iter()
            .filter(|it| it.id == id)
            .map(|it| (it.hop.clone(), it.at))
            .collect()
    }

    fn wake_client(&self, id: ClientId) {
        self.woken_clients.set(self.woken_clients.get() + 1);
        if let Some(client) = self.clients.borrow().get(&id) {
            client.handle.wake.notify_one();
        }
    }

    fn close_client(&self, id: ClientId) {
        if let Some(client) = self.clients.borrow().get(&id) {
            client.handle.closing.set(true);
        }
        self.wake_client(id);
    }

    /// An id for a new client.
    pub(crate) fn next_client(&self) -> ClientId {
        let id = unused_after(self.last_client.get(), &self.clients.borrow());
        self.last_client.set(id);
        id
    }
}

/// The next id that no client has. Ids wrap around to 1 after [`LAST_CLIENT`], and clients that
/// connected long ago may then still hold theirs.
fn unused_after<T>(ClientId(mut id): ClientId, clients: &BTreeMap<ClientId, T>) -> ClientId {
    loop {
        id = id % LAST_CLIENT + 1;
        if !clients.contains_key(&ClientId(id)) {
            return ClientId(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_connected_clients_are_not_given_again() {
        let clients = [1, 2, 4, LAST_CLIENT].map(|id| (ClientId(id), ()));
        let clients = BTreeMap::from(clients);
        let after = |id| unused_after(ClientId(id), &clients).0;
        assert_eq!([after(0), after(3), after(LAST_CLIENT - 1)], [3, 5, 3]);
    }
}
