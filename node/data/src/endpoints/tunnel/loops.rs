//! Finds a tunnel that connects to its own bound end, which would open connections for ever.
//!
//! Equal addresses prove nothing, because nodes can be in separate networks. So the client's node
//! sends a fingerprint of each connection, and the server's node refuses the connections that it
//! has dialed itself.

use std::io;
use std::net::SocketAddr;

use crate::driver::Driver;
use crate::settings::Role;
use crate::zmtp::stream::Stream;

pub(super) const LOOP: &str = "the tunnel connects to its own bound end: on the server's host, \
                               give bind another address than connect";

/// A text that identifies a connection, and is the same at both of its ends.
pub(super) fn fingerprint(
    driver: &Driver,
    name: &str,
    stream: &Stream,
    role: Role,
) -> Option<String> {
    let ends = describe_ends(stream, role).ok()?;
    Some(format!("{name} {} {ends}", driver.me.host))
}

/// Describes the client's end of a connection, followed by the server's end.
fn describe_ends(stream: &Stream, role: Role) -> io::Result<String> {
    let canonical = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port());
    Ok(match (stream, role) {
        (Stream::Tcp(tcp), _) => {
            let local = canonical(tcp.local_addr()?);
            let peer = canonical(tcp.peer_addr()?);
            match role {
                Role::Connect => format!("{local} {peer}"),
                Role::Bind => format!("{peer} {local}"),
            }
        }
        #[cfg(unix)]
        (Stream::Ipc(ipc), Role::Connect) => {
            format!("{} {:?}", std::process::id(), ipc.peer_addr()?)
        }
        #[cfg(unix)]
        (Stream::Ipc(ipc), Role::Bind) => {
            let process = ipc.peer_cred()?.pid().unwrap_or(0);
            format!("{process} {:?}", ipc.local_addr()?)
        }
    })
}
