//! The options of a socket that sends the messages of a link.

use std::io;

use tokio::net::TcpStream;

/// Limits the unsent bytes in the kernel. The core interleaves the messaging patterns fairly, but
/// the kernel's queue does not. Without a limit, that queue grows to 4 MiB, and a request waits 8 s
/// behind a publisher on a link of 4 Mbit/s.
#[cfg(target_os = "linux")]
const UNSENT_BYTES: u32 = 256 << 10;

/// The largest MTU of real networks. Only loopback has more.
const JUMBO_BYTES: usize = 9216;

pub(super) fn configure(stream: &TcpStream) -> io::Result<()> {
    // Some sandboxes lack this option, and the link works without it.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES);
    stream.set_nodelay(true)
}

/// The largest packet that a connection sends.
pub(super) fn packet_bytes(stream: &TcpStream) -> usize {
    #[cfg(unix)]
    if let Ok(bytes) = socket2::SockRef::from(stream).tcp_mss() {
        return JUMBO_BYTES.min(bytes as usize);
    }
    let _ = stream;
    JUMBO_BYTES
}
