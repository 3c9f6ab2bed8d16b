//! What this node knows about the mesh: who is alive and reachable, who owns a partition, where its
//! replica belongs, and whether this node was paused or cut off.
//!
//! The core feeds one [`Mesh`] with the topology, the state of the links and the time. Whenever an
//! answer changes, it passes the mesh to each of its parts, which keep a clone.

mod absences;
mod contact;
mod disks;
mod ids;
mod min_copies;
mod mix;
mod placement;
mod state;
mod topology;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use foldhash::HashSet;
use zmesh_gossip::{Member, Standby};
use zmesh_partition::{Partition, Table};

pub(crate) use self::absences::Holdings;
pub use self::absences::{Absences, Copies, Coverage, Doubts, Exposure, History, Stored};
use self::contact::{Contact, SILENT_AFTER};
pub(crate) use self::ids::WorkerId;
pub use self::ids::{ClientId, Instance, Time};
pub(crate) use self::mix::mix;
use self::placement::Sites;
pub(crate) use self::state::{PeerState, Standing};
pub use self::topology::{Peer, Ring, Topology};

/// If an input comes this long after its deadline, this node was paused. Other nodes declare it
/// dead only after a longer time.
pub(crate) const PAUSE: Time = Time::from_secs(1);

/// After a pause or a cut, messages from before it arrive within this time, and the node learns
/// what the others have done meanwhile.
const DOUBT: Time = Time::from_secs(2);

/// Something that happens on the links between this node and a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The link that this node dialed is up.
    Up,
    /// That link is down.
    Down,
    /// The peer's address refuses connections, so its process has probably ended.
    Refused,
    /// The link that the peer dialed is up.
    Accepted,
    /// That link is down.
    Closed,
    /// Bytes have arrived on the link that this node dialed.
    Heard,
    /// Bytes have arrived on the link that the peer dialed, which carries its messages.
    Received,
}

/// The last time that this node did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pause {
    /// When it continued.
    pub resumed_at: Time,
    /// By how much it missed its deadline.
    pub length: Time,
}

/// The other nodes, as this one sees them.
#[derive(Clone, Debug)]
pub struct Mesh {
    me: Instance,
    ring: Arc<Ring>,
    live: HashSet<Instance>,
    sites: Arc<Sites>,
    /// Includes dead processes that this node has never met.
    standings: Arc<BTreeMap<Instance, Standing>>,
    /// Live nodes, nodes that are reported dead, and nodes with a link.
    contacts: BTreeMap<Instance, Contact>,
    pause: Option<Pause>,
    /// The sum of the pauses between inputs.
    paused: Time,
    /// The record of this node, and when it last had to refute a suspicion.
    record: Option<Arc<Member>>,
    suspected_at: Option<Time>,
    received_at: Time,
    answered_at: Time,
    coverage: Coverage,
    incomplete_since: Option<Time>,
    is_merging: bool,
    has_own_disk: bool,
    is_disk_lost: bool,
    knows_disks: bool,
    needs_replica: bool,
    is_leaving: bool,
    is_changed: bool,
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
            contacts: BTreeMap::new(),
            pause: None,
            paused: Time::ZERO,
            record: None,
            suspected_at: None,
            received_at: Time::ZERO,
            answered_at: Time::ZERO,
            coverage: Coverage::Complete,
            incomplete_since: None,
            is_merging: false,
            has_own_disk: false,
            is_disk_lost: false,
            knows_disks: false,
            needs_replica: false,
            is_leaving: false,
            is_changed: false,
        }
    }

    /// Gossip has a new view.
    pub fn handle_topology(&mut self, topology: &Topology, now: Time) {
        self.note_record(&topology.record, now);
        let sites = Sites::of(topology);
        if sites != *self.sites {
            (self.sites, self.is_changed) = (Arc::new(sites), true);
        }
        for peer in &topology.peers {
            self.contacts
                .entry(peer.instance)
                .or_insert(Contact::new(now));
        }
        self.set_members(topology, now);
        for (peer, contact) in &mut self.contacts {
            contact.site = self.sites.of_peer(*peer).or(contact.site.take());
        }
    }

    /// A node raises its incarnation when it changes its record, and when it refutes a suspicion.
    fn note_record(&mut self, record: &[u8], now: Time) {
        let record = Member::decode(record).ok().map(Arc::new);
        let changes = |old: &Member, new: &Member| {
            let role = |it: &Member| (it.ready, it.role().reason, it.role().returns);
            u64::from(role(new) != role(old))
                + u64::from(new.rules() != old.rules())
                + u64::from(new.leaving != old.leaving)
        };
        if let Some((old, new)) = self.record.as_ref().zip(record.as_ref())
            && new.incarnation > old.incarnation + changes(old, new)
        {
            (self.suspected_at, self.is_changed) = (Some(now), true);
        }
        let before = self.own_standby();
        self.record = record;
        self.is_changed |= before != self.own_standby();
    }

    fn set_members(&mut self, topology: &Topology, now: Time) {
        let (standings, ring) = (Standing::of_all(topology, &self.sites), &topology.ring);
        let standing = |peer: &Instance| standings.get(peer).copied().unwrap_or_default();
        let live = standings.iter().filter(|it| *it.1 == Standing::Alive);
        let live: HashSet<Instance> = live.map(|it| *it.0).collect();
        self.is_changed |= live != self.live || !Arc::ptr_eq(ring, &self.ring);
        for (peer, contact) in &mut self.contacts {
            self.is_changed |= contact.set_standing(standing(peer), now);
        }
        self.contacts.retain(|_, it| it.is_needed());
        (self.live, self.ring, self.standings) = (live, Arc::clone(ring), Arc::new(standings));
    }

    /// Something has happened on a link.
    pub fn handle_link(&mut self, peer: Instance, event: LinkEvent, now: Time) {
        self.change_link(peer, event, now);
    }

    /// The same. Returns whether the state of the peer has changed.
    pub(crate) fn change_link(&mut self, peer: Instance, event: LinkEvent, now: Time) -> bool {
        match event {
            LinkEvent::Accepted | LinkEvent::Received => self.received_at = now,
            LinkEvent::Up | LinkEvent::Heard => self.answered_at = now,
            LinkEvent::Down | LinkEvent::Refused | LinkEvent::Closed => {}
        }
        let contact = self.contacts.entry(peer).or_insert_with(|| {
            let mut contact = Contact::new(now);
            contact.set_standing(self.standings.get(&peer).copied().unwrap_or_default(), now);
            contact
        });
        let before = contact.state();
        self.is_changed |= contact.handle(event, now);
        let is_changed = contact.state() != before;
        // The refusal of an unknown process ends its session, so it stays until the next view.
        if !contact.is_needed() && event != LinkEvent::Refused {
            self.contacts.remove(&peer);
        }
        is_changed
    }

    /// Notices a pause. `deadline` is when this node wanted to run. Call it before each input.
    pub fn handle_deadline(&mut self, deadline: Time, now: Time) {
        let resumed_at = self.pause.map_or(Time::ZERO, |it| it.resumed_at);
        let length = now.saturating_sub(deadline.max(resumed_at));
        if length >= PAUSE {
            let resumed_at = now;
            (self.pause, self.is_changed) = (Some(Pause { resumed_at, length }), true);
            let contacts = self.contacts.values_mut();
            contacts.for_each(|it| it.excuse(length, now));
        }
    }

    /// This node has had no input since then. Call it after [`Mesh::handle_deadline`].
    pub(crate) fn note_gap(&mut self, since: Time, now: Time) {
        if let Some(pause) = self.pause.filter(|it| it.resumed_at == now) {
            self.paused += pause.length.min(now - since);
        }
    }

    /// The time on a clock that stops while this node is paused. It measures waits for others,
    /// whose answers a paused node cannot read.
    pub(crate) fn awake_time(&self, now: Time) -> Time {
        now.saturating_sub(self.paused)
    }

    /// Notices nodes that are silent or unreachable. Call it several times a second.
    pub fn handle_timeout(&mut self, now: Time) {
        for contact in self.contacts.values_mut() {
            self.is_changed |= contact.check(now);
        }
    }

    /// Whether an answer has changed since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    /// This node.
    pub fn me(&self) -> Instance {
        self.me
    }

    /// The ring.
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// The other nodes that are alive according to gossip, except those that nobody can link to.
    pub fn live(&self) -> &HashSet<Instance> {
        &self.live
    }

    /// The state of another process.
    pub(crate) fn state_of(&self, peer: Instance) -> PeerState {
        let unmet = || {
            let standing = self.standings.get(&peer).copied();
            PeerState::default().with_standing(standing.unwrap_or_default())
        };
        self.contacts.get(&peer).map_or_else(unmet, Contact::state)
    }

    /// The other processes that may be running.
    pub(crate) fn current(&self) -> impl Iterator<Item = Instance> {
        let current = self.standings.iter().filter(|it| it.1.is_current());
        current.map(|it| *it.0)
    }

    /// Whether a node is alive, or is this one.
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

    /// The first live node in a partition's row, or else this one. A death is known a little before
    /// the new ring.
    pub fn live_owner_of(&self, partition: Partition) -> Instance {
        let mut owners = self.ring.owners(partition);
        owners.find(|it| self.is_live(*it)).unwrap_or(self.me)
    }

    /// The node to which the ring assigns a partition.
    pub fn owner_of(&self, partition: Partition) -> Option<Instance> {
        self.ring.owner(partition)
    }

    /// Whether operations wait for a node: it is not reported dead, and has not withdrawn because
    /// nobody can link to it.
    pub fn is_awaited(&self, node: Instance) -> bool {
        self.state_of(node).is_awaited()
    }

    /// Why this node has withdrawn as owner and replica, if it has.
    pub(crate) fn own_standby(&self) -> Option<Standby> {
        self.record.as_ref()?.standby()
    }

    /// When a link that another node dialed has last carried anything.
    pub(crate) fn received_at(&self) -> Time {
        self.received_at
    }

    /// When a link that this node dialed has last carried an answer.
    pub(crate) fn answered_at(&self) -> Time {
        self.answered_at
    }

    /// When this node last had to refute a suspicion.
    pub(crate) fn suspected_at(&self) -> Option<Time> {
        self.suspected_at
    }

    /// The last time that this node was paused.
    pub fn pause(&self) -> Option<Pause> {
        self.pause
    }

    /// Whether a node may be running without contact to this one: it is silent or reported dead,
    /// and not known to have ended. It may then consider this node dead, too.
    pub fn is_cut_off_from(&self, node: Instance) -> bool {
        self.contacts.contains_key(&node) && self.state_of(node).is_cut_off()
    }

    /// Whether a node is connected and sends something, whatever gossip reports.
    pub fn is_answering(&self, node: Instance) -> bool {
        self.state_of(node).is_answering()
    }

    /// Whether this node is cut off from any other.
    pub fn is_split(&self) -> bool {
        self.contacts.values().any(|it| it.state().is_cut_off())
    }

    /// Whether a member is dead that this node has never met. It cannot tell that from a cut.
    pub(crate) fn has_unmet_dead(&self) -> bool {
        let mut dead = self.standings.iter().filter(|it| *it.1 == Standing::Dead);
        dead.any(|it| !self.contacts.contains_key(it.0))
    }

    /// Whether this node has withdrawn because nobody can link to it, so that it counts as dead.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.own_standby() == Some(Standby::Unreachable)
    }

    /// Whether clients may be at work behind a cut. Those of an unreachable node get nothing.
    pub(crate) fn may_hide_clients(&self) -> bool {
        let mut states = self.contacts.values().map(Contact::state);
        states.any(|it| it.is_cut_off() && it.standing() != Standing::Unreachable)
    }

    /// Whether this node was paused so recently that others may have taken over from it.
    pub fn was_paused(&self, now: Time) -> bool {
        !self.doubt_after_pause(now).is_zero()
    }

    /// For how much longer [`Mesh::was_paused`] holds.
    pub(crate) fn doubt_after_pause(&self, now: Time) -> Time {
        let end = self.pause.map(|it| it.resumed_at + DOUBT);
        end.unwrap_or_default().saturating_sub(now)
    }

    /// Whether a message from a node may be outdated, because it has waited during a pause or a
    /// cut. Other nodes may have acted in place of its sender or its receiver.
    pub fn is_in_doubt(&self, node: Instance, now: Time) -> bool {
        let contact = self.contacts.get(&node);
        self.was_paused(now) || contact.is_some_and(|it| it.was_cut_off(now))
    }

    /// Whether the link from a node has just continued after a stall, so that its messages are old.
    pub fn is_delayed(&self, node: Instance, now: Time) -> bool {
        self.stall_of(node, now) >= Some(SILENT_AFTER)
    }

    /// For how long the link from a node has stalled, if it has just continued.
    pub fn stall_of(&self, node: Instance, now: Time) -> Option<Time> {
        self.contacts.get(&node)?.stall(now)
    }

    /// For how long a message that arrives from a node now may have waited in a stall.
    pub(crate) fn backlog_age(&self, node: Instance, now: Time) -> Option<Time> {
        self.contacts.get(&node)?.backlog_age(now)
    }

    /// When the link from a node has continued after a stall, if that was just now.
    pub(crate) fn end_of_stall(&self, node: Instance, now: Time) -> Option<Time> {
        self.contacts.get(&node)?.end_of_stall(now)
    }

    /// Whether the live nodes have all data, as [`Absences`] has last judged it.
    pub fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Since when the coverage is not complete.
    pub(crate) fn incomplete_since(&self) -> Option<Time> {
        self.incomplete_since
    }

    /// Whether the copies of returned members are being merged, also if that has stalled.
    pub(crate) fn is_merging(&self) -> bool {
        self.is_merging
    }

    /// Whether newer copies may be on their way to this node, so that readers must wait.
    pub(crate) fn expects_copies(&self, now: Time) -> bool {
        self.coverage == Coverage::Merging || self.was_isolated(now)
    }

    /// Whether this node was paused, or cut off from all others, so recently that its copies may be
    /// outdated.
    pub fn was_isolated(&self, now: Time) -> bool {
        let mut peers = self.live.iter();
        let is_isolated = !self.live.is_empty() && peers.all(|it| self.is_in_doubt(*it, now));
        is_isolated || self.was_paused(now)
    }

    /// Whether others may have declared this node dead a moment ago. If only its own packets are
    /// lost, a suspicion is the one sign of this.
    pub fn may_be_replaced(&self, now: Time) -> bool {
        self.was_isolated(now) || self.suspected_at.is_some_and(|at| now < at + DOUBT)
    }
}
