//! A client's connection after its handshake: what the client has received, whether it still runs,
//! and when a drain disconnects it.
//!
//! Whenever the driver wakes, it queues what [`Connection::poll_write`] returns, writes, and passes
//! [`Input::Written`]. When it can write no more, it passes [`Input::Flushed`]. Then it waits for
//! the socket, the core or the deadline. It drains the outputs after each input.

mod arrivals;
mod backlog;
mod calling;
mod closing;
mod context;
mod delivery;
mod draining;
mod early_ends;
mod facts;
mod heartbeats;
mod hosts;
mod pulling;
mod receipts;
mod sending;
mod start;
mod stuck;
mod tasks;
mod timers;
mod unwritten;

use bytes::Bytes;

use self::calling::Caller;
use self::closing::Closing;
use self::context::{Client, Context};
use self::delivery::Delivery;
pub use self::draining::{DrainPhase, Draining};
pub use self::early_ends::EarlyEnds;
pub use self::facts::{
    Acks, Entrance, Facts, Filter, Host, Interest, Opening, Profile, Route, Socket,
};
use self::heartbeats::Heartbeats;
use self::hosts::HostCheck;
use crate::core::{self, Core};
use crate::mesh::{ClientId, Time};
use crate::stats::Amount;

/// An event on a client's connection.
#[derive(Clone, Copy, Debug)]
pub enum Input {
    /// The driver has queued messages, and has not written them yet.
    Filled,
    /// The driver has written as much as the socket takes.
    Written,
    /// The socket is full, or the core has no more messages.
    Flushed,
    /// Bytes of the client have arrived.
    Heard,
    /// The core has got all that the driver has read.
    Received {
        /// Whether there were messages, and not only ZMTP commands.
        has_messages: bool,
    },
    /// The client has sent a PING.
    Ping,
    /// The client has answered PINGs.
    Pongs {
        /// The number of PONGs.
        count: usize,
        /// The highest number that any of them repeats.
        number: Option<u64>,
    },
    /// The client subscribes.
    Subscribed {
        /// Whether the subscription gives the client a name for failover.
        is_name: bool,
    },
    /// A publisher has said that its program gets notices over another connection.
    GetsNotices,
    /// The deadline has come.
    Timeout,
    /// The connection has ended.
    Closed {
        /// Whether the client has ended it, without being asked to.
        is_by_client: bool,
    },
}

/// What the driver must do, in this order.
#[derive(Debug)]
pub enum Output {
    /// Pass this input to the core.
    Core(core::Input<'static>),
    /// Queue these bytes.
    Send(Bytes),
    /// Hold the last short TCP segment back, so that it carries the end of the connection.
    Cork,
    /// Write neither the last queued byte, nor what is queued later.
    HoldLastByte,
    /// Write the bytes that [`Output::HoldLastByte`] has held back.
    ReleaseLastByte,
    /// Let all further writes of the client fail.
    RefuseWrites,
    /// Let the system hold only so many bytes that the client's host has not acked.
    LimitUnacked(usize),
    /// Free the buffers behind the queued bytes, because the client has not read for a while.
    Compact,
    /// Call [`Core::handle_stalled`].
    Stalled(bool),
    /// A worker has stopped. Close it in the core, open it with a new id, and call
    /// [`Connection::set_client`]. Messages for the old id must not reach it when it continues.
    Renumber,
    /// Let the endpoint dial its next connection while this one stays.
    DialAgain,
    /// A program has taken from the backlog of this queue or group, and has ended soon after its
    /// start. Call [`EarlyEnds::note`].
    EndedEarly(Bytes),
    /// A plain requester gets its last reply. Call [`Draining::note_dismissed`].
    Dismissed(Entrance),
    /// End the node's side of the connection, and keep reading.
    HalfClose,
    /// Close the connection.
    Close(Reason),
}

/// Why the node closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The node or the endpoint stops.
    Leaving,
    /// The client answers no PINGs.
    HeartbeatTimeout,
    /// The client's host acks nothing.
    HostUnreachable,
}

/// The next bytes for a client.
#[derive(Debug)]
pub enum Write {
    /// Queue these messages, and call [`Connection::note_queued`].
    Messages(Bytes),
    /// Queue these ZMTP commands.
    Commands(Bytes),
    /// The socket or the client has no room for more.
    Blocked,
    /// The core has no more, and names the client in an output when it has.
    Empty,
}

/// The node's end of a client's connection. [`Draining::open`] creates it.
#[derive(Debug)]
pub struct Connection {
    client: Client,
    delivery: Delivery,
    heartbeats: Heartbeats,
    host: HostCheck,
    /// Set for a plain requester.
    caller: Option<Caller>,
    closing: Closing,
    /// When the last [`Input::Timeout`] came.
    woken_at: Time,
}

impl Connection {
    fn new(id: ClientId, profile: Profile, now: Time) -> Self {
        Self {
            delivery: Delivery::new(&profile, now),
            heartbeats: Heartbeats::new(&profile.kind, now),
            host: HostCheck::default(),
            caller: profile.is_caller().then(Caller::default),
            closing: Closing::default(),
            client: Client::new(id, profile),
            woken_at: now,
        }
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input, facts: Facts<'_>) {
        let context = &mut Context::new(&mut self.client, facts);
        let delivery = &mut self.delivery;
        let caller = self.caller.as_mut();
        match input {
            Input::Filled => {
                if let Some(caller) = caller {
                    caller.handle_replies(context);
                }
            }
            Input::Written => delivery.handle_written(context),
            Input::Flushed => {
                delivery.review_drain(context);
                if let Some(caller) = caller {
                    caller.review(context);
                }
                self.closing.review(context, delivery, self.caller.as_ref());
            }
            Input::Heard => self.heartbeats.note_heard(),
            Input::Received { has_messages } => {
                if has_messages && let Some(caller) = caller {
                    caller.note_request(context.now);
                }
                self.heartbeats.set_stalled(context, false);
            }
            Input::Ping => context.client.sends_pings = true,
            Input::Pongs { count, number } => delivery.handle_pongs(context, count, number),
            Input::Subscribed { is_name } => delivery.handle_subscribed(context, is_name),
            Input::GetsNotices => self.closing.expect_move(),
            Input::Timeout => {
                self.woken_at = context.now;
                if self.heartbeats.take_due(context.now) {
                    self.host.check(context);
                    delivery.check_progress(context);
                    self.heartbeats.check(context, delivery);
                }
                delivery.handle_timeout(context);
            }
            Input::Closed { is_by_client } => delivery.handle_closed(context, is_by_client),
        }
    }

    /// Takes the next bytes for the client from the core.
    pub fn poll_write(
        &mut self,
        core: &mut Core,
        socket: Socket,
        filter: Filter,
        now: Time,
    ) -> Write {
        self.delivery
            .poll_write(core, &self.client, socket, filter, now)
    }

    /// The last [`Write::Messages`] end at this position of all queued bytes. An endpoint can have
    /// shortened them.
    pub fn note_queued(&mut self, end: u64) {
        self.delivery.note_queued(end);
    }

    /// The next output, oldest first.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.client.outputs.pop_front()
    }

    /// When [`Input::Timeout`] is due.
    pub fn next_deadline(&self) -> Time {
        let limits = [
            self.closing.deadline(),
            self.caller.as_ref().and_then(Caller::deadline),
        ];
        let limits = limits.into_iter().chain(self.delivery.deadlines());
        // A wait can outlast its limit, if the connection also waits for something else.
        let limits = limits.flatten().filter(|at| *at > self.woken_at);
        let checks = self.delivery.next_check(&self.client);
        limits.fold(checks.min(self.heartbeats.next_check()), Time::min)
    }

    /// Completes [`Output::Renumber`].
    pub fn set_client(&mut self, id: ClientId) {
        self.client.id = id;
    }

    /// Whether the driver may read. A socket that refuses writes has nothing to read but its end.
    pub fn may_read(&self) -> bool {
        self.is_half_closed() || !self.caller.as_ref().is_some_and(Caller::has_last_reply)
    }

    /// Whether a durable subscriber may still renew its former prefixes.
    pub fn is_renewing(&self, now: Time) -> bool {
        self.delivery.is_renewing(now)
    }

    /// Whether the node's side of the connection has ended.
    pub fn is_half_closed(&self) -> bool {
        self.client.is_half_closed()
    }

    /// Whether the client is a plain requester that can get no further reply.
    pub fn is_dismissed_caller(&self) -> bool {
        self.is_half_closed() && self.caller.is_some()
    }

    /// When a plain requester made its open request, unless that is already its last one.
    fn open_call(&self, core: &Core) -> Option<Time> {
        let asked_at = self.caller.as_ref()?.asked_at()?;
        core.services().asks(self.client.id).then_some(asked_at)
    }

    /// Whether the client sends PINGs, and closes the connection if they are not answered.
    pub fn sends_pings(&self) -> bool {
        self.client.sends_pings
    }

    /// The published messages that have left the core, and are not written yet.
    pub fn unwritten(&self) -> Amount {
        self.delivery.unwritten()
    }

    /// How many published messages were written, and are not known to have arrived.
    pub fn unconfirmed(&self) -> u64 {
        self.delivery.unconfirmed()
    }

    /// Whether the client lacks messages that waited for it when the drain began.
    pub fn is_behind(&self) -> bool {
        self.delivery.is_behind()
    }

    /// Whether the node's side has ended, and the client's last data are still on their way.
    pub fn awaits_last_data(&self) -> bool {
        self.is_half_closed() && !self.client.kind().only_sends() && !self.delivery.has_arrived()
    }

    /// Whether it is a publisher or pusher that the node does not read at the moment.
    pub fn is_throttled_sender(&self) -> bool {
        self.client.kind().only_sends() && self.client.is_throttled
    }

    /// Since when a subscriber has read none of its messages, if that is long ago.
    pub fn stuck_since(&self) -> Option<Time> {
        self.delivery.stuck_since()
    }
}
