//! The state of the node's endpoints, which their tasks, their connections and the reports share.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Time};

use super::{Driver, FormerPrefixes, Handle};
use crate::report;
use crate::settings::{Endpoint, Role, SocketType};
use crate::zmtp::CloseReason;

/// An endpoint of a running node.
#[derive(Debug)]
pub struct EndpointState {
    pub(crate) config: Endpoint,
    /// Whether the endpoint is a `rep-port` or `pull-port`, where a worker may name another service
    /// or queue.
    pub(crate) is_short_form: bool,
    /// The endpoint's address, with the actual port once it is bound.
    pub address: RefCell<String>,
    /// Whether the endpoint was removed from the settings. Its connections then finish their work,
    /// and close.
    pub(crate) is_removed: Cell<bool>,
    pub(crate) connections: Cell<u32>,
    /// The last prefixes of the endpoint's subscriber. A connection takes them out of here while it
    /// is open, because it may add more.
    pub(crate) former: RefCell<FormerPrefixes>,
    state: Cell<State>,
    state_since: Cell<Time>,
    last_error: RefCell<Option<(String, Time)>>,
}

/// The state of an endpoint. The variants must be in the order of [`report::Endpoint::STATES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Listening,
    Connected,
    Standby,
    Down,
}

impl EndpointState {
    pub(crate) fn new(config: Endpoint, is_short_form: bool, now: Time) -> Self {
        Self {
            address: RefCell::new(config.address.to_string()),
            config,
            is_short_form,
            is_removed: Cell::new(false),
            connections: Cell::new(0),
            former: RefCell::default(),
            state: Cell::new(State::Down),
            state_since: Cell::new(now),
            last_error: RefCell::new(None),
        }
    }

    pub(crate) fn connects(&self) -> bool {
        self.config.role == Role::Connect
    }

    pub(crate) fn state(&self) -> State {
        self.state.get()
    }

    /// Sets the state. Returns whether it has changed.
    pub(crate) fn set_state(&self, state: State, now: Time) -> bool {
        let is_new = self.state() != state;
        if is_new {
            self.state.set(state);
            self.state_since.set(now);
        }
        is_new
    }

    /// Notes an error. Returns whether it differs from the last one.
    pub(crate) fn note_error(&self, error: String, now: Time) -> bool {
        let last = self.last_error.replace(Some((error.clone(), now)));
        last.is_none_or(|(last, _)| last != error)
    }

    pub(crate) fn error_at(&self) -> Option<Time> {
        self.last_error.borrow().as_ref().map(|(_, at)| *at)
    }

    fn report(&self, now: Time) -> report::Endpoint {
        let config = &self.config;
        let state = self.state.get();
        let ago = |at: Time| now.saturating_sub(at).as_secs_f64();
        let (last_error, at) = self.last_error.borrow().clone().unzip();
        let tunnel = config.tunnel.as_ref().map(|_| report::Endpoint::TUNNEL);
        report::Endpoint {
            role: config.role.name().into(),
            address: self.address.borrow().clone(),
            socket: config
                .socket
                .map(SocketType::name)
                .or(tunnel)
                .map(String::from),
            name: config.name().map(String::from),
            prefixes: config.prefixes.clone(),
            failover: config.failover,
            state: report::Endpoint::STATES[state as usize].into(),
            state_seconds: ago(self.state_since.get()),
            connections: self.connections.get(),
            last_error,
            last_error_seconds: at.map(ago),
        }
    }
}

impl Driver {
    /// All endpoints, in the order of the settings.
    pub fn endpoint_reports(&self) -> Vec<report::Endpoint> {
        let endpoints = self.endpoints.borrow();
        let now = self.now();
        endpoints.iter().map(|it| it.report(now)).collect()
    }

    /// Marks an endpoint as removed. Its programs get no more work, and each connection closes when
    /// it is idle.
    pub(crate) fn remove_endpoint(&self, endpoint: &Rc<EndpointState>) {
        endpoint.is_removed.set(true);
        for (id, handle) in self.connections_of(endpoint, |_| true) {
            self.handle(Input::ClientRetired(id));
            handle.wake.notify_one();
        }
    }

    /// Immediately closes those connections of an endpoint whose kind matches `kind_filter`.
    pub(crate) fn close_endpoint(
        &self,
        endpoint: &Rc<EndpointState>,
        kind_filter: fn(&ClientKind) -> bool,
    ) {
        for (_, handle) in self.connections_of(endpoint, kind_filter) {
            handle.close(CloseReason::Leaving);
        }
    }

    fn connections_of(
        &self,
        endpoint: &Rc<EndpointState>,
        kind_filter: fn(&ClientKind) -> bool,
    ) -> Vec<(ClientId, Rc<Handle>)> {
        let clients = self.clients.borrow();
        clients
            .iter()
            .filter(|(_, client)| {
                let own = client.endpoint.as_ref();
                own.is_some_and(|it| Rc::ptr_eq(it, endpoint)) && kind_filter(&client.kind)
            })
            .map(|(id, it)| (*id, Rc::clone(&it.handle)))
            .collect()
    }
}
