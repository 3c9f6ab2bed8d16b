//! Lets a client close its sending side after a request, and still get the response. The HTTP
//! server would otherwise treat that as the end of the connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Mutex;

/// A half-close looks the same as a client that has gone, so the request is abandoned after this
/// time.
const GRACE: Duration = Duration::from_secs(6);

/// A connection whose end is reported only after the current response.
pub(super) struct HalfClosing<T> {
    io: T,
    /// Locked while a response is due.
    answering: Arc<Mutex<()>>,
    end: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<T> HalfClosing<T> {
    pub(super) fn new(io: T, answering: Arc<Mutex<()>>) -> Self {
        let end = None;
        Self { io, answering, end }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for HalfClosing<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.io).poll_read(context, buffer))?;
        if room > 0 && buffer.remaining() == room {
            let answered = Arc::clone(&self.answering).lock_owned();
            let wait = async { drop(tokio::time::timeout(GRACE, answered).await) };
            let end = self.end.get_or_insert_with(|| Box::pin(wait));
            ready!(end.as_mut().poll(context));
            self.end = None;
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for HalfClosing<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
