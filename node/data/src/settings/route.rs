//! Asks the operating system for this host's addresses. Nothing is sent: connecting a UDP socket
//! only reads the routing table.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Addresses that are reserved for documentation, so only the default route leads to them.
const OUTSIDE_V4: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const OUTSIDE_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1));

/// This host's address on its route to `peer`, or on its default route. Returns `None` unless
/// others can use that address to connect to a listener on the wildcard address `bind`.
pub(crate) fn source_address(bind: IpAddr, peer: Option<SocketAddr>) -> Option<IpAddr> {
    let outside = if bind.is_ipv4() {
        OUTSIDE_V4
    } else {
        OUTSIDE_V6
    };
    let to = peer.unwrap_or(SocketAddr::new(outside, 9));
    let any = if to.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        bind
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_unspecified())
}

/// Whether this host has the address. Only `AddrNotAvailable` counts as a no, because other errors,
/// such as a lack of file descriptors, prove nothing.
pub(crate) fn is_assigned(ip: IpAddr) -> bool {
    !UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
