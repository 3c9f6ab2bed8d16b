//! Tests which messages go when feeds and last values exceed their memory.

use super::*;

const LIMIT: usize = 1 << 20;

/// A store with feeds under `f`, and last values under `s`. It numbers its messages.
struct Feeds {
    values: Store,
    written: u64,
}

fn rules(is_feed: bool) -> [TopicRule; 2] {
    let rule = |prefix, keep, is_feed| TopicRule {
        keep,
        is_feed,
        ..TopicRule::new(prefix)
    };
    [rule("f", 10_000, is_feed), rule("s", 1, false)]
}

impl Feeds {
    fn new() -> Self {
        let mut values = Store::default();
        values.set_rules(&rules(true), LIMIT, NOW);
        Self { values, written: 0 }
    }

    /// Writes messages of 200 bytes, one a second.
    fn write(&mut self, topic: &str, count: usize) {
        for _ in 0..count {
            self.written += 1;
            let body = format!("{:<200}", self.written);
            let record = record((1, self.written), None, topic, &body);
            let now = NOW + Time::from_secs(self.written);
            self.values.store(&record, Stamp::new(self.written), now);
        }
    }

    fn count(&mut self, topic: &str) -> usize {
        follow(&mut self.values, topic).len()
    }
}

#[test]
fn a_long_feed_loses_its_oldest_messages_before_any_other_topic() {
    let mut feeds = Feeds::new();
    feeds.write("s1", 1);
    feeds.write("f-quiet", 10);
    feeds.write("f-busy", 9000);

    assert_eq!([feeds.count("s1"), feeds.count("f-quiet")], [1, 10]);
    let left = follow(&mut feeds.values, "f-busy");
    let newest = (9012 - left.len()..=9011).map(|it| it.to_string());
    assert!(newest.eq(left.iter().cloned()));

    let stats = feeds.values.stats();
    assert_eq!(stats.evicted, 0);
    assert!((LIMIT - 300..=LIMIT).contains(&stats.bytes));
    let trimmed = feeds.values.trimmed();
    assert_eq!(trimmed.messages as usize, 9000 - left.len());
    assert_eq!(trimmed.topic, b"f-busy");
}

#[test]
fn finished_short_feeds_make_room_for_running_ones() {
    let mut feeds = Feeds::new();
    (0..200).for_each(|it| feeds.write(&format!("f{it}"), 40));

    assert_eq!(
        ["f0", "f150", "f199"].map(|it| feeds.count(it)),
        [0, 40, 40]
    );
}

#[test]
fn last_values_go_only_when_no_feed_has_a_message() {
    let mut feeds = Feeds::new();
    feeds.write("s-first", 1);
    feeds.write("f", 1000);
    for number in 0.. {
        feeds.write(&format!("s{number}"), 1);
        if feeds.count("s-first") == 0 {
            break;
        }
    }

    assert_eq!(feeds.count("f"), 0);
    assert_eq!(feeds.values.trimmed().messages, 1000);
}

#[test]
fn a_feed_with_refuse_loses_nothing() {
    let mut feeds = Feeds::new();
    feeds.values.set_protected(vec![b"f-protected".to_vec()]);
    feeds.write("f-protected", 3000);
    feeds.write("f-other", 3000);

    assert_eq!(feeds.count("f-protected"), 3000);
    assert!((1..1000).contains(&feeds.count("f-other")));
}

#[test]
fn a_stored_history_becomes_a_feed_and_state_again() {
    let mut feeds = Feeds::new();
    feeds.values.set_rules(&rules(false), LIMIT, NOW);
    feeds.write("s", 1);
    feeds.write("f", 3000);

    feeds.values.set_rules(&rules(true), LIMIT, NOW);
    feeds.write("f", 3000);
    assert_eq!(feeds.count("s"), 1);

    feeds.values.set_rules(&rules(false), LIMIT, NOW);
    feeds.write("f", 10);
    assert!(feeds.values.stats().evicted > 0);
}

#[test]
fn an_old_copy_leaves_no_hole_in_a_trimmed_feed() {
    let mut feeds = Feeds::new();
    feeds.write("f a", 10);
    let partition = PartitionId::of_topic(b"f");
    let old = feeds.values.export(partition, NOW);
    feeds.write("f a", 5000);
    let before = follow(&mut feeds.values, "f a");

    feeds.values.merge(partition, old, NOW);
    assert_eq!(follow(&mut feeds.values, "f a"), before);
}

#[test]
fn a_merge_trims_nothing_and_later_messages_bring_a_feed_back_to_the_limit() {
    let mut feeds = Feeds::new();
    feeds.write("f a", 3000);
    let mut other = Feeds::new();
    other.written = 3000;
    other.write("f b", 3000);
    let partition = PartitionId::of_topic(b"f");
    (feeds.values).merge(partition, other.values.export(partition, NOW), NOW);
    assert_eq!(["f a", "f b"].map(|it| feeds.count(it)), [3000, 3000]);

    feeds.written = 6000;
    feeds.write("f a", 3000);
    assert!((LIMIT - 600..=LIMIT).contains(&feeds.values.stats().bytes));
}

#[test]
fn a_feed_keeps_its_newest_message_although_last_values_fill_the_memory() {
    let mut feeds = Feeds::new();
    (0..3000).for_each(|it| feeds.write(&format!("s{it}"), 1));
    let evicted = feeds.values.stats().evicted;

    for topic in ["f1", "f1", "f2", "f1", "f3"] {
        feeds.write(topic, 1);
        let newest = follow(&mut feeds.values, topic).pop();
        assert_eq!(newest, Some(feeds.written.to_string()));
        assert!(feeds.values.stats().bytes < LIMIT + 600);
    }
    assert_eq!(feeds.values.stats().evicted, evicted);
}

#[test]
fn a_feed_that_fills_the_memory_keeps_no_last_value_from_being_restored() {
    let mut backup = Feeds::new();
    backup.write("s", 1);
    let contents = backup.values.export(PartitionId::of_topic(b"s"), NOW);
    let mut feeds = Feeds::new();
    feeds.write("f", 5000);

    let mut outcomes = crate::disk::Outcomes::default();
    let topic = contents.topics[0].clone();
    feeds.values.add_topic(topic, false, &mut outcomes, NOW);
    assert_eq!([outcomes.added, outcomes.refused], [1, 0]);
}
