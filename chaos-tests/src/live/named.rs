//! A subscriber that is connected to two nodes under one name, and counts what it receives.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::namespace::Namespace;
use super::socket;

/// How often it checks whether the test has ended.
const TURN: Duration = Duration::from_millis(100);

/// Bytes of a message of `load` that identify it: publisher, topic and number.
const ID_BYTES: usize = 8;

/// A SUB socket in a thread of its own, which receives messages of `load`.
pub struct Subscriber {
    /// Its name, for the nodes and for people.
    pub name: String,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    known: Mutex<HashSet<[u8; ID_BYTES]>>,
    messages: AtomicU64,
    again: AtomicU64,
    ended: AtomicBool,
}

/// Counts of received messages.
#[derive(Clone, Copy, Debug)]
pub struct Received {
    /// Number of different messages.
    pub messages: u64,
    /// Number of messages that it already had.
    pub again: u64,
}

impl Subscriber {
    /// Connects it to these nodes.
    pub fn start(name: String, namespace: &Namespace, endpoints: [String; 2]) -> Self {
        // The threads of a context belong to the namespace in which its first socket is created.
        let context = zmq::Context::new();
        let socket = namespace.inside(|| socket::connect(&context, zmq::SUB, &endpoints));
        for prefix in [&format!("$zmesh.client.{name}"), "load."] {
            socket
                .set_subscribe(prefix.as_bytes())
                .expect("any prefix is valid");
        }
        let shared = Arc::new(Shared::default());
        let counts = Arc::clone(&shared);
        let thread = thread::spawn(move || count(&socket, &counts));
        Self {
            name,
            shared,
            thread: Some(thread),
        }
    }

    /// The numbers of received messages.
    pub fn received(&self) -> Received {
        Received {
            messages: self.shared.messages.load(Ordering::Relaxed),
            again: self.shared.again.load(Ordering::Relaxed),
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.shared.ended.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic in it has already been printed.
            let _ = thread.join();
        }
    }
}

/// How many messages of a publisher have reached at least one of these subscribers.
pub(crate) fn reached_any(subscribers: &[Subscriber], publisher: u16) -> u64 {
    let mut ids = HashSet::new();
    for subscriber in subscribers {
        let known = subscriber.shared.known.lock().expect("no holder panics");
        let own = known
            .iter()
            .filter(|id| id.starts_with(&publisher.to_ne_bytes()));
        ids.extend(own.copied());
    }
    ids.len() as u64
}

fn count(socket: &zmq::Socket, counts: &Shared) {
    while !counts.ended.load(Ordering::Relaxed) {
        let Some(message) = socket::receive(socket, TURN) else {
            continue;
        };
        let id: [u8; ID_BYTES] = message[1][..ID_BYTES].try_into().expect("the right length");
        let is_new = counts.known.lock().expect("no holder panics").insert(id);
        let count = if is_new {
            &counts.messages
        } else {
            &counts.again
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}
