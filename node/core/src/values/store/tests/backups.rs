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
