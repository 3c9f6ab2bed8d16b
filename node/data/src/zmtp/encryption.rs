//! The two ways to encrypt a connection, with one interface.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use tokio::io::Ready;

use super::curve::stream::Encrypted;
use super::pipe::Partial;
use super::tls::Records;
use super::transport::Transport;

/// The encryption of a connection. Its methods are documented at [`Encrypted`].
#[derive(Debug)]
pub(super) enum Encryption {
    /// For clients, and for links with older nodes.
    Curve(Box<Encrypted>),
    Tls(Box<Records>),
}

impl Encryption {
    pub(super) fn set_limit(&mut self, max_frame_bytes: usize) {
        if let Self::Curve(curve) = self {
            curve.set_limit(max_frame_bytes);
        }
    }

    pub(super) fn read(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        match self {
            Self::Curve(curve) => curve.read(buffer, read),
            Self::Tls(tls) => tls.read(buffer, read),
        }
    }

    /// Encrypts and writes once, and adds the bytes that the socket has accepted to `sent`.
    pub(super) fn write(
        &mut self,
        out: &mut VecDeque<Bytes>,
        stream: &Transport,
        sent: &mut u64,
    ) -> io::Result<usize> {
        let mut socket = Counting { stream, sent };
        match self {
            Self::Curve(curve) => curve.write(out, |bytes| socket.write(bytes)),
            Self::Tls(tls) => tls.write(out, &mut socket),
        }
    }

    /// An incomplete TLS record is so short that it counts as nothing.
    pub(super) fn incomplete(&self) -> Partial {
        match self {
            Self::Curve(curve) => curve.incomplete(),
            Self::Tls(_) => Partial::default(),
        }
    }

    pub(super) fn has_open(&self) -> bool {
        match self {
            Self::Curve(curve) => curve.has_open(),
            Self::Tls(tls) => tls.has_open(),
        }
    }

    pub(super) fn is_drained(&self) -> bool {
        match self {
            Self::Curve(curve) => curve.is_drained(),
            Self::Tls(tls) => tls.is_drained(),
        }
    }

    pub(super) fn is_writing(&self) -> bool {
        match self {
            Self::Curve(curve) => curve.is_writing(),
            Self::Tls(tls) => tls.is_writing(),
        }
    }

    pub(super) fn offloaded(&self) -> Ready {
        match self {
            Self::Curve(curve) => curve.offloaded(),
            Self::Tls(_) => Ready::EMPTY,
        }
    }

    pub(super) fn poll_offloaded(&mut self, read: bool, context: &mut Context<'_>) -> Poll<Ready> {
        match self {
            Self::Curve(curve) => curve.poll_offloaded(read, context),
            Self::Tls(_) => Poll::Pending,
        }
    }
}

/// Writes to a socket without waiting, and counts the bytes.
struct Counting<'a> {
    stream: &'a Transport,
    sent: &'a mut u64,
}

impl Counting<'_> {
    fn count(&mut self, written: io::Result<usize>) -> io::Result<usize> {
        written.inspect(|count| *self.sent += *count as u64)
    }
}

impl Write for Counting<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.count(self.stream.try_write_slice(bytes))
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.count(self.stream.try_write_vectored(slices))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
