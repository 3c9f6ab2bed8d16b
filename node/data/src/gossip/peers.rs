//! Connections to other gossip sockets: opened when there is a packet to send, and closed when
//! idle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use zmq::{Context, Socket};

use super::lookup::{Lookup, REFUSAL};
use super::socket::{ConnectionEvent, Dealer};
use crate::metrics::{Metrics, shortage};

/// The maximum number of connections. Each one uses three of the 1023 sockets of a libzmq context,
/// and four file descriptors. Above the limit, the least recently used connection is closed. A
/// member has at most eight steady watchers, whatever the size of the mesh.
const MAX_PEERS: usize = 128;
/// How many packets may wait until a connection is open, and for how long they are useful.
const MAX_WAITING: usize = 64;
const PACKET_LIFETIME: Duration = Duration::from_secs(1);
/// How long a connection may be idle: `IDLE` if it leads to a live member, and `IDLE_GONE`
/// otherwise. `IDLE_GONE` must outlast the pause between two requests of a joining node.
const IDLE: Duration = Duration::from_secs(120);
const IDLE_GONE: Duration = Duration::from_secs(12);
/// How often idle connections are closed.
const SWEEP: Duration = Duration::from_secs(5);
/// The pause before a name is looked up again: how much it grows with each failed attempt, and its
/// maximum.
const RETRY_STEP: Duration = Duration::from_millis(100);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// An attempt that fails within this time was refused rather than unanswered.
const QUICK_FAILURE: Duration = REFUSAL.saturating_add(Duration::from_millis(300));

/// One destination.
struct Peer {
    /// `None` while the peer's name is being looked up, or until there is a packet to send.
    dealer: Option<Dealer>,
    /// The address that the socket is connected to.
    to: Option<SocketAddr>,
    /// Whether the peer's address is a host name. The name is looked up again after each failed
    /// attempt, because its addresses may change, and some of them may not work.
    has_host_name: bool,
    /// Whether a lookup of the name is under way.
    is_resolving: bool,
    /// Failed attempts since the last packet was sent.
    failures: usize,
    waiting: VecDeque<WaitingPacket>,
    used_at: Duration,
    tried_at: Duration,
    being_checked: bool,
}

/// A packet that waits for its connection.
struct WaitingPacket {
    expires_at: Duration,
    packet: Vec<u8>,
}

/// The destinations, keyed by the members' gossip addresses.
pub(super) struct Peers {
    context: Context,
    lookup: Lookup,
    metrics: Metrics,
    peers: BTreeMap<String, Peer>,
    opened: u64,
    next_sweep: Duration,
}

impl Peers {
    pub(super) fn new(context: Context, lookup: Lookup, metrics: Metrics) -> Self {
        Self {
            context,
            lookup,
            metrics,
            peers: BTreeMap::new(),
            opened: 0,
            next_sweep: SWEEP,
        }
    }

    pub(super) fn lookup(&mut self) -> &mut Lookup {
        &mut self.lookup
    }

    /// Sends a packet now, or as soon as the connection is open. Drops it if that takes too long.
    pub(super) fn send(&mut self, to: &str, packet: Vec<u8>, now: Duration) {
        if !self.peers.contains_key(to) {
            self.add(to, now);
        }
        let Some(peer) = self.peers.get_mut(to) else {
            return;
        };
        peer.used_at = now;
        if peer.waiting.len() >= MAX_WAITING {
            peer.waiting.pop_front();
        }
        peer.waiting.push_back(WaitingPacket {
            expires_at: now + PACKET_LIFETIME,
            packet,
        });
        peer.look_up(to, &mut self.lookup, now);
        peer.flush(to, now);
    }

    /// Handles the answer to the lookup of a destination's name.
    pub(super) fn handle_resolved(&mut self, name: &str, addresses: &[SocketAddr], now: Duration) {
        self.lookup.resolved(name);
        let Some(peer) = self.peers.get_mut(name).filter(|peer| peer.is_resolving) else {
            return;
        };

        let turn = peer.failures.checked_rem(addresses.len());
        // While DNS is down, the last address is probably still right.
        let to = turn.map(|turn| addresses[turn]).or(peer.to);
        let dealer = to.and_then(|to| self.open(to));
        let Some(peer) = self.peers.get_mut(name) else {
            return;
        };

        peer.is_resolving = false;
        if dealer.is_none() {
            peer.failures += 1;
        }
        peer.dealer = dealer;
        peer.to = to;
        peer.tried_at = now;
        peer.flush(name, now);
    }

    /// Records that the check of an address has ended.
    pub(super) fn checked(&mut self, address: &str) {
        if let Some(peer) = self.peers.get_mut(address) {
            peer.being_checked = false;
        }
    }

    /// Sends waiting packets, and drops those that have waited too long. Looks up names again after
    /// failed attempts.
    pub(super) fn flush(&mut self, now: Duration) {
        for (address, peer) in &mut self.peers {
            peer.flush(address, now);
            peer.look_up(address, &mut self.lookup, now);
        }
    }

    /// Handles the events of connections. Returns the addresses whose connection was lost.
    pub(super) fn poll_events(&mut self, now: Duration) -> Vec<String> {
        let mut lost = Vec::new();
        for (address, peer) in &mut self.peers {
            while let Some(event) = peer.dealer.as_mut().and_then(Dealer::next_event) {
                if event == ConnectionEvent::Lost {
                    lost.push(address.clone());
                }
                peer.handle_event(event, address, &self.lookup, now);
            }
        }
        lost
    }

    /// Closes idle connections. The timeout is shorter for addresses that are not among the
    /// `living`.
    pub(super) fn close_idle(&mut self, now: Duration, living: impl FnOnce() -> BTreeSet<String>) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP;
        let living = living();
        self.peers.retain(|address, peer| {
            let idle = if living.contains(address) {
                IDLE
            } else {
                IDLE_GONE
            };
            now.saturating_sub(peer.used_at) < idle
        });
    }

    /// Closes all connections, because they may use an address that this host no longer has.
    pub(super) fn close_all(&mut self) {
        self.peers.clear();
    }

    /// Waits until `wake` is readable, a connection has an event, or a waiting packet can be sent.
    pub(super) fn wait(&mut self, wake: &Socket, timeout_ms: i64) -> Result<(), zmq::Error> {
        let dealers = self.peers.values().filter_map(|it| it.dealer.as_ref());
        let mut items: Vec<_> = dealers.map(Dealer::events).collect();
        let waiting = self
            .peers
            .values()
            .filter(|it| !it.waiting.is_empty())
            .filter_map(|it| it.dealer.as_ref());
        items.extend(waiting.map(|it| it.socket().as_poll_item(zmq::POLLOUT)));
        items.push(wake.as_poll_item(zmq::POLLIN));
        zmq::poll(&mut items, timeout_ms)?;

        let signals: Vec<_> = items.iter().map(zmq::PollItem::is_readable).collect();
        let dealers = self.peers.values_mut().filter_map(|it| it.dealer.as_mut());
        for (dealer, is_signalled) in dealers.zip(signals) {
            if is_signalled {
                dealer.note_signal();
            }
        }
        Ok(())
    }

    fn add(&mut self, to: &str, now: Duration) {
        if self.peers.len() >= MAX_PEERS {
            let oldest = self.peers.iter().min_by_key(|(_, peer)| peer.used_at);
            if let Some(address) = oldest.map(|(address, _)| address.clone()) {
                self.peers.remove(&address);
            }
        }

        let numeric: Option<SocketAddr> = to.parse().ok();
        let peer = Peer {
            dealer: numeric.and_then(|address| self.open(address)),
            to: numeric,
            has_host_name: numeric.is_none(),
            is_resolving: false,
            failures: 0,
            waiting: VecDeque::new(),
            used_at: now,
            tried_at: now,
            being_checked: false,
        };
        if peer.has_host_name || peer.dealer.is_some() {
            self.peers.insert(to.to_owned(), peer);
        }
    }

    fn open(&mut self, to: SocketAddr) -> Option<Dealer> {
        self.opened += 1;
        match Dealer::open(&self.context, to, self.opened, self.peers.len()) {
            Ok(dealer) => Some(dealer),
            Err(error) => {
                let system = io::Error::from_raw_os_error(error.to_raw());
                if shortage::is_shortage(&system) {
                    shortage::report(&self.metrics, "dial", &system)
                } else {
                    tracing::debug!(%to, %error, "cannot open a gossip connection")
                }
                None
            }
        }
    }
}

impl Peer {
    /// Looks up the name, if there is no connection and packets wait, and the last attempt was long
    /// enough ago.
    fn look_up(&mut self, address: &str, lookup: &mut Lookup, now: Duration) {
        let failures = u32::try_from(self.failures).unwrap_or(u32::MAX);
        let pause = RETRY_STEP.saturating_mul(failures).min(MAX_RETRY_PAUSE);
        let is_due = now >= self.tried_at + pause;
        if is_due && self.dealer.is_none() && !self.is_resolving && !self.waiting.is_empty() {
            self.is_resolving = lookup.resolve(address);
        }
    }

    /// Handles an event of the connection. The address is checked if the connection was lost, or
    /// refused at a numeric address.
    fn handle_event(
        &mut self,
        event: ConnectionEvent,
        address: &str,
        lookup: &Lookup,
        now: Duration,
    ) {
        let suspicious = match event {
            ConnectionEvent::Trying => {
                self.tried_at = now;
                false
            }
            ConnectionEvent::Lost => true,
            ConnectionEvent::Failed if self.has_host_name => {
                self.dealer = None;
                self.failures += 1;
                false
            }
            ConnectionEvent::Failed => now.saturating_sub(self.tried_at) < QUICK_FAILURE,
        };
        if suspicious
            && !self.being_checked
            && let Some(to) = self.to
        {
            self.being_checked = lookup.check(address, to);
        }
    }

    fn flush(&mut self, address: &str, now: Duration) {
        let Some(dealer) = &self.dealer else {
            self.waiting.retain(|it| it.expires_at > now);
            return;
        };
        while let Some(WaitingPacket { expires_at, packet }) = self.waiting.front() {
            if *expires_at > now {
                match dealer.send(packet) {
                    Ok(true) => self.failures = 0,
                    Ok(false) => return,
                    Err(error) => tracing::debug!(address, %error, "cannot send a gossip packet"),
                }
            }
            self.waiting.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn of_several_addresses_of_a_name_one_that_works_is_found() {
        let context = Context::new();
        let inbox = context.socket(zmq::ROUTER).unwrap();
        inbox.set_linger(0).unwrap();
        inbox.bind("tcp://127.0.0.1:*").unwrap();
        let bound = inbox.get_last_endpoint().unwrap().unwrap();
        let works = bound.strip_prefix("tcp://").unwrap().parse().unwrap();
        // The socket stays bound without listening, so that no other test can take its port.
        let holder = tokio::net::TcpSocket::new_v4().unwrap();
        holder.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let refuses = holder.local_addr().unwrap();
        let (lookup, _asked) = Lookup::unanswered();
        let metrics = Metrics::new("test", "test", "0").unwrap();
        let mut peers = Peers::new(context.clone(), lookup, metrics);

        let start = Instant::now();
        let packet = loop {
            if let Ok(frames) = inbox.recv_multipart(zmq::DONTWAIT) {
                break frames;
            }
            assert!(
                start.elapsed() < Duration::from_secs(30),
                "no packet came through"
            );
            let now = start.elapsed();
            peers.send("name.test:1", b"packet".to_vec(), now);
            if peers.peers["name.test:1"].is_resolving {
                peers.handle_resolved("name.test:1", &[refuses, works], now);
            }
            peers.wait(&inbox, 20).unwrap();
            peers.poll_events(now);
        };
        assert_eq!(&packet[1], b"packet");
        assert_eq!(peers.peers["name.test:1"].to, Some(works));
    }

    #[test]
    fn the_name_of_a_dead_member_is_looked_up_after_a_pause_that_grows() {
        let (lookup, asked) = Lookup::unanswered();
        let metrics = Metrics::new("test", "test", "0").unwrap();
        let mut peers = Peers::new(Context::new(), lookup, metrics);
        let name = "name.test:1";
        let mut asked_at = Vec::new();
        for ms in 0..5000 {
            let now = Duration::from_millis(ms);
            peers.send(name, b"packet".to_vec(), now);
            peers.flush(now);
            if asked.try_recv().is_ok() {
                asked_at.push(ms);
                peers.handle_resolved(name, &[], now);
            }
        }
        assert_eq!(
            asked_at,
            [0, 100, 300, 600, 1000, 1500, 2100, 2800, 3600, 4500]
        );
    }
}
