//! Tells the connections how far a drain is, and tells the drain what they still need.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use tokio::sync::Notify;
use zmesh_core::core::{ClientKind, Core};
use zmesh_core::life::{Act, Connections};
use zmesh_core::mesh::{ClientId, Time};

use super::{ClientInfo, Driver, EndpointState};
use crate::settings::SocketType;

/// How long to wait for a client to close, once it gets nothing new. All programs of the host
/// pause meanwhile.
const CLOSE_TIMEOUT: Time = Time::from_secs(1);

/// The progress of stopping, as seen by clients. Each phase includes the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DrainPhase {
    /// The node is not stopping.
    #[default]
    Running,
    /// The node waits for all that takes long, and still serves its clients.
    Serving,
    /// Tunnels close.
    Tunnels,
    /// Plain requesters are disconnected with their next reply.
    Callers,

    /// The node accepts no clients, and disconnects its publishers and pushers.
    Senders,
    /// Silent workers get no new tasks.
    Workers,
    /// Other nodes send their last messages. All clients but subscribers are disconnected.
    Withdrawn,
    /// Subscribers are disconnected when they have read their messages.
    Subscribers,
}

#[derive(Debug, Default)]
pub(super) struct Draining {
    phase: Cell<DrainPhase>,
    since: Cell<Time>,
    changed: Notify,
    /// A node that stops before it has joined serves nobody.
    pub(super) was_ready: Cell<bool>,
    /// Where the senders came in that were stopped early. They would reconnect at once.
    stopped: RefCell<BTreeSet<Entrance>>,
    /// The whole mesh stops, so no sender may come in anywhere.
    are_all_stopped: Cell<bool>,
}

/// A socket type, and the address of an endpoint. Nothing else identifies a socket that reconnects.
type Entrance = (String, Option<String>);

fn entrance(socket_type: &str, endpoint: Option<&EndpointState>) -> Entrance {
    (
        socket_type.into(),
        endpoint.map(|it| it.address.borrow().clone()),
    )
}

/// The state of one client in a drain.
#[derive(Debug, Default)]
pub struct Parting {
    /// It lacks messages that waited for it when the drain began.
    pub is_behind: Cell<bool>,
    /// The published messages that were written to it, and are not known to have arrived.
    pub unconfirmed: Cell<u64>,
    /// The node does not read it at the moment.
    pub is_throttled: Cell<bool>,
    /// It is a sender that is disconnected before the others.
    pub(crate) is_stopped: Cell<bool>,
    /// It is a plain requester, whose next request is expected.
    pub(crate) is_calling: Cell<bool>,
}

impl ClientInfo {
    /// Whether it would wait for ever for a request that crosses the end of its connection.
    pub(crate) fn is_caller(&self) -> bool {
        self.web.is_none() && matches!(self.kind, ClientKind::Req | ClientKind::Requester { .. })
    }
}

impl Driver {
    pub(crate) fn drain_phase(&self) -> DrainPhase {
        self.draining.phase.get()
    }

    /// Waits until the drain has reached a phase.
    pub(crate) async fn until_drain(&self, phase: DrainPhase) {
        while self.drain_phase() < phase {
            self.draining.changed.notified().await;
        }
    }

    pub(crate) fn accepts_clients(&self) -> bool {
        self.draining.was_ready.get() && self.drain_phase() < DrainPhase::Senders
    }

    /// Whether the drain has begun to disconnect such sockets.
    pub(crate) fn is_closed_to(&self, socket_type: &str, endpoint: Option<&EndpointState>) -> bool {
        let socket = endpoint.and_then(|it| it.config.socket);
        let is_caller =
            socket_type == "REQ" || matches!(socket, Some(SocketType::Req | SocketType::Dealer));
        let closing = if is_caller {
            DrainPhase::Callers
        } else {
            DrainPhase::Senders
        };
        let is_sender = ["PUB", "XPUB", "PUSH"].contains(&socket_type);
        self.drain_phase() >= closing
            || is_sender && self.draining.are_all_stopped.get()
            || self
                .draining
                .stopped
                .borrow()
                .contains(&entrance(socket_type, endpoint))
    }

    pub(super) fn perform(&self, act: Act) {
        tracing::debug!(?act, "a step of the drain has ended");
        match act {
            Act::MarkSent | Act::PauseSlowWorkers | Act::PauseWorkers => {}
            Act::StopSenders => self.stop_stuck_senders(),
            Act::StopAllSenders => {
                self.draining.are_all_stopped.set(true);
                self.stop_senders(|_, it| it.kind.only_sends());
            }
            Act::StopPushers => self.stop_senders(|_, it| it.kind == ClientKind::Pusher),
            Act::AnnounceHandOff => self.gossip.set_handed_off(),
            Act::CloseTunnels => self.enter(DrainPhase::Tunnels),
            Act::CloseCallers => self.enter(DrainPhase::Callers),
            Act::RetireWorkers => self.enter(DrainPhase::Workers),
            Act::CloseSenders => self.enter(DrainPhase::Senders),
            Act::Withdraw => self.enter(DrainPhase::Withdrawn),
            Act::CloseSubscribers => self.enter(DrainPhase::Subscribers),
            Act::Leave => self.drained.notify_one(),
        }
    }

    /// The marks that this sets hold the next step until each session has had its turn.
    pub(super) fn enter(&self, phase: DrainPhase) {
        self.draining.phase.set(phase);
        self.draining.since.set(self.now());
        self.draining.changed.notify_waiters();
        for client in self.clients.borrow().values() {
            let parting = &client.handle.parting;
            let reads = !client.kind.only_sends() && client.kind != ClientKind::Uplink;
            match phase {
                DrainPhase::Serving => parting.is_behind.set(reads),
                DrainPhase::Callers | DrainPhase::Senders => {
                    parting.is_calling.set(client.is_caller())
                }
                _ => {}
            }
            client.handle.wake.notify_one();
        }
    }

    fn stop_stuck_senders(&self) {
        let pushers = self.read(|core| core.queues().stuck_pushers());
        self.stop_senders(|id, it| {
            pushers.contains(&id) || it.kind.only_sends() && it.handle.parting.is_throttled.get()
        });
    }

    fn stop_senders(&self, is_meant: impl Fn(ClientId, &ClientInfo) -> bool) {
        let mut stopped = self.draining.stopped.borrow_mut();
        for (_, client) in self
            .clients
            .borrow()
            .iter()
            .filter(|it| is_meant(*it.0, it.1))
        {
            stopped.insert(entrance(&client.socket_type, client.endpoint.as_deref()));
            client.handle.parting.is_stopped.set(true);
            client.handle.wake.notify_one();
        }
    }

    pub(super) fn connections(&self, core: &Core, now: Time) -> Connections {
        let (clients, endpoints) = (self.clients.borrow(), self.endpoints.borrow());
        let senders = || clients.values().filter(|it| it.kind.only_sends());
        let partings = || clients.values().map(|it| &it.handle.parting);
        let mut tunnels = endpoints.iter().filter(|it| it.config.tunnel.is_some());
        Connections {
            are_behind: partings().any(|it| it.is_behind.get()),
            has_throttled_senders: senders().any(|it| it.handle.parting.is_throttled.get()),
            has_stopped_senders: partings().any(|it| it.is_stopped.get()),
            has_tunnels: tunnels.any(|it| it.connections.get() > 0),
            has_callers: partings().any(|it| it.is_calling.get()),
            has_publishers: senders().next().is_some(),
            are_flushed: self.drain_phase() == DrainPhase::Subscribers
                && clients
                    .iter()
                    .all(|(id, it)| self.is_flushed(core, *id, it, now)),
        }
    }

    /// Whether the process may end although this client is still connected.
    fn is_flushed(&self, core: &Core, id: ClientId, client: &ClientInfo, now: Time) -> bool {
        let handle = &client.handle;
        let since = match client.kind {
            // The drain has waited for it in vain.
            _ if handle.parting.is_behind.get() => return true,
            ClientKind::Subscriber if !core.router().is_lossless(id) => {
                Some(self.draining.since.get())
            }
            // If it sends anything later, the operating system drops what it has not delivered.
            _ if !handle.arrived.get() || handle.parting.unconfirmed.get() > 0 => None,
            _ => handle.half_closed.get(),
        };
        since.is_some_and(|at| now >= at + CLOSE_TIMEOUT)
    }
}
