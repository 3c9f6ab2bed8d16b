//! A TCP proxy that behaves like a slow or distant network.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::options::{Options, own_host};
use super::process::Node;

/// The ports of a node behind a relay. Its address is its own, so they are free.
const BOUND: [u16; 3] = [5555, 5556, 5557];

/// The size of a read, and how many of them can be in flight.
const READ_BYTES: usize = 16 << 10;
const READS: usize = 16;

/// The properties of each direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Path {
    /// Half of a round trip.
    pub delay: Duration,
    /// The bandwidth of each connection.
    pub bytes_per_second: Option<u32>,
}

/// A proxy that runs until the test process ends.
pub struct Relay {
    /// Its own port.
    pub port: u16,
    streams: Arc<Mutex<Vec<TcpStream>>>,
    is_cut: Arc<AtomicBool>,
}

/// A node that other nodes reach only through relays.
pub struct Distant {
    /// The node. Its client address is the direct one.
    pub node: Node,
    /// The relays to its ports for clients, gossip and links.
    pub relays: [Relay; 3],
}

impl Relay {
    /// Forwards connections from a free port of 127.0.0.1 to an address.
    ///
    /// # Panics
    /// If there is no free port.
    pub fn start(to: &str, path: Path) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let relay = Self {
            port: listener.local_addr().expect("it is bound").port(),
            streams: Arc::default(),
            is_cut: Arc::default(),
        };
        let (to, streams, is_cut) = (to.to_string(), relay.streams.clone(), relay.is_cut.clone());
        thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let Ok(far) = TcpStream::connect(&to) else {
                    continue;
                };
                // The handshake of TCP takes a round trip.
                let open_at = Instant::now() + 2 * path.delay;
                carry(&near, &far, (path, open_at), &is_cut);
                carry(&far, &near, (path, open_at), &is_cut);
                streams
                    .lock()
                    .expect("no thread panics")
                    .extend([near, far]);
            }
        });
        relay
    }

    /// Closes its connections. It accepts new ones.
    pub fn reset(&self) {
        for stream in self.streams.lock().expect("no thread panics").drain(..) {
            // An error means that it is closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Discards all bytes from now on.
    pub fn cut(&self) {
        self.is_cut.store(true, Ordering::Relaxed);
    }
}

impl Distant {
    /// Starts a node that advertises its relays under this name of 127.0.0.1, without waiting.
    pub fn spawn(options: Options, name: &str, path: Path) -> Self {
        Self::spawn_with(options, name, [path; 3])
    }

    /// The same with one path each to its client, gossip and link port.
    pub fn spawn_with(options: Options, name: &str, paths: [Path; 3]) -> Self {
        let host = own_host();
        let relay = |it: usize| Relay::start(&format!("{host}:{}", BOUND[it]), paths[it]);
        let relays = [0, 1, 2].map(relay);
        let [client, gossip, link] = [0, 1, 2].map(|it| relays[it].port);
        let advertised = format!("{name}:{client},{gossip},{link}");
        let options = options
            .at(&host, BOUND)
            .flags(&["--advertise", &advertised]);
        let node = Node::spawn(options);
        Self { node, relays }
    }

    /// Waits until the node is ready.
    #[must_use]
    pub fn ready(mut self) -> Self {
        self.node.wait_ready();
        self.node.client = format!("{}:{}", self.node.options.bind, BOUND[0]);
        self
    }
}

/// Forwards one direction. An empty read ends it.
fn carry(from: &TcpStream, to: &TcpStream, timing: (Path, Instant), is_cut: &Arc<AtomicBool>) {
    let stream = |it: &TcpStream| it.try_clone().expect("a free descriptor");
    let (mut from, mut to, is_cut) = (stream(from), stream(to), Arc::clone(is_cut));
    let ((path, open_at), (sender, reads)) = (timing, sync_channel(READS));
    thread::spawn(move || {
        let mut buffer = [0; READ_BYTES];
        loop {
            let count = from.read(&mut buffer).unwrap_or(0);
            let due = open_at.max(Instant::now()) + path.delay;
            if sender.send((due, buffer[..count].to_vec())).is_err() || count == 0 {
                return;
            }
        }
    });
    thread::spawn(move || {
        // A connection that is closed fails at the first write.
        let _ = to.set_nodelay(true);
        for (due, bytes) in reads {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if !is_cut.load(Ordering::Relaxed) && to.write_all(&bytes).is_err() {
                break;
            }
            if let Some(rate) = path.bytes_per_second {
                thread::sleep(Duration::from_secs(bytes.len() as u64) / rate);
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
