//! Which topics an edge follows because it has written them. Those of the edge end with `a`, and
//! those of other sites with `b`.

use zmesh_core::mesh::Time;
use zmesh_core::settings::TopicRule;

use super::losses::{restart, set_rules};
use super::{A, HUB, NOTHING, STEP, World, assert_error};

const KEEP_FOR: Option<Time> = Some(Time::from_secs(60));

impl World {
    fn keep_values_for(&mut self, keep_for: Option<Time>) {
        let rule = TopicRule {
            keep: 1,
            keep_for,
            ..TopicRule::new("v")
        };
        set_rules(self, &[rule], 1 << 20);
    }

    fn write_many(&mut self, node: u64, suffix: &str) {
        for number in 0..600 {
            self.publish(node, &format!("v{number:03}{suffix} {node}"));
            if number % 50 == 0 {
                self.step(STEP);
            }
        }
        self.pass(3);
    }

    fn topics_at(&self, node: u64) -> u64 {
        self.core(node).values().stats().topics as u64
    }

    fn pass_minutes(&mut self, minutes: u32) {
        (0..80 * minutes).for_each(|_| self.step(Time::from_millis(750)));
    }

    /// An edge with too many lasting topics, between which are those of other sites.
    fn crowded(sizes: &[u64]) -> Self {
        let mut world = Self::new(sizes);
        world.keep_values_for(None);
        world.write_many(A, "a");
        world.write_many(HUB, "b");
        world
    }

    /// Whether the hub's next value of a topic reaches the edge that has written it.
    fn follows(&mut self, topic: &str) -> bool {
        self.publish(A, &format!("{topic} edge"));
        self.pass(3);
        self.publish(HUB, &format!("{topic} hub"));
        self.pass(3);
        self.cut(A);
        self.pass(1);
        let answers = self.ask(A, &format!("$zmesh.get {topic}"));
        self.connect(A, HUB);
        self.pass(3);
        answers[0].ends_with(&format!("{topic} hub"))
    }
}

#[test]
fn an_edge_with_many_expiring_topics_downloads_none_of_other_sites() {
    for nodes in [1, 2] {
        let mut world = World::new(&[1, nodes]);
        world.keep_values_for(KEEP_FOR);
        world.write_many(A, "a");
        assert_eq!(world.topics_at(HUB), 600);

        world.bytes = [0; 2];
        world.write_many(HUB, "b");
        assert!(world.bytes[1] < 200, "{:?}", world.bytes);
        assert_eq!(world.get(A, "v599a"), [format!("v599a {A}")]);
        assert!(world.follows("v000a"));
    }
}

#[test]
fn an_edge_follows_all_lasting_topics_that_it_has_written() {
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(None);
    world.write_many(A, "a");
    assert!(world.follows("v599a") && world.follows("vnew"));
}

#[test]
fn an_offline_edge_reads_back_the_topics_that_it_has_no_room_to_follow() {
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(KEEP_FOR);
    world.cut(A);
    world.pass(1);
    world.write_many(A, "a");
    assert_eq!(world.get(A, "v599a"), [format!("v599a {A}")]);

    world.connect(A, HUB);
    world.pass(10);
    assert_eq!(world.topics_at(HUB), 600);
}

#[test]
fn expired_topics_make_room_for_new_ones_within_an_hour() {
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(KEEP_FOR);
    world.write_many(A, "a");
    assert!(!world.follows("vnew"));
    world.pass_minutes(61);
    assert!(world.follows("vnew"));
}

#[test]
fn an_edge_gives_up_the_shortened_prefixes_of_topics_that_now_expire() {
    let mut world = World::crowded(&[1, 1]);
    world.keep_values_for(Some(Time::from_secs(7200)));
    world.pass_minutes(61);

    world.bytes = [0; 2];
    world.write_many(HUB, "b");
    assert!(world.bytes[1] < 200, "{:?}", world.bytes);
    assert!(world.follows("v599a"));
}

#[test]
fn an_edge_with_many_lasting_topics_downloads_none_of_other_sites() {
    for sizes in [[1, 1], [2, 2]] {
        let mut world = World::crowded(&sizes);
        assert_eq!(world.topics_at(A), 600);
        for _ in 0..2 {
            world.bytes = [0; 2];
            world.write_many(HUB, "b");
            assert!(world.bytes[1] < 200, "{:?}", world.bytes);
            world.cut(A);
            world.connect(A, HUB);
            world.pass(5);
        }
        assert_eq!(world.topics_at(A), 600);
        assert_eq!(world.get(A, "v001b"), [format!("v001b {HUB}")]);
        assert!(world.follows("v001a") && world.follows("v001c"));
    }
}

#[test]
fn a_restarted_edge_downloads_no_lasting_topics_of_other_sites() {
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(None);
    world.write_many(A, "a");
    let edge = restart(&mut world, A);
    world.connect(edge, HUB);
    world.pass(5);
    world.write_many(HUB, "b");
    assert_eq!(world.topics_at(edge), 600);
}

#[test]
fn an_offline_edge_answers_for_its_own_lasting_topics_and_for_no_others() {
    let mut world = World::crowded(&[1, 2]);
    world.cut(A);
    world.pass(1);
    let mut is_listed = |topic: &[u8]| {
        let fetch = |node| (world.mesh(A)).at(node, |core, now| core.fetch_values(topic, now));
        [A, A + 1].map(fetch).contains(&true)
    };
    assert!(is_listed(b"v001a") && !is_listed(b"v001b"));
    for node in [A, A + 1] {
        assert_eq!(world.get(node, "v001a"), [format!("v001a {A}")]);
        assert_error(&world.ask(node, "$zmesh.get v001b"), "timeout");
        assert_error(&world.ask(node, "$zmesh.get v001"), "timeout");
    }
}

#[test]
fn an_edge_keeps_a_shortened_prefix_under_which_no_other_site_writes() {
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(None);
    world.write_many(A, "a");
    world.publish(HUB, "v011b hub");
    world.pass(3);
    assert_eq!(world.get(A, "v01").len(), 11);

    world.cut(A);
    world.pass(1);
    assert_eq!(world.get(A, "v00").len(), 10);
}

#[test]
fn a_subscriber_within_a_shortened_prefix_gets_each_value_once() {
    let mut world = World::crowded(&[2, 1]);
    let subscriber = world.subscriber(A, &["v001"]);
    let mut values = world.receive(subscriber);
    values.sort();
    assert_eq!(values, [format!("v001a {A}"), format!("v001b {HUB}")]);

    let writes = [(HUB, "v001a"), (HUB, "v001b"), (A, "v001b"), (HUB, "v001b")];
    for (number, (node, topic)) in writes.into_iter().enumerate() {
        let message = format!("{topic} new{number}");
        world.publish(node, &message);
        assert_eq!(world.receive(subscriber), [message]);
    }
}

#[test]
fn an_edge_drops_a_value_of_another_site_after_its_last_subscriber() {
    let mut world = World::crowded(&[1, 1]);
    let subscriber = world.subscriber(A, &["v001b"]);
    assert_eq!(world.receive(subscriber).len(), 1);
    world.close(subscriber);
    world.pass_minutes(11);
    assert_eq!(world.topics_at(A), 600);
    world.publish(HUB, "v001b ");

    world.subscriber(A, &["v001b"]);
    world.pass(3);
    assert_eq!(world.get(A, "v001b"), NOTHING);
}

#[test]
fn an_edge_gets_the_value_against_which_its_first_write_has_lost() {
    let mut world = World::crowded(&[1, 1]);
    world.line(A).is_stalled = [true, false];
    world.publish(A, "v001c edge");
    world.pass(3);
    world.publish(HUB, "v001c hub");
    world.pass(1);
    world.line(A).is_stalled = [false; 2];
    world.pass(5);

    world.cut(A);
    world.pass(1);
    assert_eq!(world.get(A, "v001c"), ["v001c hub"]);
}

#[test]
fn writes_and_deletions_of_new_topics_cost_no_new_comparison() {
    let mut world = World::crowded(&[1, 1]);
    world.bytes = [0; 2];
    for message in ["v001c new", "v001c ", "v002c ", "v003b "] {
        world.publish(A, message);
        world.pass(2);
    }
    assert!(world.bytes[0] < 600, "{:?}", world.bytes);
}

#[test]
fn an_edge_restores_all_its_lasting_topics() {
    let mut world = World::crowded(&[1, 1]);
    world.kill(HUB);
    let hub = world.sites[0].start(Default::default());
    world.pass(3);
    world.connect(A, hub);
    world.pass(10);
    assert_eq!(world.topics_at(hub), 600);
}

#[test]
fn a_written_name_brings_no_longer_names_of_other_sites() {
    for keep_for in [None, Some(Time::from_secs(7200))] {
        let mut world = World::new(&[1, 1]);
        world.keep_values_for(keep_for);
        world.publish(HUB, "v10 hub");
        for topic in ["v1", "v12", "v21", "v2"] {
            world.publish(A, &format!("{topic} edge"));
            world.pass(3);
        }
        world.publish(HUB, "v11 hub");
        world.publish(HUB, "v20 hub");
        for topic in ["v1", "v12", "v21", "v2"] {
            assert!(world.follows(topic), "{topic}");
        }
        assert_eq!(world.topics_at(A), 4);
        assert_eq!(world.get(A, "v1").len(), 4);
    }
}

#[test]
fn deletions_that_are_resent_cost_no_further_comparison() {
    let mut world = World::crowded(&[1, 1]);
    world.line(A).is_stalled = [false, true];
    world.publish(A, "v001a ");
    world.pass(1);
    world.cut(A);
    world.pass(31);
    world.bytes = [0; 2];
    world.connect(A, HUB);
    world.pass(10);
    assert!(world.bytes[0] < 600 * 12 * 3 / 2, "{:?}", world.bytes);
}

#[test]
fn prefixes_that_are_shortened_again_bring_no_topics_of_other_sites() {
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(None);
    for (node, suffix, numbers) in [(A, "a", 0..300), (A, "a", 300..3000), (HUB, "b", 0..300)] {
        for number in numbers {
            world.publish(node, &format!("v{number:04}{suffix} {node}"));
        }
        world.pass(5);
    }
    assert_eq!(world.topics_at(A), 3000);
}

#[test]
fn an_offline_edge_does_not_deny_a_longer_topic_of_another_site() {
    for is_online in [true, false] {
        let mut world = World::new(&[1, 1]);
        world.publish(HUB, "v10 hub");
        if !is_online {
            world.cut(A);
        }
        world.pass(1);
        world.publish(A, "v1 edge");
        world.publish(A, "v11 edge");
        world.pass(5);

        world.cut(A);
        world.pass(1);
        assert_error(&world.ask(A, "$zmesh.get v10"), "timeout");
        assert_eq!(world.get(A, "v11"), ["v11 edge"]);
    }
}
