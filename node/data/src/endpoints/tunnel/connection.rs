//! Copies the bytes of one connection between a program's socket and the core.

use std::io::{self, ErrorKind::WouldBlock};
use std::net::Shutdown;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use socket2::TcpKeepalive;
use tokio::io::Interest;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use zmesh_core::core::TunnelStatus;
use zmesh_core::output::TunnelId;

use super::ahead::ReadAhead;
use super::closing::{CHECK_EVERY, Closing, Tunnel};
use super::{NEEDS_KEY, admits, report_failure};
use crate::driver::{Driver, EndpointState, Phase};
use crate::zmtp::host;
use crate::zmtp::intake::{ARENA_BYTES, Intake, Read};
use crate::zmtp::stream::{Peer, Stream};

/// A program's host may be silent for as long as a node may.
const HOST_TIMEOUT: Duration = Duration::from_secs(20);
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(10))
    .with_interval(Duration::from_secs(2))
    .with_retries(5);

/// How long a program may keep its socket open after the tunnel connection has closed and the
/// program's host has acked all bytes. If the node closed its own socket first, a reset could
/// discard those bytes.
const LINGER: Duration = Duration::from_secs(5);

/// How many bytes are discarded for a peer that is gone. A program may need to finish a write
/// before it reads the peer's last bytes, but a program that only keeps writing must get an error.
/// The limit includes the bytes that were read ahead or waited in sockets.
const MAX_DISCARDED_BYTES: usize = 16 << 20;

/// After a read of at least this size, the socket stays marked as readable, because more bytes may
/// have been waiting for room in it.
const BACKLOG_BYTES: usize = 16 << 10;

/// How many reads ahead of the credit one connection may do before others get their turn.
const READS_PER_TURN: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    Open,
    /// All bytes are written, and the socket is shut down for writing.
    Ended,
    /// The program is gone. What it has sent before is still read.
    Failed,
}

/// Invariant: the connection ends only after the program's last byte, unless the other end has
/// closed or only writes.
struct Connection<'a> {
    driver: &'a Driver,
    id: TunnelId,
    stream: Stream,
    ahead: ReadAhead<'a>,
    /// The bytes that were discarded since the last one was passed on.
    discarded: usize,
    is_reading: bool,
    writing: Writing,
    /// Whether bytes have passed since the last check.
    is_active: bool,
    closing: Closing<'a>,
    lingered_for: Duration,
}

pub(super) fn configure(stream: &Stream) {
    if let Some(tcp) = stream.as_tcp() {
        // These calls fail only for a broken connection, which the first read detects.
        let _ = tcp.set_nodelay(true);
        let _ = stream.socket().set_tcp_keepalive(&KEEPALIVE);
    }
}

/// Serves a connection of the core until it ends, and removes it.
pub(super) async fn serve_connection(
    driver: &Driver,
    tunnel: &EndpointState,
    id: TunnelId,
    stream: Stream,
    peer: Peer,
) {
    let connection = Connection {
        driver,
        id,
        stream,
        ahead: ReadAhead::new(driver.tunnels.ahead_bytes()),
        discarded: 0,
        is_reading: true,
        writing: Writing::Open,
        is_active: true,
        closing: Closing::new(driver.tunnels.busy_until()),
        lingered_for: Duration::ZERO,
    };
    tunnel.connections.set(tunnel.connections.get() + 1);
    connection.run(tunnel, peer).await;
    tunnel.connections.set(tunnel.connections.get() - 1);
    if let Some(error) = driver.tunnel(|it| it.remove(id)) {
        report_failure(driver, tunnel, &error);
    }
}

impl Connection<'_> {
    /// Moves bytes between the socket and the core, in both directions, until the connection is
    /// done.
    async fn run(mut self, tunnel: &EndpointState, peer: Peer) {
        let driver = self.driver;
        let id = self.id;
        let mut turn_bytes = 0;
        let wake = driver.tunnels.register(id);
        let mut checks = interval_at(Instant::now() + CHECK_EVERY, CHECK_EVERY);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while !self.is_done() {
            let Some(status) = driver.tunnel(|it| it.status(id)) else {
                break;
            };
            if status.is_ended && self.writing == Writing::Open {
                // If the program is gone, the next read says so.
                let _ = self.stream.socket().shutdown(Shutdown::Write);
                self.writing = Writing::Ended;
                continue;
            }

            let reads = self.is_reading && status.room > 0;
            let writes = !status.unwritten.is_empty();
            tokio::select! {
                _ = self.stream.ready(Interest::READABLE), if reads && self.ahead.is_empty() => {
                    turn_bytes += self.read(&status);
                }
                () = std::future::ready(()), if reads && !self.ahead.is_empty() => {
                    let bytes = self.ahead.take(status.room);
                    turn_bytes += self.pass_on(bytes, &status);
                }
                _ = self.stream.ready(Interest::WRITABLE), if writes => {
                    self.read_ahead().await;
                    turn_bytes += self.write(&status.unwritten);
                }
                () = wake.notified() => {}
                _ = checks.tick() => {
                    self.check_settings(tunnel, peer, &status);
                    if self.is_abandoned(&status) {
                        break;
                    }
                }
            }
            if turn_bytes >= 2 * ARENA_BYTES {
                turn_bytes = 0;
                tokio::task::yield_now().await;
            }
        }

        driver.tunnels.unregister(id);
    }

    fn is_done(&self) -> bool {
        let has_ended_both_ways = !self.is_reading && self.writing != Writing::Open;
        has_ended_both_ways || self.discarded > MAX_DISCARDED_BYTES
    }

    fn read_socket(&self, room: usize) -> io::Result<Read> {
        let read = Intake::default().read(&mut self.driver.arena.borrow_mut(), |buffer| {
            self.stream.try_read_buf(&mut buffer.limit(room))
        });
        if matches!(&read, Ok(Read::Data(bytes)) if bytes.len() < room.min(BACKLOG_BYTES)) {
            self.stream.clear_readable();
        }
        read
    }

    /// Empties the socket before a write. If the program has exited, the write makes the program's
    /// host discard all data that it has not sent yet.
    async fn read_ahead(&mut self) {
        let budget = self.driver.tunnel(|it| it.budget());
        let mut reads = 0;
        // An end of the stream or an error can be ignored here, because the next read finds it
        // again.
        while let room @ 1.. = self.ahead.free_bytes(budget)
            && let Ok(Read::Data(bytes)) = self.read_socket(room)
        {
            self.ahead.push(&bytes);
            reads += 1;
            if reads % READS_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    fn pass_on(&mut self, bytes: Bytes, status: &TunnelStatus) -> usize {
        let count = bytes.len();
        self.driver.tunnel(|it| it.handle_read(self.id, bytes));
        self.driver.tunnels.count(count, 0);
        self.discarded = if status.is_closed {
            self.discarded + count
        } else {
            0
        };
        self.is_active = true;
        count
    }

    fn read(&mut self, status: &TunnelStatus) -> usize {
        match self.read_socket(status.room) {
            Ok(Read::Data(bytes)) => return self.pass_on(bytes.freeze(), status),
            Ok(Read::Blocked | Read::More) => {}
            Ok(Read::Closed) => {
                self.is_reading = false;
                self.driver.tunnel(|it| it.handle_end(self.id));
            }
            Err(_) => {
                self.is_reading = false;
                self.writing = Writing::Failed;
            }
        }
        0
    }

    fn write(&mut self, bytes: &[u8]) -> usize {
        let written = (self.writing == Writing::Open).then(|| self.stream.try_write(bytes));
        let count = match written {
            Some(Ok(count)) => {
                self.driver.tunnels.count(0, count);
                self.discarded = 0;
                count
            }
            Some(Err(error)) if error.kind() == WouldBlock => return 0,
            // Discard the bytes, so that the program at the other end does not block. It may not
            // read until it has finished its write.
            _ => {
                let _ = self.stream.socket().shutdown(Shutdown::Write);
                self.writing = Writing::Failed;
                self.discarded += bytes.len();
                bytes.len()
            }
        };
        self.driver.tunnel(|it| it.handle_written(self.id, count));
        self.is_active = true;
        count
    }

    fn check_settings(&mut self, tunnel: &EndpointState, peer: Peer, status: &TunnelStatus) {
        let is_blocked = status.room == 0 || !status.unwritten.is_empty();
        let is_busy = std::mem::take(&mut self.is_active) || is_blocked;
        let state = match (tunnel.is_removed.get(), *self.driver.phase.borrow()) {
            (false, _) => Tunnel::Open,
            (true, Phase::Leaving) => Tunnel::Leaving,
            (true, _) => Tunnel::Removed,
        };
        if !admits(self.driver, tunnel, peer) {
            self.driver.tunnel(|it| it.close(self.id, Some(NEEDS_KEY)));
        } else if self.closing.check(state, is_busy, self.driver.now()) {
            let error = is_busy.then_some("a drain or reload has cut a busy connection");
            self.driver.tunnel(|it| it.close(self.id, error));
        }
    }

    fn is_abandoned(&mut self, status: &TunnelStatus) -> bool {
        let tcp = self.stream.as_tcp();
        if status.is_closed
            && status.is_ended
            && tcp.and_then(host::acks).is_none_or(|it| it.is_all)
        {
            self.lingered_for += CHECK_EVERY;
        }
        let is_reset = !self.is_reading && !matches!(self.stream.socket().take_error(), Ok(None));
        if is_reset || self.lingered_for >= LINGER {
            return true;
        }
        tcp.and_then(host::silence)
            .is_some_and(|silence| silence >= HOST_TIMEOUT)
    }
}
