//! A link after the handshake, on either side: carries messages to and from the core.

mod hello;
mod keep_alive;

use std::future::pending;
use std::ops::ControlFlow;
use std::pin::pin;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use tokio::net::TcpStream;
use tokio::time::Instant;
use zmesh_core::core::{Core, Input, Turn, Urgency};
use zmesh_core::dialing::Rest;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::stats::Amount;
use zmesh_core::wire::{self, Carried};

use super::compressor::{Compressor, Filled};
use super::error::LinkError;
use super::pieces::{PIECE_BYTES, Packer, Unpacker, block_of};
use super::pings::Pings;
use super::timing::REPLY_DELAY;
use crate::auth::Secured;
use crate::driver::{Driver, Handle, ReadTurn, Side, Taken, after_woken_tasks};
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::frames::{FrameError, FrameLimits, Span, command_parts};
use crate::zmtp::heartbeat;
use crate::zmtp::intake::{Read, Scanned};
use crate::zmtp::pipe::Pipe;
use crate::zmtp::tls::Records;

/// After this many received bytes, an ack is sent at once.
const REPLY_BYTES: usize = 128 << 10;

/// How many writes one link may do before others get their turn.
const WRITES_PER_TURN: usize = 16;

/// Limits for messages before the peer's hello was checked.
const HELLO_LIMITS: FrameLimits = FrameLimits {
    message_bytes: 4 << 10,
    frames: 2,
};

/// A link between this node and a peer.
pub(super) struct Link<'a> {
    driver: &'a Driver,
    pipe: Pipe,
    limits: FrameLimits,
    scanned: Scanned,
    received_at: Instant,
    /// Bytes received since the last reply.
    unreplied: usize,
    replied_at: Instant,
    pings: Pings,
    /// `None` until the link carries messages.
    rest: Option<Rest>,
    /// Set if this node has dialed.
    compressor: Option<Compressor>,
    unpacker: Unpacker,
    /// The size of the connection's largest packet, or 0 if the peer has dialed.
    packet_bytes: usize,
}

impl<'a> Link<'a> {
    pub(super) fn new(driver: &'a Driver, stream: TcpStream, cipher: Option<Cipher>) -> Self {
        Self::from_pipe(driver, Pipe::new(stream, cipher, HELLO_LIMITS))
    }

    pub(super) fn over_tls(driver: &'a Driver, secured: Secured<TcpStream>) -> Self {
        let records = Records::new(secured.connection);
        Self::from_pipe(driver, Pipe::over_tls(secured.stream, records))
    }

    fn from_pipe(driver: &'a Driver, pipe: Pipe) -> Self {
        Self {
            driver,
            pipe,
            limits: HELLO_LIMITS,
            scanned: Scanned::default(),
            received_at: Instant::now(),
            unreplied: 0,
            replied_at: Instant::now(),
            pings: Pings::default(),
            rest: None,
            compressor: None,
            unpacker: Unpacker::default(),
            packet_bytes: 0,
        }
    }

    pub(super) fn allow_compression(&mut self, peer: Instance) {
        self.compressor = Some(Compressor::new(peer));
    }

    /// Carries messages until the link ends.
    pub(super) async fn run(
        &mut self,
        peer: Instance,
        side: Side,
        handle: &Rc<Handle>,
    ) -> LinkError {
        match self.exchange_messages(peer, side, handle).await {
            Ok(never) => never,
            Err(error) => error,
        }
    }

    /// Reads and writes until the link ends. Both `Ok` and `Err` hold the reason for the end.
    async fn exchange_messages(
        &mut self,
        peer: Instance,
        side: Side,
        handle: &Rc<Handle>,
    ) -> Result<LinkError, LinkError> {
        self.rest = Some(Rest::new(peer, side));
        // Pass on the messages that arrived together with the hello.
        self.hand_over(peer, side)?;
        self.keep_alive(peer, side)?;

        let mut reply = pin!(tokio::time::sleep(REPLY_DELAY));
        let mut reply_waits = false;
        let mut writes = 0;
        loop {
            if handle.is_ping_due.take() {
                self.keep_alive(peer, side)?;
            }

            let urgency = self.urgency(peer, side);
            let fill = urgency == Urgency::Now;
            if urgency == Urgency::Soon && !reply_waits {
                reply.as_mut().reset(self.replied_at + REPLY_DELAY);
            }
            reply_waits = urgency == Urgency::Soon;

            let may_have_more = fill && !self.fill_write_queue(peer, side).is_exhausted;
            let is_written = self.write(peer, side)?;
            if is_written && may_have_more && self.fill_write_queue(peer, side).has_messages {
                writes += 1;
                if writes % WRITES_PER_TURN == 0 {
                    tokio::task::yield_now().await;
                }
                continue;
            }

            tokio::select! {
                ready = self.pipe.ready(true) => {
                    let ready = ready?;
                    // Messages on a replaced link are older than the start of the new one, so they
                    // are ignored.
                    let replaced = handle.closing.get();
                    if !replaced && (ready.is_readable() || ready.is_read_closed()) {
                        self.read(peer, side, handle).await?;
                    }
                }
                () = handle.wake.notified() => {}
                () = &mut reply, if reply_waits => reply_waits = false,
                () = compressed(self.compressor.as_mut(), self.driver) => {}
            }
            if handle.closing.get() {
                return Ok(LinkError::Replaced);
            }
        }
    }

    /// How soon the link must take messages from the core.
    fn urgency(&self, peer: Instance, side: Side) -> Urgency {
        if side == Side::Dialed || self.unreplied >= REPLY_BYTES {
            return Urgency::Now;
        }
        match self.driver.read(|core| core.sessions().reply_urgency(peer)) {
            Urgency::Soon if self.replied_at.elapsed() >= REPLY_DELAY => Urgency::Now,
            urgency => urgency,
        }
    }

    /// Writes once. Returns whether everything is written.
    fn write(&mut self, peer: Instance, side: Side) -> Result<bool, LinkError> {
        let before = self.pipe.written();
        let all = self.pipe.write()?;
        if side == Side::Dialed && self.pipe.written() > before {
            self.driver.handle(Input::LinkWritten(peer));
        }
        Ok(all)
    }

    /// Moves messages from the core to the socket's queue.
    fn fill_write_queue(&mut self, peer: Instance, side: Side) -> Taken {
        if side == Side::Accepted {
            self.unreplied = 0;
            self.replied_at = Instant::now();
        }
        let taken = if side == Side::Dialed && !self.is_awake() {
            self.wake_for_message(peer)
        } else {
            self.take_from_core(peer, side)
        };
        if taken.has_messages
            && let Some(rest) = &mut self.rest
        {
            rest.keep_awake();
        }
        taken
    }

    fn take_from_core(&mut self, peer: Instance, side: Side) -> Taken {
        let Self { driver, pipe, .. } = self;
        let filled = self.compressor.as_mut().map(|compressor| {
            compressor.fill(driver, pipe, |packer| {
                let has_room = |it: &Packer| it.waiting_bytes() < PIECE_BYTES;
                take_messages(driver, peer, side, packer, has_room, Packer::add);
            })
        });
        match filled.unwrap_or(Filled::Uncompressed) {
            filled @ (Filled::Piece | Filled::Nothing) => Taken {
                has_messages: filled == Filled::Piece,
                is_exhausted: false,
            },
            Filled::Uncompressed => {
                take_messages(driver, peer, side, pipe, Pipe::has_room, Pipe::queue)
            }
        }
    }

    /// Reads and passes messages to the core, until the socket is drained or the turn ends.
    async fn read(&mut self, peer: Instance, side: Side, handle: &Handle) -> Result<(), LinkError> {
        let mut turn = ReadTurn::begin(self.driver);
        loop {
            let read = self.pipe.read(&mut self.driver.arena.borrow_mut())?;
            match read {
                Read::Blocked => return Ok(()),
                Read::Closed => return Err(LinkError::Closed),
                Read::More => {
                    self.note_received(handle);
                    // The incomplete record may begin with WAKE, which the core must see first.
                    if side == Side::Dialed || self.is_awake() {
                        self.hand_over(peer, side)?;
                    }
                }
                Read::Data(data) => {
                    self.note_received(handle);
                    self.unreplied += data.len();
                    let has_answer = self.scan(data)?;
                    if has_answer && side == Side::Dialed {
                        self.driver.note_answer(peer, handle.received_at.get());
                    }
                    handle.rtt.set(self.pings.last());
                    handle.losses.set(self.pings.losses());
                    self.hand_over(peer, side)?;
                }
            }

            if self.pipe.is_drained() {
                if turn.is_long(self.driver) {
                    tokio::task::yield_now().await
                } else {
                    after_woken_tasks().await
                }
                return Ok(());
            }
            if !turn.continues(self.driver) {
                tokio::task::yield_now().await;
                return Ok(());
            }
        }
    }

    fn note_received(&mut self, handle: &Handle) {
        self.received_at = Instant::now();
        handle.received_at.set(self.driver.now());
    }

    /// Finds messages, and answers PINGs. Returns whether there was a message or a PONG.
    fn scan(&mut self, data: BytesMut) -> Result<bool, LinkError> {
        let mut pongs = Vec::new();
        let mut has_pong = false;
        let Self {
            pipe,
            scanned,
            limits,
            pings,
            rest,
            compressor,
            driver,
            ..
        } = self;
        pipe.scan::<FrameError>(data, *limits, scanned, |body| {
            has_pong |= matches!(command_parts(body), Some((b"PONG", _)));
            if let Some(compressor) = compressor
                && let Some(number) = heartbeat::pong_number(body)
            {
                compressor.bottleneck.handle_pong(number, driver.now());
                return ControlFlow::Continue(());
            }

            match command_parts(body) {
                Some((b"PING", data)) => pongs.extend_from_slice(&heartbeat::pong(data)),
                Some((b"PONG", _)) => pings.note_pong(Instant::now()),
                Some((name, data)) => {
                    if let Some(rest) = rest {
                        pongs.extend(
                            driver.rest(|context| rest.handle_command(name, data, context)),
                        );
                    }
                }
                None => {}
            }

            ControlFlow::Continue(())
        })?;
        if self.pipe.has_room() {
            self.pipe.queue(Bytes::from(pongs));
        }
        Ok(has_pong || !self.scanned.spans.is_empty())
    }

    /// Tells the core that bytes have arrived, and passes the complete messages to it.
    fn hand_over(&mut self, peer: Instance, side: Side) -> Result<(), LinkError> {
        let Scanned { spans, chunk, .. } = std::mem::take(&mut self.scanned);
        let arrival = match side {
            Side::Dialed => Input::LinkHeard(peer),
            Side::Accepted => Input::LinkReceived(peer),
        };
        self.driver.input(|core, now| {
            core.handle(arrival, now);
            spans.iter().try_for_each(|span| {
                let Some(block) = block_of(&chunk, span) else {
                    return pass_to_core(core, peer, side, &chunk, span, now);
                };
                let arena = &mut self.driver.arena.borrow_mut();
                for unpacked in self.unpacker.unpack(block, arena, self.limits)? {
                    for span in &unpacked.spans {
                        pass_to_core(core, peer, side, &unpacked.chunk, span, now)?;
                    }
                }
                Ok(())
            })
        })?;
        self.scanned.spans = spans;
        self.scanned.spans.clear();
        Ok(())
    }
}

/// Moves messages from the core to a queue while the queue has room.
fn take_messages<Q>(
    driver: &Driver,
    peer: Instance,
    side: Side,
    queue: &mut Q,
    has_room: impl Fn(&Q) -> bool,
    add: impl Fn(&mut Q, Bytes),
) -> Taken {
    let mut taken = Taken::default();
    let mut turn = Turn::default();
    let mut others = Amount::default();
    driver.input(|core, now| {
        while has_room(queue) {
            let message = match side {
                Side::Dialed => core.take_message(peer, &mut turn),
                Side::Accepted => core.take_reply(peer).map(Rc::new),
            };
            taken.is_exhausted = message.is_none();
            let Some(message) = message else { break };

            let mut length = 0;
            let messages = wire::encode_carried(&message, |bytes| {
                length += bytes.len();
                add(queue, bytes);
            });
            if !matches!(
                *message,
                Carried::Session(_) | Carried::Mesh(_) | Carried::PubSub(_)
            ) {
                others.add(messages as u64, length);
            }
            taken.has_messages = true;
        }
        if others.bytes > 0 {
            core.handle(Input::LinkTook(peer, others), now);
        }
    });
    taken
}

/// Passes a received message to the core.
fn pass_to_core(
    core: &mut Core,
    peer: Instance,
    side: Side,
    chunk: &Bytes,
    span: &Span,
    now: Time,
) -> Result<(), LinkError> {
    let message = wire::decode(chunk, span)?;
    match side {
        Side::Dialed => core.handle_reply(peer, message, now)?,
        Side::Accepted => core.handle_message(peer, message, now)?,
    }
    Ok(())
}

async fn compressed(compressor: Option<&mut Compressor>, driver: &Driver) {
    match compressor {
        Some(compressor) => compressor.ready(driver).await,
        None => pending().await,
    }
}
