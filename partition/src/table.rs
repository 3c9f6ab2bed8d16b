//! The table: owner and successors of every partition.
//!
//! Partitions ask their candidates in order. A member accepts at most 1.10 × its fair share. If
//! more partitions ask, it keeps those that have asked fewer members before, and among equals the
//! lower numbers. The others ask their next candidate. This is deferred acceptance, whose result
//! does not depend on the order in which partitions ask.
//!
//! A table costs 100 KB and one walk of the ring: about 5 ms for 3 members and 10 ms for 128 in a
//! release build. Reading it is one index.

use crate::hash;
use crate::ring::{Member, MemberId, Ring, Walk};
use crate::topic::{PARTITIONS, Partition};
use std::collections::BinaryHeap;
use std::ops::Deref;

/// The maximum number of members in a table: one for each partition, because more could not own
/// any. If there are more, those with the lowest ids are used.
pub const MAX_MEMBERS: usize = PARTITIONS as usize;

/// How many owners and successors are stored for each partition.
const OWNERS: usize = 3;

/// Marks an empty slot in a row.
const NO_MEMBER: u16 = u16::MAX;

/// The owner and the successors of each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// Sorted by id.
    members: Vec<MemberId>,
    /// Indices into `members`, one row for each partition; empty without members.
    rows: Vec<[u16; OWNERS]>,
    /// Partitions owned, by index of the member.
    loads: Vec<u32>,
}

/// The owner of a partition, then its successors, nearest first: at most three, all different.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owners {
    ids: [MemberId; OWNERS],
    count: usize,
}

impl Table {
    /// A table without members.
    pub fn empty() -> Self {
        Self {
            members: Vec::new(),
            rows: Vec::new(),
            loads: Vec::new(),
        }
    }

    /// Computes the table of these members, in any order. If a member is listed twice, the higher
    /// weight counts.
    pub fn new(members: &[Member]) -> Self {
        let members = canonical(members);
        if members.is_empty() {
            return Self::empty();
        }

        let ring = Ring::new(&members);
        let mut walks: Vec<Walk> = Partition::all()
            .map(|it| Walk::from(hash::of_partition(it.get())))
            .collect();
        let accepted = assign(&ring, &limits(&members), &mut walks);
        let loads = accepted
            .iter()
            .map(|accepted| accepted.len() as u32)
            .collect();
        let mut rows = vec![[NO_MEMBER; OWNERS]; walks.len()];
        for (owner, accepted) in (0..).zip(&accepted) {
            for proposal in accepted.iter() {
                let index = usize::from(proposal.partition);
                rows[index] = row(owner, &mut walks[index], &ring);
            }
        }

        Self {
            members: members.iter().map(|member| member.id).collect(),
            rows,
            loads,
        }
    }

    /// The owner of a partition. None only if there are no members.
    pub fn owner(&self, partition: Partition) -> Option<MemberId> {
        let [owner, ..] = *self.rows.get(partition.index())?;
        self.members.get(usize::from(owner)).copied()
    }

    /// The owner of a partition and its successors, which take over if the owner leaves.
    pub fn owners(&self, partition: Partition) -> Owners {
        let mut owners = Owners {
            ids: [[0; 16]; OWNERS],
            count: 0,
        };
        for index in self.owner_indices(partition) {
            owners.ids[owners.count] = self.members[index];
            owners.count += 1;
        }
        owners
    }

    /// The owner of a partition and its successors, as indices into [`Table::members`].
    pub fn owner_indices(&self, partition: Partition) -> impl Iterator<Item = usize> {
        self.rows
            .get(partition.index())
            .into_iter()
            .flatten()
            .filter(|&&index| index != NO_MEMBER)
            .map(|&index| usize::from(index))
    }

    /// How many partitions a member owns; 0 if it is not a member.
    pub fn partitions_of(&self, id: MemberId) -> u32 {
        self.index_of(id).map_or(0, |index| self.loads[index])
    }

    /// The members, sorted by id.
    pub fn members(&self) -> &[MemberId] {
        &self.members
    }

    /// Whether it has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The index of a member.
    pub(crate) fn index_of(&self, id: MemberId) -> Option<usize> {
        self.members.binary_search(&id).ok()
    }
}

impl Deref for Owners {
    type Target = [MemberId];

    fn deref(&self) -> &[MemberId] {
        &self.ids[..self.count]
    }
}

/// The members in the order in which a partition asks them to own it. This computes the ring again,
/// which takes some milliseconds.
pub fn candidates(members: &[Member], partition: Partition) -> Vec<MemberId> {
    let members = canonical(members);
    let ring = Ring::new(&members);
    let mut walk = Walk::from(hash::of_partition(partition.get()));
    let order = std::iter::from_fn(|| walk.next(&ring));
    order.map(|index| members[usize::from(index)].id).collect()
}

/// A partition that has asked a member. Lower values are preferred, so a heap has the one to reject
/// on top.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Proposal {
    /// How many candidates the partition has asked before.
    rank: u16,
    partition: u16,
}

/// The members sorted by id, without duplicates, and not more than a table can have.
fn canonical(members: &[Member]) -> Vec<Member> {
    let mut members = members.to_vec();
    members.sort_unstable_by_key(|member| (member.id, std::cmp::Reverse(member.share())));
    members.dedup_by_key(|member| member.id);
    members.truncate(MAX_MEMBERS);
    members
}

/// How many partitions each member may own: 1.10 × its fair share rounded down, but at least its
/// fair share rounded up, so that every partition gets an owner.
fn limits(members: &[Member]) -> Vec<usize> {
    let total: usize = members.iter().map(Member::share).sum();
    let limit = |member: &Member| {
        let parts = usize::from(PARTITIONS) * member.share();
        (parts * 11 / (total * 10)).max(parts.div_ceil(total))
    };
    members.iter().map(limit).collect()
}

/// Finds an owner for every partition. Leaves each walk just behind its owner.
fn assign(ring: &Ring, limits: &[usize], walks: &mut [Walk]) -> Vec<BinaryHeap<Proposal>> {
    let mut accepted: Vec<BinaryHeap<Proposal>> =
        limits.iter().map(|_| BinaryHeap::new()).collect();
    for partition in 0..PARTITIONS {
        let mut unassigned = Some(partition);
        while let Some(partition) = unassigned {
            let walk = &mut walks[usize::from(partition)];
            let rank = walk.visited().len() as u16;
            let candidate = walk
                .next(ring)
                .expect("the limits leave room for every partition");
            let candidate = usize::from(candidate);
            accepted[candidate].push(Proposal { rank, partition });
            let full = accepted[candidate].len() > limits[candidate];
            unassigned = if full {
                accepted[candidate].pop().map(|proposal| proposal.partition)
            } else {
                None
            };
        }
    }
    accepted
}

/// The row of a partition: its owner, then its candidates in order without the owner.
fn row(owner: u16, walk: &mut Walk, ring: &Ring) -> [u16; OWNERS] {
    while walk.visited().len() < OWNERS && walk.next(ring).is_some() {}
    let mut row = [NO_MEMBER; OWNERS];
    row[0] = owner;
    let others = walk.visited().iter().filter(|&&member| member != owner);
    for (slot, &member) in row[1..].iter_mut().zip(others) {
        *slot = member;
    }
    row
}
