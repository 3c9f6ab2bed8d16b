//! This node's disk. It is one more copy: it is merged, never believed.
//!
//! The driver passes the stored rows with [`Disk::open`]. After that, it takes a batch of changes
//! whenever [`Output::Disk`] says so, writes and syncs it, and calls [`Disk::handle_synced`].

mod backup;
mod horizon;
mod start;

use std::collections::{BTreeSet, VecDeque};

use zmesh_gossip::Member;

pub use self::backup::{Added, Backup, BackupPage};
pub(super) use self::horizon::Horizon;
pub use self::start::START_WAIT;
use self::start::Start;
use super::Core;
use crate::disk::{Clocks, Header, RecentIds, Rows, millis};
use crate::mesh::{Instance, Time, Topology};
use crate::output::Output;
use crate::pubsub::{Announcements, REMEMBERED};
use crate::wire::Carried;
use crate::wire::pubsub::{DiskStatus, Message};
use crate::{queues, values};

/// How often changes are written that nobody waits for.
const LAZY_EVERY: Time = Time::from_millis(100);

/// How often the clocks are written while nothing else changes.
const HEADER_EVERY: Time = Time::from_secs(60);

/// A write that takes this long no longer delays a drain.
const STUCK_AFTER: Time = Time::from_secs(3);

/// How long a member is remembered after it was last alive, and how many are.
const MEMBER_TIME: Time = Time::from_secs(3600);
const MAX_MEMBERS: usize = 1024;

/// How many ids for deduplication the disk keeps: as many as queues and topics keep in memory.
const MAX_RECENT_IDS: usize = 2_000_000;

/// Changes that the driver must write and sync together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// The changes.
    pub rows: Rows,
    /// The disk is stale. The driver must first set its file aside, and begin an empty one.
    pub sets_aside: bool,
    /// Whether other disks may have replicas of the whole disk. `None` says: as before.
    pub is_replicated: Option<bool>,
}

/// The state of a node with a disk.
#[derive(Debug, Default)]
pub(super) struct Storage {
    /// The last header. Its clocks are those of [`Storage::opened_at`].
    header: Header,
    opened_at: Time,
    /// Until the stored rows are merged.
    start: Option<Start>,
    sets_aside: bool,
    /// The names of the live members.
    live: BTreeSet<String>,
    /// Those that have not returned since the whole mesh restarted.
    missing: Vec<String>,
    /// The groups on the disk, whether they have yet to be written, and the version of the
    /// subscriptions that they are from.
    groups: Vec<Vec<u8>>,
    has_new_groups: bool,
    groups_version: u64,
    is_leaving: bool,
    /// The rows of recent ids: their number, elapsed time and size.
    recent: VecDeque<(u64, u64, usize)>,
    recent_ids: usize,
    /// Whether the driver was notified, and whether it has taken a batch since.
    is_notified: bool,
    is_writing: bool,
    lazy_at: Time,
    header_at: Time,
}

/// The inputs and outputs of a core that concern disks. The driver must drain the outputs after
/// each call.
pub struct Disk<'a>(&'a mut Core);

impl<'a> Disk<'a> {
    /// Access to a core at this time.
    pub fn of(core: &'a mut Core, now: Time) -> Self {
        core.enter(now);
        Self(core)
    }

    /// Gives the node a disk with these rows. Call it once, after the first [`super::Input::Clock`]
    /// and before the node meets others.
    pub fn open(&mut self, rows: Rows) {
        let core = &mut *self.0;
        let mut header = rows.header.clone();
        header.clocks = header
            .clocks
            .resumed(values::Stored::wall(&core.kept, core.now));
        if rows.header.clocks == Clocks::default() {
            // The members of a lost disk have no times.
            let now = header.clocks.running;
            header.members.values_mut().for_each(|at| *at = now);
        }
        let recent = rows.recent.iter();
        let recent = VecDeque::from_iter(recent.map(|(key, it)| (*key, it.written_at, it.len())));
        core.horizon
            .adopt(header.mesh_ms, header.forgotten_ms, core.now);
        core.storage = Some(Box::new(Storage {
            header,
            opened_at: core.now,
            groups: rows.groups.clone().unwrap_or_default(),
            recent_ids: recent.iter().map(|it| it.2).sum(),
            recent,
            start: Some(Start::new(rows, core.now)),
            ..Storage::default()
        }));
        queues::Stored(&mut core.queues).open();
        values::Stored(&mut core.kept).open();
        core.mesh.handle_disk(core.mesh.me(), true, core.now);
        core.share_mesh();
    }

    /// Whether the node may not join yet, because it has not merged its disk.
    pub fn is_restoring(core: &Core) -> bool {
        core.storage.as_ref().is_some_and(|it| it.start.is_some())
    }

    /// The remembered members that have not returned since the whole mesh restarted.
    pub fn missing(core: &Core) -> Vec<String> {
        let Some(storage) = &core.storage else {
            return Vec::new();
        };
        let is_remembered = |name: &&String| storage.header.members.contains_key(*name);
        Vec::from_iter(storage.missing.iter().filter(is_remembered).cloned())
    }

    /// Whether a drain need not wait for the disk: it has everything, or it is stuck while other
    /// nodes take over.
    pub fn is_drained(core: &Core) -> bool {
        let is_stuck = |it: &Storage| it.is_writing && core.now >= it.lazy_at + STUCK_AFTER;
        core.storage.as_ref().is_none_or(|it| match &it.start {
            Some(start) => start.is_waiting(),
            None if is_stuck(it) => !core.mesh.stops_on_disk(),
            None => !it.is_writing && !it.has_new_groups && unsynced(core).is_none(),
        })
    }

    /// The next batch, after [`Output::Disk`].
    pub fn take_batch(&mut self) -> Option<Batch> {
        let (core, mut recent) = (&mut *self.0, RecentIds::default());
        let storage = core.storage.as_mut();
        let storage = storage.filter(|it| it.is_notified && !it.is_writing)?;
        let (now, mut rows) = (core.now, Rows::default());
        let clocks = storage.clocks(values::Stored::wall(&core.kept, now), now);
        storage.remember_members(clocks);
        (storage.header.mesh_ms, storage.header.forgotten_ms) = core.horizon.times(now);
        rows.header = Header {
            clocks,
            ..storage.header.clone()
        };
        queues::Stored(&mut core.queues).take_changes(&mut rows, &mut recent, now);
        values::Stored(&mut core.kept).take_changes(&mut rows, &mut recent, now);
        storage.add_recent(&mut rows, recent);
        rows.groups = std::mem::take(&mut storage.has_new_groups).then(|| storage.groups.clone());
        storage.header.sequence = rows.header.sequence;
        (storage.lazy_at, storage.header_at) = (now + LAZY_EVERY, now + HEADER_EVERY);
        storage.is_writing = true;
        let sets_aside = std::mem::take(&mut storage.sets_aside);
        let is_replicated = match core.mesh.live().iter().any(|it| core.mesh.has_disk(*it)) {
            true => Some(true),
            false if rows.header.members.is_empty() || rows.has_new_data() => Some(false),
            false => None,
        };
        Some(Batch {
            rows,
            sets_aside,
            is_replicated,
        })
    }

    /// The disk has synced the last batch.
    pub fn handle_synced(&mut self) {
        let core = &mut *self.0;
        if let Some(storage) = core.storage.as_mut().filter(|it| it.is_writing) {
            (storage.is_writing, storage.is_notified) = (false, false);
            queues::Stored(&mut core.queues).handle_synced(core.now);
            values::Stored(&mut core.kept).handle_synced(core.now);
        }
    }
}

/// Whether there are changes for the disk, and if so, whether someone waits for them.
fn unsynced(core: &Core) -> Option<bool> {
    queues::Stored::unsynced(&core.queues).max(values::Stored::unsynced(&core.kept))
}

/// When the next batch is due, or the next step of the start.
pub(super) fn next_deadline(core: &Core) -> Option<Time> {
    let storage = core.storage.as_ref().filter(|it| !it.is_notified)?;
    if let Some(start) = &storage.start {
        return start
            .next_deadline()
            .filter(|_| !storage.is_leaving || !start.is_waiting());
    }
    Some(match unsynced(core) {
        Some(true) => core.now,
        Some(false) => storage.lazy_at.max(core.now),
        None if storage.has_new_groups => core.now,
        None => storage.header_at.max(core.now),
    })
}

/// [`Output::Disk`], if a batch is due.
pub(super) fn poll_output(core: &mut Core) -> Option<Output> {
    let is_due = next_deadline(core)? <= core.now;
    let storage = core.storage.as_mut();
    storage
        .filter(|it| is_due && it.start.is_none())?
        .is_notified = true;
    Some(Output::Disk)
}

/// Does everything whose time has come.
pub(super) fn check(core: &mut Core) {
    let now = core.now;
    let ages = [
        queues::Stored(&mut core.queues).take_forgotten(),
        values::Stored(&mut core.kept).take_forgotten(now),
    ];
    if let Some(age) = ages.into_iter().flatten().min() {
        core.horizon.note_forgotten(age, now);
    }
    if core.horizon.take_news(now) {
        announce(core);
    }
    start::advance(core);
    if let Some(storage) = core.storage.as_mut().filter(|it| it.start.is_none())
        && let Some(mut groups) =
            Announcements(&mut core.router).groups(&mut storage.groups_version)
    {
        if storage.is_leaving {
            // The members leave with this node, and return with it.
            groups = BTreeSet::from_iter(groups.into_iter().chain(storage.groups.clone()))
                .into_iter()
                .collect();
        }
        storage.has_new_groups |= groups != storage.groups;
        storage.groups = groups;
    }
}

pub(super) fn handle_topology(core: &mut Core, topology: &Topology) {
    let Some(storage) = &mut core.storage else {
        return;
    };
    let peers = topology.peers.iter();
    let names = peers.filter_map(|it| Member::decode(&it.record).ok());
    let live: BTreeSet<String> = names.map(|it| it.name).collect();
    if live != storage.live {
        let clocks = storage.clocks(values::Stored::wall(&core.kept, core.now), core.now);
        storage.remember_members(clocks);
        storage.missing.retain(|it| !live.contains(it));
        (storage.live, storage.header_at) = (live, core.now);
    }
    storage
        .start
        .iter_mut()
        .for_each(|it| it.note_members(core.now));
}

pub(super) fn handle_leaving(core: &mut Core) {
    core.storage.iter_mut().for_each(|it| it.is_leaving = true);
    core.mesh.handle_leaving();
    core.share_mesh();
}

/// Sends this node's status to all members.
fn announce(core: &mut Core) {
    let mut peers = Vec::from_iter(core.mesh.live().iter().copied());
    peers.sort_unstable();
    peers
        .into_iter()
        .for_each(|peer| handle_session(core, peer));
}

/// A peer may lack this node's status. Without disks and restored groups, nodes send none.
pub(super) fn handle_session(core: &mut Core, peer: Instance) {
    let keeps_groups = queues::Stored(&mut core.queues).keeps_groups(core.now);
    if core.mesh.knows_disks() || !keeps_groups.is_zero() {
        let (router, due) = (core.router.queries(), &mut core.horizon.due);
        due.retain(|it| core.mesh.is_live(*it) || router.has_member(*it));
        due.insert(peer);
        core.outputs.push_back(Output::Link(peer));
    }
}

/// This node's status, if it is due. It must go before all acks, which mean more with a disk.
pub(super) fn take_status(core: &mut Core, peer: Instance) -> Option<Carried> {
    if !core.horizon.due.contains(&peer) || !core.mesh.knows_jobs(peer) {
        return None;
    }
    core.horizon.due.remove(&peer);
    let (mesh_ms, forgotten_ms) = core.horizon.times(core.now);
    Some(Carried::Core(Message::Disk(DiskStatus {
        has_disk: core.storage.is_some(),
        is_restoring: Disk::is_restoring(core),
        mesh_ms,
        forgotten_ms,
        keeps_groups_ms: millis(queues::Stored(&mut core.queues).keeps_groups(core.now)),
    })))
}

pub(super) fn handle_status(core: &mut Core, from: Instance, status: DiskStatus) {
    let (is_first, now) = (!core.mesh.knows_disks(), core.now);
    core.horizon.adopt(status.mesh_ms, status.forgotten_ms, now);
    let time = Time::from_millis(status.keeps_groups_ms);
    queues::Stored(&mut core.queues).keep_groups(time, now);
    core.mesh.handle_disk(from, status.has_disk, now);
    core.share_mesh();
    if let Some(start) = core.storage.as_mut().and_then(|it| it.start.as_mut()) {
        start.note_status(from, status.is_restoring, now);
    }
    if is_first {
        handle_session(core, from);
        announce(core);
    }
}

impl Storage {
    fn clocks(&self, wall: Time, now: Time) -> Clocks {
        self.header.clocks.after(now - self.opened_at, wall)
    }

    fn remember_members(&mut self, clocks: Clocks) {
        let members = &mut self.header.members;
        members.retain(|_, at| clocks.running < at.saturating_add(millis(MEMBER_TIME)));
        for name in &self.live {
            if members.len() < MAX_MEMBERS || members.contains_key(name) {
                members.insert(name.clone(), clocks.running);
            }
        }
    }

    /// Adds the row of new ids to a batch, and erases the rows of old ones.
    fn add_recent(&mut self, rows: &mut Rows, mut ids: RecentIds) {
        ids.written_at = rows.header.clocks.elapsed;
        let is_old = |at: u64| at.saturating_add(millis(REMEMBERED)) < ids.written_at;
        while let Some((number, at, count)) = self.recent.front().copied()
            && (is_old(at) || self.recent_ids > MAX_RECENT_IDS)
        {
            self.recent.pop_front();
            (self.recent_ids, rows.recent_from) = (self.recent_ids - count, Some(number + 1));
        }
        if let count @ 1.. = ids.len() {
            let number = rows.next_sequence();
            self.recent.push_back((number, ids.written_at, count));
            self.recent_ids += count;
            rows.recent.insert(number, ids);
        }
    }
}
