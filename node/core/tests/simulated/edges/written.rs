//! Which topics an edge follows because it has written them. Those of the edge end with `a`, and
//! those of other sites with `b`.

use zmesh_core::mesh::Time;
use zmesh_core::settings::TopicRule;

use super::losses::set_rules;
use super::{A, HUB, STEP, World};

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
    let mut world = World::new(&[1, 1]);
    world.keep_values_for(None);
    world.write_many(A, "a");
    world.write_many(HUB, "b");
    assert!(world.topics_at(A) > 1000);
    world.keep_values_for(Some(Time::from_secs(7200)));
    world.pass_minutes(61);

    world.bytes = [0; 2];
    world.write_many(HUB, "b");
    assert!(world.bytes[1] < 200, "{:?}", world.bytes);
    assert!(world.follows("v599a"));
}
