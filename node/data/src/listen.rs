//! Binds the ports of a node, and accepts connections on them.

#[cfg(unix)]
mod ipc;
mod listener;
mod pending;

use std::io;
use std::io::ErrorKind::{AddrInUse, ConnectionAborted, ConnectionReset};
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::net::TcpStream;

#[cfg(unix)]
pub(crate) use self::ipc::{check_writable, system_path};
pub use self::listener::Bound;
pub(crate) use self::listener::Listener;
pub(crate) use self::pending::Pending;
use crate::metrics::{Metrics, shortage};

/// How many connections the kernel holds until they are accepted.
const BACKLOG: i32 = 1024;

const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// The pause after an accept that failed because no file descriptor was free. Trying again at once
/// would be useless.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Creates a non-blocking listener, for a tokio runtime.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // A restarted node takes its port again although old connections linger. On Windows the
    // option would let two processes share the port.
    #[cfg(not(windows))]
    socket.set_reuse_address(true)?;
    if matches!(address.ip(), IpAddr::V6(ip) if ip.is_unspecified()) {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Fails as [`listen`] would if the port were free. UDP has the same rules for addresses and for
/// privileged ports, and takes no port from a node.
pub fn probe(mut address: SocketAddr) -> io::Result<()> {
    if address.port() >= FIRST_UNPRIVILEGED_PORT {
        address.set_port(0);
    }
    match UdpSocket::bind(address) {
        Err(error) if error.kind() != AddrInUse => Err(error),
        _ => Ok(()),
    }
}

/// A socket that listens on `::` sees IPv4 peers as `::ffff:10.0.0.8`, which nobody searches for.
pub fn canonical(mut peer: SocketAddr) -> SocketAddr {
    peer.set_ip(peer.ip().to_canonical());
    peer
}

/// Accepts the next connection. `port` is one of [`shortage::WANTED_FOR`]. While no file descriptor
/// is free, connections wait in the kernel.
pub(crate) async fn accept(
    listener: &tokio::net::TcpListener,
    port: &'static str,
    metrics: &Metrics,
) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => return (stream, canonical(peer)),
            Err(error) => recover(&error, port, metrics).await,
        }
    }
}

/// Waits until it makes sense to accept again.
async fn recover(error: &io::Error, port: &'static str, metrics: &Metrics) {
    // These mean that the client has disconnected before it was accepted. Windows reports a reset.
    if !matches!(error.kind(), ConnectionAborted | ConnectionReset) {
        shortage::report(metrics, port, error);
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}
