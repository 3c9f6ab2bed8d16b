//! A client's ZMTP connection after the handshake: carries messages and subscriptions to and from
//! the core.

mod ahead;
mod alive;
mod arrivals;
mod calling;
mod closing;
mod excess;
mod lifecycle;
mod pulling;
mod reading;
mod receipts;
mod stuck;
mod tasks;

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use zmesh_core::core::{ClientKind, Input, Segment, UPLINK_LIMITS};
use zmesh_core::mesh::ClientId;
use zmesh_core::stats::Amount;

use self::ahead::Ahead;
use self::alive::HELD_PONG_EVERY;
use self::arrivals::Arrivals;
use self::calling::Caller;
use self::closing::Moving;
use self::lifecycle::{report_disconnected, subscription};
use self::pulling::Pulling;
use self::receipts::Receipts;
use self::stuck::Standstill;
use self::tasks::Tasks;
use super::adapter::{Export, Import};
use super::listener::Shaken;
use crate::driver::frame_limits;
use crate::driver::web::WebProtocol;
use crate::driver::{ClientInfo, Driver, EndpointState, Handle, Hold, Taken};
use crate::settings::Endpoint;
use crate::zmtp::frames::FrameLimits;
use crate::zmtp::intake::Scanned;
use crate::zmtp::pipe::Pipe;
use crate::zmtp::stream::Peer;
use crate::zmtp::{CloseReason, heartbeat};

/// How often a client with a large incomplete message is checked for progress.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// How long the response to a POST request can be held back. Such a client sends its next message
/// in a new session, so only this throttles it.
const POST_THROTTLE: Duration = Duration::from_secs(30);

/// How many writes one connection may do before others get their turn.
const WRITES_PER_TURN: usize = 16;

struct Session<'a> {
    driver: &'a Driver,
    id: ClientId,
    peer: Peer,
    endpoint: Option<Rc<EndpointState>>,
    import: Option<Import>,
    export: Option<Export>,
    handle: Rc<Handle>,
    pipe: Pipe,
    limits: FrameLimits,
    scanned: Scanned,
    kind: ClientKind,
    /// Whether it is known to answer PINGs.
    answers_pings: bool,
    /// Whether it sends PINGs itself, and closes the connection if they are not answered.
    sends_pings: bool,
    /// When it got its last PONG, if it numbers its PINGs.
    answered_at: Option<Instant>,
    ahead: Ahead<'a>,
    hold: Hold<'a>,
    /// The written bytes at the last check that found more of them, and its time.
    idle_since: (u64, Instant),
    pulse: heartbeat::Pulse,
    /// Bytes that had been written when the last PING was due.
    written_by_tick: u64,
    /// Whether it is a REP or ROUTER socket that does not answer PINGs.
    is_stalled: bool,
    /// See [`Shaken::successor`].
    successor: Option<oneshot::Sender<()>>,
    /// How many messages a dialed ROUTER socket had sent when it got its last request.
    replies_before: Option<u64>,
    /// Set for a publisher at an endpoint with `failover`.
    contested: Option<String>,
    /// Whether the last read left nothing.
    drained: bool,
    /// Whether its last messages were on many topics with one order.
    is_scattered: bool,
    /// Published messages in the pipe: the position of their end in all bytes so far, their number,
    /// and their bytes.
    unwritten: VecDeque<(u64, u32, usize)>,
    receipts: Receipts,
    /// Whether it has sent its first subscriptions. Before that it gets nothing: with one of them,
    /// it may take a name, and then another node may deliver.
    has_subscribed: bool,
    /// The routing id of its socket, or a unique one.
    identity: Vec<u8>,
    tasks: Tasks,
    /// Whether its PONG shows that the program has the messages before the PING.
    gives_receipts: bool,
    /// Set if it gets only tasks, and gives receipts.
    pulling: Option<Pulling>,
    /// Set for a plain requester.
    caller: Option<Caller>,
    arrivals: Arrivals,
    standstill: Standstill,
    /// Set while the node is stopping: when a publisher that is still connected will be closed.
    close_at: Option<Instant>,
    /// Set while the node is stopping: how many messages a publisher had sent, and until when the
    /// node waits for the rest of the next one.
    last_message: Option<(u64, Option<Instant>)>,
    moving: Moving,
    /// Set for a POST request: until when its response waits while the client is throttled.
    responds_at: Option<Instant>,
}

/// Serves a client until its connection ends. Returns the reason.
pub(super) async fn run(driver: &Driver, shaken: Shaken) -> CloseReason {
    let (remote, peer, endpoint) = (shaken.remote, shaken.peer, shaken.endpoint);
    let config = endpoint.as_ref().map(|it| &it.config);
    tracing::debug!(%peer, socket_type = remote.socket_type, "client connected");
    driver.metrics.connection_opened(&remote.socket_type);
    let (web, rule) = shaken.web.unzip();
    let info = ClientInfo {
        handle: Rc::default(),
        peer,
        endpoint: endpoint.clone(),
        kind: shaken.kind,
        socket_type: remote.socket_type,
        zmtp_minor: remote.minor,
        since: driver.now(),
        web,
        rule: rule.unwrap_or_else(|| driver.guards.borrow().rule_at(remote.key.as_ref(), config)),
        key: remote.key,
        server_key: remote.server_key,
        denied: BTreeMap::new(),
    };
    let pipe = Pipe::lenient(shaken.stream, shaken.cipher, limits_of(driver, &info.kind));
    let mut session = Session::new(driver, &info, pipe, remote.answers_pings);
    session.successor = shaken.successor;
    if !remote.identity.is_empty() {
        session.identity = remote.identity;
    }
    driver.clients.borrow_mut().insert(session.id, info);
    session.enter();
    if shaken.is_lossy {
        driver.handle(Input::ClientLossy(session.id));
    }
    if session.kind == ClientKind::Publisher {
        for prefix in config.map_or(vec![""], Endpoint::program_prefixes) {
            session.pipe.queue(subscription(remote.minor, prefix));
        }
    }
    let connections = endpoint.as_ref().map(|it| &it.connections);
    connections.inspect(|it| it.set(it.get() + 1));
    let reason = match session.serve().await {
        Ok(()) => session.asked_to_close(),
        Err(CloseReason::PeerClosed) if session.half_closed() => CloseReason::Leaving,
        Err(reason) => reason,
    };
    connections.inspect(|it| it.set(it.get() - 1));
    session.give_up_unwritten();
    if reason == CloseReason::PeerClosed {
        session.end_tasks_of_program();
    }
    if reason == CloseReason::Leaving && driver.read(|core| core.services().asks(session.id)) {
        session.report_unanswered();
    }
    // The id has changed if a stopped worker was replaced.
    let id = session.id;
    if session.kind == ClientKind::Subscriber {
        driver.end_subscriptions(id).await;
    }
    driver.clients.borrow_mut().remove(&id);
    driver.handle(Input::ClientClosed(id));
    report_disconnected(driver, peer, reason);
    reason
}

impl<'a> Session<'a> {
    fn new(driver: &'a Driver, info: &ClientInfo, pipe: Pipe, answers_pings: bool) -> Self {
        let (id, endpoint) = (driver.next_client(), info.endpoint.as_ref());
        let gives_receipts = answers_pings && info.web.is_none();
        let is_post = info
            .web
            .as_ref()
            .is_some_and(|it| it.protocol == WebProtocol::Post);
        Self {
            driver,
            id,
            peer: info.peer,
            endpoint: endpoint.cloned(),
            import: endpoint.and_then(|it| Import::of(&it.config)),
            export: endpoint.and_then(|it| Export::of(&it.config)),
            handle: Rc::clone(&info.handle),
            pipe,
            limits: limits_of(driver, &info.kind),
            scanned: Scanned::default(),
            kind: info.kind.clone(),
            answers_pings,
            sends_pings: false,
            answered_at: None,
            ahead: Ahead::new(driver, answers_pings),
            hold: Hold::new(&driver.incomplete, info.rule.is_some()),
            idle_since: (0, Instant::now()),
            pulse: heartbeat::Pulse::default(),
            written_by_tick: 0,
            is_stalled: false,
            successor: None,
            replies_before: None,
            contested: endpoint
                .filter(|_| info.kind == ClientKind::Publisher)
                .and_then(|it| it.config.contested(&driver.me.host)),
            drained: true,
            is_scattered: false,
            unwritten: VecDeque::new(),
            receipts: Receipts::default(),
            has_subscribed: !info.kind.subscribes(),
            identity: format!("{:016x} {}", driver.me.instance.0, id.0).into_bytes(),
            tasks: Tasks::default(),
            gives_receipts,
            pulling: (gives_receipts && info.kind.pulls()).then(Pulling::default),
            caller: info
                .is_caller()
                .then(|| Caller::new(gives_receipts && info.socket_type == "REQ")),
            arrivals: Arrivals::default(),
            standstill: Standstill::default(),
            close_at: None,
            last_message: None,
            moving: Moving::Never,
            responds_at: is_post.then(|| Instant::now() + POST_THROTTLE),
        }
    }

    /// Why the core closed the connection.
    fn asked_to_close(&self) -> CloseReason {
        let refused = self.handle.refused.get();
        refused.unwrap_or(match self.kind.only_replies() {
            true => CloseReason::Leaving,
            false if self.kind == ClientKind::Uplink => CloseReason::HeartbeatTimeout,
            false => CloseReason::SlowSubscriber,
        })
    }

    /// Carries messages. Returns `Ok` if the core closes the connection.
    async fn serve(&mut self) -> Result<(), CloseReason> {
        let mut check = interval(self.check_every());
        let mut held = interval(HELD_PONG_EVERY);
        let mut receipts = interval(receipts::CHECK_EVERY);
        let mut arrival = interval(receipts::ARRIVAL_EVERY);
        let mut progress = interval(PROGRESS_EVERY);
        let (driver, mut writes) = (self.driver, 0);
        loop {
            let is_within_budget = self.may_read();
            self.hold.set_throttled(!is_within_budget);
            self.handle.parting.is_throttled.set(!is_within_budget);
            let fits = self.hold.may_grow()?;
            let may_read = is_within_budget && fits;
            let may_have_more = !self.fill().is_all;
            let is_written = self.write();
            if is_written.is_err() {
                self.read_rest().await?;
            }
            self.review_backlog();
            self.review_calling();
            self.return_tasks()?;
            if is_written? && may_have_more && self.fill().is_any {
                writes += 1;
                if writes % WRITES_PER_TURN == 0 {
                    tokio::task::yield_now().await;
                }
                continue;
            }
            if is_within_budget && self.take_ahead()? {
                tokio::task::yield_now().await;
                continue;
            }
            self.half_close(may_read)?;
            // A Unix socket that refuses writes has nothing to read but its end.
            let may_read = may_read && (self.half_closed() || !self.has_last_reply());
            let (handle, closing_at) = (Rc::clone(&self.handle), self.closing_deadline());
            let reads_ahead = !may_read && fits && self.ahead.is_reading();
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
                () = driver.incomplete.freed.notified(), if self.hold.is_waiting() => {}
                _ = progress.tick(), if self.hold.is_large() => self.hold.check(may_read)?,
                _ = check.tick() => self.keep_alive(may_read)?,
                _ = held.tick(), if !may_read => self.answer_held()?,
                _ = receipts.tick(), if self.awaits_acks() => self.check_receipts(),
                _ = arrival.tick(), if self.is_arriving() => self.check_arrival(),
                () = until(closing_at) => {}
            }
            if self.handle.closing.get() && !self.is_finishing() {
                return Ok(());
            }
        }
    }

    /// Whether the client is within its budgets for published messages and requests.
    fn may_read(&self) -> bool {
        let need = self.ahead.next_bytes().or(self.hold.need());
        let need = need.filter(|_| self.kind == ClientKind::Publisher);
        self.has_turn()
            && self.driver.ask(|core| {
                core.may_read(self.id) && need.is_none_or(|it| core.router().has_room_for(it))
            })
    }

    /// Writes once. Returns whether everything is written.
    fn write(&mut self) -> Result<bool, CloseReason> {
        let (all, mut has_new_span) = (self.pipe.write()?, false);
        let mut left = self.handle.unwritten.get();
        while let Some((end, messages, bytes)) = self.unwritten.front().copied()
            && end <= self.pipe.written()
        {
            self.unwritten.pop_front();
            left.messages -= u64::from(messages);
            left.bytes -= bytes as u64;
            self.receipts.push(self.pipe.sent(), || self.driver.now());
            has_new_span |= self.arrivals.push(self.pipe.sent(), messages.into());
        }
        self.handle.unwritten.set(left);
        if has_new_span {
            self.check_arrivals_if_due();
        }
        self.end_written_tasks();
        self.ask_after_write();
        Ok(all)
    }

    /// The client has disconnected. Unwritten messages no longer count as delivered.
    fn give_up_unwritten(&mut self) {
        let Amount { messages, bytes } = self.handle.unwritten.take();
        let bytes = bytes as usize;
        self.driver.handle(Input::Unwritten { messages, bytes });
    }

    /// Moves messages from the core to the socket's queue.
    fn fill(&mut self) -> Taken {
        let mut taken = Taken::default();
        let is_early = self.responds_at.is_some_and(|at| Instant::now() < at);
        if !self.has_subscribed || is_early && !self.may_read() {
            return taken;
        } else if self.pulling.is_some() {
            return self.fill_window();
        }
        let Self {
            driver,
            id,
            pipe,
            export,
            ..
        } = self;
        let woken = driver.woken_clients.get();
        driver.input(|core, now| {
            // Tasks in the pipe cannot be recalled from a silent worker.
            while pipe.has_room()
                && (self.tasks.unwritten.is_empty() || !core.queues().is_silent(*id))
            {
                let segment = core.take_segment(*id, now);
                taken.is_all = segment.is_none();
                let Some(segment) = segment else { break };
                let bytes = segment.bytes().len();
                match export {
                    Some(export) => export.translate(segment.bytes(), |it| pipe.queue(it)),
                    None => pipe.queue(segment.bytes().clone()),
                }
                let end = pipe.written() + pipe.unwritten() as u64;
                match segment {
                    Segment::Published(segment) => {
                        self.unwritten.push_back((end, segment.messages, bytes));
                        let mut left = self.handle.unwritten.get();
                        left.add(segment.messages.into(), bytes);
                        self.handle.unwritten.set(left);
                    }
                    Segment::Replies(_) => {}
                    Segment::Tasks(_) => self.tasks.unwritten.push_back((end, bytes)),
                }
                taken.is_any = true;
            }
        });
        // The outputs can have queued more, which a half-close must not cut off.
        taken.is_all &= self.driver.woken_clients.get() == woken;
        if taken.is_any && matches!(self.kind, ClientKind::DialedRouter { .. }) {
            self.replies_before = Some(self.handle.received_messages.get());
            self.ask_for_successor();
        } else if taken.is_any && self.caller.is_some() {
            self.note_replies(taken.is_all);
        }
        taken
    }
}

fn limits_of(driver: &Driver, kind: &ClientKind) -> FrameLimits {
    match kind {
        ClientKind::Uplink => UPLINK_LIMITS,
        _ => frame_limits(&driver.limits),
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
