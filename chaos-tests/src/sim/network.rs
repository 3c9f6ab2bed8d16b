//! A model of TCP between hosts, with the effects of faulty hosts and paths that programs can
//! observe.
//!
//! A connection has two directions, and each delivers its bytes in order. Each write has a random
//! latency. A lost packet causes a pause until it is resent, after 200 ms and then twice as long
//! each time. Bytes take time according to the bandwidth, and a receiver that does not read lets
//! its window fill up. An interrupted path carries nothing in its direction, not even acks, and
//! reports no error, so programs need their own time-outs. When a process ends, its host closes the
//! connections, and resets them if the peer still writes. A lost host does nothing until it is
//! back.

mod hosts;
mod parts;
mod peers;
mod quiet;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use foldhash::fast::FixedState;

pub use self::hosts::Firewall;
use self::hosts::Interface;
use self::parts::{Conn, EndState, Item};
pub use self::parts::{End, HostId, NetEvent, Path, Service, Status, Traffic};
use super::Time;
use super::agenda::{Agenda, Event};
use super::dice::Dice;
use super::process::ProcessId;

/// Pause before unacked bytes are resent for the first time (RFC 6298, with the value of Linux).
const RETRY: Duration = Duration::from_millis(200);
/// Maximum pause. Each pause is twice as long as the previous one.
const LONGEST_RETRY: Duration = Duration::from_secs(60);
/// Pause before the first packet of a connection is resent (RFC 6298, section 2.1).
const SYN_RETRY: Duration = Duration::from_secs(1);
/// Maximum number of bytes that arrive together.
const SEGMENT_BYTES: usize = 16 << 10;

/// All hosts, paths and connections.
#[derive(Debug)]
pub struct Network {
    hosts: usize,
    paths: Vec<Path>,
    up: Vec<bool>,
    interfaces: Vec<Interface>,
    listeners: BTreeMap<(HostId, Service), ProcessId>,
    conns: Hashed<u64, Conn>,
    opened: u64,
    ready: Hashed<ProcessId, BTreeSet<End>>,
    accepted: Hashed<ProcessId, Vec<(End, Service)>>,
    /// Maximum number of bytes in each direction that the receiver has not read.
    pub window: usize,
    /// Paused processes, with the end of their pause.
    still: Hashed<ProcessId, Time>,
    /// What the processes of all hosts have sent.
    pub traffic: Traffic,
}

/// A map for fast look-up. Its order is arbitrary, so iterations must sort.
type Hashed<K, V> = HashMap<K, V, FixedState>;

impl Network {
    /// A network of this many hosts with equal paths between them.
    pub fn new(hosts: usize, path: &Path, window: usize) -> Self {
        let path_at = |index| match index / hosts == index % hosts {
            true => Path::local(),
            false => path.clone(),
        };
        Self {
            hosts,
            paths: (0..hosts * hosts).map(path_at).collect(),
            up: vec![true; hosts],
            interfaces: vec![Interface::default(); hosts],
            listeners: BTreeMap::new(),
            conns: Hashed::default(),
            opened: 0,
            ready: Hashed::default(),
            accepted: Hashed::default(),
            window,
            still: Hashed::default(),
            traffic: Traffic::default(),
        }
    }

    /// The path from one host to another.
    pub fn path(&mut self, from: HostId, to: HostId) -> &mut Path {
        &mut self.paths[usize::from(from.0) * self.hosts + usize::from(to.0)]
    }

    fn path_between(&self, from: HostId, to: HostId) -> &Path {
        &self.paths[usize::from(from.0) * self.hosts + usize::from(to.0)]
    }

    /// Lets a process accept connections, on a host that is up.
    pub fn listen(&mut self, host: HostId, service: Service, process: ProcessId) {
        self.up[usize::from(host.0)] = true;
        self.listeners.insert((host, service), process);
    }

    /// Opens a connection.
    pub fn connect(
        &mut self,
        process: ProcessId,
        hosts: [HostId; 2],
        service: Service,
        now: Time,
        agenda: &mut Agenda,
    ) -> End {
        self.opened += 1;
        self.traffic.connections += 1;
        let conn = Conn {
            hosts,
            service,
            is_misaddressed: false,
            ends: Default::default(),
        };
        self.conns.insert(self.opened, conn);
        let end = End {
            conn: self.opened,
            side: 0,
        };
        self.end(end).process = Some(process);
        agenda.add(now, Event::Net(NetEvent::Syn(self.opened, 0)));
        end
    }

    /// New connections to a process.
    pub fn take_accepted(&mut self, process: ProcessId) -> Vec<(End, Service)> {
        self.accepted.remove(&process).unwrap_or_default()
    }

    /// Connections of a process whose state changed, or that can be read or written again.
    pub fn take_ready(&mut self, process: ProcessId) -> Vec<End> {
        let ready = self.ready.remove(&process).unwrap_or_default();
        ready.into_iter().collect()
    }

    /// The state of a connection at this end.
    pub fn status(&self, end: End) -> Status {
        let Some(conn) = self.conns.get(&end.conn) else {
            return Status::Reset;
        };
        let state = &conn.ends[usize::from(end.side)];
        match state.closed {
            // As on Linux, bytes that arrived before the end can still be read.
            Some(closed) if state.received.is_empty() => closed,
            Some(_) => Status::Open,
            None if !state.connected => Status::Connecting,
            None if state.finished && state.received.is_empty() => Status::Ended,
            None => Status::Open,
        }
    }

    /// Returns the next received bytes.
    pub fn read(&mut self, end: End, now: Time, agenda: &mut Agenda) -> Option<Bytes> {
        let conn = self.conns.get_mut(&end.conn)?;
        let bytes = conn.ends[usize::from(end.side)].received.pop_front()?;
        let (from, to) = conn.ways(end.side);
        conn.ends[usize::from(1 - end.side)].credit += bytes.len();
        let due = now + self.path(from, to).latency;
        agenda.add(due, Event::Net(NetEvent::Credit(end.conn, 1 - end.side)));
        Some(bytes)
    }

    /// Writes as many bytes as fit, and returns their number. When there is space again,
    /// [`Network::take_ready`] reports this end.
    pub fn write(
        &mut self,
        end: End,
        bytes: &Bytes,
        now: Time,
        agenda: &mut Agenda,
        dice: &mut Dice,
    ) -> usize {
        if self.status(end) != Status::Open {
            return 0;
        }
        let window = self.window;
        let mut written = 0;
        while written < bytes.len() {
            let room = window.saturating_sub(self.end(end).outstanding);
            let length = room.min(bytes.len() - written).min(SEGMENT_BYTES);
            if length == 0 {
                self.end(end).wants_room = true;
                break;
            }
            let part = bytes.slice(written..written + length);
            self.end(end).outstanding += length;
            self.send(end, Item::Data(part), length, now, agenda, dice);
            written += length;
        }
        written
    }

    /// Closes this end. Bytes that it has written still arrive.
    pub fn close(&mut self, end: End, now: Time, agenda: &mut Agenda, dice: &mut Dice) {
        let Some(conn) = self.conns.get_mut(&end.conn) else {
            return;
        };
        let state = &mut conn.ends[usize::from(end.side)];
        if state.process.take().is_some() && state.connected && state.closed.is_none() {
            self.send(end, Item::Fin, 0, now, agenda, dice);
        }
        self.forget_if_over(end.conn);
    }

    /// Discards the bytes that this end has written, and that have not arrived.
    pub fn discard_unsent(&mut self, end: End) {
        if self.conns.contains_key(&end.conn) {
            self.end(end).in_flight.clear();
        }
    }

    /// Resets a connection at both ends.
    pub fn reset(&mut self, conn: u64, now: Time, agenda: &mut Agenda) {
        for side in [0, 1] {
            self.break_off(End { conn, side }, now, agenda);
        }
    }

    /// The hosts at the ends of an open connection.
    pub fn hosts_of(&self, conn: u64) -> [HostId; 2] {
        self.conns[&conn].hosts
    }

    /// All connections that are open at both ends.
    pub fn open_connections(&self) -> Vec<u64> {
        let open = |conn: &Conn| {
            let mut ends = conn.ends.iter();
            ends.all(|end| end.process.is_some() && end.connected && end.closed.is_none())
        };
        let open = self.conns.iter().filter(|(_, conn)| open(conn));
        let mut open: Vec<u64> = open.map(|(id, _)| *id).collect();
        open.sort_unstable();
        open
    }

    /// Closes all connections of a process that has ended. Its host is still up.
    pub fn process_ended(
        &mut self,
        process: ProcessId,
        now: Time,
        agenda: &mut Agenda,
        dice: &mut Dice,
    ) {
        self.forget_process(process);
        for end in self.ends_of(process) {
            self.close(end, now, agenda, dice);
        }
    }

    /// Removes a host and its process, without notifying the peers.
    pub fn host_lost(&mut self, host: HostId, process: ProcessId) {
        self.forget_process(process);
        self.up[usize::from(host.0)] = false;
        for end in self.ends_of(process) {
            let state = self.end(end);
            state.process = None;
            state.in_flight.clear();
            self.forget_if_over(end.conn);
        }
    }

    /// Handles a due event.
    pub fn handle(&mut self, event: NetEvent, now: Time, agenda: &mut Agenda, dice: &mut Dice) {
        match event {
            NetEvent::Syn(conn, attempt) => self.syn(conn, attempt, now, agenda, dice),
            NetEvent::SynAnswer(conn, listens) => self.syn_answer(conn, listens, now, agenda),
            NetEvent::Arrive(conn, side) => self.arrive(conn, side, now, agenda),
            NetEvent::Retry(conn, side) => {
                let sender = self.conns.get_mut(&conn);
                if let Some(conn) = sender {
                    conn.ends[usize::from(1 - side)].retrying = false;
                }
                self.arrive(conn, side, now, agenda);
            }
            NetEvent::Credit(conn, side) => self.credit(conn, side, now, agenda),
            NetEvent::Rst(conn, side) => self.break_off(End { conn, side }, now, agenda),
        }
    }

    fn end(&mut self, end: End) -> &mut EndState {
        let conn = self.conns.get_mut(&end.conn);
        let conn = conn.expect("a connection exists until both ends are closed");
        &mut conn.ends[usize::from(end.side)]
    }

    fn ends_of(&self, process: ProcessId) -> Vec<End> {
        let mut found = Vec::new();
        for (conn, it) in &self.conns {
            for side in [0u8, 1] {
                if it.ends[usize::from(side)].process == Some(process) {
                    found.push(End { conn: *conn, side });
                }
            }
        }
        found.sort_unstable();
        found
    }

    fn forget_process(&mut self, process: ProcessId) {
        self.listeners.retain(|_, listener| *listener != process);
        self.ready.remove(&process);
        self.accepted.remove(&process);
    }

    fn forget_if_over(&mut self, conn: u64) {
        let over = self.conns.get(&conn).is_some_and(|conn| {
            let mut ends = conn.ends.iter();
            ends.all(|end| end.process.is_none() && end.in_flight.is_empty())
        });
        if over {
            self.conns.remove(&conn);
        }
    }

    fn mark_ready(&mut self, end: End, now: Time, agenda: &mut Agenda) {
        let Some(process) = self.end(end).process else {
            return;
        };
        let ready = self.ready.entry(process).or_default();
        if ready.is_empty() {
            agenda.add(now, Event::Wake(process));
        }
        ready.insert(end);
    }

    fn syn(&mut self, id: u64, attempt: u32, now: Time, agenda: &mut Agenda, dice: &mut Dice) {
        let Some(conn) = self.conns.get(&id) else {
            return;
        };
        if conn.ends[0].process.is_none() {
            self.conns.remove(&id);
            return;
        }
        let ([from, to], service) = (conn.hosts, conn.service);
        let there = self.carries(conn, 0) && self.carries(conn, 1) && self.admits_new(from, to);
        let is_open = self.filter(conn).is_none();
        let path = self.path(from, to);
        let lost = dice.chance(path.loss);
        let trip = path.latency + dice.time(Duration::ZERO, path.jitter);
        if !there || lost {
            let later = now + SYN_RETRY * 2u32.saturating_pow(attempt.min(6));
            agenda.add(later, Event::Net(NetEvent::Syn(id, attempt + 1)));
            return;
        }
        let listener = self
            .listeners
            .get(&(to, service))
            .copied()
            .filter(|_| is_open);
        let answered = now + trip + trip;
        agenda.add(
            answered,
            Event::Net(NetEvent::SynAnswer(id, listener.is_some())),
        );
        let Some(process) = listener else { return };
        let end = End { conn: id, side: 1 };
        let state = self.end(end);
        state.process = Some(process);
        state.connected = true;
        self.accepted
            .entry(process)
            .or_default()
            .push((end, service));
        agenda.add(now + trip, Event::Wake(process));
    }

    fn syn_answer(&mut self, conn: u64, listens: bool, now: Time, agenda: &mut Agenda) {
        let Some(state) = self.conns.get_mut(&conn).map(|conn| &mut conn.ends[0]) else {
            return;
        };
        if listens {
            state.connected = true;
        } else {
            state.closed = Some(Status::Refused);
        }
        self.mark_ready(End { conn, side: 0 }, now, agenda);
        self.forget_if_over(conn);
    }

    fn send(
        &mut self,
        end: End,
        item: Item,
        length: usize,
        now: Time,
        agenda: &mut Agenda,
        dice: &mut Dice,
    ) {
        let (from, to) = self.conns[&end.conn].ways(end.side);
        self.traffic.note_write(length as u64);
        let path = self.path(from, to);
        let left = now.max(path.busy_until);
        let left = left + Duration::from_nanos(length as u64 * 1_000_000_000 / path.bandwidth);
        path.busy_until = left;
        let mut due = left + path.latency + dice.time(Duration::ZERO, path.jitter);
        let (loss, mut pause) = (path.loss, RETRY);
        while dice.chance(loss) {
            due += pause;
            pause = (pause * 2).min(LONGEST_RETRY);
        }
        let state = self.end(end);
        state.last_due = state.last_due.max(due);
        let due = state.last_due;
        state.in_flight.push_back((due, item));
        agenda.add(due, Event::Net(NetEvent::Arrive(end.conn, 1 - end.side)));
    }

    fn arrive(&mut self, id: u64, side: u8, now: Time, agenda: &mut Agenda) {
        let Some(conn) = self.conns.get(&id) else {
            return;
        };
        let (from, to) = conn.ways(1 - side);
        let (carried, answered) = (self.carries(conn, 1 - side), self.carries(conn, side));
        let (sender, receiver) = (
            End {
                conn: id,
                side: 1 - side,
            },
            End { conn: id, side },
        );
        let is_narrow = self.path_between(from, to).is_narrow;
        let is_due = |(due, _): &(Time, Item)| *due <= now;
        while self.end(sender).in_flight.front().is_some_and(is_due) {
            let there = self.end(receiver);
            let (gone, closed) = (there.process.is_none(), there.closed.is_some());
            let state = self.end(sender);
            if state.retrying {
                return;
            }
            let is_dropped = is_narrow && state.in_flight[0].1.is_large();
            if !carried || is_dropped || (gone && !answered) {
                state.retrying = true;
                let pause = (RETRY * 2u32.saturating_pow(state.backoff.min(9))).min(LONGEST_RETRY);
                state.backoff += 1;
                agenda.add(now + pause, Event::Net(NetEvent::Retry(id, side)));
                return;
            }
            state.backoff = 0;
            let item = state.in_flight.pop_front().map(|(_, item)| item);
            match item {
                Some(Item::Data(_)) if gone => {
                    let back = now + self.path(to, from).latency;
                    agenda.add(back, Event::Net(NetEvent::Rst(id, 1 - side)));
                }
                _ if closed => {}
                Some(Item::Data(bytes)) => self.end(receiver).received.push_back(bytes),
                Some(Item::Fin) => self.end(receiver).finished = true,
                None => {}
            }
            self.mark_ready(receiver, now, agenda);
        }
        self.forget_if_over(id);
    }

    fn credit(&mut self, id: u64, side: u8, now: Time, agenda: &mut Agenda) {
        let Some(conn) = self.conns.get(&id) else {
            return;
        };
        if conn.is_misaddressed {
            return;
        }
        if !self.carries(conn, 1 - side) {
            agenda.add(now + RETRY, Event::Net(NetEvent::Credit(id, side)));
            return;
        }
        let end = End { conn: id, side };
        let state = self.end(end);
        let credit = std::mem::take(&mut state.credit);
        state.outstanding -= credit;
        if credit > 0 && std::mem::take(&mut state.wants_room) {
            self.mark_ready(end, now, agenda);
        }
    }

    fn break_off(&mut self, end: End, now: Time, agenda: &mut Agenda) {
        if !self.conns.contains_key(&end.conn) {
            return;
        }
        let state = self.end(end);
        state.closed.get_or_insert(Status::Reset);
        state.in_flight.clear();
        self.mark_ready(end, now, agenda);
        self.forget_if_over(end.conn);
    }
}
