//! Subscribers get a topic in one order while its owner changes in a join or a drain.

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::settings::{TopicOrder, TopicRule};

use crate::mesh::{Mesh, START};
use crate::support::{plain_rules, wide_limits};

const STEADY: &[u64] = &[1, 2];
const ALL: &[u64] = &[1, 2, 3];

const WRITER: ClientId = ClientId(1);
const READER: ClientId = ClientId(2);

/// Enough for some to move between any two nodes.
const TOPICS: usize = 30;

struct World(Mesh<Core>);

fn new_core(me: Instance) -> Core {
    let rules = Rules {
        topics: &[TopicRule {
            order: TopicOrder::Topic,
            ..TopicRule::new("O.")
        }],
        ..plain_rules(&wide_limits())
    };
    let mut core = Core::new(me, wide_limits(), START);
    core.handle(Input::Rules(rules), START);
    core
}

impl World {
    fn new(joined: &[u64], owners: &[u64]) -> Self {
        let mut world = Self(Mesh::of_seed(0, 3, new_core));
        world.0.accept_links();
        world.view(ALL, owners);
        joined.iter().for_each(|it| world.join(*it));
        for node in STEADY {
            world.0.open(*node, READER, ClientKind::Subscriber);
            world.0.subscribe(*node, READER, b"O.");
        }
        world.0.pass(Time::from_millis(500));
        world
    }

    fn join(&mut self, node: u64) {
        self.0.input(node, Input::Joined);
        self.0.open(node, WRITER, ClientKind::Publisher);
    }

    fn view(&mut self, nodes: &[u64], owners: &[u64]) {
        nodes.iter().for_each(|it| self.0.view_of(*it, ALL, owners));
        self.0.carry_all();
    }

    fn publish(&mut self, node: u64) {
        for topic in (0..TOPICS).map(|it| format!("O.{it}")) {
            (self.0).send_frames(node, WRITER, &[topic.as_bytes(), &[node as u8]]);
        }
        self.0.carry_all();
    }

    /// No time passes, so only answers can end a wait.
    #[track_caller]
    fn expect_one_order(&mut self, owners: &[u64]) {
        self.0.separated.clear();
        self.view(ALL, owners);
        let [one, other] = [1, 2].map(|node| {
            let mut read = self.0.read(node, READER);
            read.sort_by(|one, other| one[0].cmp(&other[0]));
            Vec::from_iter(read.iter().map(|it| it[1][0]))
        });
        assert_eq!(one.len(), 2 * TOPICS);
        assert_eq!(one, other);
    }
}

#[test]
fn the_order_holds_while_origins_have_different_rings() {
    for (before, after) in [(ALL, STEADY), (STEADY, ALL)] {
        let mut world = World::new(ALL, before);
        world.view(&[1, 3], after);
        world.0.separated.extend([(1, 2), (2, 1)]);
        world.publish(1);
        world.publish(2);
        world.expect_one_order(after);
    }
}

#[test]
fn a_new_owner_does_not_overtake_the_former_owners_messages_of_another_origin() {
    let mut world = World::new(ALL, ALL);
    world.0.separated.insert((3, 2));
    world.publish(2);
    world.view(ALL, STEADY);
    world.publish(1);
    world.expect_one_order(STEADY);
}

#[test]
fn a_node_that_joins_during_a_hand_off_waits_for_it() {
    let mut world = World::new(STEADY, STEADY);
    world.view(&[1, 3], &[1]);
    world.join(3);
    world.0.carry_all();
    world.0.separated.insert((2, 1));
    world.publish(2);
    world.publish(3);
    world.expect_one_order(&[1]);
}

#[test]
fn a_member_with_another_ring_delays_only_moved_topics_and_for_a_limited_time() {
    let mut world = World::new(ALL, ALL);
    world.view(&[1, 3], STEADY);
    world.publish(1);
    let unmoved = world.0.read(2, READER).len();
    assert!((1..TOPICS).contains(&unmoved));
    world.0.pass(Time::from_secs(11));
    assert_eq!(unmoved + world.0.read(2, READER).len(), TOPICS);
}

#[test]
fn no_topic_waits_for_other_rings_after_a_death() {
    let mut world = World::new(ALL, ALL);
    world.0.nodes.remove(&3);
    world.0.view_of(1, STEADY, STEADY);
    world.publish(1);
    assert_eq!(world.0.read(2, READER).len(), TOPICS);
}
