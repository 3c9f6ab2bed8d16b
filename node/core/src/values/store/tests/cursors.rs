//! Random histories of one topic, in which a follower must get each message or a gap.

use super::*;
use crate::mesh::mix;
use crate::wire::values::{Start, Version};
use crate::wire::{LogSeq, Term};

const KEEP: u32 = 4;

/// A copy of the partition, with the stamps of all messages that it has ever had.
struct Side {
    values: Store,
    had: BTreeSet<u64>,
    owner: Instance,
}

impl Side {
    fn new(owner: u64) -> Self {
        Self {
            values: keeping(KEEP),
            had: BTreeSet::new(),
            owner: Instance(owner),
        }
    }

    fn merge(&mut self, other: &Self) {
        self.values.merge(partition(), export(&other.values), NOW);
        self.had.extend(&other.had);
    }

    /// The copy at a new owner.
    fn moved(&self, owner: u64) -> Self {
        let mut copy = Self::new(owner);
        copy.merge(self);
        copy
    }

    fn write(&mut self, origin: u64, step: u64) {
        self.values.store(
            &record((origin, step), None, TOPICS[0], "x"),
            Stamp::new(step),
            NOW,
        );
        let version = Version::new(self.owner, Term::ZERO, LogSeq::new(step));
        self.values.note_version(partition(), version);
        self.had.insert(step);
    }

    /// Reads from `start` to the end, and adds the messages to `got`. After a gap, `got` is all
    /// that this copy has had. Returns whether there was a gap.
    fn follow(&mut self, start: &mut Start, got: &mut BTreeSet<u64>) -> bool {
        let (is_gap, stamps) = self.read(start);
        if is_gap {
            assert!(!self.read(start).0, "a second gap");
            got.clone_from(&self.had);
        }
        for stamp in stamps {
            assert!(got.insert(stamp), "a duplicate");
        }
        is_gap
    }

    /// One read, which advances `start`. Returns whether it is a gap, and the messages' stamps.
    fn read(&mut self, start: &mut Start) -> (bool, Vec<u64>) {
        let name = TOPICS[0].as_bytes();
        let unread = self.values.unread(partition(), name, *start, NOW);
        *start = Start::At(unread.cursor);

        let mut stamps = Vec::new();
        for (cursor, entry) in unread.messages {
            stamps.push(entry.stamp.get());
            *start = Start::At(cursor);
        }
        (unread.is_gap, stamps)
    }
}

/// Runs a history with hand-offs and returning disks. With `splits`, the mesh also splits, and
/// origins and the follower change sides at any time.
fn check_history(seed: u64, splits: bool) {
    let (mut sides, mut disks) = (vec![Side::new(0)], Vec::new());
    let (mut start, mut got, mut place) = (Start::Oldest, BTreeSet::new(), 0);
    sides[0].follow(&mut start, &mut got);
    for step in 1..120 {
        let dice = mix(seed << 8 | step);
        let side = (dice >> 32) as usize % sides.len();
        match dice % 100 {
            0..55 => sides[side].write(1 + (dice >> 40) % 4, step),
            55..82 => {
                let at = place % sides.len();
                let is_behind = sides[at].had.difference(&got).count() > KEEP as usize;
                let is_gap = sides[at].follow(&mut start, &mut got);
                assert!(
                    got.is_superset(&sides[at].had),
                    "a silent gap with seed {seed}"
                );
                assert!(
                    splits || is_gap == is_behind,
                    "a false gap with seed {seed}"
                );
            }
            82..86 => disks.push((step, sides[side].moved(step))),
            // Each disk returns before its owner's version is forgotten, unless the mesh splits.
            86..90 => {
                let disk = disks.pop().filter(|it| splits || step < it.0 + 30);
                disk.iter().for_each(|it| sides[side].merge(&it.1));
            }
            90..94 => sides[side] = sides[side].moved(step),
            94..97 if splits && sides.len() == 1 => sides.push(sides[0].moved(step)),
            94..97 if splits => {
                let other = sides.remove(side);
                sides[0].merge(&other);
            }
            _ => place = side,
        }
    }
}

#[test]
fn hand_offs_and_returning_disks_cause_no_false_gap() {
    (0..2000).for_each(|seed| check_history(seed, false));
}

#[test]
fn no_gap_is_silent_when_origins_and_followers_change_sides() {
    (0..10_000).for_each(|seed| check_history(seed, true));
}

#[test]
fn an_old_copy_adds_no_messages_before_an_evicted_one() {
    let mut side = Side::new(0);
    side.write(1, 1);
    let old = side.moved(1);
    side.write(1, 5);
    side.values.forget_topic(TOPICS[0].as_bytes(), NOW);
    side.write(1, 9);
    side.merge(&old);
    let mut got = BTreeSet::new();
    side.follow(&mut Start::Oldest, &mut got);
    assert_eq!(got, [9].into());
}

#[test]
fn a_later_epoch_wins_only_if_it_follows_a_loss() {
    for follows_loss in [false, true] {
        let (mut mesh, mut alone) = (Side::new(0), Side::new(1));
        let (start, got) = (&mut Start::End, &mut BTreeSet::new());
        mesh.values.renew_epoch(partition(), false, NOW);
        mesh.follow(start, got);
        alone
            .values
            .renew_epoch(partition(), follows_loss, NOW + DAY);
        mesh.merge(&alone);
        assert_eq!(mesh.follow(start, got), follows_loss);
    }
}

#[test]
fn the_cursor_of_a_gap_holds_until_a_later_message_is_lost() {
    for (written, expected) in [
        (0, (false, vec![2, 3, 4, 5])),
        (1, (false, vec![3, 4, 5, 6])),
        (4, (false, vec![6, 7, 8, 9])),
        (5, (true, vec![])),
    ] {
        let mut side = Side::new(0);
        let mut start = Start::End;
        side.read(&mut start);
        (1..=5).for_each(|it| side.write(1, it));
        assert_eq!(side.read(&mut start), (true, vec![]));

        (6..6 + written).for_each(|it| side.write(1, it));
        assert_eq!(side.moved(1).read(&mut start), expected);
    }
}

#[test]
fn a_message_is_news_only_for_its_own_topic() {
    let mut values = keeping(KEEP);
    TOPICS
        .iter()
        .for_each(|it| write(&mut values, (1, 1), it, "x", 1));
    assert_eq!(values.news_mut().pop(), None);

    values.news_mut().watch(partition());
    write(&mut values, (1, 2), TOPICS[1], "y", 2);
    let news = Vec::from_iter(std::iter::from_fn(|| values.news_mut().pop()));
    assert_eq!(news, [(partition(), TopicHash::of(TOPICS[1].as_bytes()))]);
}

#[test]
fn a_resend_of_a_message_that_an_absent_node_has_stored_alone_causes_no_gap() {
    for is_owner_alone in [true, false] {
        let mut alone = Side::new(0);
        alone.write(1, 1);
        let mut others = alone.moved(1);
        let [mut behind, mut ahead] = [Start::End; 2];
        alone.read(&mut behind);

        for (side, origin) in [(&mut alone, 2), (&mut others, 3)] {
            let attempt = record((origin, 1), Some(7), TOPICS[0], "x");
            side.values.store(&attempt, Stamp::new(origin), NOW);
            let version = Version::new(side.owner, Term::ZERO, LogSeq::new(origin));
            side.values.note_version(partition(), version);
        }
        alone.read(&mut ahead);
        others.write(3, 4);

        let (mut owner, mut replica) = match is_owner_alone {
            true => (alone, others),
            false => (others, alone),
        };
        owner.merge(&replica);
        let copy = export(&owner.values);
        (replica.values).merge_with(partition(), copy, Precedence::Remote(None), NOW);
        for side in [&mut owner, &mut replica] {
            assert_eq!(side.read(&mut { behind }), (false, vec![2, 4]));
            assert_eq!(side.read(&mut { ahead }), (false, vec![4]));
        }
    }
}
