//! The one place that knows whether tasks or values may be missing: because the nodes that can have
//! all copies are away, are silent or have lost them, or because this node has not met its mesh.

mod copies;
mod exposure;
mod history;
mod losses;
mod merging;
mod overdue;
mod presence;
mod repairs;
mod reports;
mod roster;
mod sharing;
mod sources;
mod unreplicated;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zmesh_gossip::{Member, Standby};

pub use self::copies::Copies;
pub use self::exposure::Exposure;
pub(crate) use self::exposure::Holdings;
use self::exposure::OwnExposure;
pub use self::history::{History, Stored};
use self::losses::Losses;
use self::merging::Merging;
use self::overdue::Overdue;
use self::presence::Presence;
use self::repairs::Repairs;
use self::reports::Reports;
use self::roster::Roster;
pub use self::sharing::Doubts;
use self::sharing::Shared;
use self::sources::Sources;
use self::unreplicated::Witnesses;
use super::placement::Site;
use super::{Instance, Mesh, Standing, Time, Topology};

/// The copies of a dead node have new replicas within this time after the report of its death,
/// unless their holder says otherwise.
const REPAIR: Time = Time::from_secs(3);

/// The data of a member that stays away for this long counts as lost.
const LOST_AFTER: Time = Time::from_secs(600);

/// An absent disk is named for this long, or for as long as gossip reports its node as dead.
const NAMED_FOR: Time = Time::from_secs(3600);

const REVIEW_EVERY: Time = Time::from_millis(100);

/// The limit of members that this node has only heard of, and of processes that gossip has dropped.
const MAX_REMEMBERED: usize = 1024;

/// Whether the live nodes have all data that still exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// They do.
    Complete,
    /// The absent members have just returned. Readers wait until their copies reach the owners.
    Merging,
    /// Some data may be missing. Readers get what there is, and then an error.
    Partial,
}

/// The members that are away, and may have the last copy of something.
///
/// Invariant: the coverage of the mesh is partial exactly while a member is awaited and readers
/// wait for no merge. None is awaited for more than ten minutes.
#[derive(Debug, Default)]
pub struct Absences {
    /// The processes that this node has seen alive, unless they have left.
    processes: BTreeMap<Instance, Process>,
    /// Members that have left, or that only this node's disk has named.
    unmet: BTreeMap<String, Unmet>,
    /// The dead and unreachable processes of the last view when an operator accepted a loss.
    accepted: BTreeSet<Instance>,
    reports: Reports,
    /// The silent seeds of a node that has met nobody, and until when it waits for them.
    seeds: Option<(Vec<String>, Time)>,
    own_name: String,
    own_entry: Entry,
    /// This node has got the copies of its first partitions.
    has_claimed: bool,
    roster: Roster,
    losses: Losses,
    exposure: OwnExposure,
    repairs: Repairs,
    sources: Sources,
    overdue: Overdue,
    /// The results of the last review. Only `awaited` includes the overdue members.
    absent: BTreeMap<String, Time>,
    awaited: BTreeMap<String, Time>,
    disks: BTreeSet<String>,
    shared: Option<Shared>,
    is_changed: bool,
    merging: Merging,
    review_at: Time,
}

#[derive(Debug, Default)]
struct Process {
    name: String,
    site: Option<Arc<Site>>,
    has_disk: bool,
    /// It has linked to this node, which is how it reports a disk.
    has_linked: bool,
    /// It has merged its disk, and joined.
    has_joined: bool,
    entry: Entry,
    stored: Stored,
    is_leaving: bool,
    presence: Presence,
    /// When it was reported dead, or replaced.
    gone_at: Option<Time>,
    witnesses: Witnesses,
    /// Its node was awaited when it started.
    was_awaited: bool,
    /// It is awaited, or has reconnected since and does not count as present yet.
    is_missing: bool,
    /// A later process of its node has joined.
    is_succeeded: bool,
    /// What the next process of its node has found.
    successor: Option<Stored>,
    /// An operator has accepted the loss of its data.
    is_given_up: bool,
    /// An operator has removed its node.
    is_forgotten: bool,
}

/// How a process has entered the ring.
#[derive(Debug, Default)]
struct Entry {
    /// When this node first saw it there, and whether it had seen it outside before.
    at: Option<Time>,
    was_outside: bool,
    /// Its record says that it takes no replicas now, not even as a reserve.
    is_aside: bool,
    /// When its last standby has ended, or the end of time while that lasts.
    standby_until: Option<Time>,
}

#[derive(Debug)]
struct Unmet {
    awaited_until: Time,
    named_until: Time,
    /// This node has seen it stop with its copies on its disk.
    has_stopped: bool,
}

impl Absences {
    /// The members whose data may be missing, each with the time at which it counts as lost. A node
    /// that has met nobody names its seeds.
    pub fn awaited(&self) -> &BTreeMap<String, Time> {
        &self.awaited
    }

    /// The members whose absent or lost disks had last copies, also if they are no longer awaited.
    pub fn disks(&self) -> &BTreeSet<String> {
        &self.disks
    }

    /// Passes a view to the mesh, which forgets the processes that are replaced.
    pub(crate) fn handle_topology(&mut self, mesh: &mut Mesh, topology: &Topology, now: Time) {
        self.observe(mesh, now);
        mesh.handle_topology(topology, now);
        if let Ok(own) = Member::decode(&topology.record) {
            self.own_entry.note(&own, now);
            self.own_name = own.name;
        }
        for peer in &topology.peers {
            let process = self.processes.entry(peer.instance).or_default();
            process.name = format!("{:016x}", peer.instance.0);
            if let Ok(member) = Member::decode(&peer.record) {
                process.was_awaited |=
                    !process.has_joined && self.absent.contains_key(&member.name);
                process.entry.note(&member, now);
                process.has_joined |= member.in_view() || is_reserve(&member);
                if process.has_joined {
                    process.presence.note_member(now);
                }
                (process.name, process.is_leaving) = (member.name, member.leaving);
            }
        }
        let live = self.processes.iter().filter(|it| mesh.is_live(*it.0));
        let joined = live.filter(|it| it.1.has_joined);
        let joined = BTreeMap::from_iter(joined.map(|(node, it)| (it.name.clone(), *node)));
        for (name, node) in &joined {
            self.roster.note(name, Some(*node), now);
        }
        for (node, it) in &mut self.processes {
            it.is_succeeded |= joined.get(&it.name).is_some_and(|it| it != node);
        }
        if !topology.peers.is_empty() {
            // Its claims bring the copies of the others, so readers need not wait.
            let (seeds, _) = self.seeds.replace(Default::default()).unwrap_or_default();
            self.absent.retain(|name, _| !seeds.contains(name));
        }
        self.review(mesh, now);
    }

    /// None of these seeds has answered.
    pub(crate) fn note_silent_seeds(&mut self, seeds: &[String], now: Time) {
        let (names, _) = self.seeds.get_or_insert((Vec::new(), now + LOST_AFTER));
        *names = seeds.to_vec();
    }

    /// This node has opened its disk.
    pub(crate) fn note_stored(&mut self, stored: Stored) {
        self.losses.note_own(stored);
    }

    /// Whether the running mesh has met a member, or has already waited for it.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.roster.contains(name)
    }

    /// Whether the mesh has run ever since an earlier process of this node was in it.
    pub(crate) fn knows_predecessor(&self, mesh: &Mesh) -> bool {
        let first = self.roster.first_process(&self.own_name);
        first.is_some_and(|it| it != mesh.me())
    }

    /// This node begins to merge a disk that remembers these members.
    pub(crate) fn note_remembered(
        &mut self,
        names: &[String],
        disks: &BTreeSet<String>,
        is_reboot: bool,
        now: Time,
    ) {
        for name in names {
            self.roster.note(name, None, now);
        }
        if is_reboot {
            self.losses.expect(&self.own_name, names, disks);
        }
    }

    /// Whether this node has found a loss since the last call.
    pub(crate) fn take_news(&mut self) -> bool {
        self.losses.take_news()
    }

    /// Its part of the news for a peer.
    pub(crate) fn news(&self, now: Time) -> History {
        let lost = self.losses.lost().iter();
        let lost =
            lost.map(|(name, until)| (name.clone(), until.saturating_sub(now).as_millis() as u64));
        History {
            stored: self.losses.own(),
            roster: self.roster.to_list(),
            lost: lost.collect(),
            unmounted: self.losses.unmounted(),
        }
    }

    pub(crate) fn handle_news(
        &mut self,
        mesh: &mut Mesh,
        from: Instance,
        news: &History,
        now: Time,
    ) {
        (self.processes.entry(from)).and_modify(|it| it.stored = news.stored);
        self.losses.note_peer(from, news.stored);
        for (name, process) in news.roster.iter().take(MAX_REMEMBERED) {
            self.roster.note(name, *process, Time::ZERO);
            if *name == self.own_name && process.is_some_and(|it| it != mesh.me()) {
                self.losses.note_acquainted(from);
            }
        }
        if self.knows_predecessor(mesh) {
            self.losses.expect_nobody();
        }
        let unmounted = BTreeSet::from_iter(&news.unmounted);
        for (name, left_ms) in &news.lost {
            let left = Time::from_millis(*left_ms).min(LOST_AFTER);
            self.losses
                .note_lost(name, now + left, unmounted.contains(name));
        }
        self.review(mesh, now);
    }

    /// The whole mesh has restarted without these members. One is enough: it may have run alone.
    pub(crate) fn note_not_returned(&mut self, names: &[String], now: Time) {
        for name in names {
            self.unmet
                .insert(name.clone(), Unmet::with_disk(false, now));
        }
    }

    /// Stops waiting for the members that are away, and accepts the losses. Returns their names.
    pub(crate) fn give_up(&mut self, mesh: &Mesh, now: Time) -> Vec<String> {
        self.accepted = mesh.current().filter(|it| !mesh.is_live(*it)).collect();
        let mut names = std::mem::take(&mut self.awaited);
        self.absent.clear();
        self.overdue.give_up();
        names.extend(self.losses.lost().clone());
        self.losses.accept();
        self.merging.give_up(now);
        self.reports = Reports::default();
        self.processes
            .values_mut()
            .for_each(|it| it.is_given_up = it.gone_at.is_some());
        self.unmet
            .values_mut()
            .for_each(|it| it.awaited_until = Time::ZERO);
        self.seeds = Some(Default::default());
        names.into_keys().collect()
    }

    pub(crate) fn handle_timeout(&mut self, mesh: &mut Mesh, now: Time) {
        if now >= self.review_at {
            self.review(mesh, now);
        }
    }

    /// Finds the awaited members, and sets the coverage of the mesh.
    pub(crate) fn review(&mut self, mesh: &mut Mesh, now: Time) {
        self.observe(mesh, now);
        self.forget(mesh, now);
        let (mut awaited, mut disks) = (BTreeMap::new(), BTreeSet::new());
        // A mesh that stops as a whole misses nothing. Only the nodes that start meanwhile do.
        let unmet = self.unmet.iter();
        for (name, it) in unmet.filter(|it| !(it.1.has_stopped && mesh.is_leaving)) {
            awaited.insert(name.clone(), it.awaited_until);
            disks.extend((now < it.named_until).then(|| name.clone()));
        }
        for it in self.with_last_copies(mesh) {
            if let Some(at) = it.gone_at.filter(|_| !it.is_given_up) {
                wait_for(&mut awaited, &it.name, at + LOST_AFTER);
            }
            disks.extend(it.has_disk.then(|| it.name.clone()));
        }
        self.review_losses(mesh, now);
        for (name, lost_until) in self.losses.lost() {
            wait_for(&mut awaited, name, *lost_until);
            disks.insert(name.clone());
        }
        self.share(mesh, &mut awaited, now);
        if let Some((seeds, until)) = &self.seeds {
            awaited.extend(seeds.iter().map(|it| (it.clone(), *until)));
        }
        awaited.retain(|_, until| now < *until);
        self.set_coverage(mesh, awaited, now);
        (self.disks, self.review_at) = (disks, now + REVIEW_EVERY);
    }

    fn observe(&mut self, mesh: &Mesh, now: Time) {
        let mut gone = Vec::new();
        for (node, it) in &mut self.processes {
            gone.extend((it.gone_at.is_none() && !mesh.is_live(*node)).then_some(*node));
            if let Some(contact) = mesh.contacts.get(node) {
                it.site = contact.site.clone().or(it.site.take());
                let is_present = contact
                    .heard_at()
                    .is_some_and(|at| it.presence.note_heard(at));
                if is_present && mesh.is_live(*node) {
                    it.witnesses.note_present();
                    it.is_missing = false;
                }
                it.has_disk |= contact.has_disk;
                it.has_linked |= contact.state().is_accepted();
            }
            it.gone_at = (!mesh.is_live(*node)).then(|| it.gone_at.unwrap_or(now));
            it.is_missing |= it.gone_at.is_some() && self.absent.contains_key(&it.name);
            it.is_given_up &= it.gone_at.is_some();
            it.is_forgotten &= it.gone_at.is_some();
        }
        gone.into_iter().for_each(|it| self.note_gone(mesh, it));
        self.sources.observe(&self.processes, mesh);
        self.repairs.observe(&self.processes, mesh, now);
    }

    fn forget(&mut self, mesh: &Mesh, now: Time) {
        let is_full = self.processes.len() > mesh.standings.len() + MAX_REMEMBERED;
        let memory = if is_full { REPAIR } else { NAMED_FOR };
        self.processes.retain(|node, it| {
            let standing = mesh.state_of(*node).standing();
            if !it.has_left(standing) {
                return standing.is_current() || it.gone_at.is_some_and(|at| now < at + memory);
            }
            let was_alone =
                it.witnesses.is_empty() || self.repairs.is_exposed(*node, &self.sources);
            let is_awaited = was_alone && it.may_have_disk(mesh) && !it.is_given_up;
            if is_awaited && self.unmet.len() < MAX_REMEMBERED {
                self.unmet
                    .insert(it.name.clone(), Unmet::with_disk(true, now));
                self.losses.note_stopped(it);
            }
            false
        });
        let live = self.processes.values().filter(|it| it.gone_at.is_none());
        for it in live.filter(|it| it.has_joined) {
            self.unmet.remove(&it.name);
        }
        self.unmet
            .retain(|_, it| now < it.awaited_until.max(it.named_until));
    }
}

/// Lets the wait for a member last at least until then.
fn wait_for(awaited: &mut BTreeMap<String, Time>, name: &str, until: Time) {
    let known = awaited.entry(name.into()).or_default();
    *known = until.max(*known);
}

fn is_reserve(member: &Member) -> bool {
    member
        .standby()
        .is_some_and(|it| it != Standby::Unreachable)
}

impl Unmet {
    fn with_disk(has_stopped: bool, now: Time) -> Self {
        Self {
            awaited_until: now + LOST_AFTER,
            named_until: now + NAMED_FOR,
            has_stopped,
        }
    }
}

impl Entry {
    fn note(&mut self, member: &Member, now: Time) {
        self.at = self.at.or(member.in_view().then_some(now));
        self.was_outside |= self.at.is_none();
        self.is_aside = member.leaving || !(member.in_view() || is_reserve(member));
        self.standby_until = match member.standby() {
            Some(_) => Some(Time::MAX),
            None => self.standby_until.map(|it| it.min(now)),
        };
    }

    /// Whether it has had the time to exchange copies by then.
    fn is_settled(&self, then: Option<Time>) -> bool {
        self.at.is_some_and(|at| Some(at + REPAIR) <= then)
    }
}

impl Process {
    /// If it could not tell this node, and no other is left to know, a mesh with disks assumes one.
    fn may_have_disk(&self, mesh: &Mesh) -> bool {
        self.has_disk || !self.has_linked && self.witnesses.is_empty() && mesh.knows_disks()
    }

    /// After a quick restart, no view may have shown that.
    fn has_left(&self, standing: Standing) -> bool {
        standing == Standing::Left || standing == Standing::Unknown && self.is_leaving
    }

    /// Whether both are gone, and neither could replace the copies of the other. Two processes of
    /// one node have the same copies.
    fn went_with(&self, other: &Self) -> bool {
        let is_soon = |one: &Self, other: &Self| {
            let times = one.presence.last().zip(other.gone_at);
            times.is_some_and(|(present_at, gone_at)| present_at < gone_at + REPAIR)
        };
        is_soon(self, other) && is_soon(other, self) && self.name != other.name
    }
}
