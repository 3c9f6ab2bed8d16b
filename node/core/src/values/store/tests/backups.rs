//! Tests what a backup contains, and which values a restore replaces.

use super::*;
use crate::wire::Stamp;

#[test]
fn a_backup_has_no_hidden_entries() {
    let (mut values, clocks) = (apart(5), crate::disk::Clocks::new(DAY));
    values.note_changes();
    for (number, value) in (1..).zip(["deleted", "", "new"]) {
        values.store(
            &record((1, number), Some(number), TOPICS[0], value),
            Stamp::new(number),
            NOW,
        );
    }
    let (name, partitions) = (TOPICS[0].as_bytes(), values.take_rows(clocks, NOW).0);
    assert_eq!(partitions[&partition()].topics[name].entries.len(), 3);
    // Also restore from raw disk rows, which a node saves to a file when its disk is outdated. They
    // include overwritten messages, which the restore must leave out.
    let stale = crate::disk::Rows {
        partitions,
        ..Default::default()
    };
    let restored = &stale.into_parts()[0].partitions[&partition()].topics[name];
    let backup = values
        .backup_rows(name, clocks, NOW)
        .expect("the topic has a value");
    assert_eq!([restored.entries.len(), backup.entries.len()], [2, 2]);
}

#[test]
fn a_restore_does_not_repeat_an_expired_history() {
    let (mut backup, mut values) = (keeping(5), Store::default());
    (1..=2).for_each(|it| write(&mut backup, (1, it), TOPICS[0], &it.to_string(), it));
    let keep_for = Some(Time::from_secs(60));
    values.set_rules(
        &[TopicRule {
            keep_for,
            ..rule(5)
        }],
        1 << 20,
        NOW,
    );
    values.set_wall(2 * DAY, NOW);
    let topic = backup.export(partition(), NOW + DAY).topics.remove(0);
    values.add_topic(topic, true, &mut Default::default(), NOW);
    assert_eq!(read(&mut values), ["1", "2"]);
}

#[test]
fn a_backup_from_a_fast_clock_replaces_only_an_earlier_backup() {
    let (mut fast, mut values) = (keeping(1), keeping(1));
    write(&mut values, (9, 1), TOPICS[1], "new", 1_000_000);
    for day in 1..=2 {
        for (number, topic) in (1..).zip(TOPICS) {
            write(
                &mut fast,
                (day, number),
                topic,
                &day.to_string(),
                1_000_000 + 86_400 * day,
            );
        }
        for topic in export(&fast).topics {
            values.add_topic(topic, false, &mut Default::default(), NOW);
        }
    }
    assert_eq!(
        TOPICS.map(|it| read_at(&mut values, it, NOW)),
        [["2"], ["new"], ["2"]]
    );
}

/// A store with these messages, one a second from `second` on.
fn history(values: &mut Store, second: u64, bodies: &[&str]) {
    for (second, body) in (second..).zip(bodies) {
        write(values, (1, second), TOPICS[0], body, second);
    }
}

/// Restores the topic of a backup. Returns whether it counts as added, present or finished.
fn restore(values: &mut Store, backup: &Contents, again: bool) -> [u64; 3] {
    restore_at(values, backup, again, DAY)
}

fn restore_at(values: &mut Store, backup: &Contents, again: bool, wall: Time) -> [u64; 3] {
    let mut outcomes = crate::disk::Outcomes::default();
    values.set_wall(wall, NOW);
    values.add_topic(backup.topics[0].clone(), again, &mut outcomes, NOW);
    [outcomes.added, outcomes.present, outcomes.finished]
}

fn backup_of(bodies: &[&str]) -> Contents {
    let mut values = keeping(10);
    history(&mut values, 1, bodies);
    export(&values)
}

#[test]
fn a_history_is_restored_before_newer_messages_and_followers_are_told_of_the_hole() {
    let backup = backup_of(&["a", "b", "ok"]);
    let mut values = keeping(10);
    history(&mut values, 50, &["ok"]);

    assert_eq!(restore(&mut values, &backup, false), [1, 0, 0]);
    assert_eq!(restore(&mut values, &backup, true), [0, 1, 0]);
    let expected = ["gap", "a", "b", "ok", "ok"];
    assert_eq!(follow(&mut values, TOPICS[0]), expected);

    // The hole moves with the partition, and into the next backup.
    let copy = export(&values);
    let mut restored = keeping(10);
    restore(&mut restored, &copy, false);
    assert_eq!(follow(&mut restored, TOPICS[0]), expected);
    assert_eq!(follow(&mut merged(10, [copy]), TOPICS[0]), expected);
}

#[test]
fn a_backup_that_overlaps_the_stored_history_leaves_no_hole() {
    let mut values = keeping(2);
    history(&mut values, 1, &["a", "b", "c"]);
    values.set_rules(&[rule(10)], 1 << 20, NOW);

    restore(&mut values, &backup_of(&["a", "b"]), false);
    assert_eq!(follow(&mut values, TOPICS[0]), ["a", "b", "c"]);
}

#[test]
fn again_brings_back_an_erased_history_that_has_a_new_message() {
    let backup = backup_of(&["a", "b"]);
    // In the second case, no stamp is free between the deletion and the new message.
    for new_at in [60, 50] {
        let mut values = merged(10, [backup.clone()]);
        history(&mut values, 50, &[""]);
        write(&mut values, (2, 1), TOPICS[0], "new", new_at);
        let replica = export(&values);

        assert_eq!(restore(&mut values, &backup, false), [0, 0, 1]);
        assert_eq!(read(&mut values), ["new"]);
        assert_eq!(restore(&mut values, &backup, true), [1, 0, 0]);
        assert_eq!(restore(&mut values, &backup, true), [0, 1, 0]);

        let mut all = merged(10, [replica, export(&values), backup.clone()]);
        assert_eq!(follow(&mut all, TOPICS[0]), ["gap", "", "a", "b", "new"]);
    }
}

#[test]
fn again_brings_back_an_evicted_history_that_has_a_new_message() {
    let backup = backup_of(&["a", "b"]);
    let mut values = merged(10, [backup.clone()]);
    history(&mut values, 40, &["c"]);
    values.forget_topic(TOPICS[0].as_bytes(), NOW);
    history(&mut values, 50, &["new"]);

    assert_eq!(restore(&mut values, &backup, true), [1, 0, 0]);
    assert_eq!(follow(&mut values, TOPICS[0]), ["gap", "", "a", "b", "new"]);
}

#[test]
fn again_replaces_no_message_of_a_full_history() {
    let mut values = keeping(2);
    history(&mut values, 50, &["", "x", "y"]);

    assert_eq!(restore(&mut values, &backup_of(&["a"]), true), [0, 0, 1]);
    assert_eq!(follow(&mut values, TOPICS[0]), ["x", "y"]);
}

#[test]
fn the_last_hole_of_two_restores_is_told_while_it_is_stored() {
    let mut newer = keeping(10);
    history(&mut newer, 20, &["c"]);
    for is_in_order in [true, false] {
        let mut backups = [backup_of(&["a"]), export(&newer)];
        if !is_in_order {
            backups.reverse();
        }
        let mut values = keeping(4);
        history(&mut values, 50, &["d"]);
        backups
            .iter()
            .for_each(|it| _ = restore(&mut values, it, false));

        history(&mut values, 60, &["e", "f"]);
        assert_eq!(follow(&mut values, TOPICS[0]), ["gap", "c", "d", "e", "f"]);
        history(&mut values, 70, &["g"]);
        assert_eq!(follow(&mut values, TOPICS[0]), ["d", "e", "f", "g"]);
    }
}

#[test]
fn a_newer_backup_is_restored_although_an_earlier_message_has_its_body() {
    let mut backup = keeping(2);
    history(&mut backup, 50, &["on"]);
    let mut values = keeping(2);
    history(&mut values, 1, &["on", "off"]);

    assert_eq!(restore(&mut values, &export(&backup), false), [1, 0, 0]);
    assert_eq!(read(&mut values), ["off", "on"]);
}

#[test]
fn a_backup_whose_messages_lie_around_a_stored_one_counts_as_added() {
    let mut backup = keeping(10);
    history(&mut backup, 1, &["a"]);
    history(&mut backup, 3, &["c"]);
    let mut values = keeping(10);
    history(&mut values, 2, &["b"]);

    assert_eq!(restore(&mut values, &export(&backup), false), [1, 0, 0]);
    assert_eq!(restore(&mut values, &export(&backup), true), [0, 1, 0]);
    assert_eq!(read(&mut values), ["a", "b", "c"]);
}

#[test]
fn a_backup_from_a_fast_clock_is_present_in_a_second_restore() {
    let mut fast = keeping(10);
    history(&mut fast, 1_000_000, &["a", "b"]);
    let mut values = keeping(10);

    assert_eq!(restore(&mut values, &export(&fast), false), [1, 0, 0]);
    write(&mut values, (2, 1), TOPICS[0], "c", 90_000);
    assert_eq!(restore(&mut values, &export(&fast), false), [0, 1, 0]);
    assert_eq!(read(&mut values), ["a", "b", "c"]);
}

#[test]
fn again_replaces_what_it_has_brought_back_from_an_older_backup() {
    // These are more messages than a copy hides behind a deletion.
    let bodies = Vec::from_iter((1..=40).map(|it| it.to_string()));
    let bodies = Vec::from_iter(bodies.iter().map(String::as_str));
    let backups = [&bodies[..30], &bodies].map(|bodies| {
        let mut values = keeping(100);
        history(&mut values, 1, bodies);
        export(&values)
    });
    // A new message may come before the first restore, between the two, or not at all.
    for new_before in 0..=2 {
        let mut values = merged(100, [backups[1].clone()]);
        history(&mut values, 50, &[""]);
        let mut copies = vec![export(&values)];
        for (turn, backup) in backups.iter().enumerate() {
            if turn == new_before {
                write(&mut values, (2, 1), TOPICS[0], "new", 90_000);
            }
            assert_eq!(restore(&mut values, backup, true), [1, 0, 0]);
            copies.push(export(&values));
        }
        assert_eq!(restore(&mut values, &backups[0], true), [0, 1, 0]);

        let mut expected = bodies.clone();
        expected.extend((new_before < 2).then_some("new"));
        assert_eq!(read(&mut values), expected);
        assert_eq!(read(&mut merged(100, copies)), expected);
    }
}

#[test]
fn again_keeps_the_messages_that_only_an_older_backup_has() {
    // The newer backup overlaps the older one, follows it, or only repeats its last body.
    let cases: [(u64, &[&str], &[&str]); 3] = [
        (2, &["b", "ok", "c"], &["a", "b", "ok", "c"]),
        (9, &["c"], &["a", "b", "ok", "c"]),
        (9, &["ok", "c"], &["a", "b", "ok", "ok", "c"]),
    ];
    for (second, bodies, all) in cases {
        let mut newer = keeping(10);
        history(&mut newer, second, bodies);
        let backups = [backup_of(&["a", "b", "ok"]), export(&newer)];

        // A new message may come before the first restore, between the two, or not at all.
        for new_before in 0..=2 {
            let mut values = keeping(10);
            history(&mut values, 50, &[""]);
            let mut copies = vec![export(&values)];
            for (turn, backup) in backups.iter().enumerate() {
                if turn == new_before {
                    write(&mut values, (2, 1), TOPICS[0], "new", 90_000);
                }
                assert_eq!(restore(&mut values, backup, true), [1, 0, 0]);
                copies.push(export(&values));
            }
            for backup in &backups {
                assert_eq!(restore(&mut values, backup, true), [0, 1, 0]);
            }

            let has_hole = new_before < 2 || second > 3;
            let mut expected = Vec::from_iter(has_hole.then_some("gap"));
            expected.extend([&[""], all].concat());
            expected.extend((new_before < 2).then_some("new"));
            assert_eq!(follow(&mut values, TOPICS[0]), expected);
            assert_eq!(follow(&mut merged(10, copies), TOPICS[0]), expected);
        }
    }
}

#[test]
fn again_leaves_the_value_of_the_newer_backup_in_either_order() {
    let backups = [(1, "monday"), (2, "tuesday")].map(|(second, body)| {
        let mut values = keeping(1);
        history(&mut values, second, &[body]);
        export(&values)
    });
    for order in [[0, 1], [1, 0]] {
        let mut values = keeping(1);
        history(&mut values, 50, &[""]);
        for index in order {
            restore(&mut values, &backups[index], true);
        }
        assert_eq!(read(&mut values), ["tuesday"]);
    }
}

#[test]
fn a_deletion_in_a_backup_erases_nothing_and_shows_as_a_gap() {
    let backups = [backup_of(&["a", "b"]), backup_of(&["a", "b", "c", "", "d"])];
    for order in [[0, 1], [1, 0]] {
        let mut values = keeping(10);
        for index in order {
            restore(&mut values, &backups[index], false);
        }
        assert_eq!(follow(&mut values, TOPICS[0]), ["gap", "a", "b", "d"]);
    }
}

#[test]
fn the_newest_of_three_backups_wins_although_the_oldest_has_its_value() {
    for again in [false, true] {
        let mut values = keeping(1);
        if again {
            history(&mut values, 50, &[""]);
        }
        for (second, body) in [(1, "on"), (3, "on"), (2, "off")] {
            let mut backup = keeping(1);
            history(&mut backup, second, &[body]);
            restore(&mut values, &export(&backup), again);
        }
        assert_eq!(read(&mut values), ["on"]);
    }
}

#[test]
fn a_history_is_restored_although_newer_messages_have_its_bodies() {
    let mut values = keeping(10);
    history(&mut values, 50, &["start", "done"]);

    restore(&mut values, &backup_of(&["start", "done"]), false);
    assert_eq!(read(&mut values), ["start", "done", "start", "done"]);
}

#[test]
fn followers_are_told_of_the_hole_between_an_older_backup_and_a_newer_one() {
    let mut newer = keeping(10);
    history(&mut newer, 20, &["c"]);
    let mut values = keeping(10);

    for backup in [backup_of(&["a"]), export(&newer)] {
        restore(&mut values, &backup, false);
    }
    assert_eq!(follow(&mut values, TOPICS[0]), ["gap", "a", "c"]);
}

/// Publishes, deletes, saves and restores at random. Each message is its own number.
#[test]
fn any_restores_keep_each_message_once_and_in_order() {
    use rand::{RngExt, SeedableRng};

    for seed in 0..500 {
        let mut random = rand::rngs::StdRng::seed_from_u64(seed);
        let keep = [1, 4, 20, 100][random.random_range(0..4)];
        let (mut values, mut steps) = (keeping(keep), Vec::new());
        let (mut backups, mut copies) = (Vec::new(), Vec::new());
        let numbers = |values: &mut Store| -> Vec<u64> {
            Vec::from_iter(
                read(values)
                    .iter()
                    .map(|it| it.parse().expect("each message is a number")),
            )
        };

        for second in 100..130 {
            let before = numbers(&mut values);
            let step = random.random_range(0..10);
            steps.push(step);
            match step {
                0..4 => history(&mut values, second * 10, &[&second.to_string()]),
                4 => history(&mut values, second * 10, &[""]),
                5 | 6 if !before.is_empty() => backups.push((export(&values), before)),
                7.. if !backups.is_empty() => {
                    let (backup, saved) = &backups[random.random_range(0..backups.len())];
                    restore_at(&mut values, backup, true, Time::from_secs(second * 10));

                    let all = std::collections::BTreeSet::from_iter(before.iter().chain(saved));
                    let newest = all.iter().skip(all.len().saturating_sub(keep as usize));
                    let expected = Vec::from_iter(newest.map(|it| **it));
                    assert_eq!(numbers(&mut values), expected, "{seed} {keep}: {steps:?}");

                    copies.push(export(&values));
                    let mut merged = merged(keep, copies.clone());
                    assert_eq!(numbers(&mut merged), expected, "{seed} {keep}: {steps:?}");
                }
                _ => {}
            }
        }
    }
}

#[test]
fn backups_from_before_and_after_again_fill_an_empty_mesh_without_duplicates() {
    let older = backup_of(&["a", "b"]);
    let mut values = keeping(10);
    history(&mut values, 50, &[""]);
    restore_at(&mut values, &older, true, DAY / 2);
    write(&mut values, (2, 1), TOPICS[0], "c", 50_000);
    let backups = [older, export(&values)];

    for order in [[0, 1], [1, 0]] {
        let mut values = keeping(10);
        for index in order {
            restore(&mut values, &backups[index], false);
        }
        assert_eq!(read(&mut values), ["a", "b", "c"]);
    }
}

#[test]
fn a_restored_message_stays_before_a_successor_that_has_its_own_stamp() {
    let mut newer = keeping(10);
    history(&mut newer, 20, &["b"]);
    let backups = [backup_of(&["a"]), export(&newer)];
    let mut both = keeping(10);
    history(&mut both, 50, &[""]);
    for backup in &backups {
        restore_at(&mut both, backup, true, DAY / 2);
    }

    let mut values = keeping(10);
    for backup in [&backups[1], &export(&both)] {
        assert_eq!(restore(&mut values, backup, false), [1, 0, 0]);
    }
    assert_eq!(restore(&mut values, &backups[0], false), [0, 1, 0]);
    assert_eq!(read(&mut values), ["a", "b"]);
}

#[test]
fn a_message_from_a_fast_clock_stays_before_later_ones_in_a_further_restore() {
    let mut fast = keeping(10);
    write(&mut fast, (2, 1), TOPICS[0], "a", 1_000_000);
    let mut values = keeping(10);
    history(&mut values, 80_000, &[""]);
    restore(&mut values, &export(&fast), true);
    history(&mut values, 86_410, &["x"]);
    let backup = export(&values);

    history(&mut values, 86_420, &[""]);
    restore_at(&mut values, &backup, true, 2 * DAY);
    assert_eq!(read(&mut values), ["a", "x"]);
}
