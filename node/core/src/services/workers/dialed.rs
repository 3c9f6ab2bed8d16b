//! Workers with a ROUTER socket that this node dials. Each is one worker with many connections.
//!
//! Such a worker's replies have no request ids, and may come late or twice. So each connection
//! serves only one requester, and thereby shows whom a reply is for. Whenever a fresh connection
//! gets its first request, the driver opens another as a spare.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Queued, Workers};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::services::context::Context;
use crate::services::timers::IDLE_CONNECTION_TIMEOUT;
use crate::wire::services::{Caller, Code, RequestId};

/// How many idle connections this node keeps to one worker's ROUTER socket. Each costs the worker a
/// file descriptor.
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
    /// The requester that has used this connection, as its node's id and its socket. Only its
    /// requests may reuse the connection, so that a late reply cannot reach another requester.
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
    /// Chooses a connection to the worker's ROUTER socket for a request, and marks it as busy.
    /// Prefers an idle connection of the same requester to a fresh one. Returns `None` if there is
    /// neither.
    pub(super) fn assign(&mut self, request: &Queued) -> Option<ClientId> {
        let requester = request.caller.map(|it| (request.id.requester, it));
        let ready = self.connections.iter_mut().filter(|(_, connection)| {
            connection.is_usable
                && match connection.state {
                    State::Unused => true,
                    State::Busy(_) => false,
                    State::IdleSince(_) => requester.is_some() && connection.requester == requester,
                }
        });

        let (client, connection) = ready.min_by_key(|(_, it)| it.state == State::Unused)?;
        invariant("a dialed connection serves one requester", || {
            connection.requester.is_none() || connection.requester == requester
        });
        connection.state = State::Busy(request.id);
        connection.requester = requester;
        Some(*client)
    }

    /// Gives up waiting for the reply to request `id`. Its connection is never used again, because
    /// a late reply would be mistaken for that of the next request.
    pub(super) fn abandon(&mut self, id: RequestId, now: Time) {
        let mut all = self.connections.values_mut();
        if let Some(connection) = all.find(|it| it.state == State::Busy(id)) {
            connection.state = State::IdleSince(now);
            connection.requester = None;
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

    /// The idle connections to close: those that no requester may reuse, those that have been idle
    /// for too long, and the oldest beyond `MAX_IDLE`.
    fn surplus_connections(&self, now: Time) -> Vec<ClientId> {
        let mut surplus = Vec::new();
        let mut reusable = Vec::new();
        for (client, connection) in &self.connections {
            if let State::IdleSince(since) = connection.state {
                if connection.requester.is_some() && now < since + IDLE_CONNECTION_TIMEOUT {
                    reusable.push((since, *client))
                } else {
                    surplus.push(*client)
                }
            }
        }
        reusable.sort_unstable();
        surplus.extend(
            reusable
                .iter()
                .rev()
                .skip(MAX_IDLE)
                .map(|(_, client)| *client),
        );
        surplus
    }
}

impl Workers {
    /// Adds `client` as a new connection to the ROUTER socket `worker`, which this node dials. The
    /// first connection registers the socket as a worker of `service`.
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

    /// The unanswered request on the connection `client` to the dialed ROUTER socket `worker`.
    pub(in crate::services) fn request_at(
        &self,
        worker: ClientId,
        client: ClientId,
    ) -> Option<RequestId> {
        self.dialed.get(&worker)?.request_of(client)
    }

    /// Marks the connection `client` to the dialed ROUTER socket `worker` as idle, because a reply
    /// has arrived over it. Returns the request that the reply answers.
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

    /// Sets whether the connection `client` to the dialed ROUTER socket `worker` gets new requests.
    /// The worker stays registered while any of its connections does.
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

    /// Removes the closed connection `client` to the dialed ROUTER socket `worker`. An unanswered
    /// request on that connection fails with `worker_lost`.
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
            // Close the worker's idle connections, too. A connection has broken during a request,
            // so the worker has probably exited, and requests sent over the others would be lost.
            dialed.connections.retain(|client, connection| {
                let is_busy = matches!(connection.state, State::Busy(_));
                if !is_busy {
                    context.outputs.push_back(Output::CloseClient(*client));
                }
                is_busy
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
            for client in dialed.surplus_connections(context.now) {
                // Close this idle connection unless it is the worker's last one. Without any
                // connection, the worker would be deregistered until the next one opens.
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
        let service = dialed.service.clone();
        let credit = dialed.credit;
        if dialed.connections.values().any(|it| it.is_usable) {
            return self.serve(context, worker, service, credit);
        } else if dialed.connections.is_empty() {
            self.dialed.remove(&worker);
        }
        self.stop_serving(context, worker, &service);
    }
}
