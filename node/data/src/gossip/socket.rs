//! The libzmq sockets that send gossip, and their options. Each option is set because its default
//! does not suit gossip.

use std::net::SocketAddr;

use zmq::{Context, Error, PollItem, Socket};

/// How many packets may wait for one connection. A packet that finds the queue full is dropped,
/// because the next one replaces it.
const QUEUE: i32 = 64;
/// How long a connection attempt, and a handshake, may take, in milliseconds. A round trip can take
/// 2 s, and Windows needs as long to report a refusal.
const CONNECT_MS: i32 = 3000;
const HANDSHAKE_MS: i32 = 10_000;
/// The first and the longest pause between attempts to reconnect, in milliseconds.
const FIRST_RECONNECT_MS: i32 = 100;
const MAX_RECONNECT_MS: i32 = 1000;
/// Peers only send commands back, which are short.
const MAX_MESSAGE_IN: i64 = 1 << 10;
/// libzmq's own heartbeats close connections whose peer has vanished. They do not count as signs of
/// life, because libzmq answers them even if the program hangs.
const HEARTBEAT_MS: i32 = 2000;
const HEARTBEAT_TIMEOUT_MS: i32 = 6000;
/// If a node already has this many connections, a new one sends heartbeats only at the longer
/// interval. Such a connection carries a few packets a minute, so heartbeats would be most of its
/// traffic.
const MANY_CONNECTIONS: usize = 24;
const RARE_HEARTBEAT_MS: i32 = 20_000;

const WAKE: &str = "inproc://wake";

/// An event from the monitor of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionEvent {
    /// An established connection is gone.
    Lost,
    /// An attempt to connect has begun.
    Trying,
    /// An attempt to connect has failed.
    Failed,
}

/// A DEALER socket that is connected to one peer, with a monitor for events of the connection.
pub(super) struct Dealer {
    socket: Socket,
    monitor: Socket,
    number: u64,
    /// Whether the monitor may have events. If not, its file descriptor signals the next event.
    /// Asking libzmq instead would take a system call for each connection, after each packet.
    may_have_events: bool,
}

impl Dealer {
    /// Connects in the background. The address must be numeric, because libzmq would look up a name
    /// on the thread that serves all sockets. `others` is the number of this node's other sockets.
    pub(super) fn open(
        context: &Context,
        to: SocketAddr,
        number: u64,
        others: usize,
    ) -> Result<Self, Error> {
        let socket = context.socket(zmq::DEALER)?;
        // Packets that still wait when the socket is closed are useless.
        socket.set_linger(0)?;
        socket.set_sndhwm(QUEUE)?;

        // Enable IPv6 only for IPv6 addresses, or libzmq would report IPv4 addresses as
        // IPv6-mapped.
        socket.set_ipv6(to.is_ipv6())?;
        socket.set_handshake_ivl(HANDSHAKE_MS)?;
        // Peers only send commands back.
        socket.set_rcvhwm(QUEUE)?;
        socket.set_maxmsgsize(MAX_MESSAGE_IN)?;
        socket.set_heartbeat_ivl(if others < MANY_CONNECTIONS {
            HEARTBEAT_MS
        } else {
            RARE_HEARTBEAT_MS
        })?;
        socket.set_heartbeat_timeout(HEARTBEAT_TIMEOUT_MS)?;

        // Packets are not queued before the connection is open, because old ones are useless.
        socket.set_immediate(true)?;
        socket.set_connect_timeout(CONNECT_MS)?;
        socket.set_reconnect_ivl(FIRST_RECONNECT_MS)?;
        socket.set_reconnect_ivl_max(MAX_RECONNECT_MS)?;

        let events = zmq::SocketEvent::DISCONNECTED as i32
            | zmq::SocketEvent::CONNECT_DELAYED as i32
            | zmq::SocketEvent::CLOSED as i32;
        let endpoint = format!("inproc://monitor-{number}");
        socket.monitor(&endpoint, events)?;

        let monitor = context.socket(zmq::PAIR)?;
        monitor.set_linger(0)?;
        monitor.connect(&endpoint)?;
        socket.connect(&format!("tcp://{to}"))?;
        Ok(Self {
            socket,
            monitor,
            number,
            may_have_events: true,
        })
    }

    pub(super) fn socket(&self) -> &Socket {
        &self.socket
    }

    /// The item to poll for the next event. Call [`Dealer::note_signal`] if it becomes readable.
    pub(super) fn events(&self) -> PollItem<'_> {
        match self.monitor.get_fd() {
            Ok(descriptor) if !self.may_have_events => PollItem::from_fd(descriptor, zmq::POLLIN),
            _ => self.monitor.as_poll_item(zmq::POLLIN),
        }
    }

    pub(super) fn note_signal(&mut self) {
        self.may_have_events = true;
    }

    /// Sends a packet. Returns `false` if there is no connection or no room.
    pub(super) fn send(&self, packet: &[u8]) -> Result<bool, Error> {
        match self.socket.send(packet, zmq::DONTWAIT) {
            Ok(()) => Ok(true),
            Err(Error::EAGAIN) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The next event of the connection, if any.
    pub(super) fn next_event(&mut self) -> Option<ConnectionEvent> {
        while self.may_have_events {
            let event = self.monitor.recv_multipart(zmq::DONTWAIT);
            self.may_have_events = event != Err(Error::EAGAIN);
            let event = event.ok()?;
            let number = event
                .first()?
                .first_chunk::<2>()
                .map(|raw| u16::from_ne_bytes(*raw))?;
            if number == zmq::SocketEvent::DISCONNECTED.to_raw() {
                return Some(ConnectionEvent::Lost);
            }
            if number == zmq::SocketEvent::CONNECT_DELAYED.to_raw() {
                return Some(ConnectionEvent::Trying);
            }
            if number == zmq::SocketEvent::CLOSED.to_raw() {
                return Some(ConnectionEvent::Failed);
            }
        }
        None
    }
}

impl Drop for Dealer {
    /// libzmq closes a socket later, on the thread that serves all sockets of the context, and then
    /// reports the end of connection attempts to the monitor. If nobody reads the monitor any more,
    /// that thread blocks for ever, and no packet is sent to any peer again. So this first disables
    /// all events of the monitor.
    fn drop(&mut self) {
        let nowhere = format!("inproc://unmonitored-{}", self.number);
        if let Err(error) = self.socket.monitor(&nowhere, 0) {
            tracing::debug!(%error, "cannot end the monitor of a gossip connection");
        }
    }
}

/// The two sockets with which other threads wake the gossip thread. Each message wakes it.
pub(super) fn wake_pair(context: &Context) -> Result<(Socket, Socket), Error> {
    let into = context.socket(zmq::PAIR)?;
    let out = context.socket(zmq::PAIR)?;
    for end in [&into, &out] {
        end.set_linger(0)?;
    }
    out.bind(WAKE)?;
    into.connect(WAKE)?;
    Ok((into, out))
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::time::{Duration, Instant};

    use socket2::{Domain, Socket as Tcp, Type};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(20);

    /// A port that neither accepts nor refuses connections, like a host that is cut off. Also
    /// returns the sockets that keep the port in this state.
    fn silent() -> (SocketAddr, Tcp, Vec<TcpStream>) {
        let listener = Tcp::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        listener.bind(&any.into()).unwrap();
        listener.listen(0).unwrap();
        let address = listener.local_addr().unwrap().as_socket().unwrap();
        let mut waiting = Vec::new();
        while let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_millis(300)) {
            waiting.push(stream);
        }
        (address, listener, waiting)
    }

    /// Closes many sockets during their connection attempts, so that libzmq is still busy with one
    /// when the next is closed.
    fn close_while_trying(context: &Context, to: SocketAddr, numbers: std::ops::Range<u64>) {
        let mut tried: Vec<_> = numbers
            .map(|number| Dealer::open(context, to, number, 0).unwrap())
            .collect();
        let start = Instant::now();
        for dealer in &mut tried {
            while dealer.next_event() != Some(ConnectionEvent::Trying) {
                assert!(start.elapsed() < TIMEOUT, "nothing is tried any more");
                if zmq::poll(&mut [dealer.events()], 1000).unwrap() > 0 {
                    dealer.note_signal();
                }
            }
        }
        // Leave the sockets quiet for longer than the interval at which libzmq checks for commands.
        let mut items: Vec<_> = tried
            .iter()
            .map(|dealer| dealer.monitor.as_poll_item(zmq::POLLIN))
            .collect();
        zmq::poll(&mut items, 20).unwrap();
    }

    #[test]
    fn closing_connections_that_are_being_tried_leaves_the_others_alone() {
        let (silent, _listener, _waiting) = silent();
        for _ in 0..5 {
            send_after_closing(silent);
        }
    }

    /// Uses a context of its own. libzmq frees closed sockets in the background, and until then,
    /// they count against the context's limit of 1023.
    fn send_after_closing(silent: SocketAddr) {
        let context = Context::new();
        let inbox = context.socket(zmq::ROUTER).unwrap();
        inbox.set_linger(0).unwrap();
        inbox.bind("tcp://127.0.0.1:*").unwrap();
        let bound = inbox.get_last_endpoint().unwrap().unwrap();
        let works = bound.strip_prefix("tcp://").unwrap().parse().unwrap();
        close_while_trying(&context, silent, 0..100);
        let other = Dealer::open(&context, works, 100, 0).unwrap();
        let start = Instant::now();
        while !other.send(b"packet").unwrap() {
            assert!(start.elapsed() < TIMEOUT, "nothing is sent any more");
            zmq::poll(&mut [other.socket().as_poll_item(zmq::POLLOUT)], 100).unwrap();
        }
    }
}
