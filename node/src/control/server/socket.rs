//! The socket of an HTTP connection. The socket is shared, so that a web client's session can check
//! the client's host, and can close the socket while a write is blocked.

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::zmtp::local::unread::Account;

pub(in crate::control) struct Socket {
    pub(in crate::control) stream: Arc<TcpStream>,
    pub(in crate::control) account: Arc<Account>,
}

/// Ends all reads and writes of a socket, if it is still open.
pub(in crate::control) fn close(socket: &Weak<TcpStream>) {
    if let Some(socket) = socket.upgrade() {
        // This fails only if the client has gone.
        let _ = SockRef::from(&*socket).shutdown(Shutdown::Both);
    }
}

/// Repeats an operation until it works, or until the socket is not `ready`.
fn retry<T>(
    mut ready: impl FnMut() -> Poll<io::Result<()>>,
    mut operation: impl FnMut() -> io::Result<T>,
) -> Poll<io::Result<T>> {
    loop {
        ready!(ready())?;
        match operation() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return Poll::Ready(result),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = || self.stream.try_read_buf(buffer).map(drop);
        retry(|| self.stream.poll_read_ready(context), read)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write = || self.stream.try_write_vectored(slices);
        let written = ready!(retry(|| self.stream.poll_write_ready(context), write));
        self.account.note_progress();
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // This fails only if the peer has gone.
        let _ = SockRef::from(&*self.stream).shutdown(Shutdown::Write);
        Poll::Ready(Ok(()))
    }
}
