//! The gossip thread of a simulated process: the node's membership and packets, over connections
//! that behave like those of libzmq (see `gossip/peers.rs` and `gossip/socket.rs` in the node).

mod peers;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use foldhash::fast::FixedState;
use zmesh_core::mesh::Instance;
use zmesh_gossip::{Event, Gossip, NodeId, Output};
use zmesh_node::auth::{Guard, Sealing};
use zmesh_node::gossip::view::Membership;
use zmesh_node::zmtp::frames::{FrameLimits, command_parts};
use zmesh_node::zmtp::heartbeat;

use self::peers::{Due, Peers, Slot};
use super::Time;
use super::network::{End, HostId, Service, Status};
use super::outside::Outside;
use super::process::ProcessId;
use super::stream::{Incoming, Stream};

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: zmesh_gossip::MAX_PACKET_IN + 64,
    frames: 1,
};
/// As in the node: after a connection was lost, how long to test whether the address refuses new
/// ones.
const CHECK_TIMEOUT: Time = Time::from_millis(200);
/// How much earlier a heartbeat may be sent, together with others.
const EARLY: Time = Time::from_millis(500);
/// As in the node: maximum number of connections. A new one replaces the least recently used one.
const MAX_PEERS: usize = 128;
/// As in the node: how long idle connections to live and to other members are kept, and how often
/// this is checked.
const IDLE: Time = Time::from_secs(120);
const IDLE_GONE: Time = Time::from_secs(5);
const SWEEP: Time = Time::from_secs(5);
/// As in the node: maximum and minimum time between two snapshots of the members.
const PUBLISH: Time = Time::from_secs(1);
const PUBLISH_SOONEST: Time = Time::from_millis(20);
const PUBLISH_EACH_MEMBER: Time = Time::from_millis(1);
/// Duration of a DNS look-up.
const LOOKUP: Time = Time::from_millis(5);

/// Which heartbeats are skipped, to simulate large meshes faster. They count as answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quiet {
    /// None.
    Never,
    /// Those on paths without packet loss.
    Lossless,
    /// All, except on interrupted paths.
    Always,
}

/// The gossip thread of a process. Times are on the clock of the process.
#[derive(Debug)]
pub struct Gossiper {
    /// The membership.
    pub machine: Gossip,
    /// The security settings.
    pub guard: Arc<Guard>,
    sealing: Sealing,
    process: ProcessId,
    host: HostId,
    peers: Peers,
    inbound: HashMap<End, Stream, FixedState>,
    /// Connections that test whether an address refuses them, after it lost one.
    checks: BTreeMap<End, (Time, Arc<str>)>,
    lookups: VecDeque<(Time, String)>,
    view: Vec<NodeId>,
    /// Whether the node has joined a mesh, or started its own.
    pub joined: bool,
    /// Whether to create snapshots of the members. They take much time in a large mesh.
    pub publishes: bool,
    /// Which heartbeats are skipped.
    pub quiet: Quiet,
    publish_at: Time,
    published_at: Time,
    published_members: u32,
    sweep_at: Time,
    address_check_at: Time,
    /// The latest snapshot, until the data thread takes it.
    pub membership: Option<Arc<Membership>>,
    /// Whether the other nodes know that this one has left.
    pub departed: bool,
    /// Whether another process has the name of this node.
    pub conflict: bool,
}

impl Gossiper {
    /// A gossip thread with this membership.
    pub fn new(
        machine: Gossip,
        process: ProcessId,
        host: HostId,
        guard: Arc<Guard>,
        now: Time,
    ) -> Self {
        Self {
            machine,
            guard,
            sealing: Sealing::default(),
            process,
            host,
            peers: Peers::default(),
            inbound: HashMap::default(),
            checks: BTreeMap::new(),
            lookups: VecDeque::new(),
            view: Vec::new(),
            joined: false,
            publishes: true,
            quiet: Quiet::Never,
            publish_at: now,
            published_at: now,
            published_members: 0,
            sweep_at: now + SWEEP,
            address_check_at: now,
            membership: None,
            departed: false,
            conflict: false,
        }
    }

    /// The members that share the partitions.
    pub fn view(&self) -> &[NodeId] {
        &self.view
    }

    /// Accepts the connection of another node.
    pub fn accepted(&mut self, end: End) {
        self.inbound.insert(end, Stream::new(end, LIMITS));
    }

    /// Handles a change of a connection. Returns `false` if it is not one of this thread.
    pub fn ready(&mut self, end: End, now: Time, outside: &mut Outside<'_>) -> bool {
        if self.inbound.contains_key(&end) {
            self.read_inbound(end, now, outside);
            return true;
        }
        if let Some((_, to)) = self.checks.remove(&end) {
            let refused = outside.net.status(end) == Status::Refused;
            outside.close(end);
            if refused {
                self.machine.handle_refused(&to, now);
            }
            return true;
        }
        let Some(slot) = self.peers.at_end(end) else {
            return false;
        };
        self.peer_ready(slot, now, outside);
        true
    }

    /// Handles everything that is due, and all outputs that result from it.
    pub fn run(&mut self, now: Time, outside: &mut Outside<'_>) {
        while let Some((at, _)) = self.lookups.front()
            && *at <= now
            && let Some((_, seed)) = self.lookups.pop_front()
        {
            let addresses: Vec<SocketAddr> = resolve(&seed, outside).into_iter().collect();
            self.machine.handle_resolved(&seed, &addresses, now);
        }
        self.check_address(now, outside);
        if now >= self.machine.next_deadline() {
            self.machine.handle_timeout(now);
        }
        self.peers_due(now, outside);
        self.take_outputs(now, outside);
        if !self.publishes {
            self.publish_at = Time::MAX;
        } else if now >= self.publish_at {
            self.publish(now);
        }
    }

    /// When [`Gossiper::run`] is to be called.
    pub fn deadline(&self) -> Time {
        let lookup = self.lookups.front().map(|(at, _)| *at);
        let checks = self.checks.values().map(|(until, _)| *until).min();
        let times = [
            checks,
            Some(self.machine.next_deadline()),
            Some(self.publish_at),
            Some(self.sweep_at),
            lookup,
            self.peers.deadline(),
        ];
        times.into_iter().flatten().min().unwrap_or(Time::MAX)
    }

    /// With a single interface, there is nothing to decide while the host keeps its address.
    fn check_address(&mut self, now: Time, outside: &mut Outside<'_>) {
        if now < self.address_check_at {
            return;
        }
        self.address_check_at = now + Gossip::ADDRESS_CHECK;
        let current = outside.net.address(self.host, Service::Gossip);
        let route = |_| current.parse().ok().map(|it: SocketAddr| it.ip());
        if current != self.machine.me().gossip && self.machine.check_address(false, &route, now) {
            self.peers.keep(outside, |_| false);
        }
    }

    fn read_inbound(&mut self, end: End, now: Time, outside: &mut Outside<'_>) {
        let Some(stream) = self.inbound.get_mut(&end) else {
            return;
        };
        let incoming = stream.read(outside).unwrap_or_default();
        for item in incoming {
            match item {
                Incoming::Message(chunk, span) => {
                    if let Ok((packet, encrypted)) = self.guard.open(span.topic(&chunk)) {
                        self.sealing.note(&self.guard, &packet, encrypted);
                        self.machine.handle_packet(&packet, now);
                    }
                }
                Incoming::Command(body) => {
                    if let Some((b"PING", data)) = command_parts(&body) {
                        stream.queue(heartbeat::pong(data));
                    }
                }
            }
        }
        stream.flush(outside);
        if outside.net.status(end) != Status::Open {
            self.inbound.remove(&end);
            outside.close(end);
        }
    }

    fn peer_ready(&mut self, slot: Slot, now: Time, outside: &mut Outside<'_>) {
        let change = self.peers.with(slot, |peer| {
            let end = peer.end()?;
            let status = outside.net.status(end);
            match status {
                Status::Connecting => return None,
                Status::Open => {
                    peer.open(end, now, outside);
                    peer.flush(now, outside);
                    return None;
                }
                Status::Refused => {
                    outside.close(end);
                    peer.fail(now);
                }
                Status::Reset | Status::Ended => {
                    outside.close(end);
                    peer.lose(now);
                }
            }
            Some((status, Arc::clone(&peer.to)))
        });
        match change.flatten() {
            Some((Status::Refused, to)) => self.machine.handle_refused(&to, now),
            Some((_, to)) => self.lost(&to, now, outside),
            None => {}
        }
    }

    fn peers_due(&mut self, now: Time, outside: &mut Outside<'_>) {
        let mut lost = Vec::new();
        let early = if self.quiet == Quiet::Never {
            Time::ZERO
        } else {
            EARLY
        };
        let (process, from, quiet) = (self.process, self.host, self.quiet);
        let any = self.peers.deadline().is_some_and(|at| at <= now);
        let due = any.then(|| self.peers.due(now + early));
        for slot in due.into_iter().flatten() {
            self.peers
                .with(slot, |peer| match peer.run(now, quiet, outside) {
                    Due::Connect => {
                        let end = connect(process, from, &peer.to, outside);
                        peer.connecting(end, now);
                    }
                    Due::Lost => lost.push(Arc::clone(&peer.to)),
                    Due::Done => {}
                });
        }
        for to in lost {
            self.lost(&to, now, outside);
        }
        while let Some((&end, _)) = self.checks.iter().find(|(_, (until, _))| *until <= now) {
            self.checks.remove(&end);
            outside.close(end);
        }
        if now >= self.sweep_at {
            self.sweep(now, outside);
        }
    }

    /// Handles a lost connection, and tests whether the address refuses a new one.
    fn lost(&mut self, to: &Arc<str>, now: Time, outside: &mut Outside<'_>) {
        self.machine.handle_reset(to, now);
        let end = connect(self.process, self.host, to, outside);
        self.checks
            .insert(end, (now + CHECK_TIMEOUT, Arc::clone(to)));
    }

    fn sweep(&mut self, now: Time, outside: &mut Outside<'_>) {
        self.sweep_at = now + SWEEP;
        let members = self.machine.members().map(|known| known.member);
        let living = members.filter(|member| member.is_live());
        let living: HashSet<&str, FixedState> =
            living.map(|member| member.gossip.as_str()).collect();
        self.peers.keep(outside, |peer| {
            let idle = if living.contains(&*peer.to) {
                IDLE
            } else {
                IDLE_GONE
            };
            now.saturating_sub(peer.used_at) < idle
        });
    }

    fn take_outputs(&mut self, now: Time, outside: &mut Outside<'_>) {
        while let Some(output) = self.machine.poll_output() {
            match output {
                Output::Send { to, packet } => self.send(&to, packet, now, outside),
                Output::Resolve { seed } => self.lookups.push_back((now + LOOKUP, seed)),
                Output::MembersChanged => {
                    outside.watch.check_members(self.process, &self.machine);
                    self.publish_soon(
                        PUBLISH_SOONEST.max(PUBLISH_EACH_MEMBER * self.published_members),
                    );
                }
                Output::View { ids, .. } => {
                    self.view = ids;
                    self.publish_soon(Time::ZERO);
                }
                Output::Joined { .. } => {
                    self.joined = true;
                    self.publish_soon(Time::ZERO);
                }
                Output::NameConflict { .. } => self.conflict = true,
                Output::Departed => self.departed = true,
                Output::Event(event) => self.report_event(&event, outside),
                Output::Refused { .. } | Output::RefusedOther { .. } => {}
            }
        }
    }

    fn report_event(&self, event: &Event, outside: &mut Outside<'_>) {
        let Event::Died { name } = event else {
            return;
        };
        let mut members = self.machine.members().map(|known| known.member);
        if let Some(subject) = members.find(|member| member.name == *name) {
            outside.watch.died(self.process, Instance(subject.nonce));
        }
    }

    fn send(&mut self, to: &str, packet: Vec<u8>, now: Time, outside: &mut Outside<'_>) {
        let packet = self.sealing.seal(&self.guard, to, packet);
        let slot = self.peers.at_address(to).unwrap_or_else(|| {
            if self.peers.len() >= MAX_PEERS {
                self.peers.close_oldest(outside);
            }
            let end = connect(self.process, self.host, to, outside);
            self.peers.add(to, end, now)
        });
        self.peers
            .with(slot, |peer| peer.send(packet, now, outside));
    }

    fn publish_soon(&mut self, spacing: Time) {
        if !self.publishes {
            return;
        }
        self.publish_at = self.publish_at.min(self.published_at + spacing);
    }

    fn publish(&mut self, now: Time) {
        self.published_at = now;
        self.publish_at = now + PUBLISH;
        let membership = Membership::of(&self.machine, self.view.clone(), self.joined);
        self.published_members = membership.members.len() as u32;
        self.membership = Some(Arc::new(membership));
    }
}

/// Connects to an address or a host name.
fn connect(process: ProcessId, from: HostId, to: &str, outside: &mut Outside<'_>) -> End {
    let to = resolve(to, outside).map_or(to.into(), |it| it.to_string());
    outside.connect_to(process, from, &to, Service::Gossip)
}

/// Resolves a host name such as `h7.test:5556`.
fn resolve(name: &str, outside: &Outside<'_>) -> Option<SocketAddr> {
    let number = name.strip_prefix('h')?.split_once('.')?.0.parse().ok()?;
    outside
        .net
        .address(HostId(number), Service::Gossip)
        .parse()
        .ok()
}

/// The gossip address of a host, with its name.
pub fn name_of(host: HostId) -> String {
    format!("h{}.test:5556", host.0)
}
