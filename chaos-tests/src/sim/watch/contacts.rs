//! What has stood between each two nodes, and when. A check names the nodes that an outcome
//! concerns, so that a fault elsewhere excuses nothing.
//!
//! Nodes are known by their hosts here, because a disk passes from one process to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zmesh_core::mesh::{Instance, Ring};
use zmesh_partition::Partition;

use super::health::{REPAIR, Reach, Sight};
use crate::sim::Time;
use crate::sim::data::Phase;
use crate::sim::network::HostId;
use crate::sim::process::ProcessId;

/// Links that fail for this long separate their nodes. After a reset, they are back sooner.
const SILENCE: Time = Time::from_secs(1);

/// Within this time after its pause, a node has refuted its death and has its links again.
const WAKING: Time = Time::from_secs(5);

/// The longest time that two nodes get to merge over a slow or lossy path.
const SLOW_REPAIR: Time = Time::from_secs(15);

/// Nodes remember the id of a message or a push for this long.
const ID_MEMORY: Time = Time::from_secs(120);

/// What stands between two nodes. It lasts until they have had the time to merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// A reset, a slow or lossy path, or a slow process or disk.
    Delay,
    /// One of them is paused. It serves nobody meanwhile, and knows that afterwards.
    Pause,
    /// One of them is down, and its disk may have the last copy of something.
    Absence,
    /// Their path is cut, their links are silent, or one serves without the other as a member.
    Split,
}

#[derive(Clone, Copy, Debug)]
struct Period {
    from: Time,
    /// When the obstacle was last seen.
    seen: Time,
    until: Time,
}

type Pair = [HostId; 2];

/// The history of all pairs of nodes.
#[derive(Debug, Default)]
pub struct Contacts {
    hosts: BTreeMap<ProcessId, HostId>,
    periods: BTreeMap<(Pair, Obstacle), Vec<Period>>,
    failing_since: BTreeMap<[ProcessId; 2], Time>,
    /// Each process with those that it has ever considered alive, and since when.
    acquainted: BTreeMap<[ProcessId; 2], Time>,
    paused_at: BTreeMap<ProcessId, Time>,
    /// Each jump of a clock: its process, its time and its length.
    jumps: Vec<(ProcessId, Time, Time)>,
    /// The rings of each process, with the time from which it used them.
    rings: BTreeMap<ProcessId, Vec<(Time, Arc<Ring>)>>,
}

/// The obstacles that stood between some nodes in some period.
#[derive(Debug)]
pub struct Obstacles(BTreeSet<Obstacle>);

impl Obstacles {
    /// Whether there was this one.
    pub fn has(&self, obstacle: Obstacle) -> bool {
        self.0.contains(&obstacle)
    }

    /// Whether there was any.
    pub fn any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether one of the nodes served without a way to learn what another one knew.
    pub fn were_apart(&self) -> bool {
        self.has(Obstacle::Split) || self.has(Obstacle::Absence)
    }
}

impl Contacts {
    /// Notes a new process.
    pub fn began(&mut self, process: ProcessId, host: HostId) {
        self.hosts.insert(process, host);
    }

    /// The host of a process.
    pub fn host_of(&self, process: ProcessId) -> Option<HostId> {
        self.hosts.get(&process).copied()
    }

    /// Takes a look at all processes.
    pub fn observe(&mut self, sights: &BTreeMap<ProcessId, Sight>, now: Time) {
        let paused = sights.iter().filter(|(_, sight)| sight.is_paused);
        self.paused_at.extend(paused.map(|(id, _)| (*id, now)));
        let failing = std::mem::take(&mut self.failing_since);
        for (id, sight) in sights {
            for peer in sight.peers.keys() {
                self.acquainted.entry([*id, *peer]).or_insert(now);
            }
            for (other, theirs) in sights.iter().filter(|(other, _)| *other != id) {
                let (ids, hosts) = ([*id, *other], [sight.host, theirs.host]);
                let serves = |it: &Sight| it.phase != Phase::Joining && !it.has_left;
                let both_serve = serves(sight) && serves(theirs);
                match sight.peers.get(other) {
                    _ if sight.cut_from.contains(other) => self.note(hosts, Obstacle::Split, now),
                    _ if sight.is_paused => self.note(hosts, Obstacle::Pause, now),
                    None if both_serve => self.note_estranged(ids, now),
                    Some(Reach::Fails) => {
                        let since = failing.get(&ids).copied().unwrap_or(now);
                        self.failing_since.insert(ids, since);
                        if since + SILENCE <= now {
                            self.note_estranged(ids, now);
                        } else if both_serve {
                            self.note(hosts, Obstacle::Delay, now);
                        }
                    }
                    Some(Reach::Slow) => self.note(hosts, Obstacle::Delay, now),
                    _ => {}
                }
            }
        }
    }

    /// Whether neither process had known of the other by this time.
    pub(super) fn were_strangers(&self, [one, other]: [ProcessId; 2], at: Time) -> bool {
        let knew = |ids| self.acquainted.get(&ids).is_some_and(|since| *since <= at);
        one != other && !knew([one, other]) && !knew([other, one])
    }

    /// Notes that one running process does without another.
    pub(super) fn note_estranged(&mut self, ids: [ProcessId; 2], now: Time) {
        let wakes = |id| self.paused_at.get(&id).is_some_and(|at| now < *at + WAKING);
        // If both were paused, each may have served while the other did not.
        let obstacle = match wakes(ids[0]) == wakes(ids[1]) || !self.acquainted.contains_key(&ids) {
            true => Obstacle::Split,
            false => Obstacle::Pause,
        };
        self.note(ids.map(|id| self.hosts[&id]), obstacle, now);
    }

    /// Notes an obstacle. It also delays the merge after an earlier one.
    pub fn note(&mut self, mut pair: Pair, obstacle: Obstacle, now: Time) {
        pair.sort_unstable();
        let (from, seen, until) = (now, now, now + REPAIR);
        let periods = self.periods.entry((pair, obstacle)).or_default();
        match periods.last_mut() {
            Some(last) if last.until >= now => last.seen = now,
            _ => periods.push(Period { from, seen, until }),
        }
        let all = (pair, Obstacle::Delay)..=(pair, Obstacle::Split);
        for last in self.periods.range_mut(all).filter_map(|it| it.1.last_mut()) {
            if last.until >= now && (obstacle > Obstacle::Delay || until <= last.seen + SLOW_REPAIR)
            {
                last.until = until;
            }
        }
    }

    /// What stood between any two of these nodes at some time of this period.
    pub fn between(&self, nodes: &[ProcessId], from: Time, until: Time) -> Obstacles {
        let hosts: BTreeSet<HostId> = nodes.iter().map(|id| self.hosts[id]).collect();
        self.find(|pair| pair.iter().all(|it| hosts.contains(it)), from, until)
    }

    /// What stood between this node and any other at some time of this period.
    pub fn around(&self, node: ProcessId, from: Time, until: Time) -> Obstacles {
        self.find(|pair| pair.contains(&self.hosts[&node]), from, until)
    }

    fn find(&self, is_concerned: impl Fn(&Pair) -> bool, from: Time, until: Time) -> Obstacles {
        let found = self.periods.iter().filter(|((pair, _), periods)| {
            is_concerned(pair)
                && periods
                    .iter()
                    .any(|it| it.from <= until && it.until >= from)
        });
        Obstacles(found.map(|((_, obstacle), _)| *obstacle).collect())
    }

    /// Notes that the clock of a process jumps ahead.
    pub fn note_jump(&mut self, process: ProcessId, by: Time, now: Time) {
        self.jumps.push((process, now, by));
    }

    /// How far the clocks of these nodes have jumped since this time, in all.
    pub fn jumped(&self, nodes: &[ProcessId], since: Time) -> Time {
        let jumps = self.jumps.iter();
        let jumps = jumps.filter(|(id, at, _)| *at >= since && nodes.contains(id));
        jumps.map(|(.., by)| *by).sum()
    }

    /// Whether jumps of their clocks may have let these nodes forget an id within this period.
    pub(super) fn has_id_expired(&self, nodes: &[ProcessId], from: Time, until: Time) -> bool {
        let jumped = self.jumped(nodes, from) - self.jumped(nodes, until + Time::from_nanos(1));
        jumped > Time::ZERO && until + jumped >= from + ID_MEMORY
    }

    /// Notes the ring that a process uses from now on.
    pub fn note_ring(&mut self, process: ProcessId, ring: &Arc<Ring>, now: Time) {
        let rings = self.rings.entry(process).or_default();
        if rings.last().is_none_or(|it| !Arc::ptr_eq(&it.1, ring)) {
            rings.push((now, Arc::clone(ring)));
        }
    }

    /// The nodes that a process has taken for the owner of a partition since this time.
    pub(super) fn owners(
        &self,
        process: ProcessId,
        partition: Partition,
        since: Time,
    ) -> impl Iterator<Item = Instance> {
        let rings = self.rings.get(&process).map_or(&[][..], Vec::as_slice);
        let first = rings.partition_point(|it| it.0 < since).saturating_sub(1);
        rings[first..]
            .iter()
            .filter_map(move |it| it.1.owner(partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three nodes, of which the first sees the second like this during ten seconds.
    fn after(change: impl Fn(&mut Sight)) -> Contacts {
        let mut contacts = Contacts::default();
        let mut sights = Sight::of_healthy(&[1, 2, 3]);
        sights
            .iter()
            .for_each(|(id, it)| contacts.began(*id, it.host));
        sights.entry(ProcessId(1)).and_modify(change);
        (0..=10).for_each(|it| contacts.observe(&sights, Time::from_secs(it)));
        contacts
    }

    fn are_apart(contacts: &Contacts, ids: [u32; 2], second: u64) -> bool {
        let at = Time::from_secs(second);
        contacts.between(&ids.map(ProcessId), at, at).were_apart()
    }

    #[test]
    fn a_cut_separates_only_its_two_nodes_until_they_could_merge() {
        let contacts = after(|it| it.cut_from.push(ProcessId(2)));
        assert!(are_apart(&contacts, [2, 1], 12));
        assert!(!are_apart(&contacts, [1, 2], 14));
        assert!(!are_apart(&contacts, [1, 3], 5));
    }

    #[test]
    fn a_failing_link_separates_only_if_it_stays_down() {
        let contacts = after(|it| it.peers.extend([(ProcessId(2), Reach::Fails)]));
        assert!(!are_apart(&contacts, [1, 2], 0));
        assert!(are_apart(&contacts, [1, 2], 2));
    }

    #[test]
    fn neither_a_slow_path_nor_a_pause_separates() {
        let slow = after(|it| it.peers.extend([(ProcessId(2), Reach::Slow)]));
        assert!(!are_apart(&slow, [1, 2], 5));
        assert!(!are_apart(&after(|it| it.is_paused = true), [1, 2], 5));
    }
}
