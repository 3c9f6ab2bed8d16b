//! Outgoing connections of a gossip thread, with the behaviour of libzmq (see `gossip/peers.rs` and
//! `gossip/socket.rs` in the node).

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use zmesh_node::zmtp::frames::put_header;
use zmesh_node::zmtp::heartbeat;

use super::{LIMITS, Quiet, Time};
use crate::sim::network::End;
use crate::sim::outside::Outside;
use crate::sim::stream::Stream;

/// As in the node: maximum number of packets that wait for a connection, and how long.
const MAX_WAITING: usize = 64;
const WORTH_SENDING: Time = Time::from_secs(1);
/// Maximum number of unwritten bytes of a connection. libzmq counts packets instead.
const QUEUE_BYTES: usize = 64 << 10;
/// The options that the node sets in libzmq.
const CONNECT_TIMEOUT: Time = Time::from_secs(1);
const FIRST_PAUSE: Time = Time::from_millis(100);
const LAST_PAUSE: Time = Time::from_secs(1);
const HEARTBEAT: Time = Time::from_secs(2);
const HEARTBEAT_TIMEOUT: Time = Time::from_secs(6);
/// As in the node: a connection that is opened beside so many others has rare heartbeats.
const MANY_CONNECTIONS: usize = 24;
const RARE_HEARTBEAT: Time = Time::from_secs(20);

#[derive(Debug)]
enum Wire {
    Connecting(End, Time),
    Up {
        stream: Stream,
        heard: Time,
        next_ping: Time,
    },
    Pause(Time),
}

/// What the owner of a connection has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// Connect again.
    Connect,
    /// Nothing.
    Done,
    /// Handle the loss of the connection.
    Lost,
}

/// The index of a connection. It does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(usize);

/// The connection to one address.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) to: Arc<str>,
    wire: Wire,
    pause: Time,
    heartbeat: Time,
    waiting: VecDeque<(Time, Vec<u8>)>,
    pub(super) used_at: Time,
    /// The keys of its current entries in the indexes.
    entered: (Option<End>, Time),
}

/// All connections, with indexes by address, by network connection, and by time.
#[derive(Debug, Default)]
pub(super) struct Peers {
    slots: Vec<Option<Peer>>,
    free: Vec<Slot>,
    by_address: HashMap<Arc<str>, Slot, FixedState>,
    by_end: HashMap<End, Slot, FixedState>,
    by_time: BTreeSet<(Time, Slot)>,
}

impl Peers {
    pub(super) fn len(&self) -> usize {
        self.by_address.len()
    }

    pub(super) fn at_address(&self, to: &str) -> Option<Slot> {
        self.by_address.get(to).copied()
    }

    pub(super) fn at_end(&self, end: End) -> Option<Slot> {
        self.by_end.get(&end).copied()
    }

    /// The time of the next action of any connection.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// The connections with an action until this time.
    pub(super) fn due(&self, then: Time) -> Vec<Slot> {
        let due = self.by_time.iter().take_while(|(at, _)| *at <= then);
        due.map(|(_, slot)| *slot).collect()
    }

    /// Adds a connection that is being established.
    pub(super) fn add(&mut self, to: &str, end: End, now: Time) -> Slot {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            Slot(self.slots.len() - 1)
        });
        let to: Arc<str> = to.into();
        let heartbeat = match self.len() < MANY_CONNECTIONS {
            true => HEARTBEAT,
            false => RARE_HEARTBEAT,
        };
        self.by_address.insert(Arc::clone(&to), slot);
        self.slots[slot.0] = Some(Peer {
            to,
            wire: Wire::Connecting(end, now),
            pause: FIRST_PAUSE,
            heartbeat,
            waiting: VecDeque::new(),
            used_at: now,
            entered: (None, Time::MAX),
        });
        self.with(slot, |_| ());
        slot
    }

    /// Changes a connection, and then updates the indexes. All changes use this function.
    pub(super) fn with<T>(&mut self, slot: Slot, change: impl FnOnce(&mut Peer) -> T) -> Option<T> {
        let peer = self.slots[slot.0].as_mut()?;
        let result = change(peer);
        let (before, now) = (peer.entered, (peer.end(), peer.deadline()));
        peer.entered = now;
        if before.0 != now.0 {
            self.leave_end(before.0);
            if let Some(end) = now.0 {
                self.by_end.insert(end, slot);
            }
        }
        if before.1 != now.1 {
            self.by_time.remove(&(before.1, slot));
            self.by_time.insert((now.1, slot));
        }
        Some(result)
    }

    /// Closes the connections for which `holds` returns `false`.
    pub(super) fn keep(&mut self, outside: &mut Outside<'_>, holds: impl Fn(&Peer) -> bool) {
        let peers = self.slots.iter().flatten();
        let closed = peers.filter(|peer| !holds(peer));
        let mut closed: Vec<Arc<str>> = closed.map(|peer| Arc::clone(&peer.to)).collect();
        closed.sort_unstable();
        for to in closed {
            self.close(&to, outside);
        }
    }

    /// Closes the least recently used connection.
    pub(super) fn close_oldest(&mut self, outside: &mut Outside<'_>) {
        let peers = self.slots.iter().flatten();
        let oldest = peers.min_by_key(|peer| (peer.used_at, Arc::clone(&peer.to)));
        if let Some(to) = oldest.map(|peer| Arc::clone(&peer.to)) {
            self.close(&to, outside);
        }
    }

    fn close(&mut self, to: &str, outside: &mut Outside<'_>) {
        let Some(slot) = self.by_address.remove(to) else {
            return;
        };
        let Some(peer) = self.slots[slot.0].take() else {
            return;
        };
        self.free.push(slot);
        let (end, at) = peer.entered;
        self.leave_end(end);
        self.by_time.remove(&(at, slot));
        if let Some(end) = peer.end() {
            outside.close(end);
        }
    }

    fn leave_end(&mut self, end: Option<End>) {
        if let Some(end) = end {
            self.by_end.remove(&end);
        }
    }
}

impl Peer {
    pub(super) fn end(&self) -> Option<End> {
        match &self.wire {
            Wire::Connecting(end, _) => Some(*end),
            Wire::Up { stream, .. } => Some(stream.end),
            Wire::Pause(_) => None,
        }
    }

    fn deadline(&self) -> Time {
        match &self.wire {
            Wire::Connecting(_, since) => *since + CONNECT_TIMEOUT,
            Wire::Up {
                heard, next_ping, ..
            } => (*heard + self.timeout()).min(*next_ping),
            Wire::Pause(until) => *until,
        }
    }

    /// After this long without an answer, the connection counts as lost.
    fn timeout(&self) -> Time {
        self.heartbeat - HEARTBEAT + HEARTBEAT_TIMEOUT
    }

    /// Does what is due. If it is called early, together with another connection, it may send the
    /// next heartbeat.
    pub(super) fn run(&mut self, now: Time, quiet: Quiet, outside: &mut Outside<'_>) -> Due {
        if now < self.deadline() && !matches!(self.wire, Wire::Up { .. }) {
            return Due::Done;
        }
        let timeout = self.timeout();
        match &mut self.wire {
            Wire::Pause(_) => return Due::Connect,
            Wire::Connecting(end, _) => {
                outside.close(*end);
                self.fail(now);
            }
            Wire::Up { stream, heard, .. } if now - *heard >= timeout => {
                outside.close(stream.end);
                self.lose(now);
                return Due::Lost;
            }
            Wire::Up {
                stream,
                heard,
                next_ping,
            } => {
                let ping = heartbeat::ping(HEARTBEAT_TIMEOUT);
                let bytes = [ping.len() as u64, heartbeat::pong(&[]).len() as u64];
                if quiet != Quiet::Never
                    && stream.unwritten() == 0
                    && outside.exchange(stream.end, bytes, quiet == Quiet::Always)
                {
                    *heard = now;
                } else {
                    stream.queue(ping);
                    stream.flush(outside);
                }
                *next_ping = now + self.heartbeat;
            }
        }
        Due::Done
    }

    /// Notes a new attempt to connect.
    pub(super) fn connecting(&mut self, end: End, now: Time) {
        self.wire = Wire::Connecting(end, now);
    }

    pub(super) fn open(&mut self, end: End, now: Time, outside: &mut Outside<'_>) {
        if matches!(self.wire, Wire::Connecting(..)) {
            self.pause = FIRST_PAUSE;
            self.wire = Wire::Up {
                stream: Stream::new(end, LIMITS),
                heard: now,
                next_ping: now + self.heartbeat,
            };
        }
        if let Wire::Up { stream, heard, .. } = &mut self.wire
            && stream.read(outside).is_ok_and(|items| !items.is_empty())
        {
            *heard = now;
        }
    }

    /// Notes a failed attempt. The pause doubles each time.
    pub(super) fn fail(&mut self, now: Time) {
        self.wire = Wire::Pause(now + self.pause);
        self.pause = (self.pause * 2).min(LAST_PAUSE);
    }

    pub(super) fn lose(&mut self, now: Time) {
        self.pause = FIRST_PAUSE;
        self.fail(now);
    }

    /// Sends a packet, or keeps it until the connection is established. If the queue is full, the
    /// packet is dropped.
    pub(super) fn send(&mut self, packet: Vec<u8>, now: Time, outside: &mut Outside<'_>) {
        self.used_at = now;
        if self.waiting.len() >= MAX_WAITING {
            self.waiting.pop_front();
        }
        self.waiting.push_back((now + WORTH_SENDING, packet));
        self.flush(now, outside);
    }

    pub(super) fn flush(&mut self, now: Time, outside: &mut Outside<'_>) {
        let Wire::Up { stream, .. } = &mut self.wire else {
            self.waiting.retain(|(until, _)| *until > now);
            return;
        };
        stream.flush(outside);
        while stream.unwritten() < QUEUE_BYTES
            && let Some((until, packet)) = self.waiting.pop_front()
        {
            if until > now {
                let mut frame = Vec::with_capacity(packet.len() + 9);
                put_header(&mut frame, false, packet.len());
                frame.extend_from_slice(&packet);
                stream.queue(frame);
                stream.flush(outside);
            }
        }
    }
}
