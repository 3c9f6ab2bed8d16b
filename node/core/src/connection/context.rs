//! What all parts of a connection share.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::sync::LazyLock;

use bytes::Bytes;
use zmesh_zmtp::heartbeat;

use super::{DrainPhase, Facts, Host, Output, Profile, Socket};
use crate::core::{ClientKind, Core, Input};
use crate::mesh::{ClientId, Time};

/// What is known about the client.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) id: ClientId,
    pub(super) profile: Profile,
    pub(super) phase: DrainPhase,
    pub(super) sends_pings: bool,
    pub(super) is_throttled: bool,
    pub(super) half_closed_at: Option<Time>,
    pub(super) outputs: VecDeque<Output>,
}

/// The client and its surroundings, during one input.
pub(super) struct Context<'a> {
    pub(super) client: &'a mut Client,
    pub(super) core: &'a Core,
    pub(super) socket: Socket,
    pub(super) now: Time,
    ask_host: &'a dyn Fn() -> Host,
    host: OnceCell<Host>,
}

impl Client {
    pub(super) fn new(id: ClientId, profile: Profile) -> Self {
        Self {
            id,
            profile,
            phase: DrainPhase::Running,
            sends_pings: false,
            is_throttled: false,
            half_closed_at: None,
            outputs: VecDeque::new(),
        }
    }

    pub(super) fn kind(&self) -> &ClientKind {
        &self.profile.kind
    }

    pub(super) fn is_subscriber(&self) -> bool {
        matches!(self.profile.kind, ClientKind::Subscriber)
    }

    pub(super) fn is_half_closed(&self) -> bool {
        self.half_closed_at.is_some()
    }

    pub(super) fn is_draining(&self) -> bool {
        self.phase != DrainPhase::Running
    }
}

impl<'a> Context<'a> {
    pub(super) fn new(client: &'a mut Client, facts: Facts<'a>) -> Self {
        client.is_throttled = facts.socket.is_throttled;
        Self {
            client,
            core: facts.core,
            socket: facts.socket,
            now: facts.now,
            ask_host: facts.host,
            host: OnceCell::new(),
        }
    }

    pub(super) fn host(&self) -> Host {
        *self.host.get_or_init(self.ask_host)
    }

    /// Whether the client gets tasks, and sends no reports on them.
    pub(super) fn is_silent_worker(&self) -> bool {
        self.client.kind().pulls() || self.core.queues().is_silent(self.client.id)
    }

    pub(super) fn output(&mut self, output: Output) {
        self.client.outputs.push_back(output);
    }

    pub(super) fn tell_core(&mut self, input: Input<'static>) {
        self.output(Output::Core(input));
    }

    pub(super) fn send(&mut self, bytes: impl Into<Bytes>) {
        let bytes = bytes.into();
        self.socket.unwritten += bytes.len();
        self.output(Output::Send(bytes));
    }
}

/// A PING for a client whose queue may be full: see [`heartbeat::spacer`].
pub(super) fn spaced(ping: &[u8]) -> Bytes {
    static SPACER: LazyLock<Vec<u8>> = LazyLock::new(heartbeat::spacer);
    [&SPACER, ping].concat().into()
}

pub(super) fn plain_ping() -> Vec<u8> {
    heartbeat::ping(Time::ZERO)
}
