//! Queries the operating system about a connection and its remote host.

use std::time::Duration;

use socket2::Socket;
use tokio::net::TcpStream;

/// How long the remote host has not answered, if the system has tried several times in vain. A live
/// host answers even if its program does not read.
#[cfg(target_os = "linux")]
pub(crate) fn silence(stream: &TcpStream) -> Option<Duration> {
    linux::silence(stream)
}

/// Other systems are not asked: they find out themselves, if later.
#[cfg(not(target_os = "linux"))]
pub(crate) fn silence(_stream: &TcpStream) -> Option<Duration> {
    None
}

/// The packets that the system has sent since a connection was opened. Both numbers wrap around.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Packets {
    pub(crate) sent: u32,
    /// Without those that turned out to be needless, as after a late ack of a busy host.
    pub(crate) resent: u32,
}

/// Linux tells them since version 4.19.
#[cfg(target_os = "linux")]
pub(crate) fn packets(stream: &TcpStream) -> Option<Packets> {
    linux::HAS_LATEST.then(|| linux::packets(stream))?
}

/// Other systems are not asked.
#[cfg(not(target_os = "linux"))]
pub(crate) fn packets(_stream: &TcpStream) -> Option<Packets> {
    None
}

/// What the remote host has acked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acks {
    /// Whether this is everything that was written.
    pub(crate) is_all: bool,
    /// Bytes since the connection was opened, including those of the handshake.
    pub(crate) bytes: u64,
}

/// How much the remote host has acked. The program there may not have read it yet. Linux tells this
/// since version 4.6.
#[cfg(target_os = "linux")]
pub(crate) fn acks(stream: &TcpStream) -> Option<Acks> {
    linux::HAS_LATER.then(|| linux::acks(stream))
}

/// Other systems are not asked.
#[cfg(not(target_os = "linux"))]
pub(crate) fn acks(_stream: &TcpStream) -> Option<Acks> {
    None
}

/// Bytes that wait to be read.
#[cfg(unix)]
pub(crate) fn arrived(socket: &Socket) -> usize {
    let arrived = rustix::io::ioctl_fionread(socket);
    arrived.map_or(0, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// Other systems are not asked.
#[cfg(not(unix))]
pub(crate) fn arrived(_socket: &Socket) -> usize {
    0
}

#[cfg(target_os = "linux")]
mod linux {
    use std::fs;
    use std::sync::LazyLock;
    use std::time::Duration;

    use nix::getsockopt_impl;
    use nix::libc::{self, IPPROTO_TCP, TCP_INFO};
    use nix::sys::socket::getsockopt;
    use nix::sys::socket::sockopt::GetStruct;
    use tokio::net::TcpStream;

    use super::{Acks, Packets};

    /// Retransmissions, or probes of a closed window, that must have been in vain: one or two get
    /// lost on a bad network.
    const IN_VAIN: u8 = 3;

    /// The part of the kernel's `struct tcp_info` that every version of Linux has.
    const INFO_BYTES: usize = 104;
    const RETRANSMITS: usize = 2;
    const PROBES: usize = 3;
    const LAST_ACK_RECEIVED: usize = 56;
    const ALL_RETRANSMITS: usize = 100;

    /// The part that Linux has since version 4.6.
    const LATER_BYTES: usize = 148;
    const UNACKED: usize = 24;
    const BYTES_ACKED: usize = 120;
    const SEGMENTS_OUT: usize = 136;
    const BYTES_NOT_SENT: usize = 144;

    /// The part that it has since version 4.19.
    const LATEST_BYTES: usize = 220;
    const NEEDLESS_RETRANSMITS: usize = 216;

    /// Whether this kernel has these parts. Without them, `getsockopt` would panic.
    pub(super) static HAS_LATER: LazyLock<bool> =
        LazyLock::new(|| release().map_or(true, |it| is_at_least(&it, (4, 6))));
    pub(super) static HAS_LATEST: LazyLock<bool> =
        LazyLock::new(|| release().is_ok_and(|it| is_at_least(&it, (4, 19))));

    fn release() -> std::io::Result<String> {
        fs::read_to_string("/proc/sys/kernel/osrelease")
    }

    fn is_at_least(release: &str, (major, minor): (u32, u32)) -> bool {
        let mut numbers = release
            .split(|it: char| !it.is_ascii_digit())
            .map(|it| it.parse::<u32>().unwrap_or(0));
        (numbers.next(), numbers.next()) >= (Some(major), Some(minor))
    }

    #[derive(Clone, Copy, Debug)]
    struct TcpInfo;

    #[derive(Clone, Copy, Debug)]
    struct LaterInfo;

    #[derive(Clone, Copy, Debug)]
    struct LatestInfo;

    getsockopt_impl!(
        TcpInfo,
        IPPROTO_TCP,
        TCP_INFO,
        [u8; INFO_BYTES],
        GetStruct<[u8; INFO_BYTES]>
    );

    getsockopt_impl!(
        LaterInfo,
        IPPROTO_TCP,
        TCP_INFO,
        [u8; LATER_BYTES],
        GetStruct<[u8; LATER_BYTES]>
    );

    getsockopt_impl!(
        LatestInfo,
        IPPROTO_TCP,
        TCP_INFO,
        [u8; LATEST_BYTES],
        GetStruct<[u8; LATEST_BYTES]>
    );

    pub(super) fn acks(stream: &TcpStream) -> Acks {
        let Ok(info) = getsockopt(stream, LaterInfo) else {
            // The connection has ended, which its next read finds.
            return Acks {
                is_all: false,
                bytes: 0,
            };
        };
        let is_zero = |from: usize| info[from..from + 4] == [0; 4];
        let acked = info[BYTES_ACKED..].first_chunk().copied();
        Acks {
            is_all: is_zero(UNACKED) && is_zero(BYTES_NOT_SENT),
            bytes: acked.map_or(0, u64::from_ne_bytes),
        }
    }

    pub(super) fn packets(stream: &TcpStream) -> Option<Packets> {
        let info = getsockopt(stream, LatestInfo).ok()?;
        let count = |at: usize| info[at..].first_chunk().copied().map(u32::from_ne_bytes);
        let sent = count(SEGMENTS_OUT)?;
        let resent = count(ALL_RETRANSMITS)?.wrapping_sub(count(NEEDLESS_RETRANSMITS)?);
        Some(Packets { sent, resent })
    }

    pub(super) fn silence(stream: &TcpStream) -> Option<Duration> {
        let info = getsockopt(stream, TcpInfo).ok()?;
        let since = info[LAST_ACK_RECEIVED..].first_chunk().copied()?;
        let in_vain = info[RETRANSMITS].max(info[PROBES]);
        let since = Duration::from_millis(u32::from_ne_bytes(since).into());
        (in_vain >= IN_VAIN).then_some(since)
    }

    #[cfg(test)]
    mod tests {
        use super::is_at_least;

        #[test]
        fn only_kernels_with_the_later_part_are_asked_for_it() {
            for old in ["2.6.32-754.el6.x86_64", "3.10.0-1160.el7", "4.5.7\n", ""] {
                assert!(!is_at_least(old, (4, 6)), "{old}");
            }
            for new in ["4.6.0-rc1", "4.19.0-27-amd64\n", "5.4", "6.18.44"] {
                assert!(is_at_least(new, (4, 6)), "{new}");
            }
        }
    }
}
