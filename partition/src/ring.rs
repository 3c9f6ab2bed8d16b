//! The hash ring: the order of members for each partition.
//!
//! Every member has [`POINTS`] points for each unit of weight. A partition's candidates are the
//! members in the order in which a walk from its position meets them. So when a member leaves, the
//! order of all others stays the same, and the second candidate takes over. (Separate look-ups with
//! several salts would not have this property: one that had found the departed member would find
//! another one than the next candidate.)

use crate::hash;
use hashring::HashRing;
use std::hash::{BuildHasher, Hash, Hasher};

/// Id of a member.
pub type MemberId = [u8; 16];

/// A member that can own partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Its id, unique among the members.
    pub id: MemberId,
    /// Its share relative to others, 1 to 16. Other values are changed to the nearest of these.
    pub weight: u8,
}

/// How many points a member has for each unit of its weight. With more, the shares are more equal,
/// but sorting takes longer; the limit for shares removes the remaining differences. Every
/// partition that is passed on because of this limit may move with the next change. With 128
/// points, one join in fifty among 32 members moved more than 1.2 × the minimum. With 256, none of
/// 400 moved more than 1.16 ×.
const POINTS: usize = 256;

/// The highest weight. This limits the ring to 4096 points for each member.
const MAX_WEIGHT: u8 = 16;

impl Member {
    /// The weight within its bounds.
    pub(crate) fn share(&self) -> usize {
        usize::from(self.weight.clamp(1, MAX_WEIGHT))
    }
}

/// The ring of a list of members, which are identified by their index in that list.
pub(crate) struct Ring {
    ring: HashRing<Point, PointIsItsHash>,
    members: usize,
}

/// The candidates of one partition, found one by one.
pub(crate) struct Walk {
    position: u64,
    visited: Vec<u16>,
}

/// A point of a member on the ring.
struct Point {
    at: u64,
    member: u16,
}

impl Ring {
    /// The ring of members that are sorted by id, without duplicates.
    pub(crate) fn new(members: &[Member]) -> Self {
        let mut points = Vec::new();
        for (index, member) in (0..).zip(members) {
            let positions = hash::points_of_member(&member.id, POINTS * member.share());
            points.extend(positions.map(|at| Point { at, member: index }));
        }
        // If two points are equal, the member with the smaller id gets it.
        points.sort_unstable_by_key(|point| (point.at, point.member));
        points.dedup_by_key(|point| point.at);
        let mut ring = HashRing::with_hasher(PointIsItsHash);
        ring.batch_add(points);
        Self {
            ring,
            members: members.len(),
        }
    }
}

impl Walk {
    /// Starts a walk at this position.
    pub(crate) fn from(position: u64) -> Self {
        Self {
            position,
            visited: Vec::new(),
        }
    }

    /// The next member that the walk has not met yet, until it has met all of them.
    pub(crate) fn next(&mut self, ring: &Ring) -> Option<u16> {
        let mut points_left = ring.ring.len();
        while self.visited.len() < ring.members && points_left > 0 {
            let point = ring.ring.get(&Position(self.position))?;
            self.position = point.at.wrapping_add(1);
            points_left -= 1;
            if !self.visited.contains(&point.member) {
                self.visited.push(point.member);
                return Some(point.member);
            }
        }
        None
    }

    /// The members met so far, in order.
    pub(crate) fn visited(&self) -> &[u16] {
        &self.visited
    }
}

/// A position on the ring, to search from.
struct Position(u64);

impl Hash for Point {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.at);
    }
}

impl Hash for Position {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0);
    }
}

/// Points are hashes already: hashing them again would cost time and hide them from the walk.
struct PointIsItsHash;

impl BuildHasher for PointIsItsHash {
    type Hasher = Identity;

    fn build_hasher(&self) -> Identity {
        Identity(0)
    }
}

struct Identity(u64);

impl Hasher for Identity {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = value;
    }

    fn write(&mut self, bytes: &[u8]) {
        // Only write_u64 is used above; this keeps the trait's promise for anything else.
        for &byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(byte);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: u8) -> Vec<Member> {
        (0..count)
            .map(|byte| Member {
                id: [byte; 16],
                weight: 1,
            })
            .collect()
    }

    fn order(ring: &Ring, position: u64) -> Vec<u16> {
        let mut walk = Walk::from(position);
        std::iter::from_fn(|| walk.next(ring)).collect()
    }

    #[test]
    fn a_walk_meets_every_member_once() {
        let ring = Ring::new(&members(20));
        for position in [0, 1 << 40, u64::MAX] {
            let mut visited = order(&ring, position);
            visited.sort_unstable();
            assert_eq!(visited, (0..20).collect::<Vec<_>>());
        }
    }

    #[test]
    fn removing_a_member_preserves_the_order_of_the_others() {
        let all = members(20);
        let (before, after) = (Ring::new(&all), Ring::new(&all[..19]));
        for partition in 0..200 {
            let position = hash::of_partition(partition);
            let mut expected = order(&before, position);
            expected.retain(|&member| member != 19);
            assert_eq!(order(&after, position), expected);
        }
    }

    #[test]
    fn a_walk_on_an_empty_ring_finds_no_member() {
        assert_eq!(order(&Ring::new(&[]), 7), []);
    }
}
