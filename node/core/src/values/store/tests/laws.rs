//! The laws of the merge, for copies that have got the same ids and keys from different owners.

use super::*;
use crate::mesh::mix;

/// Random numbers below a limit.
fn dice(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut count = seed << 32;
    move |below| {
        count += 1;
        mix(count) % below
    }
}

/// The copies of three nodes at random moments, while they write and merge. Origins send some
/// records again, to any node and at any time. Their clocks differ.
fn history(keep: u32, random: &mut impl FnMut(u64) -> u64) -> Vec<Contents> {
    let mut nodes = [(); 3].map(|()| keeping(keep));
    let (mut numbers, mut copies, mut sent) = ([0; 2], Vec::new(), Vec::new());
    for step in 0..40 {
        let (node, origin) = (random(3) as usize, random(2));
        if random(4) == 0 {
            let copy = export(&nodes[random(3) as usize]);
            nodes[node].merge(partition(), copy.clone(), NOW);
            copies.push(copy);
            continue;
        }
        numbers[origin as usize] += 1;
        let value = &[step.to_string(), String::new()][(random(5) / 4) as usize];
        let id = (origin + 1, numbers[origin as usize]);
        let new = record(id, None, TOPICS[random(3) as usize], value);
        sent.push((new, 1000 + 100 * step + 1050 * origin));
        for at in [sent.len() - 1, random(sent.len() as u64) as usize] {
            nodes[node].store(&sent[at].0, sent[at].1, NOW);
        }
    }
    copies.extend(nodes.iter().map(export));
    copies
}

/// Each entry and each range of a copy on its own.
fn pieces(copy: &Contents) -> Vec<Contents> {
    let mut pieces = Vec::new();
    for topic in &copy.topics {
        for entry in &topic.entries {
            let mut piece = Contents::default();
            piece.topics.push(topic.clone());
            piece.topics[0].entries = vec![entry.clone()];
            pieces.push(piece);
        }
    }
    pieces.extend(copy.finished.iter().map(|range| Contents {
        finished: vec![*range],
        ..Contents::default()
    }));
    pieces
}

#[test]
fn copies_merge_in_any_order_twice_and_in_pieces() {
    for seed in 0..150 {
        let mut random = dice(seed);
        let keep = 1 + seed as u32 % 3;
        let copies = history(keep, &mut random);
        let mut all = merged(keep, copies.clone());
        let expected = export(&all);
        assert!(!expected.topics.is_empty() && !expected.finished.is_empty());
        for copy in &copies {
            assert!(!all.merge(partition(), copy.clone(), NOW), "seed {seed}");
        }
        let reversed = merged(keep, copies.iter().rev().cloned());
        assert_eq!(export(&reversed), expected, "seed {seed}");
        let (left, right) = copies.split_at(copies.len() / 2);
        let halves = [right, left].map(|it| export(&merged(keep, it.to_vec())));
        assert_eq!(export(&merged(keep, halves)), expected, "seed {seed}");
        let mut pieces: Vec<Contents> = copies.iter().flat_map(pieces).collect();
        pieces.sort_by_cached_key(|_| random(u64::MAX));
        assert_eq!(export(&merged(keep, pieces)), expected, "seed {seed}");
    }
}

/// The same for acked values of one topic, which are resent through any origin until their ack.
/// Also returns the values that may be the last: those without an ack when the newest was sent.
fn history_of_resends(random: &mut impl FnMut(u64) -> u64) -> (Vec<Contents>, Vec<u64>) {
    let mut nodes = [(); 3].map(|()| keeping(1));
    let (mut unacked, mut allowed, mut copies) = (Vec::new(), Vec::new(), Vec::new());
    for step in 1..=4 + random(20) {
        if unacked.is_empty() || random(3) == 0 {
            unacked.push(step);
            allowed.clone_from(&unacked);
        }
        let is_new = unacked.last() == Some(&step);
        let at = unacked.len()
            - 1
            - if is_new {
                0
            } else {
                random(unacked.len() as u64) as usize
            };
        let key = unacked[at];
        let attempt = record(
            (1 + random(3), step),
            Some(key),
            TOPICS[0],
            &key.to_string(),
        );
        for _ in 0..=random(2) {
            nodes[random(3) as usize].store(&attempt, 100 * step, NOW);
        }
        if random(3) == 0 {
            unacked.remove(at);
        }
        if random(4) == 0 {
            let copy = export(&nodes[random(3) as usize]);
            nodes[random(3) as usize].merge(partition(), copy.clone(), NOW);
            copies.push(copy);
        }
    }
    copies.extend(nodes.iter().map(export));
    (copies, allowed)
}

/// Which of two concurrent values stays can depend on when a resend is recognized.
#[test]
fn with_repeated_keys_two_nodes_agree_and_no_order_of_merges_brings_an_acked_value_back() {
    for seed in 0..7000 {
        let mut random = dice(seed);
        let (mut copies, allowed) = history_of_resends(&mut random);
        copies.sort_by_cached_key(|_| random(u64::MAX));
        let (left, right) = copies.split_at(copies.len() / 2);
        let [left, right] = [left, right].map(|it| export(&merged(1, it.to_vec())));
        let mut one = merged(1, [left.clone(), right.clone()]);
        assert_eq!(
            read(&mut one),
            read(&mut merged(1, [right, left])),
            "seed {seed}"
        );
        assert!(!one.merge(partition(), export(&one), NOW), "seed {seed}");
        let twice = merged(1, copies.iter().chain(&copies).cloned());
        for mut all in [one, twice, merged(1, copies)] {
            let last = read(&mut all);
            let is_allowed = allowed.iter().any(|it| last == [it.to_string()]);
            assert!(is_allowed, "seed {seed}: {last:?} is none of {allowed:?}");
        }
    }
}

/// A node that knows that it is apart from others, after it has merged these.
fn apart<'a>(others: impl IntoIterator<Item = &'a Values>) -> Values {
    apart_keeping(1, others)
}

fn apart_keeping<'a>(keep: u32, others: impl IntoIterator<Item = &'a Values>) -> Values {
    let mut values = keeping(keep);
    values.note_split(NOW);
    for other in others {
        values.merge_overwritten(partition(), &other.overwritten_in(partition()));
        values.merge(partition(), export(other), NOW);
    }
    values
}

/// Keys are repeated at any time: all of them on two sides, or one on three. Any record can go to
/// several owners.
#[test]
fn attempts_with_one_key_are_one_value_with_the_lowest_stamp_in_any_order_of_merges() {
    let value = |key: u64| (!key.is_multiple_of(4)).then(|| key.to_string());
    for seed in 0..3000 {
        let (mut random, mut newest) = (dice(seed), 0);
        let mut nodes = [(); 3].map(|()| apart([]));
        let (sides, repeated) = (2 + seed % 2, 1 + random(3));
        for step in 1..=4 + random(12) {
            let is_new = newest < repeated || random(3) == 0;
            newest += u64::from(is_new);
            let key = if is_new {
                newest
            } else if sides == 3 {
                repeated
            } else {
                1 + random(newest)
            };
            let text = value(key).unwrap_or_default();
            let attempt = record((1 + random(3), step), Some(key), TOPICS[0], &text);
            for _ in 0..=random(2) {
                let at = random(sides) as usize;
                nodes[at].store(&attempt, 1_000_003 * step, NOW);
            }
            if random(4) == 0 {
                let [to, from] = [random(sides), random(sides)].map(|it| it as usize);
                nodes[to] = apart([&nodes[to], &nodes[from]]);
            }
        }
        let [a, b, c] = &nodes;
        let orders = [
            apart([a, b, c]),
            apart([c, b, a, b, c]),
            apart([b, &apart([c, a])]),
        ];
        for mut all in orders {
            assert_eq!(read(&mut all).pop(), value(newest), "seed {seed}");
        }
    }
}

/// One publisher resends each value, and each owner gets some of its attempts, in any order.
#[test]
fn attempts_do_not_finish_each_other() {
    for seed in 0..1000 {
        let (mut random, mut stamp, mut copies) = (dice(seed), 0, Vec::new());
        let mut nodes = [(); 3].map(|()| keeping(3));
        for key in 1..=4 {
            for _ in 0..=random(6) {
                let attempt = record((1 + random(3), key), Some(key), TOPICS[0], &key.to_string());
                stamp += 1_000_003;
                nodes[random(3) as usize].store(&attempt, stamp, NOW);
                if random(5) == 0 {
                    let copy = export(&nodes[random(3) as usize]);
                    nodes[random(3) as usize].merge(partition(), copy.clone(), NOW);
                    copies.push(copy);
                }
            }
        }
        copies.extend(nodes.iter().map(export));
        copies.sort_by_cached_key(|_| random(u64::MAX));
        let mut all = merged(3, copies.clone());
        assert_eq!(read(&mut all), ["2", "3", "4"], "seed {seed}");
        for copy in copies {
            all.merge(partition(), copy, NOW);
        }
        assert_eq!(read(&mut all), ["2", "3", "4"], "seed {seed}");
    }
}

/// Any attempt can arrive after later values, on either side. Some values are deletions.
#[test]
fn late_attempts_leave_no_gap_in_a_history() {
    for seed in 0..1500 {
        let (mut random, mut sent) = (dice(seed), Vec::new());
        let mut nodes = [(); 2].map(|()| apart_keeping(3, []));
        for step in 1..=4 + random(10) {
            let count = sent.len() as u64;
            let key = random(2 * count + 1).min(count);
            if key == count {
                sent.push(step.to_string().repeat(usize::from(random(8) > 0)));
            }
            let (id, value) = ((1 + random(3), step), &sent[key as usize]);
            let attempt = record(id, Some(key), TOPICS[0], value);
            nodes[random(2) as usize].store(&attempt, 1_000_003 * step, NOW);
            if random(6) == 0 {
                let to = random(2) as usize;
                nodes[to] = apart_keeping(3, [&nodes[to], &nodes[1 - to]]);
            }
        }
        let last = &sent[sent.len().saturating_sub(3)..];
        let expected = last.rsplit(String::is_empty).next().unwrap_or_default();
        let [a, b] = &nodes;
        for mut all in [apart_keeping(3, [a, b]), apart_keeping(3, [b, a, b])] {
            assert_eq!(read(&mut all), expected, "seed {seed}");
            assert!(!all.merge(partition(), export(&all), NOW), "seed {seed}");
        }
    }
}

#[test]
fn a_merge_does_not_restore_a_resend_that_an_earlier_merge_has_dropped() {
    let mut nodes = [(); 3].map(|()| apart([]));
    for (step, (key, side)) in (1..).zip([(1, 0), (2, 2), (1, 1), (2, 1)]) {
        let attempt = record((step, 1), Some(key), TOPICS[0], &key.to_string());
        nodes[side].store(&attempt, 1_000_003 * step, NOW);
    }
    assert_eq!(read(&mut apart(&nodes)), ["2"]);
}
