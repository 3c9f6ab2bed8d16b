//! A connection over TCP or a Unix socket, and the address of its other end.

use std::fmt;
use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::BufMut;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::net::TcpStream;

/// A connection.
#[derive(Debug)]
pub(crate) enum Stream {
    Tcp(TcpStream),
    #[cfg(unix)]
    Ipc(tokio::net::UnixStream),
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    Tcp(SocketAddr),
    /// The peer of a Unix socket has no address, but the system may report its process id.
    #[cfg(unix)]
    Ipc(Option<i32>),
}

/// Both kinds of streams have the same methods, but no common trait.
macro_rules! either {
    ($stream:expr, $it:ident => $call:expr) => {
        match $stream {
            Stream::Tcp($it) => $call,
            #[cfg(unix)]
            Stream::Ipc($it) => $call,
        }
    };
}

impl Stream {
    /// A Unix socket, and its other end.
    #[cfg(unix)]
    pub(crate) fn of_ipc(stream: tokio::net::UnixStream) -> (Self, Peer) {
        let process = stream.peer_cred().ok().and_then(|it| it.pid());
        (Self::Ipc(stream), Peer::Ipc(process))
    }

    pub(crate) fn as_tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            #[cfg(unix)]
            Self::Ipc(_) => None,
        }
    }

    pub(crate) fn socket(&self) -> SockRef<'_> {
        either!(self, it => SockRef::from(it))
    }

    pub(crate) async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        either!(self, it => it.ready(interest).await)
    }

    pub(crate) fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        either!(self, it => it.try_read_buf(buffer))
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        either!(self, it => it.try_write(bytes))
    }

    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        either!(self, it => it.try_write_vectored(slices))
    }

    /// Clears the readiness that a read has used up. New data sets it again.
    pub(crate) fn clear_readable(&self) {
        let nothing = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = either!(self, it => it.try_io(Interest::READABLE, nothing));
    }
}

/// Whether the peer has closed its side, judged by polling `readable` once. There may still be
/// unread data.
pub(crate) fn has_ended(readable: impl Future<Output = io::Result<Ready>>) -> bool {
    let ready = pin!(readable).poll(&mut Context::from_waker(Waker::noop()));
    matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        Self::Tcp(stream)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self.get_mut(), it => Pin::new(it).poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self.get_mut(), it => Pin::new(it).poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.get_mut(), it => Pin::new(it).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.get_mut(), it => Pin::new(it).poll_shutdown(context))
    }
}

impl Peer {
    /// Its host. A Unix socket counts as loopback.
    pub fn ip(self) -> IpAddr {
        match self {
            Self::Tcp(address) => address.ip(),
            #[cfg(unix)]
            Self::Ipc(_) => std::net::Ipv4Addr::LOCALHOST.into(),
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            #[cfg(unix)]
            Self::Ipc(Some(process)) => write!(f, "ipc:pid{process}"),
            #[cfg(unix)]
            Self::Ipc(None) => f.write_str("ipc"),
        }
    }
}
