//! A client with a REQ, DEALER or REP socket.

use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::Span;

use super::endpoints::Target;
use super::majordomo::ReadyWorker;
use super::verbs::Sender;
use super::workers::{Offer, Socket};
use crate::mesh::Time;
use crate::settings::{ClientRule, Scope};
use crate::wire::RequestSeq;
use crate::workers::{ReplyQueue, Siblings};

/// The request/reply state of one client of this node, which may be a requester, a worker or both.
#[derive(Debug, Default)]
pub(super) struct Client {
    /// Number of the client's requests without a reply.
    pub(super) in_flight: usize,
    /// When a requester that gets no errors made its last request, if that has failed.
    pub(super) unanswered_since: Option<Time>,
    /// If the client is a proxy: the open requests of each socket behind it.
    proxied: HashMap<Address, ProxiedSocket>,
    /// How long the client waits for the reply to its next request, if it has said so.
    pub(super) timeout: Option<Time>,
    /// Whether the client is a worker that gets the deadline with each request.
    pub(super) gets_deadlines: bool,
    /// The client's type of socket.
    pub(super) sender: Sender,
    /// If the client is a requester at an endpoint: the service that all its messages go to.
    pub(super) target: Option<Target>,
    /// If the client is a REP or ROUTER socket: the service that it works for, and its credit.
    pub(super) offer: Option<Offer>,
    /// The client's permissions; `None` if everything is allowed.
    pub(super) rule: Option<Arc<ClientRule>>,
    /// The services that the client may be a worker for; `None` for all.
    pub(super) scope: Option<Arc<Scope>>,
    /// Whether the client has sent any message yet.
    has_spoken: bool,
    /// Set if the client has registered as a worker with the Majordomo command READY.
    pub(super) majordomo: Option<ReadyWorker>,
    /// Whether the client is a former Majordomo, REP or ROUTER worker, which gets no more requests
    /// on this connection.
    pub(super) is_dismissed: bool,
    /// The connections of the client's socket to other nodes.
    pub(super) siblings: Siblings,
    /// The messages that wait to be written to the client's socket.
    pub(super) out: ReplyQueue,
}

/// The open requests of a socket behind a proxy.
#[derive(Debug, Default)]
struct ProxiedSocket {
    in_flight: usize,
    /// The number of its last request, unless that was a get.
    last: Option<RequestSeq>,
}

impl Client {
    pub(super) fn new(sender: Sender, out: ReplyQueue) -> Self {
        Self {
            sender,
            out,
            ..Self::default()
        }
    }

    /// Notes that the request which the client made at `since` has failed.
    pub(super) fn note_failure(&mut self, since: Time) {
        self.unanswered_since = self.is_patient().then_some(since);
    }

    /// Counts a new open request. If the client is a proxy, `address` names the requesting socket
    /// behind it. An empty address means the client itself. Returns how many open requests that
    /// requester now has.
    pub(super) fn begin_request(&mut self, address: &Address, number: Option<RequestSeq>) -> usize {
        self.unanswered_since = None;
        let in_flight = if address.is_empty() {
            &mut self.in_flight
        } else {
            let proxied = self.proxied.entry(address.clone()).or_default();
            proxied.last = number;
            &mut proxied.in_flight
        };
        *in_flight += 1;
        *in_flight
    }

    /// Subtracts a finished request from its requester's count of open requests. `address` names a
    /// socket behind a proxy, or is empty for the client itself.
    pub(super) fn end_request(&mut self, address: &Address) {
        if address.is_empty() {
            self.in_flight -= 1;
        } else if let Some(proxied) = self.proxied.get_mut(address) {
            proxied.in_flight -= 1;
            if proxied.in_flight == 0 {
                self.proxied.remove(address);
            }
        }
    }

    pub(super) fn last_request_of(&self, address: &Address) -> Option<RequestSeq> {
        self.proxied.get(address).and_then(|it| it.last)
    }

    pub(super) fn is_router(&self) -> bool {
        self.offer
            .as_ref()
            .is_some_and(|it| matches!(it.socket, Socket::Router | Socket::Dialed(_)))
    }

    /// Whether a late reply of this worker would count as the first reply on its next connection.
    pub(super) fn must_reply_here(&self) -> bool {
        let socket = self.offer.as_ref().map(|it| it.socket);
        self.sender == Sender::Rep
            && matches!(
                socket,
                Some(Socket::Router | Socket::ReconnectingRep { .. })
            )
    }

    /// Whether the client waits for a reply.
    pub(super) fn asks(&self) -> bool {
        self.in_flight > 0 || !self.proxied.is_empty()
    }

    /// Whether a message is the empty probe that a socket with `ZMQ_PROBE_ROUTER` sends when it
    /// connects, and so needs no reply. Only a client's first message can be a probe, unless the
    /// client is a proxy, which forwards the probes of the sockets behind it.
    pub(super) fn is_probe(&mut self, chunk: &Bytes, span: &Span) -> bool {
        let (address, content) = Address::take(chunk, span);
        let is_first = !std::mem::replace(&mut self.has_spoken, true);
        let is_empty = content.frames == 1 && content.topic(chunk).is_empty();
        is_empty && (is_first || !address.is_empty())
    }
}
