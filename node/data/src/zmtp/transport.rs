//! What carries an open connection: a socket, a local connection for a web client, or the WebSocket
//! of an uplink.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, Interest, Ready};
use tokio::net::TcpStream;

use super::host;
use super::intake::ARENA_BYTES;
use super::local::{Local, ROOM};
use super::slices::write_front;
use super::stream::Stream;
use super::websocket::bridge::Bridge;

/// Any stream of bytes in both directions.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

#[derive(Debug)]
pub(crate) enum Transport {
    Socket(Stream),
    Local(Local),
    WebSocket(Bridge),
}

impl Transport {
    /// The stream for a handshake. Fails for a local connection, which has no handshake.
    pub(crate) fn as_io(&mut self) -> io::Result<&mut dyn Io> {
        match self {
            Self::Socket(stream) => Ok(stream),
            Self::Local(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::WebSocket(bridge) => Ok(bridge),
        }
    }

    pub(crate) fn is_websocket(&self) -> bool {
        matches!(self, Self::WebSocket(_))
    }

    pub(super) async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        match self {
            Self::Socket(stream) => stream.ready(interest).await,
            Self::Local(local) => Ok(local.ready(interest).await),
            Self::WebSocket(bridge) => Ok(poll_fn(|it| bridge.poll_ready(interest, it)).await),
        }
    }

    pub(super) fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match self {
            Self::Socket(stream) => stream.try_read_buf(buffer),
            Self::Local(local) => local.try_read_buf(buffer),
            Self::WebSocket(bridge) => bridge.try_read_buf(buffer),
        }
    }

    /// How many bytes are worth collecting for one write.
    pub(super) fn write_bytes(&self) -> usize {
        match self {
            Self::Socket(_) | Self::WebSocket(_) => ARENA_BYTES,
            Self::Local(_) => ROOM,
        }
    }

    /// Prepares a slice that will be written.
    pub(super) fn adopt(&self, slice: Bytes) -> Bytes {
        match self {
            Self::Socket(_) | Self::WebSocket(_) => slice,
            Self::Local(local) => local.adopt(slice),
        }
    }

    /// Writes once, and removes the written bytes from `out`. Returns their number.
    pub(super) fn try_write(&self, out: &mut VecDeque<Bytes>) -> io::Result<usize> {
        match self {
            Self::Local(local) => Ok(local.write(out)),
            _ => write_front(out, |slices| self.try_write_vectored(slices)),
        }
    }

    /// Writes borrowed bytes once. Fails for a local connection, which needs owned slices.
    pub(super) fn try_write_slice(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Socket(stream) => stream.try_write(bytes),
            Self::Local(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::WebSocket(bridge) => bridge.try_write(bytes),
        }
    }

    pub(super) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Socket(stream) => stream.try_write_vectored(slices),
            _ => slices.first().map_or(Ok(0), |it| self.try_write_slice(it)),
        }
    }

    /// Half-closes the connection.
    pub(super) fn end(&self) {
        match self {
            // If this fails, the connection is broken, and the next read reports that.
            Self::Socket(stream) => {
                let _ = stream.socket().shutdown(Shutdown::Write);
            }
            Self::Local(local) => local.end(),
            Self::WebSocket(bridge) => bridge.end(),
        }
    }

    pub(super) fn silence(&self) -> Option<Duration> {
        match self {
            Self::Socket(stream) => host::silence(stream.as_tcp()?),
            Self::Local(local) => host::silence(&*local.socket()?),
            Self::WebSocket(_) => None,
        }
    }

    /// Whether the remote host has acked everything. Also true if the system does not report acks.
    pub(super) fn is_acked(&self) -> bool {
        let is_acked = |socket: &TcpStream| host::acks(socket).is_none_or(|it| it.is_all);
        match self {
            Self::Socket(stream) => stream.as_tcp().is_none_or(is_acked),
            Self::Local(local) => {
                local.is_flushed() && local.socket().is_none_or(|it| is_acked(&it))
            }
            Self::WebSocket(_) => true,
        }
    }

    pub(super) fn arrived(&self) -> usize {
        match self {
            Self::Socket(stream) => host::arrived(&stream.socket()),
            Self::Local(local) => local.arrived(),
            Self::WebSocket(_) => 0,
        }
    }

    /// The socket, if the connection's bytes go to it directly, without a translating task.
    pub(crate) fn stream(&self) -> Option<&Stream> {
        match self {
            Self::Socket(stream) => Some(stream),
            Self::Local(_) | Self::WebSocket(_) => None,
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
