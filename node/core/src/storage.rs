//! Stores this node's tasks and last values on its disk. The stored data may be outdated after a
//! restart, so the node merges it with the mesh's data like any other copy.

pub(crate) mod backup;
mod batch;
mod clock;
mod erasure;
mod groups;
mod horizon;
mod members;
mod recent;
mod shortage;
mod start;
mod timers;
mod writer;

use std::collections::BTreeMap;

pub use self::batch::{Batch, FlagChange};
use self::clock::MeshTime;
use self::horizon::Horizon;
pub use self::timers::START_WAIT;
use self::writer::Storage;
use crate::disk::{Rows, Scope, millis};
use crate::mesh::{Absences, Instance, OwnLoss, Time, Topology};
use crate::output::Output;
use crate::patterns::Patterns;
use crate::patterns::context::Context;
use crate::rules::MeshRules;
use crate::values::LastValues;
use crate::wire::mesh::{DiskNews, DiskStatus, Message};
use crate::wire::{Carried, Trailing};

/// This node's disk, if it has one, and the status messages that members exchange about their
/// disks.
///
/// Invariant: once any member is known to have a disk, this node sends its `DiskStatus` in every
/// new session with a peer. It also sends it to all peers when it has merged its stored data after
/// a start.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    storage: Option<Box<Storage>>,
    horizon: Horizon,
    peers: BTreeMap<Instance, PeerState>,
    /// The disk is nearly full, so peers move no backlog here.
    is_short: bool,
}

/// What a peer has been sent about this node's disk in the current session.
#[derive(Debug, Default)]
struct PeerState {
    due: Due,
    /// The version of this node's record of forgotten finished ids (`Horizon::version`) that the
    /// peer was last sent. The next `DiskNews` has only the later changes.
    version: Option<u64>,
}

/// Which message about this node's disk a peer gets next. `DiskNews` comes first, because it tells
/// a starting peer which of its stored data is too old to merge. That peer may begin to merge as
/// soon as it has the `DiskStatus`.
#[derive(Debug, Default, PartialEq)]
enum Due {
    #[default]
    News,
    Status,
    Nothing,
}

impl Disk {
    /// Starts to use a disk, given the `rows` that were read from it. Tells the patterns and the
    /// mesh that this node has one.
    pub(crate) fn open(&mut self, context: &mut Context, patterns: &mut Patterns, mut rows: Rows) {
        let now = context.now;
        self.horizon.open(&mut rows, now);
        self.storage = Some(Box::new(Storage::new(
            rows,
            &context.mesh,
            patterns.values.wall(now),
            now,
        )));
        patterns.queues.open_disk();
        patterns.values.open_disk();
        context.mesh.handle_disk(context.mesh.me(), true, now);
        patterns.share_mesh(context);
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.storage.as_ref().is_some_and(|it| it.is_restoring())
    }

    pub(crate) fn stays_full(&self) -> bool {
        self.storage.as_ref().is_some_and(|it| it.stays_full())
    }

    pub(crate) fn is_full_again(&self) -> bool {
        self.storage.as_ref().is_some_and(|it| it.is_full_again())
    }

    /// Whether the disk is nearly full, so that peers move no backlog here.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short
    }

    pub(crate) fn failing_since(&self) -> Option<Time> {
        self.storage.as_ref()?.failing_since()
    }

    pub(crate) fn is_drained(&self, context: &Context, patterns: &Patterns) -> bool {
        let storage = self.storage.as_ref();
        storage.is_none_or(|it| it.is_drained(context, patterns))
    }

    pub(crate) fn next_deadline(&self, patterns: &Patterns, now: Time) -> Option<Time> {
        self.storage.as_ref()?.next_deadline(patterns, now)
    }

    pub(crate) fn poll_output(&mut self, patterns: &Patterns, now: Time) -> Option<Output> {
        self.storage.as_mut()?.poll_output(patterns, now)
    }

    pub(crate) fn take_batch(
        &mut self,
        context: &Context,
        patterns: &mut Patterns,
    ) -> Option<Batch> {
        let storage = self.storage.as_mut()?;
        storage.take_batch(context, patterns, &mut self.horizon)
    }

    pub(crate) fn handle_full(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        room_bytes: u64,
    ) -> Option<Batch> {
        patterns.values.handle_full();
        self.announce(context, patterns);
        let storage = self.storage.as_mut()?;
        storage.handle_full(context, patterns, &mut self.horizon, room_bytes)
    }

    pub(crate) fn handle_progress(&mut self, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.handle_progress(now);
        }
    }

    pub(crate) fn handle_room(&mut self, bytes: u64) {
        if let Some(storage) = &mut self.storage {
            storage.handle_room(bytes);
        }
    }

    pub(crate) fn handle_space(
        &mut self,
        context: &mut Context,
        patterns: &Patterns,
        room_bytes: u64,
        free_bytes: u64,
    ) {
        let held_bytes = || (patterns.queues.held_bytes() + patterns.values.stats().bytes) as u64;
        let is_short = shortage::is_near(room_bytes, free_bytes, held_bytes);
        if self.is_short != is_short {
            self.is_short = is_short;
            self.announce(context, patterns);
        }
    }

    pub(crate) fn handle_synced(&mut self, context: &mut Context, patterns: &mut Patterns) {
        if let Some(storage) = &mut self.storage {
            storage.handle_synced(&context.mesh, patterns, context.now);
        }
        if self.lacks_room() {
            self.announce(context, patterns);
        }
    }

    pub(crate) fn lacks_room(&self) -> bool {
        self.storage.as_ref().is_some_and(|it| it.lacks_room())
    }

    /// Does the disk's periodic work. Records up to which time queues and last values have
    /// forgotten their finished ids, and schedules the status messages for peers that are due. At a
    /// starting node, also merges the next stored rows into memory.
    pub(crate) fn handle_timeout(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        absences: &mut Absences,
    ) {
        let now = context.now;
        for (queue, age) in patterns.queues.take_forgotten() {
            self.horizon
                .note_forgotten(Scope::of_queue(&queue), age, now);
        }

        for (partition, age) in patterns.values.take_forgotten(now) {
            self.horizon
                .note_forgotten(Scope::of_partition(partition), age, now);
        }

        if self.horizon.take_announcement_due(now) {
            self.announce(context, patterns);
        }
        for peer in self.horizon.take_clock_due(&context.mesh, now) {
            self.repeat_status(context, peer);
        }
        let Some(storage) = &mut self.storage else {
            return;
        };

        storage.review_loss(absences.own_loss(&context.mesh), now);
        let was_restoring = storage.is_restoring();
        storage.handle_timeout(context, patterns, &self.horizon, absences);
        if was_restoring && !storage.is_restoring() {
            self.announce(context, patterns);
        }
    }

    pub(crate) fn handle_topology(&mut self, values: &LastValues, topology: &Topology, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.handle_topology(topology, values.wall(now), now);
        }
    }

    pub(crate) fn remembers(&self, name: &str) -> bool {
        (self.storage.as_ref()).is_some_and(|it| it.members().contains(name))
    }

    /// Returns the encoded entries that this hub has stored on its disk about its edges. It returns
    /// them only once, and only after the whole mesh has restarted.
    pub(crate) fn take_unread_edges(&mut self) -> Option<Vec<Vec<u8>>> {
        self.storage.as_mut()?.groups.take_unread_edges()
    }

    pub(crate) fn store_edges(&mut self, edges: impl FnOnce() -> Vec<Vec<u8>>) {
        if let Some(storage) = &mut self.storage {
            storage.groups.set_edges(edges());
        }
    }

    pub(crate) fn is_forgetting(&self) -> bool {
        (self.storage.as_ref()).is_some_and(|it| it.is_forgetting())
    }

    pub(crate) fn begin_erasure(&mut self, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.begin_erasure(now);
        }
    }

    pub(crate) fn accept_loss(&mut self, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.review_loss(OwnLoss::Settled, now);
        }
    }

    pub(crate) fn forget_member(&mut self, name: &str, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.forget_member(name, now);
        }
    }

    pub(crate) fn note_evidence(&mut self, absences: &mut Absences, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.note_evidence(absences, now);
        }
    }

    pub(crate) fn note_pause(&mut self, length: Time) {
        self.horizon.note_pause(length);
        if let Some(storage) = &mut self.storage {
            storage.note_pause(length);
        }
    }

    pub(crate) fn note_rules(&mut self, rules: &MeshRules, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.note_rules(rules, now);
        }
    }

    pub(crate) fn handle_leaving(&mut self) {
        if let Some(storage) = &mut self.storage {
            storage.handle_leaving();
        }
    }

    /// Schedules the two messages about the state of this node's disk, `DiskNews` and `DiskStatus`,
    /// for all live peers.
    pub(crate) fn announce(&mut self, context: &mut Context, patterns: &Patterns) {
        let mut peers: Vec<_> = context.mesh.live().iter().copied().collect();
        peers.sort_unstable();
        for peer in peers {
            self.send_status(context, patterns, peer);
        }
    }

    /// Schedules another `DiskStatus` for `peer`, to keep the shared clock in step. Leaves out the
    /// `DiskNews` that usually precedes it, because that message grows with the mesh.
    fn repeat_status(&mut self, context: &mut Context, peer: Instance) {
        if let Some(state) = self.peers.get_mut(&peer)
            && state.due == Due::Nothing
        {
            state.due = Due::Status;
            context.outputs.push_back(Output::Link(peer));
        }
    }

    /// Handles the start of a new session with `peer`: schedules the full state of this node's disk
    /// for it again, because earlier messages may be lost.
    pub(crate) fn handle_session(
        &mut self,
        context: &mut Context,
        patterns: &Patterns,
        peer: Instance,
    ) {
        self.peers.remove(&peer);
        self.send_status(context, patterns, peer);
    }

    /// Schedules the messages about this node's disk, `DiskNews` and `DiskStatus`, for a peer. In a
    /// mesh without disks, they are sent only after a backup was restored, to say for how long
    /// groups without clients keep their restored messages.
    fn send_status(&mut self, context: &mut Context, patterns: &Patterns, peer: Instance) {
        let mesh = &context.mesh;
        let sessions = &context.sessions;
        if mesh.knows_disks() || !patterns.queues.owner().keeps_groups(context.now).is_zero() {
            self.peers
                .retain(|it, _| mesh.is_live(*it) || sessions.has_member(*it));
            self.peers.entry(peer).or_default().due = Due::News;
            context.outputs.push_back(Output::Link(peer));
        }
    }

    /// Takes the next message about this node's disk, `DiskNews` or `DiskStatus`, that is due for
    /// `peer`. Send it before any ack. The peer must first know whether this node has a disk, to
    /// decide whether to wait for that disk's sync.
    pub(crate) fn take_status(
        &mut self,
        context: &Context,
        patterns: &Patterns,
        absences: &Absences,
        peer: Instance,
    ) -> Option<Carried> {
        let state = self.peers.get_mut(&peer)?;
        if state.due == Due::Nothing {
            return None;
        }
        let Patterns { queues, values, .. } = patterns;
        if state.due == Due::News {
            state.due = Due::Status;
            let storage = self.storage.as_ref();
            let wall = values.wall(context.now);
            let is_behind = storage.is_some_and(|it| it.is_clock_behind(wall, context.now));
            return Some(Carried::Mesh(Message::DiskNews(Box::new(DiskNews {
                horizons: self.horizon.changes_since(&mut state.version),
                floor_ms: self.horizon.floor_ms(),
                wall_ms: (!is_behind).then_some(millis(wall)),
                held_bytes: (queues.held_bytes() + values.stats().bytes) as u64,
                lacks_room: self.lacks_room(),
                history: absences.news(),
                is_short: Trailing(if self.is_short {
                    vec![true]
                } else {
                    Vec::new()
                }),
            }))));
        }

        state.due = Due::Nothing;
        let (mesh_ms, forgotten_ms) = self.horizon.times(context.now);
        let status = DiskStatus {
            has_disk: self.storage.is_some(),
            is_restoring: self.is_restoring(),
            mesh_ms,
            forgotten_ms,
            keeps_groups_ms: millis(queues.owner().keeps_groups(context.now)),
        };

        let paused_ms = self.horizon.clock(context.now).paused_ms;
        Some(Carried::Mesh(if paused_ms > 0 {
            Message::DiskWithPauses { status, paused_ms }
        } else {
            Message::Disk(status)
        }))
    }

    /// Records whether a peer's disk is short of room, and adopts the peer's horizons.
    pub(crate) fn handle_news(
        &mut self,
        context: &mut Context,
        patterns: &Patterns,
        from: Instance,
        news: DiskNews,
    ) {
        if let Some(storage) = &mut self.storage {
            storage.note_news(&context.mesh, from, &news, context.now);
        }
        context
            .mesh
            .handle_disk_short(from, !news.is_short.is_empty());
        self.horizon.adopt(news.floor_ms, news.horizons);
        // If the peer's disk is full, tell it how much data this node has, so that it notices when
        // the mesh's data shrinks. Do not answer if this node's disk is full, too, because the two
        // nodes would answer each other for ever.
        if news.lacks_room && !self.lacks_room() {
            self.send_status(context, patterns, from);
        }
    }

    /// Records whether a peer has a disk and is still restoring it, and adopts its reading of the
    /// shared clock.
    pub(crate) fn handle_status(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        from: Instance,
        status: DiskStatus,
        paused_ms: u64,
    ) {
        let is_first = !context.mesh.knows_disks();
        let now = context.now;
        let ms = status.mesh_ms;
        self.horizon.adopt_clock(MeshTime { ms, paused_ms }, now);

        let time = Time::from_millis(status.keeps_groups_ms);
        patterns.queues.owner_mut().keep_groups(time, now);
        context.mesh.handle_disk(from, status.has_disk, now);
        context
            .mesh
            .handle_restoring(from, status.is_restoring, now);
        patterns.share_mesh(context);
        if let Some(storage) = &mut self.storage {
            storage.note_status(from, status.is_restoring, patterns.values.wall(now), now);
        }

        if is_first {
            self.handle_session(context, patterns, from);
            self.announce(context, patterns);
        }
    }
}
