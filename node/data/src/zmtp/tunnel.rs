//! Forwards an unencrypted local connection over an encrypted one. This serves ZeroMQ libraries
//! without CURVE, such as the one that zmesh is built with, and HTTP between nodes.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, Shutdown};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;

use super::curve::cipher::Cipher;
use super::curve::stream::Encrypted;
use super::frames::{WIDEST, frame_at, put_header};
use super::handshake::{HandshakeError, Keys, Pending, Policy, connect_as};

/// The most bytes that may wait in each direction. Above this, the tunnel stops reading from the
/// sending side.
const MAX_WAITING_BYTES: usize = 1 << 20;

/// The buffer space that is reserved before each read.
const READ_BYTES: usize = 64 << 10;

/// How often to check for a reset from the node, after the node has half-closed the connection.
const RESET_POLL: Duration = Duration::from_millis(50);

/// TCP keepalive closes the connection 5 s after the node's host is gone. Otherwise, a local
/// program that only receives would wait for ever.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(2))
    .with_interval(Duration::from_secs(1))
    .with_retries(3);

/// The socket type of a connection that carries HTTP. Its frames contain the bytes of the stream.
pub const HTTP: &str = "HTTP";

/// Creates a loopback connection within this process, and returns both ends. The second end can be
/// used without tokio.
pub fn pair() -> io::Result<(TcpStream, std::net::TcpStream)> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let own = std::net::TcpStream::connect(listener.local_addr()?)?;
    let (other, from) = listener.accept()?;
    if from != own.local_addr()? {
        return Err(io::Error::other("another process connected first"));
    }
    own.set_nonblocking(true)?;
    other.set_nonblocking(true)?;
    Ok((TcpStream::from_std(own)?, other))
}

/// Forwards a plain byte stream over an encrypted connection that has finished its handshake, until
/// both sides have closed.
pub async fn carry_bytes(local: TcpStream, remote: TcpStream, cipher: Cipher) -> io::Result<()> {
    let mut tunnel = Tunnel::new(local, remote, cipher);
    tunnel.is_raw = true;
    tunnel.run().await
}

/// Answers the handshake of a local program, and forwards its connection to `node`, encrypted with
/// `keys`, until both sides have closed. `accepts` checks the program's user name.
pub async fn carry(
    mut local: TcpStream,
    node: std::net::SocketAddr,
    keys: Keys,
    accepts: impl FnOnce(Option<&[u8]>) -> bool,
) -> Result<(), HandshakeError> {
    let pending = Pending::receive(&mut local, &Policy::OPEN).await?;
    if !accepts(pending.username()) {
        return Err(HandshakeError::Malformed);
    }

    let mut remote = TcpStream::connect(node).await?;
    remote.set_nodelay(true)?;
    // Ignore errors. Windows Server 2016 cannot set the number of retries, but the times are set
    // first, and still apply.
    let _ = SockRef::from(&remote).set_tcp_keepalive(&KEEPALIVE);
    local.set_nodelay(true)?;

    let connected = connect_as(&mut remote, pending.metadata(), Some(keys)).await;
    let (metadata, cipher) = match connected {
        Ok((remote, cipher)) => (remote, cipher.ok_or(HandshakeError::Encryption)?),
        Err(error) => {
            pending.refuse(&mut local, &error.to_string()).await?;
            return Err(error);
        }
    };

    let (program, _) = pending.answer(&mut local, &metadata).await?;
    let mut tunnel = Tunnel::new(local, remote, cipher);
    let carried = tunnel.run().await;
    // After an error, reset a sender's connection, so that the sender learns that messages are
    // lost. A receiver gets a normal close, because a reset would discard its last unread messages.
    if carried.is_err() && ["PUB", "PUSH"].contains(&program.socket_type.as_str()) {
        let _ = SockRef::from(&tunnel.local).set_linger(Some(Duration::ZERO));
    }
    Ok(carried?)
}

struct Tunnel {
    local: TcpStream,
    remote: TcpStream,
    encrypted: Encrypted,
    /// An incomplete frame from the local side.
    partial: BytesMut,
    /// Complete frames from the local side, not encrypted yet.
    to_remote: VecDeque<Bytes>,
    /// Decrypted frames from the remote side, if `is_raw`.
    frames: BytesMut,
    /// How many bytes of the current remote frame are still missing, if `is_raw`.
    left: usize,
    to_local: BytesMut,
    /// Whether the local side uses a stream of bytes instead of frames.
    is_raw: bool,
    local_ended: bool,
    remote_ended: bool,
}

impl Tunnel {
    fn new(local: TcpStream, remote: TcpStream, cipher: Cipher) -> Self {
        Self {
            local,
            remote,
            encrypted: Encrypted::new(cipher, WIDEST.message_bytes),
            partial: BytesMut::new(),
            to_remote: VecDeque::new(),
            frames: BytesMut::new(),
            left: 0,
            to_local: BytesMut::new(),
            is_raw: false,
            local_ended: false,
            remote_ended: false,
        }
    }

    /// Forwards bytes in both directions until both sides have ended. Passes on each half-close.
    async fn run(&mut self) -> io::Result<()> {
        loop {
            let writes = !self.to_remote.is_empty() || self.encrypted.is_writing();
            if self.local_ended && !writes {
                // Half-close only after everything is written, so that the node reads all of it.
                let _ = SockRef::from(&self.remote).shutdown(Shutdown::Write);
            }

            if self.remote_ended && self.to_local.is_empty() {
                let _ = SockRef::from(&self.local).shutdown(Shutdown::Write);
                if self.local_ended {
                    return Ok(());
                }
            }

            let waiting: usize = self.to_remote.iter().map(Bytes::len).sum();
            let reads_local = !self.local_ended && waiting < MAX_WAITING_BYTES;
            let reads_remote = !self.remote_ended && self.to_local.len() < MAX_WAITING_BYTES;
            tokio::select! {
                // After the end of the remote stream, only the socket's error reveals a reset.
                () = tokio::time::sleep(RESET_POLL), if self.remote_ended && !self.local_ended => {
                    if let Some(error) = self.remote.take_error()? {
                        return Err(error);
                    }
                }
                ready = wait_until_ready(&self.local, reads_local, !self.to_local.is_empty()) => {
                    self.serve_local(ready?, reads_local)?;
                }
                ready = wait_until_ready(&self.remote, reads_remote, writes) => {
                    self.serve_remote(ready?, reads_remote)?;
                }
            }
        }
    }

    /// Writes to the local socket and, if `reads`, reads from it. Queues whole frames for the
    /// remote side.
    fn serve_local(&mut self, ready: Ready, reads: bool) -> io::Result<()> {
        if ready.is_writable() && !self.to_local.is_empty() {
            let written = unless_blocked(self.local.try_write(&self.to_local))?;
            self.to_local.advance(written.unwrap_or(0));
        }

        let is_readable = ready.is_readable() || ready.is_read_closed();
        if !reads || !is_readable {
            return Ok(());
        }

        self.partial.reserve(READ_BYTES);
        self.local_ended = unless_blocked(self.local.try_read_buf(&mut self.partial))? == Some(0);
        if self.is_raw {
            self.frame_partial();
            return Ok(());
        }

        let mut whole = 0;
        while let Some(frame) = frame_at(&self.partial, whole) {
            let end = whole + frame.header + frame.length as usize;
            if end > self.partial.len() {
                break;
            }
            whole = end;
        }

        if whole > 0 {
            self.to_remote
                .push_back(self.partial.split_to(whole).freeze());
        }
        Ok(())
    }

    /// Wraps the bytes from the local side in a frame.
    fn frame_partial(&mut self) {
        if !self.partial.is_empty() {
            let mut header = Vec::new();
            put_header(&mut header, false, self.partial.len());
            self.to_remote.push_back(header.into());
            self.to_remote.push_back(self.partial.split().freeze());
        }
    }

    /// Strips the headers from the remote side's frames, and queues their bytes for the local side.
    fn strip_frame_headers(&mut self) {
        while !self.frames.is_empty() {
            if self.left == 0 {
                let Some(frame) = frame_at(&self.frames, 0) else {
                    return;
                };
                self.frames.advance(frame.header);
                self.left = frame.length as usize;
            }
            let count = self.left.min(self.frames.len());
            self.to_local.extend_from_slice(&self.frames[..count]);
            self.frames.advance(count);
            self.left -= count;
        }
    }

    /// Encrypts and writes to the remote socket and, if `reads`, reads and decrypts from it.
    fn serve_remote(&mut self, ready: Ready, reads: bool) -> io::Result<()> {
        let Self {
            remote, encrypted, ..
        } = self;
        if ready.is_writable() {
            unless_blocked(encrypted.write(&mut self.to_remote, |bytes| remote.try_write(bytes)))?;
        }
        let is_readable = ready.is_readable() || ready.is_read_closed();
        if !reads || !is_readable {
            return Ok(());
        }

        loop {
            let to = if self.is_raw {
                &mut self.frames
            } else {
                &mut self.to_local
            };
            to.reserve(READ_BYTES);
            let read = |incoming: &mut BytesMut| remote.try_read_buf(incoming);
            self.remote_ended = unless_blocked(encrypted.read(to, read))? == Some(0);
            // Keep reading, because the socket does not signal frames that are already decrypted.
            if !encrypted.has_open() {
                break;
            }
        }

        self.strip_frame_headers();
        if self.remote_ended {
            // Stop the keepalive probes. The node has closed its side, so its host may go away
            // before the program closes the other side.
            let _ = SockRef::from(&self.remote).set_keepalive(false);
        }
        Ok(())
    }
}

/// Waits until the socket is ready for one of these operations.
async fn wait_until_ready(stream: &TcpStream, read: bool, write: bool) -> io::Result<Ready> {
    match (read, write) {
        (true, true) => stream.ready(Interest::READABLE | Interest::WRITABLE).await,
        (true, false) => stream.ready(Interest::READABLE).await,
        (false, true) => stream.ready(Interest::WRITABLE).await,
        (false, false) => std::future::pending().await,
    }
}

/// The result of a non-blocking operation, or `None` if it would block.
fn unless_blocked(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Ok(count) => Ok(Some(count)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::keys::KeyPair;
    use crate::zmtp::handshake::{accept, connect};

    /// Accepts an encrypted connection from a program that pushes.
    async fn serving(listener: &TcpListener, node: KeyPair) -> TcpStream {
        let (mut stream, _) = listener.accept().await.unwrap();
        let policy = Policy {
            keys: &[node],
            ..Policy::OPEN
        };
        accept(&mut stream, policy, None, |_, _| Ok("PULL"))
            .await
            .unwrap();
        stream
    }

    #[tokio::test]
    async fn a_sender_learns_that_the_connection_to_the_node_was_reset() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (own, node) = (KeyPair::generate(), KeyPair::generate());
        let keys = Keys {
            own,
            server: node.public,
        };
        let (mut program, local) = pair().unwrap();
        let local = TcpStream::from_std(local).unwrap();
        let sending = async {
            let (_, stream) = tokio::join!(
                connect(&mut program, "PUSH", None),
                serving(&listener, node)
            );
            SockRef::from(&stream)
                .set_linger(Some(Duration::ZERO))
                .unwrap();
            drop(stream);
            program.read(&mut [0]).await
        };
        let (carried, read) = tokio::join!(carry(local, address, keys, |_| true), sending);
        assert!(carried.is_err());
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn a_connection_that_the_node_has_ended_is_not_probed() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let (own, node) = (KeyPair::generate(), KeyPair::generate());
        let keys = Keys {
            own,
            server: node.public,
        };
        let mut remote = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        SockRef::from(&remote).set_keepalive(true).unwrap();
        let connecting = connect(&mut remote, "PUSH", Some(keys));
        let (connected, stream) = tokio::join!(connecting, serving(&listener, node));
        let (mut program, local) = pair().unwrap();
        let local = TcpStream::from_std(local).unwrap();
        let mut tunnel = Tunnel::new(local, remote, connected.unwrap().1.unwrap());
        let ending = async {
            drop(stream);
            assert_eq!(program.read(&mut [0]).await.unwrap(), 0);
            drop(program);
        };
        let (carried, ()) = tokio::join!(tunnel.run(), ending);
        carried.unwrap();
        assert!(!SockRef::from(&tunnel.remote).keepalive().unwrap());
    }
}
