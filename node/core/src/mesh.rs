//! What this node knows about the mesh: who is alive and reachable, who owns a partition, where its
//! replica belongs, and whether this node was paused or cut off.
//!
//! The core feeds one [`Mesh`] with the topology, the state of the links and the time. Whenever
//! that knowledge changes, the core passes the mesh to each of its parts, which keep a clone.

mod absences;
mod barrier;
mod contact;
mod disks;
mod explain;
mod ids;
mod min_copies;
mod mix;
mod news;
mod placement;
mod recovery;
mod size;
mod state;
mod time;
mod timers;
mod topology;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashSet;
use zmesh_gossip::{Member, Standby};
use zmesh_partition::{Partition, Table};

pub use self::absences::{
    Absences, Attestation, Copies, Coverage, History, OwnLoss, Record, Stored,
};
pub(crate) use self::absences::{Acquaintance, Evidence, Holdings};
use self::contact::Contact;
pub use self::contact::Side;
pub(crate) use self::ids::WorkerId;
pub use self::ids::{ClientId, Instance};
pub(crate) use self::mix::mix;
use self::news::News;
use self::placement::Sites;
use self::recovery::{AwayCause, Recovery};
pub(crate) use self::size::SMALL_MESH;
pub(crate) use self::state::{PeerState, Standing};
pub(crate) use self::time::Awake;
pub use self::time::Time;
pub(crate) use self::timers::{AGREEMENT_TIMEOUT, LINK_STALLED_AFTER, PAUSE, TRANSIT};
pub(crate) use self::topology::name_in;
pub use self::topology::{Peer, Ring, Topology};
use crate::invariants::invariant;

/// Something that happens on the links between this node and a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The link that this node dialed is up.
    Up,
    /// The link that this node dialed is down.
    Down,
    /// The peer's address refuses connections, so its process has probably ended.
    Refused,
    /// The link that the peer dialed is up.
    Accepted,
    /// The link that the peer dialed is down.
    Closed,
    /// Bytes have arrived on the link that this node dialed.
    Heard,
    /// Bytes have arrived on the link that the peer dialed. That link carries the peer's messages
    /// to this node.
    Received,
}

/// A period in which this node's process did not run, for example because it was suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pause {
    /// When this node continued after the pause.
    pub resumed_at: Time,
    /// The length of the pause, measured from the deadline at which the core should have run.
    pub length: Time,
}

/// The other nodes, as this node sees them.
#[derive(Clone, Debug)]
pub struct Mesh {
    me: Instance,
    ring: Arc<Ring>,
    live: HashSet<Instance>,
    sites: Arc<Sites>,
    /// The state that gossip reports for each process, even for dead ones that this node never met.
    standings: Arc<BTreeMap<Instance, Standing>>,
    /// The peers' gossip records, for their names in the debug log.
    records: Arc<BTreeMap<Instance, Bytes>>,
    /// The state of the links and the barrier to each peer that is alive, is reported dead, or has
    /// a link with this node.
    contacts: BTreeMap<Instance, Contact>,
    /// How many barriers this node has sent to all peers together. The count also serves as the id
    /// of the latest barrier.
    barriers: u64,
    recovery: Recovery,
    news: News,
    pause: Option<Pause>,
    /// The total length of this node's pauses, by which `Awake` time lags.
    paused: Time,
    /// This node's own gossip record.
    record: Option<Arc<Member>>,
    /// When this node last learned through gossip that a peer suspected it of being dead.
    suspected_at: Option<Time>,
    received_at: Time,
    coverage: Coverage,
    incomplete_since: Option<Time>,
    /// Followers and watchers wait for absent members, although gets no longer do.
    is_in_doubt: bool,
    /// The latest process whose data counts as lost.
    loss: Option<NotedLoss>,
    has_own_disk: bool,
    is_disk_lost: bool,
    knows_disks: bool,
    needs_replica: bool,
    is_leaving: bool,
    is_changed: bool,
}

/// When this node noted that a process's data is lost, and for how long that process was away then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NotedLoss {
    pub(crate) at: Time,
    pub(crate) age: Time,
}

impl Mesh {
    /// A mesh without other nodes.
    pub fn new(me: Instance) -> Self {
        Self {
            me,
            ring: Arc::new(Ring::new(Table::empty(), HashMap::new())),
            live: HashSet::default(),
            sites: Arc::default(),
            standings: Arc::default(),
            records: Arc::default(),
            contacts: BTreeMap::new(),
            barriers: 0,
            recovery: Recovery::at_start(),
            news: News::default(),
            pause: None,
            paused: Time::ZERO,
            record: None,
            suspected_at: None,
            received_at: Time::ZERO,
            coverage: Coverage::Complete,
            incomplete_since: None,
            is_in_doubt: false,
            loss: None,
            has_own_disk: false,
            is_disk_lost: false,
            knows_disks: false,
            needs_replica: false,
            is_leaving: false,
            is_changed: false,
        }
    }

    /// Applies a new view from gossip: updates the ring and the state of each peer.
    pub fn handle_topology(&mut self, topology: &Topology, now: Time) {
        let awake = self.awake_time(now);
        self.note_record(&topology.record, now);
        self.note_records(topology);
        let sites = Sites::of(topology);
        if sites != *self.sites {
            self.sites = Arc::new(sites);
            self.is_changed = true;
        }

        for peer in &topology.peers {
            let contact = self.contacts.entry(peer.instance);
            contact.or_insert(Contact::new(awake));
        }

        self.set_members(topology, awake);
        invariant("each live peer has a contact", || {
            self.live.iter().all(|it| self.contacts.contains_key(it))
        });
        self.review(now);
    }

    /// Stores this node's gossip record, and starts to catch up if peers have suspected this node
    /// of being dead. Each change of the record raises its incarnation by 1, so any further rise
    /// means that gossip has refuted a suspicion.
    fn note_record(&mut self, record: &[u8], now: Time) {
        let record = Member::decode(record).ok().map(Arc::new);
        let changes = |old: &Member, new: &Member| {
            let role = |it: &Member| (it.ready, it.role().reason, it.role().returns);
            u64::from(role(new) != role(old))
                + u64::from(new.rules() != old.rules())
                + u64::from(new.is_deaf() != old.is_deaf())
                + u64::from(new.leaving != old.leaving)
        };
        if let Some(old) = &self.record
            && let Some(new) = &record
            && new.incarnation > old.incarnation + changes(old, new)
        {
            self.suspected_at = Some(now);
            self.note_away(AwayCause::Suspicion, now);
        }

        let before = self.own_standby();
        self.record = record;
        self.is_changed |= before != self.own_standby();
    }

    fn set_members(&mut self, topology: &Topology, now: Awake) {
        let standings = Standing::of_all(topology, &self.sites);
        let ring = &topology.ring;
        let standing = |peer: &Instance| standings.get(peer).copied().unwrap_or_default();
        let live: HashSet<Instance> = standings
            .iter()
            .filter(|(_, standing)| **standing == Standing::Alive)
            .map(|(peer, _)| *peer)
            .collect();
        self.is_changed |= live != self.live;
        if !Arc::ptr_eq(ring, &self.ring) {
            self.note_ring(ring);
        }
        for (peer, contact) in &mut self.contacts {
            self.is_changed |= contact.set_standing(standing(peer), now);
        }
        self.contacts.retain(|_, it| it.is_needed());
        self.live = live;
        self.ring = Arc::clone(ring);
        self.standings = Arc::new(standings);
    }

    /// Updates the state of a peer after an event on one of its links.
    pub fn handle_link(&mut self, peer: Instance, event: LinkEvent, now: Time) {
        self.change_link(peer, event, now);
    }

    /// Applies an event on a link to a peer. Returns whether the state of the peer has changed.
    pub(crate) fn change_link(&mut self, peer: Instance, event: LinkEvent, now: Time) -> bool {
        if matches!(event, LinkEvent::Accepted | LinkEvent::Received) {
            self.received_at = now;
        }

        let awake = self.awake_time(now);
        let contact = self.contacts.entry(peer).or_insert_with(|| {
            let mut contact = Contact::new(awake);
            contact.set_standing(
                self.standings.get(&peer).copied().unwrap_or_default(),
                awake,
            );
            contact
        });

        let before = contact.state();
        let is_news = contact.handle(event, awake);
        let is_changed = contact.state() != before;
        // Forget a peer that has no link, and that has left or is unknown to gossip. After a
        // refused connection, keep it until the next view, because the core must still see the
        // refusal to end the session with that peer.
        if !contact.is_needed() && event != LinkEvent::Refused {
            self.contacts.remove(&peer);
        }

        if is_news {
            self.is_changed = true;
            self.review(now);
        }
        is_changed
    }

    /// Notes that a link between this node and `peer` begins to rest (`until` is `None`), or that
    /// its rest ends at `until`.
    pub(crate) fn handle_rest(&mut self, peer: Instance, side: Side, until: Option<Time>) {
        let until = until.map(|it| self.awake_time(it));
        if let Some(contact) = self.contacts.get_mut(&peer) {
            contact.set_rest(side, until);
        }
    }

    /// Notes that the link from `peer` has been silent until `time` only because it has rested.
    pub(crate) fn excuse_silence(&mut self, peer: Instance, time: Time) {
        let time = self.awake_time(time);
        if let Some(contact) = self.contacts.get_mut(&peer) {
            contact.excuse_silence(time);
        }
    }

    /// Detects whether this node was paused, and if so, starts to catch up with the peers. The core
    /// should have run at `deadline`, but has had no input from then until `now`.
    pub fn handle_deadline(&mut self, deadline: Time, now: Time) {
        let resumed_at = self.pause.map_or(Time::ZERO, |it| it.resumed_at);
        let length = now.saturating_sub(deadline.max(resumed_at));
        if length >= PAUSE {
            let resumed_at = now;
            self.pause = Some(Pause { resumed_at, length });
            self.paused += length;
            self.note_away(AwayCause::Pause, now);
            self.review(now);
        }
    }

    pub(crate) fn awake_time(&self, now: Time) -> Awake {
        Awake(now.saturating_sub(self.paused))
    }

    /// Notices nodes that are silent or unreachable. Call it several times a second.
    pub fn handle_timeout(&mut self, now: Time) {
        let awake = self.awake_time(now);
        for contact in self.contacts.values_mut() {
            self.is_changed |= contact.check(awake);
        }
        self.review(now);
    }

    /// Whether this `Mesh` has changed since the last call. If so, the core must give a new clone
    /// of it to each of its parts.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    /// The id of this node's process.
    pub fn me(&self) -> Instance {
        self.me
    }

    /// The current assignment of partitions to owners.
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// The other nodes that are alive according to gossip, except those that nobody can link to.
    pub fn live(&self) -> &HashSet<Instance> {
        &self.live
    }

    /// What this node knows about `peer`: gossip's report, and the state of the links to it.
    pub(crate) fn state_of(&self, peer: Instance) -> PeerState {
        let unmet = || {
            let standing = self.standings.get(&peer).copied();
            PeerState::default().with_standing(standing.unwrap_or_default())
        };
        self.contacts.get(&peer).map_or_else(unmet, Contact::state)
    }

    /// The other processes that gossip lists and that have not left. Those reported dead are
    /// included, because they may still be running.
    pub(crate) fn current(&self) -> impl Iterator<Item = Instance> {
        self.standings
            .iter()
            .filter(|(_, standing)| standing.is_current())
            .map(|(peer, _)| *peer)
    }

    /// Whether `node` is a live peer, or this node itself.
    pub fn is_live(&self, node: Instance) -> bool {
        node == self.me || self.live.contains(&node)
    }

    /// Whether a node is alive, and none of the links to it has been down for long.
    pub fn is_reachable(&self, node: Instance) -> bool {
        node == self.me || self.state_of(node).is_reachable()
    }

    /// Whether a node can get published messages: it is not reported dead, and the link to it has
    /// not been down for long.
    pub fn is_linked(&self, node: Instance) -> bool {
        node == self.me || self.state_of(node).is_linked()
    }

    /// The first live node among a partition's owner and its successors, or this node if none is
    /// live. The ring can name a dead owner, because it changes a little after a death is reported.
    pub fn live_owner_of(&self, partition: Partition) -> Instance {
        let mut owners = self.ring.owners(partition);
        owners.find(|it| self.is_live(*it)).unwrap_or(self.me)
    }

    /// The node to which the ring assigns a partition.
    pub fn owner_of(&self, partition: Partition) -> Option<Instance> {
        self.ring.owner(partition)
    }

    /// Whether this node should still wait for acks and answers from `node`. It should not if
    /// `node` is reported dead, or has announced that nobody can link to it.
    pub fn is_awaited(&self, node: Instance) -> bool {
        self.state_of(node).is_awaited()
    }

    /// Why this node has withdrawn as owner and replica, if it has.
    pub(crate) fn own_standby(&self) -> Option<Standby> {
        self.record.as_ref()?.standby()
    }

    /// When a link that any peer has dialed to this node last came up or delivered bytes.
    pub(crate) fn received_at(&self) -> Time {
        self.received_at
    }

    /// The instance ids of the peers with a link that has long carried nothing. The driver must
    /// pass them to gossip.
    pub fn broken_links(&self, now: Time) -> BTreeSet<u64> {
        let now = self.awake_time(now);
        self.contacts
            .iter()
            .filter(|(_, contact)| contact.lacks_link(now))
            .map(|(peer, _)| peer.0)
            .collect()
    }

    /// When this node last learned through gossip that a peer suspected it of being dead.
    pub(crate) fn suspected_at(&self) -> Option<Time> {
        self.suspected_at
    }

    /// The last time that this node was paused.
    pub fn pause(&self) -> Option<Pause> {
        self.pause
    }

    /// Whether `node` may be running without contact to this node: it is silent or reported dead,
    /// but not known to have ended. `node` may then consider this node dead, too.
    pub fn is_cut_off_from(&self, node: Instance) -> bool {
        self.contacts.contains_key(&node) && self.state_of(node).is_cut_off()
    }

    /// Whether the link from `node` is up, and bytes from `node` have arrived lately. This can be
    /// true even if gossip reports it dead.
    pub fn is_answering(&self, node: Instance) -> bool {
        self.state_of(node).is_answering()
    }

    /// Whether at least one peer may be running without contact to this node.
    pub fn is_split(&self) -> bool {
        self.contacts.values().any(|it| it.state().is_cut_off())
    }

    /// Whether this node is on the smaller side of a network partition, or nobody can link to it.
    pub(crate) fn is_in_minority(&self) -> bool {
        let cut_off = self.current().filter(|it| self.is_cut_off_from(*it));
        let near = self.live.iter().filter(|it| !self.is_cut_off_from(**it));
        self.is_unreachable() || cut_off.count() > near.count() + 1
    }

    /// Whether this node has announced that nobody can link to it. Its peers then treat it as dead.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.own_standby() == Some(Standby::Unreachable)
    }

    /// Whether some peer that is cut off from this node may still serve clients. A peer that has
    /// announced that nobody can link to it does not count, because it serves none.
    pub(crate) fn may_hide_clients(&self) -> bool {
        self.contacts
            .values()
            .map(Contact::state)
            .any(|it| it.is_cut_off() && it.standing() != Standing::Unreachable)
    }

    /// Whether the live nodes have all data, as [`Absences`] has last judged it.
    pub fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// The coverage for followers and watchers. A complete answer would make them delete state, or
    /// void their cursors, so a node that is alone with `min-copies = 2` gives none.
    pub(crate) fn strict_coverage(&self) -> Coverage {
        if self.is_in_doubt {
            Coverage::Partial
        } else {
            self.coverage
        }
    }

    fn set_doubt(&mut self, is_in_doubt: bool) {
        self.is_changed |= self.is_in_doubt != is_in_doubt;
        self.is_in_doubt = is_in_doubt;
    }

    /// Since when data may be missing at the live nodes; `None` while they have all data.
    pub(crate) fn incomplete_since(&self) -> Option<Time> {
        self.incomplete_since
    }

    /// The latest loss of data that this node has noted.
    pub(crate) fn loss(&self) -> Option<NotedLoss> {
        self.loss
    }

    /// Notes that the mesh continues without the data of a process that has been away for `age`.
    fn note_loss(&mut self, age: Time, now: Time) {
        // A joining node has not heard yet which data of absent processes has other copies.
        let is_later = |earlier: NotedLoss| age < earlier.age + now.saturating_sub(earlier.at);
        if self.loss.is_none_or(is_later) && self.is_in_ring() {
            self.loss = Some(NotedLoss { at: now, age });
            self.is_changed = true;
        }
    }

    fn set_coverage(&mut self, coverage: Coverage, now: Time) {
        self.is_changed |= self.coverage != coverage;
        self.coverage = coverage;

        if coverage == Coverage::Complete {
            self.incomplete_since = None;
        } else {
            self.incomplete_since.get_or_insert(now);
        }
    }

    /// Whether reads must wait, because newer tasks or values may be on their way to this node.
    /// That is so just after this node, or a member with missing data, has returned to the mesh.
    pub(crate) fn expects_copies(&self) -> bool {
        self.coverage == Coverage::Merging || self.was_away()
    }
}
