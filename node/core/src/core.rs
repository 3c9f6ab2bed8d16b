//! The core of a node: a state machine without sockets and clocks. It combines publish/subscribe
//! ([`Router`]), work queues ([`Queues`]), requests ([`Services`]) and [`LastValues`].
//!
//! A driver passes one [`Input`] at a time, drains [`Core::poll_output`], and returns at
//! [`Core::next_deadline`]. It takes messages for links and clients when there is room:
//! [`Core::take_message`], [`Core::take_segment`]. The driver is the simulation, or the
//! node's data thread: there, `link/session.rs` writes messages to other nodes, and
//! `clients/session.rs` to clients.
//!
//! With a disk, the driver first calls [`Core::open_disk`]. Whenever an output asks for it, it then
//! calls [`Core::take_batch`], writes and syncs the batch, and calls [`Core::handle_synced`].

mod absences;
mod barriers;
mod clients;
mod disk;
mod edges;
mod explain;
mod leaving;
mod links;
mod members;
mod memory;
mod mesh;
mod moves;
mod output;
mod rules;
mod timers;

use bytes::Bytes;

use self::barriers::Barriers;
use self::explain::LastingWaits;
pub use self::moves::Move;
use crate::base::Base;
pub use crate::base::{Input, Rules};
pub use crate::clients::{ClientKind, ClientMessages, Segment};
pub use crate::copies::{Amount, Moving};
use crate::disk::{FormatError, Rows};
use crate::edges::Edges;
pub use crate::edges::{
    EdgeSettings, UPLINK_ELECTION, UPLINK_LIMITS, UPLINK_PING, UPLINK_PINGS, UPLINK_RESUMABLE,
    UplinkStatus,
};
pub use crate::endpoints::{Endpoints, MayPublish};
use crate::memory::Budgets;
use crate::mesh::{ClientId, Coverage, Instance, Mesh, Time};
use crate::patterns::Patterns;
pub use crate::patterns::{Limits, Turn};
pub use crate::peers::{Ack, Arrival, Sessions, Urgency};
use crate::pubsub::{Router, SubscribeError};
use crate::queues::{Bulk, BulkStep, Operated, Operation, Queues};
use crate::rules::MeshRules;
use crate::services::Services;
pub use crate::storage::backup::{Added, BackupPage};
pub use crate::storage::{Batch, FlagChange, START_WAIT};
pub use crate::tunnels::{TunnelStatus, Tunnels};
use crate::values::LastValues;
use crate::values::deleting::Deletions;
pub use crate::values::deleting::{DeletedTopic, Deletion};
use crate::{pubsub, tunnels};

/// The core of a node: takes every input and passes it to the right part. The driver must drain the
/// outputs after each call that changes the core.
#[derive(Debug)]
pub struct Core {
    pub(crate) base: Base,
    edges: Edges,
    deletions: Deletions,
    tunnels: tunnels::State,
    barriers: Barriers,
    waits: LastingWaits,
    budgets: Budgets,
    move_progress: Option<moves::MoveProgress>,
    /// The value of `Absences::changes` when the driver was last told to send the peers news about
    /// absent members. A different value means that there is more news to send.
    announced_absence_changes: u64,
    /// See [`Core::set_doubts_disk`].
    doubts_disk: bool,
}

impl Core {
    /// Creates a core that knows no other node.
    pub fn new(me: Instance, limits: Limits, now: Time) -> Self {
        Self {
            base: Base::new(me, limits, now),
            edges: Edges::default(),
            deletions: Deletions::default(),
            tunnels: tunnels::State::default(),
            move_progress: None,
            barriers: Barriers::default(),
            waits: LastingWaits::default(),
            budgets: Budgets::default(),
            announced_absence_changes: 0,
            doubts_disk: false,
        }
    }

    /// The other nodes, as this one sees them.
    pub fn mesh(&self) -> &Mesh {
        &self.base.context.mesh
    }

    /// The publish/subscribe part, read-only.
    pub fn router(&self) -> &Router {
        &self.base.patterns.router
    }

    /// The request/reply part, read-only.
    pub fn services(&self) -> &Services {
        &self.base.patterns.services
    }

    /// The work queues, read-only.
    pub fn queues(&self) -> &Queues {
        &self.base.patterns.queues
    }

    /// The last values, read-only.
    pub fn values(&self) -> &LastValues {
        &self.base.patterns.values
    }

    /// The released name of [`Self::values`].
    #[doc(hidden)]
    pub fn kept(&self) -> &LastValues {
        self.values()
    }

    /// How many published messages were refused because a node's memory for last values was full of
    /// topics with `when-full = refuse`.
    pub fn refused_values(&self) -> u64 {
        self.base.context.protection.refused()
    }

    /// The rules of all members, read-only.
    pub fn rules(&self) -> &MeshRules {
        &self.base.rules
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input<'_>, now: Time) {
        self.enter(now);
        if self.edges.intercept(&mut self.base, &input) {
            return;
        }

        if let Some((peer, event)) = input.link_event() {
            self.handle_link_event(peer, event);
        }
        let context = &mut self.base.context;
        let patterns = &mut self.base.patterns;
        let clients = &mut self.base.clients;
        let router = &mut patterns.router;
        let sessions = &mut context.sessions;
        match input {
            Input::Clock(wall) => patterns.values.handle_clock(wall, now),
            Input::Topology(topology) => self.handle_topology(topology),
            Input::Joined => {
                patterns.values.handle_joined(now);
                router.handle_joined(now);
                let absences = &self.base.absences;
                let may_lack_groups = self.doubts_disk && absences.remembers_members();
                if absences.is_newcomer() || may_lack_groups {
                    router.handle_joined_as_newcomer();
                }
            }
            Input::Rules(rules) => self.base.take_rules(&rules),
            Input::ClientRules(rules) => patterns.handle_client_rules(rules),
            Input::Memory(limit) => self.handle_memory_limit(limit),
            Input::MinCopies(copies) => self.handle_min_copies(copies),
            Input::Busy(is_busy) => router.handle_busy(is_busy),
            Input::Event { name, json } => router.handle_event(name, json, now),
            Input::Trace { id, topic } => router.handle_trace(id, topic, now),
            Input::Leaving => self.handle_leaving(),
            Input::Retiring => patterns.handle_retiring(now),
            Input::Withdrawal => self.handle_withdrawal(),
            Input::Timeout => self.handle_timeout(),
            Input::LinkUp(peer) => {
                router.handle_link_up(sessions, peer, now);
                self.base.disk.handle_session(context, patterns, peer);
            }
            Input::LinkDown(peer) => router.handle_link_down(sessions, peer, now),
            Input::LinkRefused(peer) => router.handle_refused(sessions, peer, now),
            Input::LinkAccepted(peer) => router.handle_accepted(sessions, peer, now),
            Input::LinkClosed(peer) => router.handle_accepted_closed(sessions, peer),
            Input::LinkAlive(peer) => router.handle_link_alive(sessions, peer, now),
            Input::LinkHeard(_) | Input::LinkReceived(_) => {}
            Input::LinkWritten(peer) => sessions.note_progress(peer, context.mesh.awake_time(now)),
            Input::LinkTook(peer, others) => sessions.count_given(peer, others),
            Input::ClientOpened(client, kind) => self.base.open(client, kind),
            Input::ClientLossy(client) => router.handle_lossy(client),
            Input::ClientAcksLate(client) => router.handle_late_acks(client),
            Input::ClientClosed(client) => self.base.close(client),
            Input::ClientRetired(client) => clients.retire(patterns, client, now),
            Input::ClientSent(client, messages) => self.base.handle_sent(client, &messages),
            Input::ClientExceeded(client, excess, text) => {
                clients.handle_excess(context, patterns, client, excess, text);
            }
            Input::ClientAllowed(client, rule) => self.base.restrict(client, rule),
            Input::Unsubscribe(client, prefix) => self.unsubscribe(client, prefix),
            Input::TasksWritten(client, bytes) => self.base.handle_written(client, bytes),
            Input::ClientAcked(client, number) => router.handle_client_acked(client, number, now),
            Input::ClientSilent(client) => router.handle_client_silent(client, now),
            Input::Unwritten { messages, bytes } => router.handle_unwritten(messages, bytes),
        }
    }

    /// Whether the driver may read more messages from a client's socket now. If not, the core
    /// outputs [`Output::Client`](crate::output::Output::Client) when reading may resume.
    pub fn may_read(&mut self, client: ClientId) -> bool {
        self.base.may_read(client) && !self.edges.is_unread_edge(client)
    }

    /// Whether a client has no unfinished work at this node, such as an unanswered request or a
    /// task in flight. A message that the client has published counts as unfinished only while the
    /// client waits for its ack.
    pub fn is_idle(&self, client: ClientId) -> bool {
        self.base.is_idle(client) && !self.edges.is_busy_with(client)
    }

    /// The next messages to write to a client.
    pub fn take_segment(&mut self, client: ClientId, now: Time) -> Option<Segment> {
        self.enter(now);
        let segment = if self.edges.is_configured() {
            self.take_wanted_segment(client)
        } else {
            self.base.take_segment(client)
        };
        let is_busy = || self.edges.is_busy_with(client);
        segment.or_else(|| self.base.take_last_segment(client, is_busy))
    }

    /// Subscribes a client to the topics with a prefix, as far as its rights allow.
    pub fn subscribe(
        &mut self,
        client: ClientId,
        prefix: &[u8],
        now: Time,
    ) -> Result<(), SubscribeError> {
        self.enter(now);
        if self.base.clients.members_mut().contains(client) {
            return self.subscribe_member(client, prefix);
        }
        self.edges.note_subscription(&mut self.base, client, prefix);
        self.base.subscribe(client, prefix)
    }

    /// Runs the next step of an operator's command for many tasks: see [`Queues::bulk_step`].
    pub fn bulk_step(&mut self, queue: &Bytes, bulk: &Bulk, after: u64, now: Time) -> BulkStep {
        self.enter(now);
        self.base.patterns.queues.bulk_step(queue, bulk, after, now)
    }

    /// Applies an operator's command, such as purge, pause or delete, to this node's copy of a
    /// queue.
    pub fn operate(&mut self, queue: &Bytes, operation: Operation, now: Time) -> Operated {
        self.enter(now);
        let is_group =
            operation == Operation::Delete && self.base.patterns.router.delete_group(queue);
        let mut operated = self.base.patterns.queues.operate(queue, operation, now);
        operated.exists |= is_group;
        operated
    }

    /// Reads a page of the last values that this node owns under a prefix, sorted by topic. The
    /// page begins behind the topic `after`, and ends at `limit` topics or a few MiB. If more
    /// topics follow, also returns the `after` for the next page.
    pub fn read_values(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        self.enter(now);
        self.base.patterns.values.read(prefix, after, limit, now)
    }

    /// Like [`Core::read_values`], but also lists deleted topics whose deletion is not on the disk
    /// yet. A crash would bring their values back, so an operator who retries a deletion must still
    /// find them.
    pub fn read_undeleted(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        self.enter(now);
        self.base
            .patterns
            .values
            .read_undeleted(prefix, after, limit, now)
    }

    /// Whether a `keep` rule applies to any topic with this prefix.
    pub fn may_keep(&self, prefix: &[u8]) -> bool {
        self.base.patterns.router.may_keep(prefix)
    }

    /// Explains who gets the messages of a topic.
    pub fn explain(&mut self, topic: &[u8], now: Time) -> pubsub::Explained {
        self.base.patterns.router.explain(topic, now)
    }

    /// Starts to delete the last values of these topics. Pass the result to [`Core::undeleted`] to
    /// follow the progress.
    pub fn delete_values(&mut self, topics: &[DeletedTopic], now: Time) -> Deletion {
        self.enter(now);
        let router = &mut self.base.patterns.router;
        let me = self.base.context.mesh.me();
        self.deletions
            .start(router, &mut self.base.context.sessions, me, topics, now)
    }

    /// How many of the topics passed to [`Core::delete_values`] are not deleted yet, or `None` if
    /// deleting any of them has failed.
    pub fn undeleted(&self, deletion: Deletion) -> Option<usize> {
        self.deletions.unacked(deletion)
    }

    /// Returns the handle through which the driver passes the events and bytes of this node's
    /// tunnels.
    pub fn tunnels(&mut self, now: Time) -> Tunnels<'_> {
        self.enter(now);
        Tunnels::new(
            &mut self.tunnels,
            &mut self.base.patterns.router,
            &mut self.base.context,
        )
    }

    /// Returns the handle through which the driver takes part in electing the node that connects to
    /// an address with `failover`.
    pub fn endpoints(&mut self, now: Time) -> Endpoints<'_> {
        self.enter(now);
        self.base.endpoints()
    }

    /// The number of tasks and topics that this node owns, or `None` while data is still moving
    /// between nodes or being restored from a disk.
    pub fn backup_size(&mut self, now: Time) -> Option<usize> {
        self.enter(now);
        let Patterns { queues, values, .. } = &self.base.patterns;
        let is_settled = queues.is_settled() && values.is_settled() && !self.is_restoring();
        let is_merging = self.mesh().coverage() == Coverage::Merging;
        if !is_settled || is_merging {
            return None;
        }

        Some(queues.owner().owned_tasks() + values.owned_topics())
    }

    /// Reads the next page of this node's data for a backup. `cursor` is empty for the first page.
    /// The page is dated with the wall-clock time `wall`, or by this node's clock if `wall` is
    /// `None`.
    pub fn read_backup(
        &mut self,
        cursor: &[u8],
        wall: Option<Time>,
        now: Time,
    ) -> Result<BackupPage, FormatError> {
        self.enter(now);
        let mut page = BackupPage::read(self.queues(), self.values(), cursor, wall, now)?;
        page.rows.groups = cursor.is_empty().then(|| self.router().groups().stored());
        Ok(page)
    }

    /// Restores one part of a backup, but only the queues and topics that this node owns. With
    /// `again`, tasks that are already done and values that were overwritten or deleted are
    /// restored, too, under new ids.
    pub fn add_backup(&mut self, mut part: Rows, again: bool, now: Time) -> Added {
        self.enter(now);
        let router = &mut self.base.patterns.router;
        let groups = part.groups.take();
        router.restore_groups(groups.unwrap_or_default(), part.queues.keys(), now);
        let Patterns { queues, values, .. } = &mut self.base.patterns;
        let has_groups = part.has_group_messages();
        let added = Added::restore(queues, values, part, again, now);
        if has_groups {
            // Tell the peers how long the restored groups keep their messages without subscribers.
            // A peer that later owns such a group must also wait for its subscribers to return.
            self.base
                .disk
                .announce(&mut self.base.context, &self.base.patterns);
        }
        added
    }

    /// Whether the tasks and values that [`Core::add_backup`] has restored have all reached the
    /// replicas and the disks.
    pub fn is_committed(&self, added: &Added) -> bool {
        added.is_committed(self.queues(), self.values())
    }

    /// The approximate memory that this node uses for tasks, last values and queued messages.
    pub fn held_bytes(&self) -> usize {
        self.base.patterns.held_bytes() + self.base.context.sessions.pooled_bytes()
    }

    /// When [`Input::Timeout`] is due.
    pub fn next_deadline(&self) -> Time {
        let disk = self
            .base
            .disk
            .next_deadline(&self.base.patterns, self.base.context.now);
        disk.into_iter()
            .chain(self.edges.next_deadline())
            .fold(self.base.patterns.next_deadline(), Time::min)
    }

    /// Runs the timers of all parts of the core. The periodic reviews run only at the router's
    /// tick.
    fn handle_timeout(&mut self) {
        let now = self.base.context.now;
        self.base.context.mesh.handle_timeout(now);
        self.base.patterns.share_mesh(&mut self.base.context);

        let is_tick = self.base.patterns.router.next_deadline() <= now;
        let was_restoring = self.is_restoring();
        if is_tick {
            self.base
                .patterns
                .router
                .handle_timeout(&mut self.base.context.sessions, now);
            self.review_groups();
            self.review_rules();
            self.review_keys();
            self.review_replies();
            self.tunnels(now).handle_tick();
            self.edges.handle_tick(&mut self.base);
        }

        self.base
            .patterns
            .handle_timeout(&self.base.context.sessions, now);
        self.review_barriers();
        self.base.disk.handle_timeout(
            &mut self.base.context,
            &mut self.base.patterns,
            &mut self.base.absences,
        );
        if is_tick || self.base.disk.is_restoring() != was_restoring {
            self.review_absences();
        }
        self.review_waits();
    }
}
