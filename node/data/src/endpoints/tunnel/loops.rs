//! Finds a tunnel that connects to its own bound end, which would open connections for ever.
//!
//! Equal addresses prove nothing, because nodes can be in separate networks. So the client's node
//! sends a fingerprint of each connection, and the server's node refuses the connections that it
//! has dialed itself.

use std::io;
use std::net::SocketAddr;

use crate::driver::Driver;
use crate::zmtp::stream::Stream;

pub(super) const LOOP: &str = "the tunnel connects to its own bound end: on the server's host, \
                               give bind another address than connect";

/// A text that identifies a connection, and is the same at both of its ends.
pub(super) fn fingerprint(
    driver: &Driver,
    name: &str,
    stream: &Stream,
    is_dialed: bool,
) -> Option<String> {
    let ends = ends(stream, is_dialed).ok()?;
    Some(format!("{name} {} {ends}", driver.me.host))
}

/// Describes the client's end of a connection, followed by the server's end.
fn ends(stream: &Stream, is_dialed: bool) -> io::Result<String> {
    let tcp = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port());
    Ok(match (stream, is_dialed) {
        (Stream::Tcp(it), true) => format!("{} {}", tcp(it.local_addr()?), tcp(it.peer_addr()?)),
        (Stream::Tcp(it), false) => format!("{} {}", tcp(it.peer_addr()?), tcp(it.local_addr()?)),
        #[cfg(unix)]
        (Stream::Ipc(it), true) => format!("{} {:?}", std::process::id(), it.peer_addr()?),
        #[cfg(unix)]
        (Stream::Ipc(it), false) => {
            let process = it.peer_cred()?.pid().unwrap_or(0);
            format!("{process} {:?}", it.local_addr()?)
        }
    })
}
