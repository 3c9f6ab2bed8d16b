//! The writing half of a connection. It writes at once when idle, and in batches under load.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use bytes::{Buf, BytesMut};
use tokio::io::AsyncWrite;
use zmesh_handshake::curve::cipher::Cipher;
use zmesh_zmtp::frames::{command_parts, frames};
use zmesh_zmtp::heartbeat::{numbered_ping, pong, pong_number};

use super::TICKS_PER_SECOND;
use super::inbox::Arrived;
use super::notice::{NOTICES, Notice};
use super::open::{Features, Peer, Writer};
use super::pace::Pace;
use crate::frames::encode;
use crate::{Body, Error, ErrorKind, Result};

/// The size of a full batch. Senders wait while a full batch is queued behind the batch that is
/// being written.
const BATCH_BYTES: usize = 128 << 10;

/// While more messages are coming, fewer than this many are not worth a separate write.
const MIN_HALF: usize = 16;

/// A node that has answered none of three PINGs gets no new messages.
pub(super) const SILENT_TICKS: u32 = 4 * TICKS_PER_SECOND;

/// Invariant: `confirmed <= asked <= sent`. Whenever bytes are waiting, the driver has been woken
/// or waits for the socket.
pub(crate) struct Outbox {
    writer: Writer,
    cipher: Option<Cipher>,
    pub(super) peer: Peer,
    pub(super) has_notices: bool,
    notice: Notice,
    /// Whether the node lacks a command that the link needs.
    pub(super) is_unsuitable: bool,
    number: u64,
    driver: Waker,
    /// Whole messages and commands.
    queued: BytesMut,
    queued_messages: usize,
    /// The unwritten rest of the batch ahead of `queued`, encrypted if there is a key.
    writing: BytesMut,
    is_oversized: bool,
    pace: Pace,
    is_broken: bool,
    /// Message counts. A PING carries the count sent so far, and its PONG confirms that the node
    /// has read that many messages.
    sent: u64,
    asked: u64,
    confirmed: u64,
    quiet_ticks: u32,
    /// Whether the last PONG came unasked.
    is_throttled: bool,
}

impl Outbox {
    /// Creates the outbox of a new connection. `driver` wakes the task that drives the link.
    pub(super) fn new(writer: Writer, cipher: Option<Cipher>, peer: Peer, driver: Waker) -> Self {
        Self {
            writer,
            cipher,
            peer,
            has_notices: false,
            notice: Notice::Ready,
            is_unsuitable: false,
            number: 0,
            driver,
            queued: BytesMut::new(),
            queued_messages: 0,
            writing: BytesMut::new(),
            is_oversized: false,
            pace: Pace::new(Instant::now()),
            is_broken: false,
            sent: 0,
            asked: 0,
            confirmed: 0,
            quiet_ticks: 0,
            is_throttled: false,
        }
    }

    /// Hands the connection to the driver of a link.
    pub(super) fn attach(&mut self, number: u64, driver: Waker) {
        self.number = number;
        self.driver = driver;
    }

    /// This request does not count as a sent message, because losing it costs nothing.
    pub(super) fn ask_for_notices(&mut self) {
        encode(&NOTICES, &mut self.queued);
    }

    /// Whether the node sends notices. If so, it also knows the other commands of the release that
    /// added them.
    pub(crate) fn has_notices(&self) -> bool {
        self.has_notices
    }

    pub(crate) fn features(&self) -> Features {
        self.peer.features
    }

    /// The last known state of the node. An unsuitable node counts as unreachable.
    pub(crate) fn notice(&self) -> Notice {
        match self.notice {
            Notice::Ready if self.is_unsuitable => Notice::Unreachable,
            notice => notice,
        }
    }

    /// The state that the node itself has reported.
    pub(super) fn reported_notice(&self) -> Notice {
        self.notice
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.notice == Notice::Unreachable && !self.is_silent()
    }

    pub(super) fn note(&mut self, notice: Notice) {
        self.notice = notice;
    }

    pub(crate) fn node(&self) -> &str {
        &self.peer.address
    }

    /// The number of this connection within its link, starting at 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    pub(crate) fn confirmed(&self) -> u64 {
        self.confirmed
    }

    pub(super) fn quiet_ticks(&self) -> u32 {
        self.quiet_ticks
    }

    #[inline]
    pub(crate) fn is_silent(&self) -> bool {
        self.quiet_ticks >= SILENT_TICKS
    }

    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        self.queued.len() < BATCH_BYTES && !self.is_broken && !self.is_silent()
    }

    pub(super) fn is_throttled(&self) -> bool {
        self.is_throttled && !self.is_silent()
    }

    pub(super) fn is_written(&self) -> bool {
        self.queued.is_empty() && self.writing.is_empty()
    }

    /// Sends a message, even if the outbox has no room. Fails if the node would drop the message.
    pub(crate) fn send(&mut self, message: &impl Body) -> Result<()> {
        let start = self.queued.len();
        let count = encode(message, &mut self.queued);
        let bytes = self.queued.len() - start;
        if bytes > self.peer.limits.message_bytes || count > self.peer.limits.frames {
            self.queued = BytesMut::from(&self.queued[..start]);
            return Err(self.too_large_error(bytes, count));
        }
        self.sent += 1;
        self.queued_messages += 1;
        if self.queued.len() >= BATCH_BYTES || self.pace.is_due(start == 0, Instant::now) {
            self.write();
        } else if start == 0 {
            self.driver.wake_by_ref();
        }
        Ok(())
    }

    /// Writes once half of the `open` questions are queued. If all went in a single batch, the
    /// program, the nodes and the worker would take turns instead of working in parallel.
    pub(crate) fn write_half_of(&mut self, open: usize) {
        if self.queued_messages >= MIN_HALF.max(open / 2) {
            self.write();
        }
    }

    fn too_large_error(&self, bytes: usize, count: usize) -> Error {
        let limits = self.peer.limits;
        let (size, unit, limit, flag) = if bytes > limits.message_bytes {
            (bytes, "bytes", limits.message_bytes, "--max-message")
        } else {
            (count, "frames", limits.frames, "--max-frames")
        };
        let text = format!("a message of {size} {unit}, and the node takes {limit} ({flag})");
        ErrorKind::BadRequest.because(text)
    }

    /// Whether the node has read `count` messages. If not, asks the node for a receipt.
    pub(crate) fn confirm(&mut self, count: u64) -> bool {
        if self.asked < count {
            self.ping();
            self.write();
        }
        self.confirmed >= count
    }

    /// Makes the next receipt wait for a new PONG, which arrives after everything that the node has
    /// written so far.
    pub(super) fn mark(&mut self) {
        self.sent += 1;
    }

    /// Queues a PING, for the next write.
    pub(super) fn ping(&mut self) {
        self.asked = self.sent;
        if self.peer.answers_pings {
            self.queued.extend_from_slice(&numbered_ping(self.sent));
        }
    }

    pub(super) fn handle_arrival(&mut self, arrived: &Arrived) {
        self.heard();
        self.pace
            .note_arrival(arrived.batch.messages(), Instant::now);
        for command in &arrived.commands {
            self.handle_command(command);
        }
        self.notice = arrived.notice.unwrap_or(self.notice);
    }

    fn handle_command(&mut self, body: &[u8]) {
        if let Some(count) = pong_number(body) {
            self.confirmed = count.clamp(self.confirmed, self.asked);
            self.is_throttled = false;
        } else if body == b"\x04PONG" {
            self.is_throttled = true;
        } else if let Some((b"PING", data)) = command_parts(body)
            && self.queued.len() < BATCH_BYTES
        {
            self.queued.extend_from_slice(&pong(data));
        }
    }

    /// Records a sign of life from the node.
    fn heard(&mut self) {
        self.quiet_ticks = 0;
    }

    /// Call this only while the connection is being read. Otherwise a slow reader would mistake its
    /// node for silent.
    pub(super) fn tick(&mut self, is_ping_due: bool) {
        let is_in_doubt = self.quiet_ticks > 0 || self.confirmed < self.sent;
        // No PING is added to a full outbox, because a throttled client gets PONGs without asking.
        if is_ping_due && is_in_doubt && self.queued.len() < BATCH_BYTES {
            self.ping();
        }
        if self.peer.answers_pings {
            self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        }
    }

    /// Writes as much as the socket accepts. After a write error, the reading half detects the end
    /// of the connection.
    pub(super) fn write(&mut self) {
        while !self.is_written() && !self.is_broken {
            let was_blocked = !self.writing.is_empty();
            if !was_blocked {
                self.begin_batch();
            }

            let context = &mut Context::from_waker(&self.driver);
            match Pin::new(&mut self.writer).poll_write(context, &self.writing) {
                Poll::Pending => return,
                Poll::Ready(Ok(0) | Err(_)) => self.is_broken = true,
                Poll::Ready(Ok(count)) => self.writing.advance(count),
            }

            self.pace.note_write(Instant::now());
            if self.is_oversized {
                // On a slow line, PINGs are stuck behind a large message, so write progress counts
                // as a sign of life.
                if was_blocked {
                    self.heard();
                }
                if self.writing.is_empty() {
                    self.writing = BytesMut::new();
                }
            }
        }
    }

    fn begin_batch(&mut self) {
        self.queued_messages = 0;
        self.is_oversized = self.queued.len() > 4 * BATCH_BYTES;
        let Some(cipher) = &mut self.cipher else {
            return std::mem::swap(&mut self.queued, &mut self.writing);
        };

        for (start, body) in frames(&self.queued, 0..self.queued.len()) {
            let flags = self.queued[start];
            let body = &self.queued[body];
            cipher.seal(flags, body.len(), &mut self.writing, |buffer| {
                buffer.extend_from_slice(body)
            });
        }

        if self.is_oversized {
            self.queued = BytesMut::new()
        } else {
            self.queued.clear()
        }
    }

    /// Whether the node's host has reset the connection. After the end of the stream, only a write
    /// reveals a reset.
    pub(super) fn is_reset(&mut self) -> bool {
        let context = &mut Context::from_waker(&self.driver);
        let written = Pin::new(&mut self.writer).poll_write(context, &[]);
        self.is_broken |= matches!(written, Poll::Ready(Err(_)));
        self.is_broken
    }
}
