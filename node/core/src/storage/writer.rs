//! A node's use of its disk: merges the stored rows at the start, builds each batch of changes when
//! it is due, and tracks whether the disk is full or failing.

use zmesh_gossip::Standby;

use super::batch::Batch;
use super::clock::{Clock, was_set, witnesses};
use super::erasure::Erasure;
use super::groups::Groups;
use super::horizon::Horizon;
use super::members::Members;
use super::recent::Recent;
use super::shortage::{Shortage, has_grown};
use super::start::{Meeting, Start};
use super::timers::{HEADER_EVERY, LAZY_BATCH_AFTER, SHORTAGE_CHECK_EVERY, WRITE_STUCK_AFTER};
use crate::disk::{Clocks, Extension, Header, RecentIds, Rows, WriteUrgency};
use crate::invariants::invariant;
use crate::mesh::{Absences, Instance, Mesh, OwnLoss, Time, Topology};
use crate::output::Output;
use crate::patterns::Patterns;
use crate::patterns::context::Context;
use crate::rules::MeshRules;
use crate::wire::mesh::DiskNews;

/// Merges a node's stored data at its start, and then builds the batches of changes for its disk.
///
/// Invariant: the driver has at most one batch at a time. It gets none until all stored rows are
/// merged, or set aside as too old.
#[derive(Debug)]
pub(super) struct Storage {
    clock: Clock,
    /// The clock readings in the header of the last batch for the disk.
    written: Clocks,
    /// The last value of the counter that numbers new rows on the disk. It is stored as
    /// [`Header::sequence`].
    sequence: u64,
    phase: Phase,
    members: Members,
    pub(super) groups: Groups,
    recent: Recent,
    /// The topic rules of the other members, encoded for the disk's header ([`Extension::rules`]).
    rules: Vec<u8>,
    /// The change counter of the mesh's topic rules ([`MeshRules::changes`]) when they were last
    /// encoded into `rules`.
    rules_version: u64,
    /// When the other members' topic rules are next encoded for the disk, even if they are
    /// unchanged. The encoding includes for how long each member has been absent, so it gets
    /// outdated.
    rules_at: Time,
    /// The stored rows that were too old to merge at this node's start. The first batch moves them
    /// from the database to a separate file.
    stale: Option<Rows>,
    shortage: Option<Shortage>,
    /// The total disk space that was available to this node when its disk became full before the
    /// last restart. `None` if the disk was not full, or has recovered since.
    was_full_at_bytes: Option<u64>,
    is_leaving: bool,
    /// When the changes that no ack waits for are due, if there are any.
    lazy_at: Option<Time>,
    header_at: Time,
    erasure: Erasure,
}

#[derive(Debug)]
enum Phase {
    /// The node is starting, and has not yet merged all rows from its disk into memory.
    Starting(Box<Start>),
    Idle,
    /// The driver was told that a batch for the disk is due, but has not taken it yet.
    Notified,
    /// The driver is writing a batch to the disk. The time is that of its last progress, or of
    /// taking the batch.
    Writing(Time),
}

impl Storage {
    pub(super) fn new(rows: Rows, mesh: &Mesh, wall: Time, now: Time) -> Self {
        let clock = Clock::new(rows.header.clocks, wall, now);
        let clocks = clock.read(wall, now);
        Self {
            clock,
            written: clocks,
            sequence: rows.header.sequence,
            members: Members::new(&rows.header, clocks),
            groups: Groups::new(rows.groups.clone().unwrap_or_default()),
            recent: Recent::of(&rows),
            was_full_at_bytes: (rows.header.extension.as_ref()).and_then(|it| it.full_at_bytes),
            phase: Phase::Starting(Box::new(Start::new(rows, mesh.awake_time(now)))),
            rules: Vec::new(),
            rules_version: 0,
            rules_at: Time::ZERO,
            stale: None,
            shortage: None,
            is_leaving: false,
            lazy_at: None,
            header_at: Time::ZERO,
            erasure: Erasure::default(),
        }
    }

    pub(super) fn is_restoring(&self) -> bool {
        matches!(self.phase, Phase::Starting(_))
    }

    pub(super) fn failing_since(&self) -> Option<Time> {
        match (&self.shortage, &self.phase) {
            (Some(shortage), _) => Some(shortage.since()),
            (None, Phase::Writing(since)) => Some(*since),
            _ => None,
        }
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.shortage.is_some()
    }

    pub(super) fn stays_full(&self) -> bool {
        self.shortage.as_ref().is_some_and(Shortage::is_confirmed)
    }

    pub(super) fn is_full_again(&self) -> bool {
        self.lacks_room() && self.was_full_at_bytes.is_some()
    }

    pub(super) fn is_clock_behind(&self, wall: Time, now: Time) -> bool {
        self.clock.is_behind(wall, now)
    }

    pub(super) fn is_drained(&self, context: &Context, patterns: &Patterns) -> bool {
        match &self.phase {
            Phase::Starting(start) => start.is_waiting(),
            Phase::Idle | Phase::Notified => {
                !self.groups.is_changed() && patterns.unsynced() == WriteUrgency::Nothing
            }
            Phase::Writing(since) => {
                let is_stuck = context.now >= *since + WRITE_STUCK_AFTER;
                is_stuck && !context.mesh.stops_on_disk()
            }
        }
    }

    /// When the next batch for the disk is due. At a starting node, when the next step of merging
    /// the stored data is due.
    pub(super) fn next_deadline(&self, patterns: &Patterns, now: Time) -> Option<Time> {
        match &self.phase {
            Phase::Starting(start) if self.is_leaving && start.is_waiting() => None,
            Phase::Starting(start) => start.next_deadline(),
            Phase::Idle => Some(self.next_batch_at(patterns, now)),
            Phase::Notified | Phase::Writing(_) => None,
        }
    }

    fn next_batch_at(&self, patterns: &Patterns, now: Time) -> Time {
        match patterns.unsynced() {
            WriteUrgency::Urgent => now,
            _ if self.groups.is_changed() => now,
            WriteUrgency::Lazy => self
                .lazy_at
                .unwrap_or(now + LAZY_BATCH_AFTER)
                .min(self.header_at)
                .max(now),
            WriteUrgency::Nothing => self.header_at.max(now),
        }
    }

    /// Returns [`Output::Disk`] once when a batch is due. That tells the driver to take the batch
    /// and write it.
    pub(super) fn poll_output(&mut self, patterns: &Patterns, now: Time) -> Option<Output> {
        if self.lazy_at.is_none() && patterns.unsynced() != WriteUrgency::Nothing {
            self.lazy_at = Some(now + LAZY_BATCH_AFTER);
        }
        if !matches!(self.phase, Phase::Idle) || now < self.next_batch_at(patterns, now) {
            return None;
        }
        self.phase = Phase::Notified;
        Some(Output::Disk)
    }

    /// Takes the next batch of changes for the disk, and begins to wait for its sync. Returns
    /// `None` unless the driver was notified of a batch.
    pub(super) fn take_batch(
        &mut self,
        context: &Context,
        patterns: &mut Patterns,
        horizon: &mut Horizon,
    ) -> Option<Batch> {
        if !matches!(self.phase, Phase::Notified) {
            return None;
        }
        // An ack must not overtake the groups that existed before it.
        self.groups.update(&mut patterns.router, self.is_leaving);
        let batch = self.take_changes(context, patterns, horizon);
        let now = context.now;
        self.erasure.note_batch();
        patterns.queues.note_batch();
        patterns.values.note_batch();
        self.phase = Phase::Writing(now);
        self.lazy_at = None;
        self.header_at = now + HEADER_EVERY;
        Some(batch)
    }

    /// Records that the batch being written does not fit on the disk. Returns the changes made
    /// since that batch was built. The driver adds them to it before it retries, because their
    /// erasures may free space. Acks for these newer changes still wait for the following batch.
    pub(super) fn handle_full(
        &mut self,
        context: &Context,
        patterns: &mut Patterns,
        horizon: &mut Horizon,
        room_bytes: u64,
    ) -> Option<Batch> {
        let Phase::Writing(since) = self.phase else {
            return None;
        };
        self.shortage
            .get_or_insert_with(|| Shortage::new(since, room_bytes, context.now))
            .note_refusal(context.now);
        Some(self.take_changes(context, patterns, horizon))
    }

    /// Writes a batch soon if the disk must remember or forget a loss, because the whole mesh can
    /// stop at any moment.
    pub(super) fn review_loss(&mut self, loss: OwnLoss, now: Time) {
        if self.erasure.update_own_loss(loss) {
            self.header_at = now;
        }
    }

    pub(super) fn handle_progress(&mut self, now: Time) {
        if let Phase::Writing(since) = &mut self.phase {
            *since = now;
        }
    }

    pub(super) fn handle_room(&mut self, bytes: u64) {
        self.was_full_at_bytes.take_if(|it| has_grown(*it, bytes));
        if let Some(shortage) = &mut self.shortage {
            shortage.note_room(bytes);
        }
    }

    /// Collects the changed rows of all patterns into a batch, under a new header.
    fn take_changes(
        &mut self,
        context: &Context,
        patterns: &mut Patterns,
        horizon: &mut Horizon,
    ) -> Batch {
        let mesh = &context.mesh;
        let now = context.now;
        let mut rows = Rows::default();
        let mut recent = RecentIds::default();
        let clocks = self.clock.read(patterns.values.wall(now), now);
        invariant("the stored clocks never go back", || {
            clocks.running >= self.written.running && clocks.elapsed >= self.written.elapsed
        });
        self.written = clocks;

        let (mesh_ms, forgotten_ms) = horizon.times(now);
        let full_at_bytes = self.shortage.as_ref().map(Shortage::full_at_bytes);
        rows.header = Header {
            clocks,
            mesh_ms,
            forgotten_ms,
            sequence: self.sequence,
            members: self.members.for_header(clocks),
            extension: Some(Extension {
                floor_ms: horizon.floor_ms(),
                witnesses: witnesses(mesh),
                full_at_bytes: full_at_bytes.or(self.was_full_at_bytes),
                rules: self.rules.clone(),
                paused_ms: horizon.clock(now).paused_ms,
                disks: self.members.disks(),
                evidence: Default::default(),
            }),
        };
        rows.horizons = horizon.take_rows();
        patterns.queues.take_changes(&mut rows, &mut recent, now);
        patterns.values.take_changes(&mut rows, &mut recent, now);
        if let Some(extension) = &mut rows.header.extension {
            extension.evidence = self.members.take_evidence(!patterns.values.has_left_rows());
        }
        self.recent
            .add(&mut rows, recent, patterns.values.most_held_keys());
        rows.groups = self.groups.take_changed();
        invariant("no row number is used twice", || {
            rows.header.sequence >= self.sequence
        });
        self.sequence = rows.header.sequence;

        let is_replicated = if mesh.live().iter().any(|it| mesh.has_disk(*it)) {
            Some(true)
        } else if rows.header.members.is_empty() || rows.has_new_data() {
            Some(false)
        } else {
            None
        };
        Batch {
            rows,
            stale: self.stale.take(),
            is_replicated,
            own_loss: self.erasure.own_loss(),
            replaced: patterns.queues.take_replaced(),
        }
    }

    /// Tells the patterns that the batch being written is on the disk. Does nothing if no batch is
    /// being written.
    pub(super) fn handle_synced(&mut self, mesh: &Mesh, patterns: &mut Patterns, now: Time) {
        if matches!(self.phase, Phase::Writing(_)) {
            self.phase = Phase::Idle;
            let has_withdrawn = mesh.own_standby() == Some(Standby::DiskFailing);
            let ended = self.shortage.take_if(|it| !has_withdrawn || it.is_over());
            if has_withdrawn && ended.is_some() {
                self.was_full_at_bytes = None;
            }
            if self.lacks_room() {
                self.header_at = self.header_at.min(now + SHORTAGE_CHECK_EVERY);
            }
            self.erasure.handle_synced();
            patterns.queues.handle_synced(now);
            patterns.values.handle_synced(now);
        }
    }

    pub(super) fn handle_topology(&mut self, topology: &Topology, wall: Time, now: Time) {
        if self.members.set_live(topology, self.clock.read(wall, now)) {
            self.header_at = now;
        }
        if let Phase::Starting(start) = &mut self.phase {
            start.note_members(now);
        }
    }

    pub(super) fn members(&self) -> &Members {
        &self.members
    }

    pub(super) fn forget_member(&mut self, name: &str, now: Time) {
        if self.members.forget(name) {
            self.begin_erasure(now);
            if let Phase::Starting(start) = &mut self.phase {
                start.forget_member(name, now);
            }
        }
    }

    /// Writes an operator's decision at once.
    pub(super) fn begin_erasure(&mut self, now: Time) {
        self.erasure.begin();
        self.header_at = now;
    }

    pub(super) fn is_forgetting(&self) -> bool {
        self.erasure.is_pending()
    }

    pub(super) fn note_evidence(&mut self, absences: &mut Absences, now: Time) {
        if self.members.note_evidence(absences) {
            self.header_at = now;
        }
    }

    pub(super) fn note_rules(&mut self, rules: &MeshRules, now: Time) {
        if rules.changes() == self.rules_version && now < self.rules_at {
            return;
        }
        self.rules_version = rules.changes();
        self.rules_at = now + HEADER_EVERY;
        let encoded = rules.to_stored(now);
        if encoded != self.rules {
            self.header_at = now;
        }
        self.rules = encoded;
    }

    pub(super) fn note_news(&mut self, mesh: &Mesh, from: Instance, news: &DiskNews, now: Time) {
        if let Some(wall_ms) = news.wall_ms {
            self.clock.note_wall(mesh, from, wall_ms, now);
        }
        if let Some(shortage) = &mut self.shortage {
            shortage.note_held(mesh, from, news.held_bytes);
        }
    }

    pub(super) fn note_status(
        &mut self,
        from: Instance,
        is_restoring: bool,
        wall: Time,
        now: Time,
    ) {
        if !is_restoring {
            self.clock.confirm(from, wall, now);
        }
        if let Phase::Starting(start) = &mut self.phase {
            start.note_status(from, is_restoring, now);
        }
    }

    pub(super) fn handle_leaving(&mut self) {
        self.is_leaving = true;
    }

    pub(super) fn note_pause(&mut self, length: Time) {
        self.clock.note_pause(length);
    }

    /// At a starting node, merges the next rows from the disk into memory. Once all are merged,
    /// checks instead whether the disk's header or its list of consumer groups must be rewritten.
    pub(super) fn handle_timeout(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        horizon: &Horizon,
        absences: &mut Absences,
    ) {
        if !self.is_leaving {
            self.end_wait(context, patterns, horizon, absences);
        }

        let clocks = self
            .clock
            .read(patterns.values.wall(context.now), context.now);
        if let Phase::Starting(start) = &mut self.phase {
            if self.is_leaving && start.is_waiting() {
                // Mark the last values as loaded, because this node leaves and will never merge its
                // disk. It defers its answers to new owners' claims until they are loaded, so those
                // owners would wait in vain.
                patterns.values.note_restored();
            }
            if !start.merge_some(patterns, clocks, context.now) {
                return;
            }
            patterns.values.note_restored();
            self.phase = Phase::Idle;
        }

        let has_new_disk = self.members.note_disks(&context.mesh);
        if has_new_disk || was_set(self.written, clocks) {
            self.header_at = context.now;
        }
        self.groups.update(&mut patterns.router, self.is_leaving);
    }

    /// Ends a starting node's wait for the other members, if they have answered or the time is up.
    /// Then estimates how long this node was down, and sets aside the stored rows that are too old
    /// to merge.
    fn end_wait(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        horizon: &Horizon,
        absences: &mut Absences,
    ) {
        let Phase::Starting(start) = &mut self.phase else {
            return;
        };
        let now = context.now;
        let Some(meeting) = start.end_wait(&context.mesh, &self.members, absences, now) else {
            return;
        };

        let time = horizon.clock(now);
        let wall = patterns.values.wall(now);
        self.clock
            .add_downtime(&start.rows().header, start.heard(), time, wall, now);
        self.stale = start.take_stale(horizon, now);

        // If stored rows were set aside as too old, clear the list of members whose acked data is
        // known to be on other disks, too. Those rows may have been the replicas of that data.
        absences.retain_vouched(|_| self.stale.is_none());
        let rows = start.rows();
        let tasks = rows.tasks();
        let topics = rows.topics();
        let Meeting { is_reboot, missing } = meeting;
        absences.note_remembered(&rows.members(), now);
        self.groups.restore_unheard(&mut patterns.router);
        if is_reboot {
            absences.note_restart(&rows.members(), &rows.member_disks(), &missing, now);
            self.groups.restore(&mut patterns.router, now);
        }

        // Let consumer groups keep their stored messages although their clients have not
        // reconnected yet. Do so even if a peer is already running, because that peer may have
        // started without data and not know the groups.
        if is_reboot || rows.has_group_messages() {
            patterns.queues.owner_mut().keep_groups(Time::MAX, now);
        }
        context.outputs.push_back(Output::Restoring {
            tasks,
            topics,
            missing,
        });
    }
}
