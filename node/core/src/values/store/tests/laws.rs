//! Property tests for merging copies of last values: the result must not depend on the order of
//! merges, even if several owners have stored the same message.

use super::*;
use crate::mesh::mix;
use crate::wire::Stamp;

/// Returns a seeded generator. Each call yields a random number below its argument.
fn dice(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut count = seed << 32;
    move |below| {
        count += 1;
        mix(count) % below
    }
}

/// A new store that has merged the copies of `others` during a network partition.
fn meeting<'a>(keep: u32, others: impl IntoIterator<Item = &'a Store>) -> Store {
    let mut values = apart(keep);
    for other in others {
        values.merge(partition(), export(other), NOW);
    }
    values
}

/// The faults to inject into a randomly generated sequence of writes.
#[derive(Clone, Copy)]
struct Faults {
    /// Publishers resend earlier messages with the same idempotency key, through any node.
    resends: bool,
    /// An owner may raise a message's stamp above the stamps of messages that are published later.
    raises: bool,
    /// At random moments, a node evicts all its values.
    evictions: bool,
}

/// Simulates `messages` random writes and deletions of one topic at three nodes, and returns their
/// stores. A write can reach several nodes, and the nodes merge their copies at random moments.
fn history(keep: u32, messages: u64, faults: Faults, seed: u64) -> [Store; 3] {
    let (mut nodes, mut random) = ([(); 3].map(|()| apart(keep)), dice(seed));
    for step in 1..=messages {
        let is_resend = faults.resends && random(3) == 0;
        let key = if is_resend { 1 + random(step) } else { step };
        let value = key
            .to_string()
            .repeat(usize::from(!mix(seed + key).is_multiple_of(5)));
        let key = Some(key).filter(|it| faults.resends || it.is_multiple_of(2));
        let record = record((1 + random(3), step), key, TOPICS[0], &value);
        for _ in 0..=random(2) {
            let raise = 10_000 * random(4) * u64::from(faults.raises);
            nodes[random(3) as usize].store(
                &record,
                Stamp::new(10_000 * step + raise + 20 * step),
                NOW,
            );
        }
        let [to, from] = [random(3), random(3)].map(|it| it as usize);
        if random(5) == 0 {
            nodes[to] = meeting(keep, [&nodes[to], &nodes[from]]);
        } else if faults.evictions && random(10) == 0 {
            nodes[to].limit = Some(0);
            nodes[to].raised_limit = 0;
            nodes[to].enforce_limits(0, NOW);
            nodes[to].limit = Some(1 << 20);
        }
    }
    nodes
}

/// A copy without its fingerprints. Those that a merge has to make up depend on the order of the
/// merges, and the owner's fingerprint then wins.
fn contents(values: &Store) -> Contents {
    let mut copy = export(values);
    for topic in &mut copy.topics {
        topic.fingerprint = Default::default();
    }
    copy
}

/// Each run has only 17 writes. A topic retains its value and 16 overwritten messages, so no
/// message is dropped before the merges.
#[test]
fn the_merge_is_commutative_associative_and_idempotent() {
    for seed in 0..1000 {
        let (keep, resends) = (1 + seed as u32 % 3, seed % 2 == 0);
        let faults = Faults {
            resends,
            raises: !resends,
            evictions: false,
        };
        let [a, b, c] = &history(keep, 17, faults, seed);
        let merge = |one: &Store, other: &Store| meeting(keep, [one, other]);
        let (ab, bc) = (merge(a, b), merge(b, c));
        assert_eq!(contents(&ab), contents(&merge(b, a)), "seed {seed}");
        assert_eq!(
            contents(&merge(&ab, c)),
            contents(&merge(a, &bc)),
            "seed {seed}"
        );
        assert_eq!(export(&merge(&ab, &ab)), export(&ab), "seed {seed}");
        assert!(
            !merge(a, b).merge(partition(), export(b), NOW),
            "seed {seed}"
        );
    }
}

/// An owner gets the same copy twice if a link breaks. A new fingerprint would be a false gap.
#[test]
fn a_repeated_merge_keeps_the_fingerprint() {
    let fingerprint = |it: &Store| it.topic(TOPICS[0].as_bytes()).map(|it| it.fingerprint);
    for seed in 0..1000 {
        let faults = Faults {
            resends: true,
            raises: true,
            evictions: true,
        };
        let [mut owner, other, _] = history(1 + seed as u32 % 3, 2 + seed % 40, faults, seed);
        owner.merge(partition(), export(&other), NOW);
        let first = fingerprint(&owner);
        owner.merge(partition(), export(&other), NOW);
        assert_eq!(fingerprint(&owner), first, "seed {seed}");
    }
}

#[test]
fn copies_converge_whatever_they_have_cut() {
    let faults = Faults {
        resends: true,
        raises: true,
        evictions: true,
    };
    for seed in 0..500 {
        let keep = 1 + seed as u32 % 3;
        let mut nodes = history(keep, 60, faults, seed);
        if seed % 2 == 0 {
            nodes
                .iter_mut()
                .for_each(|it| expire_history(it, NOW + DAY));
        }
        // Exchange the copies as a mesh would: the owner merges each node's copy, and that node
        // merges the result.
        let [mut owner, mut one, mut other] = nodes;
        for _ in 0..2 {
            for node in [&mut one, &mut other] {
                owner.merge(partition(), export(node), NOW);
                node.merge(partition(), export(&owner), NOW);
            }
        }
        let values = [owner, one, other].map(|mut it| read(&mut it));
        assert!(
            values.iter().all(|it| *it == values[0]),
            "seed {seed}: {values:?}"
        );
    }
}

/// Three nodes are cut off from each other, and merge at random moments. Publishers resend messages
/// at any time, and each attempt can be stored at several nodes.
#[test]
fn attempts_with_one_key_are_one_value_with_the_lowest_stamp_in_any_order_of_merges() {
    let value = |key: u64| (!key.is_multiple_of(4)).then(|| key.to_string());
    for seed in 0..1000 {
        let (mut random, mut newest) = (dice(seed), 0);
        let mut nodes = [(); 3].map(|()| apart(1));
        for step in 1..=4 + random(12) {
            let is_new = newest == 0 || random(3) == 0;
            newest += u64::from(is_new);
            let key = if is_new { newest } else { 1 + random(newest) };
            let text = value(key).unwrap_or_default();
            let attempt = record((1 + random(3), step), Some(key), TOPICS[0], &text);
            for _ in 0..=random(2) {
                nodes[random(3) as usize].store(&attempt, Stamp::new(1_000_003 * step), NOW);
            }
            if random(4) == 0 {
                let [to, from] = [random(3), random(3)].map(|it| it as usize);
                nodes[to] = meeting(1, [&nodes[to], &nodes[from]]);
            }
        }
        let [a, b, c] = &nodes;
        let orders = [
            meeting(1, [a, b, c]),
            meeting(1, [c, b, a, b, c]),
            meeting(1, [b, &meeting(1, [c, a])]),
        ];
        for mut all in orders {
            assert_eq!(read(&mut all).pop(), value(newest), "seed {seed}");
        }
    }
}

/// A resend can arrive after newer values, on either side of a network partition. After the merge,
/// the topic must have its last three messages, except those that were deleted.
#[test]
fn late_attempts_leave_no_gap_in_a_history() {
    for seed in 0..1000 {
        let (mut random, mut sent) = (dice(seed), Vec::new());
        let mut nodes = [(); 2].map(|()| apart(3));
        for step in 1..=4 + random(10) {
            let count = sent.len() as u64;
            let key = random(2 * count + 1).min(count);
            if key == count {
                sent.push(step.to_string().repeat(usize::from(random(8) > 0)));
            }
            let (id, value) = ((1 + random(3), step), &sent[key as usize]);
            let attempt = record(id, Some(key), TOPICS[0], value);
            nodes[random(2) as usize].store(&attempt, Stamp::new(1_000_003 * step), NOW);
            if random(6) == 0 {
                let to = random(2) as usize;
                nodes[to] = meeting(3, [&nodes[to], &nodes[1 - to]]);
            }
        }
        let last = &sent[sent.len().saturating_sub(3)..];
        let expected = last.rsplit(String::is_empty).next().unwrap_or_default();
        let [a, b] = &nodes;
        for mut all in [meeting(3, [a, b]), meeting(3, [b, a, b])] {
            assert_eq!(read(&mut all), expected, "seed {seed}");
            assert!(!all.merge(partition(), export(&all), NOW), "seed {seed}");
        }
    }
}
