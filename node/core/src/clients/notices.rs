//! Sends clients notices about the state of their node, such as `leaving`, and answers their
//! `$zmesh.sync` commands.
//!
//! Only clients that have asked for notices get them. Other clients would mistake a notice for a
//! reply or a task.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_gossip::{Member, Standby};
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::message;

use super::answers::refuse;
use super::replies::Replies;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Mesh};
use crate::output::Output;
use crate::services::Services;

/// The most `$zmesh.sync` commands of one client that may wait for an answer. They pile up only if
/// the client does not read from its socket.
const MAX_SYNCS: usize = 1000;

const NOTICE: &[u8] = b"$zmesh.notice";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Ready,
    /// This node cannot ack tasks or messages now, so its clients should prefer another node.
    Unreachable,
    Leaving,
    /// The node executes no further request, get, push or publish of this client.
    Closed,
}

impl State {
    fn name(self) -> &'static [u8] {
        match self {
            Self::Ready => b"ready",
            Self::Unreachable => b"unreachable",
            Self::Leaving => b"leaving",
            Self::Closed => b"closed",
        }
    }
}

/// Tracks which state this node has announced to its clients, and which of their `$zmesh.sync`
/// commands are unanswered.
///
/// Invariant: a client gets the notice `leaving` before a drain refuses any of its commands. It
/// gets `closed` only after the answers to all its commands that the node has executed.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    state: State,
    is_disk_failing: bool,
    /// Whether the drain has reached its last step, in which this node refuses all new work from
    /// its clients.
    is_withdrawn: bool,
    /// The clients that have asked for notices, each with the state of this node that was last
    /// announced to it.
    announced: BTreeMap<ClientId, State>,
    /// The ids of the unanswered `$zmesh.sync` commands of each client.
    syncs: BTreeMap<ClientId, Vec<Bytes>>,
}

impl Notices {
    pub(crate) fn handle_request(&mut self, replies: &mut Replies, client: ClientId) {
        let announced = self.announced.entry(client).or_insert(self.state);
        replies.send(client, &Address::NONE, &[NOTICE, announced.name()]);
    }

    /// Queues a client's `$zmesh.sync` command, or refuses it if too many are unanswered. Returns
    /// an output that wakes the driver to write the client's pending messages, followed by the
    /// answer.
    pub(crate) fn handle_sync(
        &mut self,
        replies: &mut Replies,
        client: ClientId,
        id: Bytes,
    ) -> Output {
        let syncs = self.syncs.entry(client).or_default();
        if syncs.len() < MAX_SYNCS {
            syncs.push(id);
        } else {
            let text = format!("{MAX_SYNCS} syncs have no answer yet: receive messages first");
            refuse(replies, client, &Address::NONE, &text, &id);
        }
        Output::Client(client)
    }

    pub(crate) fn handle_closed(&mut self, client: ClientId) {
        self.announced.remove(&client);
        self.syncs.remove(&client);
    }

    /// Reads from this node's gossip record whether its disk is failing. Call
    /// [`Notices::handle_mesh`] afterwards to tell the clients.
    pub(crate) fn handle_record(&mut self, record: &[u8]) {
        let reason = Member::decode(record).ok().and_then(|it| it.role().reason);
        self.is_disk_failing = reason == Some(Standby::DiskFailing);
    }

    /// Checks whether this node can ack tasks and messages. If that has changed, sends clients the
    /// notice `ready` or `unreachable`. Call it when the members or `min-copies` change.
    pub(crate) fn handle_mesh(&mut self, replies: &mut Replies, mesh: &Mesh) {
        let lacks_disk = self.is_disk_failing && !mesh.has_successor();
        let is_cut_off = mesh.own_standby() == Some(Standby::Unreachable);
        let is_unreachable = is_cut_off || lacks_disk || mesh.awaits_replica();
        match self.state {
            State::Leaving => {}
            _ if is_unreachable => self.set_state(replies, State::Unreachable),
            _ => self.set_state(replies, State::Ready),
        }
    }

    pub(crate) fn handle_leaving(&mut self, replies: &mut Replies) {
        self.set_state(replies, State::Leaving);
    }

    pub(crate) fn handle_withdrawal(&mut self) {
        self.is_withdrawn = true;
    }

    fn set_state(&mut self, replies: &mut Replies, state: State) {
        invariant("a leaving node never announces another state", || {
            self.state != State::Leaving || state == State::Leaving
        });
        if self.state == state {
            return;
        }
        self.state = state;
        for (client, announced) in &mut self.announced {
            *announced = state;
            replies.send(*client, &Address::NONE, &[NOTICE, state.name()]);
        }
    }

    pub(crate) fn has_asked(&self, client: ClientId) -> bool {
        self.announced.contains_key(&client)
    }

    pub(crate) fn take_synced(&mut self, services: &Services, client: ClientId) -> Option<Bytes> {
        if !self.syncs.contains_key(&client) || services.has_queued(client) {
            return None;
        }
        let ids = self.syncs.remove(&client)?;
        let answer = |id: &Bytes| message(&[&b"$zmesh.synced"[..], id]);
        Some(ids.iter().flat_map(answer).collect())
    }

    pub(crate) fn is_closing(&self, client: ClientId) -> bool {
        self.is_withdrawn && self.announced.get(&client) == Some(&State::Leaving)
    }

    pub(crate) fn close(&mut self, client: ClientId) -> Bytes {
        invariant(
            "the notice closed follows leaving and the withdrawal",
            || self.is_closing(client),
        );
        self.announced.insert(client, State::Closed);
        message(&[NOTICE, State::Closed.name()]).into()
    }
}
