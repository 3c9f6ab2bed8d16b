//! The uplinks of a simulated node. They work like `endpoints/uplink.rs` and a client's session in
//! the node. One message of the hub stands for the handshake, and an edge stays with the first
//! node that answers.

use std::collections::BTreeMap;

use zmesh_core::core::{
    ClientKind, ClientMessages, Input, UPLINK_ELECTION as CONTESTED, UPLINK_LIMITS,
    UPLINK_RESUMABLE,
};
use zmesh_core::mesh::ClientId;

use super::clients::STAYS;
use super::plan::EdgePlan;
use crate::oracle::HUB;
use crate::sim::Time;
use crate::sim::data::{Data, Phase};
use crate::sim::network::{End, HostId, Service, Status};
use crate::sim::outside::Outside;
use crate::sim::patterns::message;
use crate::sim::stream::{Incoming, Stream};

const ELECTION_EVERY: Time = Time::from_millis(250);
const CONNECT_TIMEOUT: Time = Time::from_secs(5);
const FIRST_PAUSE: Time = Time::from_secs(1);
const LAST_PAUSE: Time = Time::from_secs(10);
const MOVE_ROUNDS: usize = 4;
const MOVE_PAUSE: Time = Time::from_millis(100);

/// Invariant: a node with a dialer has at most one connection or attempt, beside those to nodes
/// that leave.
pub struct Uplinks {
    is_enabled: bool,
    open: BTreeMap<ClientId, Stream>,
    dialer: Option<Dialer>,
}

struct Dialer {
    host: HostId,
    hubs: Vec<HostId>,
    turn: usize,
    failures: usize,
    /// Until this time, the pauses stay short.
    resumable_until: Time,
    state: State,
    next_at: Time,
}

enum State {
    New,
    Waiting,
    Connecting(Stream),
    Connected { client: ClientId, was_online: bool },
}

impl Uplinks {
    /// Those of a new node on this host.
    pub fn new(plan: &EdgePlan, host: HostId) -> Self {
        Self {
            is_enabled: !plan.sizes.is_empty(),
            open: BTreeMap::new(),
            dialer: (plan.mesh_of(host) != HUB).then(|| Dialer {
                host,
                hubs: plan.hosts(HUB).collect(),
                turn: 0,
                failures: 0,
                resumable_until: Time::ZERO,
                state: State::New,
                next_at: Time::ZERO,
            }),
        }
    }

    /// Whether the run has edges.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Whether there is no connection.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// When the node next dials, or asks whether it is the one to.
    pub fn deadline(&self) -> Option<Time> {
        self.dialer.as_ref().map(|it| it.next_at)
    }
}

impl Data {
    /// Takes a connection to the client port.
    pub fn accept_uplink(&mut self, end: End, now: Time, outside: &mut Outside<'_>) {
        if self.phase != Phase::Ready {
            return outside.close(end);
        }
        let mut stream = Stream::new(end, UPLINK_LIMITS);
        stream.queue(message(&[b"READY"]));
        self.open_uplink(stream, now, outside);
    }

    fn open_uplink(&mut self, stream: Stream, now: Time, outside: &Outside<'_>) -> ClientId {
        outside
            .watch
            .trace(|| format!("{:?} opens the uplink {:?}", self.process, stream.end));
        let client = self.open_client(ClientKind::Uplink, now);
        self.uplinks.open.insert(client, stream);
        client
    }

    /// Closes a client's connection, if it is an uplink.
    pub fn close_uplink(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        if let Some(stream) = self.uplinks.open.remove(&client) {
            outside
                .watch
                .trace(|| format!("{:?} closes the uplink {:?}", self.process, stream.end));
            outside.close(stream.end);
            self.core.handle(Input::ClientClosed(client), now);
        }
    }

    /// Writes the packets for a client, if it is an uplink.
    pub fn write_uplink(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        let Some(stream) = self.uplinks.open.get_mut(&client) else {
            return;
        };
        while stream.has_room()
            && let Some(segment) = self.core.take_segment(client, now)
        {
            let bytes = segment.bytes();
            if bytes.windows(STAYS.len()).any(|it| it == STAYS.as_bytes()) {
                outside
                    .watch
                    .refused(self.process, &format!("{bytes:?} must not cross"));
            }
            if outside.watch.traces_links {
                outside
                    .watch
                    .trace(|| format!("uplink of {:?}: {bytes:?}", self.process));
            }
            stream.queue(bytes.clone());
        }
        stream.flush(outside);
    }

    /// Reads and writes all uplinks, and dials if that is due.
    pub fn run_uplinks(&mut self, now: Time, outside: &mut Outside<'_>) {
        for client in Vec::from_iter(self.uplinks.open.keys().copied()) {
            self.write_uplink(client, now, outside);
            let is_over = self.withdrawn && self.core.is_idle(client);
            if self.read_uplink(client, now, outside).is_none() || is_over {
                self.close_uplink(client, now, outside);
            }
        }
        if let Some(mut dialer) = self.uplinks.dialer.take() {
            dialer.run(self, now, outside);
            self.uplinks.dialer = Some(dialer);
        }
    }

    /// Returns `None` if the connection has ended.
    fn read_uplink(
        &mut self,
        client: ClientId,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<()> {
        let stream = self.uplinks.open.get_mut(&client)?;
        if self.core.may_read(client) {
            for item in stream.read(outside).expect("nodes send valid frames") {
                if let Incoming::Message(chunk, span) = item {
                    let messages = ClientMessages {
                        identity: b"",
                        chunk: &chunk,
                        spans: &[span],
                    };
                    self.core.handle(Input::ClientSent(client, messages), now);
                }
            }
        }
        (outside.net.status(stream.end) == Status::Open).then_some(())
    }
}

impl Dialer {
    fn run(&mut self, data: &mut Data, now: Time, outside: &mut Outside<'_>) {
        let holds = |data: &mut Data| data.core.endpoints(now).may_connect(CONTESTED);
        if !data.uplinks.is_empty() && self.next_at <= now {
            data.core.endpoints(now).note_connected(CONTESTED);
            if !holds(data) {
                for client in Vec::from_iter(data.uplinks.open.keys().copied()) {
                    data.close_uplink(client, now, outside);
                }
            }
        }
        self.state = match std::mem::replace(&mut self.state, State::Waiting) {
            State::New => {
                data.core.endpoints(now).stand(CONTESTED);
                self.turn = outside.dice.below(self.hubs.len());
                State::Waiting
            }
            State::Connecting(mut stream) => {
                let status = outside.net.status(stream.end);
                let is_shaken =
                    status == Status::Open && stream.read(outside).is_ok_and(|it| !it.is_empty());
                let lives = matches!(status, Status::Connecting | Status::Open);
                if is_shaken && holds(data) {
                    self.next_at = now + ELECTION_EVERY;
                    State::Connected {
                        client: data.open_uplink(stream, now, outside),
                        was_online: false,
                    }
                } else if is_shaken || !lives || self.next_at <= now {
                    outside.close(stream.end);
                    self.pause(data, false, now, outside)
                } else {
                    State::Connecting(stream)
                }
            }
            State::Connected { client, was_online } if !data.uplinks.open.contains_key(&client) => {
                self.pause(data, was_online, now, outside)
            }
            State::Connected { .. } if data.core.seeks_uplink() => {
                (self.turn, self.failures, self.next_at) = (self.turn + 1, 0, now);
                State::Waiting
            }
            state if now < self.next_at => state,
            State::Connected { client, was_online } => {
                self.next_at = now + ELECTION_EVERY;
                let was_online = was_online || data.core.is_last_uplink_up();
                State::Connected { client, was_online }
            }
            State::Waiting if data.withdrawn => {
                data.core.endpoints(now).resign(CONTESTED);
                self.next_at = Time::MAX;
                State::Waiting
            }
            State::Waiting if data.phase != Phase::Joining && holds(data) => {
                let hosts = [self.host, self.hubs[self.turn % self.hubs.len()]];
                self.next_at = now + CONNECT_TIMEOUT;
                State::Connecting(Stream::new(
                    outside.connect(data.process, hosts, Service::Client),
                    UPLINK_LIMITS,
                ))
            }
            State::Waiting => {
                self.next_at = now + ELECTION_EVERY;
                State::Waiting
            }
        };
    }

    /// Plans the next attempt, after a connection has ended or failed.
    fn pause(
        &mut self,
        data: &mut Data,
        was_online: bool,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> State {
        (self.turn, self.failures) = match was_online {
            true => (self.turn, 0),
            false => (self.turn + 1, self.failures + 1),
        };
        let rounds = self.failures / self.hubs.len();
        if data.core.seeks_uplink() && rounds < MOVE_ROUNDS {
            self.next_at = now + MOVE_PAUSE;
            return State::Waiting;
        } else if rounds > 0 && !data.core.seeks_uplink() {
            data.core.endpoints(now).note_failure(CONTESTED);
        }
        if was_online {
            self.resumable_until = now + UPLINK_RESUMABLE;
        }
        let rounds = if now < self.resumable_until {
            0
        } else {
            rounds
        };
        let pause = LAST_PAUSE.min(FIRST_PAUSE * (1 << rounds.min(4)));
        self.next_at = now + outside.dice.time(Time::ZERO, pause);
        State::Waiting
    }
}
