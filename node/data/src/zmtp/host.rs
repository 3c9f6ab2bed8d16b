//! Queries the operating system about a connection and its remote host.

use std::time::Duration;

use socket2::Socket;
use tokio::net::TcpStream;
use zmesh_core::connection::Acks;

/// How long the remote host has been silent, if several retransmissions or probes were not
/// answered. A live host answers even if its program does not read.
#[cfg(target_os = "linux")]
pub(crate) fn silence(stream: &TcpStream) -> Option<Duration> {
    linux::Info::for_stream(stream).ok()?.silence()
}

/// Other systems are not asked. They detect a dead host by themselves, although later.
#[cfg(not(target_os = "linux"))]
pub(crate) fn silence(_stream: &TcpStream) -> Option<Duration> {
    None
}

/// The packets that the system has sent since a connection was opened. Both numbers wrap around.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Packets {
    pub(crate) sent: u32,
    /// The resent packets, without those that turned out to be needless, such as after a late ack
    /// from a busy host.
    pub(crate) resent: u32,
    /// Whether unsent data waits in the kernel, because the line is saturated.
    pub(crate) has_backlog: bool,
}

/// The packet counts of a connection. Linux reports them since version 4.19.
#[cfg(target_os = "linux")]
pub(crate) fn packets(stream: &TcpStream) -> Option<Packets> {
    linux::Info::for_stream(stream).ok()?.packets()
}

/// Other systems are not asked.
#[cfg(not(target_os = "linux"))]
pub(crate) fn packets(_stream: &TcpStream) -> Option<Packets> {
    None
}

/// How much the remote host has acked. The program there may not have read it yet. Linux reports
/// this since version 4.6.
#[cfg(target_os = "linux")]
pub(crate) fn acks(stream: &TcpStream) -> Option<Acks> {
    // An error means that the connection has ended. The next read detects that.
    let ended = Acks {
        is_all: false,
        bytes: 0,
    };
    linux::Info::for_stream(stream).map_or(Some(ended), |it| it.acks())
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
    use std::os::fd::AsRawFd;
    use std::time::Duration;

    use nix::errno::Errno;
    use nix::libc::{IPPROTO_TCP, TCP_INFO, getsockopt, socklen_t};
    use tokio::net::TcpStream;

    use super::{Acks, Packets};

    /// How many retransmissions, or probes of a closed window, must be unanswered before the host
    /// counts as silent. A bad network can lose one or two.
    const MIN_UNANSWERED: u8 = 3;

    // The offsets of the fields in `struct tcp_info`, and the end of the last field that is used.
    const RETRANSMITS: usize = 2;
    const PROBES: usize = 3;
    const UNACKED: usize = 24;
    const LAST_ACK_RECEIVED: usize = 56;
    const ALL_RETRANSMITS: usize = 100;
    const BYTES_ACKED: usize = 120;
    const SEGMENTS_OUT: usize = 136;
    const BYTES_NOT_SENT: usize = 144;
    const NEEDLESS_RETRANSMITS: usize = 216;
    const INFO_BYTES: usize = 220;

    /// The beginning of the kernel's `struct tcp_info`. An old kernel has fewer fields, and QEMU
    /// passes on only four bytes.
    pub(super) struct Info {
        bytes: [u8; INFO_BYTES],
        length: usize,
    }

    impl Info {
        #[allow(unsafe_code, reason = "nix panics if the answer is shorter")]
        pub(super) fn for_stream(stream: &TcpStream) -> Result<Self, Errno> {
            let mut bytes = [0; INFO_BYTES];
            let mut length = INFO_BYTES as socklen_t;
            let socket = stream.as_raw_fd();
            let buffer = bytes.as_mut_ptr().cast();
            // SAFETY: the socket is open, and the buffer has room for `length` bytes.
            let code = unsafe { getsockopt(socket, IPPROTO_TCP, TCP_INFO, buffer, &mut length) };
            Errno::result(code)?;
            let length = INFO_BYTES.min(length as usize);
            Ok(Self { bytes, length })
        }

        pub(super) fn acks(&self) -> Option<Acks> {
            let waiting = [self.number(UNACKED)?, self.number(BYTES_NOT_SENT)?];
            Some(Acks {
                is_all: waiting == [0, 0],
                bytes: u64::from_ne_bytes(self.field(BYTES_ACKED)?),
            })
        }

        pub(super) fn packets(&self) -> Option<Packets> {
            let needless = self.number(NEEDLESS_RETRANSMITS)?;
            Some(Packets {
                sent: self.number(SEGMENTS_OUT)?,
                resent: self.number(ALL_RETRANSMITS)?.wrapping_sub(needless),
                has_backlog: self.number(BYTES_NOT_SENT)? > 0,
            })
        }

        pub(super) fn silence(&self) -> Option<Duration> {
            let [retransmits] = self.field(RETRANSMITS)?;
            let [probes] = self.field(PROBES)?;
            let since = Duration::from_millis(self.number(LAST_ACK_RECEIVED)?.into());
            (retransmits.max(probes) >= MIN_UNANSWERED).then_some(since)
        }

        fn number(&self, offset: usize) -> Option<u32> {
            self.field(offset).map(u32::from_ne_bytes)
        }

        fn field<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
            self.bytes.get(offset..self.length)?.first_chunk().copied()
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_short_answer_tells_only_what_it_contains() {
            for (system, length, expected) in [
                ("QEMU", 4, [false, false, false]),
                ("Linux 3.10", 104, [true, false, false]),
                ("Linux 4.6", 160, [true, true, false]),
                ("Linux 4.19", INFO_BYTES, [true, true, true]),
            ] {
                let bytes = [MIN_UNANSWERED; INFO_BYTES];
                let info = Info { bytes, length };
                let (silence, acks, packets) = (info.silence(), info.acks(), info.packets());
                let known = [silence.is_some(), acks.is_some(), packets.is_some()];
                assert_eq!(known, expected, "{system}");
            }
        }
    }
}
