//! What carries an open connection: a socket, or a local connection for a web client.

use std::collections::VecDeque;
use std::io;
use std::net::Shutdown;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;

use super::host;
use super::intake::ARENA_BYTES;
use super::local::{Local, ROOM};
use super::slices::write_front;
use super::stream::Stream;

#[derive(Debug)]
pub(crate) enum Transport {
    Socket(Stream),
    Local(Local),
}

impl Transport {
    pub(super) async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        match self {
            Self::Socket(stream) => stream.ready(interest).await,
            Self::Local(local) => Ok(local.ready(interest).await),
        }
    }

    pub(super) fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match self {
            Self::Socket(stream) => stream.try_read_buf(buffer),
            Self::Local(local) => local.try_read_buf(buffer),
        }
    }

    /// How many bytes are worth collecting for one write.
    pub(super) fn write_bytes(&self) -> usize {
        match self {
            Self::Socket(_) => ARENA_BYTES,
            Self::Local(_) => ROOM,
        }
    }

    /// Prepares a slice that will be written.
    pub(super) fn adopt(&self, slice: Bytes) -> Bytes {
        match self {
            Self::Socket(_) => slice,
            Self::Local(local) => local.adopt(slice),
        }
    }

    /// Writes once, and removes what is written. Returns its bytes.
    pub(super) fn try_write(&self, out: &mut VecDeque<Bytes>) -> io::Result<usize> {
        match self {
            Self::Socket(stream) => write_front(out, |slices| stream.try_write_vectored(slices)),
            Self::Local(local) => Ok(local.write(out)),
        }
    }

    /// Half-closes the connection.
    pub(super) fn end(&self) {
        match self {
            // The next read finds a connection that is already broken.
            Self::Socket(stream) => drop(stream.socket().shutdown(Shutdown::Write)),
            Self::Local(local) => local.end(),
        }
    }

    pub(super) fn silence(&self) -> Option<Duration> {
        match self {
            Self::Socket(stream) => host::silence(stream.as_tcp()?),
            Self::Local(local) => host::silence(&*local.socket()?),
        }
    }

    /// Whether the remote host has acked everything, or the system does not tell.
    pub(super) fn is_acked(&self) -> bool {
        let is_acked = |socket: &TcpStream| host::acks(socket).is_none_or(|it| it.is_all);
        match self {
            Self::Socket(stream) => stream.as_tcp().is_none_or(is_acked),
            Self::Local(local) => {
                local.is_flushed() && local.socket().is_none_or(|it| is_acked(&it))
            }
        }
    }

    pub(super) fn arrived(&self) -> usize {
        match self {
            Self::Socket(stream) => host::arrived(&stream.socket()),
            Self::Local(local) => local.arrived(),
        }
    }

    /// The socket, if the bytes of the connection are those on the wire.
    pub(super) fn stream(&self) -> Option<&Stream> {
        match self {
            Self::Socket(stream) => Some(stream),
            Self::Local(_) => None,
        }
    }
}

impl From<Stream> for Transport {
    fn from(stream: Stream) -> Self {
        Self::Socket(stream)
    }
}

impl From<TcpStream> for Transport {
    fn from(stream: TcpStream) -> Self {
        Self::Socket(stream.into())
    }
}
