//! The member table: all known records, with digests that allow a cheap comparison of two tables.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use crate::config::Config;
use crate::gossip::suspicion::Suspicion;
use crate::id::{NodeId, first_eight};
use crate::member::{Member, State};
use crate::path::Path;
use crate::rtt::Rtt;

/// The number of parts of the id space that a sync compares separately.
pub(crate) const BUCKETS: usize = 64;
/// A bucket is a range of first bytes of ids.
const BUCKET_WIDTH: usize = 256 / BUCKETS;

/// A record, and this node's observations of the member.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) member: Member,
    /// When `member.age` was set.
    age_set_at: Duration,
    /// The hash that the record adds to the digests.
    hash: u64,
    /// Whether the digests contain it: everything but old tombstones.
    is_in_digest: bool,
    pub(crate) rtt: Rtt,
    pub(crate) path: Path,
    pub(crate) suspicion: Option<Suspicion>,
    /// Whether its address has refused a connection since its last packet.
    pub(crate) refuses: bool,
    /// When its last gossip packet arrived.
    pub(crate) heard_at: Duration,
    /// When it was first not suspected because its link had received data. Reset by its next
    /// packet.
    pub(crate) spared_at: Option<Duration>,
    /// When it was last notified that it is considered suspect or dead.
    pub(crate) accused_at: Option<Duration>,
    /// The view hash in its last packet.
    pub(crate) view: Option<u64>,
    /// How far its data thread was behind when it last answered.
    pub(crate) lag: Duration,
    /// When this node next tries to reach it, if it is dead.
    pub(crate) reconnect_at: Duration,
    /// When it was last alive again after it had been considered dead.
    pub(crate) recovered_at: Option<Duration>,
}

/// The previous values of a changed record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Previous {
    pub(crate) nonce: u64,
    incarnation: u64,
    pub(crate) state: State,
    pub(crate) weight: u8,
    pub(crate) in_view: bool,
    /// When the member was first probed in vain, if it was suspect and has refuted.
    pub(crate) refuted: Option<Duration>,
}

/// The result of merging a record into the table.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Merge {
    Nothing,
    /// The table has a later tombstone, which no sync would bring to the sender.
    Outdated,
    Full,
    /// The previous values, unless the record is new.
    Changed(Option<Previous>),
}

/// Records by id.
#[derive(Debug)]
pub(crate) struct Table {
    /// The node that the table belongs to. Its record always stays, even after it has left.
    own: NodeId,
    entries: BTreeMap<NodeId, Entry>,
    /// Sorted by id. Each round of gossip picks random members by index.
    live: Vec<NodeId>,
    suspects: BTreeSet<NodeId>,
    dead: BTreeSet<NodeId>,
    buckets: Vec<u64>,
}

impl Table {
    pub(crate) fn new(own: NodeId) -> Self {
        Self {
            own,
            entries: BTreeMap::new(),
            live: Vec::new(),
            suspects: BTreeSet::new(),
            dead: BTreeSet::new(),
            buckets: alloc::vec![0; BUCKETS],
        }
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Entry> {
        self.entries.get(&id)
    }

    /// Observations may be changed in place, but the record only with `merge`.
    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Entry> {
        self.entries.get_mut(&id)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    /// Members that are alive or suspect, sorted.
    pub(crate) fn live(&self) -> &[NodeId] {
        &self.live
    }

    pub(crate) fn is_live(&self, id: NodeId) -> bool {
        self.live.binary_search(&id).is_ok()
    }

    pub(crate) fn suspects(&self) -> &BTreeSet<NodeId> {
        &self.suspects
    }

    pub(crate) fn dead(&self) -> &BTreeSet<NodeId> {
        &self.dead
    }

    pub(crate) fn buckets(&self) -> &[u64] {
        &self.buckets
    }

    /// Equal tables have equal digests.
    pub(crate) fn digest(&self) -> u64 {
        self.buckets
            .iter()
            .fold(0, |digest, bucket| digest ^ bucket)
    }

    /// Live members other than this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = NodeId> {
        self.live.iter().copied().filter(|&id| id != self.own)
    }

    pub(crate) fn has_others(&self) -> bool {
        self.live.len() > 1
    }

    /// Other members that can be reached at this gossip or link address.
    pub(crate) fn at_address(&self, address: &str) -> Vec<NodeId> {
        let has_address = |member: &Member| member.gossip == address || member.link == address;
        let is_at_address = |id: &NodeId| {
            self.entries
                .get(id)
                .is_some_and(|it| has_address(&it.member))
        };
        self.others().filter(is_at_address).collect()
    }

    /// Whether the member's address has refused a connection, and no packet has arrived from it
    /// since.
    pub(crate) fn refuses(&self, id: NodeId) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.refuses)
    }

    pub(crate) fn note_refusal(&mut self, id: NodeId) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.refuses = true;
        }
    }

    /// The records of one bucket that are still sent to others, with their ages.
    pub(crate) fn bucket(&self, bucket: usize, now: Duration) -> impl Iterator<Item = Member> {
        let mut first = NodeId([0; 16]);
        let mut last = NodeId([0xff; 16]);
        first.0[0] = (bucket * BUCKET_WIDTH) as u8;
        last.0[0] = (bucket * BUCKET_WIDTH + BUCKET_WIDTH - 1) as u8;
        let entries = self.entries.range(first..=last).map(|(_, entry)| entry);
        entries
            .filter(|entry| entry.is_in_digest)
            .map(move |entry| entry.aged(now))
    }

    /// The records of dead members that are no longer in the digests, with their ages.
    pub(crate) fn old_deaths(&self, now: Duration) -> impl Iterator<Item = Member> {
        self.dead
            .iter()
            .filter_map(|id| self.entries.get(id))
            .filter(|it| !it.is_in_digest)
            .map(move |it| it.aged(now))
    }

    /// Merges a record. Tombstones that have expired are not added again. Otherwise, members would
    /// keep them for ever by sending them to each other.
    pub(crate) fn merge(&mut self, record: &Member, now: Duration, config: &Config) -> Merge {
        let id = record.id;
        let Some(entry) = self.entries.get_mut(&id) else {
            return self.insert(record, now, config);
        };

        let mut before = entry.to_previous();
        let old_hash = if entry.is_in_digest { entry.hash } else { 0 };
        entry.member.age = entry.age(now);
        entry.age_set_at = now;

        let has_moved = entry.member.gossip != record.gossip;
        assert_eq!(entry.member.id, id, "an entry is stored under its id");
        if !entry.member.merge(record) {
            return if entry.is_in_digest || entry.member.has_same_content(record) {
                Merge::Nothing
            } else {
                Merge::Outdated
            };
        }

        if has_moved {
            entry.path = Path::default();
            entry.refuses = false;
        }

        if entry.member.nonce != before.nonce {
            let member = entry.member.clone();
            *entry = Entry::new(member, now);
        } else {
            before.refuted = entry.update_suspicion(before, now);
        }

        if entry.member.is_live() && before.state == State::Dead {
            entry.recovered_at = Some(now);
            entry.path = Path::default();
        }

        entry.is_in_digest = true;
        entry.hash = hash(&entry.member);
        let change = old_hash ^ entry.hash;
        self.toggle(id, change);
        self.update_indexes(id);
        Merge::Changed(Some(before))
    }

    /// Removes tombstones that are old enough. Returns their ids.
    pub(crate) fn expire(&mut self, now: Duration, config: &Config) -> Vec<NodeId> {
        let tombstones: Vec<NodeId> = self
            .entries
            .keys()
            .copied()
            .filter(|id| *id != self.own && !self.is_live(*id))
            .collect();

        let mut gone = Vec::new();
        for id in tombstones {
            let Some(entry) = self.entries.get_mut(&id) else {
                continue;
            };
            let age = entry.age(now);
            if age >= config.tombstone_spread && entry.is_in_digest {
                entry.is_in_digest = false;
                let old_hash = entry.hash;
                self.toggle(id, old_hash);
            }
            if age >= config.tombstone_keep {
                self.remove(id);
                gone.push(id);
            }
        }

        gone
    }

    fn insert(&mut self, record: &Member, now: Duration, config: &Config) -> Merge {
        if !record.is_live() && record.age >= config.tombstone_keep {
            return Merge::Nothing;
        }
        if self.entries.len() >= config.max_members && !self.drop_oldest_tombstone(now) {
            return Merge::Full;
        }
        let mut entry = Entry::new(record.clone(), now);
        entry.is_in_digest = record.is_live() || record.age < config.tombstone_spread;
        if entry.is_in_digest {
            self.toggle(record.id, entry.hash);
        }
        self.entries.insert(record.id, entry);
        self.update_indexes(record.id);
        Merge::Changed(None)
    }

    fn drop_oldest_tombstone(&mut self, now: Duration) -> bool {
        let Some(oldest) = self
            .entries
            .values()
            .filter(|entry| entry.member.id != self.own && !entry.member.is_live())
            .max_by_key(|entry| entry.age(now))
        else {
            return false;
        };
        self.remove(oldest.member.id);
        true
    }

    fn remove(&mut self, id: NodeId) {
        if let Some(entry) = self.entries.remove(&id) {
            if entry.is_in_digest {
                self.toggle(id, entry.hash);
            }
            self.update_indexes(id);
        }
    }

    fn toggle(&mut self, id: NodeId, hash: u64) {
        self.buckets[bucket_of(id)] ^= hash;
    }

    fn update_indexes(&mut self, id: NodeId) {
        let state = self.entries.get(&id).map(|entry| entry.member.state);
        let is_live = matches!(state, Some(State::Alive | State::Suspect));
        match (self.live.binary_search(&id), is_live) {
            (Err(index), true) => self.live.insert(index, id),
            (Ok(index), false) => {
                self.live.remove(index);
            }
            (Ok(_), true) | (Err(_), false) => {}
        }

        if state == Some(State::Suspect) {
            self.suspects.insert(id);
        } else {
            self.suspects.remove(&id);
        }

        if state == Some(State::Dead) {
            self.dead.insert(id);
        } else {
            self.dead.remove(&id);
        }
    }
}

impl Entry {
    fn new(member: Member, now: Duration) -> Self {
        Self {
            hash: hash(&member),
            suspicion: (member.state == State::Suspect).then(|| Suspicion::new(now)),
            member,
            age_set_at: now,
            is_in_digest: true,
            rtt: Rtt::default(),
            path: Path::default(),
            refuses: false,
            heard_at: Duration::ZERO,
            spared_at: None,
            accused_at: None,
            view: None,
            lag: Duration::ZERO,
            reconnect_at: Duration::ZERO,
            recovered_at: None,
        }
    }

    /// A suspicion ends with the incarnation that it is about. Returns when the member was first
    /// probed in vain, if it has just refuted.
    fn update_suspicion(&mut self, before: Previous, now: Duration) -> Option<Duration> {
        let is_suspect = self.member.state == State::Suspect;
        let continues = is_suspect && before.incarnation == self.member.incarnation;
        let ended = if continues {
            None
        } else {
            self.suspicion.take()
        };
        if is_suspect {
            self.suspicion.get_or_insert_with(|| Suspicion::new(now));
        }

        if !self.member.is_live() {
            return None;
        }

        ended?.probed_at
    }

    /// How long the member has been dead or has left.
    pub(crate) fn age(&self, now: Duration) -> Duration {
        if self.member.is_live() {
            return Duration::ZERO;
        }
        self.member
            .age
            .saturating_add(now.saturating_sub(self.age_set_at))
    }

    /// The record with its current age, in whole seconds, as it is sent to others.
    pub(crate) fn aged(&self, now: Duration) -> Member {
        Member {
            age: Duration::from_secs(self.age(now).as_secs()),
            ..self.member.clone()
        }
    }

    fn to_previous(&self) -> Previous {
        Previous {
            nonce: self.member.nonce,
            incarnation: self.member.incarnation,
            state: self.member.state,
            weight: self.member.weight,
            in_view: self.member.in_view(),
            refuted: None,
        }
    }
}

fn bucket_of(id: NodeId) -> usize {
    usize::from(id.0[0]) / BUCKET_WIDTH
}

/// Hashes the parts of a record that must be equal in two tables. Accusers and age may differ.
fn hash(member: &Member) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&member.id.0);
    for number in [
        member.epoch,
        member.nonce,
        member.incarnation,
        member.state as u64,
    ] {
        hasher.update(&number.to_le_bytes());
    }
    if member.is_forgotten() {
        hasher.update(&[1]);
    }
    first_eight(&hasher)
}
