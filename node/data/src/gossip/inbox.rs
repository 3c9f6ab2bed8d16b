//! Receives gossip packets: a ZMTP ROUTER socket on its own thread, so that nothing delays it.
//!
//! It does not use libzmq, because libzmq stores incomplete messages with any number of frames, and
//! does not report why it closed a connection.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::ops::ControlFlow;
use std::rc::Rc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, timeout};
use zmesh_gossip::MAX_PACKET_IN;

use super::commands::GossipCommands;
use crate::auth::{Closed, Guards, SEALED_BYTES};
use crate::listen;
use crate::listen::Pending;
use crate::metrics::{GOSSIP_REJECTED, Metrics};
use crate::zmtp::frames::{FrameError, FrameLimits, command_parts};
use crate::zmtp::handshake::{self, Policy};
use crate::zmtp::intake::{Arena, Read, Scanned};
use crate::zmtp::pipe::Pipe;
use crate::zmtp::{CloseReason, heartbeat};

/// How many packets may wait for the gossip thread. If there is no room, connections take turns to
/// add a packet, and are not read in the meantime. So a flood on one connection cannot displace the
/// packets of others.
const PACKETS: usize = 128;

/// The maximum number of connections. A member has one, and briefly a second one when it
/// reconnects.
const MAX_CONNECTIONS: usize = 4096;

/// How many connections may be open without having sent a readable packet. Anybody can connect, so
/// above this limit the oldest such connection is closed, to leave room for members.
const MAX_UNPROVEN: usize = 1024;

/// How long a handshake may take: several round trips of 2 s.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection may take to send its first readable packet. Members connect only when they
/// have a packet to send.
pub(super) const FIRST_PACKET: Duration = Duration::from_secs(60);

/// TCP keepalive detects peers whose host has vanished. These are the idle time before the first
/// probe, and the interval between probes. Membership does not count the probes as signs of life.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How often refused packets are logged.
const REFUSED_AGAIN: Duration = Duration::from_secs(10);

/// A DEALER sends a packet as one frame. Allowing two frames distinguishes a wrong message from a
/// flood.
const LIMITS: FrameLimits = FrameLimits {
    message_bytes: MAX_PACKET_IN + SEALED_BYTES + 64,
    frames: 2,
};

/// How many reads one connection may do before others get their turn.
const READS_PER_TURN: usize = 4;

/// The running inbox thread. Dropping this handle closes the port and all connections.
pub(super) struct Inbox {
    packets: mpsc::Receiver<Packet>,
    /// Dropping this sender ends the thread.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Inbox {
    /// Starts to accept connections. Each packet wakes the gossip thread. A connection is closed if
    /// its first readable packet does not arrive in time.
    pub(super) fn start(
        listener: StdListener,
        gossip: GossipCommands,
        metrics: Metrics,
        guards: Guards,
        first_packet: Duration,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let listener = {
            let _within = runtime.enter();
            TcpListener::from_std(listener)?
        };
        let (sender, packets) = mpsc::channel(PACKETS);
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::Builder::new()
            .name("gossip-in".into())
            .spawn(move || {
                let shared = Shared {
                    packets: sender,
                    gossip,
                    metrics,
                    guards,
                    first_packet,
                    unproven: Pending::new(MAX_UNPROVEN),
                    arena: RefCell::default(),
                    logged_at: Cell::default(),
                };
                LocalSet::new().block_on(&runtime, async {
                    spawn_local(accept(Rc::new(shared), listener));
                    // No message is ever sent. This completes when the sender is dropped.
                    let _ = stopped.await;
                });
            })?;
        Ok(Self {
            packets,
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// The next packet, if one waits.
    pub(super) fn receive(&mut self) -> Option<Packet> {
        self.packets.try_recv().ok()
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that takes gossip in panicked");
        }
    }
}

/// State that all connections share.
struct Shared {
    packets: mpsc::Sender<Packet>,
    gossip: GossipCommands,
    metrics: Metrics,
    guards: Guards,
    first_packet: Duration,
    unproven: Pending,
    arena: RefCell<Arena>,
    /// When a refused packet was last logged.
    logged_at: Cell<Option<Instant>>,
}

/// A received packet.
pub(super) struct Packet {
    pub(super) bytes: Bytes,
    /// Whether it was encrypted.
    pub(super) encrypted: bool,
}

impl Shared {
    /// Counts a refused packet, and logs it now and then.
    fn report_refused_packet(&self, peer: SocketAddr, closed: Closed) {
        let (reason, remedy) = match closed {
            Closed::Plain => (
                "plain",
                "give that node the key of this mesh (--key), or let it in without: plain-nodes",
            ),
            Closed::OtherKey => ("other_key", "both nodes need the same key: --key"),
        };
        self.metrics.add(&GOSSIP_REJECTED, &[reason], 1);

        let now = Instant::now();
        let is_logged = self
            .logged_at
            .get()
            .is_some_and(|at| now < at + REFUSED_AGAIN);
        if !is_logged {
            self.logged_at.set(Some(now));
            tracing::warn!(%peer, reason, remedy, "gossip of a node without the right key refused");
        }
    }

    /// Logs and counts the end of a connection.
    fn report_closed(&self, peer: SocketAddr, reason: CloseReason) {
        self.metrics.gossip_connection_closed(reason);
        let reason_name = reason.name();
        if reason.is_ordinary() {
            tracing::debug!(%peer, reason = reason_name, "gossip connection closed");
        } else if reason == CloseReason::UnsupportedSocketType {
            tracing::info!(
                %peer,
                reason = reason_name,
                "a client was refused: this port is for gossip between nodes, clients connect to \
                 --port"
            );
        } else {
            tracing::info!(%peer, reason = reason_name, "gossip connection closed");
        }
    }
}

/// Accepts connections until the thread ends.
async fn accept(shared: Rc<Shared>, listener: TcpListener) {
    let open = Rc::new(());
    loop {
        let (stream, peer) = listen::accept(&listener, "gossip", &shared.metrics).await;
        // One of the references is this function's own, and stands for the new connection.
        if Rc::strong_count(&open) > MAX_CONNECTIONS {
            shared.report_closed(peer, CloseReason::TooManyConnections);
            continue;
        }
        let shared = Rc::clone(&shared);
        let open = Rc::clone(&open);
        spawn_local(async move {
            let reason = serve(&shared, stream, peer).await;
            shared.report_closed(peer, reason);
            drop(open);
        });
    }
}

/// Serves a connection. Returns why it ends.
async fn serve(shared: &Shared, stream: TcpStream, peer: SocketAddr) -> CloseReason {
    let proven = shared.unproven.run_limited(async {
        let stream = shake_hands(stream).await?;
        let mut connection = Connection::new(shared, stream, peer);
        connection.wait_for_valid_packet().await?;
        Ok(connection)
    });
    match proven.await {
        Ok(connection) => connection.receive_all().await,
        Err(reason) => reason,
    }
}

async fn shake_hands(mut stream: TcpStream) -> Result<TcpStream, CloseReason> {
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
    // The connection is plain, because the sender is a libzmq socket without CURVE. Each packet is
    // encrypted by itself instead.
    let answer = |socket_type: &str, _: Option<&[u8]>| match socket_type {
        "DEALER" => Ok("ROUTER"),
        _ => Err("this is the port for gossip between zmesh nodes".into()),
    };
    let accepting = handshake::accept(&mut stream, Policy::OPEN, None, answer);
    match timeout(HANDSHAKE_TIMEOUT, accepting).await {
        Ok(result) => result?,
        Err(_) => return Err(CloseReason::HandshakeTimeout),
    };
    Ok(stream)
}

/// A connection after its handshake.
struct Connection<'a> {
    shared: &'a Shared,
    peer: SocketAddr,
    pipe: Pipe,
    scanned: Scanned,
    /// Whether the peer has sent a readable packet. After that, it may stay silent.
    proven: bool,
}

impl<'a> Connection<'a> {
    fn new(shared: &'a Shared, stream: TcpStream, peer: SocketAddr) -> Self {
        Self {
            shared,
            peer,
            pipe: Pipe::new(stream, None, LIMITS),
            scanned: Scanned::default(),
            proven: false,
        }
    }

    /// Receives packets until one is readable.
    async fn wait_for_valid_packet(&mut self) -> Result<(), CloseReason> {
        let first_packet = self.shared.first_packet;
        let proven = async {
            while !self.proven {
                self.take_turn().await?;
            }
            Ok(())
        };
        let proven = timeout(first_packet, proven).await;
        proven.unwrap_or(Err(CloseReason::NoPacket))
    }

    /// Receives packets until the connection ends.
    async fn receive_all(mut self) -> CloseReason {
        loop {
            if let Err(reason) = self.take_turn().await {
                return reason;
            }
        }
    }

    async fn take_turn(&mut self) -> Result<(), CloseReason> {
        let ready = self.pipe.ready(true).await?;
        let read = if ready.is_readable() || ready.is_read_closed() {
            self.read().await
        } else {
            Ok(())
        };
        // Only answers to heartbeats are ever written.
        let written = self.pipe.write().map_err(CloseReason::from);
        read.and(written.map(drop))
    }

    async fn read(&mut self) -> Result<(), CloseReason> {
        for _ in 0..READS_PER_TURN {
            let read = self.pipe.read(&mut self.shared.arena.borrow_mut())?;
            // Check this before the next `await`, or newly arrived data could be missed.
            let drained = self.pipe.is_drained();
            match read {
                Read::Blocked => return Ok(()),
                Read::Closed => return Err(CloseReason::PeerClosed),
                Read::More => {}
                Read::Data(data) => {
                    self.scan(data)?;
                    self.forward_packets().await?;
                }
            }
            if drained {
                return Ok(());
            }
        }
        tokio::task::yield_now().await;
        Ok(())
    }

    fn scan(&mut self, data: BytesMut) -> Result<(), FrameError> {
        let Self { pipe, scanned, .. } = self;
        let mut pong = Vec::new();
        pipe.scan::<FrameError>(data, LIMITS, scanned, |body| {
            // One PONG answers several PINGs.
            if let Some((b"PING", data)) = command_parts(body) {
                pong = heartbeat::pong(data);
            }
            ControlFlow::Continue(())
        })?;
        // A peer that does not read its answers gets no more of them.
        if self.pipe.has_room() {
            self.pipe.queue(Bytes::from(pong));
        }
        Ok(())
    }

    /// Opens the scanned packets, and passes them to the gossip thread. Waits while its queue is
    /// full, and skips packets that cannot be opened.
    async fn forward_packets(&mut self) -> Result<(), CloseReason> {
        let Scanned { spans, chunk, .. } = std::mem::take(&mut self.scanned);
        for span in &spans {
            // A packet has one frame. Any other message becomes an empty packet, which is counted
            // as malformed.
            let bytes = match span.frames {
                1 => span.topic(&chunk),
                _ => &[],
            };
            // `open` copies the packet, because a slice would keep the whole buffer in memory.
            let opened = self.shared.guards.borrow().open(bytes);
            let packet = match opened {
                Ok((bytes, encrypted)) => Packet { bytes, encrypted },
                Err(closed) => {
                    self.shared.report_refused_packet(self.peer, closed);
                    continue;
                }
            };
            self.proven = self.proven || zmesh_gossip::decode(&packet.bytes).is_ok();
            if self.shared.packets.send(packet).await.is_err() {
                // The gossip thread has ended.
                return Err(CloseReason::Io);
            }
            self.shared.gossip.wake();
        }

        self.scanned.spans = spans;
        Ok(())
    }
}
