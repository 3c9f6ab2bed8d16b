//! The links of a simulated process, with the wire format and the rules of the node's `link/`.

mod carrying;
mod dial;
mod secure;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_core::core::{Core, Input};
use zmesh_core::mesh::Instance;
use zmesh_core::wire::{self, Carried, Head, Hello, pubsub::Message};
use zmesh_node::auth::Guard;
use zmesh_node::link::timing::{FIRST_PAUSE, PING_EVERY, REPLY_DELAY, SILENCE};
use zmesh_node::zmtp::frames::{FrameLimits, Span};

use self::carrying::Carrying;
use self::dial::{Dial, Wire};
use self::secure::Accepting;
use super::Time;
use super::network::{End, HostId, Service, Status};
use super::outside::Outside;
use super::process::ProcessId;
use super::stream::{Incoming, Stream};

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 16 << 20,
    frames: 2,
};

/// After this many received bytes, acks are sent immediately, as in the node.
const REPLY_BYTES: usize = 128 << 10;

/// Connection errors that the membership needs to know.
#[derive(Debug, PartialEq, Eq)]
pub enum DialError {
    /// A connection to this address was refused.
    Refused(String),
    /// An established connection to this address broke.
    Reset(String),
}

/// A node that this process keeps a link to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The process.
    pub instance: Instance,
    /// Its host.
    pub host: HostId,
    /// `host:port` of its link port.
    pub address: String,
}

#[derive(Debug)]
struct Accepted {
    carrying: Carrying,
    /// The peer, once it has sent its hello.
    peer: Option<Instance>,
    security: Accepting,
    since: Time,
}

/// All links of a process. Times are on the clock of the process.
#[derive(Debug)]
pub struct Links {
    process: ProcessId,
    host: HostId,
    me: Hello,
    guard: Arc<Guard>,
    dials: BTreeMap<Instance, Dial>,
    accepted: BTreeMap<End, Accepted>,
    /// The current accepted connection of each peer.
    current: BTreeMap<Instance, End>,
    /// The peer of each dialed connection, including closed ones.
    made_to: HashMap<End, Instance, FixedState>,
    /// The earliest time at which something can be due.
    due_at: Time,
    /// Whether pings that cannot fail are skipped.
    pub quiet: bool,
    /// Connection errors that the membership has not handled yet.
    pub errors: Vec<DialError>,
}

impl Links {
    /// Without any links.
    pub fn new(process: ProcessId, host: HostId, me: Hello, guard: Arc<Guard>) -> Self {
        Self {
            process,
            host,
            me,
            guard,
            dials: BTreeMap::new(),
            accepted: BTreeMap::new(),
            current: BTreeMap::new(),
            made_to: HashMap::default(),
            due_at: Time::MAX,
            quiet: false,
            errors: Vec::new(),
        }
    }

    /// Keeps links to exactly these nodes.
    pub fn keep(
        &mut self,
        targets: Vec<Target>,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        let old: Vec<Instance> = self.dials.keys().copied().collect();
        for instance in old {
            let new = targets.iter().find(|it| it.instance == instance);
            let keep = match new {
                Some(new) => *new == self.dials[&instance].target,
                None => core.router().has_member(instance),
            };
            if !keep && let Some(mut dial) = self.dials.remove(&instance) {
                dial.hang_up(core, now, outside);
            }
        }
        for target in targets {
            self.dials.entry(target.instance).or_insert_with(|| Dial {
                target,
                wire: Wire::Pause(now),
                pause: FIRST_PAUSE,
                key: None,
                plain: false,
            });
        }
        self.due_at = now;
    }

    /// Changes the security settings. Links that they no longer permit are closed and dialed again.
    pub fn set_guard(
        &mut self,
        guard: Arc<Guard>,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        for dial in self.dials.values_mut() {
            if matches!(dial.wire, Wire::Up(_)) && !guard.keeps_link(dial.key.as_ref()) {
                dial.fail(core, now, outside);
            }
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
        let stream = Stream::new(end, LIMITS);
        let accepted = Accepted {
            carrying: Carrying::new(stream, self.quiet, Input::LinkReceived, now),
            peer: None,
            security: match self.guard.is_closed() {
                true => Accepting::Nothing,
                false => Accepting::Done(None),
            },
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
            return true;
        }
        let Some(instance) = self.made_to.get(&end).copied() else {
            return false;
        };
        if self.dials.get(&instance).and_then(Dial::end) == Some(end) {
            self.dial_ready(instance, core, now, outside);
        } else {
            self.made_to.remove(&end);
        }
        true
    }

    /// Sends the messages of the core that wait for a dialed link.
    pub fn write(&mut self, peer: Instance, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let dial = self.dials.get_mut(&peer);
        if let Some(Wire::Up(carrying)) = dial.map(|dial| &mut dial.wire) {
            carrying.write(peer, core, now, outside);
        }
    }

    /// Sends replies over an accepted link, and reads from it again.
    pub fn reply(&mut self, peer: Instance, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let Some(end) = self.current.get(&peer).copied() else {
            return;
        };
        if let Some(accepted) = self.accepted.get_mut(&end) {
            let carrying = &mut accepted.carrying;
            let due = now.max(carrying.replied_at + REPLY_DELAY);
            carrying.reply_at.get_or_insert(due);
        }
        self.accepted_ready(end, core, now, outside);
    }

    /// When [`Links::run`] is to be called.
    pub fn deadline(&self) -> Time {
        self.due_at
    }

    /// Handles everything that is due.
    pub fn run(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        if now < self.due_at {
            return;
        }
        let due = self.dials.iter().filter(|(_, dial)| dial.deadline() <= now);
        let due: Vec<Instance> = due.map(|(instance, _)| *instance).collect();
        for instance in due {
            self.dial_due(instance, core, now, outside);
        }
        let due = self.accepted.iter().filter(|(_, it)| it.deadline() <= now);
        let due: Vec<End> = due.map(|(end, _)| *end).collect();
        for end in due {
            self.accepted_due(end, core, now, outside);
        }
        let dials = self.dials.values().map(Dial::deadline);
        let accepted = self.accepted.values().map(Accepted::deadline);
        self.due_at = dials.chain(accepted).min().unwrap_or(Time::MAX);
    }

    /// For each peer, by its nonce: the time since an open link last delivered something.
    pub fn link_activity(&self, now: Time) -> BTreeMap<u64, Time> {
        let dialed = self
            .dials
            .iter()
            .filter_map(|(peer, dial)| match &dial.wire {
                Wire::Up(carrying) => Some((peer.0, carrying.received_at)),
                _ => None,
            });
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
        let dials = self.dials.values().map(|dial| match &dial.wire {
            Wire::Up(carrying) => carrying.stream.unwritten(),
            _ => 1,
        });
        dials.sum::<usize>() == 0
    }

    fn dial_due(
        &mut self,
        instance: Instance,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        let Some(dial) = self.dials.get_mut(&instance) else {
            return;
        };
        match &mut dial.wire {
            Wire::Pause(_) => {
                let hosts = [self.host, dial.target.host];
                let end = outside.connect(self.process, hosts, Service::Link);
                self.made_to.insert(end, instance);
                dial.wire = Wire::Connecting(end, now);
            }
            Wire::Connecting(..) | Wire::Securing(..) | Wire::Greeting(..) => {
                dial.fail(core, now, outside)
            }
            Wire::Up(carrying) => {
                if now - carrying.heard >= SILENCE {
                    dial.fail(core, now, outside);
                } else {
                    if now - carrying.heard <= PING_EVERY {
                        core.handle(Input::LinkAlive(instance), now);
                    }
                    carrying.ping(instance, core, now, outside);
                    carrying.write(instance, core, now, outside);
                }
            }
        }
    }

    fn dial_ready(
        &mut self,
        instance: Instance,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        let me = self.me.clone();
        let Some(dial) = self.dials.get_mut(&instance) else {
            return;
        };
        let Some(end) = dial.end() else { return };
        let address = dial.target.address.clone();
        match outside.net.status(end) {
            Status::Connecting => {}
            Status::Open => {
                let advanced = dial.advance((me, self.quiet), &self.guard, core, now, outside);
                if advanced.is_none() {
                    dial.fail(core, now, outside);
                }
            }
            Status::Refused => {
                self.errors.push(DialError::Refused(address));
                core.handle(Input::LinkRefused(instance), now);
                dial.fail(core, now, outside);
            }
            Status::Reset | Status::Ended => {
                self.errors.push(DialError::Reset(address));
                dial.fail(core, now, outside);
            }
        }
        self.due_at = self.due_at.min(dial.deadline());
    }

    fn accepted_due(&mut self, end: End, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let Some(accepted) = self.accepted.get_mut(&end) else {
            return;
        };
        let Some(peer) = accepted.peer else {
            return self.drop_accepted(end, core, now, outside);
        };
        let carrying = &mut accepted.carrying;
        if carrying.reply_at.is_some_and(|at| at <= now) {
            carrying.reply_at = None;
            carrying.replied_at = now;
            carrying.replies(peer, core, outside);
        }
        if now - carrying.heard >= SILENCE {
            return self.drop_accepted(end, core, now, outside);
        }
        if now >= carrying.next_ping {
            carrying.ping(peer, core, now, outside);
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
        let items = match accepted.security {
            Accepting::Done(_) => accepted.carrying.read(accepted.peer, core, now, outside)?,
            _ => accepted.secure(&self.guard, outside)?,
        };
        for (chunk, span) in items {
            let accepted = self.accepted.get_mut(&end)?;
            match accepted.peer {
                None => {
                    let peer = self.greet(end, &chunk, &span, outside)?;
                    core.handle(Input::LinkAccepted(peer), now);
                }
                Some(peer) => {
                    let mut message = wire::decode(&chunk, &span).ok()?;
                    if outside.watch.drops_silently(&message) {
                        continue;
                    }
                    let (watch, bytes) = (&mut outside.watch, &chunk[span.range()]);
                    watch.carried(self.process, peer, &mut message, bytes);
                    let greets = matches!(message, Carried::Core(Message::Greeting { .. }));
                    let published = match &message {
                        Carried::Core(Message::Publish(batch)) => batch.body.clone(),
                        _ => Vec::new(),
                    };
                    let accepted = core.router().accepted_from(peer);
                    if let Err(error) = core.handle_message(peer, message, now) {
                        outside.watch.rejected_message(peer, error);
                        return None;
                    }
                    if core.router().accepted_from(peer) != accepted {
                        outside.watch.given_to_owner(&published);
                    }
                    // A resent greeting is not handled again, and can be older than the session.
                    if greets && core.router().knows_interest_of(peer) {
                        outside.watch.greeted(self.process, peer);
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

    /// Handles the hello on an accepted connection. It replaces the previous connection of this
    /// peer.
    fn greet(
        &mut self,
        end: End,
        chunk: &Bytes,
        span: &Span,
        outside: &mut Outside<'_>,
    ) -> Option<Instance> {
        let Ok(Head::Hello(hello)) = wire::decode_head(chunk, span) else {
            return None;
        };
        let peer = Instance(hello.instance);
        if let Some(old) = self.current.insert(peer, end)
            && self.accepted.remove(&old).is_some()
        {
            outside.close(old);
        }
        let accepted = self.accepted.get_mut(&end)?;
        accepted.peer = Some(peer);
        let own = wire::encode_head(&Head::Hello(self.me.clone()), false);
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
    /// Continues the CURVE handshake. Returns the messages of a peer without encryption, if this is
    /// permitted.
    fn secure(&mut self, guard: &Guard, outside: &mut Outside<'_>) -> Option<Vec<(Bytes, Span)>> {
        let stream = &mut self.carrying.stream;
        let mut messages = Vec::new();
        for item in stream.read(outside).ok()? {
            let security = std::mem::replace(&mut self.security, Accepting::Done(None));
            match item {
                Incoming::Command(body) => {
                    let (next, answer) = security.take(&body, guard)?;
                    self.security = next;
                    answer.into_iter().for_each(|it| stream.queue(it));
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
            // The time that the node waits for a hello.
            return self.since + Time::from_secs(5);
        }
        let carrying = &self.carrying;
        carrying
            .reply_at
            .map_or(carrying.next_ping, |at| at.min(carrying.next_ping))
    }
}
