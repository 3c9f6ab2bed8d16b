//! The links of a simulated process, with the wire format and the rules of the node's `link/`.

mod attempt;
mod carrying;
mod dial;
mod relay;
mod secure;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_core::core::{Core, Input, Urgency};
use zmesh_core::dialing::{Attempt, Dialing, Failure, RestContext, Route};
use zmesh_core::mesh::{Instance, Side};
use zmesh_core::wire::{self, Head, Hello};
use zmesh_gossip::NodeId;
use zmesh_node::auth::Guard;
use zmesh_node::gossip::view::View;
use zmesh_node::link::timing::{HELLO_TIMEOUT, REPLY_DELAY, SILENCE};
use zmesh_node::zmtp::frames::{FrameLimits, Span};

use self::attempt::Connecting;
use self::carrying::Carrying;
use self::dial::Dialed;
use self::relay::Relayed;
use self::secure::{Accepting, command};
use super::Time;
use super::network::{End, HostId, Status};
use super::outside::Outside;
use super::process::ProcessId;
use super::stream::{Incoming, Stream};

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 16 << 20,
    frames: 2,
};

/// After this many received bytes, acks are sent immediately, as in the node.
const REPLY_BYTES: usize = 128 << 10;

/// Stands for the signature of ZMTP, with which a node speaks first.
const SIGNATURE: &[u8] = b"\x04ZMTP";

/// Connection errors that the membership needs to know.
#[derive(Debug, PartialEq, Eq)]
pub enum DialError {
    /// A connection to this address was refused.
    Refused(String),
    /// An established connection to this address broke.
    Reset(String),
}

#[derive(Debug)]
struct Accepted {
    carrying: Carrying,
    /// The peer, once it has sent its hello.
    peer: Option<Instance>,
    security: Accepting,
    /// The process to which the peer wants to be relayed.
    relay_to: Option<Instance>,
    since: Time,
}

/// All links of a process. Times are on the clock of the process.
#[derive(Debug)]
pub struct Links {
    process: ProcessId,
    host: HostId,
    me: Hello,
    guard: Arc<Guard>,
    dialing: Dialing,
    connecting: BTreeMap<Attempt, Connecting>,
    dialed: BTreeMap<Instance, Dialed>,
    relayed: Relayed,
    accepted: BTreeMap<End, Accepted>,
    /// The current accepted connection of each peer.
    current: BTreeMap<Instance, End>,
    /// The attempt of each dialed connection.
    attempts: HashMap<End, Attempt, FixedState>,
    /// The earliest time at which something can be due.
    due_at: Time,
    /// Connection errors that the membership has not handled yet.
    pub errors: Vec<DialError>,
    /// How many messages have arrived from other nodes, without acks and pings.
    pub received_messages: u64,
    /// How many connections this node has begun, directly or through relays.
    pub dials: u64,
    /// A node up to 0.2.2 ignores the commands REST and WAKE, and sends none.
    pub(super) knows_rest: bool,
}

impl Links {
    /// Without any links.
    pub fn new(process: ProcessId, host: HostId, me: Hello, guard: Arc<Guard>) -> Self {
        Self {
            process,
            host,
            dialing: Dialing::new(NodeId(me.id)),
            me,
            guard,
            connecting: BTreeMap::new(),
            dialed: BTreeMap::new(),
            relayed: Relayed::default(),
            accepted: BTreeMap::new(),
            current: BTreeMap::new(),
            attempts: HashMap::default(),
            due_at: Time::MAX,
            errors: Vec::new(),
            received_messages: 0,
            dials: 0,
            knows_rest: true,
        }
    }

    /// Keeps links to the members of a view.
    pub fn keep(&mut self, view: &View, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let members = view.membership.members.iter().map(|it| &it.member);
        let has_session = |peer| core.sessions().has_member(peer);
        self.dialing.handle_members(members, has_session, now);
        self.dial(core, now, outside);
    }

    /// Changes the security settings. Links that they no longer permit are closed and dialed again.
    pub fn set_guard(
        &mut self,
        guard: Arc<Guard>,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        let dialed = self
            .dialed
            .values()
            .filter(|it| !guard.keeps_link(it.key.as_ref()));
        for attempt in dialed.map(|it| it.attempt).collect::<Vec<_>>() {
            self.fail(attempt, Failure::Other, core, now, outside);
        }
        let accepted = self.accepted.iter().filter(|(_, it)| match &it.security {
            Accepting::Done(key) => !guard.keeps_link(key.as_ref()),
            _ => false,
        });
        for end in accepted.map(|(end, _)| *end).collect::<Vec<_>>() {
            self.drop_accepted(end, core, now, outside);
        }
        self.guard = guard;
        self.due_at = now;
    }

    /// Accepts the connection of another node.
    pub fn accept(&mut self, end: End, now: Time) {
        let mut stream = Stream::new(end, LIMITS);
        stream.queue(command(SIGNATURE));
        let accepted = Accepted {
            carrying: Carrying::new(stream, Instance(0), Side::Accepted, self.knows_rest, now),
            peer: None,
            security: Accepting::Nothing,
            relay_to: None,
            since: now,
        };
        self.due_at = self.due_at.min(accepted.deadline());
        self.accepted.insert(end, accepted);
    }

    /// Handles a change of a connection. Returns `false` if it is not a link.
    pub fn ready(
        &mut self,
        end: End,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> bool {
        if self.accepted.contains_key(&end) {
            self.accepted_ready(end, core, now, outside);
        } else if let Some(attempt) = self.attempts.get(&end).copied() {
            if let Err(failure) = self.dialed_ready(attempt, end, core, now, outside) {
                self.fail(attempt, failure, core, now, outside);
            }
        } else {
            return self.relayed.ready(end, outside);
        }
        self.dial(core, now, outside);
        true
    }

    /// Sends the messages of the core that wait for a dialed link.
    pub fn write(&mut self, peer: Instance, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        if let Some(dialed) = self.dialed.get_mut(&peer) {
            let dialing = &mut self.dialing;
            dialed
                .carrying
                .write(RestContext { core, dialing, now }, outside);
        }
    }

    /// Sends replies over an accepted link, and reads from it again.
    pub fn reply(&mut self, peer: Instance, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let Some(end) = self.current.get(&peer).copied() else {
            return;
        };
        if let Some(accepted) = self.accepted.get_mut(&end) {
            let carrying = &mut accepted.carrying;
            let due = match core.sessions().reply_urgency(peer) {
                Urgency::Now => Some(now),
                Urgency::Soon => Some(now.max(carrying.replied_at + REPLY_DELAY)),
                Urgency::Never => None,
            };
            carrying.reply_at = carrying.reply_at.into_iter().chain(due).min();
        }
        self.accepted_ready(end, core, now, outside);
    }

    /// When [`Links::run`] is to be called.
    pub fn deadline(&self) -> Time {
        self.due_at.min(self.dialing.next_deadline())
    }

    /// Handles everything that is due.
    pub fn run(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        if now < self.deadline() {
            return;
        }
        self.dialed_due(core, now, outside);
        let due = self.accepted.iter().filter(|(_, it)| it.deadline() <= now);
        let due: Vec<End> = due.map(|(end, _)| *end).collect();
        for end in due {
            self.accepted_due(end, core, now, outside);
        }
        self.dialing.handle_timeout(now);
        self.dial(core, now, outside);
        let dials = self.dialed.values().map(|it| it.carrying.next_ping);
        let dials = dials.chain(self.connecting.values().map(|it| it.deadline));
        let accepted = self.accepted.values().map(Accepted::deadline);
        self.due_at = dials.chain(accepted).min().unwrap_or(Time::MAX);
    }

    /// For each peer, by its nonce: the time since an open link last delivered something.
    pub fn link_activity(&self, now: Time) -> BTreeMap<u64, Time> {
        let dialed = self.dialed.iter();
        let dialed = dialed.map(|(peer, it)| (peer.0, it.carrying.received_at));
        let accepted = self.accepted.values();
        let accepted = accepted.filter_map(|it| Some((it.peer?.0, it.carrying.received_at)));
        let mut activity = BTreeMap::new();
        for (peer, received_at) in dialed.chain(accepted) {
            let ago = now.saturating_sub(received_at);
            let least: &mut Time = activity.entry(peer).or_insert(ago);
            *least = ago.min(*least);
        }
        activity
    }

    /// Whether all links are up and have nothing to write.
    pub fn is_idle(&self) -> bool {
        let is_idle = |it: &Dialed| it.carrying.stream.unwritten() == 0;
        self.dialing
            .peers()
            .all(|it| self.dialed.get(&it).is_some_and(is_idle))
    }

    fn accepted_due(&mut self, end: End, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let Some(accepted) = self.accepted.get_mut(&end) else {
            return;
        };
        let Some(peer) = accepted.peer else {
            if accepted.carrying.stream.flush(outside) > 0 {
                return;
            }
            return self.drop_accepted(end, core, now, outside);
        };
        let carrying = &mut accepted.carrying;
        if carrying.reply_at.is_some_and(|at| at <= now) {
            carrying.reply_at = None;
            carrying.replied_at = now;
            carrying.replies(peer, core, outside);
        }
        carrying.skip_rest(now);
        if now - carrying.heard >= SILENCE {
            return self.drop_accepted(end, core, now, outside);
        }
        if now >= carrying.next_ping {
            let dialing = &mut self.dialing;
            carrying.ping(RestContext { core, dialing, now }, outside);
        }
    }

    fn accepted_ready(&mut self, end: End, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        if self.read_accepted(end, core, now, outside).is_none() {
            self.drop_accepted(end, core, now, outside);
        }
        if let Some(accepted) = self.accepted.get(&end) {
            self.due_at = self.due_at.min(accepted.deadline());
        }
    }

    /// Returns `None` if the connection has to be closed.
    fn read_accepted(
        &mut self,
        end: End,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<()> {
        let accepted = self.accepted.get_mut(&end)?;
        accepted.carrying.stream.flush(outside);
        let dialing = &mut self.dialing;
        let items = match accepted.peer {
            Some(_) => accepted
                .carrying
                .read(RestContext { core, dialing, now }, outside)?,
            None => accepted.secure(&self.guard, outside)?,
        };
        if let Some(target) = accepted.relay_to {
            return self.relay(end, target, now, outside);
        }
        for (chunk, span) in items {
            let accepted = self.accepted.get_mut(&end)?;
            match accepted.peer {
                None => {
                    let peer = self.greet(end, &chunk, &span, now, outside)?;
                    core.handle(Input::LinkAccepted(peer), now);
                }
                Some(peer) => {
                    let message = wire::decode(&chunk, &span).ok()?;
                    self.received_messages += 1;
                    outside.watch.trace_link(self.process, peer, &message);
                    outside.watch.counts.pieces += u64::from(super::backlog::is_piece(&message));
                    if let Err(error) = core.handle_message(peer, message, now) {
                        outside.watch.rejected_message(peer, error);
                        return None;
                    }
                }
            }
        }
        let accepted = self.accepted.get_mut(&end)?;
        if accepted.carrying.unreplied >= REPLY_BYTES
            && let Some(peer) = accepted.peer
        {
            accepted.carrying.replies(peer, core, outside);
        }
        (outside.net.status(end) == Status::Open).then_some(())
    }

    /// Relays an accepted connection, or declines and returns `None`.
    fn relay(
        &mut self,
        end: End,
        target: Instance,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<()> {
        if !self.dialing.relays_to(target, now) {
            outside.write(end, &command(relay::DECLINED));
            return None;
        }
        let other = self.connect(target, outside)?;
        self.accepted.remove(&end);
        self.relayed.join(end, other);
        Some(())
    }

    /// Handles the hello on an accepted connection. It replaces the previous connection of this
    /// peer.
    fn greet(
        &mut self,
        end: End,
        chunk: &Bytes,
        span: &Span,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<Instance> {
        let Ok(Head::Hello(hello)) = wire::decode_head(chunk, span) else {
            return None;
        };
        let peer = Instance(hello.instance);
        let own = wire::encode_head(&Head::Hello(self.me.clone()), false);
        if hello.instance == self.me.instance {
            // The self-test ends with the hellos.
            outside.write(end, &own.into());
            return None;
        }
        if let Some(old) = self.current.insert(peer, end)
            && self.accepted.remove(&old).is_some()
        {
            outside.close(old);
        }
        let accepted = self.accepted.get_mut(&end)?;
        accepted.peer = Some(peer);
        accepted.carrying.set_peer(peer);
        let (route, carrying) = (Route::of(&hello), &mut accepted.carrying);
        (carrying.heard, carrying.received_at) = (now, now);
        self.dialing.handle_accepted(peer, route, now);
        accepted.carrying.stream.queue(own);
        accepted.carrying.stream.flush(outside);
        Some(peer)
    }

    fn drop_accepted(&mut self, end: End, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        outside.close(end);
        let Some(accepted) = self.accepted.remove(&end) else {
            return;
        };
        if let Some(peer) = accepted.peer
            && self.current.get(&peer) == Some(&end)
        {
            self.current.remove(&peer);
            core.handle(Input::LinkClosed(peer), now);
        }
    }
}

impl Accepted {
    /// Continues the handshake. Returns the messages after it, or without it if that is permitted.
    fn secure(&mut self, guard: &Guard, outside: &mut Outside<'_>) -> Option<Vec<(Bytes, Span)>> {
        let stream = &mut self.carrying.stream;
        let mut messages = Vec::new();
        for item in stream.read(outside).ok()? {
            let security = std::mem::replace(&mut self.security, Accepting::Done(None));
            match item {
                Incoming::Command(body) => {
                    self.relay_to = relay::target_of(&body);
                    if self.relay_to.is_some() {
                        break;
                    }
                    let (next, answer) = security.take(&body, guard)?;
                    self.security = next;
                    answer.into_iter().for_each(|it| stream.queue(it));
                }
                Incoming::Message(chunk, span) if matches!(security, Accepting::Done(_)) => {
                    self.security = security;
                    messages.push((chunk, span));
                }
                Incoming::Message(..) if !guard.takes_plain_nodes() => return None,
                Incoming::Message(chunk, span) => messages.push((chunk, span)),
            }
        }
        stream.flush(outside);
        Some(messages)
    }

    fn deadline(&self) -> Time {
        if self.peer.is_none() {
            // The signature is due at once. Then the node waits for a hello.
            return match self.carrying.stream.unwritten() {
                0 => self.since + HELLO_TIMEOUT,
                _ => self.since,
            };
        }
        let carrying = &self.carrying;
        carrying
            .reply_at
            .map_or(carrying.next_ping, |at| at.min(carrying.next_ping))
    }
}
