//! What the faults permit: which deaths overlap, and when a node is alone.
//!
//! This follows from the network and the processes, and not from what the nodes say about their
//! replicas. Otherwise, a node that fails to replicate would excuse itself.

use std::collections::{BTreeMap, BTreeSet};

use crate::sim::Time;
use crate::sim::data::Phase;
use crate::sim::network::HostId;
use crate::sim::process::ProcessId;

/// Nodes that reach each other and agree on the members have merged and replicated everything
/// within this time.
pub(super) const REPAIR: Time = Time::from_secs(3);

/// A node that reaches nobody for this long knows that it is isolated.
const ISOLATION: Time = Time::from_secs(3);

/// The state of the way to a member that a node considers alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Both processes run, and both links work.
    Works,
    /// The same, but the path is slow, lossy or relayed, or a process or its disk is slow.
    Slow,
    /// The path is cut, a process is paused, or a link is down or silent.
    Fails,
    /// The member has ended.
    Ended,
}

/// The situation of a process at one moment.
#[derive(Clone, Debug)]
pub struct Sight {
    /// The state of its node.
    pub phase: Phase,
    /// Its host.
    pub host: HostId,
    /// Its zone.
    pub zone: u16,
    /// Whether it is in the ring. If not, it has replicas only as a last resort.
    pub is_owner: bool,
    /// The hash of its ring.
    pub view: u64,
    /// Whether it is paused.
    pub is_paused: bool,
    /// Whether it has announced that it has left.
    pub has_left: bool,
    /// The processes to which its path is cut, in either direction, and not relayed.
    pub cut_from: Vec<ProcessId>,
    /// The members that it considers alive.
    pub peers: BTreeMap<ProcessId, Reach>,
}

/// What becomes of the copies of a process that ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Other nodes must have them.
    HandedOff,
    /// It crashes, reports what is left, or leaves them on its disk.
    Abrupt,
    /// No node stays, and it has no disk, but it reports no values as left.
    Silent,
}

/// Why a process that ends may have had the last copy of something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exposure {
    /// The process.
    pub(super) process: ProcessId,
    pub(super) exit: Exit,
    /// Since when it was alone, if it has not merged since.
    pub(super) alone_since: Option<Time>,
    /// Processes that had ended before, and whose copies it could not replace yet.
    pub(super) after: Vec<ProcessId>,
}

impl Exposure {
    pub(super) fn processes(&self) -> impl Iterator<Item = ProcessId> {
        self.after.iter().copied().chain([self.process])
    }

    /// Whether two of these processes have died at about the same time.
    pub(super) fn overlaps(&self, has_copy: impl Fn(ProcessId) -> bool) -> bool {
        has_copy(self.process) && self.after.iter().copied().any(has_copy)
    }
}

/// The end of another process.
#[derive(Clone, Copy, Debug)]
struct Gap {
    process: ProcessId,
    is_abrupt: bool,
    /// When it ended with its whole zone, if its replicas could be in another one.
    with_zone: Option<Time>,
}

#[derive(Debug, Default)]
struct Node {
    is_ready: bool,
    is_leaving: bool,
    view: u64,
    /// Since when it reaches all members that it considers alive, and they have its view.
    steady_since: Option<Time>,
    /// Since when this holds for these members, too.
    settled_since: Option<Time>,
    alone_since: Option<Time>,
    /// The last time at which it reached a member.
    reached_at: Time,
    /// The beginning of its last isolation or long pause.
    isolated_at: Option<Time>,
    /// Whether its replicas can be in another zone.
    is_spread: bool,
    /// Ends that it could not repair yet.
    gaps: Vec<Gap>,
    /// Since when the way to each member works, and the last look at which it did.
    ways: BTreeMap<ProcessId, (Time, u64)>,
}

/// The history of the mesh's health.
#[derive(Debug, Default)]
pub struct Health {
    nodes: BTreeMap<ProcessId, Node>,
    /// When each process ended that may have had the last copy of something in memory.
    exposed: BTreeMap<ProcessId, Time>,
    /// When it turned out that no disk has these copies either.
    lost: BTreeMap<ProcessId, Time>,
    /// Whether the processes that end now are those of one zone.
    pub loses_zone: bool,
    /// Each process with those whose firewalls have refused it since their links last worked. To
    /// this process, they look as if they had crashed.
    pub refusals: BTreeSet<(ProcessId, ProcessId)>,
    looks: u64,
    now: Time,
}

impl Health {
    /// The time of the last look.
    pub fn observed_at(&self) -> Time {
        self.now
    }

    /// Takes a look at all processes. Returns those that are alone from now on.
    pub fn observe(&mut self, sights: &BTreeMap<ProcessId, Sight>, now: Time) -> Vec<ProcessId> {
        (self.now, self.looks) = (now, self.looks + 1);
        for id in sights.keys() {
            self.follow_ways(*id, sights);
        }
        let ids = sights.keys().copied();
        ids.filter(|id| self.follow_copies(*id, sights)).collect()
    }

    fn follow_ways(&mut self, id: ProcessId, sights: &BTreeMap<ProcessId, Sight>) {
        let (sight, now) = (&sights[&id], self.now);
        let node = self.nodes.entry(id).or_default();
        node.is_ready = sight.phase == Phase::Ready;
        node.is_leaving = sight.phase == Phase::Leaving;
        let mut is_steady = !sight.is_paused;
        for (other, reach) in &sight.peers {
            is_steady &= *reach == Reach::Works && sights[other].view == sight.view;
            if matches!(reach, Reach::Works | Reach::Slow) {
                // A new member has no fault to recover from.
                let way = node.ways.entry(*other).or_insert((Time::ZERO, self.looks));
                let has_failed = way.1 + 1 < self.looks;
                *way = (if has_failed { now } else { way.0 }, self.looks);
            }
        }
        if sight.peers.values().any(|it| *it == Reach::Works) {
            node.reached_at = now;
        } else if node.reached_at + ISOLATION <= now {
            node.isolated_at = Some(node.reached_at);
        }
        let is_same = std::mem::replace(&mut node.view, sight.view) == sight.view;
        let since = node.steady_since.filter(|_| is_same).unwrap_or(now);
        node.steady_since = is_steady.then_some(since);
    }

    /// Notes where a node can have replicas. Returns whether it is alone from now on.
    fn follow_copies(&mut self, id: ProcessId, sights: &BTreeMap<ProcessId, Sight>) -> bool {
        let (sight, now) = (&sights[&id], self.now);
        let mut all = sight.peers.keys().chain([&id]);
        let settled_since = all.try_fold(Time::ZERO, |since, it| {
            Some(since.max(self.nodes.get(it)?.steady_since?))
        });
        let node = self.nodes.entry(id).or_default();
        node.settled_since = settled_since;
        let ways = node.ways.iter();
        let usable = ways.filter(|(_, way)| way.1 == self.looks && way.0 + REPAIR <= now);
        let usable = usable.map(|(other, _)| &sights[other]);
        let staying = usable.filter(|it| it.phase == Phase::Ready);
        let staying = Vec::from_iter(staying);
        let has_other_zone = staying
            .iter()
            .any(|it| it.is_owner && it.zone != sight.zone);
        node.is_spread &= has_other_zone;
        if staying.is_empty() {
            let begins = node.alone_since.is_none() && sight.phase != Phase::Joining;
            node.alone_since = node.alone_since.or(begins.then_some(now));
            return begins;
        }
        if settled_since.is_some_and(|at| at + REPAIR <= now) {
            node.gaps.clear();
            (node.alone_since, node.is_spread) = (None, has_other_zone);
        }
        false
    }

    /// The nodes that were ready at the last look.
    pub(super) fn ready(&self) -> impl Iterator<Item = ProcessId> {
        self.nodes
            .iter()
            .filter(|(_, it)| it.is_ready)
            .map(|(id, _)| *id)
    }

    /// Notes a fault that delays repairs, but may be over at the next look, such as a reset.
    pub fn interrupt(&mut self) {
        for node in self.nodes.values_mut() {
            (node.steady_since, node.settled_since) = (None, None);
        }
    }

    /// Notes the end of a process. Returns why it may have had the last copy of something.
    pub(super) fn ended(&mut self, process: ProcessId, exit: Exit, now: Time) -> Option<Exposure> {
        let node = self.nodes.remove(&process)?;
        let is_abrupt = exit != Exit::HandedOff;
        let with_zone = Some(now).filter(|_| self.loses_zone && node.is_spread);
        for other in self.nodes.values_mut() {
            other.gaps.push(Gap {
                process,
                is_abrupt,
                with_zone,
            });
        }
        // A drain leaves two copies, unless only one node stays. A zone is lost in one death.
        let gaps = node.gaps.iter();
        let gaps = gaps.filter(|gap| gap.is_abrupt || node.alone_since.is_some());
        let gaps = gaps.filter(|gap| with_zone.is_none() || gap.with_zone != with_zone);
        let leaving = self.nodes.iter();
        let leaving = leaving.filter(|(_, it)| it.is_leaving && node.alone_since.is_some());
        let ended = gaps.map(|gap| gap.process);
        let after: Vec<ProcessId> = ended.chain(leaving.map(|(id, _)| *id)).collect();
        if !is_abrupt || after.is_empty() && node.alone_since.is_none() {
            return None;
        }
        self.interrupt();
        let exposure = Exposure {
            process,
            exit,
            alone_since: node.alone_since,
            after,
        };
        self.exposed
            .extend(exposure.processes().map(|it| (it, now)));
        Some(exposure)
    }

    /// Notes that no disk has survived these ends.
    pub(super) fn note_lost(&mut self, exposure: &Exposure, now: Time) {
        self.lost.extend(exposure.processes().map(|it| (it, now)));
    }

    /// Whether a node was isolated or paused for long, after this time.
    pub(super) fn was_isolated_since(&self, process: ProcessId, then: Time) -> bool {
        let at = self.nodes.get(&process).and_then(|it| it.isolated_at);
        at.is_some_and(|at| at >= then)
    }

    /// Whether one of these nodes may have ended with the last copy in memory, since this time.
    pub(super) fn was_exposed(&self, nodes: &[ProcessId], since: Time) -> bool {
        nodes.iter().any(|it| self.exposed.get(it) >= Some(&since))
    }

    /// Whether a node could not replace the copies of one of these that has died.
    pub(super) fn lacks_repair(&self, process: ProcessId, nodes: &[ProcessId]) -> bool {
        let mut gaps = self.nodes.get(&process).into_iter().flat_map(|it| &it.gaps);
        gaps.any(|it| it.is_abrupt && nodes.contains(&it.process))
    }

    /// Whether no disk has survived such an end.
    pub(super) fn was_lost(&self, nodes: &[ProcessId], since: Time) -> bool {
        nodes.iter().any(|it| self.lost.get(it) >= Some(&since))
    }

    /// Whether other nodes have replicas of everything that a node had when it became ready.
    pub(super) fn has_replicated(&self, process: ProcessId) -> bool {
        let node = self.nodes.get(&process);
        node.is_some_and(|it| it.is_ready && it.alone_since.is_none())
            && self.is_settled_since(process, self.now.saturating_sub(REPAIR))
    }

    /// Whether a node and the members that it considers alive have been in touch since this time.
    pub(super) fn is_settled_since(&self, process: ProcessId, then: Time) -> bool {
        let since = self.nodes.get(&process).and_then(|it| it.settled_since);
        since.is_some_and(|since| since <= then)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Sight {
        /// Processes that reach each other. Even and odd ones are two zones.
        pub(crate) fn of_healthy(ids: &[u32]) -> BTreeMap<ProcessId, Self> {
            let sight = |id: &u32| {
                let others = ids.iter().filter(|it| *it != id);
                let sight = Sight {
                    host: HostId(*id as u16),
                    phase: Phase::Ready,
                    zone: *id as u16 % 2,
                    view: ids.len() as u64,
                    is_owner: true,
                    is_paused: false,
                    has_left: false,
                    cut_from: Vec::new(),
                    peers: others.map(|it| (ProcessId(*it), Reach::Works)).collect(),
                };
                (ProcessId(*id), sight)
            };
            ids.iter().map(sight).collect()
        }
    }

    /// Lets these processes reach each other for some seconds.
    fn run(health: &mut Health, ids: &[u32], seconds: u64) {
        for _ in 0..seconds {
            let now = health.now + Time::from_secs(1);
            health.observe(&Sight::of_healthy(ids), now);
        }
    }

    fn mesh() -> Health {
        let mut health = Health {
            now: Time::from_secs(1000),
            ..Health::default()
        };
        run(&mut health, &[1, 2, 3, 4], 5);
        health
    }

    fn kill(health: &mut Health, id: u32) -> Option<Exposure> {
        health.ended(ProcessId(id), Exit::Abrupt, health.now)
    }

    #[test]
    fn deaths_overlap_only_until_the_others_could_repair_the_first() {
        for (seconds, after) in [(2, Some(vec![ProcessId(1)])), (5, None)] {
            let mut health = mesh();
            assert_eq!(kill(&mut health, 1), None);
            run(&mut health, &[2, 3, 4], seconds);
            assert_eq!(kill(&mut health, 2).map(|it| it.after), after);
        }
    }

    #[test]
    fn a_drain_is_no_death() {
        let mut health = mesh();
        assert_eq!(
            health.ended(ProcessId(1), Exit::HandedOff, health.now),
            None
        );
        assert_eq!(kill(&mut health, 2), None);
        assert_eq!(
            health.ended(ProcessId(3), Exit::HandedOff, health.now),
            None
        );
    }

    #[test]
    fn the_loss_of_a_zone_is_one_death() {
        let mut health = mesh();
        health.loses_zone = true;
        assert_eq!([kill(&mut health, 1), kill(&mut health, 3)], [None, None]);
    }

    #[test]
    fn a_node_is_alone_until_it_could_merge() {
        for (seconds, is_alone) in [(2, true), (5, false)] {
            let mut health = mesh();
            run(&mut health, &[1], 5);
            run(&mut health, &[1, 2, 3, 4], seconds);
            let since = kill(&mut health, 1).and_then(|it| it.alone_since);
            assert_eq!(since.is_some(), is_alone);
        }
    }
}
