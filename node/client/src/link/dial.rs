//! The search for a node that accepts a connection, and is ready.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use zmesh_handshake::dial::{Outcome, Round, Start, Target};
use zmesh_handshake::greeting::{self, ENDPOINT, INSTANCE, MAX_NAME_BYTES};

use super::Notice;
use super::nodes::Nodes;
use super::open::{Attempt, Connection, DEALER};
use crate::ErrorKind::{Denied, Timeout};
use crate::{Error, Result};

/// A node that hangs or is still joining accepts connections, but sends no greeting.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between search rounds while a link has a connection, but looks for a better node.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// How many refusals in a row count as final. A node that dies during a handshake looks as if it
/// refused the key, but only once.
const MAX_REFUSALS: u32 = 2;
/// A subscriber connects to at most this many hosts of a name: one delivers, and two stand by.
const MAX_HOSTS: usize = 3;

/// The result of a search.
pub(super) struct Opened {
    pub(super) connection: Connection,
    /// An extra DEALER connection to the same node, because other socket types get no notices.
    pub(super) monitor: Option<Connection>,
}

/// How a link connects.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(super) nodes: Arc<Nodes>,
    choice: Range<usize>,
    pub(super) socket_type: &'static str,
    property: Option<(&'static str, Vec<u8>)>,
    /// For links that must not share a node: the instance that each link is connected to, or 0.
    instances: Arc<[AtomicU64]>,
    /// The index of this link in `instances`.
    slot: usize,
}

impl Dialer {
    pub(crate) fn new(nodes: &Arc<Nodes>, socket_type: &'static str) -> Self {
        Self {
            nodes: Arc::clone(nodes),
            choice: 0..nodes.count(),
            socket_type,
            property: None,
            instances: Arc::default(),
            slot: 0,
        }
    }

    /// Adds a property to the handshake, if it fits.
    pub(crate) fn with(mut self, name: &'static str, value: &[u8]) -> Self {
        self.property = (value.len() <= MAX_NAME_BYTES).then(|| (name, value.to_vec()));
        self
    }

    /// Returns one dialer per address, or several dialers if the only address is a name with
    /// several hosts. No two of them connect to the same node, because subscribers with the same
    /// name would replace each other there.
    pub(crate) async fn split_per_node(mut self) -> Vec<Self> {
        let listed = self.nodes.count();
        let count = match &self.nodes.addresses[..] {
            [name] if name.ipc_path().is_none() => hosts(&name.sockets().await.unwrap_or_default()),
            _ => listed,
        };
        self.instances = (0..count).map(|_| AtomicU64::new(0)).collect();
        // A node answers this property with its instance.
        let all = self.with(ENDPOINT, b"");
        (0..count)
            .map(|slot| Self {
                choice: slot % listed..slot % listed + 1,
                slot,
                ..all.clone()
            })
            .collect()
    }

    /// Whether this is one of several dialers from [`Self::split_per_node`].
    pub(super) fn has_siblings(&self) -> bool {
        self.instances.len() > 1
    }

    /// Records which node this link uses. Returns false if another link already uses that node.
    fn claim_node(&self, metadata: &[u8]) -> bool {
        let Some(own) = self.instances.get(self.slot) else {
            return true;
        };
        let text = greeting::property_of(metadata, INSTANCE).unwrap_or_default();
        let instance = String::from_utf8_lossy(&text).parse().unwrap_or(0);
        own.store(instance, Ordering::SeqCst);
        let same = self
            .instances
            .iter()
            .filter(|it| it.load(Ordering::SeqCst) == instance);
        let is_free = instance == 0 || same.count() == 1;
        if !is_free {
            own.store(0, Ordering::SeqCst);
        }
        is_free
    }

    /// Tries the nodes in turn, starting after the link's `last` node. While the link has no
    /// connection, the search also accepts a node that is not ready, and reports why no node
    /// accepts the client.
    pub(super) async fn search(
        self,
        last: Option<Target>,
        is_connected: impl Fn() -> bool,
        report: impl Fn(Error),
        count_failure: impl Fn(),
    ) -> Opened {
        self.claim_node(&[]);
        let mut refusals = 0;
        let mut handshake_timeout = HANDSHAKE_TIMEOUT;
        loop {
            let round = self.try_each_node(last, handshake_timeout).await;
            let is_ready = |it: &Opened| it.connection.outbox.notice() == Notice::Ready;
            if !round.as_ref().is_ok_and(is_ready) {
                count_failure();
            }

            let errors = match round {
                Ok(opened) if !is_ready(&opened) && is_connected() => Vec::new(),
                Ok(opened) if !self.instances.is_empty() => return opened,
                Ok(opened) => {
                    *self.nodes.preferred() = opened.connection.outbox.peer.target;
                    return opened;
                }
                Err(errors) => errors,
            };

            let is_refusal = |it: &&Error| it.kind() != Timeout;
            // The node that has accepted the client before may only be restarting.
            let is_final = last.is_none() || errors.iter().all(|it| is_refusal(&it));
            let refusal = errors.iter().find(is_refusal).filter(|_| is_final);
            refusals = match refusal {
                Some(_) => MAX_REFUSALS.min(refusals + 1),
                None => 0,
            };

            match refusal {
                _ if is_connected() => sleep(IDLE_PAUSE).await,
                Some(error) if refusals == MAX_REFUSALS || error.kind() == Denied => {
                    report(error.clone())
                }
                _ => {
                    let reasons = errors
                        .iter()
                        .map(Error::text)
                        .collect::<Vec<_>>()
                        .join("; ");
                    let text = format!("no node answers ({reasons}): check the addresses");
                    report(Timeout.because(text));
                }
            }

            // Allow more time in the next round, because the line may be slow.
            handshake_timeout = (2 * handshake_timeout).min(4 * HANDSHAKE_TIMEOUT);
            pause().await;
        }
    }

    /// Tries each socket address of each node once, and prefers a ready node. If no node accepts,
    /// returns one error per node.
    async fn try_each_node(
        &self,
        last: Option<Target>,
        handshake_timeout: Duration,
    ) -> Result<Opened, Vec<Error>> {
        let start = Start {
            target: last.unwrap_or_else(|| *self.nodes.preferred()),
            is_last: last.is_some(),
            shift: self.slot,
        };
        let open = |target, has_choice| self.clone().open(target, has_choice, handshake_timeout);
        let mut round = Round::new(&self.nodes.addresses, self.choice.clone(), start);
        let mut errors = BTreeMap::<_, Error>::new();
        let mut fallback = None;
        let mut is_taken = false;
        while let Some((Target { index, .. }, outcome)) = round.next(open).await {
            let address = &self.nodes.addresses[index].text;
            let opened = match outcome {
                Outcome::Unknown(why) => Err(Timeout.because(format!("{address}: {why}"))),
                Outcome::Tried(opened) => opened,
            };
            match opened {
                Ok(opened) if opened.connection.outbox.notice() == Notice::Ready => {
                    let peer = &opened.connection.outbox.peer;
                    if self.claim_node(&peer.metadata) {
                        return Ok(opened);
                    }
                    let text = format!("{}: another address leads to the same node", peer.address);
                    errors.insert(index, Timeout.because(text));
                    is_taken = true;
                }
                Ok(opened) => fallback = fallback.or(Some(opened)),
                // Keep a refusal: it says more than the failure of another address of the same
                // name.
                Err(_) if errors.get(&index).is_some_and(|it| it.kind() != Timeout) => {}
                Err(error) => {
                    errors.insert(index, error);
                }
            }
        }

        if is_taken {
            sleep(HANDSHAKE_TIMEOUT).await;
        }
        fallback.ok_or_else(|| errors.into_values().collect())
    }

    /// Connects to one target. If the link has a choice of nodes and needs a separate connection
    /// for the node's notices, opens that monitor first.
    async fn open(
        self,
        target: Target,
        has_choice: bool,
        handshake_timeout: Duration,
    ) -> Result<Opened> {
        let attempt = Attempt {
            nodes: &self.nodes,
            target,
            handshake_timeout,
        };
        // The links from `split_per_node` need no monitor, because the nodes choose which
        // link delivers.
        let monitor = if has_choice && self.socket_type != DEALER && self.instances.is_empty() {
            Some(attempt.open(DEALER, &[]).await?)
        } else {
            None
        };
        let monitor = monitor.filter(|it| it.outbox.has_notices());
        let properties: Vec<_> = self
            .property
            .iter()
            .map(|(name, value)| (*name, &value[..]))
            .collect();
        let mut connection = attempt.open(self.socket_type, &properties).await?;
        if let Some(monitor) = &monitor {
            connection.outbox.note(monitor.outbox.notice());
        }
        Ok(Opened {
            connection,
            monitor,
        })
    }
}

/// How many hosts of a name a subscriber connects to. A host can have both an IPv4 and an IPv6
/// address, and counts only once.
fn hosts(sockets: &[SocketAddr]) -> usize {
    match sockets.iter().filter(|it| it.is_ipv4()).count() {
        0 => sockets.len().clamp(1, MAX_HOSTS),
        count => count.min(MAX_HOSTS),
    }
}

/// Waits before another attempt. The time varies, so that clients do not return all at once.
pub(super) async fn pause() {
    sleep(Duration::from_millis(rand::random_range(100..250))).await;
}
