//! A ROUTER socket that this node dials. It is one worker with many connections.
//!
//! Its replies have no ids, and it may send them late or twice. So only the connection shows whom a
//! reply is for. The driver opens a new connection whenever an unused connection gets a request.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Queued, Workers};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::services::context::Context;
use crate::services::timers::IDLE_CONNECTION_TIMEOUT;
use crate::wire::services::{Caller, Code, RequestId};

/// The most idle connections to one ROUTER socket. Each costs the program a file descriptor.
const MAX_IDLE: usize = 100;

/// The connections to one ROUTER socket, which together count as one worker.
///
/// Invariant: a connection carries one request at a time, and serves only one requester in its
/// whole life. The worker is registered while any connection is usable.
#[derive(Debug)]
pub(super) struct Dialed {
    service: Bytes,
    credit: u32,
    connections: BTreeMap<ClientId, Connection>,
}

#[derive(Debug)]
struct Connection {
    state: State,
    /// The only requester that may reuse the connection, with its node.
    requester: Option<(u64, Caller)>,
    is_usable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unused,
    Busy(RequestId),
    IdleSince(Time),
}

impl Dialed {
    /// Chooses the connection for a request, if one is ready.
    pub(super) fn assign(&mut self, request: &Queued) -> Option<ClientId> {
        let requester = request.caller.map(|it| (request.id.requester, it));
        let ready = self.connections.iter_mut().filter(|(_, it)| {
            it.is_usable
                && match it.state {
                    State::Unused => true,
                    State::Busy(_) => false,
                    State::IdleSince(_) => requester.is_some() && it.requester == requester,
                }
        });
        let (client, connection) = ready.min_by_key(|(_, it)| it.state == State::Unused)?;
        invariant("a dialed connection serves one requester", || {
            connection.requester.is_none() || connection.requester == requester
        });
        (connection.state, connection.requester) = (State::Busy(request.id), requester);
        Some(*client)
    }

    /// Retires the connection of an abandoned request, because a late reply may still come over it.
    pub(super) fn abandon(&mut self, id: RequestId, now: Time) {
        let mut all = self.connections.values_mut();
        if let Some(connection) = all.find(|it| it.state == State::Busy(id)) {
            (connection.state, connection.requester) = (State::IdleSince(now), None);
        }
    }

    pub(super) fn is_used(&self) -> bool {
        self.connections
            .values()
            .any(|it| it.state != State::Unused)
    }

    fn request_of(&self, client: ClientId) -> Option<RequestId> {
        match self.connections.get(&client)?.state {
            State::Busy(id) => Some(id),
            _ => None,
        }
    }

    /// The idle connections that are not worth keeping.
    fn surplus(&self, now: Time) -> Vec<ClientId> {
        let (mut surplus, mut reusable) = (Vec::new(), Vec::new());
        for (client, connection) in &self.connections {
            if let State::IdleSince(since) = connection.state {
                match connection.requester.is_some() && now < since + IDLE_CONNECTION_TIMEOUT {
                    true => reusable.push((since, *client)),
                    false => surplus.push(*client),
                }
            }
        }
        reusable.sort_unstable();
        surplus.extend(reusable.iter().rev().skip(MAX_IDLE).map(|it| it.1));
        surplus
    }
}

impl Workers {
    /// A connection to a ROUTER socket is open.
    pub(in crate::services) fn add_connection(
        &mut self,
        context: &mut Context,
        worker: ClientId,
        client: ClientId,
        service: Bytes,
        credit: u32,
    ) {
        let connections = BTreeMap::new();
        let dialed = self.dialed.entry(worker).or_insert(Dialed {
            service,
            credit,
            connections,
        });
        let connection = Connection {
            state: State::Unused,
            requester: None,
            is_usable: true,
        };
        dialed.connections.insert(client, connection);
        self.close_surplus(context, worker);
    }

    /// The request that a connection carries.
    pub(in crate::services) fn request_at(
        &self,
        worker: ClientId,
        client: ClientId,
    ) -> Option<RequestId> {
        self.dialed.get(&worker)?.request_of(client)
    }

    /// A reply has arrived over a connection. Returns its request.
    pub(super) fn take_request(
        &mut self,
        worker: ClientId,
        client: ClientId,
        now: Time,
    ) -> Option<RequestId> {
        let id = self.request_at(worker, client)?;
        self.connection(worker, client)?.state = State::IdleSince(now);
        Some(id)
    }

    fn connection(&mut self, worker: ClientId, client: ClientId) -> Option<&mut Connection> {
        self.dialed.get_mut(&worker)?.connections.get_mut(&client)
    }

    /// Sets whether a connection gets further requests.
    pub(in crate::services) fn set_usable(
        &mut self,
        context: &mut Context,
        worker: ClientId,
        client: ClientId,
        is_usable: bool,
    ) {
        if let Some(connection) = self.connection(worker, client) {
            connection.is_usable = is_usable;
            self.review_dialed(context, worker);
        }
    }

    /// A connection has ended. Its request is lost.
    pub(in crate::services) fn lose_connection(
        &mut self,
        context: &mut Context,
        worker: ClientId,
        client: ClientId,
    ) {
        let lost = self.request_at(worker, client);
        let Some(dialed) = self.dialed.get_mut(&worker) else {
            return;
        };
        dialed.connections.remove(&client);
        if lost.is_some() {
            // Close the program's connections that carry no request, too. It has probably ended, so
            // they would lose the next request.
            dialed.connections.retain(|client, it| {
                let stays = matches!(it.state, State::Busy(_));
                context
                    .outputs
                    .extend((!stays).then_some(Output::CloseClient(*client)));
                stays
            });
        }
        self.review_dialed(context, worker);
        if let Some(id) = lost {
            context.fail(id, Code::WorkerLost, super::WORKER_GONE.into());
            self.release(context, worker, id);
        }
    }

    pub(super) fn close_surplus(&mut self, context: &mut Context, worker: ClientId) {
        if let Some(dialed) = self.dialed.get_mut(&worker) {
            for client in dialed.surplus(context.now) {
                // The last connection stays, so that the worker remains registered until the next
                // connection opens.
                if dialed.connections.len() > 1 {
                    dialed.connections.remove(&client);
                    context.outputs.push_back(Output::CloseClient(client));
                }
            }
        }
        self.review_dialed(context, worker);
    }

    fn review_dialed(&mut self, context: &mut Context, worker: ClientId) {
        let Some(dialed) = self.dialed.get(&worker) else {
            return;
        };
        let (service, credit) = (dialed.service.clone(), dialed.credit);
        if dialed.connections.values().any(|it| it.is_usable) {
            return self.serve(context, worker, service, credit);
        } else if dialed.connections.is_empty() {
            self.dialed.remove(&worker);
        }
        self.stop_serving(context, worker, &service);
    }
}
