//! An open connection: reads in large pieces without copying, and writes many slices at once.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{Interest, Ready};
use zmesh_core::connection::Host;

use super::curve::budget::SealedBudget;
use super::curve::cipher::Cipher;
use super::curve::stream::Encrypted;
use super::encryption::Encryption;
use super::frames::{FrameError, FrameLimits};
use super::host;
use super::intake::{ARENA_BYTES, Arena, Intake, Read, Scanned};
use super::slices::{WRITE_SLICES, join_short};
use super::tls::Records;
use super::transport::Transport;

/// Slices below this length are worth copying, to free their read buffer. A longer slice uses a
/// good part of its buffer anyway.
const SHORT_BYTES: usize = ARENA_BYTES / 4;

/// An open connection.
#[derive(Debug)]
pub(crate) struct Pipe {
    stream: Transport,
    intake: Intake,
    out: VecDeque<Bytes>,
    out_bytes: usize,
    /// See [`Pipe::hold_last_byte`].
    held: Vec<u8>,
    /// Bytes written since the connection was opened.
    written: u64,
    /// The bytes that the kernel has accepted. With encryption, this is more than `written`.
    sent: u64,
    encrypted: Option<Encryption>,
    /// Whether the last read stopped early, so that the socket must be read again.
    was_cut: bool,
    /// Whether the socket has not accepted all of the last write. Larger writes gain nothing then,
    /// and messages should wait in the core, where their queue's policy applies.
    is_full: bool,
}

/// A message whose end has not arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Partial {
    /// How many of its bytes have arrived.
    pub(crate) bytes: usize,
    /// Its minimum total size.
    pub(crate) need: usize,
}

impl Pipe {
    /// Wraps a connection after its handshake. `cipher` is set if the connection uses CURVE.
    pub(crate) fn new(
        stream: impl Into<Transport>,
        cipher: Option<Cipher>,
        limits: FrameLimits,
    ) -> Self {
        let curve = cipher.map(|it| Box::new(Encrypted::offloading(it, limits.message_bytes)));
        Self::from_parts(stream.into(), curve.map(Encryption::Curve))
    }

    /// A connection after its TLS handshake.
    pub(crate) fn over_tls(stream: impl Into<Transport>, records: Records) -> Self {
        Self::from_parts(stream.into(), Some(Encryption::Tls(Box::new(records))))
    }

    fn from_parts(stream: Transport, encrypted: Option<Encryption>) -> Self {
        Self {
            encrypted,
            stream,
            intake: Intake::default(),
            out: VecDeque::new(),
            out_bytes: 0,
            held: Vec::new(),
            written: 0,
            sent: 0,
            was_cut: false,
            is_full: false,
        }
    }

    /// Creates a connection that skips messages over the limits, see [`Intake::lenient`].
    pub(crate) fn lenient(stream: Transport, cipher: Option<Cipher>, limits: FrameLimits) -> Self {
        Self {
            intake: Intake::lenient(),
            ..Self::new(stream, cipher, limits)
        }
    }

    /// Counts the copies of large frames in a budget, if the connection encrypts them with CURVE.
    pub(crate) fn within(mut self, budget: &SealedBudget) -> Self {
        if let Some(Encryption::Curve(curve)) = &mut self.encrypted {
            curve.set_budget(budget);
        }
        self
    }

    /// Changes the limits for the peer's messages.
    pub(crate) fn set_limits(&mut self, limits: FrameLimits) {
        if let Some(encrypted) = &mut self.encrypted {
            encrypted.set_limit(limits.message_bytes);
        }
    }

    /// Waits until one of the wanted directions may work.
    pub(crate) async fn ready(&mut self, read: bool) -> io::Result<Ready> {
        let Some(encrypted) = &mut self.encrypted else {
            return wait_until_ready(&self.stream, read, !self.out.is_empty()).await;
        };
        if read && encrypted.has_open() {
            return Ok(Ready::READABLE);
        }
        let offloaded = encrypted.offloaded();
        let reads = read && !offloaded.is_readable();
        let writes = (!self.out.is_empty() || encrypted.is_writing()) && !offloaded.is_writable();
        tokio::select! {
            ready = poll_fn(|context| encrypted.poll_offloaded(read, context)) => Ok(ready),
            ready = wait_until_ready(&self.stream, reads, writes) => ready,
        }
    }

    /// Waits for the data that another thread is decrypting. Returns whether decrypted data waits.
    pub(crate) async fn wait_for_decrypted(&mut self) -> bool {
        let Some(encrypted) = &mut self.encrypted else {
            return false;
        };
        while encrypted.offloaded().is_readable() {
            poll_fn(|context| encrypted.poll_offloaded(true, context)).await;
        }
        encrypted.has_open()
    }

    /// Whether the peer has closed its side, as far as is known. There may still be unread data.
    pub(crate) fn peer_has_ended(&self) -> bool {
        super::stream::has_ended(self.stream.ready(Interest::READABLE))
    }

    /// Asks the system about the remote host.
    pub(crate) fn host_status(&self) -> Host {
        let acks = self.stream.stream().and_then(|it| host::acks(it.as_tcp()?));
        Host {
            acks,
            is_acked: acks.map_or_else(|| self.stream.is_acked(), |it| it.is_all),
            silence: self.stream.silence(),
            has_ended: self.peer_has_ended(),
        }
    }

    /// How many packets the kernel has sent and resent, if the system reports that.
    pub(crate) fn packets(&self) -> Option<host::Packets> {
        host::packets(self.stream.stream()?.as_tcp()?)
    }

    /// The bytes that the kernel has accepted since the connection was opened.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// The unread bytes in the kernel's buffer, or 0 if the system does not report them.
    pub(crate) fn arrived(&self) -> usize {
        self.stream.arrived()
    }

    /// Reads once.
    pub(crate) fn read(&mut self, arena: &mut Arena) -> io::Result<Read> {
        self.read_at_most(arena, usize::MAX)
    }

    /// If a backlog has arrived, reads up to about `bytes` of it in one piece. Otherwise, reads
    /// once as usual.
    pub(crate) fn read_backlog(&mut self, arena: &mut Arena, bytes: usize) -> io::Result<Read> {
        if self.encrypted.is_some() || bytes <= ARENA_BYTES || self.arrived() < ARENA_BYTES / 4 {
            return self.read(arena);
        }

        let mut has_ended = false;
        let read = self.intake.read_wide(bytes, |buffer| {
            let mut count = self.stream.try_read_buf(buffer)?;
            while count > 0 && buffer.len() < buffer.capacity() {
                match self.stream.try_read_buf(buffer) {
                    Ok(more @ 1..) => count += more,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Ok(0) | Err(_) => {
                        has_ended = true;
                        break;
                    }
                }
            }
            Ok(count)
        });

        // If the connection has ended, do not count it as drained, so that the next read finds the
        // end again.
        self.was_cut = has_ended;
        read
    }

    /// Reads once, at most this many bytes.
    pub(crate) fn read_at_most(&mut self, arena: &mut Arena, max_bytes: usize) -> io::Result<Read> {
        let mut arrived = false;
        let mut receive = |buffer: &mut BytesMut| {
            self.was_cut = false;
            let count = self.stream.try_read_buf(&mut buffer.limit(max_bytes))?;
            arrived = count > 0;
            self.was_cut = count == max_bytes;
            Ok(count)
        };
        let Some(encrypted) = &mut self.encrypted else {
            return self.intake.read(arena, receive);
        };

        let decrypt = |buffer: &mut BytesMut| encrypted.read(buffer, &mut receive);
        let read = self.intake.read(arena, decrypt)?;
        // An incomplete frame is also a sign of life.
        Ok(match read {
            Read::Blocked if arrived => Read::More,
            read => read,
        })
    }

    /// Whether no data is available until the socket is readable again, because the last read did
    /// not fill its buffer. This saves a system call. It must be called before the next `await`
    /// after that read.
    pub(crate) fn is_drained(&self) -> bool {
        let drained = match &self.encrypted {
            Some(encrypted) => encrypted.is_drained(),
            None => self.intake.is_drained(),
        };
        let drained = drained && !self.was_cut;
        if drained && let Some(stream) = self.stream.stream() {
            stream.clear_readable();
        }
        drained
    }

    pub(crate) fn incomplete(&self) -> Partial {
        let kept = self.intake.kept();
        let sealed = self
            .encrypted
            .as_ref()
            .map(|it| it.incomplete())
            .unwrap_or_default();
        Partial {
            bytes: kept + sealed.bytes,
            need: self.intake.need().max(kept + sealed.need),
        }
    }

    /// Limits how many bytes the kernel holds that the remote host has not acked.
    pub(crate) fn limit_unacked(&self, bytes: usize) {
        if let Some(stream) = self.stream.stream() {
            // If this fails, the connection is broken, and the next write reports that.
            let _ = stream.socket().set_send_buffer_size(bytes);
        }
    }

    /// Finds the messages in received data, see [`Intake::scan`].
    pub(crate) fn scan<E: From<FrameError>>(
        &mut self,
        data: BytesMut,
        limits: FrameLimits,
        scanned: &mut Scanned,
        command: impl FnMut(&[u8]) -> ControlFlow<E>,
    ) -> Result<(), E> {
        self.intake.scan(data, limits, scanned, command)
    }

    /// Queues bytes to be written: whole messages or commands.
    pub(crate) fn queue(&mut self, bytes: Bytes) {
        if !self.held.is_empty() {
            self.held.extend_from_slice(&bytes);
        } else if !bytes.is_empty() {
            self.out_bytes += bytes.len();
            self.out.push_back(self.stream.adopt(bytes));
            let is_plain = self.encrypted.is_none() && self.stream.stream().is_some();
            if self.out.len().is_multiple_of(WRITE_SLICES) && is_plain && !self.is_full {
                join_short(&mut self.out);
            }
        }
    }

    /// Holds back the last queued byte, and the heartbeats behind it. The connection must not be
    /// encrypted.
    pub(crate) fn hold_last_byte(&mut self) {
        if let Some(mut last) = self.out.pop_back() {
            self.held = last.split_off(last.len() - 1).to_vec();
            if !last.is_empty() {
                self.out.push_back(last);
            }
            self.out_bytes -= 1;
        }
    }

    pub(crate) fn release_last_byte(&mut self) {
        let held = std::mem::take(&mut self.held);
        self.queue(held.into());
    }

    /// Copies the short unwritten slices, each of which keeps a whole read buffer in memory. Also
    /// frees most of the encrypted copy of a large frame.
    pub(crate) fn compact(&mut self) {
        if let Some(Encryption::Curve(curve)) = &mut self.encrypted {
            curve.trim();
        }
        if matches!(self.stream, Transport::Local(_)) {
            // A local connection has already copied or charged the slices in `adopt`.
            return;
        }
        for slice in &mut self.out {
            if slice.len() < SHORT_BYTES {
                *slice = Bytes::copy_from_slice(slice);
            }
        }
    }

    /// Bytes that are queued and not written.
    pub(crate) fn unwritten(&self) -> usize {
        self.out_bytes
    }

    /// Bytes written since the connection was opened.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Half-closes the connection. The peer sees the end after all written data.
    pub(crate) fn end(&self) {
        self.stream.end();
    }

    /// Holds back the last short TCP segment, so that it also carries the end of the connection.
    pub(crate) fn cork(&self) {
        #[cfg(target_os = "linux")]
        if let Some(stream) = self.stream.stream() {
            // This fails for a Unix socket, which has no segments.
            let _ = stream.socket().set_tcp_cork(true);
        }
    }

    /// Lets all further writes of the peer fail.
    pub(crate) fn refuse_writes(&self) {
        if let Some(stream) = self.stream.stream() {
            // If this fails, the connection is broken, and the next write reports that.
            let _ = stream.socket().shutdown(std::net::Shutdown::Read);
        }
    }

    /// Whether a write has room for more slices.
    pub(crate) fn has_room(&self) -> bool {
        self.out.len() < WRITE_SLICES && self.out_bytes < self.stream.write_bytes()
    }

    /// Writes once. Returns whether everything is written.
    pub(crate) fn write(&mut self) -> io::Result<bool> {
        if self.encrypted.is_some() {
            return self.write_encrypted();
        }
        if self.out.is_empty() {
            return Ok(true);
        }

        // One write offers the socket at most `WRITE_SLICES` slices.
        let unoffered = self.out.len().saturating_sub(WRITE_SLICES);
        let written = self.stream.try_write(&mut self.out);
        self.is_full = self.out.len() > unoffered;
        let written = match written {
            Ok(written) => written,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        };
        self.out_bytes -= written;
        self.written += written as u64;
        self.sent += written as u64;
        Ok(self.out.is_empty())
    }

    fn write_encrypted(&mut self) -> io::Result<bool> {
        let Self {
            stream,
            out,
            encrypted: Some(encrypted),
            sent,
            ..
        } = self
        else {
            return Ok(true);
        };
        if out.is_empty() && !encrypted.is_writing() {
            return Ok(true);
        }

        let written = match encrypted.write(out, stream, sent) {
            Ok(written) => written,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        };
        self.out_bytes -= written;
        self.written += written as u64;
        Ok(self.out_bytes == 0)
    }
}

/// Waits until the transport is ready for one of these operations.
async fn wait_until_ready(stream: &Transport, read: bool, write: bool) -> io::Result<Ready> {
    let interest = match (read, write) {
        (true, true) => Interest::READABLE | Interest::WRITABLE,
        (false, true) => Interest::WRITABLE,
        (true, false) => Interest::READABLE,
        (false, false) => return std::future::pending().await,
    };
    stream.ready(interest).await
}
