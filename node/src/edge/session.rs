//! A client's ZMTP connection after the handshake: carries messages and subscriptions to and from
//! the core.

mod ahead;
mod alive;
mod excess;
mod lifecycle;
mod receipts;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use self::ahead::Ahead;
use self::alive::{Absent, HELD_PONG_EVERY};
use self::lifecycle::{report_disconnected, subscribe_all};
use self::receipts::Receipts;
use super::request::Request;
use super::socket_types::{Port, kind};
use crate::close::CloseReason;
use crate::core::{ClientKind, ClientMessages, Input, Segment};
use crate::forward::{Amount, ClientId, SubscribeError, is_name};
use crate::hub::{ClientInfo, DrainPhase, Handle, Hub, ReadTurn, frame_limits};
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::frames::{FrameError, FrameLimits};
use crate::zmtp::handshake::Remote;
use crate::zmtp::heartbeat;
use crate::zmtp::intake::{Read, Scanned};
use crate::zmtp::pipe::Pipe;

/// How long a publisher may continue to send after the node has half-closed the connection. ZeroMQ
/// closes its side at once.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How many writes one connection may do before others get their turn.
const WRITES_PER_TURN: usize = 16;

struct Session<'a> {
    hub: &'a Hub,
    id: ClientId,
    handle: Rc<Handle>,
    pipe: Pipe,
    limits: FrameLimits,
    scanned: Scanned,
    kind: ClientKind,
    /// Whether it is known to answer PINGs.
    answers_pings: bool,
    /// Whether it sends PINGs itself, and closes the connection if they are not answered.
    sends_pings: bool,
    ahead: Ahead<'a>,
    pulse: heartbeat::Pulse,
    /// Bytes that had been written when the last PING was due.
    written_by_tick: u64,
    absent: Option<Absent>,
    /// Whether the last read left nothing.
    drained: bool,
    /// Published messages in the pipe: the position of their end in all bytes so far, their number,
    /// and their bytes.
    unwritten: VecDeque<(u64, u32, usize)>,
    receipts: Receipts,
    /// Whether it has sent its first subscriptions. Before that it gets nothing: with one of them,
    /// it may take a name, and then another node may deliver.
    has_subscribed: bool,
    /// The routing id of its socket, or a unique one.
    identity: Vec<u8>,
    /// Tasks in the pipe: the position of their end in all bytes so far, and how many of their
    /// bytes are not written yet.
    tasks: VecDeque<(u64, usize)>,
    /// Set while the node is stopping: when a publisher that is still connected will be closed.
    close_at: Option<Instant>,
}

/// Serves a client until its connection ends. Returns the reason.
pub(super) async fn run(
    hub: &Hub,
    (stream, cipher): (TcpStream, Option<Cipher>),
    peer: SocketAddr,
    remote: Remote,
    port: Port,
) -> CloseReason {
    let id = hub.next_client();
    let handle = Rc::new(Handle::default());
    let kind = kind(&remote.socket_type, port);
    tracing::debug!(%peer, socket_type = remote.socket_type, "client connected");
    hub.metrics.connection_opened(&remote.socket_type);
    let mut session = Session {
        hub,
        id,
        handle: Rc::clone(&handle),
        pipe: Pipe::lenient(stream, cipher, frame_limits(&hub.limits)),
        limits: frame_limits(&hub.limits),
        scanned: Scanned::default(),
        kind: kind.clone(),
        answers_pings: remote.answers_pings,
        sends_pings: false,
        ahead: Ahead::new(hub, remote.answers_pings),
        pulse: heartbeat::Pulse::default(),
        written_by_tick: 0,
        absent: None,
        drained: true,
        unwritten: VecDeque::new(),
        receipts: Receipts::default(),
        has_subscribed: kind != ClientKind::Subscriber,
        identity: match remote.identity.is_empty() {
            true => format!("{:016x} {}", hub.me.instance.0, id.0).into_bytes(),
            false => remote.identity,
        },
        tasks: VecDeque::new(),
        close_at: None,
    };
    let info = ClientInfo {
        handle,
        peer,
        socket_type: remote.socket_type,
        kind,
        zmtp_minor: remote.minor,
        since: hub.now(),
        rule: hub.guards.borrow().rule(remote.key.as_ref()),
        key: remote.key,
        server_key: remote.server_key,
        denied: BTreeMap::new(),
    };
    hub.clients.borrow_mut().insert(id, info);
    session.enter();
    if session.kind == ClientKind::Publisher {
        session.pipe.queue(subscribe_all(remote.minor));
    }
    let reason = match session.serve().await {
        Ok(()) => session.asked_to_close(),
        Err(CloseReason::PeerClosed) if session.half_closed() => CloseReason::Leaving,
        Err(reason) => reason,
    };
    session.give_up_unwritten();
    // The id has changed if a stopped worker was replaced.
    let id = session.id;
    hub.clients.borrow_mut().remove(&id);
    hub.handle(Input::ClientClosed(id));
    report_disconnected(hub, peer, reason);
    reason
}

impl Session<'_> {
    /// Why the core closed the connection.
    fn asked_to_close(&self) -> CloseReason {
        let refused = self.handle.refused.get();
        refused.unwrap_or(CloseReason::SlowSubscriber)
    }

    /// Carries messages. Returns `Ok` if the core closes the connection.
    async fn serve(&mut self) -> Result<(), CloseReason> {
        let mut check = interval(self.check_every());
        let mut held = interval(HELD_PONG_EVERY);
        let mut receipts = interval(receipts::CHECK_EVERY);
        let mut arrival = interval(receipts::ARRIVAL_EVERY);
        let mut writes = 0;
        loop {
            let may_read = self.may_read();
            self.fill();
            if self.write()? && self.fill() {
                writes += 1;
                if writes % WRITES_PER_TURN == 0 {
                    tokio::task::yield_now().await;
                }
                continue;
            }
            if may_read && self.take_ahead()? {
                tokio::task::yield_now().await;
                continue;
            }
            self.half_close(may_read)?;
            let handle = Rc::clone(&self.handle);
            let reads_ahead = !may_read && self.ahead.is_reading();
            tokio::select! {
                ready = self.pipe.ready(may_read || reads_ahead) => {
                    let ready = ready?;
                    if ready.is_readable() || ready.is_read_closed() {
                        match (may_read, reads_ahead) {
                            (true, _) => self.read().await?,
                            (false, true) => self.read_ahead()?,
                            (false, false) => {}
                        }
                    }
                }
                () = handle.wake.notified() => {}
                _ = check.tick() => self.keep_alive(may_read)?,
                _ = held.tick(), if !may_read => self.answer_held(),
                _ = receipts.tick(), if self.receipts.is_waiting() => self.check_receipts(),
                _ = arrival.tick(), if self.is_arriving() => self.check_arrival(),
                () = until(self.close_at) => {}
            }
            if self.handle.closing.get() {
                return Ok(());
            }
        }
    }

    /// Whether the client is within its budgets for published messages and requests.
    fn may_read(&self) -> bool {
        self.hub.ask(|core| core.may_read(self.id))
    }

    /// If the node is stopping, half-closes the connection once there are no more messages for this
    /// client. ZeroMQ then closes the other side after all its buffered data. So the node receives
    /// everything that a publisher has sent, and a subscriber reads everything. Call this only if
    /// no messages wait in the core, or the pipe is full.
    fn half_close(&mut self, may_read: bool) -> Result<(), CloseReason> {
        let phase = self.hub.drain_phase.get();
        let is_publisher = self.kind.only_sends();
        let stays = phase == DrainPhase::Running || !is_publisher && phase == DrainPhase::Leaving;
        if stays || !self.hub.read(|core| core.is_idle(self.id)) {
            return Ok(());
        }
        if self.pipe.unwritten() == 0 && !self.half_closed() {
            self.pipe.end();
            self.handle.half_closed.set(Some(self.hub.now()));
        }
        if !is_publisher {
            return Ok(());
        }
        let now = Instant::now();
        match self.close_at {
            Some(until) if may_read && now >= until => Err(CloseReason::Leaving),
            Some(_) if may_read => Ok(()),
            // The time starts when the publisher is read.
            _ => {
                self.close_at = Some(now + HALF_CLOSE_TIMEOUT);
                Ok(())
            }
        }
    }

    /// Whether this side of the connection has ended.
    fn half_closed(&self) -> bool {
        self.handle.half_closed.get().is_some()
    }

    /// Writes once. Returns whether everything is written.
    fn write(&mut self) -> Result<bool, CloseReason> {
        let all = self.pipe.write()?;
        let mut left = self.handle.unwritten.get();
        while let Some((end, messages, bytes)) = self.unwritten.front().copied()
            && end <= self.pipe.written()
        {
            self.unwritten.pop_front();
            left.messages -= u64::from(messages);
            left.bytes -= bytes as u64;
            self.receipts.push(self.pipe.sent());
        }
        self.handle.unwritten.set(left);
        self.end_written_tasks();
        Ok(all)
    }

    /// Reports written bytes of tasks, because a silent worker's task is done when it is written.
    fn end_written_tasks(&mut self) {
        let (mut written, so_far) = (0, self.pipe.written());
        // Parts of tasks are reported, too, because a large one takes time.
        while let Some((end, left)) = self.tasks.front_mut() {
            let still = (*left).min(end.saturating_sub(so_far) as usize);
            written += *left - still;
            *left = still;
            if still > 0 {
                break;
            }
            self.tasks.pop_front();
        }
        if written > 0 {
            self.hub.handle(Input::TasksWritten(self.id, written));
        }
    }

    /// The client has disconnected. Unwritten messages no longer count as delivered.
    fn give_up_unwritten(&mut self) {
        let Amount { messages, bytes } = self.handle.unwritten.take();
        let bytes = bytes as usize;
        self.hub.handle(Input::Unwritten { messages, bytes });
    }

    /// Moves messages from the core to the socket's queue. Returns whether there were any.
    fn fill(&mut self) -> bool {
        let mut any = false;
        if !self.has_subscribed {
            return any;
        }
        let Self { hub, id, pipe, .. } = self;
        hub.input(|core, now| {
            while pipe.has_room()
                && let Some(segment) = core.take_segment(*id, now)
            {
                let bytes = segment.bytes().len();
                pipe.queue(segment.bytes().clone());
                let end = pipe.written() + pipe.unwritten() as u64;
                match segment {
                    Segment::Published(segment) => {
                        self.unwritten.push_back((end, segment.messages, bytes));
                        let mut left = self.handle.unwritten.get();
                        left.add(segment.messages.into(), bytes);
                        self.handle.unwritten.set(left);
                    }
                    Segment::Replies(_) => {}
                    Segment::Tasks(_) => self.tasks.push_back((end, bytes)),
                }
                any = true;
            }
        });
        any
    }

    async fn read(&mut self) -> Result<(), CloseReason> {
        let mut turn = ReadTurn::begin(self.hub);
        loop {
            if !self.may_read() {
                return Ok(());
            }
            let read = self.pipe.read(&mut self.hub.arena.borrow_mut())?;
            self.drained = matches!(read, Read::Blocked);
            match read {
                Read::Blocked => return Ok(()),
                Read::Closed => return Err(CloseReason::PeerClosed),
                Read::More => self.pulse.heard(),
                Read::Data(data) => {
                    self.pulse.heard();
                    self.scan(data)?;
                    let scanned = std::mem::take(&mut self.scanned);
                    self.take(scanned)?;
                }
            }
            if self.pipe.is_drained() {
                (self.drained, self.has_subscribed) = (true, true);
                return Ok(());
            }
            if !turn.continues(self.hub) {
                tokio::task::yield_now().await;
                return Ok(());
            }
        }
    }

    /// Finds the messages in the received data, and executes ZMTP commands.
    fn scan(&mut self, data: BytesMut) -> Result<(), CloseReason> {
        let mut requests = Vec::new();
        let Self {
            pipe,
            scanned,
            limits,
            ..
        } = self;
        pipe.scan::<FrameError>(data, *limits, scanned, |body| {
            requests.extend(Request::of_command(body));
            ControlFlow::Continue(())
        })?;
        for request in requests {
            self.handle_request(request)?;
        }
        Ok(())
    }

    fn take(&mut self, scanned: Scanned) -> Result<(), CloseReason> {
        let (spans, chunk) = (scanned.spans, scanned.chunk);
        if self.return_absent(!spans.is_empty() || !scanned.excess.is_empty()) {
            self.scanned.spans = spans;
            return Ok(());
        }
        let received = &self.handle.received_messages;
        received.set(received.get() + spans.len() as u64);
        if self.kind == ClientKind::Subscriber {
            for span in &spans {
                for request in Request::of_message(&chunk, span) {
                    self.handle_request(request)?;
                }
            }
        } else if !spans.is_empty() {
            let messages = ClientMessages {
                identity: &self.identity,
                chunk: &chunk,
                spans: &spans,
            };
            self.hub.handle(Input::ClientSent(self.id, messages));
        }
        for excess in &scanned.excess {
            self.refuse_excess(excess);
        }
        // The list of positions is reused; the bytes are not kept.
        self.scanned.spans = spans;
        Ok(())
    }

    fn handle_request(&mut self, request: Request) -> Result<(), CloseReason> {
        match request {
            Request::Subscribe(prefix) => self.subscribe(&prefix)?,
            Request::Cancel(prefix) => {
                self.hub.handle(Input::Unsubscribe(self.id, &prefix));
            }
            Request::Ping(data) => {
                self.sends_pings = true;
                self.ahead.end();
                // A client that does not read its PONGs gets no more of them.
                if self.pipe.has_room() && !self.half_closed() && !self.pipe.peer_has_ended() {
                    self.pipe.queue(Bytes::from(heartbeat::pong(&data)));
                }
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, prefix: &[u8]) -> Result<(), SubscribeError> {
        if is_name(prefix) {
            self.receipts.begin();
        }
        self.hub
            .input(|core, now| core.subscribe(self.id, prefix, now))
    }
}

/// Creates a timer that does not catch up on missed ticks.
fn interval(every: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + every, every);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Waits until this time, or for ever.
async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
