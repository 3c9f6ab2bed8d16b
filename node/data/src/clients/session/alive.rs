//! Heartbeats. Clients that send PINGs get an answer even while the node does not read them.
//! Workers get PINGs to check whether they still run, and waiting clients to keep proxies open.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::names::TERM_TOPIC;

use super::Session;
use crate::driver::DrainPhase;
use crate::zmtp::{CloseReason, heartbeat};

/// How often a worker gets a PING. The tasks and requests of a stopped one must go to others within
/// seconds.
const WORKER_PING_EVERY: Duration = Duration::from_millis(2500);

/// How often the host of another client is checked while data wait for it.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// A waiting client gets a PING after this time without data, at the next check. Load balancers
/// close idle connections after half a minute or more.
const IDLE: Duration = Duration::from_secs(4);

/// How often a client that sends PINGs gets a PONG while the node does not read it. The client
/// closes the connection if it receives nothing for its `ZMQ_HEARTBEAT_TIMEOUT`, which the node
/// does not know.
pub(super) const HELD_PONG_EVERY: Duration = Duration::from_millis(100);

/// Longer than the time between two PINGs of `zmesh-client`, and shorter than its patience.
const UPLOAD_PONG_EVERY: Duration = Duration::from_millis(1500);

/// How long the host of a subscriber that blocks publishers may be silent before the subscriber is
/// disconnected. Most network failures are shorter; TCP would wait for a quarter of an hour.
const HOST_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for a host that an endpoint has connected to. The program may be at another by now.
const DIALED_HOST_TIMEOUT: Duration = Duration::from_secs(10);

/// With up to this many requests and tasks, a worker's queue certainly has room for a PING.
const MOST_UNREAD: usize = 500;

impl Session<'_> {
    /// How often [`Session::keep_alive`] must be called.
    pub(super) fn check_every(&self) -> Duration {
        match self.kind.uses_requests() {
            true => WORKER_PING_EVERY,
            false => CHECK_EVERY,
        }
    }

    /// Checks whether the client's host is there, and whether a worker answers.
    pub(super) fn keep_alive(&mut self, reading: bool) -> Result<(), CloseReason> {
        if self.blocks_in_vain() || !self.keeps_dialed_connection() {
            return Err(CloseReason::HostUnreachable);
        }
        if self.idle_since.0 == self.pipe.written() {
            self.pipe.compact();
        }
        if self.arrivals.is_waiting() {
            self.check_arrivals();
        }
        self.check_standstill();
        self.ping_if_idle();
        if !reading || self.half_closed() || !self.is_awaited() || self.may_be_behind() {
            self.pulse.heard();
            return Ok(());
        }
        // A silent worker may be too busy to read the PING. Its host acks it all the same.
        let is_silent = self.driver.read(|core| core.queues().is_silent(self.id));
        if is_silent && self.pipe.silence().is_none() {
            if self.drained && self.pipe.unwritten() == 0 {
                self.ping();
            }
            self.pulse.heard();
            return Ok(());
        }
        if self.pulse.has_stopped() {
            return self.give_up_worker(is_silent);
        }
        // If unread data has arrived, the client is alive, and needs no PING.
        if self.drained {
            self.ping();
        }
        Ok(())
    }

    /// Only clients that wait for the node get such PINGs. If a program has ended after sending, a
    /// PING would make its kernel drop the unsent data.
    fn ping_if_idle(&mut self) {
        let (written, since) = self.idle_since;
        if written != self.pipe.written() {
            self.idle_since = (self.pipe.written(), Instant::now());
            return;
        }
        let waits = match self.kind {
            ClientKind::Subscriber | ClientKind::Puller(_) | ClientKind::Member(_) => true,
            ClientKind::Publisher | ClientKind::Pusher => false,
            _ => self.driver.read(|core| {
                let (id, services) = (self.id, core.services());
                let works = services.serves(id) || core.queues().works(id);
                works || services.asks(id) || !core.router().has_published_all(id)
            }),
        };
        let is_open = !self.half_closed() && !self.pipe.peer_has_ended();
        let is_idle = self.drained && self.pipe.unwritten() == 0 && since.elapsed() >= IDLE;
        if self.answers_pings && waits && is_open && is_idle {
            self.send_heartbeat();
        }
    }

    /// libzmq answers a PING when it reads it, which a busy program can delay until the node has
    /// stopped. The reset then makes libzmq discard the messages behind it. So subscribers and
    /// silent members get a PONG instead, if they show that they are not of an earlier release.
    fn send_heartbeat(&mut self) {
        let needs_no_answer = self.driver.read(|core| {
            let is_member = core.queues().is_silent(self.id) && core.has_notices(self.id);
            is_member || core.router().subscribes(self.id, TERM_TOPIC)
        });
        match &self.pulling {
            Some(pulling) if !pulling.awaits_receipt() => {
                self.pipe.queue(heartbeat::ping(Duration::ZERO).into())
            }
            None if !needs_no_answer || self.sends_pings => {
                // Over TCP, only the answer to an earlier PING gets a stopped node's reset.
                match self.pipe.is_ipc()
                    || self.arrivals.awaits_pong() && self.arrivals.is_waiting()
                {
                    true => self.pipe.queue_spaced(heartbeat::ping(Duration::ZERO)),
                    false => self.pipe.queue(heartbeat::ping(Duration::ZERO).into()),
                }
                self.arrivals.note_ping(self.pipe.sent());
            }
            _ => self.pipe.queue(heartbeat::pong(&[]).into()),
        }
    }

    /// Answers PINGs of a client that the node does not read at the moment.
    pub(super) fn answer_held(&mut self) -> Result<(), CloseReason> {
        // Its requests have no deadline, so it may never be read again.
        let is_requester = matches!(self.kind, ClientKind::Requester { .. });
        if (is_requester || self.responds_at.is_some()) && self.pipe.peer_has_ended() {
            return Err(CloseReason::PeerClosed);
        }
        if !self.sends_pings {
            self.ahead.tick(self.pipe.arrived());
        } else if self.pipe.unwritten() == 0 && !self.half_closed() && !self.pipe.peer_has_ended() {
            self.pipe.queue(Bytes::from(heartbeat::pong(&[])));
        }
        Ok(())
    }

    /// On a slow line, PINGs wait behind the data. A client that numbers them awaits its last PONG
    /// before it exits, so further ones cannot make its kernel drop unsent data.
    pub(super) fn answer_upload(&mut self) {
        if self
            .answered_at
            .is_some_and(|it| it.elapsed() >= UPLOAD_PONG_EVERY)
            && self.pipe.has_room()
            && !self.half_closed()
            && !self.pipe.peer_has_ended()
        {
            self.answered_at = Some(Instant::now());
            self.pipe.queue(Bytes::from(heartbeat::pong(&[])));
        }
    }

    fn ping(&mut self) {
        let written = self.pipe.written();
        let gets_on = std::mem::replace(&mut self.written_by_tick, written) < written;
        if !self.pipe.has_room() {
            // The client does not even read the data before a PING.
            match gets_on {
                true => self.pulse.heard(),
                false => self.pulse.asked(),
            }
        } else if self.answers_pings && !self.pipe.peer_has_ended() {
            self.send_heartbeat();
            self.pulse.asked();
        }
    }

    /// Whether publishers wait for this subscriber although its host is gone.
    fn blocks_in_vain(&self) -> bool {
        self.kind == ClientKind::Subscriber
            && self.pipe.unwritten() > 0
            && self.driver.read(|core| core.router().holds_back(self.id))
            && self.pipe.silence().is_some_and(|it| it >= HOST_TIMEOUT)
    }

    /// Replaces the connection of an endpoint if the program's host is gone. TCP's keepalive only
    /// finds this out while no data waits. Returns whether the old connection stays.
    fn keeps_dialed_connection(&mut self) -> bool {
        let Some(endpoint) = self.endpoint.as_ref().filter(|it| it.connects()) else {
            return true;
        };
        let has_request = self
            .driver
            .read(|core| core.services().in_flight_of(self.id))
            > 0;
        if self
            .pipe
            .silence()
            .is_none_or(|it| it < DIALED_HOST_TIMEOUT)
        {
            let is_replaced = matches!(self.kind, ClientKind::Rep(_)) && self.successor.is_none();
            return has_request || !is_replaced;
        } else if endpoint.config.failover {
            return false;
        }
        // The host may return. Then it sends the reply, or reads the tasks that count as done.
        if has_request {
            self.driver.handle(Input::ClientRetired(self.id));
            self.ask_for_successor();
        }
        has_request || self.kind.pulls()
    }

    /// Whether others depend on the client, because it is a worker or the node is about to stop.
    fn is_awaited(&self) -> bool {
        let (driver, id) = (self.driver, self.id);
        let works = driver.read(|core| {
            core.services().serves(id) || core.queues().works(id) || core.works_for_hub(id)
        });
        self.kind.uses_requests()
            && (works || self.is_stalled || driver.drain_phase() >= DrainPhase::Workers)
    }

    /// Whether a client may have more to read than its queue can take (1000 messages in libzmq), so
    /// that it would not reach a PING. The node cannot know which replies a client has read, but it
    /// knows which requests and tasks a worker has finished.
    fn may_be_behind(&self) -> bool {
        let id = self.id;
        self.driver.read(|core| {
            let (services, queues) = (core.services(), core.queues());
            let work = services.in_flight_of(id) + queues.in_flight_of(id);
            let publishes = !core.router().has_published_all(id);
            services.asks(id) || publishes || work > MOST_UNREAD
        })
    }

    /// A worker has stopped: its tasks and requests go to others, and it gets no more until it
    /// registers again. Its connection stays, because its program may continue.
    fn give_up_worker(&mut self, is_silent: bool) -> Result<(), CloseReason> {
        if self.driver.drain_phase() >= DrainPhase::Workers {
            return Err(CloseReason::HeartbeatTimeout);
        }
        self.pulse.heard();
        if self.kind.only_replies() {
            // Only a PONG is sure to show that it has continued.
            self.set_stalled(self.answers_pings);
            return Ok(());
        } else if self.pipe.unwritten() > 0 {
            // These messages would reach it after others have done the work. A silent worker keeps
            // them, because the end of its connection would lose the written ones.
            return is_silent.then_some(()).ok_or(CloseReason::HeartbeatTimeout);
        }
        let has_notices = self.driver.read(|core| core.has_notices(self.id));
        self.driver.handle(Input::ClientClosed(self.id));
        // Messages for the old client id must not reach the worker when it registers again.
        let info = self.driver.clients.borrow_mut().remove(&self.id);
        self.id = self.driver.next_client();
        if let Some(info) = info {
            if self.driver.should_log("worker stopped") {
                tracing::warn!(peer = %info.peer, "a worker does not answer PINGs: its work goes \
                 to others");
            }
            self.driver.clients.borrow_mut().insert(self.id, info);
        }
        self.enter();
        if has_notices {
            self.driver.input(|core, _| core.continue_notices(self.id));
        }
        Ok(())
    }

    /// A REP or ROUTER socket has stopped, or has sent something.
    pub(super) fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.is_stalled, is_stalled) == is_stalled {
            return;
        }
        self.driver
            .input(|core, now| core.handle_stalled(self.id, is_stalled, now));
        if is_stalled && self.driver.should_log("worker stopped") {
            tracing::warn!(peer = %self.peer, "a worker does not answer PINGs: it gets no more \
                requests until it does");
        }
    }

    /// Registers the client with the core.
    pub(super) fn enter(&self) {
        let clients = self.driver.clients.borrow();
        let rule = clients.get(&self.id).and_then(|it| it.rule.clone());
        drop(clients);
        if rule.is_some() {
            self.driver.handle(Input::ClientAllowed(self.id, rule));
        }
        self.driver
            .handle(Input::ClientOpened(self.id, self.kind.clone()));
    }
}
