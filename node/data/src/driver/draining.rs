//! Passes the steps of a drain to the connections, and wakes their tasks.

use std::cell::{Cell, RefCell};

use tokio::sync::{Notify, watch};
use zmesh_core::connection::{Connection, DrainPhase, Draining, Entrance, Profile};
use zmesh_core::core::Core;
use zmesh_core::life::{Act, Connections};
use zmesh_core::mesh::{ClientId, Time};

use super::{Driver, EndpointState};
use crate::settings::SocketType;

#[derive(Debug, Default)]
pub(super) struct DrainState {
    machine: RefCell<Draining>,
    changed: Notify,
    is_followed: Cell<bool>,
    is_listening: watch::Sender<bool>,
    /// Whether the node has ever been ready. A node that stops before it has joined serves no
    /// clients.
    pub(super) was_ready: Cell<bool>,
    /// How many requests arrived during the drain on connections that the node had already
    /// half-closed.
    pub(super) crossed: Cell<usize>,
}

pub(crate) fn entrance(socket_type: &str, endpoint: Option<&EndpointState>) -> Entrance {
    Entrance {
        socket_type: socket_type.into(),
        endpoint: endpoint.map(|it| it.address.borrow().clone()),
    }
}

impl Driver {
    pub(crate) fn drain_phase(&self) -> DrainPhase {
        self.draining.machine.borrow().phase()
    }

    /// Waits until the drain has reached a phase.
    pub(crate) async fn until_drain(&self, phase: DrainPhase) {
        self.until_step(|| self.drain_phase() >= phase).await;
    }

    /// Waits until `holds` is true, and checks it again at each step of a drain. The caller wakes
    /// before the tasks of the connections do.
    pub(crate) async fn until_step(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.draining.changed.notified().await;
        }
    }

    /// For how much longer the client port must be closed. Zero if it should listen.
    pub(crate) fn client_port_pause(&self) -> Time {
        let until = self.draining.machine.borrow().client_port_closed_until();
        if self.draining.is_followed.get() {
            Time::ZERO
        } else {
            until.saturating_sub(self.now())
        }
    }

    /// Sets whether a program that follows the drain over HTTP is about to send its next request.
    /// The returned channel tells whether the client port listens.
    pub fn expect_follower(&self, is_expected: bool) -> watch::Receiver<bool> {
        self.draining.is_followed.set(is_expected);
        self.draining.changed.notify_waiters();
        self.draining.is_listening.subscribe()
    }

    pub(crate) fn note_listening(&self, is_listening: bool) {
        self.draining.is_listening.send_replace(is_listening);
    }

    pub(crate) fn accepts_clients(&self) -> bool {
        self.draining.was_ready.get() && self.drain_phase() < DrainPhase::Senders
    }

    /// Whether the drain has begun to disconnect sockets of this type at this endpoint, or on the
    /// client port if `endpoint` is `None`.
    pub(crate) fn is_closed_to(&self, socket_type: &str, endpoint: Option<&EndpointState>) -> bool {
        let socket = endpoint.and_then(|it| it.config.socket);
        let has_callers = matches!(socket, Some(SocketType::Req | SocketType::Dealer));
        let machine = self.draining.machine.borrow();
        machine.is_closed_to(&entrance(socket_type, endpoint), has_callers)
    }

    pub(crate) fn open_connection(&self, id: ClientId, profile: Profile) -> Connection {
        self.draining.machine.borrow().open(id, profile, self.now())
    }

    pub(crate) fn note_dismissed(&self, entrance: Entrance) {
        let mut machine = self.draining.machine.borrow_mut();
        machine.note_dismissed(entrance, self.now());
        self.draining.changed.notify_waiters();
    }

    pub(crate) fn count_crossed(&self, requests: usize) {
        if self.drain_phase() != DrainPhase::Running {
            self.draining.crossed.update(|it| it + requests);
        }
    }

    pub(super) fn begin_drain(&self) {
        let clients = self.clients.borrow();
        let all = clients.values().map(|it| it.connection.borrow_mut());
        self.draining.machine.borrow_mut().begin(all, self.now());
        self.announce_step();
    }

    /// Carries out a step of the drain: announces the hand-off, signals the end of the drain, or
    /// applies the step to the clients' connections.
    pub(super) fn perform_drain_act(&self, act: Act) {
        tracing::debug!(?act, "a step of the drain has ended");
        match act {
            Act::AnnounceHandOff => self.gossip.set_handed_off(),
            Act::Leave => self.drained.notify_one(),
            _ => {
                let clients = self.clients.borrow();
                let all = clients.values().map(|it| it.connection.borrow_mut());
                let mut machine = self.draining.machine.borrow_mut();
                self.read(|core| machine.handle(act, core, all, self.now()));
                self.announce_step();
            }
        }
    }

    fn announce_step(&self) {
        self.draining.changed.notify_waiters();
        for client in self.clients.borrow().values() {
            client.handle.wake.notify_one();
        }
    }

    pub(super) fn connection_summary(&self, core: &Core, now: Time) -> Connections {
        let clients = self.clients.borrow();
        let endpoints = self.endpoints.borrow();
        let all = clients.values().map(|it| it.connection.borrow());
        let mut tunnels = endpoints.iter().filter(|it| it.config.tunnel.is_some());
        Connections {
            has_tunnels: tunnels.any(|it| it.connections.get() > 0),
            ..self.draining.machine.borrow().review(core, all, now)
        }
    }
}
