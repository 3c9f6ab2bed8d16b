//! The one place that knows whether tasks or values may be missing.
//!
//! Each process states its *partners*: the processes that may have the second copies of its data
//! (`statement`). Data may be missing while two partners are both absent, or while a process is
//! absent that may have had the only copy (`record`). Nodes tell each other about absent processes
//! (`sharing`). Reads need not wait for an absent member if the disks have `evidence` that other
//! disks have its data (`vouching`), or that it has drained (`retiring`).

mod copies;
mod emptied;
mod evidence;
mod history;
mod lineage;
mod newcomers;
mod record;
mod replaced;
mod retiring;
mod roster;
mod sharing;
mod statement;
mod vouching;

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::{Member, Standby};

pub use self::copies::Copies;
pub use self::emptied::OwnLoss;
use self::emptied::{Cut, Succession};
pub use self::evidence::Attestation;
pub(crate) use self::evidence::Evidence;
pub use self::history::{History, Stored};
pub(crate) use self::newcomers::Acquaintance;
pub use self::record::Record;
use self::replaced::Replaced;
use self::roster::Roster;
pub(crate) use self::statement::Holdings;
use self::statement::Own;
use super::barrier::Gap;
use super::name_in;
use super::timers::{ABSENCE_REPORTED_FOR, DATA_LOST_AFTER, RETURN_MERGE_TIMEOUT};
use super::{Instance, Mesh, Standing, Time, Topology};

/// How many processes this node remembers in addition to those that gossip lists, to judge whether
/// their data is missing.
const MAX_REMEMBERED: usize = 1024;

/// Whether the live nodes have all data that still exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// No absent member can have the last copy of any task or value.
    Complete,
    /// The members whose data was missing have just returned. Reads wait until that data has
    /// reached the owners of its partitions.
    Merging,
    /// Some tasks or values may be missing. A client that reads them gets the available data,
    /// followed by an error.
    Partial,
}

/// Tracks the absent members that may have the last copy of some task or value.
///
/// Invariant: the mesh reports `Coverage::Partial` exactly while `awaited` names a member.
#[derive(Debug, Default)]
pub struct Absences {
    own: Own,
    processes: BTreeMap<Instance, Process>,
    roster: Roster,
    /// The processes from which this node has received a `History`, which lists all members that
    /// the mesh has known. At most `MAX_REMEMBERED` are noted.
    informants: BTreeSet<Instance>,
    /// The seed addresses that have not answered, and until when this node assumes that they have
    /// data that it lacks. The list is emptied when this node meets its first peer.
    seeds: Option<(Vec<String>, Time)>,
    /// Whether some seed has not been a member since this node's start.
    lacks_seed: bool,
    /// The members that have told this node their groups, while it might have lacked some.
    met: BTreeSet<String>,
    /// The members that this node's disk remembers from its last run, and that this node has not
    /// met since it started.
    unmet: BTreeSet<String>,
    unreturned: BTreeSet<String>,
    replaced: Replaced,
    evidence: Evidence,
    /// Whether this node has processed the list of members that its disk remembers from its last
    /// run.
    has_recalled: bool,
    /// Whether that list has another member than this node.
    remembers_members: bool,
    /// The earlier process of this node that drained completely, according to the disk.
    drained_predecessor: Option<u64>,
    is_superseded: bool,
    /// The processes that were dead or unreachable when an operator last accepted a loss of data.
    accepted: BTreeSet<Instance>,
    /// A counter that rises whenever the peers must be sent news: a new statement of who has this
    /// node's copies, or new facts about an absent process.
    changes: u64,
    /// For each peer, the value of the counter `changes` when this node last sent it news about
    /// copies and absent processes.
    sent_changes: BTreeMap<Instance, u64>,
    /// The names of the members whose data may be missing. `review` renews this set.
    awaited: BTreeSet<String>,
    /// The members that followers and watchers still wait for, although a get no longer does.
    doubted: BTreeSet<String>,
    /// This node needs a replica, and has not met its peers since it was alone. It has acked
    /// nothing, so the others probably run without it, and no time proves their data lost.
    is_left_out: bool,
    unmerged: BTreeSet<String>,
    disks: BTreeSet<String>,
    emptied: BTreeSet<String>,
    succession: Succession,
}

/// What this node knows about another process, to judge whether its data is missing. Only `record`
/// is sent to the peers.
#[derive(Debug)]
struct Process {
    record: Record,
    attestation: Option<Attestation>,
    away: Option<Away>,
    was_live: bool,
    /// The process appeared after this node joined, and never had a link, so it has no data.
    is_stranger: bool,
    /// The gossip record of the process says that it has joined.
    is_member: bool,
    /// Gossip has listed the process.
    is_listed: bool,
    /// The process had already joined when this node first heard of it, so it has run without this
    /// node.
    was_running: bool,
    /// This node has had a statement from the process itself, and not only from its peers.
    is_heard: bool,
    /// This node is in contact with the process, so it knows the process's latest statement of who
    /// has its copies.
    is_current: bool,
    /// The process is alive again after it was cut off from this node, but has not answered this
    /// node's barrier yet.
    is_returning: bool,
    had_last_copies: bool,
    cut: Cut,
    /// At the last call of `review`, data of this process counted as missing, or as still on its
    /// way to the owners.
    was_awaited: bool,
    /// When the process came back, or its node restarted with its disk. Set only while the returned
    /// data is still on its way to the owners.
    returned_at: Option<Time>,
    /// The value of the counter `Absences::changes` when `record` was last scheduled for sending to
    /// the peers. A peer that was last updated at a lower value still needs the record.
    shared: Option<u64>,
}

/// For how long a process has been absent.
#[derive(Clone, Copy, Debug)]
struct Away {
    /// When this node learned of the absence.
    noted_at: Time,
    /// For how long the process had already been absent at `noted_at`.
    age: Time,
}

impl Absences {
    /// The names of the absent members whose data may be missing. Until this node has met a peer,
    /// the set also has the seed addresses that have not answered.
    pub fn awaited(&self) -> &BTreeSet<String> {
        &self.awaited
    }

    /// The members that have returned with missing data, which has not reached its owners yet.
    /// Reads wait for that data.
    pub fn unmerged(&self) -> &BTreeSet<String> {
        &self.unmerged
    }

    /// The members whose disks are absent or lost, and may have had the last copy of some data. A
    /// member stays listed even when reads no longer wait for it.
    pub fn disks(&self) -> &BTreeSet<String> {
        &self.disks
    }

    /// Whether this node is cut off from all other members, or from the majority. A member whose
    /// address refuses connections counts as cut off rather than ended, because the refusal can
    /// come from a firewall.
    pub(crate) fn is_outnumbered(&self, mesh: &Mesh) -> bool {
        let in_contact = mesh
            .live
            .iter()
            .filter(|it| !mesh.is_cut_off_from(**it))
            .count();
        let cut_off = mesh.current().count() - in_contact + self.unmet.len();
        let is_alone =
            in_contact == 0 && (cut_off > 0 || self.has_silent_seeds() || mesh.needs_replica());
        is_alone || cut_off > in_contact + 1 || mesh.is_unreachable()
    }

    fn has_silent_seeds(&self) -> bool {
        self.seeds
            .as_ref()
            .is_some_and(|(addresses, _)| !addresses.is_empty())
    }

    /// Whether this node and all live peers have joined, and have caught up with each other.
    pub(crate) fn has_met_all(&self, mesh: &Mesh) -> bool {
        let has_caught_up = |id| mesh.has_agreed(id) && !mesh.is_restoring(id);
        let is_met = |id| !mesh.is_live(id) || (mesh.is_linked(id) && has_caught_up(id));
        let has_joined = mesh.is_in_ring() || mesh.own_standby().is_some();

        has_joined
            && self
                .live()
                .all(|it| it.is_member && is_met(it.record.process))
    }

    /// Whether a process has linked to this node before gossip has heard of it.
    pub(crate) fn has_unlisted_peer(&self, mesh: &Mesh) -> bool {
        self.live().any(|it| !mesh.is_live(it.record.process))
    }

    /// Passes a new view to `mesh`, starts to track its members, and judges again whether data may
    /// be missing. It first saves what `mesh` knows about each process, because the new view makes
    /// `mesh` forget the former process of a restarted node.
    pub(crate) fn handle_topology(&mut self, mesh: &mut Mesh, topology: &Topology, now: Time) {
        self.update_processes(mesh, now);
        let is_on_standby = mesh.own_standby().is_some() && !mesh.is_unreachable();
        let is_stranger = mesh.is_in_ring() || is_on_standby;
        mesh.handle_topology(topology, now);
        self.own.set_name(name_in(&topology.record, mesh.me));

        for peer in &topology.peers {
            let member = Member::decode(&peer.record).ok();
            let is_member = member.as_ref().is_none_or(has_joined);
            let is_first_sight = self
                .processes
                .get(&peer.instance)
                .is_none_or(|it| !it.is_listed);
            let process = self.processes.entry(peer.instance).or_insert(Process {
                is_stranger,
                ..Process::of(peer.instance)
            });
            process.was_running |= is_first_sight && is_member;
            process.is_listed = true;

            let record = &mut process.record;
            record.statement.name = name_in(&peer.record, peer.instance);
            self.unmet.remove(record.name());
            self.evidence.is_last &= self.evidence.is_retired(peer.instance);
            process.is_member |= is_member;
            if process.is_member && !process.is_stranger {
                self.roster.note(record.name(), Some(peer.instance), now);
            }
        }

        if !topology.peers.is_empty() {
            self.seeds = Some(Default::default());
            self.evidence.drained_as.take_if(|it| *it != mesh.me.0);
        }
        self.review(mesh, now);
    }

    /// Notes that none of these seed addresses has answered. Data then counts as possibly missing,
    /// because nodes at those addresses may have some.
    pub(crate) fn note_silent_seeds(&mut self, seeds: &[String], now: Time) {
        let (names, _) = self
            .seeds
            .get_or_insert((Vec::new(), now + DATA_LOST_AFTER));
        *names = seeds.to_vec();
    }

    /// Works out which members have data that may be missing, and tells `mesh` whether the live
    /// nodes have all data.
    pub(crate) fn review(&mut self, mesh: &mut Mesh, now: Time) {
        self.update_processes(mesh, now);
        if !mesh.needs_replica() {
            self.is_left_out = false;
        } else if mesh.live().is_empty() {
            self.is_left_out = true;
        } else if self.is_left_out {
            self.is_left_out = !self.has_met_all(mesh);
        }
        self.assume_intact_disks(mesh);
        self.follow_cuts(mesh, now);
        self.forget(mesh, now);
        self.cover_vouched_members();
        self.review_replaced(now);
        self.awaited = Default::default();
        self.doubted = Default::default();
        self.unmerged = Default::default();
        self.disks = Default::default();

        let concerned = self
            .processes
            .iter()
            .filter(|(_, it)| it.away.is_some() || it.was_awaited);
        for process in concerned.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.classify_absence(mesh, process, now);
        }

        let live = self.live().map(|it| &it.record.statement);
        let overdue = live
            .chain([self.own.statement()])
            .flat_map(|it| &it.overdue)
            .map(|id| match self.processes.get(id) {
                Some(process) => process.record.name().into(),
                None => self.own.statement().name.clone(),
            });
        self.awaited.extend(Vec::from_iter(overdue));
        match &self.seeds {
            Some((seeds, until)) if now < *until => self.awaited.extend(seeds.clone()),
            Some((seeds, _)) if self.is_left_out => self.doubted.extend(seeds.clone()),
            _ => {}
        }

        mesh.set_doubt(!self.doubted.is_empty());
        let coverage = if !self.awaited.is_empty() {
            Coverage::Partial
        } else if !self.unmerged.is_empty() {
            Coverage::Merging
        } else {
            Coverage::Complete
        };
        mesh.set_coverage(coverage, now);
    }

    /// Decides whether data of the absent or just returned process `id` may be missing. If so, adds
    /// its name to `awaited`, or to `unmerged` if the data is on its way to the owners. Also adds
    /// the name to `disks` if the data is on an absent or lost disk.
    fn classify_absence(&mut self, mesh: &mut Mesh, id: Instance, now: Time) {
        let process = &self.processes[&id];
        let is_away = process.away.is_some();
        let record = &process.record;
        let had_last_copies = is_away && self.had_last_copies(record);
        let has_last_copies = had_last_copies && record.may_return();
        let is_lost = is_away && self.has_lost_copies(record);
        let is_back = if is_away {
            has_last_copies && self.has_successor(record)
        } else {
            !mesh.has_agreed(id)
        };

        // If this node drains, do not count the data of a member that has left as missing. Such a
        // member has taken data with it because the whole mesh is stopping.
        let is_mesh_stopping = mesh.is_leaving && mesh.state_of(id).standing() == Standing::Left;
        let process = self.processes.get_mut(&id).expect("it was found");
        process.had_last_copies = had_last_copies;
        process.record.fate.is_lost |= is_lost;
        process.returned_at = is_back.then(|| process.returned_at.unwrap_or(now));

        let fate = process.record.fate;
        let name = || process.record.name().into();
        let is_lost = process.record.is_loss_open();
        // Void the cursors at once, because a restart of the whole mesh would forget the loss. With
        // replicas, the other disks may yet vouch for the data.
        if is_lost && !mesh.needs_replica() {
            mesh.note_loss(process.age(now), now);
        }

        let is_absent = has_last_copies && !is_back && process.record.has_disk();
        if is_lost || (is_absent && !fate.is_forgotten) {
            self.disks.insert(name());
        }

        let waited = process.returned_at.map_or(process.age(now), |at| now - at);
        let has_wait_ended =
            fate.is_accepted || is_mesh_stopping || process.age(now).max(waited) >= DATA_LOST_AFTER;
        let is_gone_with_copies = has_last_copies && !is_back;
        let is_given_up = is_gone_with_copies || (fate.is_lost && !process.record.is_dispensable());
        let is_doubted = has_wait_ended
            && is_given_up
            && self.is_left_out
            && !fate.is_accepted
            && !is_mesh_stopping;
        let may_be_missing = has_last_copies || is_lost || is_back;
        process.was_awaited = (may_be_missing && !has_wait_ended) || is_doubted;

        if is_doubted {
            self.doubted.insert(name());
        } else if process.was_awaited && is_back && waited < RETURN_MERGE_TIMEOUT {
            self.unmerged.insert(name());
        } else if process.was_awaited {
            self.awaited.insert(name());
        } else if is_given_up && !is_mesh_stopping {
            mesh.note_loss(process.age(now), now);
        }

        if is_away && process.was_awaited && process.shared.is_none() {
            process.share(&mut self.changes);
        }
    }

    /// Updates each tracked process from `mesh`: whether it is absent, has ended, or has returned.
    fn update_processes(&mut self, mesh: &Mesh, now: Time) {
        let mut returned = Vec::new();
        for (id, process) in &mut self.processes {
            let state = mesh.state_of(*id);
            process.is_stranger &= !state.is_any_up() && process.record.statement.version == 0;
            process.record.fate.has_joined |= process.is_member && !process.is_stranger;

            let fate = process.record.fate;
            if mesh.is_live(*id) {
                if process.away.take().is_some() {
                    process.record.fate = fate.reset();
                    process.shared = None;
                    returned.push(*id);
                }
                let is_known = process.is_heard && process.record.statement.version > 0;
                process.is_current = (is_known || process.is_current)
                    && mesh.gap_of(*id) != Some(Gap::Pause)
                    && !mesh.is_unreachable();
                process.was_live = true;
                process.is_returning = mesh.gap_of(*id) == Some(Gap::Cut);
                continue;
            }

            // Count the process as absent, because gossip does not report it alive. The exception
            // is a new process that has linked to this node before gossip has heard of it.
            let is_new = state.standing() == Standing::Unknown && !process.was_live;
            if !(is_new && state.is_accepted()) {
                process.away.get_or_insert(Away::new(now, Time::ZERO));
            }

            // If a peer has left right after a cut, do not assume that this node has its final
            // statement of who has its copies. The peer may have considered this node dead, and so
            // may have left without delivering that statement.
            let was_skipped = state.standing() == Standing::Left && process.is_returning;
            let was_current = std::mem::take(&mut process.is_current);
            process.record.fate.is_witnessed |= was_current && !was_skipped;

            let is_replaced = state.standing() == Standing::Unknown && process.was_live;
            process.record.fate.has_ended |=
                state.is_closed() || state.standing() == Standing::Left || is_replaced;
            if process.shared.is_some() && process.record.fate != fate {
                process.share(&mut self.changes);
            }
        }
        // Assume again that each returned process shares copies with every live process. They may
        // start to share copies before this node receives a statement that says so.
        for process in self.processes.values_mut().filter(|it| it.away.is_none()) {
            let record = &mut process.record;
            for id in &returned {
                if *id != record.process {
                    record.statement.released.remove(id);
                }
            }
        }
    }

    fn forget(&mut self, mesh: &Mesh, now: Time) {
        let is_full = self.processes.len() > mesh.standings.len() + MAX_REMEMBERED;
        self.processes.retain(|id, process| {
            let age = process.age(now);
            let is_reported =
                process.had_last_copies && (age < ABSENCE_REPORTED_FOR || process.was_awaited);
            let may_matter = age < DATA_LOST_AFTER || process.cut != Cut::None;

            is_reported
                || (may_matter && !is_full)
                || process.record.is_loss_open()
                || mesh.state_of(*id).standing().is_current()
        });
    }

    /// The other processes that are alive, including new ones that have linked to this node before
    /// gossip has heard of them.
    fn live(&self) -> impl Iterator<Item = &Process> + Clone {
        self.processes.values().filter(|it| it.away.is_none())
    }

    fn away(&self) -> impl Iterator<Item = &Record> {
        self.processes
            .values()
            .filter(|it| it.away.is_some())
            .map(|it| &it.record)
    }

    /// Whether the node of an absent process has joined again, with an intact disk.
    fn has_successor(&self, record: &Record) -> bool {
        let joined = self.live().filter(|it| it.record.fate.has_joined);
        joined
            .map(|it| &it.record.statement)
            .chain([self.own.statement()])
            .any(|it| it.name == record.name() && it.stored == Stored::Intact)
    }

    /// Whether an absent process may have had data that no live node has: it had the only copy, or
    /// a partner with the second copy is absent, too.
    fn had_last_copies(&self, record: &Record) -> bool {
        !record.is_dispensable()
            && (self.had_only_copy(record) || self.away().any(|it| record.is_partner_of(it)))
    }

    /// Whether a process may have had data without a replica. That is also assumed if no node was
    /// in contact with it when it disappeared, because it may have continued alone.
    fn had_only_copy(&self, record: &Record) -> bool {
        let statement = &record.statement;
        let fate = record.fate;
        let first = self.roster.first_process(record.name());
        let is_first_process = first.is_none_or(|it| it == record.process);
        let may_have_run_alone = fate.has_joined && !fate.is_witnessed;

        statement.has_only_copy || (statement.is_merging && is_first_process) || may_have_run_alone
    }

    /// Whether data of an absent process is lost: its node has restarted without the data on its
    /// disk, and there may be no other copy.
    fn has_lost_copies(&self, record: &Record) -> bool {
        // Assume that the lost data had replicas only if the restarted node's data folder says so.
        // No other node can tell whether the process acked data while it was alone.
        let is_replicated =
            record.fate.successor == Some(Stored::Empty) && !record.statement.has_only_copy;
        let mut partners = self.away().filter(|it| record.is_partner_of(it));
        if !record.has_disk() || !record.is_emptied() || record.is_dispensable() {
            return false;
        }

        let lost_only_copy = self.had_only_copy(record) && !is_replicated;
        lost_only_copy || partners.any(Record::is_emptied)
    }
}

impl Away {
    fn new(noted_at: Time, age: Time) -> Self {
        Self { noted_at, age }
    }
}

impl Process {
    fn of(process: Instance) -> Self {
        Self {
            record: Record::unknown(process),
            attestation: None,
            away: None,
            was_live: false,
            is_stranger: false,
            is_member: false,
            is_listed: false,
            was_running: false,
            is_heard: false,
            is_current: false,
            is_returning: false,
            had_last_copies: false,
            cut: Cut::None,
            was_awaited: false,
            returned_at: None,
            shared: None,
        }
    }

    /// For how long the process has been away; zero while it is alive.
    fn age(&self, now: Time) -> Time {
        self.away
            .map_or(Time::ZERO, |away| away.age + (now - away.noted_at))
    }

    fn share(&mut self, changes: &mut u64) {
        *changes += 1;
        self.shared = Some(*changes);
    }
}

/// Whether a member has come far enough in joining to have copies of data.
fn has_joined(member: &Member) -> bool {
    let is_reserve = member
        .standby()
        .is_some_and(|it| it != Standby::Unreachable);
    member.in_view() || member.leaving || is_reserve
}
