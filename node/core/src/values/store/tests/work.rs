//! Tests that a search, a disk batch or a step of cleanup takes limited work, however many topics
//! are stored.

use super::*;
use crate::disk::Clocks;
use crate::values::budget::{Budget, STEP_TOPICS};
use crate::wire::{MessageSeq, Stamp};

const COUNT: usize = 10_000;

fn filled(rule: TopicRule) -> Store {
    let mut values = Store::default();
    values.set_rules(&[rule], usize::MAX, NOW);
    values.note_changes();
    for number in 0..COUNT as u64 {
        write(
            &mut values,
            (1, number + 1),
            &format!("t.{number:04}"),
            "x",
            1,
        );
    }
    values
}

/// Takes the next batch of changes for the disk, and returns the names of its topics.
fn next_batch(values: &mut Store) -> BTreeSet<Bytes> {
    let rows = values.take_rows(Clocks::new(DAY), NOW).0.into_values();
    rows.flat_map(|it| it.topics.into_keys()).collect()
}

#[test]
fn a_prefix_visits_only_its_own_topics() {
    let values = filled(rule(1));
    let (found, work) = values.partitions_with(b"t.3", &PartitionSet::all());
    let names = found.iter().map(|it| values.names_in(it, b"t.3").len());
    assert!(found.len() <= 1000 && work < 50);
    assert_eq!(names.sum::<usize>(), 1000);
}

#[test]
fn batches_have_the_acked_message_and_a_limited_run_of_neighbours() {
    let mut values = filled(rule(1));
    values.store(&record((2, 1), Some(1), "z", "x"), Stamp::new(1), NOW);
    assert!(next_batch(&mut values).contains(&b"z"[..]) && values.lagging().is_empty());
    assert!(unwritten(&mut values) > COUNT / 2);
    PartitionSet::all().iter().for_each(|it| values.forget(it));
    let erased = next_batch(&mut values);
    assert!((1000..COUNT / 2).contains(&erased.len()));
    let is_erased =
        Vec::from_iter((0..COUNT).map(|it| erased.contains(format!("t.{it:04}").as_bytes())));
    assert!(is_erased.chunk_by(|a, b| a == b).count() <= 3);
    assert_eq!(erased.len() + unwritten(&mut values), COUNT + 1);
}

#[test]
fn a_merge_that_continues_a_history_writes_only_the_new_rows() {
    let mut owner = keeping(5);
    (1..=5).for_each(|it| write(&mut owner, (1, it), TOPICS[0], "x", it));
    let mut returned = merged(5, [export(&owner)]);
    returned.note_changes();
    write(&mut owner, (1, 6), TOPICS[0], "x", 6);
    assert!(!returned.has_digest(partition(), owner.digest(partition(), NOW).0, NOW));
    returned.merge(partition(), export(&owner), NOW);
    assert!(returned.has_digest(partition(), owner.digest(partition(), NOW).0, NOW));
    let (rows, _) = returned.take_rows(Clocks::new(DAY), NOW);
    let rows = &rows[&partition()].topics[TOPICS[0].as_bytes()];
    assert_eq!(
        (rows.entries.len(), rows.stay_from.map(|it| it.number)),
        (1, Some(MessageSeq::new(2)))
    );
}

#[test]
fn a_copy_that_arrives_before_the_disk_is_merged_is_not_written_again() {
    let [mut before, mut after] = [keeping(1), keeping(1)];
    before.note_changes();
    after.note_changes();
    write(&mut before, (1, 1), TOPICS[0], "stored", 1);
    let (_, rows) = before
        .take_rows(Clocks::new(DAY), NOW)
        .0
        .pop_first()
        .expect("the partition has changed");
    write(&mut before, (1, 2), TOPICS[1], "new", 2);
    after.merge(partition(), export(&before), NOW);
    after.restore(partition(), rows, Vec::new(), Clocks::new(DAY), NOW);
    assert_eq!(next_batch(&mut after), [TOPICS[1].into()].into());
}

#[test]
fn topics_that_expire_or_lose_their_rule_together_end_in_steps() {
    for loses_rule in [false, true] {
        let keep_for = (!loses_rule).then_some(DAY);
        let mut values = filled(TopicRule {
            keep_for,
            ..rule(1)
        });
        match loses_rule {
            true => values.set_rules(&[], usize::MAX, NOW),
            false => PartitionSet::all()
                .iter()
                .for_each(|it| values.plan_search(it)),
        }
        assert!(values.stats().topics > COUNT / 2);
        assert_eq!(values.is_hidden(b"t.0000"), loses_rule);
        while let before @ 1.. = values.stats().topics {
            values.sweep(&mut Budget::default(), NOW + DAY);
            assert!((1..STEP_TOPICS + 10).contains(&(before - values.stats().topics)));
        }
    }
}

#[test]
fn a_partition_is_searched_only_while_its_topics_can_expire() {
    let mut values = keeping(1);
    let keep_for = Some(DAY);
    values.set_rules(
        &[
            rule(1),
            TopicRule {
                keep: 1,
                keep_for,
                ..TopicRule::new(TOPICS[1])
            },
        ],
        1 << 20,
        NOW,
    );
    for (number, topic) in TOPICS[..2].iter().enumerate() {
        write(&mut values, (1, number as u64 + 1), topic, "x", 1);
        values.plan_search(partition());
        values.sweep(&mut Budget::default(), NOW);
        values.plan_search(partition());
        assert_eq!(values.unsearched.len(), number);
    }
}
