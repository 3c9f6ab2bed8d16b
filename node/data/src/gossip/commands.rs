//! Commands to the gossip thread: a bounded queue, and a socket that wakes the thread.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use zmesh_gossip::{Member, NodeId, Role};

use super::view::Membership;

/// How many commands may wait for the gossip thread. Further refused addresses and member records
/// are dropped, because they will be reported again.
const COMMANDS: usize = 1024;

/// A command to the gossip thread.
#[derive(Debug)]
pub(super) enum Command {
    Refused(String),
    Reset(String),
    Record(Box<Member>),
    Replaced(u64),
    Forget(String),
    Resolved(String, Vec<SocketAddr>),
    Checked {
        address: String,
        refused: bool,
    },
    Stop,
    /// Ends the thread without an announcement, like a crash.
    #[cfg(test)]
    Abort,
}

/// Wakes the gossip thread. The thread sleeps in libzmq, so only a libzmq message can wake it.
#[derive(Clone)]
struct Waker {
    /// Locked for one non-blocking send, and only if the thread is not awake already.
    socket: Arc<Mutex<zmq::Socket>>,
    awake: Arc<AtomicBool>,
}

/// The data thread reports its lag every quarter of a second. If it reports nothing for longer than
/// this, it hangs, and the silence counts as lag.
const BEAT_TIMEOUT_MS: u64 = 1000;

/// State that bypasses the queue: values of which only the latest counts, and commands that must
/// not be dropped when the queue is full.
#[derive(Default)]
struct Shared {
    /// When the data thread last reported its lag, in milliseconds since `created_at`, and the lag.
    beat_ms: AtomicU64,
    lag_ms: AtomicU64,
    /// When the links were last examined, and how long each peer's link had been silent at that
    /// time.
    link_activity: Mutex<Option<(Instant, BTreeMap<u64, Duration>)>>,
    /// The nonces of the peers with broken links, and of those among them that gossip still hears.
    broken: Mutex<BTreeSet<u64>>,
    unlinked: Mutex<BTreeSet<u64>>,
    role: Mutex<Option<Role>>,
    rules: Mutex<Option<Vec<u8>>>,
    seeds: Mutex<Option<Vec<String>>>,
    edition: Mutex<Option<u8>>,
    leaving: AtomicBool,
    handed_off: AtomicBool,
    /// The members that gossip knew at the first moment when all seeds were members.
    with_all_seeds: OnceLock<Vec<NodeId>>,
}

/// The commands that have bypassed the queue since the last call of `take_pending`.
pub(super) struct PendingCommands {
    pub(super) role: Option<Role>,
    pub(super) rules: Option<Vec<u8>>,
    pub(super) seeds: Option<Vec<String>>,
    pub(super) edition: Option<u8>,
    pub(super) leaving: bool,
    pub(super) handed_off: bool,
}

/// Sends commands to the gossip thread, without ever blocking.
#[derive(Clone)]
pub struct GossipCommands {
    queue: SyncSender<Command>,
    waker: Waker,
    shared: Arc<Shared>,
    created_at: Instant,
}

impl GossipCommands {
    /// Creates the handle and its receiver. `wake` is the socket that wakes the thread.
    pub(super) fn new(wake: zmq::Socket) -> (Self, Receiver<Command>) {
        let (queue, received) = sync_channel(COMMANDS);
        let waker = Waker {
            socket: Arc::new(Mutex::new(wake)),
            awake: Arc::default(),
        };
        (
            Self {
                queue,
                waker,
                shared: Arc::default(),
                created_at: Instant::now(),
            },
            received,
        )
    }

    /// Announces whether this node owns partitions.
    pub(crate) fn set_role(&self, role: Role) {
        *lock(&self.shared.role) = Some(role);
        self.waker.wake();
    }

    /// Announces rules for the members that no link reaches.
    pub(crate) fn set_rules(&self, rules: &[u8]) {
        *lock(&self.shared.rules) = Some(rules.to_vec());
        self.waker.wake();
    }

    /// Replaces the seeds.
    pub fn set_seeds(&self, seeds: Vec<String>) {
        *lock(&self.shared.seeds) = Some(seeds);
        self.waker.wake();
    }

    /// Announces the edition of this node's settings.
    pub fn set_edition(&self, edition: u8) {
        *lock(&self.shared.edition) = Some(edition);
        self.waker.wake();
    }

    /// Announces that this node wants to hand off its partitions.
    pub(crate) fn set_leaving(&self) {
        self.shared.leaving.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Announces that this node has handed off all its messages.
    pub(crate) fn set_handed_off(&self) {
        self.shared.handed_off.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Reports that a connection to this `host:port` of a member was refused.
    pub(crate) fn refused(&self, address: String) {
        self.send(Command::Refused(address));
    }

    /// Reports that an established connection to this `host:port` of a member has broken.
    pub(crate) fn reset(&self, address: String) {
        self.send(Command::Reset(address));
    }

    /// Passes on a member's record that a link has delivered.
    pub(crate) fn record(&self, member: Member) {
        self.send(Command::Record(Box::new(member)));
    }

    /// Marks the dead process with this nonce as replaced: the mesh lacks none of its data.
    pub(crate) fn mark_replaced(&self, nonce: u64) {
        self.send(Command::Replaced(nonce));
    }

    /// Records that all seeds are members in this snapshot, which is about to be published.
    pub(super) fn note_all_seeds(&self, membership: &Membership) {
        let ids = || membership.members.iter().map(|it| it.member.id).collect();
        self.shared.with_all_seeds.get_or_init(ids);
    }

    /// Whether some seed had never been a member at the time of this snapshot.
    pub(crate) fn is_seed_missing(&self, membership: &Membership) -> bool {
        let Some(ids) = self.shared.with_all_seeds.get() else {
            return true;
        };
        let is_known = |id: &NodeId| membership.members.iter().any(|it| it.member.id == *id);
        !ids.iter().all(is_known)
    }

    /// Removes a member that has gone, at an operator's request.
    pub fn forget(&self, name: String) {
        self.send(Command::Forget(name));
    }

    /// Reports the lag of the data thread. This costs one store, so it may be called often.
    pub(crate) fn lag(&self, lag: Duration) {
        let ms = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
        self.shared.lag_ms.store(ms, Ordering::Relaxed);
        self.shared.beat_ms.store(self.age_ms(), Ordering::Relaxed);
    }

    /// Reports how long ago each peer's link last received data, keyed by the peer's nonce. This
    /// does not wake the thread, which reads the report before any decision that depends on it.
    pub(crate) fn link_activity(&self, ago: BTreeMap<u64, Duration>) {
        // The old value is freed after the lock is released.
        let before = lock(&self.shared.link_activity).replace((Instant::now(), ago));
        drop(before);
    }

    /// Reports the peers with broken links, and returns those that gossip still hears.
    pub(crate) fn report_broken(&self, broken: BTreeSet<u64>) -> BTreeSet<u64> {
        *lock(&self.shared.broken) = broken;
        lock(&self.shared.unlinked).clone()
    }

    /// The gossip thread's side of [`Self::report_broken`]: reports the peers that gossip still
    /// hears although their links are broken, and returns all peers with broken links.
    pub(super) fn report_unlinked(&self, unlinked: BTreeSet<u64>) -> BTreeSet<u64> {
        *lock(&self.shared.unlinked) = unlinked;
        lock(&self.shared.broken).clone()
    }

    /// Takes the latest report of link activity, if one has arrived since the last call.
    pub(super) fn take_link_activity(&self) -> Option<BTreeMap<u64, Duration>> {
        let (at, mut ago) = lock(&self.shared.link_activity).take()?;
        let since = at.elapsed();
        for ago in ago.values_mut() {
            *ago += since;
        }
        Some(ago)
    }

    fn age_ms(&self) -> u64 {
        u64::try_from(self.created_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) fn send(&self, command: Command) {
        if self.queue.try_send(command).is_err() {
            tracing::debug!("a command to the gossip thread was dropped");
        }
        self.waker.wake();
    }

    /// Sends a command, and waits if the queue is full. The thread drains the queue whenever it is
    /// awake.
    pub(super) fn send_blocking(&self, command: Command) {
        self.waker.wake();
        if self.queue.send(command).is_err() {
            tracing::debug!("the gossip thread has ended already");
        }
        self.waker.wake();
    }

    /// Wakes the thread.
    pub(super) fn wake(&self) {
        self.waker.wake();
    }

    /// Makes later commands wake the thread again. The thread calls this before it reads its
    /// commands.
    pub(super) fn rearm_waker(&self) {
        // A swap, unlike a store, keeps the thread's next reads from being reordered before it.
        self.waker.awake.swap(false, Ordering::AcqRel);
    }

    pub(super) fn latest_lag(&self) -> Duration {
        let beat = self.shared.beat_ms.load(Ordering::Relaxed);
        // Before the first report, the data thread does not exist yet.
        let silent = if beat == 0 {
            0
        } else {
            self.age_ms().saturating_sub(beat)
        };
        let overdue = silent.saturating_sub(BEAT_TIMEOUT_MS);
        Duration::from_millis(self.shared.lag_ms.load(Ordering::Relaxed).max(overdue))
    }

    pub(super) fn take_pending(&self) -> PendingCommands {
        let take = |mark: &AtomicBool| mark.swap(false, Ordering::AcqRel);
        PendingCommands {
            role: lock(&self.shared.role).take(),
            rules: lock(&self.shared.rules).take(),
            seeds: lock(&self.shared.seeds).take(),
            edition: lock(&self.shared.edition).take(),
            leaving: take(&self.shared.leaving),
            handed_off: take(&self.shared.handed_off),
        }
    }
}

impl Waker {
    fn wake(&self) {
        if self.awake.swap(true, Ordering::AcqRel) {
            return;
        }
        let socket = lock(&self.socket);
        if let Err(error) = socket.send(zmq::Message::new(), zmq::DONTWAIT) {
            tracing::debug!(%error, "cannot wake the gossip thread");
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
