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
    // This lets a restarted node bind its port while old connections linger. On Windows, the option
    // would let two processes share the port.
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

/// Returns the error that [`listen`] would return if the port were free. The probe binds a UDP
/// socket: UDP has the same rules for addresses and privileged ports, and takes no port away from a
/// node.
pub fn probe(mut address: SocketAddr) -> io::Result<()> {
    if address.port() >= FIRST_UNPRIVILEGED_PORT {
        address.set_port(0);
    }
    match UdpSocket::bind(address) {
        Err(error) if error.kind() != AddrInUse => Err(error),
        _ => Ok(()),
    }
}

/// Converts an IPv4-mapped address to IPv4. A socket that listens on `::` sees IPv4 peers as
/// `::ffff:10.0.0.8`, a form that nobody searches for.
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
            Err(error) => back_off_after_error(&error, port, metrics).await,
        }
    }
}

/// Waits until it makes sense to accept again.
async fn back_off_after_error(error: &io::Error, port: &'static str, metrics: &Metrics) {
    // These errors mean that the client has disconnected before it was accepted. Windows reports
    // that as a reset.
    if !matches!(error.kind(), ConnectionAborted | ConnectionReset) {
        shortage::report(metrics, port, error);
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}
