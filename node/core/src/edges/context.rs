//! The state that all parts of hubs and edges work with: the base, the internal clients, the
//! uplinks and the other members.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameLimits, Span, WIDEST, put_header};
use zmesh_zmtp::parts::Parts;

use super::members::Members;
use super::pings::Pings;
use super::steady::Steady;
use super::{Broken, EdgeSettings};
use crate::base::Base;
use crate::clients::{ClientKind, ClientMessages, Segment};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::pubsub::{LAST_CLIENT, for_each_message};
use crate::settings::ClientRule;
use crate::wire::edges::clocks::{Nanos, nanos, stamp_of};
use crate::wire::edges::{Failure, Notice, Packet, encode_into, encoded_bytes};

/// Identifies an uplink session: the instance of the edge's node that has opened it, and the
/// session's number at that node.
pub(super) type SessionId = (u64, u64);

/// The state that a node needs both as a hub and as an edge.
///
/// Invariant: `owners` lists exactly the open internal clients.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) settings: EdgeSettings,
    pub(super) pings: Pings,
    pub(super) members: Members,
    pub(super) steady: Steady,
    /// The hub's clock minus this node's uptime. Set only at an edge that has measured the hub's
    /// clock.
    pub(super) hub_start: Option<Nanos>,
    owners: BTreeMap<ClientId, SessionId>,
    last: u32,
    /// For each uplink, the packets that wait to be written to its socket, and their total size.
    unwritten: BTreeMap<ClientId, (VecDeque<Bytes>, usize)>,
    /// By how many bytes the buffers of all uplinks have grown since this hub node last checked its
    /// memory budget.
    pub(super) grown: usize,
    pub(super) is_leaving: bool,
    /// Whether this node drains, and has reached the step in which no worker gets new tasks.
    /// Workers that ack their tasks stop getting them earlier.
    pub(super) is_retiring: bool,
}

impl Common {
    pub(super) fn new(settings: EdgeSettings) -> Self {
        Self {
            settings,
            pings: Pings::default(),
            members: Members::default(),
            steady: Steady::default(),
            hub_start: None,
            owners: BTreeMap::new(),
            last: 0,
            unwritten: BTreeMap::new(),
            grown: 0,
            is_leaving: false,
            is_retiring: false,
        }
    }

    pub(super) fn owner_of(&self, client: ClientId) -> Option<SessionId> {
        self.owners.get(&client).copied()
    }

    pub(super) fn internal_clients(&self) -> usize {
        self.owners.len()
    }

    pub(super) fn connect(&mut self, connection: ClientId) {
        self.unwritten.entry(connection).or_default();
    }

    /// Drops the unsent packets of a closed connection. Returns whether it was an uplink.
    pub(super) fn disconnect(&mut self, client: ClientId) -> bool {
        self.unwritten.remove(&client).is_some()
    }

    /// How many bytes wait to be written to an uplink's socket. `None` if `client` is no uplink.
    pub(super) fn unwritten(&self, client: ClientId) -> Option<usize> {
        self.unwritten.get(&client).map(|(_, bytes)| *bytes)
    }

    pub(super) fn take_packet(&mut self, connection: ClientId) -> Option<Bytes> {
        let (packets, bytes) = self.unwritten.get_mut(&connection)?;
        let packet = packets.pop_front()?;
        *bytes -= packet.len();
        Some(packet)
    }
}

/// The state that a hub or an edge borrows for one call.
pub(super) struct Context<'a> {
    pub(super) base: &'a mut Base,
    pub(super) common: &'a mut Common,
    pub(super) now: Time,
}

/// The uplink session that an internal client works for, and the client rule that limits the
/// client's rights.
#[derive(Clone, Debug, Default)]
pub(super) struct Owner {
    pub(super) session: SessionId,
    pub(super) rule: Option<Arc<ClientRule>>,
}

impl Context<'_> {
    /// The current time of the clock that stamps this mesh's last values, in nanoseconds.
    pub(super) fn clock(&self) -> u64 {
        self.base
            .values()
            .clock_start()
            .get()
            .saturating_add(self.now.as_nanos() as u64)
    }

    /// The current time of the hub's clock, in nanoseconds. An edge returns its estimate, or `None`
    /// until it has measured that clock.
    pub(super) fn hub_time(&self) -> Option<u64> {
        match self.common.settings.local {
            Some(_) => Some(stamp_of(self.common.hub_start? + nanos(self.now))),
            None => Some(self.clock()),
        }
    }

    /// The time since the other end of the uplink took this `reading` of [`Self::hub_time`], or
    /// zero if that is unknown. A jump of the hub's clock does not count as elapsed time.
    pub(super) fn since(&self, reading: Option<u64>) -> Time {
        let passed = match (self.hub_time(), reading) {
            (Some(now), Some(then)) => Time::from_nanos(now.saturating_sub(then)),
            _ => Time::ZERO,
        };
        passed.min(self.now.saturating_sub(self.common.steady.since()))
    }

    pub(super) fn output(&mut self, output: Output) {
        self.base.context.outputs.push_back(output);
    }

    /// Queues a packet for an uplink connection. Does nothing if that connection is closed.
    pub(super) fn write(&mut self, connection: ClientId, packet: &Packet) {
        if let Some((packets, bytes)) = self.common.unwritten.get_mut(&connection) {
            let length = encoded_bytes(packet);
            let mut frame = Vec::with_capacity(length + 9);
            put_header(&mut frame, false, length);
            encode_into(&mut frame, packet);
            *bytes += frame.len();
            self.common.grown = self.common.grown.saturating_add(frame.len());
            packets.push_back(frame.into());
            if packets.len() == 1 {
                self.output(Output::Client(connection));
            }
        }
    }

    pub(super) fn broadcast(&mut self, notice: &Notice) {
        self.common.members.broadcast(self.base, notice);
    }

    /// Tells the subscribers of these topics at all members that messages are missing.
    pub(super) fn report_gap(&mut self, topics: &Prefixes, source: ClientId) {
        self.base
            .patterns
            .router
            .report_gap(topics, source, self.now);
        self.broadcast(&Notice::Gap(topics.clone()));
    }

    pub(super) fn open(&mut self, kind: ClientKind, owner: &Owner) -> ClientId {
        let client = loop {
            self.common.last = self.common.last % (LAST_CLIENT - ClientId::INTERNAL.0) + 1;
            let client = ClientId(ClientId::INTERNAL.0 + self.common.last);
            if !self.common.owners.contains_key(&client) {
                break client;
            }
        };
        self.common.owners.insert(client, owner.session);
        self.enter().restrict(client, owner.rule.clone());
        self.enter().open(client, kind);
        client
    }

    pub(super) fn close(&mut self, client: ClientId) {
        invariant("an internal client is closed once", || {
            self.common.owners.contains_key(&client)
        });
        self.common.owners.remove(&client);
        self.enter().close(client);
    }

    /// Returns the base, ready for an input from an internal client. It first updates the router's
    /// copy of the clock for stamps, because that clock may have jumped since the last input.
    pub(super) fn enter(&mut self) -> &mut Base {
        self.base.share_clock(self.now);
        self.base
    }

    /// Takes the next messages that the patterns have queued for an internal client.
    pub(super) fn take_segment(&mut self, client: ClientId) -> Option<Segment> {
        let segment = self.enter().take_segment(client);
        segment.or_else(|| self.base.take_last_segment(client, || false))
    }

    /// Passes messages to the patterns as if the internal `client` had sent them over a socket.
    pub(super) fn send(&mut self, client: ClientId, chunk: &Bytes, spans: &[Span]) {
        let identity = b"$zmesh.uplink";
        self.enter().handle_sent(
            client,
            &ClientMessages {
                identity,
                chunk,
                spans,
            },
        );
    }

    /// Sends one message as an internal client: the frames in `head`, then the encoded frames in
    /// `body`.
    pub(super) fn command(&mut self, client: ClientId, head: &[&[u8]], body: &[u8]) {
        let mut message = Vec::with_capacity(body.len() + 128);
        for (index, frame) in head.iter().enumerate() {
            let has_more = index + 1 < head.len() || !body.is_empty();
            put_header(&mut message, has_more, frame.len());
            message.extend_from_slice(frame);
        }
        message.extend_from_slice(body);
        let spans = spans(&message, WIDEST).unwrap_or_default();
        self.send(client, &message.into(), &spans);
    }

    /// Takes all messages that wait for an internal client of type DEALER, and calls `each` for
    /// every one.
    pub(super) fn read(&mut self, client: ClientId, mut each: impl FnMut(&Parts<'_>)) {
        let mut all = Vec::new();
        while let Some(segment) = self.take_segment(client) {
            all.extend_from_slice(segment.bytes());
        }
        let chunk = Bytes::from(all);
        for span in spans(&chunk, WIDEST).unwrap_or_default() {
            each(&Parts::of(&chunk, &span));
        }
    }
}

/// The position of each message in `chunk`. Fails if a message is incomplete or exceeds `limits`.
pub(super) fn spans(chunk: &[u8], limits: FrameLimits) -> Result<Vec<Span>, Broken> {
    let mut all = Vec::new();
    for_each_message(chunk, 0..chunk.len(), limits, |span| all.push(span)).map_err(|_| Broken)?;
    Ok(all)
}

/// Whether these bytes are the frames of at most one message, within the limits.
pub(super) fn fits(body: &[u8], limits: FrameLimits) -> bool {
    let mut count = 0;
    for_each_message(body, 0..body.len(), limits, |_| count += 1).is_ok() && count <= 1
}

/// Parses the answer that an internal client has got to a `$zmesh.…` command. Returns the command's
/// id, and either the frames after that id or the error.
pub(super) fn answer_in(message: &Parts<'_>) -> (Bytes, Result<Bytes, Failure>) {
    let frame = |index| message.get(index).unwrap_or_default();
    let text = |index| String::from_utf8_lossy(&frame(index)).into_owned();
    match message.first() {
        b"$zmesh.error" => (frame(3), Err((text(1), text(2)))),
        _ => (frame(1), Ok(message.from(2))),
    }
}
