//! The client, and the session that its clones share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::ending::Ending;
use crate::follower::MAX_WAITING_READS;
use crate::link::{Dialer, Link, Nodes, Phase};
use crate::requests::Requests;
use crate::sender::Unacked;
use crate::{ErrorKind, Options, Result, Status};

/// The permits for concurrent gets. A node accepts 100 gets per client, and 1000 in total. A get of
/// one topic takes one permit, and a get of a prefix takes two.
const GET_PERMITS: usize = 64;

/// A client of the mesh, which fails over between its nodes. Clones share their connections.
///
/// Dropping the future of an operation is safe: its message is sent whole or not at all.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) session: Arc<Session>,
    pub(crate) timeout: Duration,
    pub(crate) retries: bool,
    pub(crate) has_plain_ids: bool,
    pub(crate) cancels_at_deadline: bool,
}

/// Each kind of operation has its own connection, so that a large or throttled operation does not
/// delay the other kinds.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    Calls,
    Acks,
    Gets,
    Reads,
}

/// What the clones of a client share. Connections open at their first use.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) name: String,
    pub(crate) gets: Semaphore,
    pub(crate) reads: Semaphore,
    pub(crate) ending: Ending,
    pub(crate) publish_buffer: usize,
    pub(crate) unacked: OnceLock<Link<Unacked>>,
    lanes: [OnceLock<Arc<Link<Requests>>>; 4],
    random: u64,
    ids: AtomicU64,
}

impl Session {
    pub(crate) fn lane(&self, lane: Lane) -> &Arc<Link<Requests>> {
        self.lanes[lane as usize].get_or_init(|| {
            let dialer = Dialer::new(&self.nodes, "DEALER").with("Identity", self.name.as_bytes());
            Arc::new(Link::open(dialer, Requests::default()))
        })
    }

    pub(crate) fn opened_lane(&self, lane: Lane) -> Option<&Arc<Link<Requests>>> {
        self.lanes[lane as usize].get()
    }

    /// Opens the connections that a job may need, if the client has only one address. A leaving
    /// node accepts no new connections, so the job and the node would wait for each other.
    pub(crate) fn prepare_for_jobs(&self) {
        if self.nodes.has_one_address() {
            for lane in [Lane::Calls, Lane::Acks, Lane::Gets] {
                self.lane(lane);
            }
        }
    }

    pub(crate) fn new_id(&self) -> u128 {
        u128::from(self.random) << 64 | u128::from(self.ids.fetch_add(1, Ordering::Relaxed))
    }
}

impl Client {
    /// Connects without keys to one of these nodes, such as `"a:5555,b:5555"`. See [`Options`].
    pub async fn connect(nodes: impl Into<String>) -> Result<Self> {
        Options::new(nodes).connect().await
    }

    /// Creates a client with a new session. Connections are opened later, when they are needed.
    pub(crate) fn new(
        nodes: Nodes,
        name: String,
        timeout: Duration,
        publish_buffer: usize,
    ) -> Self {
        let session = Arc::new(Session {
            nodes: Arc::new(nodes),
            name,
            gets: Semaphore::new(GET_PERMITS),
            reads: Semaphore::new(MAX_WAITING_READS),
            ending: Ending::default(),
            publish_buffer,
            unacked: OnceLock::new(),
            lanes: Default::default(),
            random: u64::from_le_bytes(zmesh_handshake::random_bytes()),
            ids: AtomicU64::new(0),
        });
        Self {
            session,
            timeout,
            has_plain_ids: false,
            cancels_at_deadline: false,
            retries: true,
        }
    }

    /// A clone with another [timeout](Options::timeout), which cannot extend a service's deadline.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// A clone that returns errors such as `busy` at once. Acked messages are still resent after a
    /// lost connection, and a push still waits for room in its queue.
    #[must_use]
    pub fn without_retries(&self) -> Self {
        Self {
            retries: false,
            ..self.clone()
        }
    }

    /// A clone whose [`Self::serve`] cancels each handler at [its deadline](crate::deadline), so
    /// that a backend that hangs cannot occupy all handlers for ever.
    #[must_use]
    pub fn cancelling_at_deadline(&self) -> Self {
        Self {
            cancels_at_deadline: true,
            ..self.clone()
        }
    }

    /// Sends ids unchanged, as the command-line tools of all releases do. Use such a client for
    /// only one topic or queue.
    #[doc(hidden)]
    #[must_use]
    pub fn with_plain_ids(mut self) -> Self {
        self.has_plain_ids = true;
        self
    }

    /// Whether [`Self::close`] has ended the client.
    pub fn is_closed(&self) -> bool {
        self.session.nodes.phase() == Phase::Closed
    }

    /// Waits for a connection. Other operations connect by themselves.
    pub async fn connected(&self) -> Result<()> {
        self.session.lane(Lane::Calls).connected(self.timeout).await
    }

    /// The address of the node that gets the client's calls. `None` while no node answers.
    pub fn node(&self) -> Option<String> {
        self.session
            .lane(Lane::Calls)
            .lock()
            .node()
            .map(String::from)
    }

    /// Returns the status of the whole client without waiting. A client without a connection starts
    /// to connect. Each change of state is also sent as an [`Event::Status`](crate::Event::Status).
    pub fn status(&self) -> Status {
        self.session.lane(Lane::Calls);
        self.session.nodes.health.status()
    }

    pub(crate) fn dialer(&self, socket_type: &'static str) -> Dialer {
        Dialer::new(&self.session.nodes, socket_type)
    }
}

/// Rejects reserved names, because a node would read them as commands or drop the message.
#[inline]
pub(crate) fn check_name(name: &[u8]) -> Result<()> {
    let reserved = ["$zmesh.", "$group.", "$client."];
    if name.starts_with(b"$") && reserved.iter().any(|it| name.starts_with(it.as_bytes())) {
        let rule =
            "names that begin with $zmesh., $group. or $client. are reserved: choose another";
        return Err(ErrorKind::BadRequest.because(rule));
    }
    Ok(())
}
