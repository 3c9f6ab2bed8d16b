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
mod input;
mod leaving;
mod links;
mod members;
mod mesh;
mod moves;
mod output;
mod rules;

use std::collections::VecDeque;

use bytes::Bytes;

use self::barriers::Barriers;
pub use self::input::{Input, Rules};
pub use self::moves::Move;
use crate::clients::Clients;
pub use crate::clients::{ClientKind, ClientMessages, Segment};
pub use crate::copies::{Amount, Moving};
use crate::disk::{FormatError, Rows};
use crate::edges::Edges;
pub use crate::edges::{
    EdgeSettings, RESUMABLE as UPLINK_RESUMABLE, UPLINK_ELECTION, UPLINK_LIMITS, UPLINK_PING,
    UPLINK_PINGS, UplinkStatus,
};
use crate::endpoints::Candidacies;
pub use crate::endpoints::Endpoints;
use crate::mesh::{Absences, ClientId, Coverage, Instance, Mesh, Time};
use crate::patterns::Patterns;
use crate::patterns::context::Context;
pub use crate::patterns::{Limits, Turn};
pub use crate::peers::Urgency;
use crate::pubsub::{Router, SubscribeError};
use crate::queues::{Operated, Operation, Queues, Retried};
use crate::rules::MeshRules;
use crate::services::Services;
use crate::storage::Disk;
pub use crate::storage::backup::{Added, BackupPage};
pub use crate::storage::{Batch, START_WAIT};
pub use crate::tunnels::{TunnelStatus, Tunnels};
use crate::values::LastValues;
use crate::values::deleting::Deletions;
pub use crate::values::deleting::{DeletedTopic, Deletion};
use crate::{pubsub, tunnels};

/// The core of a node: takes every input and passes it to the right part. The driver must drain the
/// outputs after each call that changes the core.
#[derive(Debug)]
pub struct Core {
    pub(crate) context: Context,
    pub(crate) patterns: Patterns,
    pub(crate) rules: MeshRules,
    pub(crate) clients: Clients,
    candidacies: Candidacies,
    deletions: Deletions,
    tunnels: tunnels::State,
    pub(crate) edges: Option<Box<Edges>>,
    pub(crate) disk: Disk,
    barriers: Barriers,
    course: Option<moves::Course>,
    absences: Absences,
    /// Their last change for which the links were woken.
    announced: u64,
}

impl Core {
    /// Creates a core that knows no other node.
    pub fn new(me: Instance, limits: Limits, now: Time) -> Self {
        let (mesh, outputs) = (Mesh::new(me), VecDeque::new());
        Self {
            patterns: Patterns::new(me, limits, now),
            context: Context {
                mesh,
                protection: Default::default(),
                now,
                outputs,
            },
            rules: MeshRules::new(me),
            clients: Clients::default(),
            candidacies: Candidacies::default(),
            deletions: Deletions::default(),
            tunnels: tunnels::State::default(),
            edges: None,
            disk: Disk::default(),
            course: None,
            barriers: Barriers::default(),
            absences: Absences::default(),
            announced: 0,
        }
    }

    /// The other nodes, as this one sees them.
    pub fn mesh(&self) -> &Mesh {
        &self.context.mesh
    }

    /// The publish/subscribe part, read-only.
    pub fn router(&self) -> &Router {
        &self.patterns.router
    }

    /// The request/reply part, read-only.
    pub fn services(&self) -> &Services {
        &self.patterns.services
    }

    /// The work queues, read-only.
    pub fn queues(&self) -> &Queues {
        &self.patterns.queues
    }

    /// The kept messages, read-only.
    pub fn kept(&self) -> &LastValues {
        &self.patterns.kept
    }

    /// How many messages were refused because values with `when-full = refuse` fill a node.
    pub fn refused_values(&self) -> u64 {
        self.context.protection.refused()
    }

    /// The rules of all members, read-only.
    pub fn rules(&self) -> &MeshRules {
        &self.rules
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input<'_>, now: Time) {
        self.enter(now);
        if self.intercept(&input) {
            return;
        }
        if let Some((peer, event)) = input.link_event() {
            self.take_link_event(peer, event);
        }
        let (context, patterns) = (&mut self.context, &mut self.patterns);
        let (clients, router) = (&mut self.clients, &mut patterns.router);
        match input {
            Input::Clock(wall) => patterns.kept.handle_clock(wall, now),
            Input::Topology(topology) => self.take_topology(topology),
            Input::Joined => {
                patterns.kept.handle_joined(now);
                router.handle_joined(now);
            }
            Input::Rules(rules) => self.take_rules(&rules),
            Input::ClientRules(rules) => patterns.handle_client_rules(rules),
            Input::Memory(limit) => {
                patterns.kept.handle_memory(limit);
                self.tunnels.handle_memory(limit);
            }
            Input::MinCopies(copies) => self.take_min_copies(copies),
            Input::Busy(is_busy) => router.handle_busy(is_busy),
            Input::Event { name, json } => router.handle_event(name, json, now),
            Input::Trace { id, topic } => router.handle_trace(id, topic, now),
            Input::Leaving => self.take_leaving(),
            Input::Retiring => patterns.handle_retiring(now),
            Input::Withdrawal => self.take_withdrawal(),
            Input::Timeout => self.take_timeout(),
            Input::LinkUp(peer) => {
                router.handle_link_up(peer, now);
                self.disk.handle_session(context, patterns, peer);
            }
            Input::LinkDown(peer) => router.handle_link_down(peer, now),
            Input::LinkRefused(peer) => router.handle_refused(peer, now),
            Input::LinkAccepted(peer) => router.handle_accepted(peer, now),
            Input::LinkClosed(peer) => router.handle_accepted_closed(peer),
            Input::LinkAlive(peer) => router.handle_link_alive(peer, now),
            Input::LinkHeard(_) | Input::LinkReceived(_) => {}
            Input::LinkWritten(peer) => router.sessions().note_progress(peer, now),
            Input::LinkTook(peer, others) => router.sessions().count_given(peer, others),
            Input::ClientOpened(client, kind) => clients.open(patterns, client, kind, now),
            Input::ClientLossy(client) => router.handle_lossy(client),
            Input::ClientAcksLate(client) => router.handle_late_acks(client),
            Input::ClientClosed(client) => clients.close(patterns, client, now),
            Input::ClientRetired(client) => clients.retire(patterns, client, now),
            Input::ClientSent(client, messages) => {
                clients.handle_messages(context, patterns, client, &messages);
            }
            Input::ClientExceeded(client, excess, text) => {
                clients.handle_excess(context, patterns, client, excess, text);
            }
            Input::ClientAllowed(client, rule) => {
                let rights = clients.rights_mut();
                rights.restrict(context, patterns, client, rule);
            }
            Input::Unsubscribe(client, prefix) => self.unsubscribe(client, prefix),
            Input::TasksWritten(client, bytes) => {
                patterns.queues.handle_written(client, bytes, now);
            }
            Input::ClientAcked(client, number) => router.handle_client_acked(client, number, now),
            Input::ClientSilent(client) => router.handle_client_silent(client, now),
            Input::Unwritten { messages, bytes } => router.handle_unwritten(messages, bytes),
        }
    }

    /// Whether a client may be read now. If not, [`Output::Client`] follows when it may.
    ///
    /// [`Output::Client`]: crate::output::Output::Client
    pub fn may_read(&mut self, client: ClientId) -> bool {
        self.clients.may_read(&mut self.patterns, client) && !self.is_unread_edge(client)
    }

    /// Whether neither the client nor the node waits for the other. Publishers do not wait for
    /// their messages, unless these are acked.
    pub fn is_idle(&self, client: ClientId) -> bool {
        self.clients.is_idle(&self.patterns, client) && !self.is_busy_with_hub(client)
    }

    /// The next messages to write to a client.
    pub fn take_segment(&mut self, client: ClientId, now: Time) -> Option<Segment> {
        self.enter(now);
        let segment = match self.edges {
            Some(_) => self.take_wanted_segment(client),
            None => self.clients.take_segment(&mut self.patterns, client, now),
        };
        segment.or_else(|| self.take_last_segment(client))
    }

    /// A client subscribes to a prefix.
    pub fn subscribe(
        &mut self,
        client: ClientId,
        prefix: &[u8],
        now: Time,
    ) -> Result<(), SubscribeError> {
        self.enter(now);
        if self.clients.members_mut().contains(client) {
            return self.subscribe_member(client, prefix);
        }
        self.note_subscription(client, prefix);
        let (rights, router) = (self.clients.rights_mut(), &mut self.patterns.router);
        rights.subscribe(&mut self.context, router, client, prefix)
    }

    /// Gives the next dead letters of a queue at this node to workers again, from `after` 0 on.
    pub fn retry_dead(&mut self, queue: &Bytes, after: u64, now: Time) -> Retried {
        self.enter(now);
        self.patterns.queues.handle_retry(queue, after, now)
    }

    /// Applies an operator's change to this node's copy of a queue.
    pub fn operate(&mut self, queue: &Bytes, operation: Operation, now: Time) -> Operated {
        self.enter(now);
        let is_group = operation == Operation::Delete && self.patterns.router.delete_group(queue);
        let mut operated = self.patterns.queues.operate(queue, operation, now);
        operated.exists |= is_group;
        operated
    }

    /// The kept messages of the topics with a prefix that this node owns, by name: those after a
    /// name, and at most `limit` or some MiB. If there are more, also returns the last name that
    /// was read.
    pub fn read_values(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        self.enter(now);
        self.patterns.kept.read(prefix, after, limit, now)
    }

    /// Like [`Core::read_values`], but with the deletions that wait for a disk. A crash would bring
    /// their values back, so a repeated deletion must not skip them.
    pub fn read_undeleted(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        self.enter(now);
        self.patterns.kept.read_undeleted(prefix, after, limit, now)
    }

    /// Whether some topics with this prefix can have kept messages.
    pub fn may_keep(&self, prefix: &[u8]) -> bool {
        self.patterns.router.may_keep(prefix)
    }

    /// Explains who gets the messages of a topic.
    pub fn explain(&mut self, topic: &[u8], now: Time) -> pubsub::Explained {
        self.patterns.router.explain(topic, now)
    }

    /// Deletes the values of these topics.
    pub fn delete_values(&mut self, topics: &[DeletedTopic], now: Time) -> Deletion {
        self.enter(now);
        let (router, me) = (&mut self.patterns.router, self.context.mesh.me());
        self.deletions.start(router, me, topics, now)
    }

    /// How many topics of a deletion are not deleted yet; `None` if one has failed.
    pub fn undeleted(&self, deletion: Deletion) -> Option<usize> {
        self.deletions.unacked(deletion)
    }

    /// Access for this node's tunnels.
    pub fn tunnels(&mut self, now: Time) -> Tunnels<'_> {
        self.enter(now);
        Tunnels::new(
            &mut self.tunnels,
            &mut self.patterns.router,
            &mut self.context,
        )
    }

    /// Access for this node's endpoints.
    pub fn endpoints(&mut self, now: Time) -> Endpoints<'_> {
        self.enter(now);
        let router = &mut self.patterns.router;
        Endpoints::new(&self.context, router, &mut self.candidacies)
    }

    /// The number of tasks and topics that this node owns, unless some are moving.
    pub fn backup_size(&mut self, now: Time) -> Option<usize> {
        self.enter(now);
        let Patterns { queues, kept, .. } = &self.patterns;
        let is_settled = queues.is_settled() && kept.is_settled() && !self.is_restoring();
        let is_merging = self.mesh().coverage() == Coverage::Merging;
        (is_settled && !is_merging).then(|| queues.owned_tasks() + kept.owned_topics())
    }

    /// The page of a backup at a cursor. That of the first page is empty. Its rows are dated by
    /// `wall`, or else by this node's wall clock.
    pub fn read_backup(
        &mut self,
        cursor: &[u8],
        wall: Option<Time>,
        now: Time,
    ) -> Result<BackupPage, FormatError> {
        self.enter(now);
        let mut page = BackupPage::read(self.queues(), self.kept(), cursor, wall, now)?;
        page.rows.groups = cursor.is_empty().then(|| self.router().stored_groups());
        Ok(page)
    }

    /// Adds what this node owns of a part of a backup. With `again`, finished tasks and values
    /// return under new ids.
    pub fn add_backup(&mut self, mut part: Rows, again: bool, now: Time) -> Added {
        self.enter(now);
        let (router, groups) = (&mut self.patterns.router, part.groups.take());
        router.restore_groups(groups.unwrap_or_default(), part.queues.keys(), now);
        let Patterns { queues, kept, .. } = &mut self.patterns;
        let has_groups = part.has_group_messages();
        let added = Added::restore(queues, kept, part, again, now);
        if has_groups {
            // Their next owner must wait for the members, too.
            self.disk.announce(&mut self.context, &self.patterns);
        }
        added
    }

    /// Whether the replicas and the disks have all that was added from a backup.
    pub fn is_committed(&self, added: &Added) -> bool {
        added.is_committed(self.queues(), self.kept())
    }

    /// About the memory of all tasks, last values and waiting messages.
    pub fn held_bytes(&self) -> usize {
        self.patterns.held_bytes()
    }

    /// When [`Input::Timeout`] is due.
    pub fn next_deadline(&self) -> Time {
        let disk = self.disk.next_deadline(&self.patterns, self.context.now);
        let others = disk.into_iter().chain(self.edges_deadline());
        others.fold(self.patterns.next_deadline(), Time::min)
    }

    fn take_timeout(&mut self) {
        let now = self.context.now;
        self.context.mesh.handle_timeout(now);
        self.patterns.share_mesh(&mut self.context);
        let (is_tick, was_restoring) = (
            self.patterns.router.next_deadline() <= now,
            self.is_restoring(),
        );
        if is_tick {
            self.patterns.router.handle_timeout(now);
            self.review_groups();
            self.review_rules();
            self.tunnels(now).handle_tick();
            self.tick_edges();
        }
        self.patterns.handle_timeout(now);
        self.review_barriers();
        self.disk
            .handle_timeout(&mut self.context, &mut self.patterns, &mut self.absences);
        if is_tick || self.disk.is_restoring() != was_restoring {
            self.review_absences();
        }
    }
}
